//! Decides what follows a failed attempt, and who pays. Nothing here does I/O or changes anything.

use holdfast_client::Unit;
use holdfast_client::core::OperationEnd;

use super::errors::{ErrorChoice, ErrorKind};
use crate::proxy::relay::outcome::Outcome;
use crate::upstream::FailureReason;

/// All that the verdict depends on, beside the earlier errors.
#[derive(Clone, Copy, Debug)]
pub(super) struct FailureFacts {
    pub(super) outcome: Outcome,
    pub(super) reply: ReplyKind,
    /// Whether the provider may still work on this attempt.
    pub(super) may_still_run: bool,
    /// Whether an attempt of this round or of an earlier one may still run.
    pub(super) earlier: EarlierAttempts,
    /// Whether the attempt was for the model that the request is meant for, and not for a fallback.
    pub(super) is_primary: bool,
    /// Whether the attempt had the tenant's own provider key.
    pub(super) has_own_key: bool,
    /// Whether a second run of the request does no harm.
    pub(super) may_run_twice: bool,
}

/// What the attempt has left for the caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReplyKind {
    OwnError {
        allows_retry: bool,
    },
    ProviderResponse,
    /// No other response can take its place: a stream has begun, or the caller has left.
    Final,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EarlierAttempts {
    NoneRuns,
    MayRunInThisRound,
    MayRunUnderPayer,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Verdict {
    /// What the upstream's circuit breaker counts.
    pub(super) blame: Option<FailureReason>,
    pub(super) next: NextStep,
    pub(super) cost: RoundCost,
    pub(super) error_kind: ErrorKind,
    /// Whether its error ranks like one of the primary model.
    pub(super) ranks_as_primary: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NextStep {
    /// The request ends with the reply of this attempt.
    Reply,
    /// The request ends with the best of its errors.
    Stop,
    /// The same candidate is tried again, if it has a retry left. Otherwise the next one is.
    Retry,
    NextCandidate,
}

/// What the round costs if no attempt of it may still run, and no other one follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RoundCost {
    /// The caller will get an earlier error, and pays for that one.
    Unchanged,
    ThisAttempt,
    /// What this attempt costs, and an earlier round no longer pays.
    ThisAttemptAlone,
}

pub(super) fn judge_failure(facts: FailureFacts, errors: &ErrorChoice) -> Verdict {
    let blame = match facts.outcome {
        // The key or account of one tenant says nothing about the requests of others.
        Outcome::Failed(reason) if reason.is_of_account() && facts.has_own_key => None,
        Outcome::Failed(reason) => Some(reason),
        Outcome::Answered | Outcome::GivenUp | Outcome::Declined(_) => None,
    };
    let error_kind = match (facts.outcome, facts.reply) {
        _ if facts.may_still_run => ErrorKind::Charged,
        (Outcome::Failed(FailureReason::Refused), _) => ErrorKind::Permanent,
        (Outcome::Failed(_), ReplyKind::OwnError { allows_retry: true }) => ErrorKind::Transient,
        _ => ErrorKind::Permanent,
    };
    let next = if facts.outcome == Outcome::GivenUp || facts.reply == ReplyKind::Final {
        NextStep::Reply
    } else if facts.may_still_run && !facts.may_run_twice {
        NextStep::Stop
    } else if error_kind == ErrorKind::Transient {
        NextStep::Retry
    } else {
        NextStep::NextCandidate
    };
    // The caller must learn of the error that it pays for, even if that is a fallback's.
    let ranks_as_primary =
        facts.is_primary || (facts.may_still_run && facts.earlier == EarlierAttempts::NoneRuns);
    let cost = if next == NextStep::Reply {
        RoundCost::ThisAttempt
    } else if !errors.would_choose_attempt(ranks_as_primary, error_kind) {
        RoundCost::Unchanged
    } else if facts.earlier == EarlierAttempts::MayRunUnderPayer {
        RoundCost::ThisAttempt
    } else {
        RoundCost::ThisAttemptAlone
    };
    Verdict { blame, next, cost, error_kind, ranks_as_primary }
}

/// Of several attempts of a round that may still run, the most expensive one pays, or else the last.
pub(super) fn replaces_unanswered(earlier: &OperationEnd, later: &OperationEnd) -> bool {
    // An estimate without money charges all that is held.
    let cost = |ending: &OperationEnd| ending.actual.get(Unit::Micros).unwrap_or(u64::MAX);
    cost(later) >= cost(earlier)
}

/// Which round pays if the request gets no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PayingRound {
    Neither,
    Earlier,
    This,
}

/// A round takes the charge over only if it costs more. `earlier` is what the payer costs, if there is one.
pub(super) fn choose_payer(earlier: Option<OperationEnd>, this: OperationEnd) -> PayingRound {
    // From low to high: nothing, a request without tokens, or an estimate.
    let rank = |ending: OperationEnd| (ending.estimated, ending != OperationEnd::unused());
    match earlier {
        Some(earlier) if rank(earlier) >= rank(this) => PayingRound::Earlier,
        _ if this == OperationEnd::unused() => PayingRound::Neither,
        _ => PayingRound::This,
    }
}

#[cfg(test)]
mod tests {
    use holdfast_client::Amounts;

    use super::super::errors::ErrorReply;
    use super::EarlierAttempts::{MayRunInThisRound, MayRunUnderPayer, NoneRuns};
    use super::ErrorKind::{Charged, Permanent, Transient};
    use super::FailureReason::{BrokenOff, Error, Late, Lost, Overloaded, Refused, TooLarge};
    use super::NextStep::{NextCandidate, Reply, Retry, Stop};
    use super::Outcome::{Declined, Failed, GivenUp};
    use super::RoundCost::{ThisAttempt, ThisAttemptAlone, Unchanged};
    use super::*;
    use crate::answer::ErrorAnswer;

