//! Routes: how requests of one kind are admitted.
//!
//! The *hold TTL* is how long a reservation may wait for its start. The *usage deadline* is how long a started one may
//! wait for its settlement.

use crate::ids::RouteName;
use crate::plan::{Degrade, Match, OnUnavailable, Rollout};
use crate::unit::Amounts;

/// How requests of one kind are admitted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// The route's name in the plan, used in freezes and answers.
    pub name: RouteName,
    /// Which requests it applies to.
    pub matches: Match,
    /// Digest of the estimator that gateways must use, `sha256:…`; `None`: any.
    pub estimator_digest: Option<String>,
    /// Largest single reservation per unit; an absent unit is not bounded here.
    pub reservation_max: Amounts,
    /// Default hold TTL of a reservation, ms.
    pub hold_ttl_ms: u64,
    /// Longest hold TTL that a reserve or renew may ask for, ms.
    pub hold_ttl_ms_max: u64,
    /// The time from start to USAGE_UNKNOWN without a renewal, ms.
    pub usage_deadline_ms: u64,
    /// Longest usage deadline that a renew may ask for, ms from the renewal.
    pub usage_deadline_ms_max: u64,
    /// How long usage stays unknown before it is settled as held, ms; `None`: the plan does not say. See
    /// [`Route::find_unknown_ms_max`].
    pub settle_unknown_after_ms: Option<u64>,
    /// How long an estimated settlement can be corrected, ms from the settlement.
    pub correction_window_ms: u64,
    /// Higher goes first in the client's scheduler.
    pub priority: u32,
    /// Largest debt per lineage and unit. A settlement past it freezes the route for the subject.
    pub debt_max: Amounts,
    /// Execution hard cap per unit. A settlement with more usage freezes the route for the subject.
    pub execution_max: Amounts,
    /// How the route is rolled out.
    pub rollout: Rollout,
    /// How gateways degrade its requests.
    pub degrade: Degrade,
    /// If a request asks for more than is left, gateways shorten its completion, to no fewer than these tokens. 0: they refuse it.
    /// `None`: as the gateway is configured.
    pub min_tokens: Option<u64>,
    /// What gateways do when the ledger is out of reach.
    pub on_unavailable: OnUnavailable,
    /// Bounds on emergency shards; `None`: the route has none.
    pub emergency: Option<Emergency>,
}

/// The value `never` of `settle_unknown_after`.
pub(crate) const NEVER_MS: u64 = u64::MAX;

/// The default of `settle_unknown_after`. Until then, a gateway that restarts can settle with what it knows, and needs no correction.
const SETTLE_UNKNOWN_AFTER_MS: u64 = 5 * 60_000;

impl Route {
    /// How long usage stays unknown before it is settled as held, ms. `None`: until a settlement comes.
    pub fn find_unknown_ms_max(&self, rules_version: u32) -> Option<u64> {
        let by_default = (rules_version >= crate::rules::SETTLED_UNKNOWNS).then_some(SETTLE_UNKNOWN_AFTER_MS);
        self.settle_unknown_after_ms.or(by_default).filter(|after_ms| *after_ms != NEVER_MS)
    }
}

/// Bounds on a route's emergency shards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Emergency {
    /// Most that one gateway may hold at a time, per unit.
    pub per_gateway_max: Amounts,
    /// Most that all gateways together may hold at a time, per unit.
    pub total_max: Amounts,
    /// Most that one user may take of one shard, per unit.
    pub per_user_max: Amounts,
    /// How long a shard lives, ms.
    pub ttl_ms: u64,
    /// The share of the remaining capacity of a total or a cap that shards may hold, percent.
    pub share_percent: u8,
}
