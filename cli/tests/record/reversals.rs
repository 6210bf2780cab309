//! `holdfast usage reverse`.

use serde_json::{Value, json};

use super::{ask, assert_fails, assert_lines, book, restart, run, start, words};
use crate::common::node::{Node, Site, eventually};
use crate::usage::caller;

const PLAN: &str = "schema: admissionBudget.v1
currency: USD
routes:
  - { name: chat, execution_max: { micros: 10 USD } }
limits:
  team: { scope: tenant, unit: micros, period: { limit: 1000 USD, every: lifetime } }
  person: { scope: tenant+user, unit: micros, period: { limit: 20 USD, every: lifetime } }
";

/// Reports for kim, and returns the id.
fn report(node: &Node, options: &str, amount: &str) -> String {
    let receipt =
        ask(node, &format!("report web --user kim --route chat --amount micros={amount} {options}"));
    receipt["id"].as_str().unwrap().to_owned()
}

fn bill(node: &Node) -> Value {
    ask(node, "usage report")["lines"][0]["cost"].clone()
}

/// A figure of each of kim's limits, the narrowest first.
fn figures(node: &Node, name: &str) -> Value {
    let quota = ask(node, "quota web --user kim");
    let of = |limit| {
        quota["limits"].as_array().unwrap().iter().find(|line| line["id"] == limit).unwrap()[name].clone()
    };
    json!([of("person"), of("team")])
}

fn stays(answer: &Value) -> Vec<&str> {
    answer["stays"].as_array().unwrap().iter().map(|note| note["kind"].as_str().unwrap()).collect()
}

/// Runs the commands that a reversal suggests. Then kim is admitted.
fn follow_advice(node: &Node, answer: &Value) {
    let reserve = "reserve web --user kim --route chat --amount micros=1";
    assert_eq!(node.ask(&words(reserve)).code, 3);
    let commands = answer["stays"].as_array().unwrap().iter().filter_map(|note| note["command"].as_str());
    for command in commands {
        drop(ask(node, command.strip_prefix("holdfast ").unwrap()));
    }
    ask(node, reserve);
}

#[test]
fn a_reversal_in_part_lowers_the_bill_and_every_limit() {
    let (_folder, node) = start(PLAN);
    let id = report(&node, "", "10USD");
    let said = run(&node, &format!("usage reverse {id} --amount micros=4USD --reason refund")).stdout;
    assert_lines(&said, &[&format!("taken back from {id}: 4 USD"), "left: 1 requests, 6 USD"]);
    assert_eq!((bill(&node), figures(&node, "used")), (json!("6.000000"), json!([6_000_000, 6_000_000])));
    let focus = run(&node, "usage export --format focus").stdout;
    let billed: Vec<_> = focus.lines().map(|line| line.split(',').nth(4).unwrap()).collect();
    assert_eq!(billed, ["BilledCost", "10.000000", "-4.000000"]);
    let rows = ask(&node, "usage list --where kind=reversal")["rows"].clone();
    assert_eq!(
        json!([rows[0]["id"], rows[0]["micros"], rows[0]["reason"], rows[1]]),
        json!([id, -4_000_000, "refund", null])
    );
    assert!(rows[0]["actor"].is_string(), "{rows}");
    assert!(run(&node, "usage list").stdout.contains(&format!("{id} refund")));
    assert_eq!(ask(&node, "usage list --where kind=correction")["rows"], json!([]));
    assert!(run(&node, "events").stdout.contains("REVERSED"));

    // The tenant's limit has less than the rest of the booking.
    ask(&node, "adjust team --tenant web --correct 5USD --reason refund");
    ask(&node, &format!("usage reverse {id} --reason refund"));
    assert_eq!(figures(&node, "used"), json!([0, 0]));
    assert_eq!(run(&node, "usage verify").code, 0);
}

#[test]
fn one_command_takes_back_a_wrong_report() {
    let (_folder, node) = start(PLAN);
    let caller = caller(&node);
    report(&node, &caller, "1USD");
    let id = report(&node, &caller, "5000USD");
    assert_eq!(
        (bill(&node), figures(&node, "used")),
        (json!("11.000000"), json!([5_001_000_000_u64, 11_000_000]))
    );
    let answer = ask(&node, &format!("usage reverse {id} --reason wrong"));
    assert_eq!((bill(&node), figures(&node, "used")), (json!("1.000000"), json!([1_000_000, 1_000_000])));
    assert_eq!(ask(&node, "disputed list")["disputes"], json!([]));
    assert_eq!(stays(&answer), ["freeze"]);
    follow_advice(&node, &answer);
    assert_eq!((run(&node, "usage verify").code, run(&node, "audit").code), (0, 0));
}

