//! Compares the tally with the ledger: each balance with the ledger's quota, and the tally's sums with those of the
//! ledger's accounts.

use std::collections::BTreeSet;

use holdfast_ledger::plan::Level;
use holdfast_ledger::query::{AuditReport, QuerySubject, QuotaLine};
use holdfast_ledger::record::Lane;
use holdfast_ledger::{Book, Unit};

use super::balance::Shape;
use super::lineages::Lineage;
use super::{Balance, Tally};
use crate::facts::Rule;
use crate::found::Kind;
use crate::plans::{TENANT_IDS, USER_IDS};
use crate::subject::{Dimension, Named, Subject};

impl Tally {
    /// Compares every balance with the quotas of a ledger at the same revision.
    pub fn compare_quotas(&mut self, book: &Book) {
        let clock_ms = self.clock_ms;
        let mut differences = Vec::new();
        let mut unseen: Vec<_> = self
            .lineages
            .iter()
            .filter(|(_, row)| must_be_shown(row) && self.is_for_its_tenant(row))
            .collect();

        // Compares quotas with their balances, and removes those balances from `unseen`.
        let mut compare = |quotas: &[QuotaLine], tenant: Option<&str>| {
            for quota in quotas {
                let index = self.lineages.find(Named::of_quota(tenant, quota));
                let known = index.and_then(|at| Some((at, self.lineages.at(at).balance.as_ref()?)));
                let Some((at, balance)) = known else {
                    differences
                        .push((Kind::Conservation, format!("{tenant:?} has no such lineage: {quota:?}")));
                    continue;
                };
                unseen.retain(|(index, _)| *index != at);
                differences.extend(find_difference(
                    self.lineages.at(at),
                    balance,
                    self.disputed_on(at),
                    quota,
                ));
            }
        };

        // Query the global quotas, then those of each user, then those with labels.
        compare(&book.quota_global(Lane::Enforced, clock_ms), None);
        if self.family.has_shadow {
            compare(&book.quota_global(Lane::Shadow, clock_ms), None);
        }
        for tenant in TENANT_IDS.iter() {
            for user in USER_IDS.iter() {
                compare(&book.quota(tenant, Some(user), clock_ms), Some(tenant.as_str()));
                if self.family.has_shadow {
                    compare(&book.quota_in_shadow(tenant, Some(user), clock_ms), Some(tenant.as_str()));
                }
            }
        }
        let queries = self.list_labelled_queries();
        for (subject, lane) in queries {
            let tenant = subject.index(Dimension::Tenant).map(|at| &TENANT_IDS[at]);
            let user = subject.index(Dimension::User).map(|at| &USER_IDS[at]);
            let query = QuerySubject { tenant, user, labels: &subject.labels() };
            compare(
                &book.quota_part_of(query, lane, clock_ms, None, usize::MAX).0,
                subject.get(Dimension::Tenant),
            );
        }

        for (_, Lineage { limit, subject, lane, .. }) in unseen {
            differences
                .push((Kind::Conservation, format!("{limit} of {subject:?} ({lane:?}) has no quota line")));
        }
        differences.extend(self.find_freeze_difference(book));
        for (kind, detail) in differences {
            self.report_violation(kind, || detail);
        }
        self.compare_shadows(book);
    }

    /// The subjects with labels, each of which needs its own quota query.
    fn list_labelled_queries(&self) -> BTreeSet<(Subject, Lane)> {
        // Balances below the tenant are shown only for the labels that are asked for.
        let below = self.lineages.iter().filter(|(_, row)| row.subject.named_level() > Level::Global);
        let labelled = below.filter(|(_, row)| row.subject.each_label().next().is_some());
        labelled
            .map(|(_, row)| (row.subject.only(|dimension| dimension != Dimension::Model), row.lane))
            .collect()
    }

    fn find_freeze_difference(&self, book: &Book) -> Option<(Kind, String)> {
        let shown: Vec<_> =
            book.freezes().map(|freeze| Subject::of_freeze(&freeze.scope, &freeze.labels)).collect();
        let frozen = &self.frozen;
        if shown.len() != frozen.len() || frozen.iter().any(|one| !shown.contains(&Some(one.clone()))) {
            return Some((Kind::Lifecycle, format!("the ledger freezes {shown:?}, expected {frozen:?}")));
        }
        None
    }

    /// Compares a full audit and the usage of archived accounts with the sums of all holds and settlements.
    pub fn compare_sums(&mut self, audit: &AuditReport, archived_spent: &[u128; 4]) {
        for violation in &audit.violations {
            self.report_violation(Kind::Conservation, || violation.to_string());
        }
        let mut held = [0u128; 4];
        let mut spent = [0u128; 4];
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
            let unit_index = unit as usize;
            let booked = audit.sums[unit_index].spent + archived_spent[unit_index];
            // The ledger removes a bucket that is full again, with its usage.
            let spent_fits = if self.has_buckets(unit) {
                booked <= spent[unit_index]
            } else {
                booked == spent[unit_index]
            };
            if !spent_fits || audit.sums[unit_index].reserved != held[unit_index] {
                let book_held = audit.sums[unit_index].reserved;
                let held = held[unit_index];
                let spent = spent[unit_index];
                self.report_violation(Kind::Conservation, || {
                    format!("{unit}: the ledger has {book_held} held and {booked} spent, expected {held} and {spent}")
                });
            }
        }
    }
}

impl Tally {
    /// Whether the limit of a lineage matches the name, the tier and the department that its tenant has now.
    fn is_for_its_tenant(&self, row: &Lineage) -> bool {
        let Some(limit) = self.plan.as_ref().and_then(|plan| plan.limit(row.limit)) else { return true };
        let is_tenants = |of| matches!(of, Dimension::Tenant | Dimension::Tier | Dimension::Department);
        limit.takes_in(&self.add_department_and_tier(row.subject.clone()), is_tenants)
    }

    fn has_buckets(&self, unit: Unit) -> bool {
        let mut limits = self.family.plans.iter().flat_map(|plan| &plan.facts.limits);
        limits.any(|limit| limit.unit == unit && matches!(limit.rule, Rule::Bucket { .. }))
    }
}

/// Whether the quotas must have a row for a lineage. They may leave out one on which nothing is booked.
fn must_be_shown(row: &Lineage) -> bool {
    row.balance.as_ref().filter(|balance| balance.rule.is_some()).is_some_and(|balance| {
        let is_total = balance.shape == Shape::Total && !balance.is_unlimited();
        balance.debt > 0 || balance.held > 0 || (is_total && balance.used > 0)
    })
}

/// The difference between a quota and the balance.
fn find_difference(
    row: &Lineage,
    balance: &Balance,
    disputed: i128,
    quota: &QuotaLine,
) -> Option<(Kind, String)> {
    let unlimited = balance.is_unlimited();
    let available = (!unlimited).then(|| balance.available());
    let shown = (
        quota.remaining.map(i128::from),
        i128::from(quota.held),
        i128::from(quota.debt),
        i128::from(quota.in_shards),
        i128::from(quota.disputed),
        i128::from(quota.lasting),
    );
    let counted = (available, balance.held, balance.debt, balance.in_shards(), disputed, balance.lasting());
    if shown == counted {
        return None;
    }
    // The third figure is the debt.
    let kind = if shown.2 < counted.2 { Kind::ForgottenDebt } else { Kind::Conservation };
    let detail = format!(
        "{} of {:?} ({:?}): the ledger shows (remaining, held, debt, in shards, disputed, lasting) {shown:?}, expected {counted:?}",
        row.limit, row.subject, row.lane
    );
    Some((kind, detail))
}
