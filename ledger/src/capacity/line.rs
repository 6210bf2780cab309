//! The leader keeps the lines of limits with `wait_max` outside the replicated state. These types tell the leader what
//! a request needs of each balance, and tell the caller whether to ask again.

use std::sync::Arc;

use crate::answer::Refusal;
use crate::ids::ReservationId;
use crate::labels::LineageId;

/// What a request wants of the limits that have `wait_max`, and of the quotas of its upstream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Demand {
    /// The weight of its tenant.
    pub weight: u32,
    /// The priority of its route.
    pub priority: u32,
    /// The narrowest comes first, and the quotas come last.
    pub balances: Vec<BalanceDemand>,
}

/// What a request wants of one balance, and what that balance has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BalanceDemand {
    /// The balance.
    pub key: Arc<LineageId>,
    /// The `wait_max` of its limit. 0: the request cannot wait for this balance.
    pub wait_max_ms: u64,
    /// False for a period budget. What it lacks may stay held for hours, so nobody waits behind a request that does not fit it.
    pub keeps_order: bool,
    /// Whether it belongs to a limit of an upstream.
    pub is_quota: bool,
    /// The whole amount, but no more than the balance can give.
    pub cost: u64,
    /// Negative in debt.
    pub available: i128,
    /// What open reservations may give back.
    pub held: u128,
    /// For a bucket: its refill, and the ms that this takes.
    pub refill: Option<(u64, u64)>,
    /// Whether the balance would refuse the request now.
    pub is_short: bool,
    /// The refusal if the request stops at this balance.
    pub refusal: Refusal,
}

/// A refusal by the leader's line. The book never gives it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LineRefusal {
    /// The limit and the reason.
    pub refusal: Refusal,
    /// Whether the balance has enough, but other requests come first.
    pub is_behind_others: bool,
    /// For a final refusal: whether other requests wait for the balance, whatever it has.
    pub has_line: bool,
    /// Whether the limit is a quota of the reserve's next attempt.
    pub is_by_quota: bool,
    /// For a final refusal: a guess at the time until the line would let the request pass, ms.
    pub turn_in_ms: Option<u64>,
    /// `None`: the refusal is final.
    pub waiting: Option<Waiting>,
}

/// Tells a caller to ask again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Waiting {
    /// The caller's place in the line. The caller must send it with the next attempt.
    pub place: ReservationId,
    /// The time until the next attempt, ms.
    pub pause_ms: u64,
    /// How much longer it can wait.
    pub left_ms: u64,
}
