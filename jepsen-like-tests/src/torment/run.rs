//! One run: start, warm-up, faults, recovery, checks.
//!
//! With `beside`, the nodes alternate between this build and another release.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use holdfast_client::Client;
use holdfast_interleavings::seed;
use holdfast_porcupine::Judgement;

use super::abilities::Abilities;
use super::binary::{BinaryError, holdfast_binary};
use super::client::ClusterClient;
use super::cluster::{Cluster, ClusterError, tail_of};
use super::collect::{Excerpt, collect, excerpts};
use super::faults::{Family, Fault, FaultKind, counts};
use super::gateways::{GatewayCounts, Gateways};
use super::load::{Load, TENANTS, plan};
use super::nemesis::{Nemesis, TIMEOUT};
use super::options::{CALL_SECONDS, Options, WARM_UP_SECONDS};
use super::schedule::Schedule;
use crate::check::{self, Finding, Severity};
use crate::cut_off::CutOffError;
use crate::drive::{Recorder, call_once};
use crate::evidence::Evidence;
use crate::history::{Call, HistoryError, Outcome, write_history};
use crate::network::Network;
use crate::recovery::{acknowledged_us, silence_ms};
use crate::summary::{Percentiles, Summary, Verdict, outcome_counts};
use crate::workload::{PlanShape, tenant_names};

const HISTORY: &str = "history.jsonl";

/// The client number of the operator's calls in the history.
const OPERATOR_CLIENT: u32 = u32::MAX;

