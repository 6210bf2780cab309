//! A request that a [`Limiter`](super::Limiter) has admitted.

use holdfast_proto::ledger::answer::Tier;
use holdfast_proto::ledger::{Amounts, ReservationId};
use holdfast_proto::v1::QuotaLine;
use tokio::sync::oneshot;

use crate::core::OperationEnd;

/// The end of a request, for the task that books it. The task drops the sender when it is done.
pub(super) type End = (OperationEnd, oneshot::Sender<()>);

/// A request that may run. It is in the journal, and its deadline in the ledger is extended for as long as this value exists.
///
/// Dropping it books the held amounts as an estimate.
#[derive(Debug)]
#[must_use = "dropping it books the held amounts"]
pub struct Admitted {
    pub(super) id: Option<ReservationId>,
    pub(super) tier: Tier,
    pub(super) reserved: Amounts,
    pub(super) quota: Vec<QuotaLine>,
    /// What is booked at the end, unless the program says more.
    pub(crate) end: OperationEnd,
    /// `None` after the end.
    pub(super) task: Option<oneshot::Sender<End>>,
}

impl Admitted {
    /// The id of its reservation. `None` if it was admitted while the ledger was unreachable.
    pub fn id(&self) -> Option<ReservationId> {
        self.id
    }

    /// How close the caller is to the end of a budget. Above [`Tier::Normal`], serve the request more cheaply.
    pub fn tier(&self) -> Tier {
        self.tier
    }

    /// The held amounts. After [`Request::at_least`](crate::Request::at_least), they may be less than was asked for.
    pub fn reserved(&self) -> Amounts {
        self.reserved
    }

    /// The caller's limits that count this request. Empty if it was admitted while the ledger was unreachable.
    pub fn quota(&self) -> &[QuotaLine] {
        &self.quota
    }

    /// Books what the request has used, and frees the rest of its hold. Missing `tokens` and `micros` count as 0, and units that
    /// were not reserved are ignored.
    ///
    /// It cannot fail. If the ledger does not confirm the usage soon, the journal keeps it until the ledger does.
    pub async fn settle(mut self, used: Amounts) {
        self.end = OperationEnd::used(used);
        self.finish().await;
    }

    /// Ends a request whose work has not begun. It costs nothing, and does not count as a request.
    pub async fn release(mut self) {
        self.end = OperationEnd::unused();
        self.finish().await;
    }

    /// Books `end`. The booking goes on if the result is dropped.
    pub(crate) fn finish(&mut self) -> impl Future<Output = ()> + use<> {
        let (done, is_done) = oneshot::channel();
        if let Some(task) = self.task.take() {
            // The task has ended if the limiter was closed.
            let _ = task.send((self.end, done));
        }
        async { drop(is_done.await) }
    }
}

impl Drop for Admitted {
    fn drop(&mut self) {
        drop(self.finish());
    }
}
