//! A request that a [`Limiter`](super::Limiter) has admitted.

use std::fmt;
use std::sync::{Arc, Weak};

use holdfast_proto::ledger::answer::Tier;
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::{Amounts, ReservationId, SentLabels};
use holdfast_proto::v1::QuotaLine;
use tokio::sync::oneshot;

use super::parts::policy::Policy;
use super::parts::reports::{LostUsage, Reports};
use crate::core::OperationEnd;
use crate::layer::meter::{LATE_USAGE, LossHandler};

/// The end of a request, for the task that books it. The task drops the sender when it is done.
pub(super) type End = (OperationEnd, oneshot::Sender<()>);

/// A request that may run. It is in the journal, and its deadline in the ledger is extended for as long as this value exists.
///
/// Dropping it books the held amounts as an estimate.
#[must_use = "dropping it books the held amounts"]
pub struct Admitted {
    pub(super) id: Option<ReservationId>,
    pub(super) tier: Tier,
    pub(super) reserved: Amounts,
    pub(super) quota: Vec<QuotaLine>,
    pub(super) context: Arc<RequestContext>,
    /// What is booked at the end, unless the program says more.
    pub(crate) end: OperationEnd,
    /// `None` after the end.
    pub(super) task: Option<oneshot::Sender<End>>,
}

/// A request, and what has admitted it.
pub(super) struct RequestContext {
    pub(super) request: Request,
    pub(super) labels: SentLabels,
    pub(super) policy: Arc<Policy>,
    /// Weak, so that a forgotten meter does not keep the journal open.
    pub(super) reports: Weak<Reports>,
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

    pub(crate) fn usage_deadline_ms(&self) -> u64 {
        self.context.policy.usage_deadline_ms(&self.context.request)
    }

    pub(crate) fn loss_handler(&self) -> LossHandler {
        let context = Arc::clone(&self.context);
        let id = self.id.map(|id| id.to_string());
        Box::new(move |used| {
            let RequestContext { request, labels, reports, .. } = &*context;
            if let Some(reports) = reports.upgrade() {
                reports.note_lost(
                    LostUsage { used, id, tenant: None, request: Some(request), labels: Some(labels) },
                    LATE_USAGE,
                );
            }
        })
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

impl fmt::Debug for Admitted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Admitted")
            .field("id", &self.id)
            .field("tier", &self.tier)
            .field("reserved", &self.reserved)
            .finish_non_exhaustive()
    }
}

impl Drop for Admitted {
    fn drop(&mut self) {
        drop(self.finish());
    }
}
