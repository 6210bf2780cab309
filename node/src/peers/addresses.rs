//! What a member tells the others about itself: its new addresses, and that it is still there.
//!
//! If a member's configured addresses differ from the membership, the member calls the others until they have updated the
//! membership. They accept the new address when a node with the same disk answers there. They use the address at once, because
//! there may be no leader until they can reach the member. The leader also writes the address into the membership.
//!
//! A member that hears of no leader calls the others too. If it was removed meanwhile, they say so, and it stops.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use holdfast_proto::v1;
use openraft_rt::AsyncRuntime;
use parking_lot::{Mutex, MutexGuard};

use super::transport::{Lane, PeerError, Transport};
use crate::config::Address;
use crate::peers::identify::{identify, question};
use crate::raft::leadership::Leadership;
use crate::raft::limits::{PEER_CALL_TIMEOUT, PRESENCE_POLL};
use crate::raft::shared::Shared;
use crate::raft::types::{Member, NodeId};
use crate::raft::wire;
use crate::storage::identity::Identity;

/// Members of all releases tell a removed member so with these words.
const WAS_REMOVED: &str = "was removed from the cluster";

/// Whether the reason for which a node stops is its removal. That is the end that an admin has asked for, not a failure.
pub(crate) fn is_removal(node_id: NodeId, why: &str) -> bool {
    why.starts_with(&format!("node {node_id} {WAS_REMOVED}"))
}

/// The addresses of a member, as others reach it.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Addresses {
    peer: String,
    client: String,
    http: String,
}

impl From<&Member> for Addresses {
    fn from(member: &Member) -> Self {
        let Member { peer_address, client_address, http_address, .. } = member.clone();
        Addresses { peer: peer_address, client: client_address, http: http_address }
    }
}

impl Addresses {
    /// Whether others can connect to all of them. A loopback address is good only for members on one machine.
    fn are_usable(&self) -> bool {
        let read = |text: &str| text.parse::<Address>().ok().filter(|at| at.port != 0 && !at.is_wildcard());
        let is_local = |at: &Address| {
            at.host == "localhost" || at.host.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_loopback())
        };
        let Some(peer) = read(&self.peer) else { return false };
        let fits = |text: &str| read(text).is_some_and(|at| is_local(&peer) || !is_local(&at));
        fits(&self.client) && (self.http.is_empty() || fits(&self.http))
    }
}

struct MovedMember {
    /// The addresses in the membership when the member reported its new addresses.
    from: Addresses,
    to: Addresses,
    /// Whether the member has answered at its new address.
    is_checked: bool,
}

/// Members that have reported addresses that differ from the membership.
#[derive(Default)]
pub(crate) struct MovedMembers(Mutex<BTreeMap<NodeId, MovedMember>>);

impl MovedMembers {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, MovedMember>> {
        self.0.lock()
    }

    /// Notes new addresses. Those of this node itself need no check.
    fn note(&self, id: NodeId, from: Addresses, to: Addresses, is_checked: bool) {
        let mut all = self.lock();
        if all.get(&id).is_none_or(|known| known.from != from || known.to != to) {
            all.insert(id, MovedMember { from, to, is_checked });
        }
    }

    /// Forgets new addresses: the member is back at the ones in the membership.
    pub(crate) fn forget(&self, id: NodeId) {
        self.lock().remove(&id);
    }

    fn unchecked(&self) -> Vec<(NodeId, String)> {
        let all = self.lock();
        all.iter()
            .filter(|(_, moved)| !moved.is_checked)
            .map(|(id, moved)| (*id, moved.to.peer.clone()))
            .collect()
    }

    fn believe(&self, id: NodeId, peer_address: &str) {
        if let Some(moved) = self.lock().get_mut(&id).filter(|moved| moved.to.peer == peer_address) {
            moved.is_checked = true;
        }
    }
}

