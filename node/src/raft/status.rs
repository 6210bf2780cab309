//! A node's status, for the status call, the metrics and the status page.

use std::sync::atomic::{AtomicU64, Ordering};

use openraft::ServerState;
use openraft_rt::{AsyncRuntime, Instant, WatchReceiver};

use super::leadership::known_leader;
use super::shared::{RaftNode, Shared};
use super::types::{Member, NodeId};
use crate::clock::ClockFault;
pub use crate::metrics::counters::CounterSnapshot;
use crate::metrics::counters::RaftCounters;
use crate::replica::EntryDigest;
use crate::storage::identity::Identity;
use crate::storage::log::{Log, LogStats};

/// A node's role in Raft.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Receives the log, but does not vote.
    Learner,
    /// Follows a leader.
    Follower,
    /// Wants to be elected, or led and has lost its quorum.
    Candidate,
    /// Leads, and a quorum answers it.
    Leader,
    /// Stops or has stopped.
    Stopped,
}

/// One member as a node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// Its node id.
    pub node_id: NodeId,
    /// Its addresses and its disk.
    pub member: Member,
    /// Whether it votes.
    pub is_voter: bool,
    /// The last index that the member certainly has. Only the leader knows it.
    pub matched_index: Option<u64>,
    /// Number of entries that the member lacks. Only the leader knows it.
    pub lag: Option<u64>,
    /// The member's clock minus this node's, ms, if it is known.
    pub clock_offset_ms: Option<i64>,
    /// Age of `clock_offset_ms`, ms.
    pub clock_age_ms: Option<u64>,
    /// The rules version that the member supports, if it has reported it.
    pub rules_version: Option<u32>,
    /// Set if the member's disk was put back to an older copy: the last index that it lacks. It has no vote until it has caught
    /// up. Only the leader knows it of other members.
    pub lacks_until: Option<u64>,
}

/// A node's status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeStatus {
    /// The node's identity.
    pub identity: Identity,
    /// The node's role in Raft.
    pub role: Role,
    /// The term.
    pub term: u64,
    /// The leader, if this node has heard from it recently. On the leader itself: if a quorum has answered recently.
    pub leader: Option<NodeId>,
    /// Time since a quorum last answered the leader, ms. Only set on the leader.
    pub quorum_age_ms: Option<u64>,
    /// Last index in its log.
    pub last_index: Option<u64>,
    /// Last index known to be committed.
    pub committed_index: Option<u64>,
    /// Last applied index.
    pub applied_index: Option<u64>,
    /// Last index in the newest snapshot.
    pub snapshot_index: Option<u64>,
    /// Last index that was purged from the log.
    pub purged_index: Option<u64>,
    /// The book's revision.
    pub revision: u64,
    /// The plan generation in force.
    pub generation: u64,
    /// The book's clock, ms.
    pub book_clock_ms: u64,
    /// The ledger's time as far as this node knows it, ms. The book's clock advances to this time only with a log entry.
    pub ledger_ms: u64,
    /// The node's wall clock, ms.
    pub wall_clock_ms: u64,
    /// The node's wall clock minus the members' time, ms, if the clocks of a quorum are known.
    pub off_median_ms: Option<i64>,
    /// The node's wall clock minus the ledger's time, ms, if this node knows it.
    pub off_ledger_ms: Option<i64>,
    /// How far the members' clocks are ahead of the ledger's time, ms, if the ledger does not follow their step.
    pub clocks_unconfirmed_ms: Option<u64>,
    /// What is wrong with the node's clock. `None` if it agrees with the others, or too few of them are known.
    pub clock_fault: Option<String>,
    /// The newest stored digest.
    pub digest: Option<EntryDigest>,
    /// Set if this node's disk was put back to an older copy: the last index that it lacks.
    pub lacks_until: Option<u64>,
    /// Explains the missing entries and tells the operator what to do.
    pub lacks_why: Option<String>,
    /// Members by id.
    pub members: Vec<MemberStatus>,
    /// Whether a change of the voters is under way.
    pub members_change: bool,
    /// Commands that wait to be proposed.
    pub queued_commands: usize,
    /// The log's counters.
    pub log: LogStats,
    /// The node's counters.
    pub counters: CounterSnapshot,
    /// The reason if the node has failed.
    pub fatal: Option<String>,
}

