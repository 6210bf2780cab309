//! Whether this node has heard from its leader and the other members recently. From this follows which leader
//! the node names to clients, and when it starts an election. Safety never depends on it.
//!
//! Raft names the last leader until another one is elected. Without a quorum that never happens.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use openraft_rt::{AsyncRuntime, Instant};
use parking_lot::Mutex;

use super::member::NodeId;

/// Why no leader is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoLeader {
    /// Raft names no leader.
    #[error("no leader is known")]
    Unknown,
    /// Raft names a node that is silent.
    #[error("node {node_id} led, but this node has not heard from it {}", describe_silence(*silent_ms, "since its start"))]
    Silent {
        /// The node.
        node_id: NodeId,
        /// Length of the silence, ms. `None`: since this node started.
        silent_ms: Option<u64>,
    },
    /// Raft names this node, but no quorum answers it.
    #[error("this node leads, but no quorum has answered it {}", describe_silence(*silent_ms, "since its election"))]
    NoQuorum {
        /// Length of the silence, ms. `None`: since this node leads.
        silent_ms: Option<u64>,
    },
}

fn describe_silence(silent_ms: Option<u64>, always: &str) -> String {
    silent_ms.map_or_else(|| always.to_owned(), |ms| format!("for {ms} ms"))
}

/// How a follower has found that its leader is gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Absence {
    Silent,
    Unreachable,
    /// It has answered that it does not lead.
    NotLeading,
}

/// The last message that Raft has accepted from a leader.
#[derive(Clone, Copy)]
struct LeaderContact<I> {
    leader: NodeId,
    at: I,
    /// Set if this node has found that leader gone since then.
    absence: Option<Absence>,
}

/// When this node last heard from a leader, and from each member.
pub(crate) struct Contacts<R: AsyncRuntime> {
    leader: Mutex<Option<LeaderContact<R::Instant>>>,
    /// The leader before that one.
    former_leader: Mutex<Option<LeaderContact<R::Instant>>>,
    members: Mutex<BTreeMap<NodeId, R::Instant>>,
}

impl<R: AsyncRuntime> Default for Contacts<R> {
    fn default() -> Self {
        Contacts { leader: Mutex::new(None), former_leader: Mutex::new(None), members: Mutex::default() }
    }
}

impl<R: AsyncRuntime> Contacts<R> {
    /// Notes that Raft accepted a message from `leader`.
    pub(crate) fn note_leader(&self, leader: NodeId) {
        let before =
            self.leader.lock().replace(LeaderContact { leader, at: R::Instant::now(), absence: None });
        if before.is_some_and(|contact| contact.leader != leader) {
            *self.former_leader.lock() = before;
        }
    }

    /// Notes that the leader has gone. That holds until the next message of a leader.
    pub(crate) fn give_up_leader(&self, absence: Absence) {
        if let Some(contact) = self.leader.lock().as_mut() {
            contact.absence = Some(absence);
        }
    }

    pub(crate) fn leader_absence(&self) -> Option<Absence> {
        self.leader.lock().and_then(|contact| contact.absence)
    }

    /// The time since the last message of the present or the former leader, and whether it was found gone.
    pub(crate) fn find_leader_silence(&self, leader: NodeId) -> Option<(Duration, Option<Absence>)> {
        let mut contacts =
            [&self.leader, &self.former_leader].into_iter().filter_map(|contact| *contact.lock());
        contacts
            .find(|contact| contact.leader == leader)
            .map(|contact| (contact.at.elapsed(), contact.absence))
    }

    pub(crate) fn has_heard_leader(&self, within: Duration) -> bool {
        self.leader.lock().is_some_and(|contact| contact.at.elapsed() < within)
    }

    /// Notes a call or an answer of a member.
    pub(crate) fn note(&self, member: NodeId) {
        self.members.lock().insert(member, R::Instant::now());
    }

    /// The time of the last message of `leader`. `None` if the last one came from another leader.
    pub(crate) fn leader_heard_at(&self, leader: NodeId) -> Option<R::Instant> {
        self.leader.lock().filter(|contact| contact.leader == leader).map(|contact| contact.at)
    }

    /// The time since then.
    pub(crate) fn leader_age(&self, leader: NodeId) -> Option<Duration> {
        Some(R::Instant::now().saturating_duration_since(self.leader_heard_at(leader)?))
    }

    pub(crate) fn has_heard_of(&self, member: NodeId, within: Duration) -> bool {
        let at = self.members.lock().get(&member).copied();
        at.is_some_and(|at| R::Instant::now().saturating_duration_since(at) <= within)
    }
}

/// The voters, and which of them are silent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attendance {
    /// Number of voters.
    pub voters: usize,
    /// Voters that this node has not heard from recently, with their client addresses.
    pub silent: Vec<(NodeId, String)>,
}

impl Attendance {
    /// Whether more than half of the voters answer.
    pub fn has_quorum(&self) -> bool {
        self.count_answering() > self.voters / 2
    }

    fn count_answering(&self) -> usize {
        self.voters.saturating_sub(self.silent.len())
    }
}

/// Why there is no leader.
impl fmt::Display for Attendance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let answering = self.count_answering();
        let voters = self.voters;
        if voters == 0 {
            return f.write_str("this node belongs to no cluster yet");
        }
        if self.has_quorum() {
            return write!(f, "no leader at the moment; {answering} of {voters} nodes answered lately");
        }
        let verb = if answering == 1 { "answers" } else { "answer" };
        write!(f, "no quorum: {answering} of {voters} nodes {verb}")?;
        for (at, (node_id, address)) in self.silent.iter().enumerate() {
            let before = if at == 0 { "; no answer from" } else { "," };
            write!(f, "{before} node {node_id} at {address}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_silent_members_are_named() {
        let silent = |ids: &[NodeId]| ids.iter().map(|id| (*id, format!("n{id}:1"))).collect();
        let said = |voters, ids: &[NodeId]| Attendance { voters, silent: silent(ids) }.to_string();
        assert_eq!(
            said(3, &[2, 3]),
            "no quorum: 1 of 3 nodes answers; no answer from node 2 at n2:1, node 3 at n3:1"
        );
        assert!(said(5, &[2, 3, 4]).starts_with("no quorum: 2 of 5 nodes answer;"));
        assert_eq!(said(3, &[2]), "no leader at the moment; 2 of 3 nodes answered lately");
        assert_eq!(said(0, &[]), "this node belongs to no cluster yet");
    }
}
