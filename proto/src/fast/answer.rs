//! Writes and reads the protobuf message `FastAnswer`: a node's answer to one command on the `FastLedger` stream. The
//! code is written by hand for speed.

use bytes::Bytes;
use holdfast_ledger::answer::{Answer, Receipt};
use holdfast_ledger::{Command, ReservationId};
use prost::encoding::message;

use super::command::Want;
use super::receipt::{Changes, put_receipt, read_receipt};
use crate::convert::answers::{Decided, DigestAt, Done, answer_to_failure};
use crate::failure::Failure;
use crate::field::{FieldError, InField};
use crate::field_writer::FieldWriter;
use crate::raw_fields::{Fields, MalformedMessage, Value, decode, put_number};
use crate::v1;

/// The answer to one command, as a member sends it on either stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// That of the command.
    pub correlation: u64,
    /// How much of a receipt a `FastAnswer` has.
    pub detail: Detail,
    /// The ledger's decision, or why there is none.
    pub outcome: Result<Decision, Failure>,
    /// The quota rows, if the caller wanted them.
    pub quota: Vec<v1::QuotaLine>,
}

/// What the ledger decided.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    /// Its answer.
    pub answer: Answer,
    /// Its revision of the decision.
    pub revision: u64,
    /// The digest of its state, if the caller wanted it.
    pub digest: Option<DigestAt>,
}

/// How much of a receipt an answer has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detail {
    /// Everything.
    Whole,
    /// [`Changes`].
    Changes,
    /// [`Changes`] without the operation: the command has named it.
    Unnamed,
}

impl Detail {
    /// The detail that the caller of a command needs.
    pub fn of(want: Want, command: &Command) -> Detail {
        match command {
            _ if want.receipt => Detail::Whole,
            // An idempotency key may match an earlier reservation, about which the caller knows nothing.
            Command::Reserve(reserve) if reserve.key.is_some() => Detail::Whole,
            Command::Start(_) | Command::Settle(_) | Command::Correct(_) | Command::ReportUnknown(_) => {
                Detail::Unnamed
            }
            _ => Detail::Changes,
        }
    }
}

/// Encodes a `FastResponse`.
pub fn write_answers(replies: Vec<Reply>) -> Bytes {
    // An estimate: 64 bytes for each answer, and 128 for each quota row.
    let mut out = Vec::with_capacity(replies.iter().map(|reply| 64 * (1 + 2 * reply.quota.len())).sum());
    for reply in replies {
        out.put_message(1, |out| put_answer(out, reply));
    }
    out.into()
}

/// The field numbers are those of `FastAnswer` in fast.proto. A tombstone is an answer with neither a receipt nor a
/// failure.
fn put_answer(out: &mut Vec<u8>, Reply { correlation, detail, outcome, quota }: Reply) {
    put_number(out, 1, correlation);
    let mut digest_at = None;
    let failure = match outcome {
        Ok(Decision { answer: Answer::Reservation(receipt), revision, digest }) => {
            put_number(out, 2, revision);
            out.put_message(3, |out| put_receipt(out, &receipt, detail));
            digest_at = digest;
            None
        }
        Ok(Decision { answer: Answer::Tombstone { .. }, revision, digest }) => {
            put_number(out, 2, revision);
            digest_at = digest;
            None
        }
        Ok(Decision { answer, revision, .. }) => Some(answer_to_failure(&answer, revision)),
        Err(failure) => Some(failure),
    };
    if let Some(failure) = failure {
        message::encode(4, &v1::Failure::from(failure), out);
    }
    message::encode_repeated(5, &quota, out);
    if let Some(digest) = digest_at {
        message::encode(6, &v1::BookDigest::from(digest), out);
    }
}

