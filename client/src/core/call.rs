//! Decides when a call to the ledger is retried, and what its outcome is. A call consists of one or more attempts. This
//! state machine does no I/O: its driver sends each attempt and passes in the reply.
//!
//! An attempt without an answer may still take effect, so the answer to a later attempt is not always the outcome of the call.
//! Example: a reserve is refused while an earlier attempt has no answer. The call then releases its id before it reports the
//! refusal. The release leaves a tombstone, so the earlier attempt cannot hold anything any more.

use holdfast_proto::{ErrorReason, Failure, LeaderHint};

use super::Backoff;
use crate::limits::{ATTEMPT_TIMEOUT, REDIRECTS_AT_ONCE_MAX};

/// How a call continues after an attempt without an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A reserve. The call repeats it with the same id, and closes the id before it reports a refusal.
    Reserve,
    /// Start, settle, renew, release or report unknown. Repeating it gives the same receipt.
    Repeatable,
    /// A publish or an operator's command. It is never repeated, because it might have another meaning by then.
    Once,
    /// A read. It changes nothing.
    Read,
}

/// The result of one attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// The member executed the call. The driver has the payload.
    Done,
    /// The member answered with a reason of docs/reference/errors.md.
    Failed(Failure),
    /// The attempt was certainly not sent: there was no connection or no room, or the deadline passed first.
    NotSent(Failure),
    /// The attempt was sent, but no usable answer came.
    Lost(String),
}

/// What the driver does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Send this attempt to the presumed leader.
    Send {
        /// The number of the attempt, from 1.
        attempt: u32,
    },
    /// Send a release of the call's id to the presumed leader.
    Close,
    /// Pause, then call [`Call::resume`].
    Pause {
        /// The length of the pause.
        ms: u64,
    },
    /// The call is over.
    End(Verdict),
}

/// How a call ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Done. The payload of the last reply is the answer.
    Done,
    /// The ledger or the member's access rules decided against it. Nothing was changed.
    Rejected(Failure),
    /// The call is malformed, or the member does not support it. Nothing was changed.
    Invalid(Failure),
    /// No attempt has taken effect, and none will.
    Unavailable(Failure),
    /// An attempt may have taken effect, or may still do so.
    Unknown(String),
}

/// What the driver reports to [`Routes`](super::Routes) after a reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Advice {
    /// Keep asking this member.
    Keep,
    /// Ask the leader that the member named.
    Leader(LeaderHint),
    /// Ask another member.
    Leave,
}

/// The state of one call.
#[derive(Clone, Debug)]
pub struct Call {
    kind: Kind,
    deadline_ms: u64,
    /// The time of the first step.
    started_ms: Option<u64>,
    /// The number of the latest attempt. Attempts that certainly had no effect are not counted.
    attempt: u32,
    /// Whether an earlier attempt may have taken effect, or may still do so.
    unanswered: bool,
    /// The refusal to report after the id is closed.
    closing: Option<Failure>,
    /// The reason of the pause before the latest attempt, or before the next one.
    paused_for: Option<Failure>,
    redirects: u32,
    backoff: Backoff,
}

impl Call {
    /// Makes a call that ends at `deadline_ms` at the latest. All times are on the clock of `now_ms`.
    pub fn new(kind: Kind, deadline_ms: u64) -> Self {
        Call {
            kind,
            deadline_ms,
            started_ms: None,
            attempt: 0,
            unanswered: false,
            closing: None,
            paused_for: None,
            redirects: 0,
            backoff: Backoff::default(),
        }
    }

    /// Continues a call whose outcome is unknown. Its `attempts` may still take effect.
    pub fn resumed(kind: Kind, deadline_ms: u64, attempts: u32) -> Self {
        Call { attempt: attempts, unanswered: attempts > 0, ..Call::new(kind, deadline_ms) }
    }

