//! Connects to the leader through a tunnel, if the client cannot reach the leader directly.
//!
//! TLS and HTTP/2 run inside the tunnel, so the leader checks this client as on a direct connection. If the tunnel does not open, no
//! call was sent. If it breaks, it is a broken connection. The follower's status is never the answer to a call.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use holdfast_proto::limits::TUNNEL_DATA_BYTES_MAX;
use holdfast_proto::v1::tunnel_client::TunnelClient;
use holdfast_proto::{Failure, v1};
use holdfast_tls::grpc;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::sync::{Mutex, mpsc};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

use super::{Connection, ConnectionSettings, Dialer, lock, unreachable_failure};
use crate::limits::{STREAM_MESSAGES_MAX, TUNNEL_REFUSAL_KEPT};
use crate::transport::link::status_text;

/// An open tunnel.
struct Tunnel {
    pipe: DuplexStream,
    /// Copies the bytes between the pipe and the carrier. It ends with the tunnel.
    carrying: JoinHandle<()>,
}

impl ConnectionSettings {
    /// Why the client has no way to the leader, if members have refused it a tunnel lately.
    pub(crate) fn recent_tunnel_refusal(&self) -> Option<Failure> {
        let refusal = lock(&self.tunnel_refusal).clone();
        refusal.filter(|(at, _)| at.elapsed() < TUNNEL_REFUSAL_KEPT).map(|(_, failure)| failure)
    }
}

impl Dialer {
    /// The same member, reached through tunnels.
    pub(crate) fn through_tunnels(mut self) -> Dialer {
        // The leader sees the follower's address, so it would look for the gateway's port on the wrong machine.
        self.connecting.gateway_port = None;
        Dialer { tunnel: Some(Mutex::default()), ..self }
    }

    pub(crate) fn is_tunnel(&self) -> bool {
        self.tunnel.is_some()
    }

    /// Opens the tunnel, one caller at a time. After a failure, all later callers get the same failure, until the
    /// router replaces this dialer.
    pub(super) async fn connect_through_tunnel(
        &self,
        tunnel_lock: &Mutex<Option<Failure>>,
    ) -> Result<Channel, Failure> {
        let mut failure = tunnel_lock.lock().await;
        if let Some(failure) = &*failure {
            return Err(failure.clone());
        }
        if let Some(channel) = self.open_channel() {
            return Ok(channel);
        }
        let timeout_failure = || {
            unreachable_failure(format!("cannot connect to {}: no tunnel has opened in time", self.address))
        };
        let connected = tokio::time::timeout(self.connecting.timeout, self.try_carriers()).await;
        connected.unwrap_or_else(|_| Err(timeout_failure())).inspect_err(|why| *failure = Some(why.clone()))
    }

    async fn try_carriers(&self) -> Result<Channel, Failure> {
        let carriers = self.directory.upgrade().map(|directory| directory.list_carriers(&self.address));
        let mut problems = String::new();
        let mut is_refused = false;
        for (carrier, node_id) in carriers.unwrap_or_default() {
            match carrier.open_tunnel(node_id).await {
                Ok(tunnel) => return self.connect_inside(tunnel, carrier.address()).await,
                Err(status) => {
                    is_refused |= matches!(status.code(), Code::PermissionDenied | Code::Unimplemented);
                    problems += &format!("; {}: {}", carrier.address(), status_text(&status));
                }
            }
        }
        let failure = unreachable_failure(format!(
            "cannot connect to {}, directly or through a tunnel{problems}",
            self.address
        ));
        if is_refused {
            *lock(&self.connecting.tunnel_refusal) = Some((Instant::now(), failure.clone()));
        }
        Err(failure)
    }

    async fn connect_inside(&self, tunnel: Tunnel, carrier: &str) -> Result<Channel, Failure> {
        let connected =
            grpc::connect_through(self.endpoint()?, self.connecting.tls.clone(), tunnel.pipe).await;
        let channel = connected.map_err(|error| self.read_connect_error(&error))?;
        // Wait for a real answer, since the machine of a hanging leader still accepts connections.
        self.list_members(channel.clone()).await.ok();
        *lock(&self.connection) =
            Some(Connection { channel: channel.clone(), carrying: Some(tunnel.carrying) });
        self.connecting.tunnels.fetch_add(1, Ordering::Relaxed);
        tracing::warn!(leader = %self.address, carrier, "the leader cannot be reached directly, so calls go through another node");
        Ok(channel)
    }

    /// Asks this member for a tunnel to its leader.
    async fn open_tunnel(&self, node_id: u64) -> Result<Tunnel, Status> {
        let channel = self.channel().await.map_err(|failure| Status::unavailable(failure.message))?;
        let (requests, stream) = mpsc::channel(STREAM_MESSAGES_MAX);
        requests
            .try_send(v1::TunnelRequest { node_id, data: Bytes::new() })
            .map_err(|error| Status::internal(error.to_string()))?;
        let opened = TunnelClient::new(channel).open(self.request(ReceiverStream::new(stream))).await;
        let responses = opened?.into_inner();
        let (pipe, far_end) = tokio::io::duplex(2 * TUNNEL_DATA_BYTES_MAX);
        Ok(Tunnel { pipe, carrying: tokio::spawn(copy_both_ways(far_end, requests, responses)) })
    }
}

/// Ends when the connection inside the tunnel is closed, or when the tunnel breaks.
async fn copy_both_ways(
    pipe: DuplexStream,
    requests: mpsc::Sender<v1::TunnelRequest>,
    mut responses: Streaming<v1::TunnelResponse>,
) {
    let (mut from_client, mut to_client) = tokio::io::split(pipe);
    let upwards = async {
        let mut buffer = vec![0; TUNNEL_DATA_BYTES_MAX];
        while let Ok(length @ 1..) = from_client.read(&mut buffer).await {
            let data = Bytes::copy_from_slice(&buffer[..length]);
            if requests.send(v1::TunnelRequest { node_id: 0, data }).await.is_err() {
                return;
            }
        }
    };
    let downwards = async {
        while let Ok(Some(response)) = responses.message().await
            && to_client.write_all(&response.data).await.is_ok()
        {}
    };
    tokio::select! {
        () = upwards => {}
        () = downwards => {}
    }
}
