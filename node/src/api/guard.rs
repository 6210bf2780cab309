//! Checks around every service.
//!
//! - Every call on a connection past the limit gets an error.
//! - The caller must have a role that the call takes ([`access`](super::access)).
//! - A tenant must have room in its shares of the connections and of the calls.
//! - The gRPC library refuses a message that is too large before any service is called. Its status has no reason, so
//!   a caller could not know whether anything was done. This layer replaces it with a status that has one.

use std::sync::Arc;
use std::task::Poll;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use holdfast_ceiling::Permit;
use holdfast_proto::{Failure, FieldError};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::Body as _;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::header::CONTENT_TYPE;
use tonic::codegen::http::{HeaderMap, Request, Response};
use tonic::server::NamedService;

use super::access::{AdmittedCall, AuthorizedBody, Caller, Claim, CurrentCall};
use super::connections::Connection;
use super::stream::fast;
use super::{Context, failures};
use crate::limits::TENANT_REQUEST_BYTES_MAX;

/// A gRPC service with these checks.
#[derive(Clone)]
pub(super) struct GuardedService<S> {
    inner: S,
    cx: Arc<Context>,
}

impl<S> GuardedService<S> {
    pub(super) fn new(inner: S, cx: &Arc<Context>) -> Self {
        GuardedService { inner, cx: Arc::clone(cx) }
    }
}

impl<S: NamedService> GuardedService<S> {
    /// The service's full name, as in `holdfast.v1.Ledger`.
    pub(super) fn name(&self) -> &'static str {
        S::NAME
    }
}

impl<S: NamedService> NamedService for GuardedService<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<Request<Body>> for GuardedService<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = !> + Clone + Send + 'static,
    S::Future: Send + 'static,
{
    type Response = Response<Body>;
    type Error = !;
    type Future = ResponseFuture;

    fn poll_ready(&mut self, task: &mut std::task::Context<'_>) -> Poll<Result<(), !>> {
        self.inner.poll_ready(task)
    }

    fn call(&mut self, request: Request<Body>) -> ResponseFuture {
        // The polled service is ready for this call. Its clone is kept for the next call.
        let next = self.inner.clone();
        let mut inner = std::mem::replace(&mut self.inner, next);
        answer(Arc::clone(&self.cx), request, Box::new(move |request| inner.call(request).boxed()))
    }
}

type ResponseFuture = BoxFuture<'static, Result<Response<Body>, !>>;

/// Answers a request with `serve` if the caller may make it. Not generic, since it is the same for every service.
fn answer(
    cx: Arc<Context>,
    mut request: Request<Body>,
    serve: Box<dyn FnOnce(Request<Body>) -> ResponseFuture + Send>,
) -> ResponseFuture {
    let connection = request.extensions().get::<Connection>();
    if connection.is_some_and(Connection::is_turned_away) {
        let refusal = Failure::overloaded("queue.connections_max").to_status().into_http();
        return std::future::ready(Ok(refusal)).boxed();
    }
    let source = connection.map(Connection::address);
    let peer = if is_grpc(request.headers()) { connection.and_then(Connection::peer) } else { None };
    // `false`: gRPC calls do not accept `Basic` authentication.
    let claim = Claim::new(request.headers(), peer, source, false);
    async move {
        let path = request.uri().path().to_owned();
        let admitted = match cx.admit(&path, &claim).await {
            Ok(admitted) => admitted,
            Err(refusal) => return Ok(refusal.to_status().into_http()),
        };
        request.extensions_mut().insert(admitted.clone());
        let AdmittedCall { caller, .. } = admitted;

        // Counts the connection and the call against the caller's bounds.
        let permit =
            match caller.as_deref().map(|caller| count_connection_and_call(&cx, caller, &path, &mut request))
            {
                Some(Err(refusal)) => return Ok(refusal.to_status().into_http()),
                Some(Ok(permit)) => permit,
                None => None,
            };

        let mut response = CurrentCall::new(caller.clone(), claim).run(serve(request)).await?;
        if let Some(permit) = permit.filter(|_| !response.body().is_end_stream()) {
            // The call counts until its caller has taken the answer: the body owns the permit.
            response = response.map(|body| {
                Body::new(body.map_frame(move |frame| {
                    let _permit = &permit;
                    frame
                }))
            });
        }

        // Explains a refusal for size, or lets the body keep checking the credential while it is sent.
        match (Status::from_header_map(response.headers()), caller) {
            (Some(status), _) if is_bare_oversize(&status) => {
                Ok(failures::too_large(cx.bounds.message_bytes_max).to_status().into_http())
            }
            // A stream of commands checks the credential itself, so that no answer is lost.
            (_, Some(caller)) if !fast::is_stream(&path) => {
                Ok(response.map(|body| AuthorizedBody::wrap(body, cx, caller)))
            }
            _ => Ok(response),
        }
    }
    .boxed()
}

/// Counts the connection for its caller. For a tenant also counts the call, and bounds the memory of its request.
fn count_connection_and_call(
    cx: &Context,
    caller: &Caller,
    path: &str,
    request: &mut Request<Body>,
) -> Result<Option<Permit>, Failure> {
    if let Some(connection) = request.extensions().get::<Connection>() {
        connection.assign_to_caller(caller.tenant())?;
    }
    let Some(tenant) = caller.tenant() else { return Ok(None) };
    let permit = cx.shares.take_call(tenant, path)?;
    if !fast::is_stream(path) {
        let body = Limited::new(std::mem::take(request.body_mut()), TENANT_REQUEST_BYTES_MAX);
        *request.body_mut() = Body::new(body.map_err(|error| {
            if !error.is::<LengthLimitError>() {
                return Status::from_error(error);
            }
            let problem = format!("is larger than {TENANT_REQUEST_BYTES_MAX} bytes");
            Failure::from(FieldError::new("message", problem)).to_status()
        }));
    }
    Ok(Some(permit))
}

/// Whether a program made the call. A browser also presents its user's certificate with cross-site requests, but such requests
/// cannot have this content type.
fn is_grpc(headers: &HeaderMap) -> bool {
    headers.get(CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

/// Whether the library made this status: the node's own statuses with this code have details.
fn is_bare_oversize(status: &Status) -> bool {
    status.code() == tonic::Code::OutOfRange && status.details().is_empty()
}

#[cfg(test)]
mod tests {
    use tonic::codegen::http::HeaderValue;

    use super::*;

    #[test]
    fn a_page_in_a_browser_cannot_use_the_certificate_of_its_reader() {
        let of = |kind| HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static(kind))]);
        assert!(is_grpc(&of("application/grpc")) && is_grpc(&of("application/grpc+proto")));
        assert!(!is_grpc(&of("text/plain")) && !is_grpc(&HeaderMap::new()));
    }
}