    /// The first step, and the step after each pause.
    pub fn resume(&mut self, now_ms: u64) -> Step {
        self.started_ms.get_or_insert(now_ms);
        if now_ms >= self.paused_for.as_ref().map_or(self.deadline_ms, |failure| self.retry_until_ms(failure))
        {
            let late = || Failure::new(ErrorReason::DroppedLate, "the deadline has passed");
            let last = self.paused_for.take().unwrap_or_else(late);
            return self.give_up(last);
        }
        match self.closing {
            Some(_) => Step::Close,
            None => {
                // Reuse the number of an attempt that certainly had no effect. This keeps most calls at attempt 1, even
                // after a change of leader, and the leader can refuse a first attempt without writing a log entry.
                if self.unanswered || self.attempt == 0 {
                    self.attempt = self.attempt.saturating_add(1);
                }
                Step::Send { attempt: self.attempt }
            }
        }
    }

    /// The number of attempts that may have taken effect, the latest one included.
    pub fn attempts(&self) -> u32 {
        self.attempt
    }

    /// The step after the reply to an attempt, or to the release that [`Step::Close`] asked for.
    pub fn on_reply(&mut self, now_ms: u64, reply: Reply, random: u64) -> Step {
        match reply {
            Reply::Done => self.on_done(),
            Reply::NotSent(failure) => self.try_again(now_ms, failure, random),
            Reply::Lost(why) if self.kind == Kind::Read => {
                self.try_again(now_ms, Failure::new(ErrorReason::Unreachable, why), random)
            }
            Reply::Lost(why) => self.on_lost(now_ms, why, random),
            Reply::Failed(failure) if !failure.reason.has_no_side_effects() => {
                self.on_lost(now_ms, failure.to_string(), random)
            }
            // The tenant has used its share of a ceiling. That does not change within a deadline, and retries would
            // take the time of other tenants. `u64::MAX` is after every deadline, so the call ends.
            Reply::Failed(failure) if failure.is_over_share() => self.try_again(u64::MAX, failure, random),
            Reply::Failed(failure) if failure.reason.is_retryable() => {
                self.try_again(now_ms, failure, random)
            }
            // The id is too far in the future to be closed now, but an earlier attempt may be admitted later.
            Reply::Failed(failure) if self.closing.is_some() && failure.reason == ErrorReason::IdInFuture => {
                self.try_again(now_ms, failure, random)
            }
            Reply::Failed(failure) => self.on_refusal(failure),
        }
    }

    fn on_done(&mut self) -> Step {
        Step::End(match self.closing.take() {
            None => Verdict::Done,
            // The id is closed, so no earlier attempt can hold anything.
            Some(refusal) => refusal_to_verdict(refusal),
        })
    }

    fn on_lost(&mut self, now_ms: u64, why: String, random: u64) -> Step {
        match self.kind {
            Kind::Read => {}
            Kind::Once => return Step::End(Verdict::Unknown(why)),
            Kind::Reserve | Kind::Repeatable => self.unanswered = true,
        }
        self.try_again(now_ms, Failure::new(ErrorReason::OutcomeUnknown, why), random)
    }

    fn on_refusal(&mut self, failure: Failure) -> Step {
        match self.closing.take() {
            // The id has ended in another way, or can never be admitted. Both are as good as closed.
            Some(refusal) if proves_id_closed(&failure) => Step::End(refusal_to_verdict(refusal)),
            Some(_) => Step::End(Verdict::Unknown(format!("the id could not be closed: {failure}"))),
            None if self.kind == Kind::Reserve && self.unanswered && !is_final(&failure) => {
                self.closing = Some(failure);
                self.redirects = 0;
                Step::Close
            }
            None => Step::End(refusal_to_verdict(failure)),
        }
    }

