//! The HTTP port: probes, metrics for Prometheus, and a status page.
//!
//! Plain HTTP/1.1 on hyper, without a framework for four paths. The node reads only the method, the path and the credential of
//! a request. No request changes anything.

mod page;

use std::future::Future;
use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use holdfast_tls::{Acceptor, Connection};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::header::{ALLOW, CACHE_CONTROL, CONTENT_TYPE, HeaderValue, WWW_AUTHENTICATE};
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::limits::{ACCEPT_PAUSE, HTTP_CONNECTIONS_MAX, HTTP_HEADER_TIMEOUT};

/// A request that is refused because of its caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refused {
    /// Whether the caller has no credential, or no valid one. False: the credential is not for this path.
    pub is_unknown: bool,
    /// The reason, for people.
    pub why: String,
}

/// What the HTTP port shows of a node.
pub trait StatusSource: Send + Sync + 'static {
    /// Fails if the caller may not see the path of a request.
    fn admit(&self, _request: &Request<Incoming>, _source: IpAddr) -> Result<(), Refused> {
        Ok(())
    }
    /// Fails if the process must be restarted. A node without a quorum cannot serve, but it is live.
    fn live(&self) -> Result<(), String>;
    /// Fails with the reason if the node cannot serve calls now.
    fn ready(&self) -> Result<(), String>;
    /// What an operator should know of a node that can serve, for the other lines of `/readyz`.
    fn warning(&self) -> Option<String> {
        None
    }
    /// The metrics in the text format of Prometheus.
    fn metrics(&self) -> String;
    /// The lines of the status page: name and value.
    fn about(&self) -> Vec<(&'static str, String)>;
}

/// Serves `listener` until `stop` becomes true, then closes the connections.
pub async fn run(
    listener: TcpListener,
    acceptor: Acceptor,
    status: Arc<dyn StatusSource>,
    mut stop: watch::Receiver<bool>,
) {
    let mut connections = JoinSet::new();
    loop {
        // Forget the connections that have ended.
        while connections.try_join_next().is_some() {}
        let accepted = tokio::select! {
            biased;
            _ = stop.wait_for(|stop| *stop) => break,
            _ = connections.join_next(), if connections.len() >= HTTP_CONNECTIONS_MAX => continue,
            accepted = listener.accept(), if connections.len() < HTTP_CONNECTIONS_MAX => accepted,
        };
        match accepted {
            // The process is short of file descriptors, so the connection is closed at once.
            Ok((stream, _)) if holdfast_open_files::check(&stream).is_err() => {}
            Ok((stream, address)) => {
                let acceptor = acceptor.clone();
                let status = Arc::clone(&status);
                let stop = wait_for_stop(stop.clone());
                let serve = async move {
                    let mut stop = std::pin::pin!(stop);
                    let handshake = tokio::select! {
                        handshake = acceptor.accept(stream, address) => handshake,
                        () = &mut stop => return,
                    };
                    // Errors are callers that were refused or have hung up.
                    if let Ok(connection) = handshake {
                        serve_connection(connection, status, stop).await;
                    }
                };
                connections.spawn(serve.boxed());
            }
            // Usually no file descriptor is free. Try again after a pause.
            Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
        }
    }
    while connections.join_next().await.is_some() {}
}

async fn wait_for_stop(mut stop: watch::Receiver<bool>) {
    // An error means that the sender was dropped, which also stops the port.
    let _ = stop.wait_for(|stop| *stop).await;
}

async fn serve_connection(stream: Connection, status: Arc<dyn StatusSource>, stop: impl Future<Output = ()>) {
    let peer = stream.peer().cloned();
    let source = stream.address().ip();
    let answer = service_fn(move |mut request: Request<Incoming>| {
        if let Some(peer) = &peer {
            request.extensions_mut().insert(peer.clone());
        }
        let response = match status.admit(&request, source) {
            Ok(()) => respond(request.method(), request.uri().path(), status.as_ref()),
            Err(refused) => refuse(refused),
        };
        async move { Ok::<_, !>(response) }
    });
    let connection = hyper::server::conn::http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HTTP_HEADER_TIMEOUT)
        .serve_connection(TokioIo::new(stream), answer);
    tokio::pin!(connection);
    tokio::select! {
        _ = connection.as_mut() => return,
        () = stop => connection.as_mut().graceful_shutdown(),
    }
    // Answers the requests under way. The timeout ends connections whose peer does not read.
    let _ = tokio::time::timeout(HTTP_HEADER_TIMEOUT, connection).await;
}

fn respond(method: &Method, path: &str, status: &dyn StatusSource) -> Response<Full<Bytes>> {
    const TEXT: &str = "text/plain; charset=utf-8";
    const PROMETHEUS: &str = "text/plain; version=0.0.4; charset=utf-8";
    if method != Method::GET && method != Method::HEAD {
        let mut response =
            response(StatusCode::METHOD_NOT_ALLOWED, TEXT, "this port answers only GET and HEAD\n".into());
        response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
        return response;
    }
    match path {
        "/livez" => probe(status.live(), TEXT),
        "/readyz" => match (status.ready(), status.warning()) {
            (Ok(()), Some(warning)) => response(StatusCode::OK, TEXT, format!("ok\n{warning}\n")),
            (ready, _) => probe(ready, TEXT),
        },
        "/metrics" => response(StatusCode::OK, PROMETHEUS, status.metrics()),
        "/" => {
            response(StatusCode::OK, "text/html; charset=utf-8", page::page(&status.about(), &status.ready()))
        }
        _ => response(StatusCode::NOT_FOUND, TEXT, "unknown path; use / /livez /readyz or /metrics\n".into()),
    }
}

fn refuse(Refused { is_unknown, why }: Refused) -> Response<Full<Bytes>> {
    let status = if is_unknown { StatusCode::UNAUTHORIZED } else { StatusCode::FORBIDDEN };
    let mut response = response(status, "text/plain; charset=utf-8", format!("{why}\n"));
    if is_unknown {
        // A browser then asks for a name, which does not matter, and a password: the credential.
        let schemes = HeaderValue::from_static("Basic realm=\"holdfast\", Bearer");
        response.headers_mut().insert(WWW_AUTHENTICATE, schemes);
    }
    response
}

fn probe(state: Result<(), String>, content_type: &'static str) -> Response<Full<Bytes>> {
    match state {
        Ok(()) => response(StatusCode::OK, content_type, "ok\n".into()),
        Err(why) => response(StatusCode::SERVICE_UNAVAILABLE, content_type, format!("{why}\n")),
    }
}

fn response(status: StatusCode, content_type: &'static str, body: String) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(Bytes::from(body)));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}
