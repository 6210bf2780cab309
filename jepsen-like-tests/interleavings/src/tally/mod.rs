//! An independent model of the ledger, with its own count of granted, held, spent and owed amounts. It gets every
//! committed command with the ledger's answer, predicts that answer, and reports differences.

mod adjustments;
mod admissions;
mod balance;
mod bookings;
mod cases;
mod credits;
mod decisions;
mod generations;
mod labels;
mod lineages;
mod lives;
mod neighbours;
mod news;
mod rates;
mod refusals;
mod settlements;
mod shadow;
mod shards;
mod sums;
mod unknowns;
mod waits;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use holdfast_ledger::adjust::Adjust;
use holdfast_ledger::answer::{Answer, Receipt, Refusal, State};
use holdfast_ledger::capacity::ReserveOptions;
use holdfast_ledger::command::Command;
use holdfast_ledger::event::{Effect, Event};
use holdfast_ledger::ids::{AdjustmentId, IdempotencyKey};
use holdfast_ledger::labels::SentLabels;
use holdfast_ledger::record::Lane;
use holdfast_ledger::usage::reversal::Part;
use holdfast_ledger::{Amounts, ReservationId, Unit};

pub use balance::Balance;
pub use cases::Cases;
pub use labels::LabelCases;
pub use lineages::{LineageIndex, Lineages};
pub use neighbours::Protections;
use news::ChangeCause;

use super::facts::{Plan as Facts, Record};
use super::found::{Found, Kind};
use super::plans::{Family, TENANTS};
use super::subject::{Dimension, Subject};

/// How far an id's time may be ahead of the ledger's clock, ms.
const AHEAD_MS: u64 = 5_000;

/// How long an estimated settlement can be corrected, ms: the default of plans.
const CORRECTION_MS: u64 = 24 * 3_600_000;

/// The data of an id that was admitted or closed.
#[derive(Clone, Debug)]
pub(super) struct KnownId {
    /// The reservation. `None` for a tombstone.
    life: Option<TalliedReservation>,
    /// The index of the tenant. `None` for a tombstone whose release did not come from a caller.
    tenant: Option<usize>,
    ended_at_ms: Option<u64>,
    /// When the ledger removes it; `None`: it is open.
    forget_at_ms: Option<u64>,
}

/// An admission.
#[derive(Clone, Debug)]
struct TalliedReservation {
    /// When it was first settled; `u64::MAX` until then.
    settled_at_ms: u64,
    subject: Subject,
    lane: Lane,
    facts: Arc<Facts>,
    /// The digest of the request without its labels.
    digest: [u8; 32],
    sent: SentLabels,
    key: Option<IdempotencyKey>,
    amounts: Amounts,
    legs: Vec<Leg>,
    revision: u64,
    state: State,
    expires_at_ms: u64,
    operation: Option<String>,
    actual: Amounts,
    estimate: Estimate,
    ended_revision: Option<u64>,
    /// Whether a gateway runs or has measured it.
    by_gateway: bool,
    unknown_since_ms: Option<u64>,
    settled_as_held: bool,
    reversals: Vec<Part>,
}

impl TalliedReservation {
    fn tenant(&self) -> Option<usize> {
        self.subject.index(Dimension::Tenant)
    }

    /// A reservation without legs and without an end of its hold.
    fn new(
        subject: &Subject,
        lane: Lane,
        facts: Arc<Facts>,
        digest: [u8; 32],
        amounts: Amounts,
        revision: u64,
    ) -> TalliedReservation {
        TalliedReservation {
            settled_at_ms: u64::MAX,
            subject: subject.clone(),
            lane,
            facts,
            digest,
            sent: SentLabels::NONE,
            key: None,
            amounts,
            legs: Vec::new(),
            revision,
            state: State::Reserved,
            expires_at_ms: u64::MAX,
            operation: None,
            actual: Amounts::NONE,
            estimate: Estimate::No,
            ended_revision: None,
            by_gateway: false,
            unknown_since_ms: None,
            settled_as_held: false,
            reversals: Vec::new(),
        }
    }
}

