//! The calls between members, independent of the network.
//!
//! A member implements [`Peer`] to answer calls. A [`Transport`] returns a `Peer` that passes each call on to the other
//! member's `Peer`. There are two transports: gRPC ([`super::grpc`]), and a simulated network in one process
//! ([`crate::testing::network`]).

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use holdfast_proto::v1;
use openraft_rt::{BoxFuture, BoxStream};

use super::member::NodeId;
use crate::failpoints::{self, Point};

/// The kind of a call to a peer. Each kind has its own connection, so that a large append request or a snapshot never
/// delays a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Lane {
    /// Heartbeats, votes, transfer, identify: small and urgent.
    Control,
    /// Log entries.
    Replication,
    /// Snapshots, and rows of the usage record.
    Snapshot,
}

/// Why a call to a peer failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PeerError {
    /// The peer could not be reached, or the connection broke.
    #[error("unreachable: {0}")]
    Unreachable(String),
    /// The peer did not answer in time.
    #[error("no answer within {0:?}")]
    TimedOut(Duration),
    /// Another node answers at the peer's address, or the peer does not accept this node as a member.
    #[error("wrong identity: {0}")]
    WrongIdentity(String),
    /// The message cannot be read.
    #[error("malformed message: {0}")]
    Malformed(String),
    /// The peer is stopping or has stopped.
    #[error("the peer has stopped: {0}")]
    Stopped(String),
}

/// As [`failpoints::hit`], for calls between members.
pub(crate) fn hit(point: Point) -> Result<(), PeerError> {
    failpoints::hit(point).map_err(|error| PeerError::Stopped(error.to_string()))
}

/// A stream of append requests, in order.
pub type AppendRequests = BoxStream<'static, v1::AppendEntriesRequest>;
/// The answers, in the same order. Ends after an error.
pub type AppendResponses = BoxStream<'static, Result<v1::AppendEntriesResponse, PeerError>>;
/// The parts of a snapshot: its head, then its blocks in order. Ends after an error.
pub type SnapshotParts = BoxStream<'static, Result<v1::InstallSnapshotRequest, PeerError>>;
/// The answer to a call.
pub type Reply<T> = BoxFuture<'static, Result<T, PeerError>>;

/// One member, for calls by its peers.
pub trait Peer: Send + Sync + 'static {
    /// Sends an append request without entries. Request and answer contain the clocks of both members.
    fn heartbeat(&self, request: v1::HeartbeatRequest, within: Duration) -> Reply<v1::HeartbeatResponse>;
    /// Sends log entries in order on one stream.
    fn stream_append(&self, requests: AppendRequests) -> Reply<AppendResponses>;
    /// Asks for a vote. With `pre`, only asks whether the member would vote for the caller.
    fn vote(&self, request: v1::VoteRequest, pre: bool, within: Duration) -> Reply<v1::VoteResponse>;
    /// Asks the member to become the leader.
    fn transfer_leadership(
        &self,
        request: v1::TransferLeadershipRequest,
        within: Duration,
    ) -> Reply<v1::TransferLeadershipResponse>;
    /// Sends a snapshot. There is no deadline: the sender checks the progress.
    fn install_snapshot(&self, parts: SnapshotParts) -> Reply<v1::InstallSnapshotResponse>;
    /// Asks for rows of the usage record.
    fn copy_rows(&self, request: v1::CopyRowsRequest, within: Duration) -> Reply<v1::CopyRowsResponse>;
    /// Asks for the node's identity and the members that it knows.
    fn identify(&self, request: v1::IdentifyRequest, within: Duration) -> Reply<v1::IdentifyResponse>;
}

/// Connects to peers by address.
pub trait Transport: Send + Sync + 'static {
    /// The peer at `address`. Connects when it is first called, and again after a failure.
    fn peer(&self, node: NodeId, address: &str, lane: Lane) -> Arc<dyn Peer>;

    /// Prepares for calls to a member's address, which may come much later. The node calls this regularly, and it must not wait.
    fn prepare(&self, _address: &str) {}
}

impl fmt::Debug for dyn Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Transport")
    }
}
