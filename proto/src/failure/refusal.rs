//! Converts each refusal of the ledger to the `Failure` that a client gets: an error reason, a message for people, and
//! facts for programs.

use holdfast_ledger::Unit;
use holdfast_ledger::answer::{Reason, Refusal, Rejection};
use holdfast_ledger::labels::LineageId;
use holdfast_ledger::loss::LimitLoss;
use holdfast_ledger::plan::Level;
use holdfast_ledger::usage::reversal::Obstacle;

use super::Failure;
use super::wording::{ASK_OPERATOR, RAISE_WITH};
use crate::convert::events::format_amounts;
use crate::convert::labels::subject_flags;
use crate::field::FieldError;
use crate::json::instant;
use crate::limits::MESSAGE_TEXT_BYTES_MAX;
use crate::reasons::ErrorReason;
use crate::v1;
use crate::words::Word;

impl From<&Refusal> for Failure {
    fn from(refusal: &Refusal) -> Self {
        match refusal {
            Refusal::Invalid { field, problem } => FieldError::new(*field, problem.as_str()).into(),
            Refusal::Conflict { state } => {
                let message = format!(
                    "the id was used before with different content; the reservation is {}",
                    state.as_str()
                );
                let mut failure = Failure::new(ErrorReason::Conflict, message);
                failure.facts.state = Some(*state);
                failure
            }
            Refusal::WrongState { state } => {
                let message = format!("the reservation is {}", state.as_str());
                let mut failure = Failure::new(ErrorReason::WrongState, message);
                failure.facts.state = Some(*state);
                failure
            }
            Refusal::NotFound => Failure::new(
                ErrorReason::NotFound,
                "there is no such reservation, or it ended and is no longer stored",
            ),
            Refusal::IdTooOld { floor_ms } => {
                let floor = instant(*floor_ms);
                let message =
                    format!("the id is unknown, and its time is before the oldest accepted time, {floor}");
                Failure::new(ErrorReason::IdTooOld, message).with_metadata("floor_ms", floor_ms)
            }
            Refusal::IdInFuture { latest_ms } => {
                let message = format!(
                    "the id's time is too far in the future; the latest accepted time is {}",
                    instant(*latest_ms)
                );
                Failure::new(ErrorReason::IdInFuture, message).with_metadata("latest_ms", latest_ms)
            }
            Refusal::GenerationMismatch { generation } => {
                let message = format!("another generation is active: {generation}");
                let failure = Failure::new(ErrorReason::GenerationMismatch, message);
                failure.with_metadata("generation", generation)
            }
            Refusal::Destructive { losses } => build_destructive_plan_failure(losses),
            Refusal::AdjustmentConflict => {
                Failure::new(ErrorReason::Conflict, "the id was used before for another adjustment")
                    .with_metadata("reused", "id")
            }
            Refusal::Reversal(obstacle) => build_reversal_failure(*obstacle),
            Refusal::EpochClosed { running_start_ms } => {
                let running =
                    |shown: fn(u64) -> String| running_start_ms.map_or("continuous".to_owned(), shown);
                let shown = running(instant);
                let message = format!("this accounting epoch is not the current one, which is {shown}");
                let failure = Failure::new(ErrorReason::EpochClosed, message);
                failure.with_metadata("running_epoch", running(|start_ms| start_ms.to_string()))
            }
            Refusal::NeedsRules { need, in_force } => {
                let message = format!(
                    "{need}, but version {in_force} is active; an operator can raise it with `holdfast upgrade finish`"
                );
                let failure = Failure::new(ErrorReason::Unsupported, message);
                failure.with_metadata("rules_version", in_force).with_metadata("needs", need.rules_version)
            }
            Refusal::NotRegistered => {
                Failure::new(ErrorReason::NotFound, "the gateway is not registered; it must register first")
            }
            Refusal::Fenced { boot_epoch } => {
                let message = "a later start of this gateway is registered; check that no other process uses the same gateway name";
                Failure::new(ErrorReason::WrongIdentity, message).with_metadata("boot_epoch", boot_epoch)
            }
            Refusal::ForeignShard => {
                let message = "the shard belongs to another gateway, or to another start of this gateway";
                Failure::new(ErrorReason::WrongIdentity, message)
            }
            Refusal::NoShard => Failure::new(
                ErrorReason::NotFound,
                "there is no such shard, or it ended and is no longer stored",
            ),
            Refusal::ShardConflict { state } => {
                let message = format!(
                    "the shard is {}: an earlier call had different content, or the gateway's journal is older than the shard's \
                     last extension",
                    state.as_str()
                );
                Failure::new(ErrorReason::Conflict, message).with_metadata("shard_state", state.as_str())
            }
            Refusal::Overloaded { ceiling } => Failure::overloaded(ceiling),
            Refusal::OverShare { ceiling } => Failure::over_share(ceiling),
            Refusal::RunByGateway => Failure::run_by_gateway(),
            Refusal::NoDispute => Failure::new(
                ErrorReason::NotFound,
                "no disputed usage with this id waits for an operator; `holdfast events` shows what was decided",
            ),
            Refusal::DisputeGrew { bookings } => {
                let message = format!(
                    "the dispute has {bookings} bookings now; look at its amounts again before you confirm it"
                );
                Failure::new(ErrorReason::Conflict, message).with_metadata("bookings", bookings)
            }
            Refusal::TooManyValues { label, most } => {
                let message = format!(
                    "this tenant has {most} values of the label {label}, as many as `values_max` in the plan allows; use a value \
that it has, or try again when one has ended"
                );
                Failure { message, ..Failure::over_share("label_values") }.with_metadata("label", label)
            }
            Refusal::InLine(line) => Failure::from_line(line),
            Refusal::Rejected(rejection) => rejection.into(),
            Refusal::RejectedFor { rejection, lineage } => build_rejection_with_labels(rejection, lineage),
        }
    }
}

