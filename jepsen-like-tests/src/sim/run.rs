//! One simulation: load and faults, then recovery, then the checks.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use holdfast_interleavings::seed;
use holdfast_node::testing::sim_disk::Loss;
use openraft_rt::AsyncRuntime;
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use super::client::SimClient;
use super::faults::FaultLog;
use super::lasting::{LastingFault, serves_despite};
use super::liveness::serves_again;
use super::nemesis::{Strength, attack};
use super::waiting::{
    GATEWAYS, SimGateway, WAITING_CLIENTS, WaitingClient, add_line, add_quotas, count_places_left,
};
use super::world::{Mutant, World, WorldOptions};
use super::{Sim, trace};
use crate::check::{self, Finding};
use crate::drive::{Recorder, call_once, drive};
use crate::evidence::{Evidence, FinalUsage, Waits};
use crate::history::{Call, Outcome};
use crate::recovery::recovery_ms;
use crate::summary::{Percentiles, Summary, Verdict, outcome_counts};
use crate::workload::{Mix, PlanShape, Session, document, limit_names, tenant_names};

/// The options of a run.
#[derive(Clone, Debug)]
pub struct SimOptions {
    /// The seed.
    pub seed: u64,
    /// Virtual seconds of load and faults.
    pub seconds: u64,
    /// Number of concurrent clients.
    pub clients: u32,
    /// Number of nodes. `None`: the seed decides, mostly 3 and sometimes 5.
    pub nodes: Option<u64>,
    /// A deliberate bug.
    pub mutant: Option<Mutant>,
    /// A fault that begins after the random ones, and is not healed. The nodes then have the default timers.
    pub lasting: Option<LastingFault>,
}

impl SimOptions {
    /// The default options with this seed.
    pub fn of(seed: u64) -> SimOptions {
        SimOptions { seed, seconds: 20, clients: 4, nodes: None, mutant: None, lasting: None }
    }
}

/// The result of a run.
#[derive(Clone, Debug)]
pub struct SimRun {
    /// The summary for programs.
    pub summary: Summary,
    /// The findings.
    pub findings: Vec<Finding>,
    /// The hash of the trace.
    pub trace: u64,
    /// The faults with their times.
    pub faults: FaultLog,
    /// The evidence.
    pub evidence: Evidence,
}

/// Longest duration of a call with all its retries.
const CALL_TIMEOUT_MS: u64 = 5_000;

/// Longest time for each of these: the cluster becomes ready, the clients finish their calls, the nodes reach the same state.
const TIMEOUT: Duration = Duration::from_mins(1);

/// How long the nodes may still act on a fault that has ended, such as a wrong clock.
const RECOVERY: Duration = Duration::from_secs(5);

/// The client number of the operator, who publishes the plan and looks at everything in the end.
const OPERATOR: u32 = u32::MAX;

/// The client number of the check that the cluster serves again.
const PROBE: u32 = u32::MAX - 1;

/// Runs a simulation. The same options give the same result.
pub fn simulate(options: &SimOptions) -> SimRun {
    let mut runtime = Sim::with_seed(options.seed);
    let (evidence, faults) = runtime.block_on(run(options.clone()));
    let trace = trace::hash(runtime.hash_schedule(), &evidence.operations, &evidence.applied);
    let mut findings = check::judge(&evidence);
    if evidence.operations.iter().all(|operation| operation.outcome != Outcome::Ok) {
        findings.push(Finding {
            check: "load",
            severity: check::Severity::Inconclusive,
            detail: "no operation was acknowledged".into(),
        });
    }
    let summary = Summary {
        verdict: Verdict::of(&findings),
        operations: evidence.operations.len() as u64,
        outcomes: outcome_counts(&evidence.operations),
        faults: faults.counts(),
        unavailable_ms: Percentiles::of(recovery_ms(&faults.outages_us(), &evidence.operations)),
        seed: options.seed,
        findings: findings.iter().map(|finding| format!("{}: {}", finding.check, finding.detail)).collect(),
    };
    SimRun { summary, findings, trace, faults, evidence }
}

