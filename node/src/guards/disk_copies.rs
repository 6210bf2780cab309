//! Tells two processes apart that run with copies of one disk, for example after somebody has copied a virtual machine.
//!
//! Each process picks a random number at its start, which names this incarnation of the member. All its messages to
//! other members contain the number, in the field `run`. An answer proves that a process is alive. Suppose that this
//! node sees one incarnation of a member and then sends a request. If another incarnation of that member answers, the
//! one that did not answer is refused:
//!
//! - If the one that answers was seen first, the other one is a *copy*. It may never take part, all members hear of it, and it stops
//!   when it hears of it itself.
//! - Otherwise the earlier one has usually ended, and its last messages were late. Only its calls are refused.
//!
//! A process that runs alone is never refused. If the refused process still runs, both processes were running when the request
//! was sent.
//!
//! *Not promised*: two copies can both vote and acknowledge until a member has seen both. A copy that includes the memory of a
//! running process has the same number, so nobody notices it.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_proto::v1;
use openraft_rt::{AsyncRuntime, Instant};
use parking_lot::{Mutex, MutexGuard};
use rand::RngExt;

use crate::limits::raft::{COPY_REPORTED, RUN_RECENT, RUNS_REMEMBERED};
use crate::peers::member::NodeId;

/// The incarnations of the members that this node has seen.
pub(crate) struct Incarnations<R: AsyncRuntime> {
    me: NodeId,
    /// The incarnation of this process.
    own_id: u64,
    members: Mutex<BTreeMap<NodeId, SeenIncarnations<R::Instant>>>,
}

/// The incarnations of one member.
struct SeenIncarnations<I>(Vec<Incarnation<I>>);

struct Incarnation<I> {
    id: u64,
    first_seen: I,
    last_seen: I,
    /// When this node sent the latest request that the incarnation has answered.
    answered_request_sent_at: Option<I>,
    is_copy: bool,
    /// Set when this incarnation was detected as a copy: the time until which this node reports it.
    reported_until: Option<I>,
}

