//! Decides when an admitted request is settled.

use std::time::Duration;

use futures_util::future::BoxFuture;
use holdfast_proto::v1::QuotaLine;

use super::{MeterReader, UsageToBook};

/// What a `Limiter` or a `Client` holds for a request.
pub(crate) trait OpenBooking: Send + Sync {
    /// Books the end. If the result is dropped, that goes on in the background.
    fn book(self: Box<Self>, ending: UsageToBook) -> BoxFuture<'static, ()>;
}

/// An admitted request. If it is dropped, it is settled when its last meter is gone.
pub(crate) struct RunningRequest {
    pub(crate) reader: MeterReader,
    /// The quota rows at its admission.
    pub(crate) quota: Vec<QuotaLine>,
    /// How long meters may keep the hold after the drop.
    pub(crate) wait_max: Duration,
    /// `None` after its end.
    hold: Option<Box<dyn OpenBooking>>,
}

impl RunningRequest {
    pub(crate) fn new(
        reader: MeterReader,
        quota: Vec<QuotaLine>,
        wait_max: Duration,
        hold: impl OpenBooking + 'static,
    ) -> Self {
        RunningRequest { reader, quota, wait_max, hold: Some(Box::new(hold)) }
    }

    /// Settles with what the meters have said so far.
    pub(crate) async fn settle(mut self) {
        if let Some((hold, ending)) = self.hold.take().zip(self.reader.take_usage_to_book(false)) {
            hold.book(ending).await;
        }
    }

    /// Settles at the end of a response, unless the work may go on. `is_whole`: the response has not failed.
    pub(crate) async fn end_response(self, is_whole: bool) {
        if !self.reader.has_meters() || (is_whole && self.reader.has_usage()) {
            self.settle().await;
        }
    }
}

impl Drop for RunningRequest {
    fn drop(&mut self) {
        let Some(hold) = self.hold.take() else { return };
        let reader = self.reader.clone();
        let wait_max = self.wait_max;
        match tokio::runtime::Handle::try_current() {
            Ok(runtime) if reader.has_meters() => drop(runtime.spawn(async move {
                let _ = tokio::time::timeout(wait_max, reader.wait_for_last_meter()).await;
                book_in_background(hold, &reader);
            })),
            _ => book_in_background(hold, &reader),
        }
    }
}

fn book_in_background(hold: Box<dyn OpenBooking>, reader: &MeterReader) {
    if let Some(ending) = reader.take_usage_to_book(reader.has_meters()) {
        drop(hold.book(ending));
    }
}
