//! The options of a reserve command. A caller can choose to wait for a full limit instead of being refused. A gateway
//! can reserve on the quota of an upstream for one attempt to call it.
//! It can also give the request's rates an amount of their own, and tell its budgets the worst case.

mod attempt;
mod line;
mod worst_case;

use std::sync::Arc;

pub use self::attempt::UpstreamAttempt;
pub use self::line::{BalanceDemand, Demand, LineRefusal, Waiting};
pub use self::worst_case::{BudgetHold, WorstCase};
use crate::ids::{ReservationId, UpstreamName};
use crate::rules::{
    BUDGET_HOLDS, KEYED_RETRIES, Need, PROVIDER_QUOTAS, STATED_MONEY, need_of_rate_tokens, needs_version,
};

/// What a reserve says beside its request. It is no part of the request's digest. A settlement can have only
/// `rate_tokens`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReserveOptions {
    /// Set if the caller would wait for a full limit. Only the leader reads this; it is not written to the log.
    pub wait: Option<Wait>,
    /// Set if a gateway reserves for one attempt at this upstream. The request's route is then the name of a route of the plan.
    pub upstream: Option<UpstreamName>,
    /// For a request with a minimum. If true, only a budget may reduce the grant to what it has left now. A rate or a
    /// concurrency cap reduces it only to its maximum, and refuses if it has less than that grant now.
    pub full_rate: bool,
    /// Only for a gateway. If the idempotency key belongs to another reservation that a gateway runs or ran, the answer is its
    /// receipt, whatever the digest. A digest has the amounts and the counted name, so a new price would make a retry a conflict.
    /// The gateway must compare the two requests itself.
    pub key_only: bool,
    /// Only for a gateway. The request's [rates](crate::plan::Limit::is_rate) hold this amount in place of its `tokens`, cut to
    /// their smallest burst, and at least 1. It has no effect on a request without `tokens`.
    pub rate_tokens: Option<u64>,
    /// Only for a gateway. The attempt that will follow the admission. The request also waits for the quotas of this attempt.
    /// Only the leader reads this; it is not written to the log.
    pub next_attempt: Option<Box<UpstreamAttempt>>,
    /// Only for a gateway, if the request's amounts are only an estimate. Its [budgets](crate::plan::Limit::is_budget) then hold
    /// more. It implies `full_rate`, and has no effect in the shadow lane.
    pub worst_case: Option<Box<WorstCase>>,
    /// Whether the request costs money that it does not state. It is then invalid if a finite limit on money applies.
    pub needs_money: bool,
}

/// A caller's wish to wait in line.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Wait {
    /// How much longer the caller would wait.
    pub left_ms: u64,
    /// The caller's place in the line: the id of its first reserve. `None` until the caller was told to wait, or was admitted
    /// with a [`ReserveOptions::next_attempt`].
    pub place: Option<ReservationId>,
}

impl ReserveOptions {
    /// The options of most reserves.
    pub fn none() -> &'static ReserveOptions {
        static NONE: ReserveOptions = ReserveOptions {
            wait: None,
            upstream: None,
            full_rate: false,
            key_only: false,
            rate_tokens: None,
            next_attempt: None,
            worst_case: None,
            needs_money: false,
        };
        &NONE
    }

    /// The form that a command carries.
    pub fn into_shared(self) -> Option<Arc<ReserveOptions>> {
        (self != *ReserveOptions::none()).then(|| Arc::new(self))
    }

    /// Whether any option is set that affects the replicated state.
    pub fn matter_to_book(&self) -> bool {
        self.upstream.is_some()
            || self.full_rate
            || self.key_only
            || self.rate_tokens.is_some()
            || self.worst_case.is_some()
            || self.needs_money
    }

    /// The version requirement of the newest option that is set.
    pub(crate) fn need(&self) -> Option<Need> {
        if self.worst_case.is_some() {
            return needs_version(BUDGET_HOLDS, "a reserve with `worst_case`");
        }
        if self.needs_money {
            return needs_version(STATED_MONEY, "a reserve with `needs_money`");
        }
        if self.key_only {
            return needs_version(KEYED_RETRIES, "a reserve with `key_only`");
        }
        if self.rate_tokens.is_some() {
            return need_of_rate_tokens();
        }
        if self.matter_to_book() {
            return needs_version(PROVIDER_QUOTAS, "a reserve with `upstream` or `full_rate`");
        }
        None
    }
}
