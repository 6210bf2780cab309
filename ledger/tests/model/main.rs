//! Random commands on the book and on a naive model of it. The model follows the specification only and has other algorithms
//! and data structures. After every entry the test compares answers and balances, and audits the whole account equation.
//!
//! `HOLDFAST_MODEL_SEEDS=N` runs seeds 0 to N−1, `HOLDFAST_MODEL_SEED=S` only that one.
#![allow(clippy::unwrap_used)]

mod adjust;
mod cases;
mod compare;
mod credits;
mod decide;
mod drive;
mod epochs;
mod excess;
mod history;
mod labels;
mod lineage;
mod met;
mod naive;
mod plans;
mod promises;
mod publish;
mod rates;
mod reverse;
mod rows;
mod script;
mod shrink;
mod subject;
mod traffic;
mod usage_record;
mod verdict;

use std::collections::BTreeSet;

use holdfast_ledger::answer::State;
use holdfast_ledger::record::Lane;
use holdfast_ledger::{Answer, Refusal};

use script::Script;

/// The number of seeds in the gate.
const SEEDS: u64 = 300;

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok().and_then(|text| text.parse().ok())
}

fn run_seed(seed: u64, script: &Script) -> naive::Model {
    match drive::run(script, None) {
        Ok(outcome) => outcome.model,
        Err(first) => {
            let (shortest, difference) = shrink::shrink(script, None);
            panic!("{}", shrink::report(seed, &shortest, &difference.unwrap_or(first)));
        }
    }
}

/// Runs the scripts of all seeds. Every one of the `wanted` cases must occur, or the run has not tested it.
fn run_seeds(script_of: fn(u64) -> Script, wanted: &[&str]) {
    let seeds = match number("HOLDFAST_MODEL_SEED") {
        Some(seed) => seed..seed + 1,
        None => number("HOLDFAST_MODEL_SEEDS").map_or_else(|| holdfast_seeds::below(SEEDS), |count| 0..count),
    };
    let whole = seeds.end - seeds.start >= SEEDS;
    let mut seen: BTreeSet<&'static str> = BTreeSet::new();
    for seed in seeds {
        seen.extend(run_seed(seed, &script_of(seed)).seen);
    }
    let missed: Vec<_> = wanted.iter().filter(|word| !seen.contains(*word)).collect();
    assert!(!whole || missed.is_empty(), "no script met: {missed:?}");
}

#[test]
fn book_and_model_agree() {
    let wanted = [
        "adjusted",
        "adjustment conflict",
        "confirmed",
        "conflict",
        "corrected",
        "disputed",
        "money: 0 held",
        "money: 0 held on nothing",
        "money: adjusted",
        "money: breach",
        "money: disputed",
        "money: refused",
        "money: spent with tokens",
        "other names: freeze",
        "other names: limit",
        "other names: route",
        "model: absent",
        "model: admitted beside a frozen one",
        "model: adjusted",
        "model: frozen by a breach",
        "model: refused by a freeze",
        "model: refused for all tenants",
        "model: refused for a tenant",
        "model: refused for a user",
        "match: refused",
        "match: does not fit",
        "region: refused",
        "route: refused",
        "reported",
        "hold lowered",
        "settled as held",
        "slots returned",
        "voided",
        "credential",
        "debt",
        "destructive",
        "ended epoch",
        "epoch closed",
        "expired",
        "expiring",
        "forced",
        "forgotten",
        "frozen",
        "frozen by an operator",
        "generation mismatch",
        "granted less",
        "held",
        "id in future",
        "id too old",
        "invalid",
        "key",
        "never fits",
        "not found",
        "published",
        "released",
        "resolved",
        "reversal: corrected afterwards",
        "reversal: debt after the epoch",
        "reversal: disputed",
        "reversal: forgotten",
        "reversal: in part",
        "reversal: more than is left",
        "reversal: repeated",
        "reversal: the rest",
        "reversal: too old",
        "rolled back",
        "shadow admitted",
        "shadow debt",
        "shadow degraded",
        "shadow frozen",
        "shadow rejected",
        "shadow undecided",
        "settled",
        "settled with debt",
        "spent",
        "started",
        "tier heavy",
        "tier light",
        "tombstone",
        "unknown",
        "wrong state",
    ];
    run_seeds(Script::generate, &wanted);
}

#[test]
fn book_and_model_agree_on_subscriptions() {
    run_seeds(
        Script::with_subscriptions,
        &["adjusted", "debt", "destructive", "disputed", "ended epoch", "reversal: in part"],
    );
}