#[test]
fn in_the_next_epoch_the_debt_ends() {
    let (_folder, node) = start(&PLAN.replace("lifetime", "5s"));
    let caller = caller(&node);
    report(&node, &caller, "1USD");
    let id = report(&node, &caller, "5000USD");
    eventually("a new epoch has begun", || {
        Some(figures(&node, "used")).filter(|used| *used == json!([0, 0])).ok_or(String::new())
    });
    assert!(figures(&node, "debt")[0].as_u64() > Some(0));
    let answer = ask(&node, &format!("usage reverse {id} --reason wrong"));
    assert_eq!((bill(&node), figures(&node, "debt")), (json!("1.000000"), json!([0, 0])));
    assert_eq!(stays(&answer), ["freeze", "ended_epoch", "repaid_debt", "ended_epoch"]);
    follow_advice(&node, &answer);
    assert_eq!((run(&node, "usage verify").code, run(&node, "audit").code), (0, 0));
}

#[test]
fn a_reversal_has_the_names_of_its_booking_and_takes_back_its_tokens_by_class() {
    let (_folder, node) = start(super::PLAN);
    let id = book(&node);
    let lines =
        || ask(&node, "usage report --model opus --by kind,answered_model,cost-centre")["lines"].clone();
    let reversals =
        || lines().as_array().unwrap().iter().find(|line| line["by"]["kind"] == "reversal").unwrap().clone();
    let sums = |line: &Value| {
        json!(["micros", "requests", "tokens", "input_tokens", "output_tokens"].map(|sum| &line[sum]))
    };
    ask(&node, &format!("usage reverse {id} --amount micros=500 --reason part"));
    assert_eq!(sums(&reversals()), json!([-500, 0, 0, 0, 0]));
    ask(&node, &format!("usage reverse {id} --reason rest"));
    assert_eq!(sums(&reversals()), json!([-4_500, -1, -1_334, -1_001, -333]));
    assert_eq!(
        reversals()["by"],
        json!({"kind": "reversal", "answered_model": "opus-5", "cost-centre": "4711"})
    );
    assert_eq!(ask(&node, "usage list --where kind=reversal")["rows"][0]["input_tokens"], -1_001);
    assert_lines(&run(&node, &format!("usage list {id}")).stdout, &["reason rest", "in all 0 0 0 USD"]);
    assert_eq!(run(&node, "usage verify").code, 0);
}

#[test]
fn wrong_reversals_change_nothing_also_at_once_and_after_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let site = Site::new(folder.path(), "");
    let node = site.start(&["--bootstrap"]);
    node.publish(folder.path(), PLAN);
    let id = report(&node, "", "10USD");
    let adjustment = ask(&node, "adjust team --tenant web --charge 0.000001USD --reason r")["id"]
        .as_str()
        .unwrap()
        .to_owned();
    for unknown in ["01ARZ3NDEKTSV4RRFFQ69G5FAV", &adjustment] {
        assert_fails(&node, &format!("usage reverse {unknown} --reason r"), 1, "no booked request or report");
    }
    let reverse = format!("usage reverse {id} --reason r");
    assert_fails(&node, &format!("{reverse} --amount micros=11USD"), 3, "has only 1 requests, 10 USD left");
    assert_fails(&node, &format!("{reverse} --amount micros=0"), 2, "at least 1");
    let once = format!("{reverse} --id {adjustment} --amount micros=3USD");
    assert_eq!(ask(&node, &once)["changed"], true);

    // Of four operators who each take back 3 of the last 7 USD, two succeed.
    let (address, each) = (node.address(), format!("{reverse} --amount micros=3USD"));
    let mut codes = std::thread::scope(|scope| {
        let command =
            || crate::common::program().args(["--endpoints", address]).args(words(&each)).output().unwrap();
        [(); 4].map(|()| scope.spawn(command)).map(|thread| thread.join().unwrap().status.code())
    });
    codes.sort_unstable();
    assert_eq!(codes, [0, 0, 3, 3].map(Some));

    node.stop();
    let node = restart(&site, &[]);
    let again = ask(&node, &once);
    assert_eq!(
        json!([again["changed"], again["returned"]["micros"], bill(&node)]),
        json!([false, 3_000_000, "1.000000"])
    );
    assert_fails(&node, &format!("{reverse} --id {adjustment}"), 3, "was used before");
    ask(&node, &reverse);
    assert_fails(&node, &reverse, 3, "nothing is left");
    assert_fails(&node, &reverse, 3, "shows the booking and its reversals");
}

