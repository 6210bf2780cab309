//! The connections to one server.
//!
//! A connection runs in the task of its request. With hyper-util's pool, which has a task for each connection, a gateway takes 5 % more
//! CPU time in `holdfast bench --dev --http`.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::{Arc, Once, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper::header::{HOST, HeaderValue, PROXY_AUTHORIZATION};
use hyper::{Request, Response, Uri};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::coop::poll_proceed;
use tokio::time::Instant;

use crate::connector::Failure;
use crate::driven::InlineConnection;
use crate::proxy::is_https;
use crate::stream::is_unread;
use crate::{Connector, Pieces, Proxy, Trust, with_causes};

/// How often the pool closes connections that the server has closed, or that were idle for too long.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

/// A connection that was idle for longer gets no request. Many servers close it after 5 s. If a proxy or a load balancer takes a
/// request at that moment, nothing tells whether the server has got it.
const IDLE_MAX: Duration = Duration::from_secs(4);

/// The connections that no request uses.
#[derive(Default)]
struct IdleConnections {
    /// Each with the end of its last request. The one that was used last is at the end.
    connections: Mutex<Vec<(InlineConnection, Instant)>>,
    returned: Notify,
}

impl IdleConnections {
    fn take(&self) -> Option<InlineConnection> {
        self.connections
            .lock()
            .pop_if(|(_, since)| since.elapsed() < IDLE_MAX)
            .map(|(connection, _)| connection)
    }

    fn put(&self, connection: InlineConnection) {
        self.connections.lock().push((connection, Instant::now()));
        self.returned.notify_one();
    }
}

/// Sends HTTP/1.1 requests to one server, and keeps the connections for later requests. It uses the [`Proxy`] of the
/// environment.
pub struct Pool {
    server: Uri,
    host: Option<HeaderValue>,
    /// A proxy that reads the requests, as opposed to one that makes a tunnel.
    forwarder: Option<Proxy>,
    connector: Connector,
    idle: Arc<IdleConnections>,
    sweeper: Once,
}

/// Why a request has no answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SendError {
    /// The server has not got the request.
    NotSent(String),
    /// The connection broke. The server may have got the request.
    Lost(String),
}

/// The body of an answer. Dropping it before its end closes the connection.
pub struct PooledBody {
    /// Declared first, so that it is dropped before the connection returns to the pool.
    body: Incoming,
    lease: Lease,
    /// What [`PooledBody::peek`] has read.
    peeked: VecDeque<hyper::Result<Frame<Bytes>>>,
}

/// A connection that returns to the pool when it is dropped, if it can take another request.
struct Lease {
    connection: Option<InlineConnection>,
    idle: Arc<IdleConnections>,
}

impl Pool {
    /// Uses the scheme, host and port of `server`. A connection may take `connect` at most, with its TLS handshake.
    pub fn new(server: Uri, connect: Duration) -> Pool {
        Pool::trusting(server, connect, Trust::default())
    }

    /// As [`Pool::new`], with these certificate authorities.
    pub fn trusting(server: Uri, connect: Duration, trust: Trust) -> Pool {
        Pool {
            host: make_host_header(&server).parse().ok(),
            forwarder: if is_https(&server) { None } else { Proxy::of(&server).ok().flatten() },
            server,
            connector: Connector::new(connect, trust),
            idle: Arc::default(),
            sweeper: Once::new(),
        }
    }

    /// Connects directly, whatever proxy the environment names.
    #[must_use]
    pub fn without_proxy(mut self) -> Pool {
        self.forwarder = None;
        self.connector.uses_proxy = false;
        self
    }

    /// The header `Host` of its requests.
    pub fn host(&self) -> &str {
        self.host.as_ref().and_then(|host| host.to_str().ok()).unwrap_or_default()
    }

    /// Sends a request whose address has only a path and a query. Returns as soon as the head of the answer is there. A request is
    /// sent again only if the server has closed an idle connection without reading it.
    pub async fn send(&self, request: Request<Full<Bytes>>) -> Result<Response<PooledBody>, SendError> {
        self.send_pieces(request.map(|body| body.into_inner().unwrap_or_default().into())).await
    }

    /// As [`Pool::send`], with a body in pieces.
    pub async fn send_pieces(&self, request: Request<Pieces>) -> Result<Response<PooledBody>, SendError> {
        let mut request = request.map(Full::new);
        self.address_request(&mut request)?;
        let mut needs_new_connection = false;
        loop {
            let (mut connection, is_new) = match if needs_new_connection { None } else { self.idle.take() } {
                Some(connection) => (connection, false),
                None => Box::pin(self.next_connection(needs_new_connection)).await?,
            };

            // Only a request on a reused connection is ever retried, so only that needs a copy.
            let retry_copy = (!is_new).then(|| request.clone());
            let mut answer = pin!(connection.sender.try_send_request(request));
            let mut failure =
                match poll_fn(|task| connection.poll(task, |relay| answer.as_mut().poll(relay))).await {
                    Ok(answer) => {
                        let lease = Lease { connection: Some(connection), idle: Arc::clone(&self.idle) };
                        return Ok(answer.map(|body| PooledBody { body, lease, peeked: VecDeque::new() }));
                    }
                    Err(failure) => failure,
                };

            // The server may be closing its other idle connections too.
            needs_new_connection = is_unread(failure.error());
            // A retry is safe only if hyper never sent the request and gives it back, or if the server did not read it.
            if failure.take_message().is_none() && !needs_new_connection {
                return Err(SendError::Lost(with_causes(failure.error())));
            }
            request = retry_copy.ok_or_else(|| SendError::NotSent(with_causes(failure.error())))?;
        }
    }

