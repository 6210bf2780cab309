//! A time limit for steps that usually do not wait.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use tokio::time::error::Elapsed;

/// As [`tokio::time::timeout`], but makes its timer only if the step has to wait.
pub(crate) async fn lazy_timeout<F: Future>(limit: Duration, step: F) -> Result<F::Output, Elapsed> {
    let mut step = pin!(step);
    if let Poll::Ready(done) = poll_fn(|context| Poll::Ready(step.as_mut().poll(context))).await {
        return Ok(done);
    }
    Box::pin(tokio::time::timeout(limit, step)).await
}
