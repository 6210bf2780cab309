//! The error responses of the reservations API. docs/reference/http-api.md lists them.
//!
//! An answer with 503 says that nothing was done. If something may have been done, the status is 504. The exception is
//! [`maybe_on_other_shard`].

use axum::http::StatusCode;
use holdfast_client::admission::engine::link::outage::Outage;
use holdfast_client::{CallError, ErrorReason, Failure, FieldError};
use holdfast_proto::documents;
use holdfast_proto::json::{Bare, Refusal, object};
use schemars::JsonSchema;

use crate::answer::{ErrorAnswer, Problem};

/// An error of the API for reservations
#[derive(JsonSchema)]
#[expect(dead_code, reason = "`ErrorAnswer` joins the parts")]
pub(super) struct ReservationProblem {
    #[schemars(flatten)]
    problem: Problem<'static>,
    #[schemars(flatten)]
    refusal: Option<Refusal>,
    #[schemars(flatten)]
    cause: Cause,
    /// What is full, or what the tenant has its share of
    #[schemars(skip_serializing_if = "String::is_empty")]
    ceiling: String,
    /// `tenant` if the ceiling has room, but the tenant has used its share
    #[schemars(skip_serializing_if = "String::is_empty")]
    share: String,
    /// For a refusal by a limit: a text that a service can show to its customer
    #[schemars(skip_serializing_if = "String::is_empty")]
    customer_detail: String,
}

// `struct Name::of(arguments)` also generates the constructor `of`, which sets each field to the expression after its `=`.
// A field `name?: T` is left out of the JSON if it is blank, such as `None`.
documents! {
    struct Cause::of(reason: ErrorReason) {
        /// A reason of docs/reference/errors.md, or `REJECTED`
        reason: &'static str = reason.as_str(),
        /// `none`: nothing was done. `unknown`: repeat the request with the same id
        #[schemars(extend("enum" = ["none", "unknown"]))]
        effect?: Option<&'static str> = None,
        /// The gateway has stored this settlement, and sends it when the ledger answers again
        journaled?: Option<bool> = None,
        state?: Option<&'static str> = None,
        floor_ms?: Option<Bare> = None,
        latest_ms?: Option<Bare> = None,
        /// What is wrong is a value that your own caller may have chosen: that of a label, the model, or too large an amount
        wrong_input?: bool = false,
    }
}

impl Cause {
    fn without_effect(reason: ErrorReason) -> Cause {
        Cause { effect: Some("none"), ..Cause::of(reason) }
    }

    fn add_to(self, answer: ErrorAnswer) -> ErrorAnswer {
        answer.with_members(object(self))
    }
}

/// A request that is refused before the ledger is asked.
pub(super) fn invalid(detail: impl Into<String>) -> ErrorAnswer {
    make_refusal(StatusCode::BAD_REQUEST, "invalid_request", ErrorReason::Invalid, detail)
}

/// As [`invalid`], for a value that a service may have taken from its own caller.
pub(super) fn invalid_input(detail: String) -> ErrorAnswer {
    Cause { wrong_input: true, ..Cause::of(ErrorReason::Invalid) }.add_to(invalid(detail))
}

/// Nobody has this id, or the reservation is not the caller's. The answer is the same for both.
pub(super) fn reservation_not_found() -> ErrorAnswer {
    let detail = "there is no such reservation, or it ended and is no longer stored, or this credential may not see it";
    make_refusal(StatusCode::NOT_FOUND, "not_found", ErrorReason::NotFound, detail)
}

/// The id or the key of a new request is in use. The existing reservation may be another tenant's, so the answer does not show
/// its state.
pub(super) fn id_in_use() -> ErrorAnswer {
    let detail = "the id or the key was used before with another request; take a new one";
    make_refusal(StatusCode::CONFLICT, "conflict", ErrorReason::Conflict, detail)
}

/// The credential does not allow the caller to name this tenant or user.
pub(super) fn denied(what: &str) -> ErrorAnswer {
    let detail = format!("the credential is of another {what}; leave {what} out");
    make_refusal(StatusCode::FORBIDDEN, "other_subject", ErrorReason::Denied, detail)
}

/// The credential is for forwarded requests only.
pub(super) fn forward_only() -> ErrorAnswer {
    let detail = "this key is for forwarded requests only; it can neither reserve, nor end a reservation, nor report usage";
    make_refusal(StatusCode::FORBIDDEN, "forward_only", ErrorReason::Denied, detail)
}

/// The credential is of a frozen person.
pub(super) fn person_frozen() -> ErrorAnswer {
    make_refusal(
        StatusCode::FORBIDDEN,
        "person_frozen",
        ErrorReason::Denied,
        holdfast_proto::people::PERSON_FROZEN,
    )
}

/// The plan does not let the request use its model.
pub(super) fn from_model_error(answer: ErrorAnswer) -> ErrorAnswer {
    let is_denied = answer.status() == StatusCode::FORBIDDEN;
    let reason = if is_denied { ErrorReason::Denied } else { ErrorReason::Invalid };
    Cause { wrong_input: !is_denied, ..Cause::of(reason) }.add_to(answer)
}

/// The request was refused or is invalid. Nothing was changed.
pub(super) fn make_refusal(
    status: StatusCode,
    code: &'static str,
    reason: ErrorReason,
    detail: impl Into<String>,
) -> ErrorAnswer {
    Cause::of(reason).add_to(ErrorAnswer::new(status, code, detail))
}

