//! Statistics of the shadow lane. This file counts the decisions that the limits would have made on each route, and the
//! number of accounts.

use std::collections::BTreeMap;
use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_128;

use crate::book::store::bytes::RowBytes;
use crate::book::{Book, RowKind};
use crate::exact::{Exact, ExactSum};
use crate::ids::{LimitId, RouteName, TenantId};
use crate::limits::{LIMITS_PER_PLAN_MAX, SHADOW_ROWS_MAX};
use crate::plan::{Plan, Rollout};
use crate::record::{Lane, Subject};
use crate::rules::SHADOW_BY_TENANT;
use crate::shadow::{ShadowCounts, ShadowDecision};

/// Counts by the plan's route.
pub(crate) type Shadows = BTreeMap<RouteName, ShadowCounts>;

/// Whether a row was added or removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CountChange {
    Added,
    Removed,
}

impl Book {
    /// What the shadow lane has decided on each route, since the route's `rollout` became `shadow` or `percent`.
    pub fn shadow_counts(&self) -> impl Iterator<Item = &ShadowCounts> {
        self.shadows.values()
    }

    /// Counts an account of a lineage, open or closed.
    pub(crate) fn count_account(&mut self, lineage: u32, counted: CountChange) {
        let key = &self.lineages.get(lineage).key;
        self.derived.shares.count(key.tenant.as_ref(), RowKind::from_account_lane(key.lane), counted);
        if key.lane == Lane::Enforced {
            return;
        }
        match counted {
            CountChange::Added => self.derived.tally.shadow_accounts.increase(1),
            CountChange::Removed => self.derived.tally.shadow_accounts.decrease(1),
        }
    }

    /// Counts a decision for its route. Since the rules version `SHADOW_BY_TENANT`, a refusal is also counted by tenant
    /// and limit.
    pub(crate) fn count_shadow(&mut self, subject: &Subject, decision: &ShadowDecision) {
        let Subject { tenant, user: _, route } = subject;
        let now_ms = self.header.clock_ms;
        let by_tenant = self.header.rules_version >= SHADOW_BY_TENANT;
        let rows = count_rows(&self.shadows);
        let old_hash = self.shadows.get(route).map_or(0, hash_sums);
        let counts = Arc::make_mut(&mut self.shadows)
            .entry(route.clone())
            .or_insert_with(|| ShadowCounts::new(route.clone(), now_ms));
        counts.count(decision);
        let mut hash_change = hash_sums(counts).wrapping_sub(old_hash);
        if let ShadowDecision::Rejected(rejection) = decision
            && by_tenant
        {
            let row = (tenant.clone(), rejection.limit.clone());
            hash_change = hash_change.wrapping_add(count_row(counts, row, rows < SHADOW_ROWS_MAX));
        }
        self.small_sum = self.small_sum.wrapping_add(hash_change);
    }

    /// Called for a new plan. Forgets the counts of routes without a shadow lane. Also forgets the counts of removed limits, if
    /// there are many or if other limits have no room.
    pub(crate) fn trim_shadows(&mut self, plan: &Plan) {
        if self.shadows.is_empty() {
            return;
        }
        let sum = |shadows: &Shadows| shadows.values().map(hash_shadow).fold(0, u128::wrapping_add);
        let before = sum(&self.shadows);
        let is_full = count_rows(&self.shadows) >= SHADOW_ROWS_MAX;
        Arc::make_mut(&mut self.shadows).retain(|name, counts| {
            if counts.rejected.len() > LIMITS_PER_PLAN_MAX {
                let ShadowCounts { rejected, tenants, .. } = counts;
                rejected.retain(|limit, _| plan.limit(limit).is_some());
                tenants.retain(|(_, limit), _| rejected.contains_key(limit));
            }
            if is_full {
                counts.tenants.retain(|(_, limit), _| plan.limit(limit).is_some());
            }
            plan.route(name).is_some_and(|route| route.rollout != Rollout::Enforce)
        });
        let after = sum(&self.shadows);
        self.small_sum = self.small_sum.wrapping_sub(before).wrapping_add(after);
    }
}

/// The number of (tenant, limit) rows over all routes.
fn count_rows(shadows: &Shadows) -> usize {
    shadows.values().map(|counts| counts.tenants.len()).exact_sum()
}

/// Counts a refusal in the row of its tenant and limit, and returns by how much the sum of the hashes changes. `has_room`: whether
/// there may be a new row.
fn count_row(counts: &mut ShadowCounts, row: (TenantId, LimitId), has_room: bool) -> u128 {
    let before = counts.tenants.get(&row).copied();
    if before.is_none() && !has_room {
        return 0;
    }
    let after = before.unwrap_or_default().plus(1);
    let change = hash_row(&counts.route, &row, after)
        .wrapping_sub(before.map_or(0, |before| hash_row(&counts.route, &row, before)));
    counts.tenants.insert(row, after);
    change
}

/// Each row has its own hash, so that a decision does not read all rows.
pub(crate) fn hash_shadow(counts: &ShadowCounts) -> u128 {
    let rows = counts.tenants.iter().map(|(row, count)| hash_row(&counts.route, row, *count));
    rows.fold(hash_sums(counts), u128::wrapping_add)
}

