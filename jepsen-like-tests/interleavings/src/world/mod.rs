//! A world: one small simulated cluster with gateways, members and a network. All its random choices come from one
//! source, so a world can be repeated exactly.
//!
//! The first part has faults: messages are lost and repeated, leaders change, members and gateways are cut off, clocks jump, and
//! plans are published, while requests arrive. Then all faults end, and every open or unknown request must end too. At the end
//! all accounts are compared.

mod actors;
mod cheats;
mod cluster;
mod converge;
mod labels;
mod network;
mod operators;
mod prices;
mod program;
mod proxied;
mod reconciling;
mod requests;
mod reversals;
mod shards;
mod trouble;
mod turns;

use std::sync::Arc;

use holdfast_client::core::Routes;
use holdfast_ledger::adjust::Adjust;
use holdfast_ledger::command::Reserve;
use holdfast_ledger::labels::{Labels, SentLabels};
use holdfast_ledger::{ReservationId, Unit};
use parking_lot::Mutex;

use super::choices::Choices;
use super::found::{Found, Kind};
use super::plans::{Family, Variant};
use super::tally::{Cases, LabelCases, Protections, Tally};
use actors::{Actor, Envelope};
use cluster::Cluster;
use network::Message;
use shards::Emergencies;
use turns::{Shares, Turns};

/// When every world begins, ms. This is shortly before the end of a day, so that short worlds also contain the end of a day.
const BEGIN_MS: u64 = 1_800_000_000_000 / 86_400_000 * 86_400_000 + 86_400_000 - 45_000;

/// Most steps of the part with faults, for each wave of requests.
const STEPS_MAX: u32 = 400;

/// The results of one world.
#[derive(Debug, Default)]
pub struct WorldReport {
    /// The violations.
    pub found: Vec<Found>,
    /// How often each thing happened.
    pub counts: Counts,
    /// How long the outcomes of calls were unknown to their gateways, in ms of simulated time.
    pub unknown_ms: Vec<u64>,
    /// How long usage was unknown to the ledger, in ms of simulated time in which the world ran.
    pub usage_unknown_ms: Vec<u64>,
    /// Largest distance of a waiting tenant from its weighted share of a gateway's slots, in thousandths of the bound in
    /// client/FAIRNESS.md.
    pub fairness_max: u64,
}

/// A log of the world, one line per step. It stays available if the thread panics.
#[derive(Clone, Debug, Default)]
pub struct Script(Arc<Mutex<Vec<String>>>);

impl Script {
    /// The lines so far.
    pub fn lines(&self) -> Vec<String> {
        self.0.lock().clone()
    }

    fn push(&self, line: String) {
        self.0.lock().push(line);
    }
}

/// How often each thing happened in one or more worlds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct Counts {
    /// All steps.
    pub steps: u64,
    /// Applied commands, each counted once.
    pub commands: u64,
    /// New requests.
    pub requests: u64,
    /// Reserves refused without a log entry.
    pub refused_fast: u64,
    /// Requests that were settled.
    pub settled: u64,
    /// Requests that were refused.
    pub refused: u64,
    /// Messages that were lost.
    pub lost: u64,
    /// Messages that were delivered twice.
    pub repeated: u64,
    /// Commands that were sent again late, some with other content.
    pub late: u64,
    /// Changes of leader.
    pub leaders: u64,
    /// Members and gateways that were cut off.
    pub cuts: u64,
    /// Gateways that were killed.
    pub gateways_lost: u64,
    /// Clocks that jumped.
    pub clock_steps: u64,
    /// Books restored from a snapshot.
    pub restores: u64,
    /// Plans and tenant records that were sent.
    pub publishes: u64,
    /// Receipts that operators gave.
    pub receipts: u64,
    /// Settlements by an estimate.
    pub estimates: u64,
    /// Corrections of estimates.
    pub corrections: u64,
    /// Adjustments by operators.
    pub adjustments: u64,
    /// Requests with an idempotency key.
    pub keyed: u64,
    /// Operations that a restarted gateway ended from its journal.
    pub reconciled: u64,
    /// Emergency shards that were issued or extended.
    pub shards: u64,
    /// Requests that ran on a shard.
    pub offline: u64,
    /// Commands of callers that cheat.
    pub cheats: u64,
    /// What the ledger did to protect neighbours.
    pub protections: Protections,
    /// The cases of money, routes and models.
    pub cases: Cases,
    /// The cases of labels.
    pub labels: LabelCases,
}