    fn try_again(&mut self, now_ms: u64, failure: Failure, random: u64) -> Step {
        // An attempt that the deadline has cut off may have had only a moment. So the attempt before it tells the cause.
        let is_cut_off = now_ms >= self.deadline_ms && failure.reason == ErrorReason::Unreachable;
        let cause = self.paused_for.take().filter(|earlier| is_cut_off && earlier.reason == failure.reason);
        let failure = cause.unwrap_or(failure);
        let redirected = failure.reason == ErrorReason::NotLeader;
        if redirected && self.redirects < REDIRECTS_AT_ONCE_MAX {
            self.redirects += 1;
            return self.resume(now_ms);
        }
        let mut ms = self.backoff.next_ms(random);
        if let Some(retry_after_ms) = failure.facts.retry_after_ms {
            ms = ms.max(retry_after_ms);
        }
        if now_ms.saturating_add(ms) >= self.retry_until_ms(&failure) {
            return self.give_up(failure);
        }
        self.paused_for = Some(failure);
        Step::Pause { ms }
    }

    /// The time before which the next attempt must begin, after this failure.
    ///
    /// A busy ledger must have time to answer the last attempt. If the deadline cut that attempt off, the overload would look
    /// like an outage, in which a gateway may let requests pass uncounted.
    fn retry_until_ms(&self, failure: &Failure) -> u64 {
        if failure.reason != ErrorReason::Overloaded || self.unanswered {
            return self.deadline_ms;
        }
        let half_ms = self.started_ms.map_or(0, |started_ms| self.deadline_ms.saturating_sub(started_ms) / 2);
        self.deadline_ms - half_ms.min(ATTEMPT_TIMEOUT.as_millis() as u64)
    }

    /// Ends the call, because its deadline leaves no time for another attempt.
    fn give_up(&mut self, last: Failure) -> Step {
        if self.unanswered {
            return Step::End(Verdict::Unknown(last.to_string()));
        }
        Step::End(Verdict::Unavailable(mark_as_without_effect(last)))
    }
}

/// For a call that certainly had no effect: replaces a reason that leaves the effect open with `NoQuorum`, which rules
/// it out.
fn mark_as_without_effect(failure: Failure) -> Failure {
    if failure.reason.has_no_side_effects() {
        failure
    } else {
        Failure { reason: ErrorReason::NoQuorum, ..failure }
    }
}

/// Whether the refusal of a reserve also rules out every earlier attempt. This is true if no attempt can be admitted any more, or
/// if the id belongs to another request.
fn is_final(failure: &Failure) -> bool {
    matches!(
        failure.reason,
        // The id has another content, has ended, or is below the oldest accepted time, which only grows.
        ErrorReason::Conflict | ErrorReason::WrongState | ErrorReason::IdTooOld
    )
}

/// Whether the refusal of a release says that the id holds nothing and never will.
fn proves_id_closed(failure: &Failure) -> bool {
    use holdfast_proto::ledger::answer::State;
    match failure.reason {
        ErrorReason::IdTooOld => true,
        ErrorReason::WrongState => failure.facts.state.is_some_and(|state: State| !state.is_open()),
        _ => false,
    }
}

fn refusal_to_verdict(failure: Failure) -> Verdict {
    match failure.reason {
        ErrorReason::Invalid | ErrorReason::Unsupported => Verdict::Invalid(failure),
        _ => Verdict::Rejected(failure),
    }
}

/// What a reply says about the member that sent it.
pub fn advice(reply: &Reply) -> Advice {
    match reply {
        Reply::Done => Advice::Keep,
        Reply::Lost(_) => Advice::Leave,
        Reply::NotSent(failure) if failure.is_of_tls() => Advice::Leave,
        Reply::NotSent(failure) | Reply::Failed(failure) => match failure.reason {
            ErrorReason::NotLeader => match &failure.facts.leader {
                Some(leader) => Advice::Leader(leader.clone()),
                None => Advice::Leave,
            },
            ErrorReason::NoLeader
            | ErrorReason::NoQuorum
            | ErrorReason::Unreachable
            | ErrorReason::ClockOutOfBounds
            | ErrorReason::ShuttingDown
            | ErrorReason::TimedOut
            | ErrorReason::OutcomeUnknown
            | ErrorReason::WrongIdentity
            | ErrorReason::NodeFailed => Advice::Leave,
            _ => Advice::Keep,
        },
    }
}

#[cfg(test)]
#[path = "call_tests.rs"]
mod tests;
