//! Switches on one mutant at a time and simulates interleavings until a checker finds it. Fails if a mutant is not found.

use std::process::ExitCode;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use clap::Parser;
use indicatif::{ProgressBar, ProgressDrawTarget};
use parking_lot::Mutex;

use super::table::{MUTANTS, Mutant, unmatched};
use super::{Caught, Plant, hunt};
use crate::Kind;
use crate::plans::FAMILIES;

/// A line for each mutant: its name, and a world that has found it. If that world finds it no more, the search only takes longer.
const WORLDS: &str = "jepsen-like-tests/interleavings/mutants.worlds";

/// Check that the interleavings find every deliberate bug
#[derive(Parser)]
#[command(name = "mutants")]
struct Args {
    /// Seed of the worlds
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Most worlds per mutant; if none fails, the mutant survives
    #[arg(long, default_value_t = 30_000)]
    most: u64,
    /// Worlds to simulate after the first failing one, to see which other checkers find the mutant
    #[arg(long, default_value_t = 150)]
    more: u64,
    /// For each mutant, first try the world that jepsen-like-tests/interleavings/mutants.worlds names, and stop at the first failing world
    #[arg(long, conflicts_with = "more")]
    quick: bool,
    /// Write the first failing world of each mutant to jepsen-like-tests/interleavings/mutants.worlds
    #[arg(long, conflicts_with_all = ["only", "seed"])]
    remember: bool,
    /// Try only this mutant (repeatable)
    #[arg(long)]
    only: Vec<String>,
    /// Number of threads
    #[arg(long, default_value_t = 2)]
    threads: usize,
}

/// Runs the program. `plant` switches mutants on in the copy of the sources.
pub fn run(plant: Plant) -> ExitCode {
    let args = Args::parse();
    let unmatched = unmatched();
    if !unmatched.is_empty() {
        eprintln!(
            "mutants: table.rs or mutants.patch in jepsen-like-tests/interleavings/ lacks a row or a switch for: {}",
            unmatched.join(", ")
        );
        return ExitCode::from(2);
    }
    if let Some(name) = args.only.iter().find(|name| MUTANTS.iter().all(|mutant| mutant.name != **name)) {
        eprintln!(
            "mutants: there is no mutant {name:?}; jepsen-like-tests/interleavings/src/mutants/table.rs has the names"
        );
        return ExitCode::from(2);
    }

    LazyLock::force(&FAMILIES);
    let chosen: Vec<_> = MUTANTS
        .iter()
        .filter(|mutant| args.only.is_empty() || args.only.iter().any(|name| name == mutant.name))
        .collect();
    let results = search_in_parallel(plant, &chosen, &args);
    let line =
        |(at, caught): &(usize, Caught)| Some(format!("{} {}\n", chosen[*at].name, caught.first.as_ref()?.0));
    if args.remember
        && let Err(error) = std::fs::write(WORLDS, results.iter().filter_map(line).collect::<String>())
    {
        eprintln!("mutants: cannot write {WORLDS}: {error}");
        return ExitCode::from(2);
    }
    let survivors = print_table(&chosen, &results);
    if survivors == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Returns each result with the index of its mutant in `chosen`, sorted by that index.
fn search_in_parallel(plant: Plant, chosen: &[&Mutant], args: &Args) -> Vec<(usize, Caught)> {
    let bar = ProgressBar::with_draw_target(Some(chosen.len() as u64), ProgressDrawTarget::stderr());
    let next = AtomicUsize::new(0);
    let results: Mutex<Vec<(usize, Caught)>> = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..args.threads.max(1) {
            scope.spawn(|| {
                loop {
                    let at = next.fetch_add(1, Ordering::Relaxed);
                    let Some(mutant) = chosen.get(at) else { break };
                    let caught = search(plant, mutant.name, args);
                    results.lock().push((at, caught));
                    bar.inc(1);
                }
            });
        }
    });
    bar.finish_and_clear();
    let mut results = results.into_inner();
    results.sort_by_key(|(at, _)| *at);
    results
}

/// Prints the results as Markdown. Returns the number of mutants that no checker found.
fn print_table(chosen: &[&Mutant], results: &[(usize, Caught)]) -> usize {
    println!("| mutant | what it breaks | caught by | in world | also noticed by |");
    println!("| --- | --- | --- | --- | --- |");
    let mut survivors = 0;
    for (at, caught) in results {
        survivors += usize::from(caught.first.is_none());
        println!("{}", row(chosen[*at], caught));
    }
    let outside = results.iter().filter(|(_, caught)| is_seen_from_outside(caught)).count();
    println!(
        "\n{} mutants, {survivors} survive; {outside} are seen by a checker outside the book",
        results.len()
    );
    survivors
}

fn search(plant: Plant, name: &'static str, args: &Args) -> Caught {
    if !args.quick {
        return hunt(plant, name, args.seed, 0..args.most, args.more);
    }
    let worlds = std::fs::read_to_string(WORLDS).unwrap_or_default();
    let known =
        worlds.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse::<u64>().ok());
    let caught = known.map(|world| hunt(plant, name, args.seed, world..world.saturating_add(1), 0));
    caught.filter(|caught| caught.first.is_some()).unwrap_or_else(|| {
        eprintln!(
            "mutants: {WORLDS} has no world that finds {name}; `scripts/mutants --remember` renews the file"
        );
        hunt(plant, name, args.seed, 0..args.most, 0)
    })
}

fn row(mutant: &Mutant, caught: &Caught) -> String {
    let Some((number, found)) = &caught.first else {
        return format!("| `{}` | {} | **nobody** | | |", mutant.name, mutant.breaks);
    };
    let others: Vec<_> = caught
        .by_kind
        .iter()
        .filter(|(kind, _)| *kind != found.kind)
        .map(|(kind, _)| format!("`{}`", kind.as_str()))
        .collect();
    format!(
        "| `{}` | {} | `{}` | {number} | {} |",
        mutant.name,
        mutant.breaks,
        found.kind.as_str(),
        others.join(", ")
    )
}

/// Whether a checker of the harness found the mutant, and not only an assertion inside the ledger.
fn is_seen_from_outside(caught: &Caught) -> bool {
    caught.by_kind.iter().any(|(kind, _)| *kind != Kind::Assertion)
}
