//! gRPC channels and servers, with or without TLS.
//!
//! These functions are not generic and return boxed futures, so that gRPC's connections are compiled once, with this crate, and not
//! again with every crate that calls or serves.

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tonic::transport::server::Router;
use tonic::transport::{Channel, Endpoint, Error};

use crate::accept::Incoming;
use crate::connect::Connector;

/// Connects to `endpoint`. Without a connector, the connection has no TLS.
///
/// # Errors
/// No server answers, or the server has the wrong identity.
pub fn connect(
    endpoint: Endpoint,
    connector: Option<Connector>,
) -> BoxFuture<'static, Result<Channel, Error>> {
    async move {
        match connector {
            None => endpoint.connect().await,
            Some(connector) => endpoint.connect_with_connector(connector).await,
        }
    }
    .boxed()
}

/// As [`connect`], but connects when the channel is first used, and again after a failure.
pub fn connect_lazy(endpoint: &Endpoint, connector: Option<Connector>) -> Channel {
    match connector {
        None => endpoint.connect_lazy(),
        Some(connector) => endpoint.connect_with_connector_lazy(connector),
    }
}

/// Serves `incoming` until `stop` is ready, then finishes the open calls.
///
/// # Errors
/// The port has failed.
pub fn serve(
    server: Router,
    incoming: Incoming,
    stop: impl Future<Output = ()> + Send + 'static,
) -> BoxFuture<'static, Result<(), Error>> {
    serve_until(server, incoming, stop.boxed())
}

fn serve_until(
    server: Router,
    incoming: Incoming,
    stop: BoxFuture<'static, ()>,
) -> BoxFuture<'static, Result<(), Error>> {
    server.serve_with_incoming_shutdown(incoming.into_stream(), stop).boxed()
}