impl<R: AsyncRuntime> Shared<R> {
    /// The entry that a member should have in the membership. `None` if it has not moved.
    pub(crate) fn moved(&self, id: NodeId, known: &Member) -> Option<Member> {
        let all = self.moved.lock();
        let moved = all.get(&id).filter(|moved| moved.is_checked && moved.from == Addresses::from(known))?;
        let Addresses { peer, client, http } = moved.to.clone();
        Some(Member { peer_address: peer, client_address: client, http_address: http, ..known.clone() })
    }

    /// Where a member listens for peers now. `None` if it is no member.
    pub(crate) fn peer_address(&self, id: NodeId) -> Option<String> {
        let known = self.member(id)?;
        Some(self.moved(id, &known).unwrap_or(known).peer_address)
    }

    /// Records what a calling node reports about itself and the members. Returns why the node may not take part; empty if no
    /// reason is known.
    pub(crate) fn hear_presence(&self, request: &v1::IdentifyRequest) -> String {
        let Ok(from) = wire::decode_identity(request.from.clone()) else { return String::new() };
        if let Some(known) = self.member(from.node_id).filter(|known| known.disk_id == from.disk_id) {
            if let Err(why) = self.runs.called(from.node_id, wire::run_of(&request.from)) {
                return why;
            }
            self.hear(from.node_id, &request.acknowledged);
            let to = Addresses {
                peer: request.peer_address.clone(),
                client: request.client_address.clone(),
                http: request.http_address.clone(),
            };
            let known = Addresses::from(&known);
            if to == known {
                self.moved.forget(from.node_id);
            } else if to.are_usable() {
                self.moved.note(from.node_id, known, to, false);
            }
        }
        self.refusal_of(&from).unwrap_or_default()
    }

    /// Why a node may not take part: its id or its disk belonged to a member that was removed.
    pub(crate) fn refusal_of(&self, node: &Identity) -> Option<String> {
        // A removed member still votes until its removal is committed.
        self.is_known_outsider(node).then(|| self.removal_of(node))?
    }

