//! Selects the data that a call requests in its answer.

use holdfast_proto::answers::Decided;
use holdfast_proto::fast::{FastAnswer, FastDone};
use holdfast_proto::ledger::ReservationId;
use holdfast_proto::ledger::ids::OperationId;
use tokio::sync::oneshot::error::RecvError;

use crate::brief::Brief;
use crate::core::Reply;
use crate::link::Ending;

/// The data that a call requests in its answer. `T` is the type that the caller gets.
pub(crate) struct Ask<T> {
    /// Whether the member has to send the whole receipt.
    pub(crate) receipt: bool,
    /// For a reserve: also start the reservation, with this operation.
    pub(crate) start: Option<OperationId>,
    /// Reads an answer about the reservation. `None` if the answer lacks something.
    take: fn(FastAnswer, ReservationId) -> Option<T>,
}

impl Ask<Decided> {
    /// Asks for the whole receipt.
    pub(crate) fn whole(start: Option<&OperationId>) -> Self {
        Ask { receipt: true, start: start.cloned(), take: FastAnswer::into_decided }
    }
}

impl Ask<FastAnswer> {
    /// Asks only for the fields that the caller cannot know. A member of an earlier release still sends the whole receipt.
    pub(crate) fn changes() -> Self {
        Ask { receipt: false, start: None, take: |answer, _| Some(answer) }
    }
}

impl Ask<Brief> {
    /// As [`Ask::changes`], for callers without an earlier receipt.
    pub(crate) fn brief() -> Self {
        Ask { receipt: false, start: None, take: |answer, id| Some(Brief::new(id, answer)) }
    }
}

impl<T> Ask<T> {
    /// The reply to an attempt, with the payload of [`Reply::Done`].
    pub(crate) fn read(
        &self,
        ending: Result<Ending, RecvError>,
        id: ReservationId,
        is_release: bool,
    ) -> (Reply, Option<T>) {
        match ending {
            // Only a release can succeed without a receipt. A newer member may send an answer that this program cannot read.
            Ok(Ending::Answered(Ok(answer))) if matches!(answer.done, FastDone::Tombstone) && !is_release => {
                (Reply::Lost("the member's answer has no receipt".to_owned()), None)
            }
            Ok(Ending::Answered(Ok(answer))) => match (self.take)(*answer, id) {
                Some(told) => (Reply::Done, Some(told)),
                None => (Reply::Lost("the member's answer has no receipt".to_owned()), None),
            },
            Ok(Ending::Answered(Err(failure)) | Ending::Refused(failure)) => (Reply::Failed(failure), None),
            Ok(Ending::NotSent(failure)) => (Reply::NotSent(failure), None),
            Ok(Ending::Lost(why)) => (Reply::Lost(why), None),
            Err(_) => (Reply::Lost("the task of the connection ended".to_owned()), None),
        }
    }
}