impl<R: AsyncRuntime> Incarnations<R> {
    /// Picks the random id of this process, which is node `me`. It is never 0.
    pub(crate) fn new(me: NodeId) -> Self {
        Incarnations { me, own_id: R::thread_rng().random::<u64>().max(1), members: Mutex::default() }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, SeenIncarnations<R::Instant>>> {
        self.members.lock()
    }

    /// The incarnation of this process.
    pub(crate) fn own_id(&self) -> u64 {
        self.own_id
    }

    /// Notes a call of a member. `incarnation` is 0 if the member has an earlier release, which sends none.
    ///
    /// # Errors
    /// Another process runs with the member's disk, or the caller has ended. The text says what to do.
    pub(crate) fn note_call(&self, member: NodeId, incarnation: u64) -> Result<(), String> {
        self.note(member, incarnation, |seen, now| {
            // A node never calls itself. So a caller with this node's own id must be a copy.
            seen.note_seen(incarnation, now).is_copy |= member == self.me;
            seen.may_call(incarnation)
        })
    }

    /// Notes an answer of a member. `sent_at` is when the request was sent, if that is known.
    ///
    /// # Errors
    /// The member answers from a copy of its disk.
    pub(crate) fn note_answer(
        &self,
        member: NodeId,
        incarnation: u64,
        sent_at: Option<R::Instant>,
    ) -> Result<(), String> {
        self.note(member, incarnation, |seen, now| seen.note_answer(incarnation, sent_at, now))
    }

    fn note(
        &self,
        member: NodeId,
        incarnation: u64,
        may_take_part: impl FnOnce(&mut SeenIncarnations<R::Instant>, R::Instant) -> bool,
    ) -> Result<(), String> {
        if incarnation == 0 || incarnation == self.own_id {
            return Ok(());
        }
        let now = R::Instant::now();
        let mut members = self.lock();
        let seen = members.entry(member).or_insert_with(|| SeenIncarnations(Vec::new()));
        if may_take_part(seen, now) {
            return Ok(());
        }
        if seen.report(incarnation, now, now + COPY_REPORTED) {
            tracing::warn!(member, "{}", describe_copy(member));
        }
        Err(describe_refusal(member))
    }

    /// Notes the copies that another member reports. Returns the members with a copy that this node did not know.
    ///
    /// # Errors
    /// This process runs with a copy, and must stop.
    pub(crate) fn note_reported_copies(&self, copies: &[v1::DiskCopy]) -> Result<Vec<NodeId>, String> {
        let mut new = Vec::new();
        for copy in copies {
            let member = copy.node_id;
            if copy.run == self.own_id {
                return Err(describe_refusal(member));
            }
            let now = R::Instant::now();
            let mut members = self.lock();
            let seen = members.entry(member).or_insert_with(|| SeenIncarnations(Vec::new()));
            let copied = seen.note_seen(copy.run, now);
            if !copied.is_copy {
                copied.is_copy = true;
                new.push(member);
            }
            let left = Duration::from_millis(copy.left_ms).min(COPY_REPORTED);
            if seen.report(copy.run, now, now + left) {
                tracing::warn!(member, "{}", describe_copy(member));
            }
        }
        Ok(new)
    }

    /// The copies that this node reports, for the other members.
    pub(crate) fn copies(&self) -> Vec<v1::DiskCopy> {
        let now = R::Instant::now();
        let members = self.lock();
        let mut copies = Vec::new();
        for (member, seen) in members.iter() {
            copies.extend(seen.reported_copies(now).map(|(incarnation, left)| v1::DiskCopy {
                node_id: *member,
                run: incarnation,
                left_ms: left.as_millis() as u64,
            }));
        }
        copies
    }

    /// The text of `NodeHandle::copied_disks`.
    pub(crate) fn problems(&self) -> Vec<String> {
        let now = R::Instant::now();
        let members = self.lock();
        let copied = members.iter().filter(|(_, seen)| seen.reported_copies(now).next().is_some());
        copied.map(|(member, _)| describe_copy(*member)).collect()
    }

    /// Members of which several processes were seen lately. This node has to ask which one answers.
    pub(crate) fn members_in_doubt(&self) -> Vec<NodeId> {
        let now = R::Instant::now();
        let members = self.lock();
        members.iter().filter(|(_, seen)| seen.is_in_doubt(now)).map(|(member, _)| *member).collect()
    }
}

impl<I: Instant> SeenIncarnations<I> {
    /// Records that an incarnation was seen.
    fn note_seen(&mut self, id: u64, now: I) -> &mut Incarnation<I> {
        let incarnations = &mut self.0;
        let known = incarnations.iter().position(|incarnation| incarnation.id == id);
        let at = known.unwrap_or_else(|| {
            if incarnations.len() >= RUNS_REMEMBERED {
                let oldest =
                    incarnations.iter().enumerate().min_by_key(|(_, incarnation)| incarnation.last_seen);
                let oldest = oldest.map_or(0, |(at, _)| at);
                incarnations.remove(oldest);
            }
            let new = Incarnation {
                id,
                first_seen: now,
                last_seen: now,
                answered_request_sent_at: None,
                is_copy: false,
                reported_until: None,
            };
            incarnations.push(new);
            incarnations.len() - 1
        });
        incarnations[at].last_seen = now;
        &mut incarnations[at]
    }

    /// Whether an incarnation that was seen may call.
    fn may_call(&self, id: u64) -> bool {
        self.0
            .iter()
            .any(|incarnation| incarnation.id == id && !incarnation.is_copy && !self.is_replaced(incarnation))
    }

