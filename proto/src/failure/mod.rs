//! A failed call with its reason and facts. They are the same in a gRPC status ([`Failure::to_status`]) and in a stream
//! ([`v1::Failure`]).

mod cause;
mod customer;
mod line;
mod message;
mod refusal;
mod status;
mod wording;

use std::collections::BTreeMap;
use std::fmt;

use holdfast_ledger::answer::{Rejection, State};

use crate::field::FieldError;
use crate::limits::MESSAGE_TEXT_BYTES_MAX;
use crate::reasons::ErrorReason;
use crate::v1;

pub use cause::FailureCause;
pub(crate) use refusal::describe_spent_limit;

/// Why a call failed. The facts are boxed, so that a failure is cheap to move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The reason. docs/reference/errors.md explains what a caller may conclude from it.
    pub reason: ErrorReason,
    /// Text for people.
    pub message: String,
    /// Typed facts of the reason.
    pub facts: Box<Facts>,
}

/// Typed facts of a failure. An absent fact does not apply or is not known.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Facts {
    /// The ledger's revision of the decision; `None`: the ledger was not asked.
    pub revision: Option<u64>,
    /// Set if the command was refused from applied state, without a log entry: the instant of the decision, ms. `revision` is
    /// then the revision of the last applied command.
    pub unlogged_at_ms: Option<u64>,
    /// How long to wait before a retry, ms; `None`: waiting does not help, or the time is not known.
    pub retry_after_ms: Option<u64>,
    /// `REJECTED_*`: the limit and the reason.
    pub rejection: Option<Rejection>,
    /// `CONFLICT`, `WRONG_STATE`: the state of the reservation with this id.
    pub state: Option<State>,
    /// `INVALID`: all wrong fields.
    pub violations: Vec<FieldError>,
    /// `NOT_LEADER`: the leader.
    pub leader: Option<LeaderHint>,
    /// The subject's quota rows, if the caller wanted them. Only answers of the batched stream have them.
    pub quota: Vec<v1::QuotaLine>,
    /// Other facts by name: `floor_ms`, `latest_ms`, `generation`, `ceiling`, …
    pub metadata: BTreeMap<String, String>,
}

/// The leader, as far as a member knows.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct LeaderHint {
    /// Its node id.
    pub node_id: u64,
    /// Its client address, `host:port`.
    pub address: String,
}

impl Failure {
    /// A failure without facts.
    pub fn new(reason: ErrorReason, message: impl Into<String>) -> Self {
        Failure { reason, message: message.into(), facts: Box::default() }
    }

    /// Several fields are wrong. The facts have all of them; the message has as many as fit.
    pub fn invalid(violations: Vec<FieldError>) -> Self {
        let mut failure = Failure::new(ErrorReason::Invalid, summarize_violations(&violations));
        failure.facts.violations = violations;
        failure
    }

    /// This member is not the leader. Names the leader if it is known.
    pub fn not_leader(leader: Option<LeaderHint>) -> Self {
        match leader {
            None => Failure::new(ErrorReason::NoLeader, "there is no leader at the moment"),
            Some(leader) => {
                let message = format!("the leader is node {} at {}", leader.node_id, leader.address);
                let mut failure = Failure::new(ErrorReason::NotLeader, message);
                failure.facts.leader = Some(leader);
                failure
            }
        }
    }

    /// A queue is full or a maximum is reached. Names it.
    pub fn overloaded(ceiling: &str) -> Self {
        let failure = Failure::new(ErrorReason::Overloaded, format!("{ceiling} is full"));
        failure.with_retry_after(crate::limits::OVERLOADED_RETRY_MS).with_metadata("ceiling", ceiling)
    }

    /// The tenant has its share of a ceiling of the ledger. Other tenants are served.
    pub fn over_share(ceiling: &str) -> Self {
        let message = format!("this tenant has used its share of {ceiling}; try again later");
        let failure = Failure::new(ErrorReason::Overloaded, message)
            .with_retry_after(holdfast_ledger::limits::SHARE_RETRY_MS);
        failure.with_metadata("ceiling", ceiling).with_metadata("share", "tenant")
    }

    /// Whether it is [`Failure::over_share`].
    pub fn is_over_share(&self) -> bool {
        self.reason == ErrorReason::Overloaded && self.facts.metadata.contains_key("share")
    }

    /// A caller wants to change a reservation that a gateway runs itself.
    pub fn run_by_gateway() -> Self {
        let message =
            "a gateway runs this request and books its usage; a caller can only read its reservation";
        Failure::new(ErrorReason::Denied, message).with_metadata("run_by", "gateway")
    }

    /// Whether the id of an adjustment or a refund was used before for another one.
    pub fn is_reused_id(&self) -> bool {
        self.reason == ErrorReason::Conflict && self.facts.metadata.contains_key("reused")
    }

    /// Whether it is [`Failure::run_by_gateway`]. Unlike other denials, it is a decision of the ledger on the reservation.
    pub fn is_run_by_gateway(&self) -> bool {
        self.reason == ErrorReason::Denied && self.facts.metadata.contains_key("run_by")
    }

    /// TLS between the client and a member has failed, so nothing was sent. `reason` is `UNAUTHENTICATED` if the member has refused
    /// the client, and `WRONG_IDENTITY` if the client has refused the member.
    pub fn of_tls(reason: ErrorReason, message: impl Into<String>) -> Self {
        Failure::new(reason, message).with_metadata("refused", "tls")
    }

    /// Whether it is [`Failure::of_tls`]. It is about the connection, whatever credential the call has.
    pub fn is_of_tls(&self) -> bool {
        self.facts.metadata.contains_key("refused")
    }

    /// Adds the ledger's revision.
    #[must_use]
    pub fn at_revision(mut self, revision: u64) -> Self {
        self.facts.revision = Some(revision);
        self
    }

    /// Marks a refusal from applied state, without a log entry, and adds its instant.
    #[must_use]
    pub fn unlogged_at(mut self, at_ms: u64) -> Self {
        self.facts.unlogged_at_ms = Some(at_ms);
        self
    }

    /// Adds the time, ms, after which a retry may succeed.
    #[must_use]
    pub fn with_retry_after(mut self, retry_after_ms: u64) -> Self {
        self.facts.retry_after_ms = Some(retry_after_ms);
        self
    }

    /// Adds a named fact.
    #[must_use]
    pub fn with_metadata(mut self, key: &str, value: impl fmt::Display) -> Self {
        self.facts.metadata.insert(key.to_owned(), value.to_string());
        self
    }
}

/// The problems in one line. If they do not fit, the number of further ones.
fn summarize_violations(violations: &[FieldError]) -> String {
    let mut text = String::new();
    for (shown, violation) in violations.iter().enumerate() {
        let violation = violation.to_string();
        if shown > 0 && text.len() + violation.len() > MESSAGE_TEXT_BYTES_MAX {
            text.push_str(&format!("; and {} more", violations.len() - shown));
            break;
        }
        text.push_str(if shown > 0 { "; " } else { "" });
        text.push_str(&violation);
    }
    text
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.reason, self.message)
    }
}

impl std::error::Error for Failure {}
