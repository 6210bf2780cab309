//! Computes a request's *demand* for the lines of limits with `wait_max`: what it needs of each such lineage, and what
//! the lineage has now. After a settlement, the lines also learn how far the usage was from the hold.

use std::cmp::Reverse;
use std::sync::Arc;

use super::decision::ProjectedLineage;
use crate::answer::{Reason, Receipt, Refusal, Rejection};
use crate::book::reservations::judge::{build_refusal, find_refusal_reason};
use crate::book::reservations::rates::compute_rate_usage;
use crate::book::{Book, Path};
use crate::capacity::{BalanceDemand, Demand};
use crate::command::{Command, Reserve};
use crate::exact::Exact;
use crate::ids::TenantId;
use crate::labels::LineageId;
use crate::record::{LimitKind, Lineage};

impl ProjectedLineage {
    /// The most that a request can get by waiting.
    fn max_after_waiting(&self) -> u128 {
        match self.lineage.bucket() {
            Some(bucket) if bucket.amount > 0 => bucket.burst.into(),
            _ if self.lineage.kind == LimitKind::Total && self.lineage.debt > 0 => 0,
            _ => self.to_request().unspent(),
        }
    }
}

/// Whose balances are listed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Asker {
    /// The reserve itself. The book can refuse it.
    Reserve,
    /// Its next attempt. The book does not see that, so the line must make every refusal.
    NextAttempt,
}

impl Book {
    /// What a reserve wants of the limits with `wait_max` and of its quotas, at max(book time, `at_ms`). Changes nothing.
    ///
    /// `None` if no line matters: the book knows the reserve, refuses it for good, or has no such limit for it.
    pub fn demand(&self, command: &Command, at_ms: u64) -> Option<Demand> {
        let Command::Reserve(reserve) = command else { return None };
        if self.knows_reserve(reserve) {
            return None;
        }
        let now_ms = at_ms.max(self.header.clock_ms);
        let has_place = reserve.options().wait.is_some_and(|wait| wait.place.is_some());
        let mut demand = self.compute_demand(reserve, Asker::Reserve, has_place, now_ms)?;

        if let Some(attempt) = &reserve.options().next_attempt {
            let request = attempt.to_request(&reserve.request);
            let next = &Reserve { request, options: attempt.to_options().into_shared(), ..reserve.clone() };
            if let Some(of_quotas) = self.compute_demand(next, Asker::NextAttempt, has_place, now_ms) {
                // The request does not wait for its own limits, only to be refused by a quota.
                if !has_place
                    && of_quotas.balances.iter().any(|quota| quota.is_short && quota.wait_max_ms == 0)
                {
                    demand.balances.clear();
                }
                demand.balances.extend(of_quotas.balances);
                demand.priority = of_quotas.priority;
            }
        }
        (!demand.balances.is_empty()).then_some(demand)
    }

    /// Whether the book has the id or the idempotency key of a reserve.
    pub fn knows_reserve(&self, reserve: &Reserve) -> bool {
        self.find_by_id_or_key(reserve).is_some()
    }

    /// `None` if the book refuses the reserve, and waiting cannot change that. `has_place`: the request waits already.
    fn compute_demand(
        &self,
        reserve: &Reserve,
        asker: Asker,
        has_place: bool,
        now_ms: u64,
    ) -> Option<Demand> {
        let active = self.generations.plan()?;
        let request = &reserve.request;
        let weight = self.find_tenant_weight(&request.tenant);
        let Some((path, projected)) = self.project_new_reserve(reserve, now_ms).ok()? else {
            return Some(Demand { weight, priority: 0, balances: Vec::new() });
        };
        if self.find_freeze_for_path(&path).is_some() {
            return None;
        }
        let priority = active.published.plan.routes[path.route].priority;

        let mut balances = Vec::new();
        for projection in projected.iter().filter(|projection| !projection.lineage.is_unlimited()) {
            let is_short = find_refusal_reason(&projection.to_request()).is_some();
            let wait_max_ms = active.published.plan.wait_max_ms(&projection.lineage.key.limit);
            let describe = || self.describe_balance(reserve, &path, projection, wait_max_ms, now_ms);
            let can_fit = projection.max_after_waiting() >= projection.amount.unwrap_or(0).max(1).into();
            // A full limit without `wait_max` refuses a waiting request only at its turn. It may have room by then.
            if is_short && !(can_fit && (wait_max_ms.is_some() || has_place)) {
                let balances = vec![BalanceDemand { wait_max_ms: 0, ..describe() }];
                return (asker == Asker::NextAttempt).then_some(Demand { weight, priority, balances });
            }
            // A quota without `wait_max` has no waiting requests, but amounts are set aside on it for next attempts.
            let has_line = wait_max_ms.is_some() || reserve.options().upstream.is_some();
            if has_line && (is_short || projection.amount.is_some()) {
                balances.push(describe());
            }
        }

        // The narrowest scope comes first. The sort is stable, so equal scopes stay ordered by the limit's id.
        balances.sort_by_key(|balance| (balance.wait_max_ms == 0, Reverse(balance.key.refusal_order().0)));
        Some(Demand { weight, priority, balances })
    }