fn build_reversal_failure(obstacle: Obstacle) -> Failure {
    let conflict = |message: &str| Failure::new(ErrorReason::Conflict, message);
    match obstacle {
        Obstacle::TooOld => Failure::new(
            ErrorReason::IdTooOld,
            "the booking is too old to be taken back; `usage.reversal_window_ms` of the nodes sets that time",
        ),
        Obstacle::Changed => conflict("the booking has just been changed; look at its rows, and try again"),
        Obstacle::Left(left) if left.is_empty() => conflict("nothing is left of the booking"),
        Obstacle::Left(left) => conflict(&format!("the booking has only {} left", format_amounts(&left))),
        Obstacle::Disputed => conflict(
            "a part of the booking is disputed; decide that with `holdfast disputed confirm` or `void` first, or refund the whole booking",
        ),
        Obstacle::TooManyParts => {
            conflict("the booking has too many reversals in part; only all the rest can be taken back")
        }
        Obstacle::Final(state) => {
            let mut failure =
                conflict("an operator has taken back usage of this reservation, so it cannot be corrected");
            failure.facts.state = Some(state);
            failure
        }
    }
}

/// A text such as `the limit team-month on money for the tenant has too little left`. Change the wording with care: AI
/// agents react to phrases such as "try again in" and "too large".
fn describe_rejection(Rejection { limit, unit, reason, .. }: &Rejection, whose: &str) -> String {
    let state = match reason {
        Reason::NeverFits => "is smaller than this request",
        Reason::Debt => "is overspent",
        Reason::Held => "is held by running requests",
        Reason::Spent | Reason::Frozen => "has too little left",
    };
    format!(
        "the limit {limit} on {} for {whose} {state}",
        if *unit == Unit::Micros { "money" } else { unit.as_str() }
    )
}

fn describe_level(level: Level) -> &'static str {
    match level {
        Level::Global => "all tenants",
        Level::Tenant => "the tenant",
        Level::User => "the user",
    }
}

fn advise(rejection: &Rejection) -> String {
    match (rejection.reason, rejection.retry_after_ms) {
        (Reason::NeverFits, _) => format!("send a smaller request, or {ASK_OPERATOR}"),
        (Reason::Held, _) => "wait until they end".to_owned(),
        (_, Some(_)) => format!("wait, or {ASK_OPERATOR}"),
        (_, None) => ASK_OPERATOR.to_owned(),
    }
}

/// A message that names the spent limit of `row` first, and then the limit of the rejection. `None` if the row is malformed.
pub(crate) fn describe_spent_limit(row: &v1::QuotaLine, rejection: &Rejection) -> Option<String> {
    // The wait of a rejection is for all limits of the request, so it holds for this one too.
    let spent = Rejection {
        limit: row.limit_id.parse().ok()?,
        level: Level::of_number(row.level)?,
        unit: Unit::of_number(row.unit)?,
        reason: Reason::Spent,
        ..rejection.clone()
    };
    let whose =
        if row.labels.is_empty() { describe_level(spent.level) } else { "the labels of this request" };
    let problem = describe_rejection(&spent, whose);
    Some(format!("{problem}; {}; the limit {} has also refused the request", advise(&spent), rejection.limit))
}

