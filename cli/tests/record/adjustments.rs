//! An adjustment changes one limit's account, and is no cost.

use serde_json::{Value, json};

use super::{ask, assert_lines, run, start};
use crate::common::node::Node;

const PLAN: &str = "schema: admissionBudget.v1
currency: USD
routes:
  - { name: chat }
limits:
  team: { scope: tenant, unit: micros, period: { limit: 1000 USD, every: lifetime } }
  person: { scope: tenant+user, unit: micros, period: { limit: 500 USD, every: lifetime } }
  words: { scope: tenant, unit: tokens, period: { limit: 9000, every: lifetime } }
";

fn bill(node: &Node) -> Value {
    let line = &ask(node, "usage report")["lines"][0];
    json!([line["cost"], line["requests"], line["tokens"]])
}

/// The cells of one column of an export in CSV. No cell of these tests has a comma before the last one that is read.
fn cells(node: &Node, options: &str, title: &str) -> Vec<String> {
    let text = run(node, &format!("usage export {options}")).stdout;
    assert!(!text.starts_with('\u{feff}'), "programs get no byte order mark");
    let mut lines = text.lines().map(|line| line.split(',').collect::<Vec<_>>());
    let column = lines.next().unwrap().iter().position(|known| *known == title).unwrap();
    lines.map(|line| line[column].to_owned()).collect()
}

#[test]
fn setting_the_usage_of_a_limit_leaves_the_bill_as_it_is() {
    let (_folder, node) = start(PLAN);
    for _ in 0..8 {
        ask(&node, "report web --user ada --route chat --amount micros=25000 --amount tokens=10");
    }
    for change in [
        "person --tenant web --user ada --set-used 0",
        "person --tenant web --user ada --set-used 200USD",
        "team --tenant web --set-used 200USD",
        "words --tenant web --charge 7",
    ] {
        ask(&node, &format!("adjust {change} --reason test"));
        assert_eq!(bill(&node), json!(["0.200000", 8, 80]), "after {change}");
    }
    let report = ask(&node, "usage report --by tenant,day --where cost>=0");
    assert_eq!(report["lines"][0]["micros"], 200_000);

    let report = ask(&node, "usage report --by user");
    assert_eq!(report["lines"].as_array().unwrap().len(), 1, "{report}");
    let left_out = report["adjustments"].as_array().unwrap().iter();
    let left_out: Vec<_> =
        left_out.map(|line| json!([line["by"]["limit"], line["micros"], line["tokens"]])).collect();
    assert_eq!(
        json!(left_out),
        json!([["person", 199_800_000, 0], ["team", 199_800_000, 0], ["words", 0, 7]])
    );
    assert_lines(
        &run(&node, "usage report").stdout,
        &["8 0 80 0.20 USD", "person 199.80 USD", "words 7 tokens"],
    );
    let csv = run(&node, "usage report --csv");
    assert!(csv.stderr.contains("199.80 USD") && !csv.stdout.contains("199"), "{}", csv.stderr);
    assert_eq!(ask(&node, "usage report --tenant other")["adjustments"], Value::Null);
    assert_eq!(run(&node, "usage verify").code, 0);
}

#[test]
fn no_export_has_an_adjustment_as_cost() {
    let (_folder, node) = start(PLAN);
    ask(&node, "report web --user ada --route chat --amount micros=10USD");
    ask(&node, "adjust team --tenant web --correct 4USD --reason refund");
    ask(&node, "adjust person --tenant web --user ada --correct 4USD --reason refund");
    ask(&node, "adjust person --tenant web --user ada --set-used 0 --reason reset");
    assert_eq!(cells(&node, "--format focus", "BilledCost"), ["10.000000"]);

    let csv = "--format csv --where kind=report,adjustment";
    assert_eq!(cells(&node, csv, "cost"), ["10.000000", "", "", ""]);
    assert_eq!(cells(&node, csv, "adjusted"), ["", "-4000000", "-4000000", "-6000000"]);
    let newest = &ask(&node, "usage list --where kind=adjustment")["rows"][0];
    assert_eq!(
        json!([newest["micros"], newest["adjusted"], newest["adjusted_unit"]]),
        json!([null, -6_000_000, "micros"])
    );
    assert!(run(&node, "usage list --where kind=adjustment").stdout.contains("person by -6 USD"));
}
