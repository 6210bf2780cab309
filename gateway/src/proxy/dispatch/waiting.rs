//! Lets a forwarded request wait, for example in the line of a limit that has no room. Each wait ends early if the
//! caller disconnects or the gateway stops.

use std::sync::Arc;
use std::time::Instant;

use futures_util::future::OptionFuture;
use tracing::Span;

use super::Dispatch;
use crate::answer::ErrorAnswer;
use crate::metrics::Metrics;
use crate::proxy::admit::waiting::Pause;
use crate::proxy::relay::reply::Caller;
use crate::spans;

/// The time in one line, for the metrics and a span.
pub(super) struct LineWait {
    metrics: Arc<Metrics>,
    began: Instant,
    _span: Span,
}

impl Drop for LineWait {
    fn drop(&mut self) {
        self.metrics.wait_seconds.observe(self.began.elapsed().as_secs_f64());
    }
}

impl Dispatch {
    /// Waits until it is time to ask the ledger again. `None` if the request has ended meanwhile. `caller` is absent
    /// while the request has no task of its own; a disconnect then drops this future.
    pub(super) async fn pause(
        &mut self,
        pause: Pause,
        wait: &mut Option<LineWait>,
        caller: Option<&mut Caller>,
    ) -> Option<()> {
        wait.get_or_insert_with(|| LineWait {
            metrics: Arc::clone(&self.services.metrics),
            began: Instant::now(),
            _span: spans::wait_for_limit(pause.rejection.as_ref().map(|no| no.limit.as_str())),
        });
        tokio::select! {
            biased;
            Some(()) = OptionFuture::from(caller.map(Caller::closed)) => {}
            () = self.services.draining.cancelled() => self.error.add_busy(true, ErrorAnswer::stopping()),
            () = tokio::time::sleep(pause.length) => return Some(()),
        }
        self.routed.candidates.clear();
        None
    }

    /// Waits for an event. If the caller hangs up or the gateway stops first, no further candidate is tried.
    pub(super) async fn wait<T>(&mut self, event: impl Future<Output = T>, caller: &mut Caller) -> Option<T> {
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
