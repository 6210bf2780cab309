//! Combines the features of real gateways at random, and judges each request against the providers' own book. TESTING.md explains it.
//!
//! | part | job |
//! | --- | --- |
//! | `case` | makes a plan, a configuration, requests, acts and faults from a seed |
//! | `world` | runs a case, and judges nothing |
//! | `history` | what the world has seen, as data |
//! | `oracle` | judges a history, and runs nothing |
//!
//! A *request* is a part of a case. A *call* sends it once, and an *attempt* is what reaches a provider.

mod campaign;
mod case;
mod history;
mod known;
mod oracle;
mod report;
mod shrink;
mod situations;
mod world;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Parser;
use indicatif::{ProgressBar, ProgressDrawTarget};
use tracing_subscriber::EnvFilter;

use crate::campaign::{Summary, run_all};
use crate::case::Case;
use crate::case::features::Feature;
use crate::history::History;
use crate::known::{KNOWN, find_known, is_known};
use crate::oracle::evidence::Evidence;
use crate::oracle::{CHECKERS, Violation, judge};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Combine the features of real gateways at random, and judge each request against the providers' own book
#[derive(Parser)]
#[command(name = "combinations")]
struct Args {
    /// The first seed
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// How many seeds to run
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
    /// Turn on exactly these features, instead of those that each seed chooses
    #[arg(long, value_delimiter = ',', num_args = 0..)]
    features: Option<Vec<Feature>>,
    /// How many cases run at a time
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u8).range(1..=32))]
    parallel: u8,
    /// Where to store the histories that have a new violation, as SEED.json
    #[arg(long, default_value = "target/combinations")]
    directory: PathBuf,
    /// Store all histories
    #[arg(long)]
    keep: bool,
    /// Judge these stored histories instead of running seeds
    #[arg(long, value_name = "FILE", num_args = 1.., conflicts_with_all = ["seed", "seeds", "features", "keep"])]
    judge: Vec<PathBuf>,
    /// Show this signature instead of the first new violation. A known fault is provoked with its own features, unless --features
    /// or --judge is given
    #[arg(long, value_name = "CHECKER/KIND", value_parser = parse_signature)]
    show: Option<String>,
    /// Before showing a violation, turn off the features that it does not need. That run is stored as SEED-shrunk.json
    #[arg(long)]
    shrink: bool,
    /// Print only the summary, as JSON
    #[arg(long)]
    json: bool,
}

/// The first history with the violation to show.
struct Example {
    history: History,
    signature: String,
}

fn main() -> ExitCode {
    let args = Args::parse();
    if let Ok(filter) = EnvFilter::try_from_default_env() {
        tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr).init();
    }
    world::record_panics();
    match run(&args) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(problem) => {
            eprintln!("combinations: {problem}");
            ExitCode::from(2)
        }
    }
}

/// Returns whether the run has passed.
fn run(args: &Args) -> Result<bool, String> {
    let directory = &args.directory;
    std::fs::create_dir_all(directory)
        .map_err(|error| format!("--directory {}: {error}", directory.display()))?;
    let mut summary = Summary::new();
    let example = if !args.judge.is_empty() {
        judge_files(args, &mut summary)?
    } else if let Some(fault) = args.show.as_deref().and_then(find_known)
        && args.features.is_none()
    {
        campaign::provoke(fault, args.parallel.into()).and_then(|history| {
            let violations = summary.add(&history);
            find_example(args, history, &violations)
        })
    } else {
        run_seeds(args, &mut summary)
    };
    if let Some(signature) = &args.show
        && example.is_none()
    {
        summary.gaps.push(format!("no seed has met {signature}"));
    }

    // The summary comes first, since shrinking takes minutes.
    if args.json {
        println!("{}", serde_json::to_string(&summary).map_err(|error| error.to_string())?);
    } else {
        report::print_summary(&summary);
    }
    match example {
        Some(example) => show_example(args, example)?,
        None if args.shrink => eprintln!("there is no new violation to shrink; --show chooses a known one"),
        None => {}
    }
    Ok(summary.passes())
}

