//! The batcher: one task that packs waiting proposals into log entries.
//!
//! An entry is *under way* from its submission to Raft until its result is known.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use holdfast_ledger::Command;
use openraft_rt::{AsyncRuntime, Instant, Mpsc, MpscReceiver, Select2};

use super::bounds::BoundsSchedule;
use super::encode::{encode_commands, encode_entry};
use super::{ProposeError, QueuedProposal};
use crate::clock::ClockFault;
use crate::limits::raft::{
    CLOCK_POLL, CLOCK_WAIT, ENTRY_BYTES_MAX, ENTRY_COMMANDS_ENOUGH, ENTRY_COMMANDS_MAX, ENTRY_GATHER,
    RULES_WAIT,
};
use crate::metrics::counters::RaftCounters;
use crate::raft::leadership::Leadership;
use crate::raft::writes::{PendingWrite, WriteOutcome};
use crate::replica::AppliedCommands;

type ReceiverOf<R, T> = <<R as AsyncRuntime>::Mpsc as Mpsc>::Receiver<T>;

/// An entry that was handed to Raft, with the proposals in it.
struct EntryUnderWay<R: AsyncRuntime> {
    writing: PendingWrite<R>,
    waiting: Vec<QueuedProposal<R>>,
    began: u64,
    /// A small entry does not follow this one before this time, unless this one has finished.
    gather_until: R::Instant,
}

enum BatcherEvent<R: AsyncRuntime> {
    Arrived(Option<QueuedProposal<R>>),
    Finished(WriteOutcome),
}

/// Packs waiting proposals into log entries. Ends after the last [`super::Proposer`] was dropped.
pub(crate) struct Batcher<R: AsyncRuntime> {
    leadership: Leadership<R>,
    queue: ReceiverOf<R, QueuedProposal<R>>,
    metrics: Arc<RaftCounters>,
    bounds: BoundsSchedule,
    under_way: VecDeque<EntryUnderWay<R>>,
    under_way_max: usize,
    /// A proposal that did not fit into the previous entry, or that waits for it.
    deferred: Option<QueuedProposal<R>>,
    /// How long commands wait until all members have reported their rules version, in a new cluster or below the floor.
    rules_deadline: Option<R::Instant>,
}

impl<R: AsyncRuntime> Batcher<R> {
    pub(crate) fn new(
        leadership: Leadership<R>,
        queue: ReceiverOf<R, QueuedProposal<R>>,
        metrics: Arc<RaftCounters>,
        under_way_max: usize,
    ) -> Self {
        let under_way = VecDeque::with_capacity(under_way_max);
        let under_way_max = under_way_max.max(1);
        Batcher {
            leadership,
            queue,
            metrics,
            bounds: BoundsSchedule::default(),
            under_way,
            under_way_max,
            deferred: None,
            rules_deadline: None,
        }
    }

    pub(crate) async fn run(mut self) {
        loop {
            match self.next_event().await {
                BatcherEvent::Finished(written) => {
                    if matches!(written, WriteOutcome::NotLeader(Some(_))) {
                        self.leadership.wait_until_leader_is_clear(true).await;
                    }
                    self.finish_oldest_entry(written);
                }
                BatcherEvent::Arrived(Some(first)) => self.propose_with(first).await,
                BatcherEvent::Arrived(None) => break,
            }
        }
        while let Some(written) = self.wait_for_oldest_entry().await {
            self.finish_oldest_entry(written);
        }
    }

    async fn next_event(&mut self) -> BatcherEvent<R> {
        if self.under_way.len() >= self.under_way_max
            && let Some(written) = self.wait_for_oldest_entry().await
        {
            return BatcherEvent::Finished(written);
        }
        let arrived = match (self.deferred.take(), self.under_way.front_mut()) {
            (Some(deferred), _) => Some(deferred),
            (None, None) => self.queue.recv().await,
            // Finished entries come first: they make room, and their callers wait.
            (None, Some(first)) => match R::select2(&mut first.writing, self.queue.recv()).await {
                Select2::First(written) => return BatcherEvent::Finished(written),
                Select2::Second(arrived) => arrived,
            },
        };
        // While only a few commands wait, they wait briefly for the previous entry, so that more commands can join
        // them.
        if arrived.as_ref().is_some_and(|first| first.commands_waiting() < ENTRY_COMMANDS_ENOUGH)
            && let Some(until) = self.under_way.back().map(|last| last.gather_until)
            && R::Instant::now() < until
            && let Ok(Some(written)) = R::timeout_at(until, self.wait_for_oldest_entry()).await
        {
            self.deferred = arrived;
            return BatcherEvent::Finished(written);
        }
        BatcherEvent::Arrived(arrived)
    }

    /// Waits for the result of the oldest entry under way. `None` if there is none.
    async fn wait_for_oldest_entry(&mut self) -> Option<WriteOutcome> {
        let first = self.under_way.front_mut()?;
        Some((&mut first.writing).await)
    }