async fn run(options: SimOptions) -> (Evidence, FaultLog) {
    let seed = options.seed;
    let mut rng = seed::stream(seed, "run", 0);
    let world = start_world(&options, &mut rng).await;
    if !world.wait_until(TIMEOUT, || world.leader().is_some()).await {
        world.mishap("no leader was elected at the start");
        return (collect(&world, &Recorder::default()).await, FaultLog::default());
    }

    // Publish the plan.
    let recorder = Recorder::default();
    let shape = PlanShape { hold_ttl_ms: 4_000, usage_deadline_ms: 8_000, slots_per_tenant: 2 };
    let mut operator = test_client(&world, seed, OPERATOR);
    // In half of the runs, requests can wait in a line for concurrency slots.
    let has_line = seed % 2 == 1;
    // In half of those, gateways also wait for the quotas of upstreams.
    let has_gateways = seed % 4 == 3;
    let mut plan = if has_line { add_line(&document(shape)) } else { document(shape) };
    if has_gateways {
        plan = add_quotas(&plan);
    }
    let publish = Call::Publish { document: plan.clone() };
    call_once(OPERATOR, &mut operator, &recorder, String::new(), publish).await;

    // Start the ordinary clients, and those that wait in line.
    let winding_down = Arc::new(AtomicBool::new(false));
    let over = Arc::new(AtomicBool::new(false));
    let mix = Mix { tenants: tenant_names(4), users: 2, hot_percent: 60 };
    let mut clients = Vec::new();
    for client in 0..options.clients {
        let session = Session::new(seed::stream(seed, "session", u64::from(client)), mix.clone());
        let winding_down = winding_down.clone();
        let over = over.clone();
        clients.push(Sim::spawn(drive(
            client,
            session,
            test_client(&world, seed, client),
            recorder.clone(),
            move || winding_down.load(Ordering::Relaxed),
            move || over.load(Ordering::Relaxed),
        )));
    }
    let waiting_client = |number: u32| WaitingClient {
        number,
        client: test_client(&world, seed, number),
        rng: seed::stream(seed, "waiting", number.into()),
        recorder: recorder.clone(),
    };
    let first_gateway = options.clients + if has_line { WAITING_CLIENTS } else { 0 };
    let after_gateways = first_gateway + if has_gateways { GATEWAYS } else { 0 };
    let mut waiting = Vec::new();
    for number in options.clients..after_gateways {
        let client = waiting_client(number);
        let winding_down = winding_down.clone();
        let is_over = move || winding_down.load(Ordering::Relaxed);
        if number < first_gateway {
            waiting.push(Sim::spawn(client.run(is_over)));
        } else {
            waiting.push(Sim::spawn(SimGateway::new(client).run(is_over)));
        }
    }

    // Cause random faults until the time is up.
    let strength = Strength::draw(&mut rng);
    let until_us = world.now_us() + options.seconds * 1_000_000;
    let faults = attack(&world, seed::stream(seed, "faults", 0), strength, until_us).await;

    heal_and_check_service(&world, &recorder, &mut rng, seed).await;
    if let Some(fault) = options.lasting
        && let Err(problem) = check_lasting_fault(fault, &world, &recorder, &plan, seed).await
    {
        world.mishap(problem);
    }

    // Let the clients finish their calls.
    winding_down.store(true, Ordering::Relaxed);
    for (client, task) in clients.into_iter().enumerate() {
        if Sim::timeout(TIMEOUT, task).await.is_err() {
            world.mishap(format!("client {client} could not finish its calls after all faults had ended"));
        }
    }
    let mut waits = Waits::default();
    for task in waiting {
        match Sim::timeout(TIMEOUT, task).await {
            Ok(Ok(of_client)) => {
                waits.answers.extend(of_client.answers);
                waits.at_quotas += of_client.at_quotas;
            }
            _ => world.mishap("a waiting client could not finish after all faults had ended"),
        }
    }
    if has_line {
        waits.places_left = count_places_left(&world).await;
    }
    if has_gateways {
        waits.blocked_upstreams =
            SimGateway::new(waiting_client(after_gateways)).list_blocked_upstreams().await;
    }
    over.store(true, Ordering::Relaxed);

    // Collect the evidence.
    read_everything(&world, &mut operator, &recorder).await;
    (Evidence { waits, ..collect(&world, &recorder).await }, faults)
}

/// Creates the cluster and starts its nodes.
async fn start_world(options: &SimOptions, rng: &mut ChaCha8Rng) -> World {
    // Five nodes cost nearly twice as much as three.
    let nodes = options.nodes.unwrap_or(if rng.random_range(0..4) == 0 { 5 } else { 3 });
    let mut machines = WorldOptions { nodes, mutant: options.mutant, ..WorldOptions::default() };
    if options.lasting.is_some() {
        machines.settings = machines.settings.with_default_timers();
    }
    let world = World::new(options.seed, machines);
    for node in world.nodes() {
        world.ensure_up(node).await;
    }
    world
}

