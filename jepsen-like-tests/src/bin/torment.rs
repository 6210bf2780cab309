//! Runs a cluster of real processes under load, causes faults, and checks the result.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use clap::Parser;
use holdfast_porcupine::Judgement;
use jepsen_like_tests::report;
use jepsen_like_tests::summary::{Percentiles, Summary, Verdict};
use jepsen_like_tests::torment::{FaultKind, GatewayCounts, Options, Run, hostile, run};
use serde::Serialize;
use tempfile::TempDir;

/// Start nodes and gateways, put load on them, cause faults, and check the answers that the clients got
#[derive(Parser)]
#[command(name = "torment")]
struct Args {
    /// The seed of the faults and the clients' calls [default: random]
    #[arg(long)]
    seed: Option<u64>,
    /// Seconds of load and faults
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// Minutes of load and faults; overrides --seconds
    #[arg(long)]
    minutes: Option<u64>,
    /// Seconds of a period. Each period has a new mix of faults, and every fourth one has none
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..))]
    period: u64,
    /// The kinds of fault, separated by commas [default: all]
    #[arg(long, value_delimiter = ',', value_name = "KIND")]
    faults: Vec<FaultKind>,
    /// No faults, but a hostile tenant beside a quiet one. Periods without it and with it take turns
    #[arg(long, conflicts_with_all = ["seed", "faults", "nodes", "clients", "rate_min", "beside", "html"])]
    hostile: bool,
    /// List the kinds of fault and exit
    #[arg(long)]
    list_faults: bool,
    /// Number of node processes: 3 or 5
    #[arg(long, default_value_t = 3, value_parser = node_count)]
    nodes: u64,
    /// Number of concurrent clients
    #[arg(long, default_value_t = 16)]
    clients: u32,
    /// Least acknowledged operations per second before the first fault; with fewer, the run is inconclusive
    #[arg(long, default_value_t = 100)]
    rate_min: u64,
    /// A `holdfast` program of another release; the nodes switch between both programs under load
    #[arg(long, value_name = "PROGRAM")]
    beside: Option<PathBuf>,
    /// Directory for data, logs and the history [default: a temporary directory, which is removed if the run passes]
    #[arg(long)]
    directory: Option<PathBuf>,
    /// Write an HTML page about the run to this file
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    /// Print one JSON object to standard output
    #[arg(long)]
    json: bool,
}

fn node_count(text: &str) -> Result<u64, String> {
    match text {
        "3" => Ok(3),
        "5" => Ok(5),
        _ => Err("must be 3 or 5".to_owned()),
    }
}

fn main() -> ExitCode {
    let args = Args::parse();
    if args.list_faults {
        for kind in FaultKind::ALL {
            println!("{:<16} {}", kind.word(), kind.what());
        }
        return ExitCode::SUCCESS;
    }
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("torment: cannot start the runtime: {error}");
            return ExitCode::FAILURE;
        }
    };
    match runtime.block_on(torment(&args)) {
        Ok(Verdict::Pass) => ExitCode::SUCCESS,
        Ok(Verdict::Inconclusive | Verdict::Violation) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("torment: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn torment(args: &Args) -> Result<Verdict, Box<dyn std::error::Error>> {
    let temporary = match &args.directory {
        Some(_) => None,
        None => Some(tempfile::Builder::new().prefix("torment-").tempdir()?),
    };
    let directory = match (&args.directory, &temporary) {
        (Some(directory), _) => directory.clone(),
        (None, Some(temporary)) => temporary.path().to_path_buf(),
        (None, None) => PathBuf::from("."),
    };
    let seconds = args.minutes.map_or(args.seconds, |minutes| minutes * 60);
    if args.hostile {
        let verdict = run_with_hostile_tenant(args, seconds, directory).await;
        if !matches!(verdict, Ok(Verdict::Pass)) {
            keep(temporary);
        }
        return verdict;
    }
    let options = build_options(args, seconds, directory);
    let command = command(args, &options);
    eprintln!(
        "torment: seed {}, {} s, files in {}",
        options.seed,
        options.seconds,
        options.directory.display()
    );
    let run = match run(&options).await {
        Ok(run) => run,
        Err(error) => {
            keep(temporary);
            return Err(error.into());
        }
    };
    if run.summary.verdict != Verdict::Pass {
        keep(temporary);
    }
    write_results(args, &run, &command)?;
    Ok(run.summary.verdict)
}

fn build_options(args: &Args, seconds: u64, directory: PathBuf) -> Options {
    Options {
        seed: args.seed.unwrap_or_else(draw_seed),
        seconds,
        period_seconds: args.period,
        faults: if args.faults.is_empty() { FaultKind::ALL.to_vec() } else { args.faults.clone() },
        nodes: args.nodes,
        clients: args.clients,
        directory,
        rate_min: args.rate_min,
        beside: args.beside.clone(),
        on_progress: |line| eprintln!("{line}"),
    }
}

fn write_results(args: &Args, run: &Run, command: &str) -> Result<(), Box<dyn std::error::Error>> {
    if let Some(path) = &args.html {
        std::fs::write(path, report::html(run, command))?;
    }
    if args.json {
        println!("{}", serde_json::to_string(&Document::new(run, command))?);
    } else {
        show(run, command);
    }
    Ok(())
}

async fn run_with_hostile_tenant(
    args: &Args,
    seconds: u64,
    directory: PathBuf,
) -> Result<Verdict, Box<dyn std::error::Error>> {
    let turns = u32::try_from(seconds / args.period / 2)?.max(1);
    eprintln!("torment: {turns} turns with a hostile tenant, files in {}", directory.display());
    let turn = Duration::from_secs(args.period);
    let outcome =
        hostile::run(&hostile::Options { turns, turn, directory, on_progress: |line| eprintln!("{line}") })
            .await?;
    if args.json {
        println!("{}", serde_json::to_string(&outcome)?);
        return Ok(outcome.verdict);
    }
    println!("{}", outcome.verdict.as_str());
    println!("  the quiet tenant's latency, ms:");
    for (when, latencies) in [("alone", outcome.alone), ("beside the hostile one", outcome.beside_hostile)] {
        for (what, times) in [("chat", latencies.chat_us), ("gRPC", latencies.grpc_us)] {
            let [p50, p99] = [times.p50, times.p99].map(|us| us as f64 / 1000.0);
            println!("    {what} {when:<22} {:>5} times, p50 {p50:>7.1}, p99 {p99:>7.1}", latencies.calls);
        }
    }
    println!("  how often the hostile tenant met its share or its refusal:");
    for (act, times) in &outcome.acts {
        println!("    {act:<27} {times:>5}");
    }
    for finding in &outcome.findings {
        println!("  {finding}");
    }
    Ok(outcome.verdict)
}

/// The files of a failure are evidence.
fn keep(temporary: Option<TempDir>) {
    if let Some(temporary) = temporary {
        eprintln!("torment: the files are kept in {}", temporary.keep().display());
    }
}

fn draw_seed() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(1, |since| since.as_millis() as u64 % 1_000_000)
}

