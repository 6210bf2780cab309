//! The result of a spawned task.

use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::FutureExt;
use tokio::sync::oneshot;

use crate::executor::Executor;

/// Why a task has no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum JoinError {
    /// The task has panicked. The other tasks go on, as on Tokio.
    #[error("the task has panicked")]
    Panic,
    /// The task's runtime was dropped.
    #[error("the task's runtime was dropped")]
    RuntimeGone,
}

/// Waits for a task. The task goes on if its handle is dropped.
#[derive(Debug)]
pub struct JoinHandle<T>(oneshot::Receiver<Result<T, JoinError>>);

impl<T> Future for JoinHandle<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.0.poll_unpin(context).map(|sent| sent.unwrap_or(Err(JoinError::RuntimeGone)))
    }
}

pub(crate) fn spawn<F>(future: F) -> JoinHandle<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    let (sender, receiver) = oneshot::channel();
    let task = AssertUnwindSafe(future).catch_unwind().map(|result| {
        // Sending fails only if nobody waits for the task.
        let _ = sender.send(result.map_err(|_| JoinError::Panic));
    });
    Executor::current().spawn(task.boxed());
    JoinHandle(receiver)
}