    /// Sets the `Host` header. For a forwarding proxy, also makes the URI absolute and adds the proxy's credentials.
    fn address_request(&self, request: &mut Request<Full<Pieces>>) -> Result<(), SendError> {
        if let Some(host) = &self.host {
            request.headers_mut().insert(HOST, host.clone());
        }
        if let Some(proxy) = &self.forwarder {
            let absolute_uri =
                format!("http://{}{}", make_host_header(&self.server), request.uri()).parse::<Uri>();
            *request.uri_mut() = absolute_uri.map_err(|error| SendError::NotSent(error.to_string()))?;
            request
                .headers_mut()
                .extend(proxy.authorization().map(|value| (PROXY_AUTHORIZATION, value.clone())));
        }
        Ok(())
    }

    /// Opens a new connection, and returns it with `true`. Unless `needs_new` is set, a connection that becomes idle
    /// sooner is returned instead, with `false`. The new one then goes into the pool.
    async fn next_connection(&self, needs_new: bool) -> Result<(InlineConnection, bool), SendError> {
        self.sweeper.call_once(|| drop(tokio::spawn(sweep(Arc::downgrade(&self.idle)))));
        let mut connecting = Box::pin(connect(self.connector.clone(), self.server.clone()));
        loop {
            tokio::select! {
                new = &mut connecting => return new.map(|new| (new, true)).map_err(|error| SendError::NotSent(with_causes(&*error))),
                () = self.idle.returned.notified(), if !needs_new => {}
            }
            if let Some(connection) = self.idle.take() {
                let idle = Arc::clone(&self.idle);
                tokio::spawn(async move { connecting.await.map(|new| idle.put(new)) });
                return Ok((connection, false));
            }
        }
    }
}

async fn connect(connector: Connector, server: Uri) -> Result<InlineConnection, Failure> {
    Ok(InlineConnection::new(connector.connect(server).await?).await?)
}

/// The value of the header `Host`. It leaves out the usual port of the scheme.
fn make_host_header(server: &Uri) -> String {
    let host = server.host().unwrap_or_default();
    let usual = if server.scheme_str() == Some("https") { 443 } else { 80 };
    server
        .port_u16()
        .filter(|port| *port != usual)
        .map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"))
}

/// Runs until the pool is gone.
async fn sweep(idle: Weak<IdleConnections>) {
    loop {
        tokio::time::sleep(SWEEP_INTERVAL).await;
        let Some(idle) = idle.upgrade() else { return };
        let is_over = |(connection, since): &mut (InlineConnection, Instant)| {
            since.elapsed() >= IDLE_MAX || !connection.is_usable()
        };
        let over: Vec<_> = idle.connections.lock().extract_if(.., is_over).collect();
        for (connection, _) in over {
            connection.close();
        }
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if let Some(connection) = self.connection.take_if(InlineConnection::is_usable) {
            self.idle.put(connection);
        }
    }
}

impl PooledBody {
    /// The next bytes that this function has not returned yet. The body still yields them. `None` at the end, and after an error,
    /// which the body yields too. Dropping the future loses nothing.
    pub async fn peek(&mut self) -> Option<Bytes> {
        let frame = poll_fn(|task| self.poll_new(task)).await?;
        let bytes = frame.as_ref().ok().and_then(Frame::data_ref).cloned();
        self.peeked.push_back(frame);
        bytes
    }

    fn poll_new(&mut self, task: &mut Context<'_>) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let PooledBody { body, lease, .. } = self;
        let Some(connection) = &mut lease.connection else { return Poll::Ready(None) };
        // Lets other tasks run, also if the server never pauses.
        let budget = ready!(poll_proceed(task));
        let frame = ready!(connection.poll(task, |relay| Pin::new(&mut *body).poll_frame(relay)));
        budget.made_progress();
        Poll::Ready(frame)
    }
}

impl Body for PooledBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let this = self.get_mut();
        match this.peeked.pop_front() {
            Some(frame) => Poll::Ready(Some(frame)),
            None => this.poll_new(task),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.peeked.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        if self.peeked.is_empty() { self.body.size_hint() } else { SizeHint::new() }
    }
}

#[cfg(test)]
#[path = "pool_tests.rs"]
mod tests;
