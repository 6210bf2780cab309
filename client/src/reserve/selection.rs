//! Selects the data that a call requests in its answer.
//!
//! A call gets either the whole receipt, or only the changed fields, which is cheaper. The same value also carries the
//! sender of the command.

use holdfast_proto::convert::answers::Decided;
use holdfast_proto::fast::{FastAnswer, FastDone, Heard, read_answer};
use holdfast_proto::ledger::ReservationId;
use holdfast_proto::ledger::command::Sender;
use holdfast_proto::ledger::ids::OperationId;
use tokio::sync::oneshot::error::RecvError;

use crate::client::Client;
use crate::core::Reply;
use crate::reserve::brief::Brief;
use crate::transport::link::{AttemptOutcome, describe_unreadable_answer};

/// The data that a call requests in its answer. `T` is the type that the caller gets.
pub(crate) struct AnswerSelection<T> {
    /// Whether the member has to send the whole receipt.
    pub(crate) receipt: bool,
    /// For a reserve: also start the reservation, with this operation.
    pub(crate) start: Option<OperationId>,
    /// Who sends the command.
    pub(crate) by: Option<Sender>,
    /// Reads an answer about the reservation. `None` if the answer lacks something.
    take: fn(FastAnswer, ReservationId) -> Option<T>,
}

impl AnswerSelection<Decided> {
    /// Asks for the whole receipt.
    pub(crate) fn whole_receipt(start: Option<&OperationId>) -> Self {
        AnswerSelection { receipt: true, start: start.cloned(), by: None, take: FastAnswer::into_decided }
    }
}

impl AnswerSelection<FastAnswer> {
    /// Asks only for the fields that the caller cannot know.
    pub(crate) fn changes_only() -> Self {
        AnswerSelection { receipt: false, start: None, by: None, take: |answer, _| Some(answer) }
    }
}

impl AnswerSelection<Brief> {
    /// As [`AnswerSelection::changes_only`], for callers without an earlier receipt.
    pub(crate) fn brief(start: Option<OperationId>) -> Self {
        AnswerSelection { receipt: false, start, by: None, take: |answer, id| Some(Brief::new(id, answer)) }
    }
}

impl<T> AnswerSelection<T> {
    /// Adds the sender of a handle.
    pub(crate) fn with_sender_of(self, client: &Client) -> Self {
        AnswerSelection { by: client.sender.clone(), ..self }
    }

    /// The reply to an attempt, with the payload of [`Reply::Done`].
    pub(crate) fn read(
        &self,
        result: Result<AttemptOutcome, RecvError>,
        id: ReservationId,
        is_release: bool,
    ) -> (Reply, Option<T>) {
        let to_reply = |answer: FastAnswer| {
            // Only a release can succeed without a receipt. A newer member may send an answer that this program cannot read.
            if (is_release || !matches!(answer.done, FastDone::Tombstone))
                && let Some(payload) = (self.take)(answer, id)
            {
                return (Reply::Done, Some(payload));
            }
            (Reply::Lost("the node's answer has no receipt".to_owned()), None)
        };
        match result {
            Ok(AttemptOutcome::Encoded(bytes)) => match read_answer(&bytes) {
                Ok(Heard { outcome: Ok(Ok(answer)), .. }) => to_reply(answer),
                Ok(Heard { outcome: Ok(Err(failure)), .. }) => (Reply::Failed(failure), None),
                Ok(Heard { outcome: Err(error), .. }) | Err(error) => {
                    (Reply::Lost(describe_unreadable_answer(&error)), None)
                }
            },
            Ok(AttemptOutcome::Answered(Ok(answer))) => to_reply(*answer),
            Ok(AttemptOutcome::Answered(Err(failure)) | AttemptOutcome::Refused(failure)) => {
                (Reply::Failed(failure), None)
            }
            Ok(AttemptOutcome::NotSent(failure)) => (Reply::NotSent(failure), None),
            Ok(AttemptOutcome::Lost(why)) => (Reply::Lost(why), None),
            Err(_) => (Reply::Lost("the task of the connection ended".to_owned()), None),
        }
    }
}
