//! The layer that settles at the end of a response's body.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body::{Body, Frame, SizeHint};
use tonic::codegen::http;
use tonic::server::NamedService;
use tower::{Layer, Service};

use super::ReserveLayer;
use crate::metering::RunningRequest;

/// A [`ReserveLayer`] that settles when the body of a response ends, fails or is dropped. From [`ReserveLayer::streaming`].
#[derive(Clone, Debug)]
pub struct StreamingLayer(pub(super) ReserveLayer);

impl<S> Layer<S> for StreamingLayer {
    type Service = ReservingStream<S>;

    fn layer(&self, inner: S) -> ReservingStream<S> {
        ReservingStream { inner, layer: self.0.clone() }
    }
}

/// The service of a [`StreamingLayer`].
#[derive(Clone, Debug)]
pub struct ReservingStream<S> {
    inner: S,
    layer: ReserveLayer,
}

impl<S: NamedService> NamedService for ReservingStream<S> {
    const NAME: &'static str = S::NAME;
}

impl<S, B, R> Service<http::Request<B>> for ReservingStream<S>
where
    S: Service<http::Request<B>, Response = http::Response<R>> + Clone + Send + 'static,
    S::Future: Send,
    B: Send + 'static,
    R: Body<Data = Bytes>,
{
    type Response = http::Response<Settling<R>>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Self::Response, S::Error>>;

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
                Err(refusal) => return Ok(refusal.map(Settling::from_text)),
            };
            let response = layer.handle_response(inner.call(request), running.as_mut()).await?;
            Ok(response.map(|body| Settling {
                body: Some(Box::pin(body)),
                running,
                settlement: None,
                last: None,
            }))
        })
    }
}

/// The body of a response of a [`StreamingLayer`]. Its last part waits for the settlement, so the caller's next request finds the
/// rest of the hold free.
pub struct Settling<B: Body> {
    /// `None` after its end. It is dropped before `running`, so that it can still use the meter then.
    body: Option<Pin<Box<B>>>,
    running: Option<RunningRequest>,
    settlement: Option<BoxFuture<'static, ()>>,
    /// What follows the settlement.
    last: Option<Result<Frame<Bytes>, B::Error>>,
}

impl<B: Body> Unpin for Settling<B> {}

impl<B: Body> Settling<B> {
    fn from_text(text: String) -> Self {
        let last = (!text.is_empty()).then(|| Ok(Frame::data(text.into())));
        Settling { body: None, running: None, settlement: None, last }
    }
}

impl<B: Body<Data = Bytes>> Body for Settling<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let this = self.get_mut();
        if let Some(body) = &mut this.body {
            let frame = ready!(body.as_mut().poll_frame(context));
            // hyper polls no further after trailers, an error, or a body that says that it has ended.
            if matches!(&frame, Some(Ok(frame)) if frame.is_data()) && !body.is_end_stream() {
                return Poll::Ready(frame);
            }
            let is_whole = !matches!(frame, Some(Err(_)));
            this.body = None;
            this.last = frame;
            this.settlement =
                this.running.take().map(|running| Box::pin(running.end_response(is_whole)) as _);
        }
        if let Some(settlement) = &mut this.settlement {
            ready!(settlement.as_mut().poll(context));
            this.settlement = None;
        }
        Poll::Ready(this.last.take())
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Body::is_end_stream) && self.settlement.is_none() && self.last.is_none()
    }

    fn size_hint(&self) -> SizeHint {
        let last = self.last.as_ref().and_then(|last| last.as_ref().ok()?.data_ref());
        self.body
            .as_ref()
            .map_or(SizeHint::with_exact(last.map_or(0, |data| data.len() as u64)), Body::size_hint)
    }
}

impl<B: Body> fmt::Debug for Settling<B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Settling").finish_non_exhaustive()
    }
}
