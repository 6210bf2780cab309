//! Finds the cause of each election, logs it, and keeps the recent ones for the status. Each node tells what it has seen itself.

use std::collections::VecDeque;
use std::time::Duration;

use openraft_rt::{AsyncRuntime, Instant};
use parking_lot::Mutex;

use super::shared::Shared;
use super::types::NodeId;
use super::watch::LeaderView;
use crate::clock::format_duration;
use crate::limits::raft::{ELECTION_KEPT, ELECTIONS_KEPT_MAX, FAILOVER_HEARTBEATS};
use crate::peers::heard::Absence;

/// An election that has brought a leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Election {
    pub(crate) term: u64,
    pub(crate) leader: NodeId,
    pub(crate) age: Duration,
    pub(crate) cause: String,
    /// Whether it follows this node's start, an orderly stop or an operator's command.
    pub(crate) is_planned: bool,
}

/// A leader's attempt to hand leadership over.
#[derive(Clone)]
pub(super) struct HandOver {
    term: u64,
    /// Why it cannot go on. `None`: the hand-over is planned.
    pub(super) fault: Option<String>,
}

struct ElectionHistory<I> {
    recent: VecDeque<(I, Election)>,
    unplanned: u64,
    hand_over: Option<HandOver>,
}

pub(crate) struct Elections<R: AsyncRuntime>(Mutex<ElectionHistory<R::Instant>>);

impl<R: AsyncRuntime> Default for Elections<R> {
    fn default() -> Self {
        Elections(Mutex::new(ElectionHistory { recent: VecDeque::new(), unplanned: 0, hand_over: None }))
    }
}

impl<R: AsyncRuntime> Elections<R> {
    /// Oldest first.
    pub(crate) fn list_recent(&self) -> Vec<Election> {
        let history = self.0.lock();
        let all =
            history.recent.iter().map(|(at, election)| Election { age: at.elapsed(), ..election.clone() });
        all.filter(|election| election.age <= ELECTION_KEPT).collect()
    }

    /// The time since the election of a term. `None`: this node has not seen it.
    pub(crate) fn find_age(&self, term: u64) -> Option<Duration> {
        self.0.lock().recent.back().filter(|(_, election)| election.term == term).map(|(at, _)| at.elapsed())
    }

    /// Since this node's start.
    pub(crate) fn count_unplanned(&self) -> u64 {
        self.0.lock().unplanned
    }

    /// Notes that the leader of `term` hands over. Keeps the first attempt of the newest term, and returns it.
    pub(super) fn note_hand_over(&self, term: u64, fault: Option<&str>) -> HandOver {
        let mut history = self.0.lock();
        history.hand_over.take_if(|known| known.term < term);
        history.hand_over.get_or_insert_with(|| HandOver { term, fault: fault.map(str::to_owned) }).clone()
    }

    pub(super) fn find_hand_over(&self, term: u64) -> Option<HandOver> {
        self.0.lock().hand_over.clone().filter(|known| known.term == term)
    }

    fn record(&self, election: Election) {
        let mut history = self.0.lock();
        history.unplanned += u64::from(!election.is_planned);
        history.recent.push_back((R::Instant::now(), election));
        if history.recent.len() > ELECTIONS_KEPT_MAX {
            history.recent.pop_front();
        }
    }
}

struct Cause {
    text: String,
    is_planned: bool,
}

impl Cause {
    fn start() -> Cause {
        Cause { text: "no leader was heard since this node's start".to_owned(), is_planned: true }
    }
}

/// The last leader that a node has known.
struct LastLeader<I> {
    term: u64,
    id: NodeId,
    /// When it was last known to work: its election, or the last answer of a quorum if it is this node.
    confirmed_at: I,
    /// What this node knew when the term ended.
    end: Option<Cause>,
}

/// Follows a node's view of the leader.
pub(super) struct ElectionWatch<'a, R: AsyncRuntime> {
    shared: &'a Shared<R>,
    last: Option<LastLeader<R::Instant>>,
}

impl<'a, R: AsyncRuntime> ElectionWatch<'a, R> {
    pub(super) fn new(shared: &'a Shared<R>) -> Self {
        ElectionWatch { shared, last: None }
    }

    /// `quorum_at`: when a quorum last answered this node, if it leads.
    pub(super) fn observe(&mut self, view: LeaderView, quorum_at: Option<R::Instant>) {
        if let Some(last) = &mut self.last {
            if last.term == view.term {
                last.confirmed_at = quorum_at.unwrap_or(last.confirmed_at);
                return;
            }
            if last.end.is_none() {
                last.end = Some(explain_loss(self.shared, last));
            }
        }
        let Some(leader) = view.leader else { return };
        let term = view.term;
        let next = LastLeader { term, id: leader, confirmed_at: R::Instant::now(), end: None };
        let cause = match self.last.replace(next) {
            // The notice of a hand-over may arrive after its election has begun.
            Some(last) => explain_hand_over(self.shared, &last).or(last.end),
            // Another leader may have been elected long ago.
            None => view.is_me.then(Cause::start),
        };
        let Some(Cause { text, is_planned }) = cause else { return };
        let line = format!("node {leader} leads in term {term}, because {text}");
        if is_planned {
            tracing::info!(node = self.shared.me(), "{line}");
        } else {
            tracing::warn!(node = self.shared.me(), "{line}");
        }
        self.shared.elections.record(Election { term, leader, age: Duration::ZERO, cause: text, is_planned });
    }
}

fn explain_hand_over<R: AsyncRuntime>(shared: &Shared<R>, last: &LastLeader<R::Instant>) -> Option<Cause> {
    let leader = last.id;
    Some(match shared.elections.find_hand_over(last.term)?.fault {
        Some(fault) => Cause { text: format!("leader {leader} gave way: {fault}"), is_planned: false },
        None => Cause { text: format!("leader {leader} handed over as planned"), is_planned: true },
    })
}

fn explain_loss<R: AsyncRuntime>(shared: &Shared<R>, last: &LastLeader<R::Instant>) -> Cause {
    let leader = last.id;
    let format = |time: Duration| format_duration(time.as_millis() as u64);
    if leader == shared.me() {
        let text = format!(
            "leader {leader} had no contact with a quorum for {}",
            format(last.confirmed_at.elapsed())
        );
        return Cause { text, is_planned: false };
    }
    let Some((silence, absence)) = shared.contacts.find_leader_silence(leader) else { return Cause::start() };
    let text = match absence {
        Some(Absence::Unreachable) => format!("the connection to leader {leader} was refused or broken"),
        Some(Absence::NotLeading) => format!("leader {leader} had restarted or stepped down"),
        None if silence < shared.timeouts.heartbeat * FAILOVER_HEARTBEATS => {
            format!("other nodes had lost contact with leader {leader}")
        }
        Some(Absence::Silent) | None => format!("leader {leader} was silent for {}", format(silence)),
    };
    Cause { text, is_planned: false }
}
