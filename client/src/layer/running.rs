//! A request while the inner service works on it.

use std::sync::{Arc, Mutex, PoisonError};

use holdfast_proto::ledger::Amounts;
use holdfast_proto::ledger::answer::Tier;
use holdfast_proto::v1::QuotaLine;

use super::started::Started;
use crate::client::Client;
use crate::core::OperationEnd;
use crate::error::CallError;
use crate::reserve::request::Request;
#[cfg(feature = "admission")]
use crate::{Admitted, Limiter};

/// Connects a handler with its reservation. [`ReserveLayer`](super::ReserveLayer) puts it into the extensions of each request. It is cheap to
/// clone, so a stream can keep it.
#[derive(Clone, Debug)]
pub struct Meter {
    tier: Tier,
    reserved: Amounts,
    used: Arc<Mutex<Option<Amounts>>>,
}

impl Meter {
    pub(super) fn new(tier: Tier, reserved: Amounts) -> Meter {
        Meter { tier, reserved, used: Arc::default() }
    }

    /// How close the caller is to the end of a budget. Above [`Tier::Normal`], serve the request more cheaply.
    pub fn tier(&self) -> Tier {
        self.tier
    }

    /// The amounts that are held for the request.
    pub fn reserved(&self) -> Amounts {
        self.reserved
    }

    /// Says what the request has used in total. The last call before the settlement counts, also if the caller hangs up. So a
    /// stream should call it before it yields its last part.
    pub fn used(&self, total: Amounts) {
        *self.used.lock().unwrap_or_else(PoisonError::into_inner) = Some(total);
    }
}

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

/// An admitted request. Dropping it settles it in the background.
pub(super) struct Running {
    pub(super) meter: Meter,
    /// The quota lines at its admission.
    pub(super) quota: Vec<QuotaLine>,
    hold: Hold,
}

impl Source {
    pub(super) async fn admit(&self, asked: Request) -> Result<Running, CallError> {
        match self {
            Source::Client(client) => {
                let started = Started::begin(client, asked).await?;
                let (meter, quota) = match &started.reservation {
                    Some(held) => (Meter::new(held.tier(), held.receipt().reserved), held.quota().to_vec()),
                    None => (Meter::new(Tier::Normal, Amounts::NONE), Vec::new()),
                };
                Ok(Running { meter, quota, hold: Hold::OfClient(Box::new(started)) })
            }
            #[cfg(feature = "admission")]
            Source::Limiter(limiter) => {
                let admitted = limiter.admit(asked).await?;
                let (meter, quota) =
                    (Meter::new(admitted.tier(), admitted.reserved()), admitted.quota().to_vec());
                Ok(Running { meter, quota, hold: Hold::OfLimiter(Box::new(admitted)) })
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
    /// Settles with what the meter says, or else with the hold as an estimate.
    pub(super) async fn end(mut self) {
        self.read_meter();
        match &mut self.hold {
            Hold::OfClient(started) => started.finish().await,
            #[cfg(feature = "admission")]
            Hold::OfLimiter(admitted) => admitted.finish().await,
        }
    }

    fn read_meter(&mut self) {
        let Some(used) = self.meter.used.lock().unwrap_or_else(PoisonError::into_inner).take() else {
            return;
        };
        match &mut self.hold {
            Hold::OfClient(started) => started.end = OperationEnd::used(used),
            #[cfg(feature = "admission")]
            Hold::OfLimiter(admitted) => admitted.end = OperationEnd::used(used),
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.read_meter();
    }
}
