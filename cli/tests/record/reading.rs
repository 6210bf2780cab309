//! `usage list`, `usage report` and `usage verify`.

use serde_json::{Value, json};

use super::{FORMULA, PLAN, ask, assert_fails, assert_lines, book, restart, run, start};
use crate::common::Dev;
use crate::common::node::{Site, eventually};

fn column(list: &Value, name: &str) -> Vec<Value> {
    list["rows"].as_array().unwrap().iter().map(|row| row[name].clone()).collect()
}

#[test]
fn rows_are_listed_newest_first_by_any_column_and_in_pages() {
    let (_folder, node) = start(PLAN);
    book(&node);
    let costs = |options: &str| json!(column(&ask(&node, &format!("usage list {options}")), "micros"));
    assert_eq!(costs("--tenant acme"), json!([1_000, -45_500, 50_000]));
    assert_eq!(costs("--tenant acme --oldest-first --since 1h"), json!([50_000, -45_500, 1_000]));
    assert_eq!(costs("--model small --label cost-centre=0815"), json!([2_000_000]));
    assert_eq!(costs("--where cost<=0 --where answered_model=opus-5"), json!([-45_500]));
    assert_eq!(costs("--tenant acme --until 2001-01-01"), json!([]));

    let (mut numbers, mut after) = (Vec::new(), String::new());
    loop {
        let page = ask(&node, &format!("usage list --most 2 {after}"));
        numbers.extend(column(&page, "number"));
        let Some(next) = page["next"].as_str() else { break };
        after = format!("--after {next}");
    }
    assert!(numbers.len() > 4);
    assert_eq!(json!(numbers), json!((1..=numbers.len()).rev().collect::<Vec<_>>()));

    let table = run(&node, "usage list --most 3").stdout;
    assert!(table.contains("-666  -0.0455 USD") && table.contains("continue with --after "), "{table}");
    assert_fails(&node, "usage list --where tokens=many", 2, "whole number");
    assert_fails(&node, "usage list --month 2026-13", 2, "not a month");
    let misspelt = run(&node, "usage list --where tenat=acme");
    assert!(
        misspelt.stderr.contains("tenat is neither") && misspelt.stderr.contains("tenant"),
        "{}",
        misspelt.stderr
    );
}

#[test]
fn one_request_is_shown_with_its_rows_its_legs_and_its_arithmetic() {
    let (_folder, node) = start(PLAN);
    let id = book(&node);
    let text = run(&node, &format!("usage list {id}")).stdout;
    assert_lines(
        &text,
        &[
            "answered model opus-5",
            "labels cost-centre=4711",
            "estimate 1 2 000 0.05 USD",
            "correction 0 -666 -0.0455 USD",
            "in all 1 1 334 0.0045 USD",
            "input 1 001 3 USD 0.003003 USD",
            "output 333 15 USD 0.004995 USD",
            "search 1 1 001.50 USD 0.0010015 USD",
            "sum 0.0089995 USD",
            "times, for flex 50 %",
            "cost, rounded up 0.0045 USD",
            "booked before 0.05 USD",
        ],
    );
    assert_eq!(text.matches("team-opus-month").count(), 2, "{text}");
    assert!(!text.contains("instead"), "{text}");
    // Only the correction has the provider's id.
    assert_eq!(run(&node, "usage list msg_01").stdout, text);
    let rows = &ask(&node, "usage list msg_01")["requests"][0]["rows"];
    assert_eq!(
        (&rows[1]["arithmetic"]["sum"], &rows[1]["legs"][0]["change"]),
        (&json!("0.0089995"), &json!(-45_500))
    );
    assert_fails(&node, "usage list msg_02", 1, "no request with the id msg_02");
}