fn hash_row(route: &RouteName, (tenant, limit): &(TenantId, LimitId), count: u64) -> u128 {
    let mut out = RowBytes::default();
    out.put_u8(21);
    out.put_text(route.as_str());
    out.put_text(tenant.as_str());
    out.put_text(limit.as_str());
    out.put_u64(count);
    xxh3_128(out.as_slice())
}

fn hash_sums(counts: &ShadowCounts) -> u128 {
    let ShadowCounts { route, since_ms, admitted, rejected, undecided, tenants: _ } = counts;
    let mut out = RowBytes::default();
    out.put_u8(20);
    out.put_text(route.as_str());
    out.put_u64(*since_ms);
    for count in admitted {
        out.put_u64(*count);
    }
    out.put_u64(*undecided);
    out.put_u32(rejected.len() as u32);
    for (limit, count) in rejected {
        out.put_text(limit.as_str());
        out.put_u64(*count);
    }
    xxh3_128(out.as_slice())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::command::{Command, EntryHeader, PublishPlan, Request, Reserve};
    use crate::ids::ReservationId;
    use crate::unit::{Amounts, Unit};

    const PLAN: &str = "
schema: admissionBudget.v1
routes: [{ name: chat, rollout: shadow }]
limits:
  total: { scope: tenant, unit: tokens, period: { limit: 10, every: 1h } }
";

    const NOW_MS: u64 = 1_800_000_000_000;

    fn reserve(number: u128, tenant: &str, tokens: u64) -> Command {
        let request = Request {
            tenant: tenant.parse().unwrap(),
            user: None,
            route: "chat".parse().unwrap(),
            model: None,
            region: None,
            other_names: Default::default(),
            labels: Default::default(),
            amounts: Amounts::NONE.with(Unit::Tokens, tokens),
            minimum: Amounts::NONE,
            hold_ttl_ms: None,
        };
        let request_digest = request.digest();
        let id = ReservationId::from_parts(NOW_MS, number);
        Command::Reserve(Reserve::new(id, request_digest, request))
    }

    fn publish(plan: &str) -> Command {
        Command::PublishPlan(PublishPlan {
            expected_generation: None,
            force: false,
            document: plan.into(),
            plan: Arc::new(Plan::parse(plan).unwrap()),
            actor: "test".parse().unwrap(),
        })
    }

    fn apply(book: &mut Book, index: u64, rules_version: u32, commands: &[Command]) {
        let (epoch_bounds, rules_version) = (Vec::new(), Some(rules_version));
        let header = EntryHeader { index, term: 1, stamp_ms: NOW_MS, epoch_bounds, rules_version };
        book.apply_entry(&header, commands);
    }

    fn book(rules_version: u32) -> Book {
        let mut commands = vec![publish(PLAN), reserve(1, "acme", 10), reserve(2, "acme", 11)];
        commands.extend([reserve(3, "acme", 12), reserve(4, "beta", 13)]);
        let mut book = Book::new();
        apply(&mut book, 1, rules_version, &commands);
        book
    }

    #[test]
    fn refusals_are_counted_by_tenant_since_their_rules_version() {
        let rows = |book: &Book| -> Vec<(String, u64)> {
            let rows = book.shadow_counts().flat_map(|counts| &counts.tenants);
            rows.map(|((tenant, limit), count)| (format!("{tenant} {limit}"), *count)).collect()
        };
        assert!(rows(&book(SHADOW_BY_TENANT - 1)).is_empty());
        let mut book = book(SHADOW_BY_TENANT);
        assert_eq!(rows(&book), [("acme total".to_owned(), 2), ("beta total".to_owned(), 1)]);
        assert!(book.audit().ok, "the digest covers the rows");
        let restored = Book::restore(book.snapshot().records()).unwrap();
        assert_eq!((rows(&restored), restored.digest()), (rows(&book), book.digest()));
    }

    #[test]
    fn rows_of_removed_limits_make_room_for_others() {
        let tenants = (0..SHADOW_ROWS_MAX).map(|tenant| format!("tenant-{tenant}"));
        let mut commands = vec![publish(PLAN)];
        commands.extend(tenants.zip(1..).map(|(tenant, number)| reserve(number, &tenant, 11)));
        let mut book = Book::new();
        apply(&mut book, 1, SHADOW_BY_TENANT, &commands);
        assert_eq!(count_rows(&book.shadows), SHADOW_ROWS_MAX);
        let renamed = PLAN.replace("total:", "tokens:");
        apply(&mut book, 2, SHADOW_BY_TENANT, &[publish(&renamed), reserve(1 << 20, "new", 11)]);
        let rows = book.shadow_counts().flat_map(|counts| counts.tenants.keys());
        let rows: Vec<String> = rows.map(|(tenant, limit)| format!("{tenant} {limit}")).collect();
        assert_eq!(rows, ["new tokens"]);
        assert!(book.audit().ok);
    }

    #[test]
    fn a_row_without_room_is_left_out_and_known_rows_go_on() {
        let mut counts = ShadowCounts::new("chat".parse().unwrap(), 1);
        let row = |tenant: &str| (tenant.parse().unwrap(), "total".parse().unwrap());
        let mut sum = hash_shadow(&counts);
        for (tenant, has_room) in [("acme", true), ("beta", false), ("acme", false)] {
            sum = sum.wrapping_add(count_row(&mut counts, row(tenant), has_room));
            assert_eq!(sum, hash_shadow(&counts));
        }
        assert_eq!(counts.tenants, BTreeMap::from([(row("acme"), 2)]));
    }
}
