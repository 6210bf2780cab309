//! The connections to one server.
//!
//! A connection runs in the task of its request. With hyper-util's pool, which has a task for each connection, a gateway takes 5 % more
//! CPU time in `holdfast bench --dev --http`.

use std::error::Error;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::{Arc, Once, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper::header::{HOST, HeaderValue};
use hyper::{Request, Response, Uri};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::coop::poll_proceed;
use tower::Service;

use crate::driven::Driven;
use crate::{Connector, with_causes};

/// How often the pool closes connections that the server has closed, or that were idle for too long.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

/// Sweeps after which an idle connection is closed: 90 s.
const IDLE_SWEEPS_MAX: u32 = 18;

/// The connections that no request uses.
#[derive(Default)]
struct Idle {
    /// Each with the number of sweeps since its last request. The one that was used last is at the end.
    connections: Mutex<Vec<(Driven, u32)>>,
    returned: Notify,
}

impl Idle {
    fn take(&self) -> Option<Driven> {
        self.connections.lock().pop().map(|(connection, _)| connection)
    }

    fn put(&self, connection: Driven) {
        self.connections.lock().push((connection, 0));
        self.returned.notify_one();
    }
}

/// Sends HTTP/1.1 requests to one server, and keeps the connections for later requests. It checks certificates as
/// [`client`](crate::client) does.
pub struct Pool {
    server: Uri,
    host: Option<HeaderValue>,
    connector: Connector,
    idle: Arc<Idle>,
    sweeper: Once,
}

/// Why a request has no answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SendError {
    /// The server has certainly got nothing.
    NotSent(String),
    /// The connection broke. The server may have got the request.
    Lost(String),
}

/// The body of an answer. Dropping it before its end closes the connection.
pub struct PooledBody {
    /// Declared first, so that it is dropped before the connection returns to the pool.
    body: Incoming,
    lease: Lease,
}

/// A connection that returns to the pool when it is dropped, if it can take another request.
struct Lease {
    connection: Option<Driven>,
    idle: Arc<Idle>,
}

impl Pool {
    /// Uses the scheme, host and port of `server`. A connection may take `connect` at most, with its TLS handshake.
    pub fn new(server: Uri, connect: Duration) -> Pool {
        let host = host_of(&server).parse().ok();
        Pool { server, host, connector: Connector::new(connect), idle: Arc::default(), sweeper: Once::new() }
    }

    /// Sends a request whose address has only a path and a query. Returns as soon as the head of the answer is there. A request is
    /// never sent twice.
    pub async fn send(&self, mut request: Request<Full<Bytes>>) -> Result<Response<PooledBody>, SendError> {
        if let Some(host) = &self.host {
            request.headers_mut().insert(HOST, host.clone());
        }
        loop {
            let (mut connection, is_new) = match self.idle.take() {
                Some(connection) => (connection, false),
                None => Box::pin(self.next_connection()).await?,
            };
            let mut answer = pin!(connection.sender.try_send_request(request));
            let mut failure =
                match poll_fn(|task| connection.poll(task, |relay| answer.as_mut().poll(relay))).await {
                    Ok(answer) => {
                        let lease = Lease { connection: Some(connection), idle: Arc::clone(&self.idle) };
                        return Ok(answer.map(|body| PooledBody { body, lease }));
                    }
                    Err(failure) => failure,
                };
            request = match failure.take_message() {
                // The server has closed the connection while it was idle.
                Some(unsent) if !is_new => unsent,
                Some(_) => return Err(SendError::NotSent(with_causes(failure.error()))),
                None => return Err(SendError::Lost(with_causes(failure.error()))),
            };
        }
    }

    /// A new connection (true), or one that another request returns sooner. In that case, the new one goes into the pool.
    async fn next_connection(&self) -> Result<(Driven, bool), SendError> {
        self.sweeper.call_once(|| drop(tokio::spawn(sweep(Arc::downgrade(&self.idle)))));
        let mut connecting = Box::pin(connect(self.connector.clone(), self.server.clone()));
        loop {
            tokio::select! {
                new = &mut connecting => return new.map(|new| (new, true)).map_err(|error| SendError::NotSent(with_causes(&*error))),
                () = self.idle.returned.notified() => {}
            }
            if let Some(connection) = self.idle.take() {
                let idle = Arc::clone(&self.idle);
                tokio::spawn(async move { connecting.await.map(|new| idle.put(new)) });
                return Ok((connection, false));
            }
        }
    }
}

async fn connect(mut connector: Connector, server: Uri) -> Result<Driven, Box<dyn Error + Send + Sync>> {
    poll_fn(|task| connector.poll_ready(task)).await?;
    let stream = connector.call(server).await?;
    Ok(Driven::new(stream).await?)
}

/// The value of the header `Host`. It leaves out the usual port of the scheme.
fn host_of(server: &Uri) -> String {
    let (host, usual) =
        (server.host().unwrap_or_default(), if server.scheme_str() == Some("https") { 443 } else { 80 });
    server
        .port_u16()
        .filter(|port| *port != usual)
        .map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"))
}

/// Runs until the pool is gone.
async fn sweep(idle: Weak<Idle>) {
    loop {
        tokio::time::sleep(SWEEP_INTERVAL).await;
        let Some(idle) = idle.upgrade() else { return };
        let is_over = |(connection, sweeps): &mut (Driven, u32)| {
            *sweeps += 1;
            *sweeps >= IDLE_SWEEPS_MAX || !connection.is_usable()
        };
        let over: Vec<_> = idle.connections.lock().extract_if(.., is_over).collect();
        over.into_iter().for_each(|(connection, _)| connection.close());
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if let Some(connection) = self.connection.take_if(Driven::is_usable) {
            self.idle.put(connection);
        }
    }
}

impl Body for PooledBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let PooledBody { body, lease } = self.get_mut();
        let Some(connection) = &mut lease.connection else { return Poll::Ready(None) };
        // Lets other tasks run, also if the server never pauses.
        let budget = ready!(poll_proceed(task));
        let frame = ready!(connection.poll(task, |relay| Pin::new(&mut *body).poll_frame(relay)));
        budget.made_progress();
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
#[path = "pool_tests.rs"]
mod tests;
