//! Lets a forwarded request wait, for example in the line of a limit that has no room. Each wait ends early if the
//! caller disconnects or the gateway stops.

use std::sync::Arc;
use std::time::Instant;

use futures_util::future::OptionFuture;
use holdfast_client::admission::engine::Refusal;
use holdfast_client::{Rejection, SentLabels};
use holdfast_proto::ledger::command::Request;
use tracing::Span;

use super::Dispatch;
use crate::answer::ErrorAnswer;
use crate::proxy::admit::waiting::Pause;
use crate::proxy::relay::reply::ResponseSender;
use crate::proxy::services::Services;
use crate::spans;

/// The time in one line, for the metrics and a span. If it is dropped before [`LineWait::end`], the request has left
/// the line without an answer. That counts as a refusal by its limit, or no report would show it.
pub(super) struct LineWait {
    services: Arc<Services>,
    began: Instant,
    request: Request,
    labels: SentLabels,
    rejection: Option<Rejection>,
    _span: Span,
}

impl LineWait {
    /// The request is admitted, or refused for good.
    pub(super) fn end(wait: Option<Box<LineWait>>) {
        if let Some(mut wait) = wait {
            wait.rejection = None;
        }
    }
}

impl Drop for LineWait {
    fn drop(&mut self) {
        self.services.metrics.wait_seconds.observe(self.began.elapsed().as_secs_f64());
        if let Some(rejection) = &self.rejection {
            self.services.admission.count_refusal(
                &Refusal::Limit(rejection.into()),
                &self.request,
                &self.labels,
            );
        }
    }
}

impl Dispatch {
    /// Waits until it is time to ask the ledger again. `None` if the request has ended meanwhile. `caller` is absent
    /// while the request has no task of its own; a disconnect then drops this future.
    pub(super) async fn pause(
        &mut self,
        pause: Pause,
        wait: &mut Option<Box<LineWait>>,
        caller: Option<&mut ResponseSender>,
    ) -> Option<()> {
        let wait = wait.get_or_insert_with(|| {
            Box::new(LineWait {
                services: Arc::clone(&self.services),
                began: Instant::now(),
                request: self.routed.incoming.request.clone(),
                labels: self.routed.incoming.labels.clone(),
                rejection: None,
                _span: spans::wait_for_limit(pause.rejection.as_ref().map(|no| no.limit.as_str())),
            })
        });
        wait.rejection = pause.rejection.or(wait.rejection.take()).filter(|_| self.payer.is_none());
        tokio::select! {
            biased;
            Some(()) = OptionFuture::from(caller.map(ResponseSender::closed)) => {}
            () = self.services.draining.cancelled() => self.error.add_busy(true, ErrorAnswer::stopping()),
            () = tokio::time::sleep(pause.length) => return Some(()),
        }
        self.routed.candidates.clear();
        None
    }

    /// Waits for an event. If the caller hangs up or the gateway stops first, no further candidate is tried.
    pub(super) async fn wait<T>(
        &mut self,
        event: impl Future<Output = T>,
        caller: &mut ResponseSender,
    ) -> Option<T> {
        let _span = spans::wait();
        tokio::select! {
            biased;
            () = caller.closed() => {}
            () = self.services.cut.cancelled() => self.error.add_busy(true, ErrorAnswer::stopping()),
            result = event => return Some(result),
        }
        self.routed.candidates.clear();
        None
    }
}
