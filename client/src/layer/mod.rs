//! A `tower` layer: reserves before the inner service runs, and settles after it.

pub(crate) mod answer;
mod free;
mod source;
mod streaming;

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use holdfast_proto::ledger::Amounts;
use tonic::codegen::http::{self, request, response};
use tower::{Layer, Service};

use self::free::FreeResponses;
use self::source::Source;
pub use self::streaming::{ReservingStream, Settling, StreamingLayer};
use crate::client::Client;
use crate::error::CallError;
use crate::metering::{MeterReader, RunningRequest, Terms};
use crate::reserve::request::Request;

/// The amounts that a request has used. A handler puts them into the extensions of its response, and [`ReserveLayer`] settles with
/// them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Used(pub Amounts);

/// What the layers before this one have reserved for a request, by tenant and route.
#[derive(Clone, Default)]
struct OuterReservations(Vec<((String, String), MeterReader)>);

type RequestFn = dyn Fn(&request::Parts) -> Option<Request> + Send + Sync;
type RefusalFn = dyn Fn(&CallError, &request::Parts) -> Option<http::Response<String>> + Send + Sync;
type UsageFn = dyn Fn(&response::Parts) -> Option<Amounts> + Send + Sync;

/// Reserves before the inner service runs, and settles when its response begins. For streams and for tonic, add
/// [`ReserveLayer::streaming`]. The [first page](crate) has whole programs.
///
/// - **The handler** finds a [`Meter`](crate::Meter) in the extensions of its request, which has the tier.
/// - **Usage** is what the handler tells the `Meter`, what the response has as [`Used`], or what the closure of
///   [`ReserveLayer::settle_with`] says. Without any of these, the held amounts count as an estimate, also if the caller hangs
///   up. But a failure of the service, or a status from 400, costs only one request. [`ReserveLayer::free`] changes that.
/// - **A request has one reservation** for a tenant and a route, also if it passes several layers. The outer one decides.
/// - **Work that goes on** after the response keeps the hold for as long as it has a `Meter`.
/// - **Responses** get the quota headers of the gateway, unless they have them.
/// - **Refused** requests get 429 with the headers and the `application/problem+json` of the gateway, and the inner service does
///   not run. While the ledger cannot decide, the status is 503. Callers of gRPC get `RESOURCE_EXHAUSTED` and `UNAVAILABLE`.
///   A wrong label value or model gets 400, and a model that the plan does not allow gets 403. Any other invalid reservation is
///   logged, and gets 500. [`ReserveLayer::refusal`] writes your own responses.
/// - **Read and check the body before this layer,** with a timeout. Otherwise a caller that sends no body keeps its hold for as long as
///   it likes, and a request that an extractor refuses pays its hold.
/// - **A repeated idempotency key** gets 409, and the inner service does not run. The first request with the key has been charged, and
///   nothing would be reserved for this one. After an attempt without effect, the key is free again.
#[derive(Clone)]
pub struct ReserveLayer {
    source: Source,
    make_request: Arc<RequestFn>,
    measure: Arc<UsageFn>,
    free: FreeResponses,
    write_refusal: Arc<RefusalFn>,
}

impl ReserveLayer {
    /// Makes a layer without a journal. `make_request` says what to reserve for a request; `None` lets it pass without a reservation.
    ///
    /// While the ledger does not answer, the client repeats settlements in the background. If the process ends first, the units stay
    /// held until the route's `settle_unknown_after`, or until an operator resolves them.
    pub fn new(
        client: &Client,
        make_request: impl Fn(&request::Parts) -> Option<Request> + Send + Sync + 'static,
    ) -> ReserveLayer {
        ReserveLayer::from_source(Source::Client(Arc::new(client.with_quotas())), Arc::new(make_request))
    }

    /// As [`ReserveLayer::new`], with the journal and the emergency shards of a [`Limiter`](crate::Limiter).
    #[cfg(feature = "admission")]
    pub fn with_limiter(
        limiter: &crate::Limiter,
        make_request: impl Fn(&request::Parts) -> Option<Request> + Send + Sync + 'static,
    ) -> ReserveLayer {
        ReserveLayer::from_source(Source::Limiter(limiter.clone()), Arc::new(make_request))
    }

