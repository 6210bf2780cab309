//! Reports by epoch, and plans that change a period.

use serde_json::{Value, json};

use super::{ask, assert_fails, run, start};
use crate::common::node::eventually;

const PLAN: &str = "schema: admissionBudget.v1
currency: USD
routes:
  - { name: chat }
limits:
  team: { scope: tenant, unit: micros, period: { limit: 3000 USD, every: month } }
";

#[test]
fn a_report_by_epoch_equals_the_statements() {
    let (_folder, node) = start(&PLAN.replace("month", "2s"));
    let id = ask(&node, "reserve web --route chat --amount micros=301USD")["id"].take();
    let id = id.as_str().unwrap();
    ask(&node, &format!("start {id} --operation op"));
    ask(&node, &format!("settle {id} --operation op --estimated --actual micros=301USD"));
    eventually("the epoch has ended", || {
        let line = ask(&node, "quota web")["limits"][0].take();
        if line["used"] == 0 { Ok(()) } else { Err(line.to_string()) }
    });
    ask(&node, &format!("correct {id} --operation op --actual micros=121USD"));
    ask(&node, "report web --route chat --amount micros=5USD");

    let lines = ask(&node, "usage report --epoch-of team --by tenant")["lines"].take();
    let costs: Value =
        lines.as_array().unwrap().iter().map(|line| json!([line["by"]["tenant"], line["cost"]])).collect();
    assert_eq!(costs, json!([["web", "121.000000"], ["web", "5.000000"]]));
    let [first, second] = [0, 1].map(|line| lines[line]["by"]["epoch"].as_str().unwrap().to_owned());
    let statement = run(&node, &format!("statements web --epoch {first}")).stdout;
    assert!(statement.contains("121 USD"), "{statement}");
    for (range, cost) in [("--until", "121.000000"), ("--from", "5.000000")] {
        let lines = ask(&node, &format!("usage report --epoch-of team {range} {second}"))["lines"].take();
        assert_eq!(json!([lines[0]["cost"], lines[1]]), json!([cost, null]), "{range}");
    }
    assert_fails(&node, "usage report --epoch-of team --by day", 2, "leave out day");
    assert!(run(&node, "usage report --epoch-of teem").stderr.contains("team"));
}

#[test]
fn a_new_period_gets_a_warning_with_its_date() {
    let plan = |every: &str| PLAN.replace("month", every).replace("scope: tenant", "scope: tenant+user+key");
    let (folder, node) = start(&plan("year"));
    let end = ask(&node, "quota web --user kim --label key=ci")["limits"][0]["reset_at"].take();
    let end = end.as_str().unwrap();
    let file = folder.path().join("next.yaml").display().to_string();
    std::fs::write(&file, plan("year").replace("3000", "100")).unwrap();
    assert_eq!(ask(&node, &format!("plan diff {file}"))["late_periods"], Value::Null);
    // The year runs on also after the first of these changes.
    for (every, command) in [("day", "diff"), ("day", "apply"), ("week", "apply")] {
        std::fs::write(&file, plan(every).replace("3000", "100")).unwrap();
        let late = ask(&node, &format!("plan diff {file}"))["late_periods"][0].take();
        assert_eq!([&late["limit"], &late["begins_at"]], ["team", end]);
        let said = run(&node, &format!("plan {command} {file}")).stdout;
        assert!(said.contains(end) && said.contains("a new id"), "{said}");
    }
}

#[test]
fn true_may_have_a_capital() {
    let (_folder, node) = start(&format!("{PLAN}labels:\n  project: {{ from: caller, required: True }}\n"));
    assert_fails(&node, "reserve web --route chat --amount micros=1", 2, "project is required");
}
