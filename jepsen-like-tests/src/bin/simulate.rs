//! Simulates clusters on virtual time, one for each seed, and checks the results.

use std::process::ExitCode;
use std::time::Instant;

use clap::{Parser, ValueEnum};
use holdfast_node::failpoints;
use jepsen_like_tests::evidence::QuotaWaits;
use jepsen_like_tests::sim::{LastingFault, Mutant, SimOptions, SimRun, TRAPS, simulate};
use jepsen_like_tests::summary::Verdict;
use serde::Serialize;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Simulate clusters with faults, and check the results
#[derive(Parser)]
#[command(name = "simulate")]
struct Args {
    /// The first seed
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Number of seeds
    #[arg(long, default_value_t = 20)]
    seeds: u64,
    /// Virtual seconds of load and faults for each seed
    #[arg(long, default_value_t = 20)]
    seconds: u64,
    /// Number of concurrent clients
    #[arg(long, default_value_t = 4)]
    clients: u32,
    /// Number of nodes. By default the seed decides: 3 or 5
    #[arg(long, value_parser = clap::value_parser!(u64).range(3..=9))]
    nodes: Option<u64>,
    /// After the random faults, begin a fault that lasts, and check that the cluster serves without healing
    #[arg(long)]
    lasting: bool,
    /// Add this bug on purpose; the command succeeds if the checks find it
    #[arg(long)]
    mutant: Option<MutantName>,
    /// Print one JSON object to standard output
    #[arg(long)]
    json: bool,
    /// Print each seed's faults and the nodes' logs
    #[arg(long, short)]
    verbose: bool,
}

#[derive(Clone, Copy, ValueEnum)]
enum MutantName {
    /// The log acknowledges writes before they are synced
    AckBeforeSync,
    /// A restarted leader asks for votes at once
    LeaderRestore,
    /// The leader answers linearizable reads by its lease
    LeaseRead,
}

#[derive(Serialize)]
struct Report {
    verdict: Verdict,
    operations: u64,
    faults: std::collections::BTreeMap<String, u64>,
    unavailable_ms: jepsen_like_tests::summary::Percentiles,
    quota_waits: QuotaWaits,
    seed: u64,
    seeds: u64,
    seeds_failed: Vec<u64>,
    findings: Vec<String>,
}

fn main() -> ExitCode {
    let args = Args::parse();
    if args.verbose {
        start_logging();
    }
    if let Some(mutant) = args.mutant {
        return run_mutant_scenario(&args, mutant);
    }
    if !failpoints::EXIST && !args.json {
        println!("this build has no failpoints; --profile simulate has them");
    }
    let report = run_seeds(&args);
    print_report(&args, &report);
    exit(&args, report.verdict)
}

fn start_logging() {
    tracing_subscriber::fmt()
        .with_env_filter(
            tracing_subscriber::EnvFilter::try_from_default_env()
                .unwrap_or_else(|_| "warn,jepsen_like_tests=info".into()),
        )
        .with_writer(std::io::stderr)
        .without_time()
        .init();
}

fn print_report(args: &Args, report: &Report) {
    if args.json {
        match serde_json::to_string(report) {
            Ok(line) => println!("{line}"),
            Err(error) => eprintln!("simulate: {error}"),
        }
    } else {
        println!(
            "{}: {} seeds from {}, {} operations, {} waits for quotas admitted, seeds that failed: {:?}",
            report.verdict.as_str(),
            report.seeds,
            report.seed,
            report.operations,
            report.quota_waits.admitted,
            report.seeds_failed
        );
        for finding in &report.findings {
            println!("  {finding}");
        }
    }
}

