//! Discards the rest of a body after an early answer, such as 401 or 413.
//!
//! Otherwise hyper would close the connection. A caller that is still sending then gets a broken pipe, and never reads the answer.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use tokio::time::timeout;

use super::connection::Phases;
use crate::limits::DISCARD_PAUSE_MAX;

/// The body of a request.
pub(super) struct RequestBody {
    /// `None`: it has ended.
    body: Option<Incoming>,
    /// False while the caller waits for "100 Continue", which hyper sends at the first read.
    is_being_sent: bool,
    phases: Phases,
}

impl RequestBody {
    pub(super) fn new(body: Incoming, waits_for_continue: bool, phases: Phases) -> Self {
        RequestBody { body: Some(body), is_being_sent: !waits_for_continue, phases }
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        self.is_being_sent = true;
        let Some(body) = &mut self.body else { return Poll::Ready(None) };
        let frame = Pin::new(body).poll_frame(context);
        if matches!(frame, Poll::Ready(None | Some(Err(_)))) {
            self.body = None;
        }
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map_or_else(|| SizeHint::with_exact(0), Body::size_hint)
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        if self.is_being_sent
            && let Some(body) = self.body.take_if(|body| !body.is_end_stream())
        {
            tokio::spawn(discard(body, self.phases.clone()));
        }
    }
}

/// Ends with the connection at the latest. That counts these bytes as an arriving request, and so limits their time.
async fn discard(mut body: Incoming, phases: Phases) {
    loop {
        match timeout(DISCARD_PAUSE_MAX, body.frame()).await {
            Ok(Some(Ok(_))) => {}
            Ok(None) => return phases.end_arrival(),
            Ok(Some(Err(_))) | Err(_) => return,
        }
    }
}
