//! Encodes commands and decodes answers for the two gRPC streams that can carry them: `FastLedger.Commands`, and
//! `Ledger.Batch` for members of an earlier release.

use bytes::Bytes;
use holdfast_proto::convert::answers::decode_batched_answer;
use holdfast_proto::convert::commands::encode_sender;
use holdfast_proto::convert::labels::encode_labels;
use holdfast_proto::fast::{self, CommandRef, FastAnswer, Head};
use holdfast_proto::{Failure, FieldError, v1};
use prost::Message;

use super::AttemptOutcome;

/// The call that carries the commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wire {
    /// `FastLedger.Commands`.
    Fast,
    /// `Ledger.Batch`, for members of an earlier release.
    Batch,
}

impl Wire {
    /// The path of the call.
    pub(crate) fn path(self) -> &'static str {
        match self {
            Wire::Fast => fast::COMMANDS_PATH,
            Wire::Batch => "/holdfast.v1.Ledger/Batch",
        }
    }

    /// Passes each answer of a message with its correlation to `take`.
    ///
    /// # Errors
    /// The message cannot be read.
    pub(super) fn read(
        self,
        message: Bytes,
        mut take: impl FnMut(u64, AttemptOutcome),
    ) -> Result<(), FieldError> {
        match self {
            Wire::Fast => {
                for answer in fast::split(&message)? {
                    if let Some(correlation) = fast::decided_for(answer) {
                        take(correlation, AttemptOutcome::Encoded(message.slice_ref(answer)));
                        continue;
                    }
                    let heard = fast::read_answer(answer)?;
                    take(heard.correlation, to_attempt_outcome(heard.outcome));
                }
            }
            Wire::Batch => {
                let message = v1::BatchResponse::decode(message)
                    .map_err(|error| FieldError::new("message", error.to_string()))?;
                for answer in message.answers {
                    let correlation = answer.correlation;
                    let outcome = decode_batched_answer(answer);
                    take(
                        correlation,
                        to_attempt_outcome(outcome.map(|answered| answered.map(FastAnswer::from))),
                    );
                }
            }
        }
        Ok(())
    }
}

fn to_attempt_outcome(outcome: Result<Result<FastAnswer, Failure>, FieldError>) -> AttemptOutcome {
    match outcome {
        Ok(answered) => AttemptOutcome::Answered(answered.map(Box::new)),
        Err(error) => AttemptOutcome::Lost(describe_unreadable_answer(&error)),
    }
}

/// Why an attempt counts as lost although its answer came.
pub(crate) fn describe_unreadable_answer(error: &FieldError) -> String {
    format!("the member's answer cannot be read: {error}")
}

/// The commands of the next message.
pub(super) enum NextMessage {
    /// Encoded already.
    Fast(Vec<u8>),
    Batch(Vec<v1::BatchCommand>),
}

impl NextMessage {
    /// Creates a message with capacity for about `commands` commands.
    pub(super) fn new(wire: Wire, commands: usize) -> Self {
        match wire {
            Wire::Fast => NextMessage::Fast(Vec::with_capacity(commands * 96)),
            Wire::Batch => NextMessage::Batch(Vec::with_capacity(commands)),
        }
    }

    pub(super) fn push(&mut self, head: &Head, command: CommandRef<'_>) {
        match self {
            NextMessage::Fast(bytes) => fast::put_command(bytes, head, command),
            NextMessage::Batch(commands) => {
                let (by_gateway, caller_tenant) = encode_sender(head.by.as_ref());
                let mut command = v1::batch_command::Command::from(command);
                match &mut command {
                    v1::batch_command::Command::Reserve(reserve) => {
                        reserve.options = head.options.as_deref().map(Into::into);
                        reserve.labels = encode_labels(&head.labels.named);
                        reserve.credential_labels = encode_labels(&head.labels.of_credential);
                    }
                    v1::batch_command::Command::Settle(settle) => {
                        settle.details = v1::UsageDetails::of(&head.details);
                        settle.rate_tokens = head.options.as_ref().and_then(|options| options.rate_tokens);
                    }
                    v1::batch_command::Command::Correct(correct) => {
                        correct.details = v1::UsageDetails::of(&head.details);
                    }
                    _ => {}
                }
                commands.push(v1::BatchCommand {
                    correlation: head.correlation,
                    deadline_ms: head.deadline_ms,
                    want_digest: head.want.digest,
                    want_quota: head.want.quota,
                    command: Some(command),
                    by_gateway,
                    caller_tenant: caller_tenant.map(str::to_owned),
                });
            }
        }
    }

    /// The encoded message; `None` if it has no command.
    pub(super) fn finish(self) -> Option<Bytes> {
        let bytes = match self {
            NextMessage::Fast(bytes) => bytes,
            NextMessage::Batch(commands) => v1::BatchRequest { commands }.encode_to_vec(),
        };
        (!bytes.is_empty()).then(|| bytes.into())
    }
}
