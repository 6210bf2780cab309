//! A check before each release (tier 1 in `TESTING.md`). It simulates a million worlds. In each one, a seed decides the
//! faults and the order of all steps.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use holdfast_interleavings::report::html;
use holdfast_interleavings::run::USAGE_UNKNOWN_P99_MS_MAX;
use holdfast_interleavings::shrink::{shrink, tape_of};
use holdfast_interleavings::{Choices, Kind, Options, Report, Script, parked, play, run};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use serde::Serialize;
use serde_json::Value;

/// Most attempts to shorten a failing script.
const SHRINK_ATTEMPTS_MAX: u32 = 2_000;
/// The same if the ledger panics, since each attempt then uses up a thread.
const SHRINK_STOPPED_MAX: u32 = 300;

/// Simulate small clusters of gateways and members over the ledger, and check the results
#[derive(Parser)]
#[command(name = "interleavings")]
struct Args {
    /// Number of worlds (simulated clusters)
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1..))]
    count: u64,
    /// The seed of all worlds
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Number of threads; the result does not depend on it
    #[arg(long, default_value_t = 2)]
    threads: usize,
    /// Simulate only the world with this number, and print its events. If it fails, also print its shortest failing script
    #[arg(long)]
    only: Option<u64>,
    /// Write the result as JSON to this file
    #[arg(long)]
    json: Option<PathBuf>,
    /// Write an HTML page with plots to this file
    #[arg(long)]
    html: Option<PathBuf>,
}

/// The result as JSON.
#[derive(Serialize)]
struct Json {
    count: u64,
    seed: u64,
    seconds: f64,
    violations: u64,
    by_kind: BTreeMap<&'static str, Value>,
    /// Largest distance of a waiting tenant from its weighted share, relative to the bound in client/FAIRNESS.md. More than 1 is a
    /// violation.
    fairness_error_max: f64,
    unknown_p99_s: f64,
    /// The time within which 99 % of unknown usage ended. More than 600 fails the run.
    usage_unknown_p99_s: f64,
    counts: holdfast_interleavings::world::Counts,
    trace: String,
    failing: Vec<u64>,
}

fn main() -> ExitCode {
    let args = Args::parse();
    if let Some(number) = args.only {
        return show_one(args.seed, number);
    }
    let report = run_with_progress(&args);
    show(&report, args.seed);

    // Explain the first failing world, if there is one.
    let first = report.failing.first();
    let command = match first {
        Some(failing) => format!("{} --seed {} --only {}", COMMAND, args.seed, failing.number),
        None => format!("{} --seed {} --count {}", COMMAND, args.seed, args.count),
    };
    let script = first.map(|failing| explain(args.seed, failing.number, failing.found[0].kind));
    if first.is_some() {
        println!("reproduce: {command}");
    }
    let script = script.unwrap_or_default();

    // Write the requested files. A failed write fails the run too.
    let mut failed = !report.passes() || report.played < args.count;
    for (path, text) in
        [(&args.json, json(&report, args.seed)), (&args.html, html(&report, args.seed, &command, &script))]
    {
        if let Some(path) = path
            && let Err(error) = std::fs::write(path, text)
        {
            eprintln!("interleavings: {}: {error}", path.display());
            failed = true;
        }
    }
    if failed { ExitCode::FAILURE } else { ExitCode::SUCCESS }
}

fn run_with_progress(args: &Args) -> Report {
    let bar = ProgressBar::with_draw_target(Some(args.count), ProgressDrawTarget::stderr());
    if let Ok(style) = ProgressStyle::with_template("{bar:40} {human_pos}/{human_len} {per_sec} {eta} left") {
        bar.set_style(style);
    }
    let options = Options { seed: args.seed, count: args.count, threads: args.threads, until_found: false };
    let shown_tenths = Cell::new(0);
    let report = run(&options, |done| {
        bar.set_position(done);
        // The bar is only drawn on a terminal. A log gets a line for each tenth of the run.
        let tenths = done / args.count.div_ceil(10);
        if bar.is_hidden() && shown_tenths.replace(tenths) < tenths {
            eprintln!("{done} of {} worlds", args.count);
        }
    });
    bar.finish_and_clear();
    report
}

