//! Measures the round trip to each other member. It needs no leader, since slow links may be the reason why there is none.

use std::sync::Arc;

use futures_util::future::join_all;
use holdfast_proto::v1;
use openraft_rt::{AsyncRuntime, Instant};

use crate::limits::raft::{PEER_CALL_TIMEOUT, ROUND_TRIP_POLL};
use crate::peers::transport::{Peer, Transport};
use crate::raft::shared::Shared;
use crate::raft::types::NodeId;

/// Runs until it is dropped.
pub(crate) async fn measure_round_trips<R: AsyncRuntime>(
    shared: Arc<Shared<R>>,
    transport: Arc<dyn Transport>,
) {
    loop {
        R::sleep(ROUND_TRIP_POLL).await;
        let others = shared.list_other_members().into_iter();
        let addresses = others.filter_map(|id| Some((id, shared.peer_address(id)?))).collect();
        let mut calls = Vec::new();
        for (id, peer) in shared.round_trips.connect(addresses, transport.as_ref()) {
            calls.push(measure(&shared, id, peer));
        }
        join_all(calls).await;
    }
}

async fn measure<R: AsyncRuntime>(shared: &Shared<R>, id: NodeId, peer: Arc<dyn Peer>) {
    // Without a sender, this call changes nothing. Its answer waits neither for Raft nor for a disk.
    let request =
        v1::IdentifyRequest { cluster_id: shared.identity.cluster_id.clone(), ..Default::default() };
    let sent = R::Instant::now();
    let answer = peer.identify(request, PEER_CALL_TIMEOUT).await;
    shared.round_trips.record(id, answer.is_ok().then(|| sent.elapsed()));
}
