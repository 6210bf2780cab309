//! The reservations of a layer that has only a [`Client`].

use holdfast_proto::convert::events::amounts_in_words;
use holdfast_proto::ledger::{Amounts, ReservationId};

use super::meter::{LATE_USAGE, LossHandler};
use crate::client::Client;
use crate::core::OperationEnd;
use crate::error::CallError;
use crate::reserve::guard::Reservation;
use crate::reserve::keys::reserve_once;
use crate::reserve::request::Request;

/// A reservation that a [`Client`] has started. Dropping it settles it in the background.
pub(super) struct Started {
    client: Client,
    /// `None` once it is settled.
    reservation: Option<Reservation>,
    pub(super) end: OperationEnd,
}

/// Reserves and starts a request.
pub(super) async fn begin(client: &Client, request: Request) -> Result<Reservation, CallError> {
    let attempt = |name: Option<String>| {
        reserve_and_start(client, name.into_iter().fold(request.clone(), Request::idempotency_key))
    };
    reserve_once(request.key().as_ref(), attempt).await
}

impl Started {
    pub(super) fn new(client: &Client, reservation: Reservation) -> Started {
        Started {
            client: client.clone(),
            reservation: Some(reservation),
            end: OperationEnd::guessed(Amounts::NONE),
        }
    }

    /// A client has no metrics, so only the log has the loss.
    pub(super) fn loss_handler(&self) -> LossHandler {
        let id = self.reservation.as_ref().map(|reservation| reservation.id().to_string());
        Box::new(move |used| {
            tracing::error!(id, used = amounts_in_words(&used, None), "usage was not booked: {LATE_USAGE}")
        })
    }

    /// Books `end`.
    pub(super) async fn finish(&mut self) {
        let Some(reservation) = &mut self.reservation else { return };
        let settled = match self.end.estimated {
            true => reservation.settle_estimated(self.end.actual).await.map(|_| ()),
            false => reservation.settle(self.end.actual).await.map(|_| ()),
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
    // Each run needs an operation of its own.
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

impl Drop for Started {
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
