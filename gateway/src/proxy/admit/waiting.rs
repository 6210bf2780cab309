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

/// The result of a call to the ledger that has not admitted the request.
pub(crate) enum RefusalOrWait {
    Refused(ErrorAnswer),
    Waiting(Pause),
}

impl RefusalOrWait {
    /// The time after which a refused request may fit, ms.
    pub(crate) fn retry_after_ms(&self) -> Option<u64> {
        match self {
            RefusalOrWait::Refused(refusal) => refusal.retry_after_ms(),
            RefusalOrWait::Waiting(_) => None,
        }
    }

    /// The unit that is lacking, if the cause may be what an earlier reservation of the same request still holds.
    /// Lowering that hold may then help.
    pub(crate) fn find_held_unit(&self) -> Option<Unit> {
        match self {
            RefusalOrWait::Refused(refusal) if refusal.refusal_reason() == Some(Reason::Held) => {
                refusal.unit()
            }
            RefusalOrWait::Refused(_) => None,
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
}

impl Pause {
    /// `None`: the refusal is final.
    pub(super) fn from_refusal(refusal: &Refusal, waiter: &mut Option<AdmissionWaiter>) -> Option<Pause> {
        let length = waiter.as_mut()?.pause_after(refusal)?;
        let rejection =
            if let Refusal::Limit(failure) = refusal { failure.facts.rejection.clone() } else { None };
        Some(Pause { length, rejection })
    }
}

/// The one deadline for all waits of a request. `None` if it never waits.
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
