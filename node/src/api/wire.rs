//! The messages of the two streams with many commands: `Ledger.Batch`, and `FastLedger.Commands` with shorter ones.

use bytes::Bytes;
use holdfast_proto::answers::{encode_answer, encode_batched_answer};
use holdfast_proto::commands::decode_batched;
use holdfast_proto::fast::{self, Asked, Decision, Head, Reply, Want};
use holdfast_proto::{FieldError, v1};
use prost::Message;

/// How a stream reads and writes its messages.
pub(super) trait Wire: 'static {
    /// The commands of a message. Any error, including one from the iterator, means that the whole message cannot be read. Each
    /// command is decoded when the iterator gets to it, and a message with far too many is refused before that. So a small
    /// message cannot take much memory.
    fn read(request: &Bytes) -> Result<impl ExactSizeIterator<Item = Result<Asked, FieldError>>, FieldError>;

    /// The message with these answers.
    fn write(replies: Vec<Reply>) -> Bytes;
}

/// `Ledger.Batch`.
pub(super) struct BatchWire;

impl Wire for BatchWire {
    fn read(request: &Bytes) -> Result<impl ExactSizeIterator<Item = Result<Asked, FieldError>>, FieldError> {
        Ok(fast::split(request)?.into_iter().map(|command| {
            let wire = v1::BatchCommand::decode(command);
            let wire =
                wire.map_err(|error| FieldError::new("message", format!("cannot be read: {error}")))?;
            let want = Want { receipt: true, quota: wire.want_quota, digest: wire.want_digest };
            let head =
                Head { correlation: wire.correlation, deadline_ms: wire.deadline_ms, want, start: None };
            Ok(Asked { head, command: decode_batched(&wire) })
        }))
    }

    fn write(replies: Vec<Reply>) -> Bytes {
        let answer = |Reply { correlation, outcome, quota, .. }: Reply| {
            let outcome = outcome
                .and_then(|Decision { answer, revision, digest }| encode_answer(&answer, revision, digest));
            v1::BatchAnswer { quota, ..encode_batched_answer(correlation, outcome) }
        };
        v1::BatchResponse { answers: replies.into_iter().map(answer).collect() }.encode_to_vec().into()
    }
}

/// `FastLedger.Commands`.
pub(super) struct FastWire;

impl Wire for FastWire {
    fn read(request: &Bytes) -> Result<impl ExactSizeIterator<Item = Result<Asked, FieldError>>, FieldError> {
        Ok(fast::split(request)?.into_iter().map(fast::read_command))
    }

    fn write(replies: Vec<Reply>) -> Bytes {
        fast::write_answers(replies)
    }
}