pub(crate) fn status<R: AsyncRuntime>(
    shared: &Shared<R>,
    raft: &RaftNode<R>,
    log: &Log,
    metrics: &RaftCounters,
    queued_commands: usize,
) -> NodeStatus {
    let raft_state = raft.metrics().borrow_watched().clone();
    let voters: Vec<NodeId> = raft_state.membership_config.voter_ids().collect();
    let samples = shared.clock.samples();
    let reports = shared.reports();

    // Only a leader has `raft_state.replication`.
    let describe_member = |(id, member): (&NodeId, &Member)| {
        let matched = raft_state.replication.as_ref().and_then(|r| r.get(id)?.as_ref().map(|at| at.index));
        let sample = samples.get(id);
        MemberStatus {
            node_id: *id,
            member: member.clone(),
            is_voter: voters.contains(id),
            matched_index: matched,
            lag: raft_state
                .replication
                .is_some()
                .then(|| count_missing_entries(raft_state.last_log_index, matched)),
            clock_offset_ms: sample.map(|s| s.offset_ms),
            clock_age_ms: sample.map(|s| s.age.as_millis() as u64),
            rules_version: reports.get(id).map(|r| r.rules_version),
            lacks_until: if *id == shared.me() {
                shared.rollback.missing_until()
            } else {
                raft_state.replication.as_ref().and_then(|_| shared.rollback.member_missing_until(*id))
            },
        }
    };
    let members = raft_state.membership_config.nodes().map(describe_member).collect();

    // Compare this node's clock with those of the voters.
    let off_median = shared.clock.off_ms(shared.me(), &voters);
    let clock_fault = match off_median {
        Ok(by_ms) if shared.clock.is_beyond(by_ms) => Some(ClockFault::Off { node_id: shared.me(), by_ms }),
        // Missing samples say nothing about this clock.
        Ok(_) | Err(_) => None,
    };

    let leader = known_leader(shared, raft).ok();
    let role = match role(raft_state.state) {
        // Raft does not notice when a leader is cut off. Such a leader must be elected again.
        Role::Leader if leader != Some(shared.me()) => Role::Candidate,
        role => role,
    };

    NodeStatus {
        identity: shared.identity.clone(),
        role,
        term: raft_state.current_term,
        leader,
        quorum_age_ms: raft_state.last_quorum_acked.map(|at| (*at).elapsed().as_millis() as u64),
        last_index: raft_state.last_log_index,
        committed_index: raft_state.cluster_committed.or(raft_state.local_committed).map(|id| id.index),
        applied_index: raft_state.last_applied.map(|id| id.index),
        snapshot_index: raft_state.snapshot.map(|id| id.index),
        purged_index: raft_state.purged.map(|id| id.index),
        revision: shared.replica.revision(),
        generation: shared.replica.generation(),
        book_clock_ms: shared.replica.clock_ms(),
        ledger_ms: shared.clock.now_ms(),
        wall_clock_ms: shared.clock.wall_ms(),
        off_median_ms: off_median.ok(),
        off_ledger_ms: shared.clock.off_ledger_ms(),
        clocks_unconfirmed_ms: shared.clock.unconfirmed_ms(shared.me(), &voters),
        clock_fault: clock_fault.map(|fault| fault.to_string()),
        digest: shared.replica.digests().last().copied(),
        lacks_until: shared.rollback.missing_until(),
        lacks_why: shared.rollback.problem(),
        members,
        members_change: raft_state.membership_config.get_joint_config().len() > 1,
        queued_commands,
        log: log.stats(),
        counters: counters(metrics),
        fatal: shared.fatal(),
    }
}

/// How many entries a member lacks. Indexes begin at 0, and `None` means no entry.
fn count_missing_entries(last_index: Option<u64>, matched_index: Option<u64>) -> u64 {
    let entries_up_to = |index: Option<u64>| index.map_or(0, |index| index + 1);
    entries_up_to(last_index).saturating_sub(entries_up_to(matched_index))
}

fn role(state: ServerState) -> Role {
    match state {
        ServerState::Learner => Role::Learner,
        ServerState::Follower => Role::Follower,
        ServerState::Candidate => Role::Candidate,
        ServerState::Leader => Role::Leader,
        ServerState::Shutdown => Role::Stopped,
    }
}

fn counters(metrics: &RaftCounters) -> CounterSnapshot {
    let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    CounterSnapshot {
        apply_us: metrics.apply_us.snapshot(),
        commit_us: metrics.commit_us.snapshot(),
        entry_commands: metrics.entry_commands.snapshot(),
        entry_bytes: metrics.entry_bytes.snapshot(),
        sync_us: metrics.sync_us.snapshot(),
        read_us: metrics.read_us.snapshot(),
        snapshot_us: metrics.snapshot_us.snapshot(),
        commands_applied: load(&metrics.commands_applied),
        bytes_applied: load(&metrics.bytes_applied),
        entries_applied: load(&metrics.entries_applied),
        proposals_ok: load(&metrics.proposals_ok),
        proposals_refused: load(&metrics.proposals_refused),
        proposals_unknown: load(&metrics.proposals_unknown),
        proposals_late: load(&metrics.proposals_late),
        refused_unlogged: load(&metrics.refused_unlogged),
        clock_faults: load(&metrics.clock_faults),
        digest_mismatches: load(&metrics.digest_mismatches),
        leader_changes: load(&metrics.leader_changes),
        snapshots_built: load(&metrics.snapshots_built),
        snapshots_installed: load(&metrics.snapshots_installed),
        snapshot_bytes: load(&metrics.snapshot_bytes),
        entries_under_way: load(&metrics.entries_under_way),
    }
}
