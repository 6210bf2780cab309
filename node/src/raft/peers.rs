//! What this node knows of the others: who they are, where they listen, whether they answer, and whether they may take part.

use std::time::Duration;

use holdfast_proto::v1;
use openraft_rt::{AsyncRuntime, Instant};

use super::shared::Shared;
use super::types::NodeId;
use super::wire;
use crate::limits::raft::{ELECTION_ROUND_TRIPS, PEER_CALL_TIMEOUT, SLOW_LINK_PERCENT};
use crate::peers::addresses::{Addresses, WAS_REMOVED};
use crate::peers::heard::Attendance;
use crate::peers::transport::{Lane, PeerError, Transport};
use crate::storage::identity::Identity;

/// Asks the node at `address` for its identity. Fails if the node runs with a copy of a member's disk.
pub(crate) async fn identify<R: AsyncRuntime>(
    shared: &Shared<R>,
    transport: &dyn Transport,
    node: NodeId,
    address: &str,
) -> Result<v1::IdentifyResponse, PeerError> {
    let sent_at = R::Instant::now();
    let peer = transport.peer(node, address, Lane::Control);
    let answer = peer.identify(identify_request(shared), PEER_CALL_TIMEOUT).await?;
    if let Ok(identity) = wire::decode_identity(answer.identity.clone())
        && shared.member(identity.node_id).is_some_and(|member| member.disk_id == identity.disk_id)
    {
        let answered = shared.incarnations.note_answer(
            identity.node_id,
            wire::incarnation_of(&answer.identity),
            Some(sent_at),
        );
        answered.map_err(PeerError::WrongIdentity)?;
    }
    Ok(answer)
}

/// The request for another node's identity.
pub(crate) fn identify_request<R: AsyncRuntime>(shared: &Shared<R>) -> v1::IdentifyRequest {
    v1::IdentifyRequest {
        cluster_id: shared.identity.cluster_id.clone(),
        from: Some(shared.sender()),
        acknowledged: shared.report_acknowledgements(),
        ..v1::IdentifyRequest::default()
    }
}

/// Which voters this node has heard from recently. Without a leader, each round of an election calls all of them.
pub(crate) fn attendance<R: AsyncRuntime>(shared: &Shared<R>) -> Attendance {
    let voters = shared.voters();
    let within = shared.timeouts.leader_silence * 2;
    let is_silent = |id: &NodeId| *id != shared.me() && !shared.contacts.has_heard_of(*id, within);
    let silent = voters.iter().copied().filter(is_silent);
    let with_address = |id| (id, shared.member(id).map(|member| member.client_address).unwrap_or_default());
    Attendance { voters: voters.len(), silent: silent.map(with_address).collect() }
}

impl<R: AsyncRuntime> Shared<R> {
    pub(crate) fn list_other_members(&self) -> Vec<NodeId> {
        let Some(membership) = self.membership() else { return Vec::new() };
        membership.nodes().map(|(id, _)| *id).filter(|id| *id != self.me()).collect()
    }

    /// Names the links that are slower than the timers allow, and what to do. `None` if there is none.
    pub(crate) fn describe_slow_links(&self) -> Option<String> {
        let allowed = self.timeouts.election_min / ELECTION_ROUND_TRIPS;
        let members = self.list_other_members().into_iter();
        let slow: Vec<(NodeId, Duration)> = members
            .filter_map(|id| Some((id, self.round_trips.typical(id)?)))
            .filter(|(_, round_trip)| *round_trip > allowed * SLOW_LINK_PERCENT / 100)
            .collect();
        let longest = slow.iter().map(|(_, round_trip)| *round_trip).max()?;
        let needed_ms = (longest * ELECTION_ROUND_TRIPS).as_millis().next_multiple_of(100);
        let links: Vec<String> = slow
            .iter()
            .map(|(id, round_trip)| format!("{} ms to node {id}", round_trip.as_millis()))
            .collect();
        Some(format!(
            "a round trip from node {} takes {}, but raft.election_ms_min allows {} ms. Check the network. If it stays \
             this slow, set raft.election_ms_min to {needed_ms} and raft.election_ms_max to {} on all nodes \
             (docs/operate/runbook.md#slow-links)",
            self.me(),
            links.join(" and "),
            allowed.as_millis(),
            needed_ms * 2
        ))
    }

    /// Where a member listens for peers now. `None` if it is no member.
    pub(crate) fn peer_address(&self, id: NodeId) -> Option<String> {
        let known = self.member(id)?;
        Some(self.moved.entry(id, &known).unwrap_or(known).peer_address)
    }

    /// Records what a calling node reports about itself and the members. Returns why the node may not take part; empty if no
    /// reason is known.
    pub(crate) fn note_presence(&self, request: &v1::IdentifyRequest) -> String {
        let Ok(from) = wire::decode_identity(request.from.clone()) else { return String::new() };
        if let Some(known) = self.member(from.node_id).filter(|known| known.disk_id == from.disk_id) {
            if let Err(why) = self.incarnations.note_call(from.node_id, wire::incarnation_of(&request.from)) {
                return why;
            }
            self.note_acknowledgements(from.node_id, &request.acknowledged);
            let to = Addresses {
                peer: request.peer_address.clone(),
                client: request.client_address.clone(),
                http: request.http_address.clone(),
            };
            let known = Addresses::from(&known);
            if to == known {
                self.moved.forget(from.node_id);
            } else if to.are_usable() {
                // `false`: the member has not answered at its new address yet.
                self.moved.note(from.node_id, known, to, false);
            }
        }
        self.explain_refusal(&from).unwrap_or_default()
    }

    /// Why a node may not take part: its id or its disk belonged to a member that was removed.
    pub(crate) fn explain_refusal(&self, node: &Identity) -> Option<String> {
        // A removed member still votes until its removal is committed.
        self.is_known_outsider(node).then(|| self.explain_removal(node))?
    }

    /// Says that the id or the disk of a node belonged to a member that was removed, if that is so.
    pub(crate) fn explain_removal(&self, node: &Identity) -> Option<String> {
        let removed = self.replica.read(|book| book.retired_member(node.node_id, node.disk_id.0).copied())?;
        let explanation = if removed.disk_id == node.disk_id.0 {
            format!(
                "node {} {WAS_REMOVED}, and its disk {} is never used again. To use this machine again, \
                 delete the data directory and join the cluster under a new id",
                removed.node_id, node.disk_id
            )
        } else {
            format!(
                "node id {} belonged to a node that was removed, and is never used again. Give this node a new id \
                 and an empty data directory",
                node.node_id
            )
        };
        Some(explanation)
    }
}