/// The command that repeats a run.
fn command(args: &Args, options: &Options) -> String {
    let profile = if cfg!(debug_assertions) { "--profile simulate" } else { "--release" };
    let Options { seed, seconds, period_seconds, nodes, clients, .. } = options;
    let mut command = format!(
        "cargo run {profile} --bin torment -- --seed {seed} --seconds {seconds} --period {period_seconds} --nodes {nodes} \
         --clients {clients}"
    );
    if !args.faults.is_empty() {
        let words: Vec<&str> = args.faults.iter().map(|kind| kind.word()).collect();
        command.push_str(&format!(" --faults {}", words.join(",")));
    }
    if let Some(beside) = &args.beside {
        command.push_str(&format!(" --beside {}", beside.display()));
    }
    command
}

/// The output of `--json`.
#[derive(Serialize)]
struct Document<'a> {
    #[serde(flatten)]
    summary: &'a Summary,
    rate_before: u64,
    /// The longest times without an acknowledged write, by kind of fault.
    silence_ms: BTreeMap<&'static str, Percentiles>,
    /// Faults that are not possible here, with the reason.
    left_out: BTreeMap<&'static str, &'static str>,
    gateways: GatewayCounts,
    porcupine: Option<&'a Judgement>,
    reproduce: &'a str,
}

impl<'a> Document<'a> {
    fn new(run: &'a Run, command: &'a str) -> Document<'a> {
        Document {
            summary: &run.summary,
            rate_before: run.rate_before,
            silence_ms: run.silence_ms.iter().map(|(kind, silence)| (kind.word(), *silence)).collect(),
            left_out: run.left_out.iter().map(|(kind, why)| (kind.word(), *why)).collect(),
            gateways: run.gateways,
            porcupine: run.porcupine.as_ref(),
            reproduce: command,
        }
    }
}

fn show(run: &Run, command: &str) {
    let summary = &run.summary;
    println!("{}: {} operations {:?}", summary.verdict.as_str(), summary.operations, summary.outcomes);
    println!("  before the first fault: {} acknowledged operations/s", run.rate_before);
    let GatewayCounts { asked, admitted, from_shards } = run.gateways;
    println!(
        "  gateways admitted {admitted} of {asked} requests, {from_shards} of them from emergency shards"
    );
    if let Some(Judgement { budgets, calls, refused, unknown, .. }) = &run.porcupine {
        println!(
            "  Porcupine judged {calls} calls on {budgets} budgets: {refused} refused, {unknown} unknown"
        );
    }
    println!("  longest time without service, ms:");
    for (kind, silence) in &run.silence_ms {
        let times = summary.faults.get(kind.word()).copied().unwrap_or(0);
        let Percentiles { p50, p99, max } = silence;
        println!("    {:<16} {times:>3} times, p50 {p50:>5}, p99 {p99:>5}, max {max:>5}", kind.word());
    }
    for (kind, why) in &run.left_out {
        println!("  without {}: {why}", kind.word());
    }
    for finding in &summary.findings {
        println!("  {finding}");
    }
    println!("  seed {}; reproduce: {command}", summary.seed);
}