const COMMAND: &str = "cargo run --release --bin interleavings --";

fn show(report: &Report, seed: u64) {
    let verdict = if report.passes() { "pass" } else { "violation" };
    println!(
        "{verdict}: {} worlds of seed {seed} in {:.1} s, {:.0} a second, trace {:016x}",
        report.played,
        report.seconds,
        report.played as f64 / report.seconds.max(0.001),
        report.trace
    );
    for kind in Kind::ALL {
        println!("  {:<22}{:>12}", kind.as_str(), report.by_kind.get(&kind).copied().unwrap_or(0));
    }
    println!("  the largest fairness error was {:.1} % of its bound", report.fairness_max as f64 / 10.0);
    let unknown = &report.unknown_ms;
    println!(
        "  {} outcomes were unknown for some time: p50 {} ms, p99 {} ms, max {} ms in simulated time, which jumps by up to a day",
        unknown.len(),
        unknown.value_at_quantile(0.5),
        unknown.value_at_quantile(0.99),
        unknown.max()
    );
    println!(
        "  the usage of {} reservations was unknown for some time: p99 {} ms, and at most {USAGE_UNKNOWN_P99_MS_MAX} ms pass",
        report.usage_unknown_ms.len(),
        report.usage_unknown_p99_ms()
    );
    println!("  {:?}", report.counts);
    for failing in &report.failing {
        for found in &failing.found {
            println!("  world {}: {found}", failing.number);
        }
    }
}

/// Shortens a failing world and describes what happens in the short version.
fn explain(seed: u64, number: u64, kind: Kind) -> Vec<String> {
    let attempts = if kind == Kind::Assertion { SHRINK_STOPPED_MAX } else { SHRINK_ATTEMPTS_MAX };
    let tape = shrink(tape_of(seed, number), kind, attempts);
    let (mut script, found) = simulate_with_log(Choices::replay(tape));
    script.extend(found.iter().map(|(_, text)| format!("=> {text}")));
    println!("the shortest failing script of world {number}:");
    for line in &script {
        println!("  {line}");
    }
    script
}

/// Simulates a world. Returns its events and its violations.
fn simulate_with_log(mut choices: Choices) -> (Vec<String>, Vec<(Kind, String)>) {
    let script = Script::default();
    let lines = script.clone();
    let violations = parked::guarded(move || play(&mut choices, Some(script)).found);
    let violations = match violations {
        Ok(violations) => violations.iter().map(|found| (found.kind, found.to_string())).collect(),
        Err(panic_message) => vec![(Kind::Assertion, format!("the ledger panics: {panic_message}"))],
    };
    (lines.lines(), violations)
}

fn show_one(seed: u64, number: u64) -> ExitCode {
    let (script, found) = simulate_with_log(Choices::seeded(seed, number));
    for line in script {
        println!("{line}");
    }
    for (_, text) in &found {
        println!("=> {text}");
    }
    let Some((kind, _)) = found.first() else {
        println!("pass: world {number} of seed {seed}");
        return ExitCode::SUCCESS;
    };
    explain(seed, number, *kind);
    ExitCode::FAILURE
}

fn json(report: &Report, seed: u64) -> String {
    let of = |kind: &Kind| Value::from(report.by_kind.get(kind).copied().unwrap_or(0));
    let by_kind: BTreeMap<_, _> = Kind::ALL.iter().map(|kind| (kind.as_str(), of(kind))).collect();
    let json = Json {
        count: report.played,
        seed,
        seconds: report.seconds,
        violations: report.violations(),
        by_kind,
        fairness_error_max: report.fairness_max as f64 / 1000.0,
        unknown_p99_s: report.unknown_ms.value_at_quantile(0.99) as f64 / 1000.0,
        usage_unknown_p99_s: report.usage_unknown_p99_ms() as f64 / 1000.0,
        counts: report.counts,
        trace: format!("{:016x}", report.trace),
        failing: report.failing.iter().map(|failing| failing.number).collect(),
    };
    serde_json::to_string(&json).unwrap_or_else(|error| format!("{{\"error\":\"{error}\"}}"))
}
