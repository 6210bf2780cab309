//! Chooses the one error that the caller gets if all candidates fail.

use std::sync::Arc;

use axum::http::StatusCode;
use axum::http::header::HeaderMap;
use bytes::Bytes;

use crate::answer::{ErrorAnswer, UncountedRefusal};
use crate::limits::{BUSY_WAIT_MS_MIN, RETRY_WAIT_MS};
use crate::proxy::relay::reply::{ReplyTail, ResponseSender};
use crate::upstream::no_slot_error;

/// An error that no caller has got yet.
pub(super) enum ErrorReply {
    Own(ErrorAnswer),
    OfProvider { status: StatusCode, headers: HeaderMap, body: Bytes },
}

impl ErrorReply {
    fn find_uncounted_refusal(&self) -> Option<Arc<UncountedRefusal>> {
        match self {
            ErrorReply::Own(error) => error.uncounted_refusal.clone(),
            ErrorReply::OfProvider { .. } => None,
        }
    }
}

/// How far a candidate has come.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Admission,
    Slot,
    Attempt,
}

/// What an attempt's error means for a retry by the caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ErrorKind {
    /// A retry may help.
    Transient,
    Permanent,
    /// The request may have run, so a retry would cost twice.
    Charged,
}

/// An error of the model that the request is meant for ranks above that of a fallback. After that, the later stage ranks
/// higher. The order of the fields decides this.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    is_primary: bool,
    stage: Stage,
}

struct RankedError {
    rank: Rank,
    kind: ErrorKind,
    reply: ErrorReply,
}

/// The last error of the highest rank.
#[derive(Default)]
pub(super) struct ErrorChoice {
    best: Option<Box<RankedError>>,
    has_failure: bool,
    /// The shortest wait after which a busy or failed candidate may answer, ms.
    retry_wait_ms: Option<u64>,
    /// The last one since the last admission or attempt.
    uncounted_refusal: Option<Arc<UncountedRefusal>>,
}

impl ErrorChoice {
    /// Whether an upstream has failed, or had no slot.
    pub(super) fn has_failure(&self) -> bool {
        self.has_failure
    }

    pub(super) fn add_refusal(&mut self, is_primary: bool, error: ErrorAnswer) {
        self.add(RankedError {
            rank: Rank { is_primary, stage: Stage::Admission },
            kind: ErrorKind::Permanent,
            reply: ErrorReply::Own(error),
        });
    }

    pub(super) fn add_busy(&mut self, is_primary: bool, error: ErrorAnswer) {
        self.retry_wait_ms = self.retry_wait_ms.into_iter().chain(error.retry_after_ms()).min();
        self.add(RankedError {
            rank: Rank { is_primary, stage: Stage::Slot },
            kind: ErrorKind::Transient,
            reply: ErrorReply::Own(error),
        });
    }

    /// Whether the caller would get the error of such an attempt, if no other one follows.
    pub(super) fn would_choose_attempt(&self, is_primary: bool, kind: ErrorKind) -> bool {
        self.would_choose(&Rank { is_primary, stage: Stage::Attempt }, kind)
    }

    pub(super) fn add_attempt(&mut self, is_primary: bool, kind: ErrorKind, reply: ErrorReply) {
        self.forget_uncounted_refusal();
        if let (ErrorKind::Transient, ErrorReply::Own(error)) = (kind, &reply) {
            let wait_ms = error.retry_after_ms().unwrap_or(RETRY_WAIT_MS.end);
            self.retry_wait_ms = self.retry_wait_ms.into_iter().chain([wait_ms]).min();
        }
        self.add(RankedError { rank: Rank { is_primary, stage: Stage::Attempt }, kind, reply });
    }

    fn add(&mut self, new: RankedError) {
        self.uncounted_refusal = new.reply.find_uncounted_refusal().or(self.uncounted_refusal.take());
        self.has_failure |= new.rank.stage > Stage::Admission;
        if self.would_choose(&new.rank, new.kind) {
            self.best = Some(Box::new(new));
        }
    }

    fn would_choose(&self, rank: &Rank, kind: ErrorKind) -> bool {
        self.best.as_ref().is_none_or(|best| {
            // If there were no further candidate, the caller would have been told to try again. The error of a further
            // candidate that cannot help must not replace this advice.
            let hides_retry = best.kind == ErrorKind::Transient && kind == ErrorKind::Permanent;
            *rank > best.rank || (*rank == best.rank && !hides_retry)
        })
    }

    pub(super) fn forget_uncounted_refusal(&mut self) {
        self.uncounted_refusal = None;
    }

    /// The refusal that has ended the request. Of several, it is the one that the caller is told.
    pub(super) fn take_uncounted_refusal(&mut self) -> Option<Arc<UncountedRefusal>> {
        let last = self.uncounted_refusal.take()?;
        Some(self.best.as_ref().and_then(|best| best.reply.find_uncounted_refusal()).unwrap_or(last))
    }

    /// A retry can succeed as soon as any candidate has room, or works again.
    fn take_best(&mut self) -> Option<ErrorReply> {
        let RankedError { rank, reply, .. } = *self.best.take()?;
        Some(match (rank.stage, reply, self.retry_wait_ms) {
            (Stage::Slot, ErrorReply::Own(error), Some(wait_ms)) => {
                ErrorReply::Own(error.with_retry_after(wait_ms.max(BUSY_WAIT_MS_MIN)))
            }
            (_, reply, _) => reply,
        })
    }

    pub(super) fn reply_to(&mut self, caller: ResponseSender) -> ReplyTail {
        match self.take_best() {
            Some(ErrorReply::Own(error)) => ReplyTail::Error(caller, error),
            Some(ErrorReply::OfProvider { status, headers, body }) => {
                ReplyTail::Whole { caller, status, headers, body }
            }
            None if caller.is_closed() => ReplyTail::Nobody,
            None => ReplyTail::Error(caller, no_slot_error("no other one is left")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::upstream::busy_error;

    #[test]
    fn a_failed_fallback_shortens_the_wait_for_a_full_quota_to_no_less_than_a_second() {
        let mut choice = ErrorChoice::default();
        choice.add_busy(true, busy_error("its quota is used up", Some(60_000)));
        choice.add_attempt(false, ErrorKind::Transient, ErrorReply::Own(ErrorAnswer::failed()));
        let Some(ErrorReply::Own(error)) = choice.take_best() else { panic!("no error is chosen") };
        assert_eq!(error.retry_after_ms(), Some(1_000));
    }
}