    /// Makes an entry of `first` and the other waiting proposals.
    async fn propose_with(&mut self, first: QueuedProposal<R>) {
        self.leadership.wait_until_leader_is_clear(false).await;
        if !self.leadership.may_lead() {
            let leader = self.leadership.leader();
            return self.refuse_all(first, |_| ProposeError::NotLeader(leader.clone()));
        }
        let stamp_ms = match stamp(&self.leadership).await {
            Ok(stamp_ms) => stamp_ms,
            Err(fault) => {
                if matches!(fault, ClockFault::Off { .. }) {
                    self.metrics.clock_faults.fetch_add(1, Ordering::Relaxed);
                }
                self.leadership.hand_over_for_clock_fault(fault).await;
                return self.refuse_all(first, |_| ProposeError::Clock(fault));
            }
        };
        // The first entry of an empty book (revision 0) sets the rules version.
        let rules_version = match self.leadership.replica().revision() {
            0 => Some(self.choose_initial_rules().await),
            _ => None,
        };
        if self.leadership.is_below_floor() && !self.raise_to_floor(stamp_ms).await {
            return self.refuse_all(first, |_| ProposeError::Late);
        }
        let waiting = self.fill_entry(first);
        let (waiting, only_in_term) = self.refuse_used_ids(waiting);
        if waiting.is_empty() {
            return;
        }
        let calendars: Vec<_> =
            waiting.iter().flat_map(|proposal| proposal.calendars.iter().cloned()).collect();
        let bounds = self.bounds.bounds_for_entry(self.leadership.replica(), stamp_ms, &calendars);
        let payload =
            encode_entry(stamp_ms, &bounds, rules_version, waiting.iter().map(|proposal| &proposal.encoded));
        self.submit_to_raft(payload, waiting, only_in_term).await;
    }

    /// A proposal can require that some reservation ids were never used. Refuses the proposals for which this is not
    /// certain, and returns the others. If any of those has such ids, also returns the term in which the entry must be
    /// written.
    ///
    /// Once the book has an entry of this leader's term, any earlier reserve with such an id is in the book or under way on this
    /// node.
    fn refuse_used_ids(&self, waiting: Vec<QueuedProposal<R>>) -> (Vec<QueuedProposal<R>>, Option<u64>) {
        if waiting.iter().all(|proposal| proposal.new_ids.is_empty()) {
            return (waiting, None);
        }
        let replica = self.leadership.replica();
        let term = replica.term();
        let book_is_current = term == self.leadership.term();
        // Looks at the proposals before the book. In the other order, a reserve that is applied between the two would be missed.
        let (not_under_way, mut maybe_used): (Vec<_>, Vec<_>) = waiting.into_iter().partition(|proposal| {
            proposal.new_ids.is_empty() || (book_is_current && proposal.has_new_ids_alone())
        });
        let (new, in_book): (Vec<_>, Vec<_>) = replica.read(|book| {
            not_under_way.into_iter().partition(|proposal| !proposal.new_ids.iter().any(|id| book.knows(*id)))
        });
        maybe_used.extend(in_book);
        answer_all(maybe_used, &ProposeError::NotNew);
        let has_new_ids = new.iter().any(|proposal| !proposal.new_ids.is_empty());
        (new, has_new_ids.then_some(term))
    }

    /// The newest rules version that all members support. `None` if a member has not reported in time.
    async fn wait_for_common_rules(&mut self) -> Option<u32> {
        let give_up = *self.rules_deadline.get_or_insert_with(|| R::Instant::now() + RULES_WAIT);
        self.leadership.wait_for_common_rules(give_up).await
    }

    /// The rules version of a new cluster.
    async fn choose_initial_rules(&mut self) -> u32 {
        self.wait_for_common_rules().await.unwrap_or_else(|| {
            let floor = self.leadership.floor();
            tracing::warn!(
                "a node has not reported its rules version, so the new cluster begins with version {floor}; \
                 run `holdfast upgrade finish` when all nodes are up"
            );
            floor
        })
    }

    /// Puts the raise into the log before any other command. Repeating it changes nothing. False: it is not allowed yet.
    async fn raise_to_floor(&mut self, stamp_ms: u64) -> bool {
        // A member that is too old has this long to answer.
        self.wait_for_common_rules().await;
        if !self.leadership.may_raise_to_floor() {
            return false;
        }
        let rules_version = self.leadership.floor();
        tracing::warn!(
            "raising the rules from version {} to {rules_version}, the oldest that this release serves; \
             run `holdfast doctor`, and see docs/operate/upgrades.md",
            self.leadership.replica().rules_version()
        );
        let raise = encode_commands(&[Command::RaiseRules { rules_version, actor: self.leadership.actor() }]);
        self.submit_to_raft(encode_entry(stamp_ms, &[], None, [&raise].into_iter()), Vec::new(), None).await;
        true
    }

