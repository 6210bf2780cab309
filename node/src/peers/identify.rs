//! Asks another node who it is.

use holdfast_proto::v1;
use openraft_rt::{AsyncRuntime, Instant};

use super::transport::{Lane, PeerError, Transport};
use crate::raft::limits::PEER_CALL_TIMEOUT;
use crate::raft::shared::Shared;
use crate::raft::types::NodeId;
use crate::raft::wire;

/// Asks the node at `address` for its identity. Fails if the node runs with a copy of a member's disk.
pub(crate) async fn identify<R: AsyncRuntime>(
    shared: &Shared<R>,
    transport: &dyn Transport,
    node: NodeId,
    address: &str,
) -> Result<v1::IdentifyResponse, PeerError> {
    let asked = R::Instant::now();
    let peer = transport.peer(node, address, Lane::Control);
    let answer = peer.identify(question(shared), PEER_CALL_TIMEOUT).await?;
    if let Ok(found) = wire::decode_identity(answer.identity.clone())
        && shared.member(found.node_id).is_some_and(|member| member.disk_id == found.disk_id)
    {
        let answered = shared.runs.answered(found.node_id, wire::run_of(&answer.identity), Some(asked));
        answered.map_err(PeerError::WrongIdentity)?;
    }
    Ok(answer)
}

/// The request for another node's identity.
pub(crate) fn question<R: AsyncRuntime>(shared: &Shared<R>) -> v1::IdentifyRequest {
    v1::IdentifyRequest {
        cluster_id: shared.identity.cluster_id.clone(),
        from: Some(shared.sender()),
        acknowledged: shared.acknowledged(),
        ..v1::IdentifyRequest::default()
    }
}
