//! The bounded queue in which commands wait until the batcher packs them into a Raft log entry. A caller adds its
//! commands here, and waits for their answers until its deadline.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicUsize, Ordering};

use bytes::Bytes;
use holdfast_ledger::plan::Calendar;
use holdfast_ledger::{Command, ReservationId};
use openraft_rt::{AsyncRuntime, Instant, Mpsc, MpscSender, Oneshot, OneshotSender};

use super::encode::encode_commands;
use super::refuse::{Refuser, ReservesUnderWay};
use super::{ProposeError, UnknownWhy};
use crate::limits::raft::ENTRY_COMMANDS_MAX;
use crate::replica::AppliedCommands;

type SenderOf<R, T> = <<R as AsyncRuntime>::Mpsc as Mpsc>::Sender<T>;
type ReceiverOf<R, T> = <<R as AsyncRuntime>::Mpsc as Mpsc>::Receiver<T>;
type OnceSenderOf<R, T> = <<R as AsyncRuntime>::Oneshot as Oneshot>::Sender<T>;

/// In the queue: the batcher may take it, or the caller may give up.
const WAITING: u8 = 0;
/// In an entry that was or will be handed to Raft.
const HANDED_OVER: u8 = 1;
/// The caller gave up: the batcher drops it.
const GIVEN_UP: u8 = 2;

/// One proposal in the queue.
pub(crate) struct QueuedProposal<R: AsyncRuntime> {
    pub(super) encoded: Bytes,
    pub(super) count: usize,
    /// The sum of [`Command::cost`].
    pub(super) cost: usize,
    /// The calendars of the plans that the proposal publishes. The entry must carry the start and end times of their
    /// periods.
    pub(super) calendars: Vec<Arc<Calendar>>,
    /// The proposal is refused if any of these ids may be in use.
    pub(super) new_ids: Vec<ReservationId>,
    pub(super) deadline: R::Instant,
    stage: Arc<AtomicU8>,
    /// `None` after the batcher has taken the proposal.
    queued: Option<QueuedCount>,
    /// Lives until the proposal is answered, even if its caller has given up.
    under_way: ReservesUnderWay,
    reply: OnceSenderOf<R, Result<AppliedCommands, ProposeError>>,
}

/// Counts commands as waiting until it is dropped. So the count stays right if the caller is dropped while it queues
/// them, or if the queue is dropped.
struct QueuedCount {
    count: usize,
    all: Arc<AtomicUsize>,
}

impl QueuedCount {
    fn begin(count: usize, all: &Arc<AtomicUsize>, most: usize) -> Option<Self> {
        let add = |held: usize| held.checked_add(count).filter(|sum| *sum <= most);
        all.try_update(Ordering::AcqRel, Ordering::Acquire, add).ok()?;
        Some(QueuedCount { count, all: all.clone() })
    }
}

impl Drop for QueuedCount {
    fn drop(&mut self) {
        self.all.fetch_sub(self.count, Ordering::AcqRel);
    }
}

impl<R: AsyncRuntime> QueuedProposal<R> {
    /// Takes the proposal for an entry. `None` if the caller has given up or the deadline has passed.
    pub(super) fn take(mut self) -> Option<Self> {
        self.queued = None;
        if self.stage.load(Ordering::Acquire) == WAITING && R::Instant::now() >= self.deadline {
            self.answer(Err(ProposeError::Late));
            return None;
        }
        let handed = self.stage.compare_exchange(WAITING, HANDED_OVER, Ordering::AcqRel, Ordering::Acquire);
        handed.is_ok().then_some(self)
    }

    /// The commands of all proposals that wait, this one included.
    pub(super) fn commands_waiting(&self) -> usize {
        self.queued.as_ref().map_or(0, |queued| queued.all.load(Ordering::Relaxed))
    }

    /// Whether no other proposal under way reserves one of the new ids.
    pub(super) fn has_new_ids_alone(&self) -> bool {
        self.under_way.is_only_proposal_for(&self.new_ids)
    }

    pub(super) fn answer(self, outcome: Result<AppliedCommands, ProposeError>) {
        // A caller may repeat an id as soon as it has the answer. That id must not count as under way then.
        drop(self.under_way);
        // An error means that the caller gave up at its deadline.
        let _ = self.reply.send(outcome);
    }
}

