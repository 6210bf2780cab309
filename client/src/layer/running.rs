//! A request while the inner service works on it.

use std::time::Duration;

use holdfast_proto::ledger::answer::Tier;
use holdfast_proto::v1::QuotaLine;

use super::meter::{Meter, MeterReader};
use super::started::{self, Started};
use crate::client::Client;
use crate::error::CallError;
use crate::reserve::request::Request;
#[cfg(feature = "admission")]
use crate::{Admitted, Limiter};

/// What admits the requests of a layer.
#[derive(Clone, Debug)]
pub(super) enum Source {
    Client(Client),
    #[cfg(feature = "admission")]
    Limiter(Limiter),
}

enum Hold {
    OfClient(Box<Started>),
    #[cfg(feature = "admission")]
    OfLimiter(Box<Admitted>),
}

/// A hold, and what its meters say. Dropping it settles it in the background.
struct MeteredHold {
    hold: Hold,
    reader: MeterReader,
    /// How long meters may keep the hold after the response.
    usage_deadline: Duration,
    is_read: bool,
}

/// An admitted request. If it is dropped, it is settled when its last meter is gone.
pub(super) struct Running {
    pub(super) tier: Tier,
    /// The quota lines at its admission.
    pub(super) quota: Vec<QuotaLine>,
    /// `None` after its end.
    metered: Option<MeteredHold>,
}

impl Source {
    pub(super) async fn admit(&self, asked: Request) -> Result<(Running, Meter), CallError> {
        match self {
            Source::Client(client) => {
                let reservation = started::begin(client, asked).await?;
                let receipt = reservation.receipt();
                let meter = Meter::new(receipt.tier, receipt.reserved);
                let deadline_ms = receipt
                    .expires_at_ms
                    .saturating_sub(receipt.started_at_ms.unwrap_or(receipt.reserved_at_ms));
                let quota = reservation.quota().to_vec();
                let hold = Hold::OfClient(Box::new(Started::new(client, reservation)));
                Ok(Running::new(meter, quota, deadline_ms, hold))
            }
            #[cfg(feature = "admission")]
            Source::Limiter(limiter) => {
                let admitted = limiter.admit(asked).await?;
                let meter = Meter::new(admitted.tier(), admitted.reserved());
                let quota = admitted.quota().to_vec();
                Ok(Running::new(
                    meter,
                    quota,
                    admitted.usage_deadline_ms(),
                    Hold::OfLimiter(Box::new(admitted)),
                ))
            }
        }
    }

    pub(super) fn ledger_ms(&self) -> u64 {
        match self {
            Source::Client(client) => client.ledger_ms(),
            #[cfg(feature = "admission")]
            Source::Limiter(limiter) => limiter.ledger_ms(),
        }
    }
}

impl Running {
    fn new(
        (meter, reader): (Meter, MeterReader),
        quota: Vec<QuotaLine>,
        usage_deadline_ms: u64,
        hold: Hold,
    ) -> (Running, Meter) {
        let usage_deadline = Duration::from_millis(usage_deadline_ms);
        let metered = Some(MeteredHold { hold, reader, usage_deadline, is_read: false });
        (Running { tier: meter.tier(), quota, metered }, meter)
    }

    pub(super) fn reader(&self) -> Option<&MeterReader> {
        self.metered.as_ref().map(|metered| &metered.reader)
    }

    /// Settles at the end of the response, unless the work may go on. `is_whole`: the response has not failed.
    pub(super) async fn end(mut self, is_whole: bool) {
        let is_done = |metered: &mut MeteredHold| {
            !metered.reader.has_meters() || (is_whole && metered.reader.has_total())
        };
        let Some(mut metered) = self.metered.take_if(is_done) else { return };
        metered.read_meter(false);
        match &mut metered.hold {
            Hold::OfClient(started) => started.finish().await,
            #[cfg(feature = "admission")]
            Hold::OfLimiter(admitted) => admitted.finish().await,
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(metered) = self.metered.take().filter(|metered| metered.reader.has_meters())
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(async move {
                let _ =
                    tokio::time::timeout(metered.usage_deadline, metered.reader.wait_for_last_meter()).await;
                drop(metered);
            });
        }
    }
}

impl MeteredHold {
    fn read_meter(&mut self, is_cut_short: bool) {
        self.is_read = true;
        match &mut self.hold {
            Hold::OfClient(started) => {
                started.end = self.reader.read_end(is_cut_short, || started.loss_handler())
            }
            #[cfg(feature = "admission")]
            Hold::OfLimiter(admitted) => {
                admitted.end = self.reader.read_end(is_cut_short, || admitted.loss_handler())
            }
        }
    }
}

impl Drop for MeteredHold {
    fn drop(&mut self) {
        if !self.is_read {
            self.read_meter(self.reader.has_meters());
        }
    }
}
