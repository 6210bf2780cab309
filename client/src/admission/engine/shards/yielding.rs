//! Returns emergency shards to the ledger early when a limit is nearly used up. A shard holds a part of the limit for a
//! possible outage, and ordinary requests cannot use that part. These requests have priority over the shard.

use holdfast_proto::ledger::answer::Reason;
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::plan::{Emergency, Limit, Shape};
use holdfast_proto::ledger::shard::is_over_shared;
use holdfast_proto::v1::QuotaLine;

use super::{Shards, ShardsState, find_emergency_settings};
use crate::admission::engine::policy::{ApplicableLimit, Policy, is_for_everybody};
use crate::core::keeper::Place;
use crate::{Amounts, Rejection};

impl Shards {
    /// Notes that a limit refused a request. Where a total or a cap is used up, no shard may hold any of it.
    pub(crate) fn yield_to_refusal(&self, request: &Request, rejection: &Rejection, policy: &Policy) {
        let Some(limit) = policy.limit(&rejection.limit) else { return };
        // Yield only if returned capacity could help. Otherwise one request that is too large anyway would take away
        // the shards of all tenants.
        let may_help = matches!(rejection.reason, Reason::Held | Reason::Debt);
        if !may_help || !policy.is_source_of_shards(limit) || matches!(limit.shape, Shape::Bucket { .. }) {
            return;
        }
        let now_ms = self.clock.now_ms();
        if self.lock_state().keeper.note_shortage(find_balance(limit, request), &limit.matches, now_ms) {
            self.must_yield.notify_one();
        }
    }

    /// Gives up the shards that hold too much of what is left of a request's budgets. The next round asks for smaller ones.
    pub(crate) fn yield_to_budgets(&self, request: &Request, quota: &[QuotaLine], policy: &Policy) {
        let emergencies = || policy.plan().routes.iter().filter_map(|route| route.emergency.as_ref());
        let is_tight =
            |row: &QuotaLine| row.in_shards > 0 && emergencies().any(|terms| exceeds_share(row, terms));
        if !quota.iter().any(is_tight) {
            return;
        }
        for ApplicableLimit { limit, line: row } in policy.list_applicable_limits(request, quota) {
            if limit.shape.calendar().is_some() && is_tight(row) {
                self.give_up_shards(limit, row, request, policy);
            }
        }
    }

    fn give_up_shards(&self, limit: &Limit, row: &QuotaLine, request: &Request, policy: &Policy) {
        let balance = find_balance(limit, request);
        let now_ms = self.clock.now_ms();
        let mut state = self.lock_state();
        let ShardsState { wallet: Some(wallet), keeper, .. } = &mut *state else { return };
        for shard in wallet.shards(now_ms).filter(|shard| shard.terms.subject.tenant == request.tenant) {
            let subject = &shard.terms.subject;
            let other_names = wallet.other_names(shard.terms.id).clone();
            let shard_request = Request { other_names, ..subject.request(Amounts::NONE) };
            if shard.terms.allocated.get(limit.unit).is_some()
                && balance.contains(subject)
                && limit.matches.matches(&shard_request)
                && find_emergency_settings(&shard_request, policy)
                    .is_some_and(|terms| exceeds_share(row, terms))
            {
                // The keeper closes a shard that is marked as used.
                keeper.used(subject, shard.terms.id);
                self.must_yield.notify_one();
            }
        }
    }

    /// Closes the shards that must end, without waiting for the next round.
    pub(super) async fn close_yielding(&self, secret: &str) {
        let now_ms = self.clock.now_ms();
        {
            let mut state = self.lock_state();
            let closes = state.keeper.close_ended(now_ms);
            state.closing.extend(closes);
        }
        self.close_idle(secret, now_ms);
        self.send_closes().await;
        self.count_usable();
    }
}

fn exceeds_share(row: &QuotaLine, terms: &Emergency) -> bool {
    row.remaining.is_some_and(|left| is_over_shared(row.in_shards.into(), left.into(), terms.share_percent))
}

/// The subjects that share a request's balance of a limit.
fn find_balance(limit: &Limit, request: &Request) -> Place {
    Place {
        // The gateway does not know who else is in a group. Other groups must keep their shards.
        tenant: (!is_for_everybody(limit)).then(|| request.tenant.clone()),
        route: limit.scope.route.then(|| request.route.clone()),
        model: request.model.clone().filter(|_| limit.scope.model),
        region: request.region.clone().filter(|_| limit.scope.region),
    }
}