/// Whether a settlement was estimated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Estimate {
    No,
    Open,
    Corrected(Amounts),
}

/// A hold on one lineage.
#[derive(Clone, Copy, Debug)]
struct Leg {
    lineage_index: LineageIndex,
    unit: Unit,
    amount: u64,
    /// The stretch in which the hold was made.
    stretch: u32,
    /// Whether it held slots that returned while the usage was unknown.
    has_returned: bool,
    /// All usage that was booked on it. A correction downwards does not lower it.
    spent: u64,
    /// The part of the usage that is disputed or voided here.
    unbooked: u64,
    /// The part of the usage that reversals have taken back here.
    reversed: u64,
    /// Whether it holds `rate_tokens`.
    is_rate: bool,
}

impl Leg {
    fn new(lineage_index: LineageIndex, unit: Unit, amount: u64, stretch: u32) -> Leg {
        Leg {
            lineage_index,
            unit,
            amount,
            stretch,
            has_returned: false,
            spent: 0,
            unbooked: 0,
            reversed: 0,
            is_rate: false,
        }
    }
}

/// The harness's own count.
#[derive(Clone)]
pub struct Tally {
    family: &'static Family,
    clock_ms: u64,
    /// New ids with an earlier time are too old.
    floor_ms: u64,
    plan: Option<Arc<Facts>>,
    records: [Option<Record>; TENANTS.len()],
    /// The department that a command has set for each tenant.
    departments: [Option<&'static str>; TENANTS.len()],
    /// The overrides that commands have set for single subjects.
    amounts: Vec<labels::Amount>,
    /// The labels of the command that is being judged.
    sent: SentLabels,
    /// The options of that command.
    options: ReserveOptions,
    /// The label values that the ledger may still store, each with the time of its last use, ms.
    values: BTreeMap<labels::Value, u64>,
    /// The label values that had usage when the ledger forgot them, and that were not used again.
    ended_values: Vec<labels::Value>,
    /// The lineage of an agent run that has refused last.
    refused_run: Option<LineageIndex>,
    lineages: Lineages,
    /// Reservations and tombstones by id, including those that the ledger has forgotten.
    known: BTreeMap<ReservationId, KnownId>,
    /// The frozen subjects. Each has a tenant and a route.
    frozen: Vec<Subject>,
    /// The shadow lane's decisions, by route.
    shadows: BTreeMap<&'static str, shadow::Decisions>,
    events: news::ExpectedEvents,
    generation: u64,
    /// The plans, each with its generation.
    plans: Vec<(u64, Arc<Facts>)>,
    adjusted: BTreeMap<AdjustmentId, Adjust>,
    /// Operators' charges, and usage over the amounts of shards, by unit.
    charged: [u128; 4],
    shards: shards::Shards,
    disputes: BTreeMap<ReservationId, neighbours::Dispute>,
    /// The subjects with a breach or with disputed usage since the last call of `ask_for_neighbours`.
    past_bounds: Vec<Subject>,
    protections: Protections,
    cases: Cases,
    label_cases: LabelCases,
    violations: Vec<Found>,
}

impl Tally {
    /// An empty count.
    pub fn new(family: &'static Family) -> Self {
        Tally {
            family,
            clock_ms: 0,
            floor_ms: 0,
            plan: None,
            records: Default::default(),
            departments: Default::default(),
            amounts: Vec::new(),
            sent: SentLabels::NONE,
            options: ReserveOptions::default(),
            values: BTreeMap::new(),
            ended_values: Vec::new(),
            refused_run: None,
            lineages: Lineages::new(family),
            known: BTreeMap::new(),
            frozen: Vec::new(),
            shadows: BTreeMap::new(),
            events: news::ExpectedEvents::default(),
            generation: 0,
            plans: Vec::new(),
            adjusted: BTreeMap::new(),
            charged: [0; 4],
            shards: shards::Shards::default(),
            disputes: BTreeMap::new(),
            past_bounds: Vec::new(),
            protections: Protections::default(),
            cases: Cases::default(),
            label_cases: LabelCases::default(),
            violations: Vec::new(),
        }
    }