impl Counts {
    /// Adds the counts of another world.
    pub fn add(&mut self, other: &Counts) {
        let Counts {
            steps, commands, requests, refused_fast, settled, refused, lost, repeated, late, ..
        } = other;
        self.steps += steps;
        self.commands += commands;
        self.requests += requests;
        self.refused_fast += refused_fast;
        self.settled += settled;
        self.refused += refused;
        self.lost += lost;
        self.repeated += repeated;
        self.late += late;
        self.leaders += other.leaders;
        self.cuts += other.cuts;
        self.gateways_lost += other.gateways_lost;
        self.clock_steps += other.clock_steps;
        self.restores += other.restores;
        self.publishes += other.publishes;
        self.receipts += other.receipts;
        self.estimates += other.estimates;
        self.corrections += other.corrections;
        self.adjustments += other.adjustments;
        self.keyed += other.keyed;
        self.reconciled += other.reconciled;
        self.shards += other.shards;
        self.offline += other.offline;
        self.cheats += other.cheats;
        self.protections.add(&other.protections);
        self.cases.add(&other.cases);
        self.labels.add(&other.labels);
    }
}

/// The kinds of fault in this world, drawn at its start.
struct FaultSettings {
    loss_percent: u32,
    repeat_percent: u32,
    leaders: bool,
    cuts: bool,
    clocks: bool,
    publishes: bool,
    restores: bool,
    deaths: bool,
}

/// The real usage of an operation.
struct ActualUsage {
    id: ReservationId,
    tokens: u64,
}

struct World<'a> {
    choices: &'a mut Choices,
    now_ms: u64,
    /// The plans and tenant records that this world can publish.
    family: &'static Family,
    fault_settings: FaultSettings,
    cluster: Cluster,
    /// For each gateway, the state that chooses the member to call.
    routes: Vec<Routes>,
    /// By gateway and member: whether the gateway cannot reach the member.
    cut: Vec<Vec<bool>>,
    actors: Vec<Actor>,
    messages: Vec<Message>,
    /// Delayed messages, with the times of their delivery, ms.
    held_up: Vec<(u64, Message)>,
    /// Commands that were sent. Some are repeated late.
    sent: Vec<(holdfast_client::Command, Envelope)>,
    /// Ids that several callers have used. The conclusion of one caller may not hold for them.
    shared: Vec<ReservationId>,
    truths: Vec<ActualUsage>,
    /// Adjustments that were sent. Some are repeated.
    adjustments: Vec<(Adjust, Labels)>,
    /// Reserves with an idempotency key.
    keyed: Vec<(Reserve, SentLabels)>,
    /// The queue of each gateway.
    turns: Vec<Turns>,
    /// How many more requests arrive. The other `_left` fields limit other kinds of step in the same way.
    requests_left: u32,
    /// How often more requests arrive after a pause.
    waves_left: u32,
    labellings_left: u32,
    /// A *rush* is many small requests at one gateway at once.
    rushes_left: u32,
    late_left: u32,
    operator_left: u32,
    reversals_left: u32,
    has_cheats: bool,
    cheats_left: u32,
    /// A *flood* is one tenant's attempt to exceed its share of the ledger's rows.
    floods_left: u32,
    verdicts_left: u32,
    /// The number of ids that cheats have made.
    cheats_ids: u64,
    /// Whether the plan's routes should settle unknown usage. If so, operators wait before they settle it.
    trusts_routes: bool,
    /// When operators settle usage that is still unknown, ms. Set when all faults end.
    receipts_at_ms: Option<u64>,
    /// The long jumps of time in the part with faults, from and to, ms.
    standstills_ms: Vec<(u64, u64)>,
    emergencies: Emergencies,
    /// Whether the part with faults is over.
    healed: bool,
    report: WorldReport,
    script: Option<Script>,
}

/// The families of a variant.
pub type Families = fn(Variant) -> &'static [Family];

/// Simulates the world of these choices. Writes its steps to `script`, if there is one.
pub fn play(choices: &mut Choices, script: Option<Script>) -> WorldReport {
    play_with(Variant::families, choices, script)
}

/// The same with other plans for each variant.
pub fn play_with(families: Families, choices: &mut Choices, script: Option<Script>) -> WorldReport {
    let mut world = World::new(families, choices, script);
    world.publish_first();
    if world.family.lives_on_grants {
        world.adjust_first();
    }
    if world.family.has_prices && world.choices.chance(15) {
        world.freeze_first();
    }
    let steps_max = u64::from(STEPS_MAX * (1 + world.waves_left));
    while world.report.counts.steps < steps_max && world.has_work() && !world.has_violation() {
        world.step();
    }
    if !world.has_violation() {
        world.converge();
    }
    world.end()
}

