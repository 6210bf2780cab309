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
use crate::known::is_known;
use crate::oracle::evidence::Evidence;
use crate::oracle::{Violation, judge};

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
    /// Run nothing, and judge these stored histories
    #[arg(long, value_name = "FILE", num_args = 1.., conflicts_with_all = ["seed", "seeds", "features", "keep"])]
    judge: Vec<PathBuf>,
    /// Show this signature, also a known one, instead of the first new violation
    #[arg(long, value_name = "SIGNATURE")]
    show: Option<String>,
    /// Before showing a violation, turn off the features that it does not need
    #[arg(long)]
    shrink: bool,
    /// Print the result as JSON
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
    let mut summary = Summary::new();
    let mut example = None;
    for path in &args.judge {
        let history = load_history(path)?;
        let violations = summary.add(&history);
        example = example.or_else(|| find_example(args, history, &violations));
    }
    if args.judge.is_empty() {
        example = run_seeds(args, &mut summary);
    }
    if args.features.is_none() && args.judge.is_empty() {
        summary.demand_coverage(|fault| campaign::provoke(fault, args.parallel.into()));
    }

    // The summary comes first, since shrinking takes minutes.
    if args.json {
        println!("{}", serde_json::to_string(&summary).map_err(|error| error.to_string())?);
    } else {
        report::print_summary(&summary);
    }
    if let Some(Example { mut history, signature }) = example {
        if args.shrink {
            history = shrink::shrink(history, &signature, |features| {
                eprintln!("{signature} needs at most {features} features")
            });
            store_history(&args.directory.join(format!("{}-shrunk.json", history.case.seed)), &history)?;
        }
        let violations = judge(&Evidence::new(&history)).violations;
        if let Some(violation) = violations.iter().find(|violation| violation.signature == signature)
            && !args.json
        {
            println!("\n{signature}: {}", violation.detail);
            report::print_story(&history, violation.request);
        }
    }
    Ok(summary.passes())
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
    example
}

fn find_example(args: &Args, history: History, violations: &[Violation]) -> Option<Example> {
    let is_wanted =
        |signature: &&String| args.show.as_ref().map_or(!is_known(signature), |shown| shown == *signature);
    let signature = violations.iter().map(|violation| &violation.signature).find(is_wanted)?.clone();
    Some(Example { history, signature })
}

fn load_history(path: &Path) -> Result<History, String> {
    let bytes = std::fs::read(path).map_err(|error| format!("{}: {error}", path.display()))?;
    serde_json::from_slice(&bytes).map_err(|error| {
        format!("{} is no history of this version: {error}; store one with --keep", path.display())
    })
}

fn store_history(path: &Path, history: &History) -> Result<(), String> {
    let store = || -> std::io::Result<()> {
        std::fs::create_dir_all(path.parent().unwrap_or(path))?;
        std::fs::write(path, serde_json::to_string(history)? + "\n")
    };
    store().map_err(|error| format!("{}: {error}", path.display()))
}
