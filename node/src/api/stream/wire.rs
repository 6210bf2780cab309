//! The messages of the two streams with many commands: `Ledger.Batch`, and `FastLedger.Commands` with shorter ones.

use bytes::Bytes;
use holdfast_proto::convert::answers::{encode_answer, encode_batched_answer};
use holdfast_proto::convert::commands::{decode_batched, decode_sender};

use holdfast_proto::fast::{self, Decision, DecodedCommand, Detail, Head, Reply, Want};
use holdfast_proto::limits::MESSAGE_BYTES_MAX;
use holdfast_proto::{ErrorReason, Failure, FieldError, v1};
use prost::Message;
use prost::encoding::decode_varint;

/// How a stream reads and writes its messages.
pub(crate) trait Wire: 'static {
    /// The commands of a message. Any error, including one from the iterator, means that the whole message cannot be read. Each
    /// command is decoded when the iterator gets to it, and a message with far too many is refused before that. So a small
    /// message cannot take much memory.
    fn read(
        request: &Bytes,
    ) -> Result<impl ExactSizeIterator<Item = Result<DecodedCommand, FieldError>>, FieldError>;

    /// The message with these answers. It has one repeated field, and nothing else.
    fn write(replies: Vec<Reply>) -> Bytes;
}

/// Writes answers as messages that a client accepts. A larger message would end the stream, which many tenants share.
pub(super) fn encode_messages<W: Wire>(replies: Vec<Reply>) -> Vec<Bytes> {
    let correlations: Vec<u64> = replies.iter().map(|reply| reply.correlation).collect();
    let mut rest = W::write(replies);
    if rest.len() <= MESSAGE_BYTES_MAX {
        return vec![rest];
    }
    // The first `taken` bytes of `rest` are the answers for the next message.
    let mut messages = Vec::new();
    let mut taken = 0;
    for correlation in correlations {
        let bytes = field_bytes(&rest[taken..]);
        if taken > 0 && taken + bytes > MESSAGE_BYTES_MAX {
            messages.push(rest.split_to(std::mem::take(&mut taken)));
        }
        if bytes > MESSAGE_BYTES_MAX {
            drop(rest.split_to(bytes));
            messages.push(W::write(vec![too_large_reply(correlation)]));
        } else {
            taken += bytes;
        }
    }
    messages.extend((taken > 0).then_some(rest));
    messages
}

/// The bytes of the first field: its key of one byte, its length, and its content.
fn field_bytes(message: &[u8]) -> usize {
    let mut content = &message[1..];
    let length = decode_varint(&mut content).expect("the node has just written this length");
    message.len() - content.len() + length as usize
}

/// The command may have been applied, so the failure must not say that it had no effect.
fn too_large_reply(correlation: u64) -> Reply {
    let failure = Failure::new(ErrorReason::OutcomeUnknown, "the answer is too large for a message");
    Reply { correlation, detail: Detail::Whole, outcome: Err(failure), quota: Vec::new() }
}

/// `Ledger.Batch`.
pub(super) struct BatchWire;

impl Wire for BatchWire {
    fn read(
        request: &Bytes,
    ) -> Result<impl ExactSizeIterator<Item = Result<DecodedCommand, FieldError>>, FieldError> {
        Ok(fast::split(request)?.into_iter().map(|command| {
            let wire = v1::BatchCommand::decode(command);
            let wire =
                wire.map_err(|error| FieldError::new("message", format!("cannot be read: {error}")))?;
            let want = Want { receipt: true, quota: wire.want_quota, digest: wire.want_digest };
            let mut head = Head {
                correlation: wire.correlation,
                deadline_ms: wire.deadline_ms,
                want,
                ..Head::default()
            };
            let command = decode_sender(wire.by_gateway, wire.caller_tenant.as_deref()).and_then(|by| {
                head.by = by;
                decode_batched(&wire)
            });
            Ok(DecodedCommand { head, command })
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
    fn read(
        request: &Bytes,
    ) -> Result<impl ExactSizeIterator<Item = Result<DecodedCommand, FieldError>>, FieldError> {
        Ok(fast::split(request)?.into_iter().map(fast::read_command))
    }

    fn write(replies: Vec<Reply>) -> Bytes {
        fast::write_answers(replies)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn an_answer_that_is_too_large_fails_alone_and_may_have_had_an_effect() {
        let reply = |(mebibytes, correlation): (usize, u64)| {
            let quota = v1::QuotaLine { limit_id: "x".repeat(mebibytes << 20), ..Default::default() };
            Reply {
                outcome: Err(Failure::overloaded("x")),
                quota: vec![quota],
                ..too_large_reply(correlation)
            }
        };
        let replies = || [1, 2, 1, 5, 0, 3, 5].into_iter().zip(0..).map(reply).collect();
        let read = |message: Bytes| v1::BatchResponse::decode(message).unwrap().answers;
        let sent: Vec<_> = encode_messages::<BatchWire>(replies()).into_iter().map(read).collect();
        let numbers = sent.iter().map(|answers| answers.iter().map(|answer| answer.correlation).collect());
        assert_eq!(numbers.collect::<Vec<Vec<_>>>(), [&[0, 1][..], &[2], &[3], &[4, 5], &[6]]);
        let Some(v1::batch_answer::Outcome::Failure(failure)) = sent[2][0].outcome.clone() else { panic!() };
        assert!(!Failure::try_from(failure).unwrap().reason.has_no_side_effects());

        let fast = encode_messages::<FastWire>(replies());
        let counts = fast.into_iter().map(|message| v1::FastResponse::decode(message).unwrap().answers.len());
        assert_eq!(counts.collect::<Vec<_>>(), [2, 1, 1, 2, 1]);
    }
}
