//! Tracks cluster members whose addresses have changed, and recognizes the message that tells a member that it was
//! removed.
//!
//! If a member's configured addresses differ from the membership, the member calls the others until they have updated the
//! membership. They accept the new address when a node with the same disk answers there. They use the address at once, because
//! there may be no leader until they can reach the member. The leader also writes the address into the membership.
//!
//! A member that hears of no leader calls the others too. If it was removed meanwhile, they say so, and it stops.

use std::collections::BTreeMap;

use parking_lot::{Mutex, MutexGuard};

use super::member::{Member, NodeId};
use crate::config::Address;

/// Members of all releases tell a removed member so with these words.
pub(crate) const WAS_REMOVED: &str = "was removed from the cluster";

/// Whether the reason for which a node stops is its removal. That is the end that an admin has asked for, not a failure.
pub(crate) fn is_removal(node_id: NodeId, why: &str) -> bool {
    why.starts_with(&format!("node {node_id} {WAS_REMOVED}"))
}

/// The addresses of a member, as others reach it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Addresses {
    pub(crate) peer: String,
    pub(crate) client: String,
    pub(crate) http: String,
}

impl From<&Member> for Addresses {
    fn from(member: &Member) -> Self {
        let Member { peer_address, client_address, http_address, .. } = member.clone();
        Addresses { peer: peer_address, client: client_address, http: http_address }
    }
}

impl Addresses {
    /// Whether others can connect to all of them. A loopback address is good only for members on one machine.
    pub(crate) fn are_usable(&self) -> bool {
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
    pub(crate) fn note(&self, id: NodeId, from: Addresses, to: Addresses, is_checked: bool) {
        let mut all = self.lock();
        if all.get(&id).is_none_or(|known| known.from != from || known.to != to) {
            all.insert(id, MovedMember { from, to, is_checked });
        }
    }

    /// Forgets new addresses: the member is back at the ones in the membership.
    pub(crate) fn forget(&self, id: NodeId) {
        self.lock().remove(&id);
    }

    /// The entry that a member should have in the membership. `None` if it has not moved.
    pub(crate) fn entry(&self, id: NodeId, known: &Member) -> Option<Member> {
        let all = self.lock();
        let moved = all.get(&id).filter(|moved| moved.is_checked && moved.from == Addresses::from(known))?;
        let Addresses { peer, client, http } = moved.to.clone();
        Some(Member { peer_address: peer, client_address: client, http_address: http, ..known.clone() })
    }

    pub(crate) fn list_unchecked(&self) -> Vec<(NodeId, String)> {
        let all = self.lock();
        all.iter()
            .filter(|(_, moved)| !moved.is_checked)
            .map(|(id, moved)| (*id, moved.to.peer.clone()))
            .collect()
    }

    pub(crate) fn confirm_address(&self, id: NodeId, peer_address: &str) {
        if let Some(moved) = self.lock().get_mut(&id).filter(|moved| moved.to.peer == peer_address) {
            moved.is_checked = true;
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
        assert_eq!(moved.list_unchecked(), [(3, "b:1".to_owned())]);
        moved.confirm_address(3, "elsewhere:1");
        assert_eq!(moved.list_unchecked().len(), 1);
        moved.confirm_address(3, "b:1");
        moved.note(3, old.clone(), new, false);
        assert!(moved.list_unchecked().is_empty(), "the node repeated what was checked already");
        moved.note(3, old, newer, false);
        assert_eq!(moved.list_unchecked(), [(3, "c:1".to_owned())]);
        moved.forget(3);
        assert!(moved.list_unchecked().is_empty(), "the node is back at its old address");
    }
}
