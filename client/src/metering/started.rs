//! Reserves, starts and settles requests for a `tower` layer that uses a plain [`Client`], without the journal of a
//! `Limiter`.

use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::time::Duration;

use futures_util::future::BoxFuture;
use holdfast_proto::convert::events::amounts_in_words;
use holdfast_proto::ledger::command::Report;
use holdfast_proto::ledger::{Amounts, ReservationId};

use super::{
    Bookkeeper, LATE_USAGE, MeterReader, OpenBooking, RunningRequest, Terms, UnheldUsage, Usage, UsageToBook,
};
use crate::client::Client;
use crate::core::OperationEnd;
use crate::error::CallError;
use crate::reserve::guard::Reservation;
use crate::reserve::keys::reserve_once;
use crate::reserve::request::Request;

/// A reservation that a [`Client`] has started. Dropping it settles it in the background.
struct ClientHold {
    client: Client,
    request: Request,
    /// `None` once it is settled.
    reservation: Option<Reservation>,
    end: OperationEnd,
}

/// Reserves and starts a request.
pub(crate) async fn admit_with_client(
    client: &Client,
    request: Request,
) -> Result<RunningRequest, CallError> {
    let request = request.without_empty_hold();
    let attempt = |name: Option<String>| {
        reserve_and_start(client, name.into_iter().fold(request.clone(), Request::idempotency_key))
    };
    let reservation = reserve_once(request.key().as_ref(), &AtomicU32::new(0), attempt).await?;
    let receipt = reservation.receipt();
    let terms =
        Terms { id: Some(receipt.id), tier: receipt.tier, reserved: receipt.reserved, ..Terms::default() };
    let reader = MeterReader::new(terms, Some(Arc::new(ClientBookkeeper)));
    let deadline_ms =
        receipt.expires_at_ms.saturating_sub(receipt.started_at_ms.unwrap_or(receipt.reserved_at_ms));
    let quota = reservation.quota().to_vec();
    let hold = ClientHold {
        client: client.clone(),
        request,
        reservation: Some(reservation),
        end: OperationEnd::guessed(Amounts::NONE),
    };
    Ok(RunningRequest::new(reader, quota, Duration::from_millis(deadline_ms), hold))
}

/// A client has neither prices nor metrics.
struct ClientBookkeeper;

impl Bookkeeper for ClientBookkeeper {
    fn price(&self, terms: &Terms, usage: &Usage) -> UsageToBook {
        usage.to_usage_to_book(&terms.reserved, |_, _| None)
    }

    fn note_lost(&self, terms: &Terms, lost: Amounts) {
        let id = terms.id.map(|id| id.to_string());
        tracing::error!(id, used = amounts_in_words(&lost, None), "usage was not booked: {LATE_USAGE}");
    }
}

impl OpenBooking for ClientHold {
    fn book(mut self: Box<Self>, mut usage: UsageToBook) -> BoxFuture<'static, ()> {
        if let Some(unheld) = UnheldUsage::split_off(&mut usage, &self.request.minimum_amounts()) {
            self.report_in_background(unheld);
        }
        let UsageToBook { end, details, is_unknown } = usage;
        self.end = end;
        if let Some(reservation) = self.reservation.take_if(|_| is_unknown) {
            // The ledger calls the usage unknown at its deadline.
            reservation.detach();
        }
        if let Some(reservation) = &mut self.reservation
            && details != Default::default()
        {
            reservation.set_details(crate::usage::details(details));
        }
        Box::pin(async move { self.finish().await })
    }
}

impl ClientHold {
    fn report_in_background(&self, unheld: UnheldUsage) {
        // The ledger has admitted this request, so its names are valid.
        let Ok(request) = self.request.check() else {
            return;
        };
        let key =
            self.reservation.as_ref().and_then(|reservation| Report::late_key(reservation.receipt().id));
        match tokio::runtime::Handle::try_current() {
            Ok(runtime) => drop(runtime.spawn(unheld.report(self.client.clone(), request, key))),
            Err(error) => tracing::error!(%error, "usage without a hold was not booked"),
        }
    }

    /// Books `end`.
    async fn finish(&mut self) {
        let Some(reservation) = &mut self.reservation else { return };
        let settled = if self.end.estimated {
            reservation.settle_estimated(self.end.actual).await.map(|_| ())
        } else {
            reservation.settle(self.end.actual).await.map(|_| ())
        };
        match settled.map_err(CallError::without_access) {
            // Dropping `self` tries again.
            Err(CallError::Unavailable(_) | CallError::Unknown(_)) => return,
            Err(CallError::Invalid(failure)) => {
                tracing::warn!(
                    id = %reservation.id(), %failure,
                    "the used amounts of a request are not valid, so its held amounts count as an estimate"
                );
                self.end = OperationEnd::guessed(Amounts::NONE);
                return;
            }
            Err(error) => {
                tracing::warn!(id = %reservation.id(), %error, "the ledger refused the usage of a request");
            }
            Ok(()) => {}
        }
        if let Some(reservation) = self.reservation.take() {
            reservation.detach();
        }
    }
}

async fn reserve_and_start(client: &Client, request: Request) -> Result<Reservation, CallError> {
    // Each request needs an operation of its own.
    let operation = ReservationId::from_parts(client.ledger_ms(), rand::random()).to_string();
    let started = client.reserve_started(request, &operation).await.map_err(CallError::without_access);
    // The service does not run, so nothing may stay held.
    if let Err(CallError::Unknown(unknown)) = &started
        && let Some(id) = unknown.id()
    {
        client.end_later(id, operation.parse().ok());
    }
    started
}

impl Drop for ClientHold {
    fn drop(&mut self) {
        let Some(reservation) = self.reservation.take() else { return };
        let receipt = reservation.detach();
        if !self.client.settle_later(receipt.id, receipt.operation, self.end) {
            tracing::warn!(
                id = %receipt.id,
                "the queue of settlements is full; the units of a request stay held until it is settled by its id"
            );
        }
    }
}