fn show_example(args: &Args, Example { mut history, signature }: Example) -> Result<(), String> {
    if args.shrink {
        let features = history.case.features.len();
        eprintln!("shrinking {signature}; features: {features}");
        history = shrink::shrink(history, &signature, |left| eprintln!("features left: {left}"));
        if history.case.features.len() == features {
            eprintln!("no smaller case had it: it needs all features, or a rare timing");
        }
        let path = args.directory.join(format!("{}-shrunk.json", history.case.seed));
        store_history(&path, &history)?;
        eprintln!("stored as {}", path.display());
    }
    let violations = judge(&Evidence::new(&history)).violations;
    if let Some(violation) = violations.iter().find(|violation| violation.signature == signature)
        && !args.json
    {
        println!("\n{signature}: {}", violation.detail);
        report::print_story(&history, violation.request);
    }
    Ok(())
}

fn judge_files(args: &Args, summary: &mut Summary) -> Result<Option<Example>, String> {
    let mut example = None;
    for path in &args.judge {
        let history = load_history(path)?;
        let violations = summary.add(&history);
        example = example.or_else(|| find_example(args, history, &violations));
    }
    Ok(example)
}

fn run_seeds(args: &Args, summary: &mut Summary) -> Option<Example> {
    let choose_features = |seed: u64| match &args.features {
        Some(features) => features.iter().copied().collect(),
        None => Feature::choose(seed),
    };
    let seeds = (0..args.seeds).map(|index| args.seed.wrapping_add(index));
    let bar = ProgressBar::with_draw_target(Some(args.seeds), ProgressDrawTarget::stderr());
    let mut example = None;
    run_all(
        seeds.map(|seed| Case::generate(seed, choose_features(seed))),
        args.parallel.into(),
        |seed, result| {
            let judged = result.and_then(|history| {
                let violations = summary.add(&history);
                if args.keep || violations.iter().any(|violation| !is_known(&violation.signature)) {
                    store_history(&args.directory.join(format!("{seed}.json")), &history)?;
                }
                Ok(find_example(args, history, &violations))
            });
            match judged {
                Ok(found) => example = example.take().or(found),
                Err(problem) => summary.gaps.push(format!("seed {seed}: {problem}")),
            }
            bar.inc(1);
            // The bar is only drawn on a terminal. A log gets a line for each tenth of the run.
            if bar.is_hidden() && bar.position().is_multiple_of(args.seeds.div_ceil(10)) {
                eprintln!("{} of {} seeds", bar.position(), args.seeds);
            }
        },
    );
    bar.finish_and_clear();
    if args.features.is_none() {
        summary.demand_coverage(KNOWN, |fault| campaign::provoke(fault, args.parallel.into()).is_some());
    }
    example
}

fn find_example(args: &Args, history: History, violations: &[Violation]) -> Option<Example> {
    let is_wanted =
        |signature: &&String| args.show.as_ref().map_or(!is_known(signature), |shown| shown == *signature);
    let signature = violations.iter().map(|violation| &violation.signature).find(is_wanted)?.clone();
    Some(Example { history, signature })
}

fn parse_signature(text: &str) -> Result<String, String> {
    let checkers = CHECKERS.map(|(checker, _)| checker);
    match text.split_once('/') {
        Some((checker, _)) if checkers.contains(&checker) => Ok(text.to_owned()),
        _ => Err(format!("a signature is CHECKER/KIND, and the checkers are {}", checkers.join(", "))),
    }
}

fn load_history(path: &Path) -> Result<History, String> {
    let bytes = std::fs::read(path).map_err(|error| format!("{}: {error}", path.display()))?;
    let explain = |problem: String| {
        format!("{} is no history of this version: {problem}; store one with --keep", path.display())
    };
    let history: History = serde_json::from_slice(&bytes).map_err(|error| explain(error.to_string()))?;
    if history.calls.iter().any(|call| call.request >= history.case.requests.len()) {
        return Err(explain("a call names a request that the case lacks".to_owned()));
    }
    Ok(history)
}

fn store_history(path: &Path, history: &History) -> Result<(), String> {
    let text = serde_json::to_string(history).map_err(|error| error.to_string())?;
    std::fs::write(path, text + "\n").map_err(|error| format!("{}: {error}", path.display()))
}
