//! The HTTP port: serves a bounded number of connections, until they end or the gateway stops.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::http::header::CONNECTION;
use axum::http::{Extensions, HeaderValue};
use holdfast_ceiling::{Seat, Seats};
use holdfast_tls::{Acceptor, Connection, Incoming};
use hyper::Request;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use hyper_util::server::graceful::GracefulShutdown;
use tokio::net::TcpListener;
use tokio::time::timeout;

use crate::answer::ErrorAnswer;
use crate::api::Paths;
use crate::config::Requests;
use crate::http::connection::{AnswerBody, Phases, Stream};
use crate::identity::Caller;
use crate::limits::{HANDSHAKES_MAX, SEAT_PAUSE};

/// The HTTP port.
pub(crate) struct Listener {
    pub(crate) bounds: Requests,
    pub(crate) acceptor: Acceptor,
    pub(crate) paths: Arc<Paths>,
    pub(crate) seats: Seats,
}

/// The connection of a request. Handlers find it in the extensions.
struct Seated {
    seat: Seat,
    /// Whether the connection ends after its answer.
    is_refused: AtomicBool,
}

/// Counts the connection of a request for its caller, until a request of another caller comes on it. A load balancer sends
/// requests of all tenants on the same connections.
///
/// # Errors
/// The tenant has its share of the connections. This one ends after the answer.
pub(crate) fn seat(request: &mut Extensions, caller: &Caller) -> Result<(), ErrorAnswer> {
    // The request may outlive its connection, and must not keep the seat.
    let Some(seated) = request.remove::<Arc<Seated>>() else { return Ok(()) };
    seated.seat.name(caller.tenant()).map_err(|full| {
        seated.is_refused.store(true, Ordering::Relaxed);
        ErrorAnswer::gateway_busy(full)
    })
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
        let lost = seat.lost();
        let seated = Arc::new(Seated { seat, is_refused: AtomicBool::new(false) });
        let peer = stream.peer().cloned();
        let (phases, paths) = (Phases::new(), Arc::clone(&self.paths));
        let arrival = Duration::from_millis(self.bounds.arrival_ms);
        let overdue = phases.clone().overdue(arrival, Duration::from_millis(self.bounds.idle_ms));
        let stream = Stream::new(stream, phases.clone());
        let service = service_fn(move |mut request: Request<hyper::body::Incoming>| {
            if let Some(peer) = &peer {
                request.extensions_mut().insert(peer.clone());
            }
            request.extensions_mut().insert(Arc::clone(&seated));
            let (answering, seated) = (phases.answering(), Arc::clone(&seated));
            let answer = paths.answer(request.map(Body::new));
            async move {
                let mut answer = answer.await;
                if seated.is_refused.load(Ordering::Relaxed) {
                    answer.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
                }
                Ok::<_, Infallible>(answer.map(|body| AnswerBody { body, _answering: answering }))
            }
        });
        let most = usize::try_from(self.bounds.header_bytes_max).unwrap_or(usize::MAX);
        let connection = hyper::server::conn::http1::Builder::new()
            // `overdue` limits the time.
            .header_read_timeout(None::<Duration>)
            // This buffer holds the headers. hyper requires at least 8 192 bytes.
            .max_buf_size(most.max(8_192))
            .serve_connection(TokioIo::new(stream), service);
        let connection = connections.watch(connection);
        tokio::spawn(async move {
            tokio::select! {
                biased;
                // Errors of a connection are ignored: the request that it carried is settled elsewhere.
                _ = connection => {}
                () = overdue => {}
                () = lost => {}
            }
        });
    }
}
