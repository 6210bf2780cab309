//! The HTTP port: serves a bounded number of connections, until they end or the gateway stops.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use holdfast_tls::{Acceptor, Connection, Incoming};
use hyper::Request;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use hyper_util::server::graceful::GracefulShutdown;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;

use crate::api::Paths;
use crate::config::Requests;
use crate::connection::{AnswerBody, Phases, Stream};
use crate::limits::HANDSHAKES_MAX;

/// The HTTP port.
pub(crate) struct Door {
    pub(crate) bounds: Requests,
    pub(crate) acceptor: Acceptor,
    pub(crate) paths: Arc<Paths>,
}

impl Door {
    /// Accepts connections until `shutdown` completes. Returns the connections that are still open.
    pub(crate) async fn serve(
        self,
        listener: TcpListener,
        shutdown: impl Future<Output = ()>,
    ) -> GracefulShutdown {
        let connections = GracefulShutdown::new();
        let places = Arc::new(Semaphore::new(self.bounds.connections_max as usize));
        let mut incoming = Incoming::new(listener, self.acceptor.clone(), HANDSHAKES_MAX);
        let mut shutdown = std::pin::pin!(shutdown);
        loop {
            let accepted = async {
                // The semaphore is never closed.
                let place = Arc::clone(&places).acquire_owned().await.ok();
                (incoming.next().await, place)
            };
            let (connection, place) = tokio::select! {
                biased;
                () = &mut shutdown => return connections,
                accepted = accepted => accepted,
            };
            self.spawn(connection, &connections, place);
        }
    }

    fn spawn(&self, stream: Connection, connections: &GracefulShutdown, place: impl Send + 'static) {
        let peer = stream.peer().cloned();
        let (phases, paths) = (Phases::new(), Arc::clone(&self.paths));
        let arrival = Duration::from_millis(self.bounds.arrival_ms);
        let overdue = phases.clone().overdue(arrival, Duration::from_millis(self.bounds.idle_ms));
        let stream = Stream::new(stream, phases.clone());
        let service = service_fn(move |mut request: Request<hyper::body::Incoming>| {
            if let Some(peer) = &peer {
                request.extensions_mut().insert(peer.clone());
            }
            let answering = phases.answering();
            let answer = paths.answer(request.map(Body::new));
            async move { Ok::<_, Infallible>(answer.await.map(|body| AnswerBody { body, _answering: answering })) }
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
            }
            drop(place);
        });
    }
}
