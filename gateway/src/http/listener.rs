//! Accepts and serves HTTP connections until the gateway stops. Each connection takes a seat, and the number of seats
//! is limited.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::http::HeaderValue;
use axum::http::header::{CONNECTION, EXPECT};
use holdfast_ceiling::{Seat, Seats};
use holdfast_tls::{Acceptor, Connection, Incoming};
use holdfast_wake_relay::relay_wakes;
use hyper::Request;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use hyper_util::server::graceful::GracefulShutdown;
use tokio::net::TcpListener;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tracing::{Instrument, Span};

use super::Paths;
use super::connection::{AnswerBody, Phases, Stream};
use super::request_body::RequestBody;
use crate::answer::{RecentErrors, RequestNotes, request_id};
use crate::config::Requests;
use crate::identity::{ConnectionSeat, site};
use crate::limits::{HANDSHAKES_MAX, SEAT_PAUSE};
use crate::spans;

/// The HTTP port.
pub(crate) struct Listener {
    pub(crate) settings: Requests,
    pub(crate) acceptor: Acceptor,
    pub(crate) tls_mode: holdfast_tls::Mode,
    pub(crate) paths: Arc<Paths>,
    pub(crate) recent_errors: Arc<RecentErrors>,
    pub(crate) seats: Seats,
    /// Cancelled when the gateway will stop soon. Then callers must not keep their connections.
    pub(crate) leaving: CancellationToken,
}

impl Listener {
    /// Accepts connections until `shutdown` completes. Returns the connections that are still open.
    pub(crate) async fn serve(
        self,
        listener: TcpListener,
        shutdown: impl Future<Output = ()>,
    ) -> GracefulShutdown {
        let connections = GracefulShutdown::new();
        let mut incoming = Incoming::new(listener, self.acceptor.clone(), HANDSHAKES_MAX);
        let mut shutdown = std::pin::pin!(shutdown);
        loop {
            let accepted = async { (incoming.next().await, self.free_seat().await) };
            let (connection, seat) = tokio::select! {
                biased;
                () = &mut shutdown => return connections,
                accepted = accepted => accepted,
            };
            self.spawn(connection, &connections, seat);
        }
    }

    async fn free_seat(&self) -> Seat {
        loop {
            if let Some(seat) = self.seats.take(Instant::now()) {
                return seat;
            }
            let _ = timeout(SEAT_PAUSE, self.seats.ceiling().room_for(1)).await;
        }
    }

    fn spawn(&self, stream: Connection, connections: &GracefulShutdown, seat: Seat) {
        let seat_lost = seat.lost();
        let connection_seat = Arc::new(ConnectionSeat::new(seat));
        let peer = stream.peer().cloned();
        let has_optional_tls = self.tls_mode == holdfast_tls::Mode::Optional && stream.as_plain().is_none();
        let phases = Phases::new();
        let paths = Arc::clone(&self.paths);
        let recent_errors = Arc::clone(&self.recent_errors);

        // Set the timeouts of the connection.
        let arrival_timeout = Duration::from_millis(self.settings.arrival_ms);
        // A forwarded stream ends by itself after `unread_ms`. The connection waits twice as long, so that the caller
        // can still read the error.
        let unread_timeout = Duration::from_millis(self.settings.unread_ms.saturating_mul(2));
        let overdue = phases.clone().wait_until_overdue(
            arrival_timeout,
            Duration::from_millis(self.settings.idle_ms),
            unread_timeout,
        );
        let stream = Stream::new(stream, phases.clone());

        // A token of its own, so that connections do not share a lock.
        let leaving = Arc::new(self.leaving.child_token());

        // The service handles each request of the connection.
        let service = service_fn(move |mut request: Request<hyper::body::Incoming>| {
            if let Some(peer) = &peer {
                request.extensions_mut().insert(peer.clone());
            }
            if has_optional_tls {
                site::mark_as_secure(request.headers_mut());
            }
            request.extensions_mut().insert(Arc::clone(&connection_seat));
            let answering = phases.begin_answer();
            let connection_seat = Arc::clone(&connection_seat);
            let span = match request.uri().path() {
                "/livez" | "/readyz" | "/metrics" => Span::none(),
                path => spans::request(request.method().as_str(), path, request.headers()),
            };
            let method = request.method().clone();
            let uri = request.uri().clone();
            let recent_errors = Arc::clone(&recent_errors);
            let waits_for_continue = request.headers().contains_key(EXPECT);
            let request = request.map(|body| RequestBody::new(body, waits_for_continue, phases.clone()));
            let answer = paths.answer(request.map(Body::new));
            let leaving = Arc::clone(&leaving);
            async move {
                let (mut answer, notes) = RequestNotes::collect(answer).await;
                request_id::add(&mut answer);
                recent_errors.keep(&method, &uri, &answer, notes);
                if connection_seat.is_refused() || leaving.is_cancelled() {
                    answer.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
                }
                Ok::<_, !>(answer.map(|body| AnswerBody { body, _answering: answering }))
            }
            .instrument(span)
        });

        // Serve the connection in a task, until it ends, is overdue, or loses its seat.
        let header_limit = usize::try_from(self.settings.header_bytes_max).unwrap_or(usize::MAX);
        let connection = hyper::server::conn::http1::Builder::new()
            // `overdue` limits the time.
            .header_read_timeout(None::<Duration>)
            .max_header_size(header_limit)
            // This buffer holds the headers. hyper requires at least 8 192 bytes.
            .max_buf_size(header_limit.max(8_192))
            .serve_connection(TokioIo::new(stream), service);
        let connection = relay_wakes(Box::pin(connections.watch(connection)));
        tokio::spawn(async move {
            tokio::select! {
                biased;
                // Errors of a connection are ignored: the request that it carried is settled elsewhere.
                _ = connection => {}
                () = overdue => {}
                () = seat_lost => {}
            }
        });
    }
}
