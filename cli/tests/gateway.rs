//! The gateway of a development cluster, and the commands about gateways.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use serde_json::{Value, json};

use crate::common::http::{Reply, curl, send};
use crate::common::{Answer, Dev, program};

const CHAT: &str = r#"{"model":"large","messages":[{"role":"user","content":"Hello"}],"max_tokens":600}"#;

fn chat(dev: &Dev, tenant: &str) -> Reply {
    let address = dev.ready["gateway"]["addr"].as_str().unwrap();
    send(address, "POST", "/v1/chat/completions", &[("X-Tenant", tenant), ("X-User", "eve")], CHAT)
}

#[test]
#[ignore = "slow"]
fn dev_has_a_gateway_that_degrades_before_it_refuses() {
    let folder = tempfile::tempdir().unwrap();
    let mut dev = Dev::start(&folder.path().join("data"));
    let (gateway, upstream) = (dev.ready["gateway"].clone(), dev.ready["upstream"].clone());
    assert!(gateway["pid"].is_u64() && upstream["pid"].is_u64(), "{}", dev.ready);

    let admitted = chat(&dev, "acme");
    assert_eq!((admitted.status, admitted.header("x-quota-tier")), (200, "NORMAL"), "{}", admitted.body);
    assert_eq!(admitted.header("x-quota-limit"), "50000000");
    assert_eq!(admitted.document()["model"], "large");

    let set = json!({"tenantId": "acme", "used": 48_000_000}).to_string();
    let (pid, gateway) = (&gateway["pid"], gateway["addr"].as_str().unwrap());
    let set = send(gateway, "POST", "/admin/quota/set", &[("content-type", "application/json")], &set);
    assert_eq!(set.status, 200, "{}", set.body);
    let cheaper = chat(&dev, "acme");
    assert_eq!((cheaper.status, cheaper.header("x-quota-tier")), (200, "DEGRADED_HEAVY"), "{}", cheaper.body);
    let at_upstream = || send(upstream["addr"].as_str().unwrap(), "GET", "/stand-in/requests", &[], "");
    let seen = at_upstream().document();
    let models: Vec<&Value> =
        seen["requests"].as_array().unwrap().iter().map(|seen| &seen["model"]).collect();
    assert_eq!(models, ["large", "small"]);
    assert_eq!(seen["requests"][1]["max_tokens"], 512, "the sample plan makes answers shorter too");
    assert_eq!(chat(&dev, "beta").header("x-quota-tier"), "NORMAL", "another tenant is not affected");

    // The log line of a failed request has the trace that it belongs to.
    let trace = "4bf92f3577b34da6a3ce929d0e0e4736";
    let parent = format!("00-{trace}-00f067aa0ba902b7-01");
    let traced = [("X-Tenant", "beta"), ("traceparent", parent.as_str())];
    let failing = r#"{"model":"large","messages":[],"metadata":{"stand_in_status":500},"max_tokens":9}"#;
    let failed = send(gateway, "POST", "/v1/chat/completions", &traced, failing);
    assert_eq!(failed.status, 502, "{}", failed.body);
    let log = std::fs::read_to_string(folder.path().join("data/gateway.log")).unwrap();
    assert!(log.contains(&format!("WARN request{{trace_id={trace}}}")), "{log}");
    assert!(log.contains(&format!("id={} tenant=\"beta\"", failed.header("x-holdfast-request-id"))), "{log}");

    // On a busy machine, a short run may end before its first answer.
    let measure = |bench: &[&str]| {
        let mut runs =
            ["1", "4", "30"].into_iter().map(|seconds| dev.ask(&[bench, &["--seconds", seconds]].concat()));
        runs.find(|run| !run.stderr.contains("no command succeeded"))
            .expect("a run with an answer")
            .document()
    };
    let bench = ["bench", "--http", gateway, "--stream", "--clients", "2"];
    let pids = format!("gateway={pid}");
    let long = ["--prompt-bytes", "3000", "--answer-tokens", "30", "--pids", &pids];
    let measured = measure(&[&bench[..], &long[..]].concat());
    assert_eq!(measured["request_bytes"], 3_000);
    assert!(measured["answer_bytes"].as_u64().unwrap() > 30 * 150, "{measured}");
    assert!(measured["cpu_ms_per_mb"]["gateway"].is_f64(), "{measured}");
    assert!(measured["ops_per_s"].as_f64().unwrap() > 0.0, "{measured}");
    assert_eq!((&measured["mix"], &measured["gateways"]), (&"http-stream".into(), &1.into()));

    let messages = measure(&["bench", "--http", gateway, "--messages", "--clients", "2"]);
    assert!(
        messages["mix"] == "http-messages" && messages["ops_per_s"].as_f64().unwrap() > 0.0,
        "{messages}"
    );
    assert!(at_upstream().document()["by_path"]["/v1/messages"].as_u64() > Some(0));

    let bench_api = ["bench", "--json-api", gateway, "--route", "chat.generate", "--clients", "2"];
    let measured_api = measure(&bench_api);
    assert!(measured_api["pairs_per_s"].as_f64().unwrap() > 0.0, "{measured_api}");

    let paced = ["bench", "--mix", "reserve", "--route", "chat.generate", "--clients", "2", "--rate", "10"];
    let paced = measure(&paced);
    // In a run of one second, each of the two clients may also send at the very start. A busy machine
    // reaches less, so `bench/pace.rs` checks the exact rate on virtual time.
    assert!((f64::MIN_POSITIVE..=12.0).contains(&paced["ops_per_s"].as_f64().unwrap()), "{paced}");

    // The same with a valid key, and with an invalid one.
    let secret = dev.ask(&["key", "create", "load", "--tenant", "beta"]).document()["secret"].clone();
    let keys = folder.path().join("keys");
    let mut bench = bench[..3].to_vec();
    bench.extend(["--clients", "2", "--keys", keys.to_str().unwrap()]);
    std::fs::write(&keys, format!("{}\n", secret.as_str().unwrap())).unwrap();
    let measured = measure(&bench);
    assert!(measured["ops_per_s"].as_f64().unwrap() > 0.0 && measured["accounts"] == 1, "{measured}");
    bench.extend(["--seconds", "1"]);
    std::fs::write(&keys, "hf_load_wrong\n").unwrap();
    let refused = dev.ask(&bench);
    assert!(refused.code == 1 && refused.stderr.contains("401"), "{}", refused.stderr);
    std::fs::write(&keys, "\n").unwrap();
    assert!(dev.ask(&bench).stderr.contains("has no secrets"));

    dev.kill("gateway");
    let mut said = dev.next_line();
    while !said.contains("gateway ended") {
        said = dev.next_line();
    }
    assert_eq!(dev.stop(), Some(0));
}

