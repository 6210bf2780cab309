//! A `tower` layer: reserves before the inner service runs, and settles after it.

mod answer;

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use holdfast_proto::ledger::{Amounts, ReservationId};
use holdfast_proto::{ErrorReason, Failure};
use tonic::codegen::http::{self, request, response};
use tower::{Layer, Service};

use crate::client::Client;
use crate::core::OperationEnd;
use crate::error::CallError;
use crate::reserve::guard::Reservation;
use crate::reserve::request::Request;

/// The amounts that a request has used. A handler puts them into the extensions of its response, and [`ReserveLayer`] settles with
/// them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Used(pub Amounts);

type Ask = dyn Fn(&request::Parts) -> Option<Request> + Send + Sync;
type Measure = dyn Fn(&response::Parts) -> Option<Amounts> + Send + Sync;

/// Reserves and starts a reservation before the inner service runs, and settles it when its response begins. Works with axum,
/// tonic and every other server that uses `tower`; `client/examples/axum_service.rs` is a whole program.
///
/// - **Refused** requests get 429 with the headers and the `application/problem+json` of the gateway, and the inner service does
///   not run. While the ledger cannot decide, the status is 503.
/// - **A repeated idempotency key** gets 409, and the inner service does not run. The first request with the key has been charged, and
///   nothing would be reserved for this one.
/// - **Usage**: what the response has as [`Used`], or what the closure of [`ReserveLayer::settle_with`] says. If there is neither,
///   or if the service fails, the held amounts count as an estimate.
/// - **A caller that hangs up** ends the inner service. What it has used by then is not known, so this counts as an estimate too.
/// - **While the ledger does not answer**, the client repeats settlements in the background. If the process ends first, the units stay
///   held until an operator resolves them.
#[derive(Clone)]
pub struct ReserveLayer {
    client: Client,
    ask: Arc<Ask>,
    measure: Arc<Measure>,
}

impl ReserveLayer {
    /// Makes a layer. `ask` says what to reserve for a request; `None` lets it pass without a reservation.
    pub fn new(
        client: &Client,
        ask: impl Fn(&request::Parts) -> Option<Request> + Send + Sync + 'static,
    ) -> ReserveLayer {
        let used =
            |response: &response::Parts| response.extensions.get::<Used>().map(|Used(amounts)| *amounts);
        ReserveLayer { client: client.with_quotas(), ask: Arc::new(ask), measure: Arc::new(used) }
    }

    /// Sets a closure that reads the used amounts from the response, for example from a header. `None`: they are not known.
    #[must_use]
    pub fn settle_with(
        mut self,
        measure: impl Fn(&response::Parts) -> Option<Amounts> + Send + Sync + 'static,
    ) -> ReserveLayer {
        self.measure = Arc::new(measure);
        self
    }
}

impl fmt::Debug for ReserveLayer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReserveLayer").field("client", &self.client).finish_non_exhaustive()
    }
}

impl<S> Layer<S> for ReserveLayer {
    type Service = Reserving<S>;

    fn layer(&self, inner: S) -> Reserving<S> {
        Reserving { inner, layer: self.clone() }
    }
}

/// The service of a [`ReserveLayer`].
#[derive(Clone, Debug)]
pub struct Reserving<S> {
    inner: S,
    layer: ReserveLayer,
}

impl<S, B, R> Service<http::Request<B>> for Reserving<S>
where
    S: Service<http::Request<B>, Response = http::Response<R>> + Clone + Send + 'static,
    S::Future: Send,
    S::Error: Send,
    B: Send + 'static,
    R: From<String> + Send + 'static,
{
    type Response = http::Response<R>;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<http::Response<R>, S::Error>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<B>) -> Self::Future {
        // The polled service is ready, but its clone may not be.
        let next = self.inner.clone();
        let (mut inner, layer) = (std::mem::replace(&mut self.inner, next), self.layer.clone());
        Box::pin(async move {
            let (head, body) = request.into_parts();
            let Some(asked) = (layer.ask)(&head) else {
                return inner.call(http::Request::from_parts(head, body)).await;
            };
            let running = match Running::begin(&layer.client, asked).await {
                Ok(running) => running,
                Err(error) => return Ok(answer::refusal(&error, layer.client.ledger_ms())),
            };
            let response = inner.call(http::Request::from_parts(head, body)).await?;
            let (head, body) = response.into_parts();
            running.end((layer.measure)(&head)).await;
            Ok(http::Response::from_parts(head, body))
        })
    }
}

/// A request that runs. Dropping it settles its reservation in the background.
struct Running {
    client: Client,
    /// `None` once it is settled.
    reservation: Option<Reservation>,
    end: OperationEnd,
}

impl Running {
    async fn begin(client: &Client, asked: Request) -> Result<Running, CallError> {
        // Each run needs an operation of its own.
        let operation = ReservationId::from_parts(client.ledger_ms(), rand::random()).to_string();
        match client.reserve_started(asked, &operation).await.map_err(CallError::without_access) {
            Ok(reservation) if !reservation.is_new() => {
                // Whoever sent the first request ends its reservation.
                let first = reservation.detach().id;
                let why = format!(
                    "another request had the same idempotency key (reservation {first}); use a new key for a new request"
                );
                Err(CallError::Rejected(Failure::new(ErrorReason::Conflict, why)))
            }
            Ok(reservation) => Ok(Running {
                client: client.clone(),
                reservation: Some(reservation),
                end: OperationEnd::guessed(Amounts::NONE),
            }),
            Err(error) => {
                // The service does not run, so nothing may stay held.
                if let CallError::Unknown(unknown) = &error
                    && let Some(id) = unknown.id()
                {
                    client.end_later(id, operation.parse().ok());
                }
                Err(error)
            }
        }
    }

    /// Settles with what was used. `None`: this is not known.
    async fn end(mut self, used: Option<Amounts>) {
        if let Some(used) = used {
            self.end = OperationEnd::used(used);
        }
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

impl Drop for Running {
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
