//! The made-up usage of `holdfast dev`.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::process::Stdio;

use serde_json::{Value, json};

use crate::common::{Answer, Dev, http, program};

/// The lines of a report on all rows that were made up.
fn report(dev: &Dev, by: &str) -> Vec<Value> {
    let report = ["usage", "report", "--from", "2020-01-01", "--where", "gateway=demo", "--by", by];
    dev.ask_at(0, &report).document()["lines"].as_array().unwrap().clone()
}

fn names(dev: &Dev, by: &str) -> BTreeSet<String> {
    report(dev, by).iter().filter_map(|line| line["by"][by].as_str().map(str::to_owned)).collect()
}

fn is_marked(dev: &Dev) -> bool {
    let config =
        http::send(dev.ready["gateway"]["addr"].as_str().unwrap(), "GET", "/console/config", &[], "");
    assert_eq!(serde_json::from_str::<Value>(&config.body).unwrap()["demo"], dev.ready["demo_data"]);
    dev.ready["demo_data"] == true
}

fn assert_clean(dev: &Dev) {
    for check in [&["usage", "verify"][..], &["audit"]] {
        let answer = dev.ask_at(0, check);
        assert_eq!(answer.code, 0, "{check:?}: {}{}", answer.stdout, answer.stderr);
    }
}

fn assert_last_hour_is_busy(gateway: &str) {
    let from = jiff::Timestamp::from_second(jiff::Timestamp::now().as_second() - 3_600).unwrap();
    let mut minutes = Vec::new();
    let mut after = json!(0);
    loop {
        let path = format!("/api/admin/usage/activity?from={from}&after={after}");
        let page = http::send(gateway, "GET", &path, &[], "").document();
        minutes.extend_from_slice(page["intervals"].as_array().unwrap());
        after = page["last"].clone();
        if page["rows_left"] == 0 {
            break;
        }
    }
    assert!(minutes.len() >= 50, "{minutes:?}");
    for figure in ["/errors", "/refusals", "/waited/sum_ms", "/ran/sum_ms"] {
        assert!(minutes.iter().any(|minute| minute.pointer(figure).unwrap().as_u64() > Some(0)), "{figure}");
    }
}

#[test]
fn all_members_begin_with_the_same_past_and_keep_it() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let dev = Dev::start_with(&data, &["--sample", "company", "--days", "10"]);
    assert_eq!(
        dev.ready["console"],
        format!("http://{}/console/", dev.ready["gateway"]["addr"].as_str().unwrap())
    );
    assert!(is_marked(&dev));
    assert_clean(&dev);
    assert!((10..=11).contains(&names(&dev, "day").len()));
    assert_eq!(json!(names(&dev, "department")), json!(["engineering", "research", "sales"]));
    assert_eq!(names(&dev, "model").len(), 7);
    assert!(names(&dev, "limit").contains("run-cap") && names(&dev, "reason").contains("frozen"));
    // The plan has settled a request that was never answered.
    let lost = dev
        .ask(&["usage", "list", "--key", "code-review", "--where", "kind=estimate", "--since", "4h"])
        .document();
    assert_eq!(lost["rows"].as_array().unwrap().len(), 1, "{lost}");

    let gateway = dev.ready["gateway"]["addr"].as_str().unwrap();
    assert_last_hour_is_busy(gateway);

    let before = report(&dev, "tenant");
    assert_eq!(dev.stop(), Some(0));
    let again = Answer::of(program().args(["dev", "--days", "3", "--data"]).arg(&data).output().unwrap());
    assert!(again.code == 2 && again.stderr.contains("only a new one"), "{}", again.stderr);
    let dev = Dev::start(&data);
    assert!(is_marked(&dev));
    assert_eq!(report(&dev, "tenant"), before);
}

#[test]
#[ignore = "slow"]
fn the_tenants_of_the_first_sample_are_as_without_a_past() {
    let folder = tempfile::tempdir().unwrap();
    let start = |name: &str, days: &[&str]| {
        Dev::start_with(&folder.path().join(name), &[&["--nodes", "1"], days].concat())
    };
    let (with, without) = (start("with", &["--days", "35"]), start("without", &[]));
    assert!(is_marked(&with) && !is_marked(&without));
    assert_clean(&with);
    assert_eq!((names(&with, "tenant").len(), names(&without, "tenant").len()), (7, 0));

    let quota = |dev: &Dev, tenant: &str| {
        let gateway = dev.ready["gateway"]["addr"].as_str().unwrap();
        let quota = http::send(gateway, "GET", &format!("/api/quota/{tenant}"), &[], "");
        let quota: Value = serde_json::from_str(&quota.body).unwrap();
        (quota["used"].as_u64().unwrap(), quota["limit"].as_u64().unwrap())
    };
    for tenant in ["acme", "beta", "demo", "gamma"] {
        assert_eq!(quota(&with, tenant), quota(&without, tenant), "{tenant}");
    }
    // From 80 % of the total that all tenants share, every answer would have another tier.
    let tokens: u64 = report(&with, "tenant").iter().map(|line| line["tokens"].as_u64().unwrap()).sum();
    assert!((50_000_000..250_000_000).contains(&tokens), "{tokens}");
}

/// The console's chart has one scale for all days.
#[test]
#[ignore = "slow"]
fn the_demo_traffic_costs_less_than_a_working_day_of_the_past() {
    let mut dev = program();
    dev.args(["dev", "--nodes", "1", "--stop-with-stdin"]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut dev = dev.spawn().unwrap();
    let mut lines = BufReader::new(dev.stdout.take().unwrap()).lines().map(Result::unwrap);
    let endpoint = lines.find_map(|line| Some(line.split_once("HOLDFAST_ENDPOINTS=")?.1.to_owned())).unwrap();
    assert!(lines.any(|line| line.contains("DEGRADED_HEAVY") && line.contains("answered by small")));
    let most = |gateway: &str| {
        let report = ["usage", "report", "--from", "2020-01-01", "--by", "day", "--where", gateway];
        let report = program().args(["--json", "--endpoints", &endpoint]).args(report).output().unwrap();
        let report = Answer::of(report).document();
        report["lines"].as_array().unwrap().iter().map(|line| line["micros"].as_u64().unwrap()).max().unwrap()
    };
    let (today, past) = (most("gateway!=demo"), most("gateway=demo"));
    drop(dev.stdin.take());
    dev.wait().unwrap();
    assert!(today < past, "{today} against {past}");
}
