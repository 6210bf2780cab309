//! The callers of a world: requests of gateways, single calls of executors and operators, and calls about emergency shards. All
//! of them are state machines of the client crate.

use holdfast_client::Command;
use holdfast_client::core::{
    Call, CommandCall, Kind, Life, LifeStep, Next, Reply, Stage, Step, Ticket, Verdict,
};
use holdfast_ledger::OtherNames;
use holdfast_ledger::ReservationId;
use holdfast_ledger::answer::Answer;
use holdfast_ledger::capacity::ReserveOptions;
use holdfast_ledger::command::Sender;
use holdfast_ledger::labels::SentLabels;
use holdfast_proto::convert::answers::Decided;

use super::cheats::Cheat;
use super::proxied::Proxied;
use super::reconciling::Reconciling;

/// The state machine that an actor runs.
pub enum Driver {
    /// A request of an application that uses the client directly, from the reserve to its end.
    Life(Box<Life>),
    /// A request that a gateway forwards to a provider.
    Proxied(Box<Proxied>),
    Call(Box<CommandCall>),
    Shard(Box<LedgerCall>),
    /// An unfinished operation from a gateway's journal.
    Reconciling(Box<Reconciling>),
    Cheat(Box<Cheat>),
}

/// A call with a command in the ledger's own type: about emergency shards, or of a caller that cheats.
pub struct LedgerCall {
    pub command: holdfast_ledger::Command,
    call: Call,
    /// How the call ended. `None` while it is under way.
    pub verdict: Option<Verdict>,
    /// The answer of the ledger.
    pub answer: Option<Answer>,
}

/// The payload of an answer.
#[derive(Clone)]
pub enum Brought {
    /// The decision about a reservation.
    Decided(Decided),
    /// The answer about shards, in the ledger's own type.
    Shard(Answer),
}

/// What an actor needs next.
pub enum NextAction {
    /// Send its command.
    Send,
    /// Pause, ms.
    Pause(u64),
    /// Wait for its program.
    Idle,
    /// Nothing. The actor is done.
    Over,
}

/// The sender and the labels that are attached to an actor's commands.
#[derive(Clone, Default)]
pub struct Envelope {
    /// The sender, as the ledger sees it.
    pub by: Option<Sender>,
    /// The labels of its reserves and reports.
    pub labels: SentLabels,
    /// The other names of the models of its reserves.
    pub other_names: OtherNames,
    /// The options of its reserves. If they have `rate_tokens`, its settlements have some too.
    pub options: ReserveOptions,
}

impl Envelope {
    pub fn new(by: Sender, labels: SentLabels) -> Self {
        Envelope { by: Some(by), labels, ..Envelope::default() }
    }

    /// A command as the ledger gets it.
    pub fn around(&self, mut command: Command) -> Command {
        match &mut command {
            Command::Reserve(reserve) => {
                reserve.request.labels = self.labels.clone();
                reserve.request.other_names = self.other_names.clone();
                reserve.options = self.options.clone().into_shared();
            }
            Command::Report(report) => report.request.labels = self.labels.clone(),
            // The usage may be more or less than the hold.
            Command::Settle(settle) => {
                settle.rate_tokens = self.options.rate_tokens.map(|held| held * 3 % 500)
            }
            _ => {}
        }
        command.sent_by(self.by.as_ref())
    }
}

/// A caller.
pub struct Actor {
    pub gateway: usize,
    pub driver: Driver,
    pub envelope: Envelope,
    /// The number of the latest attempt. Answers to earlier attempts are ignored.
    pub serial: u32,
    /// The current attempt, and the member that it was sent to.
    pub waiting: Option<(u32, usize)>,
    /// When the actor wakes up, ms.
    pub due_ms: Option<u64>,
    /// When the actor was done, ms.
    pub over_ms: Option<u64>,
    /// The actor's gateway was killed, so nobody receives its answers.
    pub is_gone: bool,
    /// Its place in the gateway's queue, later its slot.
    pub turn: Option<Ticket>,
    /// Whether the actor still waits in the queue.
    pub is_queued: bool,
}

impl Actor {
    pub fn new(gateway: usize, driver: Driver) -> Self {
        Actor {
            gateway,
            driver,
            envelope: Envelope::default(),
            serial: 0,
            waiting: None,
            due_ms: None,
            over_ms: None,
            is_gone: false,
            turn: None,
            is_queued: false,
        }
    }

    /// Whether anything can still happen to the actor.
    pub fn is_alive(&self) -> bool {
        self.over_ms.is_none() && !self.is_gone
    }

    /// Whether only its program can make the actor continue.
    pub fn waits_for_program(&self) -> bool {
        self.is_alive() && self.waiting.is_none() && self.due_ms.is_none() && !self.is_queued
    }

    /// The request, if it waits for its program.
    pub fn idle_life(&mut self) -> Option<&mut Life> {
        let idle = self.waits_for_program();
        match &mut self.driver {
            Driver::Life(life) if idle => Some(life),
            _ => None,
        }
    }

    pub fn life(&self) -> Option<&Life> {
        match &self.driver {
            Driver::Life(life) => Some(life),
            _ => None,
        }
    }