impl<'a> World<'a> {
    fn new(families: Families, choices: &'a mut Choices, script: Option<Script>) -> Self {
        let members = 1 + choices.index(3);
        let gateways = 1 + choices.index(3);
        let fault_settings = draw_fault_settings(choices);
        let variant = draw_variant(choices, &fault_settings);
        let family = &families(variant)[choices.index(families(variant).len())];
        let cheats_left = if choices.chance(25) { 1 + choices.below(3) } else { 0 };
        let names = || (0..members).map(|member| format!("m{member}:1"));
        let routes = (0..gateways).map(|_| Routes::new(names().collect(), choices.spread())).collect();
        let requests_left = 2 + choices.below(6);
        // Enforced limits on slots would refuse most requests of a rush.
        let may_rush = family.has_shadow || family.limits.iter().all(|limit| limit.unit != Unit::Slots);
        let rushes_left = u32::from(may_rush && choices.chance(12));
        let shares = draw_shares(choices);
        let waves_left = if family.has_labels { choices.below(3) } else { 0 };
        let labellings_left = if family.has_labels { choices.below(5) } else { 0 };

        let world = World {
            choices,
            now_ms: BEGIN_MS,
            family,
            fault_settings,
            cluster: Cluster::new(members, Tally::new(family)),
            routes,
            cut: vec![vec![false; members]; gateways],
            actors: Vec::new(),
            messages: Vec::new(),
            held_up: Vec::new(),
            sent: Vec::new(),
            shared: Vec::new(),
            truths: Vec::new(),
            adjustments: Vec::new(),
            keyed: Vec::new(),
            turns: (0..gateways).map(|_| Turns::new(shares)).collect(),
            requests_left,
            waves_left,
            labellings_left,
            rushes_left,
            late_left: 3,
            operator_left: 3,
            reversals_left: 2,
            has_cheats: cheats_left > 0,
            cheats_left,
            floods_left: u32::from(variant == Variant::Small),
            verdicts_left: cheats_left,
            cheats_ids: 0,
            trusts_routes: variant != Variant::Plain,
            receipts_at_ms: None,
            standstills_ms: Vec::new(),
            emergencies: Emergencies::new(family, gateways),
            healed: false,
            report: WorldReport::default(),
            script,
        };
        let gateways = world.routes.len();
        let members = world.cluster.members.len();
        world.log_step(|| format!("{gateways} gateways, {members} members"));
        world
    }

    /// Writes a line to the script.
    fn log_step(&self, what: impl FnOnce() -> String) {
        if let Some(script) = &self.script {
            script.push(format!("{:>8} ms  {}", self.now_ms - BEGIN_MS, what()));
        }
    }

    fn report_violation(&mut self, kind: Kind, detail: String) {
        self.report.found.push(Found::new(kind, detail));
    }

    fn has_violation(&self) -> bool {
        !(self.report.found.is_empty()
            && self.cluster.found.is_empty()
            && self.cluster.tally.found().is_empty())
    }

    /// Whether the part with faults has anything left to do.
    fn has_work(&self) -> bool {
        self.requests_left > 0
            || self.waves_left > 0
            || self.late_left > 0
            || self.emergencies.steps_left > 0
            || self.actors.iter().any(Actor::is_alive)
    }

    fn end(mut self) -> WorldReport {
        self.report.counts.protections = self.cluster.tally.protections();
        self.report.counts.cases = self.cluster.tally.cases();
        self.report.counts.labels = self.cluster.tally.label_cases();
        // Long jumps of time do not count as time in which usage was unknown.
        for (since_ms, until_ms) in self.cluster.tally.unknown_spans_ms() {
            let within =
                |(from_ms, to_ms): &(u64, u64)| until_ms.min(*to_ms).saturating_sub(since_ms.max(*from_ms));
            let still_ms: u64 = self.standstills_ms.iter().map(within).sum();
            self.report.usage_unknown_ms.push(until_ms - since_ms - still_ms);
        }
        self.report.found.append(&mut self.cluster.found);
        self.report.found.extend(self.cluster.tally.found().iter().cloned());
        self.report
    }
}

fn draw_fault_settings(choices: &mut Choices) -> FaultSettings {
    FaultSettings {
        loss_percent: [0, 2, 8, 20][choices.index(4)],
        repeat_percent: [0, 3, 15][choices.index(3)],
        leaders: choices.chance(60),
        cuts: choices.chance(40),
        clocks: choices.chance(40),
        publishes: choices.chance(60),
        restores: choices.chance(50),
        deaths: choices.chance(15),
    }
}

fn draw_variant(choices: &mut Choices, fault_settings: &FaultSettings) -> Variant {
    match choices.below(20) {
        19 => Variant::Small,
        12..17 => Variant::Priced,
        7..12 => Variant::Labelled,
        // A gateway that dies may lose its journal.
        drawn if drawn >= 17 || fault_settings.deaths => Variant::Settling,
        _ => Variant::Plain,
    }
}

fn draw_shares(choices: &mut Choices) -> Shares {
    Shares {
        weights: [[1, 1], [3, 1], [1, 4], [3, 2]][choices.index(4)],
        priorities: [[0, 0], [0, 2]][choices.index(2)],
        slots: 3 - choices.index(3),
    }
}