#[test]
fn a_booking_past_the_window_is_too_old() {
    let folder = tempfile::tempdir().unwrap();
    let node = Site::new(folder.path(), "[usage]\nreversal_window_ms = 1\n").start(&["--bootstrap"]);
    node.publish(folder.path(), PLAN);
    let id = report(&node, "", "1USD");
    assert_fails(&node, &format!("usage reverse {id} --reason late"), 3, "too old to be taken back");
    assert_eq!(bill(&node), "1.000000");
}

#[test]
fn an_operators_report_neither_freezes_nor_is_disputed() {
    let (_folder, node) = start(PLAN);
    report(&node, "", "15USD");
    assert_eq!((bill(&node), figures(&node, "used")), (json!("15.000000"), json!([15_000_000, 15_000_000])));
    assert!(ask(&node, "usage list --where kind=report")["rows"][0]["actor"].is_string());
    ask(&node, "reserve web --user kim --route chat --amount micros=1");
}

#[test]
fn a_refund_waits_for_a_dispute_and_tells_the_tenant() {
    let (_folder, node) = start(PLAN);
    let id = report(&node, &caller(&node), "60USD");
    let refund = format!("usage refund {id} --amount 1USD --reason goodwill");
    assert_fails(&node, &refund, 3, "disputed");
    assert_eq!(figures(&node, "used"), json!([60_000_000, 10_000_000]));
    ask(&node, &format!("disputed confirm {id} --reason real"));
    ask(&node, &refund);
    assert_eq!(figures(&node, "used"), json!([59_000_000, 59_000_000]));

    let events = run(&node, "--json events --tenant web").stdout;
    let event: Value =
        serde_json::from_str(events.lines().find(|line| line.contains("REVERSED")).unwrap()).unwrap();
    let event = event["events"].as_array().and_then(|all| all.last()).unwrap_or(&event);
    assert_eq!(
        json!([event["user"], event["reservation"], event["returned"]["micros"], event["reason"]]),
        json!(["kim", id, 1_000_000, "goodwill"])
    );
    assert!(event["text"].as_str().unwrap().starts_with("1 USD of"), "{event}");
    assert!(!run(&node, "events --tenant shop").stdout.contains("REVERSED"));
    let rows = node.with_client(async |client| client.usage_page(Default::default()).await).unwrap().rows;
    assert_eq!(rows.iter().filter(|row| row.reversal).count(), 1);
}

#[test]
fn a_refund_takes_a_providers_id_that_only_one_request_has() {
    let (_folder, node) = start(super::PLAN);
    let id = book(&node);
    let named = ask(&node, &format!("usage list --where id={id}"))["rows"][0]["provider_id"].take();
    let refund = format!("usage refund {} --amount tokens=1 --reason r", named.as_str().unwrap());
    assert!(run(&node, &refund).stdout.contains(&id));
    assert_fails(&node, "usage refund req_unknown --reason r", 1, "no request with the id");
    assert_fails(&node, &format!("usage refund {id} --amount 4 --reason r"), 2, "4 USD");
    book(&node);
    assert_fails(&node, &refund, 1, &id);
}

#[test]
fn usage_that_an_operator_has_removed_does_not_come_back_again() {
    let (_folder, node) = start(PLAN);
    let book_estimate = |adjustment: &str, actual: u64| {
        let receipt = ask(&node, "reserve web --user kim --route chat --amount micros=9USD");
        let id = receipt["id"].as_str().unwrap().to_owned();
        ask(&node, &format!("start {id} --operation op"));
        ask(&node, &format!("settle {id} --operation op --estimated"));
        ask(&node, &format!("adjust team --tenant web {adjustment} --reason wrong"));
        ask(&node, &format!("correct {id} --operation op --actual micros={actual}USD"));
        id
    };
    let id = book_estimate("--correct 5USD", 1);
    let request = ask(&node, &format!("usage list {id}"));
    let legs = request["requests"][0]["rows"][1]["legs"].as_array().unwrap();
    let team = legs.iter().find(|leg| leg["limit"] == "team").unwrap();
    assert_eq!((&team["change"], &team["withheld"]), (&json!(-4_000_000), &json!(4_000_000)));
    report(&node, "", "8USD");
    ask(&node, &format!("usage reverse {id} --reason refund"));
    assert_eq!(figures(&node, "used"), json!([8_000_000, 7_000_000]));
    run(&node, "usage verify");
}
