//! A request that a [`Limiter`](super::Limiter) has admitted. The work states its usage through a `Meter`.

use std::fmt;
use std::time::Duration;

use holdfast_proto::v1::QuotaLine;
use tonic::codegen::http::HeaderMap;

use crate::core::OperationEnd;
use crate::layer::answer::add_quota;
use crate::metering::RunningRequest;
use crate::{Amounts, Meter, ReservationId, Tier};

/// A request that may run. It is in the journal, and its deadline in the ledger is extended until it is settled.
///
/// If it is dropped, it is settled when its last [`Meter`] is dropped too. If no usage was stated by then, the held amounts count as an
/// estimate.
#[must_use = "dropping it books the held amounts"]
pub struct Admitted {
    pub(super) running: RunningRequest,
    pub(super) usage_deadline: Duration,
    /// The ledger's time of the quota rows.
    pub(super) admitted_at_ms: u64,
}

impl Admitted {
    /// The id of its reservation. `None` if it was admitted while the ledger was unreachable.
    pub fn id(&self) -> Option<ReservationId> {
        self.running.reader.terms().id
    }

    /// How close the caller is to the end of a budget. Above [`Tier::Normal`], serve the request more cheaply: see [`Meter::degrade`].
    pub fn tier(&self) -> Tier {
        self.running.reader.terms().tier
    }

    /// The held amounts. After [`Request::at_least`](crate::Request::at_least), they may be less than was asked for.
    pub fn reserved(&self) -> Amounts {
        self.running.reader.terms().reserved
    }

    /// The caller's limits that count this request. Empty if it was admitted while the ledger was unreachable.
    pub fn quota(&self) -> &[QuotaLine] {
        &self.running.quota
    }

    /// The quota headers for the response, as of the admission.
    pub fn headers(&self) -> HeaderMap {
        let mut headers = HeaderMap::new();
        add_quota(&mut headers, self.tier(), self.quota(), self.admitted_at_ms);
        headers
    }

    /// A meter for the work. It keeps the hold without a time limit, so move it into the stream or the task that does the work.
    pub fn meter(&self) -> Meter {
        self.running.reader.new_meter()
    }

    /// Books what the meter says, and frees the rest of the hold. If the meter says nothing, the held amounts count as an estimate.
    ///
    /// It cannot fail. If the ledger does not confirm the usage soon, the journal keeps it until the ledger does.
    pub async fn finish(self) {
        self.running.settle().await;
    }

    /// As [`Admitted::finish`], with these amounts. Units that were not reserved are booked as a report. Missing `tokens` and `micros` count as 0,
    /// but after [`Request::estimate`](crate::Request::estimate), tokens without `micros` pay the held money as an estimate.
    pub async fn settle(self, used: Amounts) {
        self.running.reader.set_usage(Some(used.into()));
        self.finish().await;
    }

    /// Ends a request whose work has not begun. It costs nothing, and does not count as a request.
    pub async fn release(self) {
        self.settle(OperationEnd::unused().actual).await;
    }

    /// Limits the wait for the last meter to the usage deadline. `ReserveLayer` needs this, because it gives a meter to
    /// every handler, and a handler may keep it by accident.
    pub(crate) fn with_usage_deadline(mut self) -> RunningRequest {
        self.running.wait_max = self.usage_deadline;
        self.running
    }
}

impl fmt::Debug for Admitted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Admitted").field(self.running.reader.terms()).finish()
    }
}