/// The exit code. With a bug added on purpose, finding it is success.
fn exit(args: &Args, verdict: Verdict) -> ExitCode {
    let expected = if args.mutant.is_some() { Verdict::Violation } else { Verdict::Pass };
    if verdict == expected { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn run_seeds(args: &Args) -> Report {
    let mut report = Report {
        verdict: Verdict::Pass,
        operations: 0,
        faults: Default::default(),
        unavailable_ms: Default::default(),
        quota_waits: QuotaWaits::default(),
        seed: args.seed,
        seeds: args.seeds,
        seeds_failed: vec![],
        findings: vec![],
    };
    let mut outages = Vec::new();
    for seed in args.seed..args.seed + args.seeds {
        let run = run_seed(args, seed);
        report.verdict = report.verdict.max(run.summary.verdict);
        report.operations += run.summary.operations;
        report.quota_waits += run.evidence.waits.at_quotas;
        for (kind, count) in &run.summary.faults {
            *report.faults.entry(kind.clone()).or_default() += count;
        }
        outages.extend(jepsen_like_tests::recovery::recovery_ms(
            &run.faults.outages_us(),
            &run.evidence.operations,
        ));
        if run.summary.verdict != Verdict::Pass {
            report.seeds_failed.push(seed);
            report
                .findings
                .extend(run.summary.findings.into_iter().map(|text| format!("seed {seed}: {text}")));
        }
    }
    report.unavailable_ms = jepsen_like_tests::summary::Percentiles::of(outages);
    report
}

/// Simulates one seed, and prints its result unless the output is JSON.
fn run_seed(args: &Args, seed: u64) -> SimRun {
    let began = Instant::now();
    let seconds = args.seconds;
    let clients = args.clients;
    let nodes = args.nodes;
    let lasting = args.lasting.then(|| LastingFault::ALL[seed as usize % LastingFault::ALL.len()]);
    let options = SimOptions { seconds, clients, nodes, lasting, ..SimOptions::of(seed) };
    // A panic in a run, for example by an assertion of the ledger, must name its seed.
    let again = reproduce(args, seed);
    std::panic::set_hook(Box::new(move |panic| eprintln!("{panic}\nreproduce: {again}")));
    let run = simulate(&options);
    if !args.json {
        show(args, &run, began);
    }
    run
}

/// The command that runs only this seed.
fn reproduce(args: &Args, seed: u64) -> String {
    let nodes = args.nodes.map(|nodes| format!(" --nodes {nodes}")).unwrap_or_default();
    let lasting = if args.lasting { " --lasting" } else { "" };
    let Args { seconds, clients, .. } = args;
    format!(
        "simulate --seed {seed} --seeds 1 --seconds {seconds} --clients {clients}{nodes}{lasting} --verbose"
    )
}

fn show(args: &Args, run: &SimRun, began: Instant) {
    let summary = &run.summary;
    println!(
        "seed {}: {} ({} operations {:?}, {} faults, unavailable p50 {} ms, max {} ms, trace {:016x}, {:.2} s)",
        summary.seed,
        summary.verdict.as_str(),
        summary.operations,
        summary.outcomes,
        run.faults.faults.len(),
        summary.unavailable_ms.p50,
        summary.unavailable_ms.max,
        run.trace,
        began.elapsed().as_secs_f64(),
    );
    if summary.verdict != Verdict::Pass {
        println!("  reproduce: {}", reproduce(args, summary.seed));
    }
}

/// Runs the scenario for a bug until the checks find it. Random faults would find these bugs too rarely.
fn run_mutant_scenario(args: &Args, mutant: MutantName) -> ExitCode {
    let mutant = match mutant {
        MutantName::AckBeforeSync => Mutant::AckBeforeSync,
        MutantName::LeaderRestore => Mutant::LeaderRestore,
        MutantName::LeaseRead => Mutant::LeaseRead,
    };
    let Some(trap) = TRAPS.iter().find(|trap| trap.mutant == mutant) else { return ExitCode::FAILURE };
    let (seed, findings) = trap.hunt(args.seed).unwrap_or((args.seed, Vec::new()));
    let verdict = Verdict::of(&findings);
    if args.json {
        println!("{{\"verdict\":\"{}\",\"seed\":{seed}}}", verdict.as_str());
    } else {
        println!("{}: {}, seed {seed}", verdict.as_str(), trap.what);
        for finding in findings {
            println!("  {}: {}", finding.check, finding.detail);
        }
    }
    exit(args, verdict)
}