    /// The violations so far.
    pub fn found(&self) -> &[Found] {
        &self.violations
    }

    /// How often the ledger applied the rules that protect callers and tenants from each other.
    pub fn protections(&self) -> Protections {
        self.protections
    }

    fn report_violation(&mut self, kind: Kind, detail: impl FnOnce() -> String) {
        self.violations.push(Found::new(kind, detail()));
    }

    /// Follows an applied entry: its commands, their answers and their events.
    pub fn follow(
        &mut self,
        stamp_ms: u64,
        revision_before: u64,
        commands: &[Command],
        answers: &[Answer],
        effects: &[Effect],
    ) {
        self.begin_entry(stamp_ms);
        // First check the events from before the entry's commands. With `true`, no expected event may be left for
        // later.
        self.check_events(events_of(effects, 0..=revision_before), true);
        self.end_values();
        for ((command, answer), revision) in commands.iter().zip(answers).zip(revision_before + 1..) {
            let generation = self.generation;
            self.sent = SentLabels { named: command.labels().clone(), ..command.request_labels().clone() };
            self.options = ReserveOptions { rate_tokens: command.rate_tokens(), ..command.options().clone() };
            match command.sender() {
                Some(by) => self.on_sent(&by, command, answer, revision),
                None => self.observe(command, answer, revision),
            }
            // Timer work and previews must not find the number.
            self.options.rate_tokens = None;
            self.predict_events(if self.generation == generation {
                ChangeCause::Booked
            } else {
                ChangeCause::Rules
            });
            self.check_events(events_of(effects, revision..=revision), false);
        }
    }

    /// Starts an entry and advances the time to its time stamp.
    fn begin_entry(&mut self, stamp_ms: u64) {
        self.clock_ms = self.clock_ms.max(stamp_ms);
        self.raise_floor();
        self.lineages.advance(self.clock_ms);
        self.predict_events(ChangeCause::Time);
        self.expire();
        self.serve_unknowns();
        self.expire_shards();
        self.predict_events(ChangeCause::Woken);
    }

    fn raise_floor(&mut self) {
        if let Some(plan) = &self.plan {
            self.floor_ms = self.floor_ms.max(self.clock_ms.saturating_sub(plan.id_window_ms));
        }
    }

    /// Checks a command with its answer and revision.
    fn observe(&mut self, command: &Command, answer: &Answer, revision: u64) {
        match command {
            Command::Reserve(reserve) => self.on_reserve(reserve, false, answer, revision),
            Command::Start(start) => self.on_start(start, answer),
            Command::Settle(settle) => self.on_settle(settle, answer, revision),
            Command::Release(release) => self.on_release(release, None, answer, revision),
            Command::Renew(renew) => self.on_renew(renew, answer),
            Command::LowerHold(lower) => self.on_lower_hold(lower, answer),
            Command::ReportUnknown(report) => self.on_report_unknown(report, answer),
            Command::PublishPlan(publish) => self.on_publish(publish, answer),
            Command::SetTenant(set) => self.on_set_tenant(set, answer),
            Command::Unfreeze(unfreeze) => self.on_unfreeze(unfreeze, answer),
            Command::Correct(correct) => self.on_correct(correct, answer),
            Command::ResolveUnknown(resolve) => self.on_resolve(resolve, answer, revision),
            Command::Freeze(freeze) => self.on_freeze(freeze, answer),
            Command::Adjust(adjust) => self.on_adjust(adjust, answer),
            Command::RollBack(roll_back) => self.on_roll_back(roll_back, answer),
            Command::RegisterGateway(register) => self.on_register(register, answer, revision),
            Command::IssueShard(issue) => self.on_issue_shard(issue, answer),
            Command::CloseShard(close) => self.on_close_shard(close, answer),
            Command::SetShardKey(set) => self.on_set_shard_key(set, answer),
            Command::SetAmount(set) => self.on_set_amount(set, answer),
            Command::SetTenantLabels(set) => self.on_set_tenant_labels(set, answer),
            Command::Report(report) => self.on_report(report, false, answer, revision),
            Command::ResolveDispute(resolve) => self.on_resolve_dispute(resolve, answer),
            Command::Reverse(reverse) => self.on_reverse(reverse, answer),
            // These commands do not change balances.
            Command::SetKey(_)
            | Command::SetWebhook(_)
            | Command::AdvanceWebhook(_)
            | Command::SetCredential(_)
            | Command::RemoveCredential(_)
            | Command::SetKeyExpiry(_)
            | Command::SetChildKey(_)
            | Command::ReportTraffic(_)
            | Command::AddRuns(_)
            | Command::WriteEntry(_)
            | Command::RetireMember(_)
            | Command::RecordAct(_)
            | Command::Tick
            | Command::RaiseRules { .. }
            | Command::UnreadablePlan(_) => {}
        }
    }

