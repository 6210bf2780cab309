//! The options of a reserve command. A caller can choose to wait for a full limit instead of being refused. A gateway
//! can reserve on the quota of an upstream for one attempt to call it.

mod line;

use std::sync::Arc;

pub use self::line::{BalanceDemand, Demand, LineRefusal, Waiting};
use crate::ids::{ReservationId, UpstreamName};
use crate::rules::{CAPACITY, Need, needs_version};

/// What a reserve says beside its request. It is no part of the request's digest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReserveOptions {
    /// Set if the caller would wait for a full limit. Only the leader reads this; it is not written to the log.
    pub wait: Option<Wait>,
    /// Set if a gateway reserves for one attempt at this upstream. The request's route is then the name of a route of the plan.
    pub upstream: Option<UpstreamName>,
    /// For a request with a minimum. If true, only a budget may reduce the grant to what it has left now. A rate or a
    /// concurrency cap reduces it only to its maximum, and refuses if it has less than that grant now.
    pub full_rate: bool,
}

/// A caller's wish to wait in line.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Wait {
    /// How much longer the caller would wait.
    pub left_ms: u64,
    /// The caller's place in the line: the id of its first reserve. `None` until the caller was told to wait.
    pub place: Option<ReservationId>,
}

impl ReserveOptions {
    /// The options of most reserves.
    pub fn none() -> &'static ReserveOptions {
        static NONE: ReserveOptions = ReserveOptions { wait: None, upstream: None, full_rate: false };
        &NONE
    }

    /// The form that a command carries.
    pub fn into_shared(self) -> Option<Arc<ReserveOptions>> {
        (self != *ReserveOptions::none()).then(|| Arc::new(self))
    }

    /// Whether any option is set that affects the replicated state.
    pub fn matter_to_book(&self) -> bool {
        self.upstream.is_some() || self.full_rate
    }

    pub(crate) fn need() -> Option<Need> {
        needs_version(CAPACITY, "a reserve with `upstream` or `full_rate`")
    }
}