/// Why a run failed without a verdict.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The `holdfast` program is missing.
    #[error(transparent)]
    Binary(#[from] BinaryError),
    /// The cluster failed.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// The cluster did not serve under a lasting fault.
    #[error("{0}: {1}")]
    NotLive(&'static str, String),
    /// A gateway failed.
    #[error("gateways: {0}")]
    Gateway(#[from] CutOffError),
    /// The history could not be written.
    #[error(transparent)]
    History(#[from] HistoryError),
    /// The ledger does not take a name of the run.
    #[error("{0:?} is not a valid name")]
    Name(String),
    /// The run's directory could not be used.
    #[error("{0}")]
    Directory(std::io::Error),
}

/// The result of a run.
pub struct Run {
    /// The summary for programs.
    pub summary: Summary,
    /// For each kind of fault, the longest times without an acknowledged write that it caused.
    pub silence_ms: BTreeMap<FaultKind, Percentiles>,
    /// Faults that were asked for and are not possible here, with the reason.
    pub left_out: Vec<(FaultKind, &'static str)>,
    /// Acknowledged operations per second before the first fault.
    pub rate_before: u64,
    /// The faults.
    pub faults: Vec<Fault>,
    /// What the gateways did.
    pub gateways: GatewayCounts,
    /// What Porcupine's algorithm has judged. Beside another release, there are no small budgets.
    pub porcupine: Option<Judgement>,
    /// The evidence.
    pub evidence: Evidence,
    /// Lines of the nodes' logs. Empty after a pass.
    pub excerpts: Vec<Excerpt>,
}

/// Executes a run. All processes have ended when it returns. Their files stay in the run's directory.
pub async fn run(options: &Options) -> Result<Run, RunError> {
    fs::create_dir_all(&options.directory).map_err(RunError::Directory)?;
    let program = holdfast_binary()?;
    let mut abilities = Abilities::find(&program, options.beside.is_some());
    let network = Network::default();
    let mut cluster = start_cluster(options, &program, &network, &abilities).await?;
    let began = Instant::now();
    let clients = [client(cluster.endpoints())?, client(cluster.endpoints().into_iter().rev().collect())?];
    let first = &clients[0];
    let leader = cluster.wait_for_leader(first, TIMEOUT).await?;

    // Publishes the plan, and starts the gateways.
    let recorder = Recorder::default();
    let test_clients = clients.each_ref().map(|client| ClusterClient {
        client: client.clone(),
        began,
        actor: "torment".into(),
        think: options.think_time(),
    });
    let mut operator = ClusterClient { think: Duration::ZERO, ..test_clients[0].clone() };
    let mut mishaps = Vec::new();
    // A run may be longer than an hour, and nothing may expire in it.
    let hold_ttl_ms = (options.seconds * 2_000).max(3_600_000);
    let shape = PlanShape { hold_ttl_ms, usage_deadline_ms: hold_ttl_ms, slots_per_tenant: 8 };
    let publish = Call::Publish { document: plan(options, shape) };
    let published = call_once(OPERATOR_CLIENT, &mut operator, &recorder, String::new(), publish).await;
    if published.outcome != Outcome::Ok {
        mishaps.push(format!("the plan was refused: {published:?}"));
    }
    let mut gateways = match &options.beside {
        Some(_) => None,
        None => {
            let endpoints = cluster.told_endpoints();
            Some(Gateways::start(&program, &options.directory, &network, &endpoints).await?)
        }
    };

    let load = Load::start(options, [&test_clients[0], &test_clients[1]], &recorder, shape);
    let rate_before = warm_up(&recorder).await;

    // Causes faults until the time is over.
    abilities.update_from_log(&tail_of(&cluster.log_path(leader), usize::MAX));
    let (possible, left_out) = split_possible_faults(options, &abilities);
    let mut nemesis = Nemesis {
        rng: seed::stream(options.seed, "nemesis", 0),
        cluster: &mut cluster,
        gateways: gateways.as_mut(),
        network: &network,
        client: first,
        recorder: &recorder,
        began,
        period: Duration::from_secs(options.period_seconds),
        on_progress: options.on_progress,
        faults: Vec::new(),
    };
    let schedule = Schedule::new(seed::stream(options.seed, "schedule", 0), possible);
    let until = Instant::now() + Duration::from_secs(options.seconds.saturating_sub(WARM_UP_SECONDS));
    if let Err(error) = nemesis.attack(schedule, until).await {
        mishaps.push(error.to_string());
        // So that the rest of the evidence can be collected.
        if let Err(error) = nemesis.heal().await {
            mishaps.push(error.to_string());
        }
    }
    let faults = nemesis.faults;

    // Stops the load, and collects the evidence.
    mishaps.extend(load.finish().await);
    let gateway_counts = gateways.as_ref().map(Gateways::counts).unwrap_or_default();
    if let Some(gateways) = gateways {
        mishaps.extend(gateways.finish(first).await);
    }
    resolve_unknown(&mut operator, &recorder).await;
    if let Err(error) = cluster.check_alive() {
        mishaps.push(error.to_string());
    }
    let tenants = tenant_names(TENANTS);
    let evidence = collect(&cluster, first, &tenants, recorder.take(), mishaps).await;
    for client in clients {
        client.close().await;
    }
    write_history(&options.directory.join(HISTORY), &evidence.operations)?;

    let mut run = judge(options, evidence, faults, rate_before);
    run.left_out = left_out;
    run.gateways = gateway_counts;
    if run.summary.verdict != Verdict::Pass {
        run.excerpts = excerpts(&cluster);
    }
    Ok(run)
}

/// Starts all nodes behind the proxies of `network`.
async fn start_cluster(
    options: &Options,
    program: &Path,
    network: &Network,
    abilities: &Abilities,
) -> Result<Cluster, RunError> {
    let mut cluster = Cluster::lay_out(program.to_owned(), &options.directory, options.nodes)?;
    cluster = cluster.beside(options.beside.clone());
    cluster.connect_through(network).await?;
    if options.faults.iter().any(|kind| kind.family() == Family::Clocks) {
        cluster.clocks = abilities.clocks.clone();
    }
    for node in cluster.ids() {
        cluster.start(node)?;
    }
    Ok(cluster)
}

/// Lets the load run without faults. Returns the acknowledged operations per second.
async fn warm_up(recorder: &Recorder) -> u64 {
    let acknowledged =
        || recorder.read(|ops| ops.iter().filter(|op| op.outcome == Outcome::Ok).count() as u64);
    let earlier = acknowledged();
    tokio::time::sleep(Duration::from_secs(WARM_UP_SECONDS)).await;
    (acknowledged() - earlier) / WARM_UP_SECONDS
}

fn client(endpoints: Vec<String>) -> Result<Client, ClusterError> {
    let builder = Client::builder(endpoints).deadline(Duration::from_secs(CALL_SECONDS));
    Ok(builder.connect_lazy()?)
}

/// The faults of a run that are possible, and the others with the reason.
fn split_possible_faults(
    options: &Options,
    abilities: &Abilities,
) -> (Vec<FaultKind>, Vec<(FaultKind, &'static str)>) {
    let mut possible = Vec::new();
    let mut left_out = Vec::new();
    for kind in &options.faults {
        let needs_gateways = kind.family() == Family::Gateways && options.beside.is_some();
        match abilities.why_impossible(*kind) {
            Some(why) => left_out.push((*kind, why)),
            None if needs_gateways => left_out.push((*kind, "there are no gateways beside another release")),
            None => possible.push(*kind),
        }
    }
    (possible, left_out)
}

/// Reads every reservation of a call with an unknown outcome.
async fn resolve_unknown(operator: &mut ClusterClient, recorder: &Recorder) {
    let ids: BTreeSet<String> = recorder.read(|operations| {
        let unknown = |op: &&crate::history::Operation| op.outcome == Outcome::Unknown && !op.id.is_empty();
        operations.iter().filter(unknown).map(|op| op.id.clone()).collect()
    });
    for id in ids {
        call_once(OPERATOR_CLIENT, operator, recorder, id, Call::Get).await;
    }
}

fn judge(options: &Options, evidence: Evidence, faults: Vec<Fault>, rate_before: u64) -> Run {
    let mut findings = check::judge(&evidence);
    let (porcupine, porcupine_findings) = match options.beside {
        Some(_) => (None, Vec::new()),
        None => check::porcupine::check(&options.directory.join(HISTORY)),
    };
    findings.extend(porcupine_findings);

    // A run with too little load or without faults proves nothing.
    let mut inconclusive = |detail: String| {
        findings.push(Finding { check: "load", severity: Severity::Inconclusive, detail });
    };
    if rate_before < options.rate_min {
        inconclusive(format!(
            "only {rate_before} operations per second before the first fault; at least {} are needed",
            options.rate_min
        ));
    }
    if faults.is_empty() {
        inconclusive("the run had no faults".into());
    }

    // Measures how long each fault kept writes from being acknowledged.
    let times = acknowledged_us(&evidence.operations);
    let mut silences: BTreeMap<FaultKind, Vec<u64>> = BTreeMap::new();
    for fault in &faults {
        match silence_ms(&times, fault.from_us, fault.to_us) {
            Some(silence) => silences.entry(fault.kind).or_default().push(silence),
            None => inconclusive(format!("no write was acknowledged after the last {}", fault.kind.word())),
        }
    }
    let outages = silences.iter().filter(|(kind, _)| kind.takes_the_service_away());
    let outages: Vec<u64> = outages.flat_map(|(_, silences)| silences.iter().copied()).collect();

    let summary = Summary {
        verdict: Verdict::of(&findings),
        operations: evidence.operations.len() as u64,
        outcomes: outcome_counts(&evidence.operations),
        faults: counts(&faults),
        unavailable_ms: Percentiles::of(outages),
        seed: options.seed,
        findings: findings.iter().map(|finding| format!("{}: {}", finding.check, finding.detail)).collect(),
    };
    Run {
        summary,
        silence_ms: silences.into_iter().map(|(kind, silences)| (kind, Percentiles::of(silences))).collect(),
        left_out: Vec::new(),
        rate_before,
        faults,
        gateways: GatewayCounts::default(),
        porcupine,
        evidence,
        excerpts: Vec::new(),
    }
}
