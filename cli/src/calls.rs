//! Calls on the cluster: makes the client, and turns its errors into messages and exit codes.

use std::time::Duration;

use holdfast_client::{CallError, Certificates, Client, ClientBuilder, ErrorReason, Failure as Answered};
use holdfast_config::{Suspects, cut_secrets};
use holdfast_ledger::ids::ActorName;
use holdfast_ledger::plan::Plan;
use holdfast_proto::failure::FailureCause;
use holdfast_tls::NO_TLS;

use crate::failure::{Diagnosis, Failure, Kind, Outcome};
use crate::settings::{Settings, Token};
use crate::show::format_duration;

/// Longest deadline for a call on one given member, so that a dead member does not delay the others.
const MEMBER_DEADLINE_MAX: Duration = Duration::from_secs(2);

const NO_LEADER_ADVICE: &str =
    "Nothing was changed. No node leads at the moment: more than half of them must run (`holdfast status`).";

const NO_ANSWER_ADVICE: &str = "Nothing was changed. More than half of the nodes must run (`holdfast status`), and \
                                --endpoints must have client addresses of nodes. If both hold, allow more time with --deadline.";

/// A client of the cluster that the settings name. It connects at the first call.
pub fn client(settings: &Settings) -> Outcome<Client> {
    builder(settings)?.connect_lazy().map_err(|error| failure("endpoints", error))
}

/// The same client, for commands that change its settings.
pub fn builder(settings: &Settings) -> Outcome<ClientBuilder> {
    // The node of `holdfast up` has no TLS, so certificates can only be meant for its gateway.
    let certificates = settings.certificates()?.filter(|_| settings.own_gateway.is_none());
    let builder = with_tls(Client::builder(settings.endpoints()?), certificates.as_ref());
    Ok(Token::add_to_builder(settings.token.as_ref(), builder.deadline(settings.deadline)))
}

/// Makes a client connect with these certificates, or without TLS if there are none.
pub fn with_tls(builder: ClientBuilder, certificates: Option<&Certificates>) -> ClientBuilder {
    match certificates {
        None => builder,
        Some(certificates) => builder.tls(certificates.clone()),
    }
}

/// The same client, pinned to one member. Reads return that member's own applied state. A refused connection is not retried.
pub fn pin_to_member(client: &Client, address: &str, deadline: Duration) -> Client {
    client.at(address).with_deadline(deadline.min(MEMBER_DEADLINE_MAX)).with_stale_reads().with_one_attempt()
}

/// Makes calls on several members at the same time. Returns the answers in the order of the calls.
pub async fn run_concurrently<F>(calls: impl Iterator<Item = F>) -> Outcome<Vec<F::Output>>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    let tasks: Vec<_> = calls.map(tokio::spawn).collect();
    let mut answers = Vec::new();
    for task in tasks {
        answers.push(task.await.map_err(|e| Failure::failed(format!("a call on a node stopped: {e}")))?);
    }
    Ok(answers)
}

/// Turns a call's error into a failure with its exit code. `what` names the command and its subject.
pub fn failure(what: &str, error: CallError) -> Failure {
    let failure = convert_error(what, error);
    // This is no message of a node. A port with TLS sends these bytes to a plain client, and HTTP/2 passes them on only as text.
    if failure.problem.contains(NO_TLS) {
        failure.advise("The nodes need TLS. Pass --cacert FILE or set HOLDFAST_CACERT.")
    } else {
        failure
    }
}

fn convert_error(what: &str, error: CallError) -> Failure {
    match error {
        CallError::Rejected(answered) => {
            convert_error_answer(what, kind_of_decision(answered.reason), &answered)
        }
        // The member knows this feature, but its rules version is not active yet: that is a refusal, not wrong usage.
        CallError::Invalid(answered) if answered.facts.metadata.contains_key("needs") => {
            convert_error_answer(what, Kind::Refused, &answered)
        }
        CallError::Invalid(answered) => {
            convert_error_answer(what, kind_of_invalid(answered.reason), &answered)
        }
        // Waiting does not repair a TLS failure, so it is not reported as unavailability.
        CallError::Unavailable(answered) if answered.is_of_tls() => {
            convert_error_answer(what, kind_of_decision(answered.reason), &answered)
        }
        CallError::Unavailable(answered) => convert_error_answer(what, Kind::Unavailable, &answered),
        CallError::Unknown(unknown) => {
            let failure =
                Failure::new(Kind::Unknown, format!("{what}: the outcome is unknown: {}", unknown.why));
            failure.advise("The command may have taken effect. Check the state before you repeat it.")
        }
    }
}

