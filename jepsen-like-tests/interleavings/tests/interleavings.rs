//! A short version of tier 1: some interleavings of one seed, and exhaustive scripts that are fast in a debug build. The programs
//! `interleavings` and `exhaustive` run all of them.

use holdfast_interleavings::exhaustive;
use holdfast_interleavings::exhaustive::shards::{Bound, Promise, Safeguard, search};
use holdfast_interleavings::plans::Variant;
use holdfast_interleavings::run::run_with;
use holdfast_interleavings::{Options, run};

#[test]
fn over_a_thousand_worlds() {
    let options =
        Options { seed: 11, count: holdfast_seeds::below(1_300).end, threads: 2, until_found: false };
    let report = run(&options, |_| {});
    let found: Vec<_> = report
        .failing
        .iter()
        .flat_map(|failing| failing.found.iter().map(|found| format!("world {}: {found}", failing.number)))
        .collect();
    assert!(found.is_empty(), "{found:#?}\nreproduce: interleavings --seed 11 --only WORLD");
    if !holdfast_seeds::all_run() {
        return;
    }
    assert!(report.unknown_ms.len() > 100, "too few outcomes were unknown: {:?}", report.counts);
    assert!(report.passes(), "unknown usage has a p99 of {} ms", report.usage_unknown_p99_ms());
    let Ok(serde_json::Value::Object(protections)) = serde_json::to_value(report.counts.protections) else {
        panic!("the counts are not an object")
    };
    for (what, count) in protections {
        assert!(count.as_u64() >= Some(5), "too few cheats to see the rule at work: {what} is {count}");
    }
    let Ok(serde_json::Value::Object(cases)) = serde_json::to_value(report.counts.cases) else {
        panic!("the counts are not an object")
    };
    for (what, count) in cases {
        assert!(count.as_u64() >= Some(5), "too few cases of money, routes and models: {what} is {count}");
    }
}

#[test]
fn worlds_with_labels_have_every_case() {
    let options = Options { seed: 11, count: holdfast_seeds::below(600).end, threads: 2, until_found: false };
    let report = run_with(|_| Variant::Labelled.families(), &options, |_| {});
    assert_eq!(report.violations(), 0, "{:#?}", report.failing);
    if !holdfast_seeds::all_run() {
        return;
    }
    let Ok(serde_json::Value::Object(cases)) = serde_json::to_value(report.counts.labels) else {
        panic!("the counts are not an object")
    };
    for (what, count) in cases {
        assert!(count.as_u64() > Some(0), "no case of {what}: {:?}", report.counts.labels);
    }
}

#[test]
fn a_run_fails_if_journals_are_lost_and_no_route_settles_unknown_usage() {
    let options = Options { seed: 5, count: 200, threads: 2, until_found: false };
    let report = run_with(|_| Variant::Plain.families(), &options, |_| {});
    assert_eq!(report.violations(), 0, "{:?}", report.failing);
    assert!(!report.passes(), "unknown usage has a p99 of {} ms", report.usage_unknown_p99_ms());
}

#[test]
fn every_order_of_some_scripts() {
    let scripts = exhaustive::all();
    assert!(scripts.len() >= 50, "{} scripts", scripts.len());
    for script in
        scripts.iter().step_by(18).take(holdfast_seeds::below(scripts.len().div_ceil(18) as u64).count())
    {
        let explored = exhaustive::explore(script);
        assert!(explored.failures.is_empty(), "{}: {:#?}", script.name, explored.failures);
        assert_eq!(explored.orders, 369_600, "{}", script.name);
    }
}

#[test]
fn no_state_of_a_small_world_with_shards_breaks_a_promise() {
    let mut kinds_of_move = std::collections::BTreeSet::new();
    for bound in Bound::SMALL {
        let searched = search(bound, None, |_| {});
        assert_eq!(searched.counterexample.as_ref().map(ToString::to_string), None);
        assert!(searched.quiet_states > 1_000, "{searched:?}");
        kinds_of_move.extend(searched.kinds_of_move);
    }
    assert_eq!(kinds_of_move.len(), 12, "{kinds_of_move:?}");
}

#[test]
fn the_search_finds_a_counterexample_without_each_safeguard_but_the_term() {
    let bound = Bound { budget: 1, shards: 1, renewals: 1, requests: 1, ticks: 1, faults: 2 };
    for (safeguard, broken, step) in [
        (Safeguard::CommitBeforeAnswer, Promise::WithinBudget, "the deposed leader answers"),
        (Safeguard::BootEpoch, Promise::NewestProcessOnly, "arrives late"),
        (Safeguard::WriteBeforeSpend, Promise::WithinBudget, "crashes and restarts"),
        (Safeguard::CloseOfLateShard, Promise::UsageIsBooked, "arrives late"),
    ] {
        let found = search(bound, Some(safeguard), |_| {}).counterexample.expect("a counterexample");
        assert!(found.promise == broken && found.to_string().contains(step), "{safeguard:?}:\n{found}");
    }
    // Only committed entries are answered, and their indexes alone are in order.
    for without in [None, Some(Safeguard::TermInFence)] {
        let found = search(bound, without, |_| {}).counterexample;
        assert_eq!(found.as_ref().map(ToString::to_string), None, "{without:?}");
    }
}
