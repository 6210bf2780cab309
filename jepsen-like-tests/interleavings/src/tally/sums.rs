//! Compares the tally's balances with the ledger's quotas, and its sums with the ledger's columns.

use holdfast_ledger::plan::Level;
use holdfast_ledger::query::{AuditReport, QuotaLine};
use holdfast_ledger::record::Lane;
use holdfast_ledger::{Book, Unit};

use super::lineages::Lineage;
use super::{Balance, Tally};
use crate::facts::Rule;
use crate::found::Kind;
use crate::plans::{TENANT_IDS, USER_IDS};

impl Tally {
    /// Compares every balance with the quotas of a ledger at the same revision.
    pub fn compare_quotas(&mut self, book: &Book) {
        let clock_ms = self.clock_ms;
        let mut differences = Vec::new();
        let mut compare = |lines: &[QuotaLine], tenant: Option<usize>, user: Option<usize>| {
            for line in lines {
                let of_user = user.filter(|_| line.level == Level::User);
                let place = (line.limit.as_str(), line.lane, tenant, of_user);
                let row = self
                    .lineages
                    .iter()
                    .find(|(_, row)| (row.limit, row.lane, row.tenant, row.user) == place);
                if let Some((at, row)) = row
                    && let Some(balance) = &row.balance
                {
                    differences.extend(differ(row, balance, self.disputed_on(at), line));
                }
            }
        };
        compare(&book.quota_global(Lane::Enforced, clock_ms), None, None);
        if self.family.has_shadow {
            compare(&book.quota_global(Lane::Shadow, clock_ms), None, None);
        }
        for (tenant, tenant_id) in TENANT_IDS.iter().enumerate() {
            for (user, user_id) in USER_IDS.iter().enumerate() {
                compare(&book.quota(tenant_id, Some(user_id), clock_ms), Some(tenant), Some(user));
                if self.family.has_shadow {
                    let lines = book.quota_in_shadow(tenant_id, Some(user_id), clock_ms);
                    compare(&lines, Some(tenant), Some(user));
                }
            }
        }
        for (kind, detail) in differences {
            self.find(kind, || detail);
        }
        let frozen = book.freezes().count();
        if frozen != self.frozen.len() {
            let counted = self.frozen.len();
            self.find(Kind::Lifecycle, || format!("the ledger has {frozen} freezes, expected {counted}"));
        }
        self.compare_shadows(book);
    }

    /// Compares a full audit and the usage of archived accounts with the sums of all holds and settlements.
    pub fn compare_sums(&mut self, audit: &AuditReport, archived_spent: &[u128; 4]) {
        for violation in &audit.violations {
            self.find(Kind::Conservation, || violation.to_string());
        }
        let (mut held, mut spent) = ([0u128; 4], [0u128; 4]);
        for life in self.known.values().filter_map(|known| known.life.as_ref()) {
            for leg in &life.legs {
                if life.state.is_open() && !leg.has_returned {
                    held[leg.unit as usize] += u128::from(leg.amount);
                }
                spent[leg.unit as usize] += u128::from(leg.spent);
            }
        }
        for (spent, charged) in spent.iter_mut().zip(self.charged) {
            *spent += charged;
        }
        for unit in Unit::ALL {
            let place = unit as usize;
            let booked = audit.sums[place].spent + archived_spent[place];
            // The ledger removes a bucket that is full again, with its usage.
            let spent_fits =
                if self.has_buckets(unit) { booked <= spent[place] } else { booked == spent[place] };
            if !spent_fits || audit.sums[place].reserved != held[place] {
                let (book_held, held, spent) = (audit.sums[place].reserved, held[place], spent[place]);
                self.find(Kind::Conservation, || {
                    format!("{unit}: the ledger has {book_held} held and {booked} spent, expected {held} and {spent}")
                });
            }
        }
    }
}

impl Tally {
    fn has_buckets(&self, unit: Unit) -> bool {
        let mut limits = self.family.plans.iter().flat_map(|plan| &plan.facts.limits);
        limits.any(|limit| limit.unit == unit && matches!(limit.rule, Rule::Bucket { .. }))
    }
}

/// The difference between a quota line and the balance.
fn differ(row: &Lineage, balance: &Balance, disputed: i128, line: &QuotaLine) -> Option<(Kind, String)> {
    let unlimited = balance.is_unlimited();
    let available = (!unlimited).then(|| balance.available());
    let shown = (
        line.remaining.map(i128::from),
        i128::from(line.held),
        i128::from(line.debt),
        i128::from(line.in_shards),
        i128::from(line.disputed),
    );
    let counted = (available, balance.held, balance.debt, balance.in_shards(), disputed);
    if shown == counted {
        return None;
    }
    let kind = if shown.2 < counted.2 { Kind::ForgottenDebt } else { Kind::Conservation };
    let detail = format!(
        "{} of tenant {:?} user {:?} ({:?}): the ledger shows (remaining, held, debt, in shards, disputed) {shown:?}, expected {counted:?}",
        row.limit, row.tenant, row.user, row.lane
    );
    Some((kind, detail))
}