#[test]
fn book_and_model_agree_on_labels() {
    let wanted = [
        "amount: a refused run goes on",
        "amount: beats a record",
        "amount: beats a tier",
        "amount: for some values",
        "amount: invalid",
        "amount: loses to a record",
        "amount: removed",
        "amount: the narrowest of several",
        "group: disputed",
        "group: left by a command",
        "group: left by a plan",
        "group: refused",
        "labels: a run's breach froze all runs",
        "labels: adjusted",
        "labels: decided the order",
        "labels: frozen by a breach",
        "labels: missing",
        "labels: outside the list",
        "labels: refused by a freeze",
        "labels: refused for a key",
        "labels: refused for a project",
        "labels: refused for a run",
        "labels: repeated with another key",
        "labels: repeated with others",
        "labels: undeclared",
        "labels: wrong source",
        "match: refused by a label",
        "match: refused by a tenant",
        "match: refused by a tier",
        "value: began anew",
        "value: displaced",
        "value: ended",
        "value: ended as a whole",
        "value: kept by a boost",
        "value: kept by a dispute",
        "value: kept by a reservation",
        "value: kept by debt",
        "values: new beside a full tenant",
        "values: too many",
    ];
    run_seeds(Script::with_labels, &wanted);
}

#[test]
fn book_and_model_agree_on_rates() {
    let wanted = [
        "rates: booked their number",
        "rates: booked without a number",
        "rates: cut to the burst",
        "rates: hold less than the tokens",
        "rates: hold more than the tokens",
        "rates: in shadow",
        "rates: lowered",
        "rates: skipped by a correction",
    ];
    run_seeds(Script::with_rates, &wanted);
}

#[test]
fn undoing_a_lowering_gives_nothing() {
    run_seeds(Script::with_undos, &["lowering undone", "adjusted", "settled with debt"]);
}

/// The shadow lane never changes the enforced one, whatever is admitted, owed or breached in shadow.
#[test]
fn the_shadow_lane_leaves_no_trace_in_the_enforced_one() {
    let mut in_shadow = 0;
    let labelled = holdfast_seeds::below(20).map(|seed| (seed, Script::with_labels(seed)));
    for (seed, script) in holdfast_seeds::below(80).map(|seed| (seed, Script::generate(seed))).chain(labelled)
    {
        match drive::shadow_leaves_no_trace(&script) {
            Ok(found) => in_shadow += found,
            Err(difference) => panic!("{}", shrink::report(seed, &script, &difference)),
        }
    }
    assert!(
        in_shadow > holdfast_seeds::below(100).end as usize,
        "only {in_shadow} reservations were in the shadow lane"
    );
}

/// The same comparison without the enforced lane does find differences.
#[test]
fn the_enforced_lane_leaves_its_trace() {
    let mut found =
        (0..300).filter_map(|seed| drive::leaves_no_trace(&Script::generate(seed), Lane::Enforced).err());
    // Answers, quotas, events.
    let mut missing =
        vec!["with the lane: Refused", "with the lane: [\n    QuotaLine", "with the lane: [\n    ("];
    while !missing.is_empty() {
        let difference = found.next().unwrap_or_else(|| panic!("no {missing:?} differs"));
        missing.retain(|what| !difference.text.starts_with(what));
    }
}

/// The model itself satisfies the account equation, so it is a valid reference for the book.
#[test]
fn the_model_keeps_the_equation() {
    for seed in holdfast_seeds::below(60) {
        let script = Script::generate(seed);
        let mut model = naive::Model::default();
        let mut stamp_ms = epochs::BEGIN_MS;
        for step in &script.steps {
            stamp_ms = stamp_ms.saturating_add_signed(step.after_ms);
            model.begin_entry(stamp_ms);
            let plan = model.plan().cloned();
            if let Some(command) = script.command(&step.act, plan.as_deref()) {
                model.apply(&command);
            }
            model.check_equation().unwrap_or_else(|text| panic!("seed {seed}: {text}"));
        }
        model.check_windows().unwrap_or_else(|text| panic!("seed {seed}: {text}"));
    }
}

/// The comparison notices a wrong answer.
#[test]
fn a_wrong_answer_is_reported_and_the_script_shrunk() {
    fn off_by_one(_: usize, answer: &mut Answer) {
        if let Answer::Reservation(receipt) = answer {
            let mut wrong = (**receipt).clone();
            wrong.expires_at_ms += u64::from(wrong.state == State::Started);
            *answer = Answer::Reservation(wrong.into());
        }
    }
    let script =
        (0..).map(Script::generate).find(|script| drive::run(script, Some(off_by_one)).is_err()).unwrap();
    let (shortest, difference) = shrink::shrink(&script, Some(off_by_one));
    assert!(shortest.steps.len() <= 4, "publish, reserve, start are enough, found {:#?}", shortest.steps);
    let text = shrink::report(0, &shortest, &difference.unwrap());
    assert!(text.contains("the model says") && text.contains("Start"), "{text}");
}

/// The comparison notices a refusal in place of an admission.
#[test]
fn a_refusal_too_many_is_reported() {
    fn refuse(step: usize, answer: &mut Answer) {
        if step > 0 && matches!(answer, Answer::Reservation(_)) {
            *answer = Answer::Refused(Refusal::NotFound);
        }
    }
    assert!((0..20).map(Script::generate).any(|script| drive::run(&script, Some(refuse)).is_err()));
}
