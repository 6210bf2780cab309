//! A connection that runs in the task of its request.
//!
//! hyper splits a connection into a sender and a future that reads and writes. If that future has a task of its own, the two tasks wake
//! each other for each request and for each chunk of an answer. Here one task polls both.

use std::pin::Pin;
use std::task::{Context, Poll};

use holdfast_wake_relay::WakeRelay;
use http_body_util::Full;
use hyper::client::conn::http1::{self, SendRequest};
use hyper::rt::{Read, Write};
use tokio::task::coop::unconstrained;

use crate::Pieces;

/// Both halves of a connection. Dropping it closes the connection.
pub(crate) struct InlineConnection {
    pub(crate) sender: SendRequest<Full<Pieces>>,
    /// `None` once the connection has ended. hyper reports its error to the request or to the body.
    io: Option<Pin<Box<dyn Future<Output = hyper::Result<()>> + Send + Sync>>>,
    relay: WakeRelay,
}

impl InlineConnection {
    pub(crate) async fn new(
        stream: impl Read + Write + Send + Sync + Unpin + 'static,
    ) -> hyper::Result<InlineConnection> {
        let (sender, io) = http1::handshake(stream).await?;
        // A task that has used up its budget must still see that the server has closed the connection, before it sends a request.
        let io = Box::pin(unconstrained(io));
        Ok(InlineConnection { sender, io: Some(io), relay: WakeRelay::default() })
    }

    /// Whether the connection is open and can take another request.
    pub(crate) fn is_usable(&mut self) -> bool {
        self.io.take_if(|io| io.as_mut().poll(&mut self.relay.begin_round()).is_ready());
        self.sender.is_ready()
    }

    /// Closes an idle connection in an orderly way, as far as that needs no waiting.
    pub(crate) fn close(self) {
        drop(self.sender);
        if let Some(mut io) = self.io {
            let _ = io.as_mut().poll(&mut self.relay.begin_round());
        }
    }

    /// Whether something has arrived since the last poll.
    #[cfg(test)]
    pub(crate) fn is_woken(&self) -> bool {
        self.relay.is_woken()
    }

    /// Runs the connection until `wanted` is ready: the head of an answer, or a part of its body.
    pub(crate) fn poll<T>(
        &mut self,
        task: &Context<'_>,
        mut wanted: impl FnMut(&mut Context<'_>) -> Poll<T>,
    ) -> Poll<T> {
        self.relay.poll(task, |context| {
            self.io.take_if(|io| io.as_mut().poll(context).is_ready());
            wanted(context)
        })
    }
}