/// The answer to a command that was not refused, as a caller reads it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FastAnswer {
    /// The ledger's revision of the decision.
    pub revision: u64,
    /// The digest of the ledger's state, if the caller wanted it.
    pub digest: Option<DigestAt>,
    /// The effect.
    pub done: FastDone,
    /// The subject's quota rows, if the caller wanted them.
    pub quota: Vec<v1::QuotaLine>,
}

/// The effect of a command that was not refused.
#[allow(clippy::large_enum_variant, reason = "a box would cost more than the copies")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FastDone {
    /// The reservation's whole receipt.
    Receipt(Box<Receipt>),
    /// The part of the receipt that the caller cannot know.
    Changes(Changes),
    /// A tombstone closed an id that was never used.
    Tombstone,
}

impl FastAnswer {
    /// The answer to a command about the reservation `id`. `None` if it has no whole receipt.
    pub fn into_decided(self, id: ReservationId) -> Option<Decided> {
        let FastAnswer { revision, digest, done, quota } = self;
        let done = match done {
            FastDone::Receipt(receipt) => Done::Receipt(receipt),
            FastDone::Tombstone => Done::Tombstone(id),
            FastDone::Changes(_) => return None,
        };
        Some(Decided { revision, digest, done, quota })
    }
}

/// One answer of a message, as a caller reads it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Heard {
    /// That of the command.
    pub correlation: u64,
    /// The answer or the failure. The outer error means that a field is wrong, so the outcome is unknown.
    pub outcome: Result<Result<FastAnswer, Failure>, FieldError>,
}

/// The correlation of an answer that begins like a decision of the ledger: with its correlation and its revision. Reads nothing else.
pub fn decided_for(answer: &[u8]) -> Option<u64> {
    let mut fields = Fields(answer);
    match (fields.next_field().ok()??, fields.next_field().ok()??) {
        ((1, Value::Number(correlation)), (2, Value::Number(_))) => Some(correlation),
        _ => None,
    }
}

/// Reads one of the answers that [`split`](super::split) found.
///
/// # Errors
/// The bytes are not a `FastAnswer`.
pub fn read_answer(bytes: &[u8]) -> Result<Heard, FieldError> {
    let mut correlation = 0;
    let mut revision = 0;
    let mut receipt = None;
    let mut failure = None;
    let mut digest = None;
    let mut quota = Vec::new();
    let mut fields = Fields(bytes);
    while let Some(field) = fields.next_field()? {
        match field {
            (1, Value::Number(number)) => correlation = number,
            (2, Value::Number(number)) => revision = number,
            (3, Value::Bytes(bytes)) => receipt = Some(bytes),
            (4, Value::Bytes(bytes)) => failure = Some(decode::<v1::Failure>(bytes)?),
            (5, Value::Bytes(bytes)) => {
                // A quota row is large, and many answers have only one. So allocate exactly one at first.
                quota.reserve_exact(usize::from(quota.is_empty()));
                quota.push(decode::<v1::QuotaLine>(bytes)?);
            }
            (6, Value::Bytes(bytes)) => digest = Some(decode::<v1::BookDigest>(bytes)?),
            // A known field with the wrong wire type is an error. Unknown fields are skipped.
            (1..=6, _) => return Err(MalformedMessage.into()),
            _ => {}
        }
    }

    // The outer `Result` says whether the fields are valid, and the inner one whether the command succeeded.
    let outcome = match failure {
        Some(failure) => Failure::try_from(failure).in_field("failure").map(|mut failure| {
            failure.facts.quota = quota;
            Err(failure)
        }),
        None => read_done(receipt).and_then(|done| {
            let digest = digest.map(DigestAt::try_from).transpose().in_field("digest")?;
            Ok(Ok(FastAnswer { revision, digest, done, quota }))
        }),
    };
    Ok(Heard { correlation, outcome })
}

fn read_done(receipt: Option<&[u8]>) -> Result<FastDone, FieldError> {
    match receipt {
        None => Ok(FastDone::Tombstone),
        Some(receipt) => read_receipt(receipt).in_field("receipt"),
    }
}