    fn from_source(source: Source, make_request: Arc<RequestFn>) -> ReserveLayer {
        let used =
            |response: &response::Parts| response.extensions.get::<Used>().map(|Used(amounts)| *amounts);
        ReserveLayer {
            source,
            make_request,
            measure: Arc::new(used),
            free: FreeResponses::new(|status| status >= 400),
            write_refusal: Arc::new(|_, _| None),
        }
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

    /// Says which responses cost nothing unless the handler states a usage. By default, those with a status from 400.
    /// They still count as one request, so rates hold. Status 405 and gRPC's `UNIMPLEMENTED` are always free.
    ///
    /// An error or panic of the service counts as status 500, and a gRPC error before the first message as its usual HTTP
    /// status. A caller that hangs up before the response pays the held amounts.
    #[must_use]
    pub fn free(mut self, is_free: impl Fn(u16) -> bool + Send + Sync + 'static) -> ReserveLayer {
        self.free = FreeResponses::new(is_free);
        self
    }

    /// Sets a closure that writes the response to a refused request. `None`: the usual one. The response gets `Retry-After` and the quota
    /// headers, unless it has them.
    #[must_use]
    pub fn refusal(
        mut self,
        write: impl Fn(&CallError, &request::Parts) -> Option<http::Response<String>> + Send + Sync + 'static,
    ) -> ReserveLayer {
        self.write_refusal = Arc::new(write);
        self
    }

    /// Settles at the end of the response's body, not at its beginning. So a stream keeps its slot, and pays what it has used.
    pub fn streaming(self) -> StreamingLayer {
        StreamingLayer(self)
    }

    /// The request for the inner service and its reservation, or else the response that refuses it.
    async fn admit<B>(
        &self,
        request: http::Request<B>,
    ) -> Result<(http::Request<B>, Option<RunningRequest>), http::Response<String>> {
        let (mut head, body) = request.into_parts();
        let Some(to_reserve) = (self.make_request)(&head) else {
            head.extensions.get_or_insert_with(|| MeterReader::new(Terms::default(), None).new_meter());
            return Ok((http::Request::from_parts(head, body), None));
        };
        let payer = (to_reserve.tenant.clone(), to_reserve.route.clone());
        let OuterReservations(outer) = head.extensions.get_or_insert_default();
        if let Some(meter) =
            outer.iter().find(|(other, _)| *other == payer).map(|(_, reader)| reader.new_meter())
        {
            head.extensions.insert(meter);
            return Ok((http::Request::from_parts(head, body), None));
        }
        let running = self.source.admit(to_reserve).await.map_err(|error| self.refuse(&error, &head))?;
        head.extensions.get_or_insert_default::<OuterReservations>().0.push((payer, running.reader.clone()));
        head.extensions.insert(running.reader.new_meter());
        Ok((http::Request::from_parts(head, body), Some(running)))
    }

    fn refuse(&self, error: &CallError, request: &request::Parts) -> http::Response<String> {
        let usual = answer::make_refusal_response(error, &request.headers, self.source.ledger_ms());
        if usual.status() == http::StatusCode::INTERNAL_SERVER_ERROR {
            return usual;
        }
        let Some(mut own) = (self.write_refusal)(error, request) else { return usual };
        answer::add_usual_headers(own.headers_mut(), usual.headers());
        own
    }

    /// Waits for the inner service. Notes the usage that its response names, and adds the quota headers.
    async fn handle_response<R, E>(
        &self,
        response: impl Future<Output = Result<http::Response<R>, E>>,
        running: Option<&mut RunningRequest>,
    ) -> Result<http::Response<R>, E> {
        let Some(RunningRequest { reader, quota, .. }) = running else { return response.await };
        let response = self.free.watch_for_failure(response, reader).await?;
        let (mut head, body) = response.into_parts();
        if let Some(used) = (self.measure)(&head) {
            reader.set_usage(Some(used.into()));
        } else {
            self.free.note_response(&head, reader);
        }
        answer::add_quota(&mut head.headers, reader.terms().tier, quota, self.source.ledger_ms());
        Ok(http::Response::from_parts(head, body))
    }
}

impl fmt::Debug for ReserveLayer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReserveLayer").field("source", &self.source).finish_non_exhaustive()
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
        let mut inner = std::mem::replace(&mut self.inner, next);
        let layer = self.layer.clone();
        Box::pin(async move {
            let (request, mut running) = match layer.admit(request).await {
                Ok(admitted) => admitted,
                Err(refusal) => return Ok(refusal.map(R::from)),
            };
            let response = layer.handle_response(inner.call(request), running.as_mut()).await?;
            if let Some(running) = running {
                running.end_response(true).await;
            }
            Ok(response)
        })
    }
}