    /// The state of an id; `None`: never admitted.
    pub fn state(&self, id: ReservationId) -> Option<State> {
        self.known.get(&id)?.life.as_ref().map(|life| life.state)
    }

    /// What a reservation was settled or corrected with; `None`: it was not settled.
    pub fn spent(&self, id: ReservationId) -> Option<Amounts> {
        let life = self.known.get(&id)?.life.as_ref()?;
        match life.estimate {
            Estimate::Corrected(actual) => Some(actual),
            _ => is_settled(life.state).then_some(life.actual),
        }
    }

    /// Ledger time at which a reservation ended, ms.
    pub fn ended_at_ms(&self, id: ReservationId) -> Option<u64> {
        self.known.get(&id).filter(|known| known.life.is_some())?.ended_at_ms
    }

    /// What the reservation held of a unit.
    pub fn held(&self, id: ReservationId, unit: Unit) -> Option<u64> {
        self.life(id)?.amounts.get(unit)
    }

    /// The usage of a settled reservation.
    pub fn actual(&self, id: ReservationId) -> Option<Amounts> {
        self.known.get(&id)?.life.as_ref().filter(|life| is_settled(life.state)).map(|life| life.actual)
    }

    /// All open reservations, with their states and operations.
    pub fn open(&self) -> impl Iterator<Item = (ReservationId, State, Option<&str>)> {
        self.known.iter().filter_map(|(id, known)| {
            let life = known.life.as_ref().filter(|life| life.state.is_open())?;
            Some((*id, life.state, life.operation.as_deref()))
        })
    }

    /// Reservations with an estimated settlement that can still be corrected.
    pub fn estimated(&self) -> impl Iterator<Item = ReservationId> {
        let open = |known: &KnownId| known.life.as_ref().is_some_and(|life| life.estimate == Estimate::Open);
        self.known.iter().filter(move |(_, known)| open(known)).map(|(id, _)| *id)
    }

    /// All freezes.
    pub fn frozen(&self) -> &[Subject] {
        &self.frozen
    }

    /// The ledger's clock.
    pub fn clock_ms(&self) -> u64 {
        self.clock_ms
    }
}

fn is_settled(state: State) -> bool {
    matches!(state, State::Settled | State::SettledWithDebt)
}

/// The events of these revisions.
fn events_of(effects: &[Effect], revisions: RangeInclusive<u64>) -> impl Iterator<Item = &Event> {
    effects.iter().filter_map(event_of).filter(move |event| revisions.contains(&event.revision))
}

fn event_of(effect: &Effect) -> Option<&Event> {
    match effect {
        Effect::Event(event) => Some(event.as_ref()),
        _ => None,
    }
}

/// The receipt in an answer.
fn receipt(answer: &Answer) -> Option<&Receipt> {
    match answer {
        Answer::Reservation(receipt) => Some(receipt),
        _ => None,
    }
}

fn refusal(answer: &Answer) -> Option<&Refusal> {
    match answer {
        Answer::Refused(refusal) => Some(refusal),
        _ => None,
    }
}