    /// Whether another incarnation answered a request that was sent after `incarnation` had been seen.
    fn is_replaced(&self, incarnation: &Incarnation<I>) -> bool {
        let mut others = self.0.iter().filter(|other| other.id != incarnation.id && !other.is_copy);
        others.any(|other| other.answered_request_sent_at > Some(incarnation.first_seen))
    }

    /// Notes an answer. Returns false if it comes from a copy and must be ignored.
    fn note_answer(&mut self, id: u64, sent_at: Option<I>, now: I) -> bool {
        let incarnation = self.note_seen(id, now);
        if incarnation.is_copy {
            return false;
        }
        incarnation.answered_request_sent_at = incarnation.answered_request_sent_at.max(sent_at);
        let first_seen = incarnation.first_seen;
        // This incarnation was still alive when the request was sent. One that appeared after this one, but before the
        // request, has run at the same time. So it is a copy.
        for later in self.0.iter_mut().filter(|other| other.first_seen > first_seen) {
            later.is_copy |= Some(later.first_seen) < sent_at;
        }
        true
    }

    /// Reports an incarnation until `until`, if it is a copy. Returns whether the member had no reported copy before.
    fn report(&mut self, id: u64, now: I, until: I) -> bool {
        let is_first = self.reported_copies(now).next().is_none();
        let Some(copy) = self.0.iter_mut().find(|incarnation| incarnation.id == id && incarnation.is_copy)
        else {
            return false;
        };
        copy.reported_until = copy.reported_until.max(Some(until));
        is_first
    }

    /// The reported copies, and how much longer each is reported.
    fn reported_copies(&self, now: I) -> impl Iterator<Item = (u64, Duration)> {
        self.0.iter().filter_map(move |incarnation| {
            let until = incarnation.reported_until.filter(|until| *until > now)?;
            Some((incarnation.id, until.saturating_duration_since(now)))
        })
    }

    fn is_in_doubt(&self, now: I) -> bool {
        let recent = self.0.iter().filter(|incarnation| incarnation.last_seen + RUN_RECENT > now);
        recent.filter(|incarnation| !incarnation.is_copy && !self.is_replaced(incarnation)).count() > 1
    }
}

/// The message that other processes report about a copy.
fn describe_copy(member: NodeId) -> String {
    format!(
        "a second process runs with a copy of the disk of node {member}, and the nodes refuse it. Stop that process \
         (docs/operate/runbook.md)"
    )
}

/// The error message for a refused process.
fn describe_refusal(member: NodeId) -> String {
    format!(
        "another process runs with the disk of node {member}, and the cluster goes on with that one. Somebody has \
         probably copied a virtual machine or a data directory. Let only one of the two run. To use this machine, too, \
         delete its data directory and join the cluster under a new id"
    )
}

#[cfg(test)]
mod tests {
    use holdfast_sim_runtime::{SimInstant, SimRuntime};

    use super::*;

    /// Returns an instant later than all earlier ones.
    async fn later() -> SimInstant {
        SimRuntime::sleep(Duration::from_millis(1)).await;
        SimInstant::now()
    }

    /// Node 3, as this incarnation, answers a request that is sent now.
    async fn answers(incarnations: &Incarnations<SimRuntime>, incarnation: u64) -> Result<(), String> {
        let sent_at = later().await;
        later().await;
        incarnations.note_answer(3, incarnation, Some(sent_at))
    }

    #[test]
    fn after_a_restart_only_late_messages_are_refused() {
        SimRuntime::with_seed(1).block_on(async {
            let incarnations = Incarnations::<SimRuntime>::new(1);
            let sent_at = later().await;
            for incarnation in [10, 20] {
                later().await;
                assert_eq!(incarnations.note_call(3, incarnation), Ok(()));
            }
            assert_eq!(incarnations.members_in_doubt(), [3]);
            // The answer of the ended process arrives after a long delay.
            assert_eq!(incarnations.note_answer(3, 10, Some(sent_at)), Ok(()));
            assert_eq!(answers(&incarnations, 20).await, Ok(()));
            assert!(incarnations.note_call(3, 10).is_err());
            assert_eq!(incarnations.note_call(3, 20), Ok(()));
            assert_eq!((incarnations.members_in_doubt().len(), incarnations.problems().len()), (0, 0));
        });
    }