    fn fill_entry(&mut self, first: QueuedProposal<R>) -> Vec<QueuedProposal<R>> {
        let mut commands = 0;
        let mut cost = 0;
        let mut bytes = 0;
        let cost_max = self.leadership.replica().entry_cost_max();
        let mut waiting = Vec::new();
        let mut next = Some(first);
        while let Some(candidate) = next {
            let full = commands + candidate.count > ENTRY_COMMANDS_MAX
                || cost + candidate.cost > cost_max
                || bytes + candidate.encoded.len() > ENTRY_BYTES_MAX;
            if full && commands > 0 {
                self.deferred = Some(candidate);
                break;
            }
            match candidate.take() {
                Some(taken) => {
                    commands += taken.count;
                    cost += taken.cost;
                    bytes += taken.encoded.len();
                    waiting.push(taken);
                }
                None => _ = self.metrics.proposals_late.fetch_add(1, Ordering::Relaxed),
            }
            next = self.queue.try_recv().ok();
        }
        if commands > 0 {
            self.metrics.entry_commands.record(commands as u64);
            self.metrics.entry_bytes.record(bytes as u64);
        }
        waiting
    }

    async fn submit_to_raft(
        &mut self,
        payload: Bytes,
        waiting: Vec<QueuedProposal<R>>,
        only_in_term: Option<u64>,
    ) {
        let began = self.metrics.begin();
        let gather_until = R::Instant::now() + ENTRY_GATHER;
        match self.leadership.write(payload, only_in_term).await {
            Ok(writing) => self.under_way.push_back(EntryUnderWay { writing, waiting, began, gather_until }),
            Err(why) => answer_all(waiting, &ProposeError::Unknown(why)),
        }
        self.metrics.entries_under_way.store(self.under_way.len() as u64, Ordering::Relaxed);
    }

    fn finish_oldest_entry(&mut self, written: WriteOutcome) {
        let Some(EntryUnderWay { waiting, began, .. }) = self.under_way.pop_front() else { return };
        self.metrics.entries_under_way.store(self.under_way.len() as u64, Ordering::Relaxed);
        self.metrics.commit_us.record(self.metrics.elapsed_us(began));
        let counted = waiting.len() as u64;
        let (counter, error) = match written {
            WriteOutcome::Applied(entry) => {
                self.metrics.proposals_ok.fetch_add(counted, Ordering::Relaxed);
                return distribute_answers(entry, waiting);
            }
            WriteOutcome::NotLeader(leader) => {
                (&self.metrics.proposals_refused, ProposeError::NotLeader(leader))
            }
            WriteOutcome::Unknown(why) => (&self.metrics.proposals_unknown, ProposeError::Unknown(why)),
        };
        counter.fetch_add(counted, Ordering::Relaxed);
        answer_all(waiting, &error);
    }

    /// Refuses `first` and all other waiting proposals. None of them was handed to Raft.
    fn refuse_all(&mut self, first: QueuedProposal<R>, error: impl Fn(&QueuedProposal<R>) -> ProposeError) {
        let mut next = Some(first);
        while let Some(waiting) = next {
            if let Some(waiting) = waiting.take() {
                let error = error(&waiting);
                waiting.answer(Err(error));
            }
            self.metrics.proposals_refused.fetch_add(1, Ordering::Relaxed);
            next = self.deferred.take().or_else(|| self.queue.try_recv().ok());
        }
    }
}

/// A stamp for a new entry. In a new term the leader may have to wait for its first round of heartbeats.
async fn stamp<R: AsyncRuntime>(leadership: &Leadership<R>) -> Result<u64, ClockFault> {
    let give_up = R::Instant::now() + CLOCK_WAIT;
    loop {
        match leadership.stamp() {
            Err(ClockFault::NoQuorum { .. }) if R::Instant::now() < give_up && leadership.may_lead() => {
                R::sleep(CLOCK_POLL).await;
            }
            other => return other,
        }
    }
}

fn answer_all<R: AsyncRuntime>(waiting: Vec<QueuedProposal<R>>, error: &ProposeError) {
    for one in waiting {
        one.answer(Err(error.clone()));
    }
}

/// Gives each proposal its part of the entry's answers.
fn distribute_answers<R: AsyncRuntime>(applied: AppliedCommands, mut waiting: Vec<QueuedProposal<R>>) {
    if waiting.len() == 1 {
        return waiting.remove(0).answer(Ok(applied));
    }
    let AppliedCommands { index, term, mut first_revision, clock_ms, answers } = applied;
    let mut answers = answers.into_iter();
    for one in waiting {
        let count = one.count;
        let part: Vec<_> = answers.by_ref().take(count).collect();
        one.answer(Ok(AppliedCommands { index, term, first_revision, clock_ms, answers: part }));
        first_revision += count as u64;
    }
}