/// Hands commands to the batcher. Cheap to clone.
pub(crate) struct Proposer<R: AsyncRuntime> {
    queue: SenderOf<R, QueuedProposal<R>>,
    queued: Arc<AtomicUsize>,
    queued_max: usize,
    refuser: Arc<Refuser>,
}

impl<R: AsyncRuntime> Clone for Proposer<R> {
    fn clone(&self) -> Self {
        let queue = self.queue.clone();
        let queued = self.queued.clone();
        let refuser = self.refuser.clone();
        Proposer { queue, queued, queued_max: self.queued_max, refuser }
    }
}

impl<R: AsyncRuntime> Proposer<R> {
    /// A queue of at most `queued_max` commands, and the receiver for the batcher.
    pub(crate) fn new(queued_max: usize) -> (Self, ReceiverOf<R, QueuedProposal<R>>) {
        // Each proposal has at least one command, so the count reaches its limit before the channel is full.
        let (queue, receiver) = R::Mpsc::channel(queued_max.max(1));
        (Proposer { queue, queued: Arc::default(), queued_max, refuser: Arc::default() }, receiver)
    }

    pub(crate) fn refuser(&self) -> &Refuser {
        &self.refuser
    }

    /// Number of waiting commands.
    pub(crate) fn queued(&self) -> usize {
        self.queued.load(Ordering::Relaxed)
    }

    /// Proposes `commands` together, in one entry and in this order, and waits for their answers.
    pub(crate) async fn propose(
        &self,
        commands: &[Command],
        deadline: R::Instant,
    ) -> Result<AppliedCommands, ProposeError> {
        self.propose_new(commands, Vec::new(), deadline).await
    }

    /// As [`Proposer::propose`]. Proposes nothing if one of `new_ids`, which the commands reserve, may be in use.
    pub(crate) async fn propose_new(
        &self,
        commands: &[Command],
        new_ids: Vec<ReservationId>,
        deadline: R::Instant,
    ) -> Result<AppliedCommands, ProposeError> {
        check_command_count(commands)?;
        let calendars = super::bounds::check_calendars(commands)?;

        // Queue the proposal, if there is room.
        let count = commands.len();
        let queued =
            QueuedCount::begin(count, &self.queued, self.queued_max).ok_or(ProposeError::Overloaded)?;
        let stage = Arc::new(AtomicU8::new(WAITING));
        let (reply, answer) = R::Oneshot::channel();
        let proposal = QueuedProposal {
            encoded: encode_commands(commands),
            count,
            cost: commands.iter().map(Command::cost).sum(),
            calendars,
            new_ids,
            deadline,
            stage: stage.clone(),
            queued: Some(queued),
            under_way: self.refuser.begin(commands),
            reply,
        };
        if self.queue.send(proposal).await.is_err() {
            return Err(ProposeError::Stopping);
        }

        // Wait for its answers.
        match R::timeout_at(deadline, answer).await {
            Ok(Ok(outcome)) => {
                if let Ok(answered) = &outcome {
                    self.refuser.note_refusals(commands, &answered.answers);
                }
                outcome
            }
            // The batcher has ended. It certainly did not propose commands that it had not taken.
            Ok(Err(_)) => Err(give_up(&stage, ProposeError::Stopping, UnknownWhy::Stopped)),
            Err(_) => Err(give_up(&stage, ProposeError::Late, UnknownWhy::TimedOut)),
        }
    }
}

fn check_command_count(commands: &[Command]) -> Result<(), ProposeError> {
    if commands.is_empty() || commands.len() > ENTRY_COMMANDS_MAX {
        let problem = format!("must have 1 to {ENTRY_COMMANDS_MAX} elements, not {}", commands.len());
        return Err(ProposeError::Invalid { field: "commands".into(), problem });
    }
    Ok(())
}

/// Withdraws a proposal. If the batcher has not taken it yet, it has no effect, and the result is `certain`. Otherwise
/// the outcome is unknown.
fn give_up(stage: &AtomicU8, certain: ProposeError, unknown: UnknownWhy) -> ProposeError {
    match stage.compare_exchange(WAITING, GIVEN_UP, Ordering::AcqRel, Ordering::Acquire) {
        Ok(_) => certain,
        Err(_) => ProposeError::Unknown(unknown),
    }
}