    /// The reservation that the actor has to end. It has another id than the reserve if an earlier reserve had the same
    /// idempotency key.
    pub fn reservation(&self) -> Option<ReservationId> {
        match &self.driver {
            Driver::Reconciling(reconciling) => Some(reconciling.id),
            Driver::Proxied(proxied) => Some(proxied.reservation()),
            _ => self.life().map(reservation_of),
        }
    }

    /// The id of the reserve.
    pub fn requested_id(&self) -> Option<ReservationId> {
        match &self.driver {
            Driver::Life(life) => Some(life.id()),
            Driver::Proxied(proxied) => Some(proxied.requested_id),
            _ => None,
        }
    }

    /// Stops the actor, because its gateway was killed.
    pub fn die(&mut self) {
        self.is_gone = true;
        self.waiting = None;
        self.due_ms = None;
        self.turn = None;
    }

    /// The command to send. `None` for a [`LedgerCall`].
    pub fn outgoing(&self) -> Option<Command> {
        match &self.driver {
            Driver::Life(life) => life.outgoing().map(|command| command.into_owned()),
            Driver::Call(call) => Some(call.outgoing().into_owned()),
            Driver::Proxied(proxied) => proxied.call.as_ref().map(|call| call.outgoing().into_owned()),
            Driver::Reconciling(reconciling) => {
                reconciling.call.as_ref().map(|call| call.outgoing().into_owned())
            }
            Driver::Shard(_) | Driver::Cheat(_) => None,
        }
    }

    /// Takes the reply to the current attempt.
    pub fn on_reply(
        &mut self,
        now_ms: u64,
        reply: Reply,
        brought: Option<Brought>,
        random: u64,
    ) -> NextAction {
        self.waiting = None;
        self.due_ms = None;
        let (decided, answer) = match brought {
            Some(Brought::Decided(decided)) => (Some(decided), None),
            Some(Brought::Shard(answer)) => (None, Some(answer)),
            None => (None, None),
        };
        match &mut self.driver {
            Driver::Life(life) => {
                let step = life.on_reply(now_ms, reply, decided, random);
                of_life(life, step)
            }
            Driver::Call(call) => of_call(call.on_reply(now_ms, reply, decided, random)),
            Driver::Proxied(proxied) => {
                let next = proxied.call.as_mut().map(|call| call.on_reply(now_ms, reply, decided, random));
                next.map_or(NextAction::Idle, |next| proxied.follow(next, now_ms))
            }
            Driver::Reconciling(reconciling) => {
                let next =
                    reconciling.call.as_mut().map(|call| call.on_reply(now_ms, reply, decided, random));
                next.map_or(NextAction::Idle, |next| reconciling.follow(next, now_ms))
            }
            Driver::Shard(call) => call.on_reply(now_ms, reply, answer, random),
            Driver::Cheat(cheat) => cheat.call.on_reply(now_ms, reply, answer, random),
        }
    }

    /// Continues after a pause.
    pub fn resume(&mut self, now_ms: u64) -> NextAction {
        self.due_ms = None;
        match &mut self.driver {
            Driver::Life(life) => {
                let step = life.resume(now_ms);
                of_life(life, step)
            }
            Driver::Call(call) => of_call(call.resume(now_ms)),
            Driver::Shard(call) => call.resume(now_ms),
            Driver::Cheat(cheat) => cheat.call.resume(now_ms),
            Driver::Proxied(proxied) => proxied.resume(now_ms),
            Driver::Reconciling(reconciling) => reconciling.resume(now_ms),
        }
    }
}

impl LedgerCall {
    /// Makes a call that ends at `deadline_ms` at the latest.
    pub fn new(command: holdfast_ledger::Command, deadline_ms: u64) -> Self {
        LedgerCall { command, call: Call::new(Kind::Repeatable, deadline_ms), verdict: None, answer: None }
    }

    pub fn resume(&mut self, now_ms: u64) -> NextAction {
        let step = self.call.resume(now_ms);
        self.follow(step)
    }

    fn on_reply(&mut self, now_ms: u64, reply: Reply, answer: Option<Answer>, random: u64) -> NextAction {
        self.answer = answer;
        let step = self.call.on_reply(now_ms, reply, random);
        self.follow(step)
    }

    fn follow(&mut self, step: Step) -> NextAction {
        match step {
            Step::Send { .. } | Step::Close => NextAction::Send,
            Step::Pause { ms } => NextAction::Pause(ms),
            Step::End(verdict) => {
                self.verdict = Some(verdict);
                NextAction::Over
            }
        }
    }
}

/// The reservation that a request has to end.
pub fn reservation_of(life: &Life) -> ReservationId {
    life.held().map_or(life.id(), |hold| hold.id())
}

/// What a step of a request needs from the world.
pub fn of_life(life: &Life, step: LifeStep) -> NextAction {
    match step {
        LifeStep::Send => NextAction::Send,
        LifeStep::Pause { ms } => NextAction::Pause(ms),
        LifeStep::Idle if matches!(life.stage(), Stage::Over(_)) => NextAction::Over,
        LifeStep::Idle => NextAction::Idle,
    }
}

/// What a step of a call needs from the world.
pub fn of_call(next: Next) -> NextAction {
    match next {
        Next::Send => NextAction::Send,
        Next::Pause { ms } => NextAction::Pause(ms),
        Next::End(_) => NextAction::Over,
    }
}
