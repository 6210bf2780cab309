//! Unary calls.
//!
//! A message type has code of its own only for reading and writing it. What gRPC does besides is compiled once, for bytes, and
//! not again for every method. The generated clients and servers use this module (`proto/codegen/`).

use std::convert::Infallible;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use tonic::codec::EnabledCompressionEncodings;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::{Body, BoxFuture, StdError, http};
use tonic::server::UnaryService;
use tonic::{GrpcMethod, Request, Response, Status, body, client, server};

use crate::fast::BytesCodec;

/// A message of unary calls. This crate has its code, so that programs that call or serve do not compile it again.
pub trait UnaryMessage: Sized + Send + 'static {
    /// The message as the wire has it.
    fn to_bytes(&self) -> Bytes;

    /// Reads a message.
    ///
    /// # Errors
    /// INTERNAL, which gRPC defines for bytes that are not such a message.
    fn from_bytes(bytes: Bytes) -> Result<Self, Status>;
}

/// Implements [`UnaryMessage`] for generated messages.
macro_rules! messages {
    ($($message:ident)*) => {
        $(impl $crate::unary::UnaryMessage for $message {
            fn to_bytes(&self) -> ::bytes::Bytes {
                ::prost::Message::encode_to_vec(self).into()
            }

            fn from_bytes(bytes: ::bytes::Bytes) -> Result<Self, ::tonic::Status> {
                ::prost::Message::decode(bytes).map_err($crate::unary::unreadable)
            }
        })*
    };
}
pub(crate) use messages;

pub(crate) fn unreadable(error: prost::DecodeError) -> Status {
    Status::internal(error.to_string())
}

/// A unary method with the request `M` and the answer `R`.
pub struct Method<M, R> {
    /// As in `/holdfast.v1.Members/List`.
    pub path: &'static str,
    messages: PhantomData<fn(M) -> R>,
}

impl<M, R> Method<M, R> {
    pub(crate) const fn new(path: &'static str) -> Self {
        Method { path, messages: PhantomData }
    }
}

/// Calls a method.
pub(crate) async fn call<T, M, R>(
    client: &mut client::Grpc<T>,
    method: Method<M, R>,
    request: Request<M>,
) -> Result<Response<R>, Status>
where
    T: client::GrpcService<body::Body>,
    T::Error: Into<StdError>,
    T::ResponseBody: Body<Data = Bytes> + Send + 'static,
    <T::ResponseBody as Body>::Error: Into<StdError> + Send,
    M: UnaryMessage,
    R: UnaryMessage,
{
    let request = request.map(|message| message.to_bytes());
    let (metadata, answer, extensions) = call_bytes(client, method.path, request).await?.into_parts();
    Ok(Response::from_parts(metadata, R::from_bytes(answer)?, extensions))
}

/// Calls a method whose caller writes the request and reads the answer.
///
/// # Errors
/// The status of the call.
pub async fn call_bytes<T>(
    client: &mut client::Grpc<T>,
    path: &'static str,
    mut request: Request<Bytes>,
) -> Result<Response<Bytes>, Status>
where
    T: client::GrpcService<body::Body>,
    T::Error: Into<StdError>,
    T::ResponseBody: Body<Data = Bytes> + Send + 'static,
    <T::ResponseBody as Body>::Error: Into<StdError> + Send,
{
    let ready = client.ready().await;
    ready.map_err(|error| Status::unknown(format!("Service was not ready: {}", error.into())))?;
    if let Some((service, method)) = path.trim_start_matches('/').split_once('/') {
        request.extensions_mut().insert(GrpcMethod::new(service, method));
    }
    client.unary(request, PathAndQuery::from_static(path), BytesCodec).await
}

/// The encoded answer of a service.
type Answer = BoxFuture<Response<Bytes>, Status>;

/// What answers one method of the service `T`.
type Handler<T, M, R> =
    fn(&T, Request<M>) -> Pin<Box<dyn Future<Output = Result<Response<R>, Status>> + Send + '_>>;

/// The settings of a generated server.
pub(crate) fn server(
    accept: EnabledCompressionEncodings,
    send: EnabledCompressionEncodings,
    decoding_max: Option<usize>,
    encoding_max: Option<usize>,
) -> server::Grpc<BytesCodec> {
    server::Grpc::new(BytesCodec)
        .apply_compression_config(accept, send)
        .apply_max_message_size_config(decoding_max, encoding_max)
}

/// Answers a call of a method.
pub(crate) fn serve<T, B, M, R>(
    server: server::Grpc<BytesCodec>,
    service: &Arc<T>,
    request: http::Request<B>,
    handler: Handler<T, M, R>,
) -> BoxFuture<http::Response<body::Body>, Infallible>
where
    T: Send + Sync + 'static,
    B: Body + Send + 'static,
    B::Error: Into<StdError> + Send + 'static,
    M: UnaryMessage,
    R: UnaryMessage,
{
    let service = Arc::clone(service);
    let answer = move |request: Request<Bytes>| -> Answer {
        let service = Arc::clone(&service);
        Box::pin(async move {
            let (metadata, extensions, message) = request.into_parts();
            let request = Request::from_parts(metadata, extensions, M::from_bytes(message)?);
            let answer = handler(&service, request).await?;
            Ok(answer.map(|message| message.to_bytes()))
        })
    };
    serve_bytes(server, request, Answering(Box::new(answer)))
}

struct Answering(Box<dyn FnMut(Request<Bytes>) -> Answer + Send>);

impl UnaryService<Bytes> for Answering {
    type Response = Bytes;
    type Future = Answer;

    fn call(&mut self, request: Request<Bytes>) -> Answer {
        (self.0)(request)
    }
}

fn serve_bytes<B>(
    mut server: server::Grpc<BytesCodec>,
    request: http::Request<B>,
    answering: Answering,
) -> BoxFuture<http::Response<body::Body>, Infallible>
where
    B: Body + Send + 'static,
    B::Error: Into<StdError> + Send + 'static,
{
    Box::pin(async move { Ok(server.unary(answering, request).await) })
}