    /// A first attempt that has cost nothing, and whose error allows a retry.
    fn free(outcome: Outcome) -> FailureFacts {
        FailureFacts {
            outcome,
            reply: ReplyKind::OwnError { allows_retry: true },
            may_still_run: false,
            earlier: NoneRuns,
            is_primary: true,
            has_own_key: false,
            may_run_twice: true,
        }
    }

    fn running(outcome: Outcome) -> FailureFacts {
        FailureFacts {
            may_still_run: true,
            reply: ReplyKind::OwnError { allows_retry: false },
            ..free(outcome)
        }
    }

    #[test]
    #[rustfmt::skip]
    fn a_first_failure_decides_the_blame_the_error_and_the_next_step() {
        let own_key = |facts| FailureFacts { has_own_key: true, ..facts };
        let with = |reply, facts| FailureFacts { reply, ..facts };
        let once = |facts| FailureFacts { may_run_twice: false, ..facts };
        let no_retry = ReplyKind::OwnError { allows_retry: false };
        for (facts,                                                     blame,            kind,      next) in [
            (free(Failed(Error)),                                       Some(Error),      Transient, Retry),
            (once(free(Failed(Error))),                                 Some(Error),      Transient, Retry),
            (with(no_retry, free(Failed(Error))),                       Some(Error),      Permanent, NextCandidate),
            (own_key(free(Failed(Error))),                              Some(Error),      Transient, Retry),
            (free(Failed(Overloaded)),                                  Some(Overloaded), Transient, Retry),
            (own_key(free(Failed(Overloaded))),                         None,             Transient, Retry),
            (free(Failed(Refused)),                                     Some(Refused),    Permanent, NextCandidate),
            (own_key(free(Failed(Refused))),                            None,             Permanent, NextCandidate),
            (free(Declined(TooLarge)),                                  None,             Permanent, NextCandidate),
            (with(ReplyKind::ProviderResponse, free(Declined(Refused))), None,            Permanent, NextCandidate),
            (running(Failed(Lost)),                                     Some(Lost),       Charged,   NextCandidate),
            (running(Declined(Late)),                                   None,             Charged,   NextCandidate),
            (once(running(Failed(Lost))),                               Some(Lost),       Charged,   Stop),
            (with(ReplyKind::Final, running(Failed(BrokenOff))),        Some(BrokenOff),  Charged,   Reply),
            (free(GivenUp),                                             None,             Permanent, Reply),
        ] {
            let verdict = judge_failure(facts, &ErrorChoice::default());
            assert_eq!((verdict.blame, verdict.error_kind, verdict.next), (blame, kind, next), "{facts:?}");
        }
    }

    #[test]
    #[rustfmt::skip]
    fn a_request_pays_for_the_error_that_its_caller_gets() {
        let fallback = |facts| FailureFacts { is_primary: false, ..facts };
        for (first_error, earlier,           facts,                           cost) in [
            (Transient,   NoneRuns,          free(Failed(Error)),             ThisAttemptAlone),
            (Permanent,   NoneRuns,          free(Declined(TooLarge)),        ThisAttemptAlone),
            // The advice to try again stays.
            (Transient,   NoneRuns,          free(Declined(TooLarge)),        Unchanged),
            (Permanent,   NoneRuns,          fallback(free(Failed(Error))),   Unchanged),
            (Permanent,   NoneRuns,          fallback(running(Failed(Lost))), ThisAttemptAlone),
            (Charged,     MayRunInThisRound, running(Failed(Lost)),           ThisAttemptAlone),
            (Charged,     MayRunUnderPayer,  fallback(running(Failed(Lost))), Unchanged),
            (Charged,     MayRunUnderPayer,  free(Failed(Error)),             ThisAttempt),
            (Transient,   NoneRuns,          fallback(free(GivenUp)),         ThisAttempt),
        ] {
            let mut errors = ErrorChoice::default();
            errors.add_attempt(true, first_error, ErrorReply::Own(ErrorAnswer::failed()));
            let facts = FailureFacts { earlier, ..facts };
            assert_eq!(judge_failure(facts, &errors).cost, cost, "{first_error:?}, then {facts:?}");
        }
    }

    #[test]
    fn a_later_round_takes_the_charge_over_only_if_it_costs_more() {
        let nothing = OperationEnd::unused();
        let request = OperationEnd::used(Amounts::NONE.with(Unit::Tokens, 0));
        let estimate = OperationEnd::guessed(Amounts::NONE);
        for (earlier, this, payer) in [
            (None, nothing, PayingRound::Neither),
            (None, request, PayingRound::This),
            (None, estimate, PayingRound::This),
            (Some(request), nothing, PayingRound::Earlier),
            (Some(request), request, PayingRound::Earlier),
            (Some(request), estimate, PayingRound::This),
            (Some(estimate), request, PayingRound::Earlier),
            (Some(estimate), estimate, PayingRound::Earlier),
        ] {
            assert_eq!(choose_payer(earlier, this), payer, "{earlier:?}, then {this:?}");
        }
    }

    #[test]
    fn the_most_expensive_attempt_of_a_round_pays() {
        let costs = |micros| OperationEnd::guessed(Amounts::NONE.with(Unit::Micros, micros));
        let whole_hold = OperationEnd::guessed(Amounts::NONE);
        for (earlier, later, later_pays) in [
            (costs(5), costs(4), false),
            (costs(5), costs(5), true),
            (costs(5), whole_hold, true),
            (whole_hold, costs(5), false),
        ] {
            assert_eq!(replaces_unanswered(&earlier, &later), later_pays, "{earlier:?}, then {later:?}");
        }
    }
}