/// A rejection with the subject's labels, and with the shell command that raises the limit. `lineage` names the limit
/// and the subject.
fn build_rejection_with_labels(rejection: &Rejection, lineage: &LineageId) -> Failure {
    let limit = &rejection.limit;
    let command = format!("holdfast limit set {limit} AMOUNT{}", subject_flags(&lineage.into()));
    let mut failure = Failure::from(rejection);
    let problem = describe_rejection(rejection, &lineage.labels().to_string());
    let message = format!("{problem}; {RAISE_WITH} `{command}`");
    // A status must fit into a header, also with the longest names.
    if message.len() <= MESSAGE_TEXT_BYTES_MAX {
        failure = Failure { message, ..failure }.with_metadata("raise", command);
    }
    lineage
        .each_label()
        .fold(failure, |failure, (name, value)| failure.with_metadata(&format!("label.{name}"), value))
}

/// Names every limit that the plan would remove with its loss. The message begins with whether `force` is possible.
fn build_destructive_plan_failure(losses: &[LimitLoss]) -> Failure {
    let to_field_error =
        |loss: &LimitLoss| FieldError::new(format!("limits.{}", loss.limit), loss.to_string());
    let with_losses = Failure::invalid(losses.iter().map(to_field_error).collect());
    let is_forceable = losses.iter().all(|loss| loss.change.is_forceable());
    let force_hint = if is_forceable { "it has to be forced" } else { "it cannot be forced" };
    let message = format!("{force_hint}; {}", with_losses.message);
    let failure = Failure { reason: ErrorReason::Destructive, message, facts: with_losses.facts };
    if is_forceable { failure.with_cause(super::FailureCause::NeedsForce) } else { failure }
}

impl From<&Rejection> for Failure {
    fn from(rejection: &Rejection) -> Self {
        let Rejection { level, reason, .. } = rejection;
        let message = match reason {
            // No limit is to blame, although the facts name one.
            Reason::Frozen => {
                "requests of this tenant or user are frozen on this route until an operator lifts the freeze, or reopens the closed tenant"
                    .to_owned()
            }
            _ => format!("{}; {}", describe_rejection(rejection, describe_level(*level)), advise(rejection)),
        };
        let mut failure = Failure::new(error_reason(*reason), message);
        failure.facts.retry_after_ms = rejection.retry_after_ms;
        failure.facts.rejection = Some(rejection.clone());
        failure
    }
}

/// The error reason for a limit's reason.
pub(super) fn error_reason(reason: Reason) -> ErrorReason {
    match reason {
        Reason::Frozen => ErrorReason::RejectedFrozen,
        Reason::NeverFits => ErrorReason::RejectedNeverFits,
        Reason::Debt => ErrorReason::RejectedDebt,
        Reason::Held => ErrorReason::RejectedHeld,
        Reason::Spent => ErrorReason::RejectedSpent,
    }
}

/// The limit's reason for an error reason, if that is a rejection.
pub(super) fn rejection_reason(reason: ErrorReason) -> Option<Reason> {
    Reason::ALL.into_iter().find(|candidate| error_reason(*candidate) == reason)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn a_refusal_by_a_freeze_blames_no_limit() {
        let rejection = Rejection {
            generation: 1,
            limit: "tenant-day".parse().unwrap(),
            level: Level::Tenant,
            unit: Unit::Tokens,
            reason: Reason::Frozen,
            reset_at_ms: None,
            retry_after_ms: None,
            may_degrade: false,
        };
        let failure = Failure::from(&rejection);
        assert!(failure.message.contains("until an operator lifts the freeze"), "{failure}");
        assert!(!failure.message.contains("tenant-day"), "{failure}");
        assert_eq!(failure.facts.rejection.as_ref(), Some(&rejection), "released clients read the facts");
        let spent = Failure::from(&Rejection { reason: Reason::Spent, ..rejection });
        assert_eq!(
            spent.message,
            "the limit tenant-day on tokens for the tenant has too little left; ask an operator to raise the limit"
        );
    }
}