    fn describe_balance(
        &self,
        reserve: &Reserve,
        path: &Path,
        projection: &ProjectedLineage,
        wait_max_ms: Option<u64>,
        now_ms: u64,
    ) -> BalanceDemand {
        let lineage = &projection.lineage;
        let signed = |amount: u128| i128::try_from(amount).unwrap_or(i128::MAX);
        let attainable = u64::try_from(projection.max_after_waiting()).unwrap_or(u64::MAX);
        let refusal = self.judge_projected(path, std::slice::from_ref(projection), now_ms).err();
        let wanted = if projection.is_rate_leg {
            projection.amount
        } else {
            reserve.request.amounts_asked().get(lineage.unit)
        };
        BalanceDemand {
            key: Arc::clone(&lineage.key),
            wait_max_ms: wait_max_ms.unwrap_or(0),
            keeps_order: lineage.kind != LimitKind::Total,
            is_quota: reserve.options().upstream.is_some(),
            cost: wanted.unwrap_or(0).min(attainable),
            available: signed(lineage.current.columns.available).minus(signed(lineage.debt)),
            held: projection.to_request().held(),
            refill: lineage.bucket().map(|bucket| (bucket.amount, bucket.per_ms)),
            is_short: refusal.is_some(),
            refusal: refusal.unwrap_or_else(|| self.refuse_as_held(lineage)),
        }
    }

    /// The buckets on which a settlement has used more or less than it held, each with its usage minus its hold. `receipt`
    /// is this book's answer to the settlement, and `rate_tokens` are those that were sent with it.
    pub fn list_usage_differences<'a>(
        &'a self,
        receipt: &'a Receipt,
        rate_tokens: Option<u64>,
    ) -> impl Iterator<Item = (&'a Arc<LineageId>, i128)> {
        let actual = receipt.actual.unwrap_or_default();
        receipt.hold.indexed_legs.iter().zip(&receipt.hold.legs).filter_map(move |(indexed, leg)| {
            let used = if receipt.hold.is_rate_leg(indexed) {
                compute_rate_usage(leg.amount, &actual, rate_tokens)
            } else {
                actual.get(leg.unit)?
            };
            if used == leg.amount {
                return None;
            }
            // If the reservation is forgotten by now, the row index may belong to another lineage.
            let lineage = self.lineages.find(indexed.lineage)?;
            let is_its_bucket = lineage.kind == LimitKind::Bucket && lineage.key.limit == leg.limit;
            is_its_bucket.then(|| (&lineage.key, i128::from(used).minus(leg.amount.into())))
        })
    }

    /// The weight of the tenant's tier in a line, or 1 if the plan sets none.
    pub fn find_tenant_weight(&self, tenant: &TenantId) -> u32 {
        let Some(plan) = self.plan().map(|published| &published.plan) else { return 1 };
        let record = self.tenant(tenant).and_then(|version| version.record.as_deref());
        let tier = plan.tier_of(plan.record_for(tenant, record));
        tier.and_then(|tier| plan.weights.get(tier)).copied().unwrap_or(1)
    }

    /// The refusal for a request that fits a balance now, but may have to wait behind others.
    fn refuse_as_held(&self, lineage: &Lineage) -> Refusal {
        let rejection = Rejection {
            generation: self.header.generation,
            limit: lineage.key.limit.clone(),
            level: lineage.key.level(),
            unit: lineage.unit,
            reason: Reason::Held,
            reset_at_ms: None,
            retry_after_ms: None,
            may_degrade: false,
        };
        build_refusal(lineage, rejection)
    }
}
