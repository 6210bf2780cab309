//! Prints results for people.

use crate::campaign::{Finding, SEEDS_FOR_SITUATIONS, Summary};
use crate::case::Case;
use crate::history::History;
use crate::known::{KNOWN, KnownFault};
use crate::oracle::evidence::Evidence;
use crate::oracle::exceptions::{self, Exception};

/// The seeds that are named for one signature.
const SEEDS_SHOWN: usize = 8;

pub fn print_summary(summary: &Summary) {
    // Only in a long run is it news that something has not occurred.
    let print_row = |count: u64, text: &str| {
        if count > 0 || summary.seeds >= SEEDS_FOR_SITUATIONS {
            println!("{count:>7}  {text}");
        }
    };
    println!("seeds that have reached each situation:");
    for (situation, seeds) in &summary.situations {
        print_row(*seeds, situation);
    }
    println!("uses of each exception:");
    for Exception { name, page, .. } in exceptions::ALL {
        print_row(summary.exceptions[name], &format!("{name}: see docs/{page}"));
    }
    println!("seeds that have met each known fault:");
    for KnownFault { signature, description, .. } in KNOWN {
        let seeds = summary.known.get(*signature).map_or(0, |finding| finding.seeds.len());
        print_row(seeds as u64, &format!("{signature}: {description}"));
    }
    for (signature, Finding { seeds, example }) in &summary.violations {
        println!(
            "VIOLATION {signature} in {} seeds: {:?}",
            seeds.len(),
            &seeds[..seeds.len().min(SEEDS_SHOWN)]
        );
        let request = example.request.map(|number| format!("request {number}: "));
        println!("  {}{}", request.unwrap_or_default(), example.detail);
    }
    for gap in &summary.gaps {
        println!("INCONCLUSIVE: {gap}");
    }
    let verdict = if summary.passes() { "pass" } else { "fail" };
    println!("{verdict}: {} seeds, {} calls", summary.seeds, summary.calls);
}

/// The options that make this case again.
fn write_options(case: &Case) -> String {
    let features: Vec<String> = case.features.iter().map(ToString::to_string).collect();
    format!("--seed {} --features={}", case.seed, features.join(","))
}

/// Prints what a fixed test of a violation needs: the setup, the acts and faults, and the calls of its request.
pub fn print_story(history: &History, request: Option<usize>) {
    let setup = &history.case.setup;
    let plan = setup.write_plan();
    // The first plan has hundreds of prices, and a case changes none of them.
    let shown = plan.split_once("\n# Prices for").map_or(plan.as_str(), |(limits, _)| limits);
    println!("options: {}\n\n{shown}", write_options(&history.case));
    for upstream in &setup.upstreams {
        println!("{upstream:?}");
    }
    println!("fallbacks: {:?}", setup.fallbacks);
    for act in &history.acts {
        println!("{act:?}");
    }
    for fault in &history.faults {
        println!("{fault:?}");
    }
    let Some(number) = request else { return };
    println!("\nrequest {number}: {:?}", history.case.requests[number]);
    for trace in Evidence::new(history).list_calls_of(number) {
        println!("  {:?}, with a slack of {} ms", trace.call, trace.slack_ms);
        for attempt in &trace.attempts {
            println!("    {attempt:?}");
        }
        for row in &trace.rows {
            println!("    {row:?}");
        }
    }
}