    /// This node has started a moment ago, so it sees the new process first, and then late messages of the one before.
    #[test]
    fn a_process_that_runs_alone_takes_part_whatever_was_seen_first() {
        SimRuntime::with_seed(1).block_on(async {
            let incarnations = Incarnations::<SimRuntime>::new(1);
            for incarnation in [20, 10] {
                later().await;
                assert_eq!(incarnations.note_call(3, incarnation), Ok(()));
            }
            assert_eq!(answers(&incarnations, 20).await, Ok(()));
            assert!(incarnations.note_call(3, 10).is_err());
            assert_eq!((incarnations.note_call(3, 20), answers(&incarnations, 20).await), (Ok(()), Ok(())));
        });
    }

    #[test]
    fn a_copy_is_refused_reported_and_told_to_stop() {
        SimRuntime::with_seed(1).block_on(async {
            let incarnations = Incarnations::<SimRuntime>::new(1);
            for incarnation in [10, 20] {
                later().await;
                assert_eq!(incarnations.note_call(3, incarnation), Ok(()));
            }
            assert_eq!(answers(&incarnations, 10).await, Ok(()));
            assert!(incarnations.problems().is_empty(), "it may have ended");
            assert!(incarnations.note_call(3, 20).is_err() && answers(&incarnations, 20).await.is_err());
            assert_eq!(incarnations.note_call(3, 10), Ok(()));
            assert!(incarnations.problems()[0].contains("node 3"));

            let (other, copy) = (
                Incarnations::<SimRuntime>::new(2),
                Incarnations { own_id: 20, ..Incarnations::<SimRuntime>::new(3) },
            );
            assert_eq!(
                (
                    other.note_reported_copies(&incarnations.copies()),
                    other.note_reported_copies(&incarnations.copies())
                ),
                (Ok(vec![3]), Ok(vec![]))
            );
            assert!(
                other.note_call(3, 20).is_err() && copy.note_reported_copies(&incarnations.copies()).is_err()
            );

            SimRuntime::sleep(COPY_REPORTED).await;
            assert!(incarnations.problems().is_empty() && other.copies().is_empty());
        });
    }

    #[test]
    fn a_node_refuses_a_copy_of_its_own_disk() {
        SimRuntime::with_seed(1).block_on(async {
            let incarnations = Incarnations::<SimRuntime>::new(3);
            assert_eq!(incarnations.note_call(3, incarnations.own_id()), Ok(()));
            assert!(incarnations.note_call(3, 20).is_err());
            assert_eq!(incarnations.problems().len(), 1);
        });
    }

    #[test]
    fn members_of_an_earlier_release_are_not_told_apart() {
        SimRuntime::with_seed(1).block_on(async {
            let incarnations = Incarnations::<SimRuntime>::new(1);
            assert_eq!((incarnations.note_call(3, 10), answers(&incarnations, 10).await), (Ok(()), Ok(())));
            assert_eq!((incarnations.note_call(3, 0), answers(&incarnations, 0).await), (Ok(()), Ok(())));
        });
    }

    #[test]
    fn the_incarnations_seen_last_are_remembered() {
        SimRuntime::with_seed(1).block_on(async {
            let incarnations = Incarnations::<SimRuntime>::new(1);
            for incarnation in 1..=100 {
                assert_eq!(answers(&incarnations, 1_000).await, Ok(()));
                assert_eq!(incarnations.note_call(3, incarnation), Ok(()));
            }
            assert_eq!(incarnations.lock()[&3].0.len(), RUNS_REMEMBERED);
            assert!(incarnations.note_call(3, 99).is_err());
        });
    }
}
