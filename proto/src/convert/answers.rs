//! Converts the ledger's answers to protobuf responses or failures, and decodes responses for clients. Each answer has
//! the revision of its decision.

use bytes::Bytes;
use holdfast_ledger::answer::{Answer, Receipt};
use holdfast_ledger::ids::ReservationId;

use crate::failure::Failure;
use crate::field::{FieldError, InField, decode_fixed_bytes, name, required};
use crate::reasons::ErrorReason;
use crate::v1;
use crate::v1::batch_answer::Outcome as BatchOutcome;
use crate::v1::command_answer::Outcome as WireOutcome;

/// The digest of the ledger's state at a revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DigestAt {
    /// The revision of the state.
    pub revision: u64,
    /// The digest.
    pub digest: u128,
}

/// The effect of a command that was not refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Done {
    /// The reservation's receipt.
    Receipt(Box<Receipt>),
    /// A tombstone closed an id that was never used.
    Tombstone(ReservationId),
}

/// The answer to a command that was not refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decided {
    /// The ledger's revision of the decision.
    pub revision: u64,
    /// The digest of the ledger's state, if the caller wanted it.
    pub digest: Option<DigestAt>,
    /// The effect.
    pub done: Done,
    /// The subject's quota rows, if the caller wanted them.
    pub quota: Vec<v1::QuotaLine>,
}

/// Encodes the answer to a command of the `Ledger` service: its message, or a failure with the revision.
pub fn encode_answer(
    answer: &Answer,
    revision: u64,
    digest: Option<DigestAt>,
) -> Result<v1::CommandAnswer, Failure> {
    let outcome = match answer {
        Answer::Reservation(receipt) => WireOutcome::Receipt(receipt.as_ref().into()),
        Answer::Tombstone { id } => WireOutcome::Tombstone(v1::Tombstone { id: id.to_string() }),
        Answer::Refused(refusal) => return Err(Failure::from(refusal).at_revision(revision)),
        _ => return Err(unexpected_answer_failure(answer, revision)),
    };
    let digest = digest.map(v1::BookDigest::from);
    Ok(v1::CommandAnswer { revision, digest, outcome: Some(outcome) })
}

/// The answer to a publish or to a tenant's record.
pub fn encode_published(answer: &Answer, revision: u64) -> Result<v1::PublishResponse, Failure> {
    match answer {
        Answer::Published { generation, changed } => {
            Ok(v1::PublishResponse { revision, generation: *generation, changed: *changed })
        }
        _ => Err(answer_to_failure(answer, revision)),
    }
}

/// Whether an act has changed anything, if its answer is [`Answer::Done`].
pub fn changed_by(answer: &Answer, revision: u64) -> Result<bool, Failure> {
    match answer {
        Answer::Done { changed } => Ok(*changed),
        _ => Err(answer_to_failure(answer, revision)),
    }
}

/// The answer to a freeze.
pub fn encode_frozen(answer: &Answer, revision: u64) -> Result<v1::FreezeResponse, Failure> {
    match answer {
        Answer::Frozen { changed } => Ok(v1::FreezeResponse { revision, changed: *changed }),
        _ => Err(answer_to_failure(answer, revision)),
    }
}

/// The answer to setting a webhook.
pub fn encode_webhook_set(answer: &Answer, revision: u64) -> Result<v1::SetWebhookResponse, Failure> {
    match answer {
        Answer::Webhook { changed } => Ok(v1::SetWebhookResponse { revision, changed: *changed }),
        _ => Err(answer_to_failure(answer, revision)),
    }
}

/// The answer to setting or removing a credential.
pub fn encode_credential_set(answer: &Answer, revision: u64) -> Result<v1::SetCredentialResponse, Failure> {
    match answer {
        Answer::Credential { changed } => Ok(v1::SetCredentialResponse { revision, changed: *changed }),
        _ => Err(answer_to_failure(answer, revision)),
    }
}