#[test]
fn a_report_has_the_same_sums_as_a_table_as_csv_and_as_json() {
    let (_folder, node) = start(PLAN);
    book(&node);
    let report = "usage report --by tenant,model,cost-centre";
    let table = run(&node, report);
    assert_lines(&table.stdout, &["acme opus 4711 1 0 1 334 0.0045 USD", "(in all) 3 0 1 444 2.0055 USD"]);
    assert_eq!(table.stderr, "");
    let csv = run(&node, &format!("{report} --csv")).stdout;
    let lines: Vec<&str> = csv.split_terminator("\r\n").collect();
    assert!(lines[0].starts_with(r#""tenant","model","cost-centre",currency,cost,"#), "{csv}");
    assert!(lines[1].starts_with(r#""'=1+1,""a""","small","0815","USD",2.000000,"#), "{csv}");
    assert!(lines[2].starts_with(r#""acme","opus","4711","USD",0.004500,"#) && lines.len() == 4, "{csv}");
    let lines = &ask(&node, report)["lines"];
    assert_eq!(lines[0]["by"], json!({"tenant": FORMULA, "model": "small", "cost-centre": "0815"}));
    assert_eq!(
        [&lines[1]["micros"], &lines[1]["input_tokens"], &lines[1]["cost"]],
        [&json!(4_500), &json!(1_001), &json!("0.004500")]
    );
    assert_eq!(
        ask(&node, "usage report --model small --by month --zone Asia/Tokyo")["lines"][0]["currency"],
        "USD"
    );

    let warnings = ask(&node, "usage report --month last --by cost-center")["warnings"].clone();
    assert!(warnings.to_string().contains("cost-centre") && warnings[1].is_null(), "{warnings}");
    assert_fails(&node, "usage report --by id", 2, "id");
    assert_fails(&node, "usage report --by user,user", 2, "twice");
}

#[test]
fn a_report_says_that_the_record_begins_with_the_upgrade() {
    let folder = tempfile::tempdir().unwrap();
    let site = Site::new(folder.path(), "");
    let node = site.start(&["--bootstrap", "--rules-version", "9"]);
    node.publish(folder.path(), include_str!("../../plans/bench.yaml"));
    ask(&node, "key create earlier --tenant acme");
    node.stop();
    let node = restart(&site, &[]);
    assert_eq!(ask(&node, "key list")["keys"][0]["last_use_unknown"], true);
    ask(&node, "upgrade finish");
    let early = run(&node, "usage report --from 2020-01-01 --csv");
    assert!(early.code == 0 && early.stderr.contains("the record begins at"), "{}", early.stderr);
    assert_eq!(run(&node, "usage report --from 2200-01-01").stderr, "");
    ask(&node, "key create later --tenant acme");
    let keys = ask(&node, "key list");
    assert!(
        keys["keys"][0]["last_use_unknown"] == true && keys["keys"][1]["last_use_unknown"].is_null(),
        "{keys}"
    );
}

#[test]
#[ignore = "slow"]
fn verify_passes_only_if_every_member_answers() {
    let folder = tempfile::tempdir().unwrap();
    let dev = Dev::start(&folder.path().join("data"));
    dev.ask(&super::words("report acme --route chat.generate --amount tokens=5")).document();
    let verified = dev.ask(&["usage", "verify"]).document();
    let nodes = verified["nodes"].as_array().unwrap();
    assert_eq!((&verified["ok"], nodes.len()), (&json!(true), 3));
    assert!(nodes.iter().all(|node| node["first"] == 1 && node["accounts"].as_u64() > Some(0)), "{verified}");

    dev.kill_node(2);
    let answer = eventually("the others have a leader", || {
        let answer = dev.ask(&["usage", "verify", "--deadline", "2s"]);
        if answer.stdout.is_empty() { Err(answer.stderr) } else { Ok(answer) }
    });
    assert!(answer.code == 1 && answer.stderr.contains("node 3: "), "{}", answer.stderr);
}

#[test]
fn top_shows_the_limit_without_a_match() {
    let (_folder, node) = start(PLAN);
    book(&node);
    assert!(run(&node, "top").stdout.starts_with("team-month: "));
}
