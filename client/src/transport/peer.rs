//! One member: a queue of commands to its batched stream, which is opened when it is first needed.

use std::sync::{Arc, Mutex};

use holdfast_erased::Erased;
use holdfast_proto::{ErrorReason, Failure};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::limits::QUEUE_COMMANDS_MAX;
use crate::transport::dial::{Dialer, lock};
use crate::transport::link::{Link, Submission};

/// One member. The stream's task does not hold the peer, so the task ends when the last client is gone.
#[derive(Debug)]
pub(crate) struct Peer {
    dial: Erased<Arc<Dialer>>,
    link: Erased<Mutex<Option<RunningLink>>>,
}

#[derive(Debug)]
struct RunningLink {
    queue: mpsc::Sender<Submission>,
    task: JoinHandle<()>,
}

impl Peer {
    pub(crate) fn new(dial: Dialer) -> Arc<Self> {
        Arc::new(Peer { dial: Erased::new(Arc::new(dial)), link: Erased::new(Mutex::new(None)) })
    }

    pub(crate) fn address(&self) -> &str {
        self.dial.address()
    }

    pub(crate) fn dial(&self) -> &Arc<Dialer> {
        &self.dial
    }

    /// Queues a command for the stream. Opens a stream if there is none.
    pub(crate) fn submit(&self, submission: Submission) -> Result<(), Failure> {
        let mut link = lock(&self.link);
        let mut submission = submission;
        if let Some(running) = link.as_ref() {
            match running.queue.try_send(submission) {
                Ok(()) => return Ok(()),
                Err(mpsc::error::TrySendError::Full(_)) => {
                    return Err(Failure::overloaded("client_queue"));
                }
                // The stream was lost, and its task has ended all its commands.
                Err(mpsc::error::TrySendError::Closed(back)) => submission = back,
            }
        }
        let (queue, commands) = mpsc::channel(QUEUE_COMMANDS_MAX);
        let task = tokio::spawn(Link::new(Arc::clone(&self.dial), commands).run());
        let sent = queue.try_send(submission);
        *link = Some(RunningLink { queue, task });
        sent.map_err(|_| Failure::overloaded("client_queue"))
    }

    /// Closes the queue and waits until all queued commands have ended.
    pub(crate) async fn close(&self) {
        let running = lock(&self.link).take();
        if let Some(RunningLink { queue, task }) = running {
            drop(queue);
            if let Err(error) = task.await {
                tracing::warn!(member = %self.address(), %error, "the task of a batched stream failed");
            }
        }
        self.dial.forget_channel();
    }
}

/// The failure of calls on a closed client.
pub(crate) fn client_closed_failure() -> Failure {
    Failure::new(ErrorReason::ShuttingDown, "this client was closed; make a new client for further calls")
}
