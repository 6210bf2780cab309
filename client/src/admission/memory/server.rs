//! Serves gRPC on a pipe. On the wire, each call is a stream of messages in both directions, so one handler takes all calls.

use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use holdfast_proto::convert::events::encode_event;
use holdfast_proto::fast::{BytesCodec, COMMANDS_PATH};
use prost::Message;
use tokio::io::{DuplexStream, copy_bidirectional, duplex};
use tokio::task::JoinHandle;
use tokio_stream::wrappers::WatchStream;
use tonic::body::Body;
use tonic::codegen::{BoxStream, Service, http};
use tonic::server::{Grpc, StreamingService};
use tonic::transport::Server;
use tonic::{Request, Response, Status, Streaming};

use super::{Condition, MemoryLedger};
use crate::transport::dial::InProcessMember;
use crate::v1;

const EVENTS_PATH: &str = "/holdfast.v1.Quotas/WatchEvents";
const PIPE_BYTES: usize = 64 << 10;

impl InProcessMember for MemoryLedger {
    fn accept(&self) -> Option<(DuplexStream, JoinHandle<()>)> {
        let mut condition = self.condition.subscribe();
        if *condition.borrow() == Condition::Away {
            return None;
        }
        // Two pipes, so that the task between them can cut the connection.
        let (of_client, mut to_client) = duplex(PIPE_BYTES);
        let (of_server, mut to_server) = duplex(PIPE_BYTES);
        let incoming = stream::iter([Ok::<_, !>(of_server)]).chain(stream::pending());
        let serving = Server::builder().serve_with_incoming(self.clone(), incoming);
        let task = tokio::spawn(async move {
            tokio::select! {
                biased;
                _ = condition.wait_for(|condition| *condition == Condition::Away) => {}
                _ = serving => {}
                _ = copy_bidirectional(&mut to_client, &mut to_server) => {}
            }
        });
        Some((of_client, task))
    }

    fn now_ms(&self) -> u64 {
        self.book.lock().now_ms()
    }
}

impl Service<http::Request<Body>> for MemoryLedger {
    type Response = http::Response<Body>;
    type Error = !;
    type Future = BoxFuture<'static, Result<Self::Response, !>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), !>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let call = OpenCall { ledger: self.clone(), path: request.uri().path().to_owned() };
        async move { Ok(Grpc::new(BytesCodec).streaming(call, request).await) }.boxed()
    }
}

#[derive(Clone)]
struct OpenCall {
    ledger: MemoryLedger,
    path: String,
}

impl StreamingService<Bytes> for OpenCall {
    type Response = Bytes;
    type ResponseStream = BoxStream<Bytes>;
    type Future = BoxFuture<'static, Result<Response<BoxStream<Bytes>>, Status>>;

    fn call(&mut self, request: Request<Streaming<Bytes>>) -> Self::Future {
        let call = self.clone();
        let mut messages = request.into_inner();
        Box::pin(async move {
            if call.path != EVENTS_PATH {
                return Ok(Response::new(
                    messages.and_then(move |message| call.clone().respond(message)).boxed(),
                ));
            }
            let request = v1::WatchEventsRequest::decode(messages.message().await?.unwrap_or_default());
            Ok(Response::new(
                call.watch_events(request.map_err(|error| Status::internal(error.to_string()))?),
            ))
        })
    }
}

impl OpenCall {
    async fn respond(self, message: Bytes) -> Result<Bytes, Status> {
        let mut condition = self.ledger.condition.subscribe();
        let ready =
            condition.wait_for(|condition| matches!(condition, Condition::Healthy | Condition::Busy)).await;
        let is_busy = ready.is_ok_and(|condition| *condition == Condition::Busy);
        let mut book = self.ledger.book.lock();
        book.serve_timers();
        let response = match self.path.as_str() {
            COMMANDS_PATH => book.handle_commands(&message, is_busy),
            path => book.handle_unary(path, message),
        };
        response.map_err(|failure| failure.to_status())
    }

    fn watch_events(self, request: v1::WatchEventsRequest) -> BoxStream<Bytes> {
        let last_event = self.ledger.book.lock().last_event.subscribe();
        let mut next = if request.new_only { *last_event.borrow() + 1 } else { request.from };
        let rounds = WatchStream::new(last_event).take(if request.follow { usize::MAX } else { 1 });
        Box::pin(rounds.map(move |_| {
            let book = &self.ledger.book.lock().book;
            let events = book.events_from(next).map(|event| encode_event(event));
            let events =
                events.filter(|event| request.tenant.is_none() || event.tenant == request.tenant).collect();
            next = book.last_event() + 1;
            Ok(v1::WatchEventsResponse { events, next }.encode_to_vec().into())
        }))
    }
}
