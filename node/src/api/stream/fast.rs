//! The two batched streams: `FastLedger.Commands` and `Ledger.Batch`. They do not use the generated server code, because it would
//! decode a whole message before the node could count the commands.

use std::future::{Ready, ready};
use std::marker::PhantomData;
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use holdfast_proto::fast::{BytesCodec, COMMANDS_PATH, SERVICE};
use holdfast_proto::v1;
use tonic::body::Body;
use tonic::codegen::{BoxStream, Service, http};
use tonic::server::{Grpc, NamedService, StreamingService};
use tonic::{Request, Response, Status, Streaming};

use super::batch;
use super::wire::{BatchWire, FastWire, Wire};
use crate::api::Context;
use crate::api::services::ledger::LedgerService;

/// The path of `Ledger.Batch`.
const BATCH_PATH: &str = "/holdfast.v1.Ledger/Batch";

/// Whether a path is that of a stream with many commands.
pub(crate) fn is_stream(path: &str) -> bool {
    path == COMMANDS_PATH || path == BATCH_PATH
}

/// The `FastLedger` service.
#[derive(Clone)]
pub(crate) struct FastServer {
    pub(crate) cx: Arc<Context>,
}

impl NamedService for FastServer {
    const NAME: &'static str = SERVICE;
}

impl Service<http::Request<Body>> for FastServer {
    type Response = http::Response<Body>;
    type Error = !;
    type Future = BoxFuture<'static, Result<http::Response<Body>, !>>;

    fn poll_ready(&mut self, _: &mut std::task::Context<'_>) -> Poll<Result<(), !>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        if request.uri().path() != COMMANDS_PATH {
            return ready(Ok(Status::unimplemented("").into_http())).boxed();
        }
        serve::<FastWire>(Arc::clone(&self.cx), request).boxed()
    }
}

/// The `Ledger` service: its stream, and the generated code for its other calls.
#[derive(Clone)]
pub(crate) struct LedgerServer {
    pub(crate) cx: Arc<Context>,
    pub(crate) single: v1::ledger_server::LedgerServer<LedgerService>,
}

impl NamedService for LedgerServer {
    const NAME: &'static str = v1::ledger_server::SERVICE_NAME;
}

impl Service<http::Request<Body>> for LedgerServer {
    type Response = http::Response<Body>;
    type Error = !;
    type Future = BoxFuture<'static, Result<http::Response<Body>, !>>;

    fn poll_ready(&mut self, _: &mut std::task::Context<'_>) -> Poll<Result<(), !>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        if request.uri().path() != BATCH_PATH {
            return self.single.call(request);
        }
        serve::<BatchWire>(Arc::clone(&self.cx), request).boxed()
    }
}

/// Answers a call with a stream of commands.
async fn serve<W: Wire>(cx: Arc<Context>, request: http::Request<Body>) -> Result<http::Response<Body>, !> {
    let bytes = cx.bounds.message_bytes_max;
    let mut grpc = Grpc::new(BytesCodec).max_decoding_message_size(bytes);
    Ok(grpc.streaming(Commands::<W>(cx, PhantomData), request).await)
}

struct Commands<W>(Arc<Context>, PhantomData<fn() -> W>);

impl<W: Wire> StreamingService<Bytes> for Commands<W> {
    type Response = Bytes;
    type ResponseStream = BoxStream<Bytes>;
    type Future = Ready<Result<Response<BoxStream<Bytes>>, Status>>;

    fn call(&mut self, request: Request<Streaming<Bytes>>) -> Self::Future {
        ready(batch::open::<W>(&self.0, request))
    }
}
