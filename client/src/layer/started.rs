//! The reservations of a layer that has only a [`Client`].

use holdfast_proto::ledger::{Amounts, ReservationId};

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
    pub(super) reservation: Option<Reservation>,
    pub(super) end: OperationEnd,
}

impl Started {
    pub(super) async fn begin(client: &Client, asked: Request) -> Result<Started, CallError> {
        let key = asked.key();
        let attempt = |name: Option<String>| {
            reserve_and_start(client, name.into_iter().fold(asked.clone(), Request::idempotency_key))
        };
        let reservation = reserve_once(key.as_ref(), attempt).await?;
        Ok(Started {
            client: client.clone(),
            reservation: Some(reservation),
            end: OperationEnd::guessed(Amounts::NONE),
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
