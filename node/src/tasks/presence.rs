//! Tells the other members where this node is, and checks their new addresses. [`crate::peers::addresses`] has the rules.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use holdfast_proto::v1;
use openraft_rt::AsyncRuntime;

use crate::limits::raft::{PEER_CALL_TIMEOUT, PRESENCE_POLL};
use crate::peers::addresses::Addresses;
use crate::peers::transport::{Lane, PeerError, Transport};
use crate::raft::leadership::Leadership;
use crate::raft::peers::{identify, identify_request};
use crate::raft::shared::Shared;
use crate::raft::types::{Member, NodeId};
use crate::raft::wire;

/// The task that keeps a member in touch with the others.
pub(crate) struct Presence<R: AsyncRuntime> {
    pub(crate) shared: Arc<Shared<R>>,
    pub(crate) leadership: Leadership<R>,
    pub(crate) transport: Arc<dyn Transport>,
    /// This node with the addresses of its configuration.
    pub(crate) me: Member,
    /// Peer addresses in the configuration. The membership's may be outdated if this node was away.
    pub(crate) seeds: Vec<String>,
}

impl<R: AsyncRuntime> Presence<R> {
    /// Runs until it is dropped.
    pub(crate) async fn run(self) {
        let mut has_logged_move = false;
        loop {
            R::sleep(PRESENCE_POLL).await;
            self.check_copies().await;
            self.check_moved().await;
            let Some(membership) = self.shared.membership().filter(|m| m.log_id().is_some()) else {
                continue;
            };

            // Followers hardly call each other, but must be able to when the leader fails.
            for (_, member) in membership.nodes() {
                self.transport.prepare(&member.peer_address);
                self.transport.prepare(&member.client_address);
            }

            // This node has moved if its addresses differ from those in the membership.
            let me = self.shared.me();
            let recorded_addresses = membership.get_node(&me).map(Addresses::from);
            let current_addresses = Addresses::from(&self.me);
            let has_moved = current_addresses.are_usable()
                && recorded_addresses
                    .as_ref()
                    .is_some_and(|recorded_addresses| *recorded_addresses != current_addresses);
            if has_moved && let Some(recorded_addresses) = &recorded_addresses {
                if !has_logged_move {
                    tracing::info!(
                        node = me,
                        peer = current_addresses.peer,
                        client = current_addresses.client,
                        http = current_addresses.http,
                        "this node has new addresses, and tells the other nodes"
                    );
                }
                // `true` marks the new addresses as checked, because they are this node's own.
                self.shared.moved.note(me, recorded_addresses.clone(), current_addresses, true);
            }
            has_logged_move = has_moved;

            // The others may be unable to reach this node: it has moved, is not in the membership, or knows no leader.
            if has_moved || recorded_addresses.is_none() || self.leadership.leader().is_none() {
                self.call_others().await;
            }
        }
    }

    /// If two processes call as the same member, asks at the member's address: the one that does not answer there is refused.
    async fn check_copies(&self) {
        for id in self.shared.incarnations.members_in_doubt() {
            if let Some(member) = self.shared.member(id) {
                // This also notes which process has answered.
                drop(identify(&self.shared, self.transport.as_ref(), id, &member.peer_address).await);
            }
        }
    }

    /// Calls each member that reported a move, at its new address.
    async fn check_moved(&self) {
        for (id, address) in self.shared.moved.list_unchecked() {
            let Some(member) = self.shared.member(id) else { continue };
            let answer = identify(&self.shared, self.transport.as_ref(), id, &address).await;
            match answer.and_then(|answer| wire::decode_identity(answer.identity)) {
                Ok(found) if found.node_id == id && found.disk_id == member.disk_id => {
                    tracing::info!(node = id, address, "a node has a new address");
                    self.shared.moved.confirm_address(id, &address);
                }
                Ok(found) => tracing::debug!("{found} answers at {address}, the new address of node {id}"),
                Err(PeerError::WrongIdentity(why)) => {
                    tracing::debug!("node {id} did not move to {address}: {why}");
                    self.shared.moved.forget(id);
                }
                Err(error) => {
                    tracing::debug!("node {id} does not answer at its new address {address}: {error}")
                }
            }
        }
    }

    /// Tells the others where this node is. If it has moved back, they may look for it at the wrong address.
    async fn call_others(&self) {
        let Addresses { peer, client, http } = Addresses::from(&self.me);
        let request = v1::IdentifyRequest {
            peer_address: peer,
            client_address: client,
            http_address: http,
            ..identify_request(&self.shared)
        };
        let me = self.shared.me();
        let membership = self.shared.membership();
        let others = membership.iter().flat_map(|m| m.nodes()).map(|(id, _)| *id).filter(|id| *id != me);
        let mut ids_by_address: BTreeMap<String, NodeId> =
            others.filter_map(|id| Some((self.shared.peer_address(id)?, id))).collect();
        for seed in self.seeds.iter().filter(|seed| **seed != self.me.peer_address) {
            // The id 0 means that the node at this address is unknown.
            ids_by_address.entry(seed.clone()).or_insert(0);
        }
        let calls: Vec<_> = ids_by_address
            .iter()
            .map(|(address, id)| {
                self.transport.peer(*id, address, Lane::Control).identify(request.clone(), PEER_CALL_TIMEOUT)
            })
            .collect();
        let answers = join_all(calls).await.into_iter().flatten();
        // If any member refuses this node, the node stops.
        if let Some(why) = answers.map(|answer| answer.refused).find(|why| !why.is_empty()) {
            self.shared.fail(why);
        }
    }
}
