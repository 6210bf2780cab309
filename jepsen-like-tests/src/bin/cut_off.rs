//! Cuts gateways off from the ledger under load. Then checks what they admitted and whether the ledger booked it exactly.

use std::process::ExitCode;

use clap::Parser;
use jepsen_like_tests::cut_off::{CutOffError, Options, Outcome, run};

/// Start three nodes and two gateways, cut the gateways off under load, and check the result
#[derive(Parser)]
#[command(name = "cut_off")]
struct Args {
    /// Seconds for which the gateways are cut off
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// Print one JSON object to standard output
    #[arg(long)]
    json: bool,
}

fn main() -> ExitCode {
    let args = Args::parse();
    match cut_off(&args) {
        Ok(outcome) => {
            show(&outcome, args.json);
            if outcome.findings.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
        }
        Err(error) => {
            eprintln!("cut_off: {error}");
            ExitCode::FAILURE
        }
    }
}

fn cut_off(args: &Args) -> Result<Outcome, CutOffError> {
    let directory = tempfile::Builder::new().prefix("cut-off-").tempdir()?;
    let options = Options { seconds: args.seconds, directory: directory.path().to_path_buf() };
    eprintln!("cut_off: the gateways are cut off for {} s …", options.seconds);
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    runtime.block_on(run(&options))
}

fn show(outcome: &Outcome, json: bool) {
    if json {
        return println!("{}", serde_json::to_string(outcome).unwrap_or_default());
    }
    let verdict = if outcome.findings.is_empty() { "pass" } else { "violation" };
    println!(
        "{verdict}: {} requests were admitted from shards, {} refused",
        outcome.offline, outcome.refused
    );
    println!(
        "  admitted by the ledger: {} through the gateways, {} by a direct client",
        outcome.online, outcome.others
    );
    println!("  the provider got {} requests, the ledger booked {}", outcome.upstream, outcome.used);
    println!("  the longest answer took {} ms", outcome.longest_ms);
    for finding in &outcome.findings {
        println!("  {finding}");
    }
}