    /// Says that the id or the disk of a node belonged to a member that was removed, if that is so.
    pub(crate) fn removal_of(&self, node: &Identity) -> Option<String> {
        let removed = self.replica.read(|book| book.retired_member(node.node_id, node.disk_id.0).copied())?;
        Some(match removed.disk_id == node.disk_id.0 {
            true => format!(
                "node {} {WAS_REMOVED}, and its disk {} is never used again. To use this machine again, \
                 delete the data directory and join the cluster under a new id",
                removed.node_id, node.disk_id
            ),
            false => format!(
                "node id {} belonged to a member that was removed, and is never used again. Give this node a new id \
                 and an empty data directory",
                node.node_id
            ),
        })
    }
}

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
        let mut has_told = false;
        loop {
            R::sleep(PRESENCE_POLL).await;
            self.check_copies().await;
            self.check_moved().await;
            let Some(membership) = self.shared.membership().filter(|m| m.log_id().is_some()) else {
                continue;
            };
            let me = self.shared.me();
            let known = membership.get_node(&me).map(Addresses::from);
            let own = Addresses::from(&self.me);
            let has_moved = own.are_usable() && known.as_ref().is_some_and(|known| *known != own);
            if has_moved && let Some(known) = &known {
                if !has_told {
                    tracing::info!(
                        node = me,
                        peer = own.peer,
                        client = own.client,
                        http = own.http,
                        "this node has new addresses, and tells the other members"
                    );
                }
                self.shared.moved.note(me, known.clone(), own, true);
            }
            has_told = has_moved;
            if has_moved || known.is_none() || self.leadership.leader().is_none() {
                self.call_others().await;
            }
        }
    }

    /// If two processes call as the same member, asks at the member's address: the one that does not answer there is refused.
    async fn check_copies(&self) {
        for id in self.shared.runs.in_doubt() {
            if let Some(member) = self.shared.member(id) {
                // This also notes which process has answered.
                drop(identify(&self.shared, self.transport.as_ref(), id, &member.peer_address).await);
            }
        }
    }

    /// Calls each member that reported a move, at its new address.
    async fn check_moved(&self) {
        for (id, address) in self.shared.moved.unchecked() {
            let Some(known) = self.shared.member(id) else { continue };
            let answer = identify(&self.shared, self.transport.as_ref(), id, &address).await;
            match answer.and_then(|answer| wire::decode_identity(answer.identity)) {
                Ok(found) if found.node_id == id && found.disk_id == known.disk_id => {
                    tracing::info!(node = id, address, "a member has a new address");
                    self.shared.moved.believe(id, &address);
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

    /// Tells the others where this node is. If it has moved back, they may look for it at the wrong place.
    async fn call_others(&self) {
        let Addresses { peer, client, http } = Addresses::from(&self.me);
        let request = v1::IdentifyRequest {
            peer_address: peer,
            client_address: client,
            http_address: http,
            ..question(&self.shared)
        };
        let me = self.shared.me();
        let membership = self.shared.membership();
        let others = membership.iter().flat_map(|m| m.nodes()).map(|(id, _)| *id).filter(|id| *id != me);
        let mut places: BTreeMap<String, NodeId> =
            others.filter_map(|id| Some((self.shared.peer_address(id)?, id))).collect();
        for seed in self.seeds.iter().filter(|seed| **seed != self.me.peer_address) {
            places.entry(seed.clone()).or_insert(0);
        }
        let calls: Vec<_> = places
            .iter()
            .map(|(address, id)| {
                self.transport.peer(*id, address, Lane::Control).identify(request.clone(), PEER_CALL_TIMEOUT)
            })
            .collect();
        let answers = join_all(calls).await.into_iter().flatten();
        if let Some(why) = answers.map(|answer| answer.refused).find(|why| !why.is_empty()) {
            self.shared.fail(why);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(peer: &str, client: &str, http: &str) -> Addresses {
        Addresses { peer: peer.into(), client: client.into(), http: http.into() }
    }

    #[test]
    fn only_addresses_that_others_can_connect_to_are_believed() {
        for good in [
            addresses("10.0.0.1:1", "10.0.0.1:2", ""),
            addresses("node-1:1", "node-1.my.internal:2", "node-1:3"),
            addresses("127.0.0.1:1", "127.0.0.1:2", "localhost:3"),
        ] {
            assert!(good.are_usable(), "{good:?}");
        }
        for bad in [
            addresses("", "", ""),
            addresses("10.0.0.1:0", "10.0.0.1:2", ""),
            addresses("0.0.0.0:1", "10.0.0.1:2", ""),
            addresses("10.0.0.1:1", "127.0.0.1:2", ""),
            addresses("10.0.0.1:1", "10.0.0.1:2", "[::1]:3"),
            addresses("10.0.0.1:1", "no address", ""),
        ] {
            assert!(!bad.are_usable(), "{bad:?}");
        }
    }

    #[test]
    fn new_addresses_count_once_the_member_has_answered_there() {
        let moved = MovedMembers::default();
        let [old, new, newer] = ["a:1", "b:1", "c:1"].map(|peer| addresses(peer, "x:1", ""));
        moved.note(3, old.clone(), new.clone(), false);
        assert_eq!(moved.unchecked(), [(3, "b:1".to_owned())]);
        moved.believe(3, "elsewhere:1");
        assert_eq!(moved.unchecked().len(), 1);
        moved.believe(3, "b:1");
        moved.note(3, old.clone(), new, false);
        assert!(moved.unchecked().is_empty(), "the member repeated what was checked already");
        moved.note(3, old, newer, false);
        assert_eq!(moved.unchecked(), [(3, "c:1".to_owned())]);
        moved.forget(3);
        assert!(moved.unchecked().is_empty(), "the member is back at its old address");
    }
}