/// Ends all faults. The cluster must serve again, in some runs while a minority is dead.
async fn heal_and_check_service(world: &World, recorder: &Recorder, rng: &mut ChaCha8Rng, seed: u64) {
    world.heal();
    let dead_count = if rng.random_bool(0.4) { world.spare() } else { 0 };
    let (dead, alive) = divide(world.nodes(), dead_count, rng.random_range(0..100));
    for node in &dead {
        world.crash(*node, Loss::Suffix).await;
    }
    for node in alive {
        world.ensure_up(node).await;
    }
    if let Err(problem) = serves_again(world, recorder, PROBE, seed).await {
        world.mishap(problem);
    }
    // Then all nodes must reach the same state.
    for node in dead {
        world.ensure_up(node).await;
    }
}

/// Waits until the cluster is healthy, checks it under a lasting fault, and then heals it.
async fn check_lasting_fault(
    fault: LastingFault,
    world: &World,
    recorder: &Recorder,
    plan: &str,
    seed: u64,
) -> Result<(), String> {
    serves_again(world, recorder, PROBE, seed.wrapping_add(1)).await?;
    Sim::sleep(RECOVERY).await;
    let checked = serves_despite(fault, world, recorder, PROBE, plan, seed).await;
    world.heal();
    for node in world.nodes() {
        if matches!(fault, LastingFault::SlowSyncs(_)) {
            world.set_sync(node, Duration::from_millis(1));
        }
        world.ensure_up(node).await;
    }
    checked
}

/// Splits the nodes into `count` nodes from position `from` on, wrapping around, and the rest.
fn divide(mut nodes: Vec<u64>, count: usize, from: usize) -> (Vec<u64>, Vec<u64>) {
    let at = from % nodes.len().max(1);
    nodes.rotate_left(at);
    let rest = nodes.split_off(count.min(nodes.len()));
    (nodes, rest)
}

fn test_client(world: &World, seed: u64, client: u32) -> SimClient {
    SimClient::new(world.clone(), client, seed::stream(seed, "target", u64::from(client)), CALL_TIMEOUT_MS)
}

/// Reads every reservation again, and waits until all nodes have the same state.
async fn read_everything(world: &World, operator: &mut SimClient, recorder: &Recorder) {
    let ids: BTreeSet<String> = recorder.read(|operations| {
        operations.iter().filter(|op| !op.id.is_empty()).map(|op| op.id.clone()).collect()
    });
    for id in ids {
        let read = call_once(OPERATOR, operator, recorder, id, Call::Get).await;
        if !matches!(read.outcome, Outcome::Ok | Outcome::Rejected) {
            world.mishap(format!("{} failed after all faults had ended: {:?}", read.describe(), read.code));
            break;
        }
    }
    if !world.wait_until(TIMEOUT, || world.has_converged()).await {
        let applied_indexes: Vec<String> = world
            .nodes()
            .iter()
            .map(|node| {
                format!("{node}: {:?}", world.handle(*node).map(|(_, handle)| handle.status().applied_index))
            })
            .collect();
        world.mishap(format!(
            "the nodes did not reach the same state after all faults had ended: {}",
            applied_indexes.join(", ")
        ));
    }
}

async fn collect(world: &World, recorder: &Recorder) -> Evidence {
    let records = world.records().await;
    let mishaps = world.mishaps();
    Evidence {
        operations: recorder.take(),
        applied: world.applied(),
        leaders: world.leaders_seen(),
        audits: world.audits(),
        usage: usage(world),
        records,
        waits: Waits::default(),
        mishaps,
    }
}

/// The tenants' quotas on the leader at the end.
fn usage(world: &World) -> Vec<FinalUsage> {
    let Some((_, handle)) = world.leader().and_then(|leader| world.handle(leader)) else { return Vec::new() };
    handle.replica().read(|book| {
        let mut usages = Vec::new();
        for tenant in tenant_names(4) {
            let Ok(id) = tenant.parse() else { continue };
            for balance in book.quota(&id, None, book.clock_ms()) {
                if balance.limit.as_str() == limit_names::TENANT_TOKENS {
                    usages.push(FinalUsage {
                        tenant: tenant.clone(),
                        limit: balance.limit.to_string(),
                        unit: balance.unit.to_string(),
                        used: balance.used,
                        disputed: balance.disputed,
                        held: balance.held,
                    });
                }
            }
        }
        usages
    })
}
