//! The failure for a request that has to wait in a line, or has waited without success. Its metadata tells the client
//! whether to ask again, and with which place in the line. A client that does not know this metadata sees an ordinary
//! refusal.

use holdfast_ledger::Unit;
use holdfast_ledger::answer::Reason;
use holdfast_ledger::capacity::{LineRefusal, Waiting};

use super::Failure;
use super::wording::ASK_OPERATOR;

const LINE: &str = "line";
const WAITING: &str = "waiting";
const PLACE: &str = "place";
const NEXT_ATTEMPT: &str = "next_attempt";

/// The least wait after a final refusal. The balance alone may promise less, but others are waiting for it.
const RETRY_MS_MIN: u64 = 1_000;

impl Failure {
    pub(super) fn from_line(line: &LineRefusal) -> Failure {
        let LineRefusal { refusal, is_behind_others, has_line, is_by_quota, turn_in_ms, waiting } = line;
        let mut failure = Failure::from(refusal);
        if *is_by_quota {
            failure = failure.with_metadata(NEXT_ATTEMPT, true);
        }
        let rejection = failure.facts.rejection.as_mut();
        let Some(rejection) = rejection.filter(|rejection| rejection.reason != Reason::NeverFits) else {
            return failure;
        };
        let final_ms = rejection.retry_after_ms.max(*turn_in_ms).unwrap_or(0).max(RETRY_MS_MIN);
        rejection.retry_after_ms = Some(waiting.map_or(final_ms, |waiting| waiting.pause_ms));
        failure.facts.retry_after_ms = rejection.retry_after_ms;
        // What running requests give back goes to the line, so it would not help to wait for their end.
        if *is_behind_others || (*has_line && rejection.reason == Reason::Held) {
            let remedy = if rejection.unit == Unit::Slots { "send fewer at once" } else { "wait longer" };
            failure.message = format!(
                "other requests wait for the limit {} and come first; {remedy}, or {ASK_OPERATOR}",
                rejection.limit
            );
        }
        if *is_behind_others {
            failure = failure.with_metadata(LINE, true);
        }
        match waiting {
            Some(waiting) => {
                failure.with_metadata(WAITING, waiting.left_ms).with_metadata(PLACE, waiting.place)
            }
            None => failure,
        }
    }

    /// Set if the request has a place in a line, and should be sent again.
    pub fn waiting(&self) -> Option<Waiting> {
        Some(Waiting {
            left_ms: self.facts.metadata.get(WAITING)?.parse().ok()?,
            place: self.facts.metadata.get(PLACE)?.parse().ok()?,
            pause_ms: self.facts.retry_after_ms?,
        })
    }

    /// Whether a quota of the reserve's next attempt has stopped it, and no limit of its tenant.
    pub fn is_by_quota(&self) -> bool {
        self.facts.metadata.contains_key(NEXT_ATTEMPT)
    }

    /// Whether the limit had enough, but other requests were waiting for it.
    pub fn is_behind_line(&self) -> bool {
        self.facts.metadata.contains_key(LINE)
    }
}