/// The ledger has not decided, and a later call may succeed.
pub(super) fn from_outage(outage: &Outage) -> ErrorAnswer {
    match outage.reason {
        ErrorReason::OutcomeUnknown => unknown_outcome(&outage.why),
        reason => Cause::without_effect(reason).add_to(ErrorAnswer::ledger_unavailable(outage)),
    }
}

/// The call may have taken effect, or may take effect later.
pub(super) fn unknown_outcome(why: &str) -> ErrorAnswer {
    tracing::debug!(why, "the outcome of a caller's request is unknown");
    let cause = Cause { effect: Some("unknown"), ..Cause::of(ErrorReason::OutcomeUnknown) };
    let detail =
        "the ledger did not answer in time, so this may have been done; repeat the request with the same id";
    cause.add_to(ErrorAnswer::new(StatusCode::GATEWAY_TIMEOUT, "outcome_unknown", detail))
}

/// Whether the error means that the ledger has not answered. An answer that the ledger is busy is not an outage.
pub(super) fn is_outage(answer: &ErrorAnswer) -> bool {
    matches!(answer.code(), "limiter_unavailable" | "outcome_unknown")
}

/// The gateway has stored a settlement in its journal file and will send it later. The status is an error, because
/// after a success, clients of earlier releases would expect a receipt.
pub(super) fn settlement_in_journal() -> ErrorAnswer {
    let cause =
        Cause { effect: Some("unknown"), journaled: Some(true), ..Cause::of(ErrorReason::OutcomeUnknown) };
    let detail = "the ledger does not answer; the gateway has stored this settlement and will send it, so you need not repeat it";
    cause.add_to(ErrorAnswer::new(StatusCode::GATEWAY_TIMEOUT, "outcome_unknown", detail))
}

/// A settlement waits in the journal, but this gateway may never be able to book it.
pub(super) fn maybe_on_other_shard() -> ErrorAnswer {
    let cause = Cause { effect: Some("unknown"), ..Cause::of(ErrorReason::Unreachable) };
    let detail = "the ledger does not answer, and another gateway may have this reservation on its emergency shard; repeat the \
                  settlement, if possible at the gateway that made the reservation";
    cause.add_to(
        ErrorAnswer::new(StatusCode::SERVICE_UNAVAILABLE, "limiter_unavailable", detail)
            .with_retry_after(1_000),
    )
}

/// The answer to a caller whose credential was not accepted.
pub(crate) fn from_identity_error(answer: ErrorAnswer) -> ErrorAnswer {
    let cause = match answer.code() {
        "invalid_api_key" => Cause::of(ErrorReason::Unauthenticated),
        "limiter_unavailable" | "identity_provider_unavailable" => {
            Cause::without_effect(answer.outage.unwrap_or_default().reason())
        }
        _ => Cause::of(ErrorReason::Invalid),
    };
    cause.add_to(answer)
}

/// The answer to a call of the ledger that failed.
pub(super) fn from_call_error(error: CallError) -> ErrorAnswer {
    match error {
        CallError::Rejected(failure) | CallError::Invalid(failure) => from_failure(&failure),
        CallError::Unavailable(failure) if failure.reason == ErrorReason::Overloaded => {
            ErrorAnswer::limiter_busy(&failure)
        }
        CallError::Unavailable(failure) => from_outage(&(&failure).into()),
        CallError::Unknown(unknown_call) => unknown_outcome(&unknown_call.why),
    }
}

/// The answer to a call that the ledger has refused.
pub(super) fn from_failure(failure: &Failure) -> ErrorAnswer {
    let (status, code) = match failure.reason {
        ErrorReason::Invalid if failure.has_wrong_input() => return invalid_input(wrong_fields(failure)),
        ErrorReason::Invalid => return invalid(wrong_fields(failure)),
        ErrorReason::NotFound => return reservation_not_found(),
        ErrorReason::Denied if failure.is_run_by_gateway() => (StatusCode::FORBIDDEN, "run_by_gateway"),
        ErrorReason::Conflict => (StatusCode::CONFLICT, "conflict"),
        ErrorReason::WrongState => (StatusCode::CONFLICT, "wrong_state"),
        ErrorReason::IdTooOld => (StatusCode::UNPROCESSABLE_ENTITY, "id_too_old"),
        ErrorReason::IdInFuture => (StatusCode::UNPROCESSABLE_ENTITY, "id_in_future"),
        ErrorReason::Unsupported => {
            // The ledger's message names the members that run an earlier release.
            let detail = "the cluster takes such a request only after its upgrade is finished";
            return make_refusal(StatusCode::UNPROCESSABLE_ENTITY, "unsupported", failure.reason, detail);
        }
        // The ledger refuses this gateway, not its caller.
        _ => return from_outage(&failure.into()),
    };
    let ms = |name: &str| failure.facts.metadata.get(name)?.parse().ok().map(Bare);
    let state = failure.facts.state.map(|state| state.as_str());
    let cause =
        Cause { state, floor_ms: ms("floor_ms"), latest_ms: ms("latest_ms"), ..Cause::of(failure.reason) };
    cause.add_to(ErrorAnswer::new(status, code, failure.message.as_str()))
}

/// The problems of all wrong fields, with the names that this API gives them.
fn wrong_fields(failure: &Failure) -> String {
    let shown = |FieldError { field, problem }: &FieldError| {
        let field = match field.as_str() {
            "actual" => "used",
            "extend_ms" => "hold_ttl_ms",
            field => field,
        };
        format!("{field}: {problem}")
    };
    match failure.facts.violations.as_slice() {
        [] => failure.message.clone(),
        violations => violations.iter().map(shown).collect::<Vec<_>>().join("; "),
    }
}
