//! The `Tunnel` service: a follower carries a client's connection to the leader.
//!
//! The follower only copies bytes, so the leader still authenticates the client itself. The follower connects only to
//! its leader, never to an address that a caller names.

use std::sync::Arc;

use bytes::Bytes;
use holdfast_proto::limits::TUNNEL_DATA_BYTES_MAX;
use holdfast_proto::{ErrorReason, Failure, FieldError, v1};
use holdfast_tls::Connection;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

use crate::api::{Context, failures};
use crate::limits::{TUNNEL_MESSAGES_MAX, TUNNEL_OPEN_TIMEOUT, TUNNELS_MAX};

/// The largest request: its data, and room for the other fields.
pub(in crate::api) const REQUEST_BYTES_MAX: usize = TUNNEL_DATA_BYTES_MAX + 64;

type Responses = mpsc::Sender<Result<v1::TunnelResponse, Status>>;

/// The tunnels that a node carries.
pub(crate) struct Tunnels {
    permits: Arc<Semaphore>,
}

impl Default for Tunnels {
    fn default() -> Self {
        Tunnels { permits: Arc::new(Semaphore::new(TUNNELS_MAX)) }
    }
}

impl Tunnels {
    pub(crate) fn count_open(&self) -> u64 {
        (TUNNELS_MAX - self.permits.available_permits()) as u64
    }

    fn take_permit(&self) -> Result<OwnedSemaphorePermit, Failure> {
        Arc::clone(&self.permits).try_acquire_owned().map_err(|_| Failure::overloaded("tunnels"))
    }
}

pub(crate) struct TunnelService {
    pub(crate) cx: Arc<Context>,
}

#[tonic::async_trait]
impl v1::tunnel_server::Tunnel for TunnelService {
    async fn open(
        &self,
        request: Request<Streaming<v1::TunnelRequest>>,
    ) -> Result<Response<BoxStream<v1::TunnelResponse>>, Status> {
        let late = || Failure::new(ErrorReason::Unreachable, "the tunnel to the leader did not open in time");
        let opened = timeout(TUNNEL_OPEN_TIMEOUT, self.open_tunnel(request)).await;
        self.cx.answer(opened.unwrap_or_else(|_| Err(late())))
    }
}

impl TunnelService {
    async fn open_tunnel(
        &self,
        request: Request<Streaming<v1::TunnelRequest>>,
    ) -> Result<BoxStream<v1::TunnelResponse>, Failure> {
        let permit = self.cx.tunnels.take_permit()?;
        let caller =
            request.extensions().get::<crate::api::Connection>().map(crate::api::Connection::address);
        let mut requests = request.into_inner();
        let Ok(Some(first)) = requests.message().await else {
            return Err(
                FieldError::new("node_id", "is missing; the first message must name the leader").into()
            );
        };
        let mut leader = self.connect(first.node_id).await?;
        leader.write_all(&first.data).await.map_err(|error| unreachable(first.node_id, &error))?;
        tracing::info!(
            caller = caller.map(tracing::field::display),
            leader = first.node_id,
            "a client does not reach the leader, so this node carries its connection"
        );

        let (responses, stream) = mpsc::channel(TUNNEL_MESSAGES_MAX);
        let mut stop = self.cx.stop.clone();
        tokio::spawn(async move {
            tokio::select! {
                () = copy_both_ways(requests, leader, &responses) => {}
                // The caller has gone, or its credential has ended.
                () = responses.closed() => {}
                _ = stop.wait_for(|stop| *stop) => {}
            }
            drop(permit);
        });
        Ok(Box::pin(ReceiverStream::new(stream)))
    }

    /// Connects to the client port of `node_id`, if this node follows it.
    async fn connect(&self, node_id: u64) -> Result<Connection, Failure> {
        match self.cx.node.leader() {
            Some(leader) if leader.node_id == node_id && node_id != self.cx.node_id => {
                Connection::without_tls(&leader.client_address)
                    .await
                    .map_err(|error| unreachable(node_id, &error))
            }
            other => Err(Failure::not_leader(other.map(failures::leader_hint))),
        }
    }
}

fn unreachable(node_id: u64, error: &std::io::Error) -> Failure {
    Failure::new(
        ErrorReason::Unreachable,
        format!("this node does not reach the client port of node {node_id}: {error}"),
    )
}

/// Ends when one of the two sides does.
async fn copy_both_ways(
    mut requests: Streaming<v1::TunnelRequest>,
    leader: Connection,
    responses: &Responses,
) {
    let (mut from_leader, mut to_leader) = tokio::io::split(leader);
    let upwards = async {
        while let Ok(Some(request)) = requests.message().await
            && to_leader.write_all(&request.data).await.is_ok()
        {}
    };
    let downwards = async {
        let mut buffer = vec![0; TUNNEL_DATA_BYTES_MAX];
        while let Ok(length @ 1..) = from_leader.read(&mut buffer).await {
            let data = Bytes::copy_from_slice(&buffer[..length]);
            if responses.send(Ok(v1::TunnelResponse { data })).await.is_err() {
                return;
            }
        }
    };
    tokio::select! {
        () = upwards => {}
        () = downwards => {}
    }
}