#[test]
fn the_commands_that_dev_prints_work_as_written() {
    let mut child = program()
        .args(["dev", "--no-traffic", "--stop-with-stdin"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let stdin = child.stdin.take();
    let lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
    let text: Vec<String> = lines.take_while(|line| !line.starts_with("Ctrl-C")).collect();
    let commands: Vec<&str> =
        text.iter().map(|line| line.trim()).filter(|line| line.starts_with("curl ")).collect();
    assert_eq!(commands.len(), 3, "{text:#?}");
    for command in &commands {
        let reply = curl(command);
        assert_eq!(reply.status, 200, "{command}: {}", reply.body);
    }
    // As the printed text says, the last command changes the answer to the first.
    assert_eq!(curl(commands[0]).header("x-quota-tier"), "DEGRADED_HEAVY");
    drop(stdin);
    assert!(child.wait().unwrap().success());
}

#[test]
fn a_gateway_configuration_is_checked_with_what_goes_over_it() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("gateway.toml");
    let check = |text: &str, args: &[&str]| {
        std::fs::write(&path, text).unwrap();
        let command = ["gateway", "--check", "--json", "--config"];
        Answer::of(program().args(command).arg(&path).args(args).stdin(Stdio::null()).output().unwrap())
    };
    let text = "listen = \"127.0.0.1:0\"\n[upstream]\nurl = \"ftp://x\"\n";
    let wrong = check(text, &[]);
    let document: Value = serde_json::from_str(&wrong.stdout).unwrap();
    assert_eq!((wrong.code, &document["problems"][0]["key"]), (1, &"upstream.url".into()));
    let right = check(text, &["--upstream", "http://127.0.0.1:1"]).document();
    assert_eq!(right["ok"], true);
    let wrong = check(text, &["--upstream", "http://127.0.0.1:1", "--listen", "nowhere"]);
    assert!(wrong.code == 1 && wrong.stderr.contains("nowhere"), "{}", wrong.stderr);
    let wrong = check("lisen = \"x\"\n", &[]);
    assert!(wrong.code == 1 && wrong.stderr.contains("lisen"), "{}", wrong.stderr);
}

#[test]
fn a_check_lists_what_is_forwarded() {
    let check = |args: &[&str]| {
        let mut command = program();
        command.args(["gateway", "--check", "--upstream", "https://api.my.internal/v1"]).args(args);
        Answer::of(command.stdin(Stdio::null()).output().unwrap())
    };
    let line = "forwards POST /v1/chat/completions to https://api.my.internal/v1/chat/completions, route chat.generate";
    let text = check(&[]).stdout;
    assert!(text.contains("this configuration is fine") && text.contains(line), "{text}");
    assert_eq!(check(&["--json"]).document()["summary"][0], line);
}

/// A wrong value shows which source counts.
#[test]
fn a_gateway_takes_flags_before_its_variables_before_those_of_the_program() {
    let check = |variables: &[(&str, &str)], args: &[&str]| {
        let mut command = program();
        command.args(["gateway", "--check", "--json"]).args(args).envs(variables.iter().copied());
        let answer = Answer::of(command.stdin(Stdio::null()).output().unwrap());
        let document: Value = serde_json::from_str(&answer.stdout).unwrap();
        document["problems"]
            .as_array()
            .unwrap()
            .iter()
            .map(|wrong| wrong["source"].clone())
            .collect::<Vec<_>>()
    };
    let (own, shared) = (("HOLDFAST_GATEWAY_ENDPOINTS", "nowhere"), ("HOLDFAST_ENDPOINTS", "127.0.0.1:1"));
    assert_eq!(check(&[own], &[]), ["HOLDFAST_GATEWAY_ENDPOINTS"]);
    assert_eq!(check(&[own, shared], &[]), ["HOLDFAST_GATEWAY_ENDPOINTS"]);
    assert!(check(&[own, shared], &["--set", "endpoints=127.0.0.1:1"]).is_empty());
    assert!(check(&[own], &["--endpoints", "127.0.0.1:1"]).is_empty());
    assert_eq!(check(&[shared], &["--set", "endpoints=nowhere"]), ["--set"]);
    assert!(check(&[shared], &["--set", "endpoints=nowhere", "--endpoints", "127.0.0.1:1"]).is_empty());
    let many = check(&[("HOLDFAST_GATEWAY_UPSTREAM_SLOTS", "many")], &["--set", "name=", "--upstream", "x"]);
    assert_eq!(many, ["HOLDFAST_GATEWAY_UPSTREAM_SLOTS", "--set", "--upstream"]);
}

#[test]
fn the_encoding_of_a_configuration() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("windows.toml");
    let text = "\u{feff}log_level = \"info\"\r\n";
    for command in ["serve", "gateway"] {
        let check = |bytes: &[u8]| {
            std::fs::write(&path, bytes).unwrap();
            Answer::of(program().args([command, "--check", "--config"]).arg(&path).output().unwrap())
        };
        assert_eq!(check(text.as_bytes()).code, 0);
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let read = check(&utf16);
        assert_eq!(read.code, 0, "{}", read.stderr);
        let refused = check(b"log_level = \"info\"\n# caf\xe9\n");
        let message = "windows.toml: line 2 is not UTF-8: save the file as UTF-8";
        assert!(refused.code == 2 && refused.stderr.contains(message), "{}", refused.stderr);
    }
}

#[test]
fn the_estimator_has_a_digest_that_plans_take() {
    let output = program().args(["gateway", "--estimator"]).stdin(Stdio::null()).output().unwrap();
    let digest = Answer::of(output).stdout;
    let plan = include_str!("../../scripts/plans/three-level.yaml");
    let plan = plan.replace(
        "- name: chat.generate",
        &format!("- name: chat.generate\n    estimator: {}", digest.trim()),
    );
    assert!(holdfast_ledger::plan::Plan::parse(&plan).is_ok(), "{digest}");
}