/// The answer to an unfreeze.
pub fn encode_unfrozen(answer: &Answer, revision: u64) -> Result<v1::UnfreezeResponse, Failure> {
    match answer {
        Answer::Unfrozen { changed } => Ok(v1::UnfreezeResponse { revision, changed: *changed }),
        _ => Err(answer_to_failure(answer, revision)),
    }
}

/// The answer belongs to another kind of command, which is a bug. The command was applied, so the failure must not say that it
/// had no effect.
fn unexpected_answer_failure(answer: &Answer, revision: u64) -> Failure {
    let message = format!("the ledger's answer belongs to another kind of command: {answer:?}");
    Failure::new(ErrorReason::NodeFailed, message).at_revision(revision)
}

/// The failure for an answer that is neither a receipt nor a tombstone.
pub(crate) fn answer_to_failure(answer: &Answer, revision: u64) -> Failure {
    match answer {
        Answer::Refused(refusal) => Failure::from(refusal).at_revision(revision),
        _ => unexpected_answer_failure(answer, revision),
    }
}

/// Encodes one answer of a batch, without quota rows.
pub fn encode_batched_answer(
    correlation: u64,
    outcome: Result<v1::CommandAnswer, Failure>,
) -> v1::BatchAnswer {
    let outcome = match outcome {
        Ok(answer) => BatchOutcome::Answer(answer),
        Err(failure) => BatchOutcome::Failure(failure.into()),
    };
    v1::BatchAnswer { correlation, outcome: Some(outcome), quota: Vec::new() }
}

/// Decodes one answer of a batch. The outer error means that the message is malformed, so the outcome is unknown.
pub fn decode_batched_answer(wire: v1::BatchAnswer) -> Result<Result<Decided, Failure>, FieldError> {
    match required("outcome", wire.outcome)? {
        BatchOutcome::Answer(answer) => {
            let decided = Decided::try_from(answer).in_field("answer")?;
            Ok(Ok(Decided { quota: wire.quota, ..decided }))
        }
        BatchOutcome::Failure(failure) => {
            let mut failure = Failure::try_from(failure).in_field("failure")?;
            failure.facts.quota = wire.quota;
            Ok(Err(failure))
        }
    }
}

impl TryFrom<v1::CommandAnswer> for Decided {
    type Error = FieldError;

    fn try_from(wire: v1::CommandAnswer) -> Result<Self, FieldError> {
        let done = match required("outcome", wire.outcome)? {
            WireOutcome::Receipt(receipt) => {
                Done::Receipt(Box::new(Receipt::try_from(receipt).in_field("receipt")?))
            }
            WireOutcome::Tombstone(tombstone) => {
                Done::Tombstone(name("id", &tombstone.id).in_field("tombstone")?)
            }
        };
        let digest = wire.digest.map(DigestAt::try_from).transpose().in_field("digest")?;
        Ok(Decided { revision: wire.revision, digest, done, quota: Vec::new() })
    }
}

impl From<DigestAt> for v1::BookDigest {
    fn from(DigestAt { revision, digest }: DigestAt) -> Self {
        v1::BookDigest { revision, digest: encode_digest(digest) }
    }
}

impl TryFrom<v1::BookDigest> for DigestAt {
    type Error = FieldError;

    fn try_from(wire: v1::BookDigest) -> Result<Self, FieldError> {
        Ok(DigestAt { revision: wire.revision, digest: decode_digest("digest", &wire.digest)? })
    }
}

/// A digest's 16 bytes, big endian.
pub fn encode_digest(digest: u128) -> Bytes {
    Bytes::copy_from_slice(&digest.to_be_bytes())
}

/// The digest in a field.
pub fn decode_digest(field: &str, bytes: &[u8]) -> Result<u128, FieldError> {
    Ok(u128::from_be_bytes(decode_fixed_bytes(field, bytes)?))
}
