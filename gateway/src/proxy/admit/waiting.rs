//! Decides how long a request may wait when a limit has no room for it, and when the gateway asks the ledger again.

use std::time::Duration;

use holdfast_client::admission::engine::{AdmissionWaiter, Refusal};
use holdfast_client::{Rejection, Unit};
use holdfast_proto::ledger::answer::Reason;

use crate::answer::ErrorAnswer;
use crate::proxy::receive::free_paths::is_cancel;
use crate::proxy::receive::parse::IncomingRequest;
use crate::proxy::services::Services;

/// With this header, a caller waits less than the plan allows.
const WAIT_HEADER: &str = "x-holdfast-wait-ms";

/// The result of an ask that the ledger has not admitted.
pub(crate) enum RefusalOrWait {
    /// The candidates of this group must not run.
    Refused(ErrorAnswer),
    /// The quota of this candidate is full, and the request has no position in its line.
    Busy(ErrorAnswer),
    Waiting(Pause),
}

impl RefusalOrWait {
    /// The unit that is lacking, if the cause may be what an earlier reservation of the same request still holds.
    /// Lowering that hold may then help.
    pub(crate) fn find_held_unit(&self) -> Option<Unit> {
        match self {
            RefusalOrWait::Refused(refusal) if refusal.refusal_reason() == Some(Reason::Held) => {
                refusal.unit()
            }
            RefusalOrWait::Refused(_) | RefusalOrWait::Busy(_) => None,
            RefusalOrWait::Waiting(pause) => {
                pause.rejection.as_ref().map(|rejection| rejection.unit).filter(|unit| *unit == Unit::Slots)
            }
        }
    }
}

/// The time until the gateway asks the ledger again.
pub(crate) struct Pause {
    pub(crate) length: Duration,
    /// `None` if the ledger has not answered.
    pub(crate) rejection: Option<Rejection>,
    /// Whether the request waits for the quota of the candidate, and not for a limit of its tenant.
    pub(crate) is_by_quota: bool,
}

impl Pause {
    /// `None`: the refusal is final.
    pub(crate) fn from_refusal(refusal: &Refusal, waiter: Option<&mut AdmissionWaiter>) -> Option<Pause> {
        let length = waiter?.pause_after(refusal)?;
        let Refusal::Limit(failure) = refusal else { return Some(Pause::in_outage(length)) };
        Some(Pause { length, rejection: failure.facts.rejection.clone(), is_by_quota: failure.is_by_quota() })
    }

    pub(crate) fn in_outage(length: Duration) -> Pause {
        Pause { length, rejection: None, is_by_quota: false }
    }
}

/// The one waiter for all waits of a request. `None` if it never waits.
pub(super) fn read_waiter(
    services: &Services,
    incoming: &IncomingRequest,
) -> Result<Option<AdmissionWaiter>, ErrorAnswer> {
    let longest_ms = incoming.policy.extension().limits.values().filter_map(|limit| limit.wait_max_ms).max();
    // A cancel must not wait for the work that it would end.
    let Some(longest_ms) = longest_ms else { return Ok(None) };
    if is_cancel(services, &incoming.head) {
        return Ok(None);
    }
    let requested_ms = match incoming.head.headers.get(WAIT_HEADER) {
        None => longest_ms,
        Some(value) => value.to_str().ok().and_then(|text| text.trim().parse().ok()).ok_or_else(|| {
            ErrorAnswer::invalid(
                "X-Holdfast-Wait-Ms must be a whole number of milliseconds; 0 means not to wait",
            )
        })?,
    };
    Ok(Some(AdmissionWaiter::new(Duration::from_millis(longest_ms.min(requested_ms)))))
}
