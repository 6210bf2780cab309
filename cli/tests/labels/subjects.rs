//! `--label` in the commands that know a subject.

use serde_json::json;

use super::{Company, PLAN, has, plan_with};
use crate::common::node::eventually;

#[test]
fn rows_that_differ_only_in_labels_can_be_told_apart() {
    let company = Company::start(PLAN);
    company.spend("lab --label run=r1", 1);
    company.spend("lab --label run=r2", 2);
    let receipt =
        company.text("reserve lab --route chat --label run=r3 --label key=ci --amount 'micros=3 USD'");
    for part in [
        "labels department=research key=ci run=r3\n",
        "department-total group",
        "key-total key",
        "run-cap run",
    ] {
        has(&receipt, part);
    }
    has(&company.text("reservations --label run=r3"), "department=research key=ci run=r3\n");
    assert_eq!(company.json("reservations --label run=r1")["reservations"], json!([]));

    let top = company.text("top --limit run-cap");
    for part in ["\nRUN USED", "\nlab run=r1 1 USD", "\nlab run=r2 2 USD"] {
        has(&top, part);
    }
    assert_eq!(company.json("top --label run=r2")["lines"].as_array().unwrap().len(), 1);
    has(&company.text("top --limit department-total"), "\ndepartment=research 3 USD 3 USD");
    company.fails("top users --limit run-cap", 2, "of the run level");
    company.fails("top --limit team-total --label run=r1", 2, "keyed by tenant");

    has(&company.text("quota lab --label run=r2"), "run-cap [run=r2] run USD 2 USD");
    has(&company.text("quota --global --label department=sales"), "[department=sales] group USD 0 USD");
    company.fails("quota lab --label rnu=r2", 2, "did you mean \"run\"");
    company.fails("quota lab --label department=research", 2, "--global");

    let history = eventually("the index has the report", || {
        let history = company.text("history --tenant lab --label run=r2");
        if history.contains("run=r2") { Ok(history) } else { Err(history) }
    });
    assert!(!history.contains("run=r1"), "{history}");
}

#[test]
fn an_adjustment_or_a_freeze_with_a_label_leaves_the_others_alone() {
    let company = Company::start(PLAN);
    let adjusted = company.text("adjust run-cap --tenant lab --label run=r1 --charge '2 USD' --reason late");
    has(&adjusted, "of run-cap for lab run=r1");
    let of_group =
        company.json("adjust department-total --label department=research --grant '1 USD' --reason gift");
    assert_eq!(of_group["labels"], json!({"department": "research"}));
    company.fails("adjust run-cap --tenant lab --grant 50000 --reason x", 2, "--label run=VALUE");
    has(&company.text("quota lab --label run=r2"), "run-cap [run=r2] run USD 0 USD");

    let frozen = "chat --tenant lab --label key=ci --reason leak";
    has(&company.text(&format!("route freeze {frozen}")), "lab key=ci on chat is frozen");
    has(&company.text("quota lab"), "\nlab key=ci chat");
    company.fails("reserve lab --route chat --label key=ci", 3, "REJECTED_FROZEN");
    company.run("reserve lab --route chat --label key=other");
    assert_eq!(company.json("route unfreeze chat --tenant lab --reason x")["changed"], false);
    company.run(&format!("route unfreeze {frozen}"));
    company.run("reserve lab --route chat --label key=ci");

    let events = company.text("events --label key=ci");
    assert_eq!(events.lines().count(), 2, "{events}");
    has(&events, "UNFROZEN lab key=ci");
    eventually("the index has the events", || {
        let history = company.text("history --tenant lab --label key=ci");
        if history.contains("UNFROZEN lab key=ci") { Ok(()) } else { Err(history) }
    });
}

#[test]
fn statements_name_their_labels_also_for_groups() {
    let limit = |id, scope| {
        format!("  {id}: {{ scope: {scope}, unit: tokens, period: {{ limit: 100, every: 1s }} }}\n")
    };
    let company = Company::start(&plan_with(
        &(limit("group-second", "department") + &limit("key-second", "tenant+key")),
    ));
    for (tenant, key, tokens) in [("lab", "a", 7), ("lab", "b", 8), ("eng-web", "c", 9)] {
        company.run(&format!("report {tenant} --route chat --label key={key} --amount tokens={tokens}"));
    }
    let of_group = eventually("the epoch has ended", || {
        let text = company.text("statements --global --label department=engineering");
        if text.contains("tokens 9 0") { Ok(text) } else { Err(text) }
    });
    has(&of_group, "group-second [department=engineering]");
    assert!(!of_group.contains("research"), "{of_group}");
    let statements = company.json("statements lab --label key=b")["statements"].as_array().unwrap().clone();
    let found: Vec<_> =
        statements.iter().map(|statement| (&statement["labels"], &statement["used"])).collect();
    assert_eq!(found, [(&json!({"key": "b"}), &json!(8))]);
}