fn convert_error_answer(what: &str, kind: Kind, answered: &Answered) -> Failure {
    let mut failure = Failure::new(kind, format!("{what}: {} ({})", answered.message, answered.reason));
    failure.reason = Some(answered.reason);
    failure.retry_after_ms = answered.facts.retry_after_ms;
    failure.subject = Some(cut_secrets(what, Suspects::Keys).into_owned());
    match advise(kind, answered) {
        Advice::None => failure,
        Advice::Known(advice) => failure.advise(advice),
        Advice::MembersSuspected(advice) => {
            Failure { diagnosis: Diagnosis::MembersSuspected, ..failure.advise(advice) }
        }
    }
}

/// What the user can do.
enum Advice {
    None,
    Known(String),
    /// It only guesses that members are down.
    MembersSuspected(&'static str),
}

/// A decision of the ledger counts as a refusal, unless it says that something does not exist, does not match or is not
/// supported.
fn kind_of_decision(reason: ErrorReason) -> Kind {
    match reason {
        ErrorReason::NotFound | ErrorReason::WrongIdentity | ErrorReason::Unsupported => Kind::Failed,
        _ => Kind::Refused,
    }
}

/// An invalid request is wrong usage. Other reasons count as decisions.
fn kind_of_invalid(reason: ErrorReason) -> Kind {
    match reason {
        ErrorReason::Invalid => Kind::Usage,
        other => kind_of_decision(other),
    }
}

fn advise(kind: Kind, answered: &Answered) -> Advice {
    if answered.reason == ErrorReason::RejectedHeld {
        return Advice::Known(
            "Other reservations hold this capacity. Try again when they have ended.".to_owned(),
        );
    }
    if let Some(ms) = answered.facts.retry_after_ms {
        return Advice::Known(format!("Try again in {}.", format_duration(ms)));
    }
    let advice = match (kind, answered.reason) {
        _ if lacks_plan(answered) => "Publish a plan with `holdfast plan apply FILE`.",
        (_, ErrorReason::Unauthenticated) if answered.is_of_tls() => {
            "Nothing was changed. Pass a valid certificate with --cert; `holdfast cert` makes one (docs/operate/tls.md)."
        }
        (_, ErrorReason::WrongIdentity) if answered.is_of_tls() => {
            "Nothing was changed. Check --endpoints, --cacert and the node's certificate. Nodes without TLS need no --cacert \
             (docs/operate/tls.md)."
        }
        (_, ErrorReason::DroppedLate) => {
            "Nothing was changed: the command waited for the whole --deadline. Try again, or allow more time."
        }
        (Kind::Unavailable, ErrorReason::ClockOutOfBounds) => {
            "Nothing was changed. Set that clock, then try again."
        }
        // A member answered, so the address is right. Its message says what to do.
        (Kind::Unavailable, ErrorReason::Overloaded) => "Nothing was changed.",
        (Kind::Unavailable, ErrorReason::NotLeader) => {
            "Nothing was changed. The leader has just changed, or this machine cannot reach it: try again, or see `holdfast status`."
        }
        (Kind::Unavailable, ErrorReason::NoLeader | ErrorReason::NoQuorum) => {
            return Advice::MembersSuspected(NO_LEADER_ADVICE);
        }
        (Kind::Unavailable, _) => return Advice::MembersSuspected(NO_ANSWER_ADVICE),
        (_, ErrorReason::RejectedNeverFits) => "Waiting does not help: ask for less.",
        (_, ErrorReason::RejectedFrozen) => {
            "Waiting does not help: an operator must lift the freeze, or reopen the tenant if it is closed. `holdfast quota TENANT --user USER` shows it."
        }
        (_, ErrorReason::Unauthenticated) => {
            "Set HOLDFAST_TOKEN to a credential of `holdfast key create` or to a token of your identity provider, or give a client certificate."
        }
        (_, ErrorReason::Denied) => {
            "Nothing was changed. Use a credential with the role that is named; `holdfast key list` shows the roles."
        }
        (_, ErrorReason::GenerationMismatch) => {
            "Check what is active (`holdfast plan diff`), then repeat the command."
        }
        (_, ErrorReason::Destructive) if answered.cause() == Some(FailureCause::NeedsForce) => {
            "Nothing was changed. `holdfast plan diff` shows the affected limits; --force publishes the plan anyway."
        }
        (_, ErrorReason::Destructive) => "Nothing was changed. Give the limit a new id.",
        (_, ErrorReason::Conflict) => {
            "Nothing was changed. `holdfast get` shows the reservation with this id. Use a new id for a new request."
        }
        _ => return Advice::None,
    };
    Advice::Known(advice.to_owned())
}

/// Whether the cluster refused because no plan was ever published.
fn lacks_plan(answered: &Answered) -> bool {
    // The ledger reports a violation of the field `plan` only if there is no plan.
    answered.facts.violations.iter().any(|violation| violation.field == "plan")
        || answered.cause() == Some(FailureCause::NoPlan)
}

/// The ledger's time after this duration, ms. The clock of this machine may be wrong.
pub async fn ledger_time_after(client: &Client, duration_ms: Option<u64>) -> Option<u64> {
    Some(duration_ms?.saturating_add(client.ask_ledger_ms().await))
}

/// The name that the cluster records as the author of a change: this machine's user name, or `cli`.
pub fn actor() -> String {
    let named = std::env::var("USER").ok().filter(|name| name.parse::<ActorName>().is_ok());
    named.unwrap_or_else(|| "cli".to_owned())
}

/// As [`actor`], for commands of the ledger.
pub fn named_actor() -> Outcome<ActorName> {
    ActorName::new(actor()).map_err(|error| Failure::usage(format!("the actor {error}")))
}

/// Reads the active plan.
pub async fn read_active_plan(client: &Client) -> Outcome<Plan> {
    let answer = client.plan(None).await.map_err(|error| failure("reading the plan", error))?;
    let plan = Plan::parse(&answer.document)
        .map_err(|_| Failure::failed("this version of the program cannot read the active plan"))?;
    crate::show::unit_name::remember(plan.wording.unit_name.clone());
    Ok(plan)
}

/// Reads the active plan. `None`: the caller may not read it. That is true of a tenant's members and leads.
pub async fn read_plan_if_allowed(client: &Client) -> Outcome<Option<Plan>> {
    match read_active_plan(client).await {
        Err(failure) if failure.reason == Some(ErrorReason::Denied) => Ok(None),
        plan => plan.map(Some),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use holdfast_client::{Unit, Unknown};
    use holdfast_ledger::Refusal;
    use holdfast_ledger::loss::{LimitLoss, LossyChange};

    use super::*;

    fn answered(reason: ErrorReason) -> Answered {
        Answered::new(reason, "why")
    }

    #[test]
    fn exit_codes_tell_the_kinds_of_error_apart() {
        let code = |error| failure("x", error).kind.code();
        assert_eq!(code(CallError::Invalid(answered(ErrorReason::Invalid))), 2);
        assert_eq!(code(CallError::Invalid(answered(ErrorReason::Unsupported))), 1);
        assert_eq!(code(CallError::Rejected(answered(ErrorReason::RejectedSpent))), 3);
        assert_eq!(code(CallError::Rejected(answered(ErrorReason::GenerationMismatch))), 3);
        assert_eq!(code(CallError::Rejected(answered(ErrorReason::NotFound))), 1);
        assert_eq!(code(CallError::Unavailable(answered(ErrorReason::NoLeader))), 4);
        let unknown = Unknown { command: None, attempts: 1, why: "lost".into() };
        assert_eq!(code(CallError::Unknown(Box::new(unknown))), 5);
    }

    #[test]
    fn a_busy_member_is_no_reason_to_doubt_the_address() {
        let busy = failure("x", CallError::Unavailable(answered(ErrorReason::Overloaded)));
        assert_eq!(busy.to_string(), "holdfast: x: why (OVERLOADED)\nNothing was changed.");
    }

    #[test]
    fn a_pause_that_helps_is_told() {
        let failure =
            failure("x", CallError::Rejected(answered(ErrorReason::RejectedSpent).with_retry_after(1_500)));
        assert_eq!(failure.to_string(), "holdfast: x: why (REJECTED_SPENT)\nTry again in 1.5 s.");
        let held = super::failure(
            "x",
            CallError::Rejected(answered(ErrorReason::RejectedHeld).with_retry_after(9_000_000)),
        );
        assert!(held.to_string().ends_with("Try again when they have ended."), "a hold may end at any time");
    }

    #[test]
    fn a_port_that_needs_tls_is_not_taken_for_one_that_is_down() {
        let lost = Answered::new(ErrorReason::Unreachable, format!("h2 protocol error (b\"{NO_TLS}\")"));
        assert!(
            failure("x", CallError::Unavailable(lost))
                .advice
                .is_some_and(|advice| advice.contains("--cacert"))
        );
    }

    #[test]
    fn force_is_advised_only_where_it_helps() {
        let advice = |change| {
            let limit = "month-tokens".parse().unwrap();
            let loss = LimitLoss {
                limit,
                unit: Unit::Tokens,
                change,
                reservations: 1,
                held: 400,
                debt: 0,
                credits: 0,
            };
            let refusal = Refusal::Destructive { losses: vec![loss] };
            failure("x", CallError::Rejected(Answered::from(&refusal))).advice.unwrap()
        };
        assert!(advice(LossyChange::Removed).contains("--force"));
        assert!(advice(LossyChange::CurrencyChanged).contains("new id"));
    }
}
