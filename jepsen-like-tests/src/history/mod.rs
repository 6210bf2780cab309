//! The clients' view of a run: one [`Operation`] for each call, stored as JSON lines.
//!
//! A history has no internal data of the cluster. The checkers compare it with the nodes' applied logs ([`crate::applied`]) and
//! audits, and never change it.

mod answered;
mod call;
mod file;

pub use answered::{Answered, ExtraFacts, LegFacts, ReceiptFacts, RefusalFacts};
pub use call::{Call, FrozenSubject, GatewayStep, Words, amounts_from_words, amounts_to_words};
pub use file::{HistoryError, read_history, write_history};

use serde::{Deserialize, Serialize};

/// The outcome of a call for its caller. A time-out is [`Outcome::Unknown`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    /// The call succeeded and has a revision.
    Ok,
    /// The ledger refused the call. It certainly has no effect.
    Rejected,
    /// The call was not processed. It certainly has no effect.
    Unavailable,
    /// The call may have an effect, now or later.
    Unknown,
}

/// A call by a client, from invocation to return. Times are in microseconds on a clock that all clients of the run share. They
/// only serve to order calls.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operation {
    /// The client. It has at most one call at a time.
    pub client: u32,
    /// The reservation's id as text; empty for calls without a reservation.
    pub id: String,
    /// The call.
    #[serde(flatten)]
    pub call: Call,
    /// Time of the invocation.
    pub invoked_us: u64,
    /// Time of the return; `None` if the call never returned.
    pub returned_us: Option<u64>,
    /// The outcome.
    pub outcome: Outcome,
    /// The error code, if the call failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// The revision in the answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    /// The digest of the ledger's state at that revision, in hex, if the answer had it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    /// The contents of the answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub answered: Option<Answered>,
}

impl Operation {
    /// Whether this is an acknowledged write. Only such a call has a revision of its own.
    pub fn is_acknowledged_write(&self) -> bool {
        self.outcome == Outcome::Ok && self.call.is_write()
    }

    /// Whether this call returned before `other` was made. It must then be ordered before `other`.
    pub fn precedes(&self, other: &Operation) -> bool {
        self.returned_us.is_some_and(|returned| returned < other.invoked_us)
    }

    /// The receipt in its answer, if there is one.
    pub fn receipt(&self) -> Option<&ReceiptFacts> {
        match &self.answered {
            Some(Answered::Receipt(receipt)) => Some(receipt),
            _ => None,
        }
    }

    /// The reservation that the answer is about. For a reserve with a known idempotency key, this is the key's reservation and
    /// not the id of the call.
    pub fn about(&self) -> &str {
        self.receipt().map_or(&self.id, |receipt| &receipt.id)
    }

    /// Whether this is a read whose state may depend on the node's clock, since a hold or a usage deadline has passed. A later
    /// read from a node with a slower clock may return the earlier state.
    pub fn is_ahead_of_the_book(&self) -> bool {
        let by_clock = |receipt: &ReceiptFacts| {
            matches!(receipt.state.as_str(), "EXPIRING" | "EXPIRED" | "USAGE_UNKNOWN")
        };
        !self.call.is_write() && self.receipt().is_some_and(by_clock)
    }

    /// A short description for messages.
    pub fn describe(&self) -> String {
        format!(
            "client {} {} {} called at {} us ({:?}, revision {:?})",
            self.client,
            self.call.word(),
            self.id,
            self.invoked_us,
            self.outcome,
            self.revision
        )
    }
}
