//! Commands that need no cluster: good and bad input, exit codes, what goes to which stream.

use std::path::Path;
use std::process::{Command, Output, Stdio};

use holdfast_ports::HeldPort;

fn holdfast(args: &[&str]) -> Output {
    holdfast_with(&[], args)
}

/// Runs the program with these environment variables and no other `HOLDFAST_` variables.
fn holdfast_with(variables: &[(&str, &str)], args: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast"));
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("HOLDFAST_")) {
        command.env_remove(name);
    }
    command.envs(variables.iter().copied()).env("XDG_CONFIG_HOME", "/nonexistent");
    command.args(args).stdin(Stdio::null()).output().unwrap()
}

fn code(output: &Output) -> i32 {
    output.status.code().unwrap()
}

fn stdout(output: &Output) -> String {
    String::from_utf8(output.stdout.clone()).unwrap()
}

fn stderr(output: &Output) -> String {
    String::from_utf8(output.stderr.clone()).unwrap()
}

fn sample_plan() -> String {
    format!("{}/../scripts/plans/three-level.yaml", env!("CARGO_MANIFEST_DIR"))
}

fn write(folder: &Path, name: &str, text: &str) -> String {
    let path = folder.join(name);
    std::fs::write(&path, text).unwrap();
    path.display().to_string()
}

/// Each row has a word that the message must contain. An endpoint is set, so that a missing endpoint is never the error.
#[test]
fn wrong_usage_is_exit_code_2_and_says_nothing_on_stdout() {
    let id = "01J0000000000000000000000Z";
    let twice = ["reserve", "acme", "--route", "r", "--amount", "tokens=1", "--amount", "tokens=2"];
    for (args, word) in [
        (&["no-such-command"][..], "no-such-command"),
        (&["quota"], "<TENANT>"),
        (&["quota", "acme", "--global"], "--global"),
        (&["quota", "--global", "--user", "ada"], "--global"),
        (&["top", "everybody"], "refusals"),
        (&["top", "models", "--limit", "month"], "--limit"),
        (&["top", "refusals", "--hours", "49"], "49"),
        (&["adjust", "month", "--reason", "r", "--grant", "5.5"], "12.50 EUR"),
        (&["adjust", "month", "--reason", "r", "--boost", "5", "--for", "30m1h"], "1h30m"),
        (&["adjust", "month", "--reason", "r", "--grant", "5", "--for", "1d"], "only for --boost"),
        (
            &["adjust", "month", "--reason", "r", "--end-boost", id, "--until", "2026-12-01T00:00:00Z"],
            "only for --boost",
        ),
        (&["tenant", "set", "acme", "--limit", "month=1,50 EUR"], "1,50"),
        (&["quota", "acme", "--endpoints", "nowhere"], "nowhere"),
        (&["quota", "acme", "--deadline", "0ms"], "deadline"),
        (&["quota", "acme", "--deadline", "soon"], "soon"),
        (&["status", "-w", "xml"], "xml"),
        (&["status", "--json", "-w", "table"], "--json"),
        (&["reserve", "acme"], "--route"),
        (&["reserve", "acme", "--route", "r", "--amount", "tokens"], "tokens"),
        (&["reserve", "acme", "--route", "r", "--amount", "Coins=1"], "Coins"),
        (&["reserve", "acme", "--route", "r", "--amount", "tokens=-1"], "-1"),
        (
            &["reserve", "acme", "--route", "r", "--amount", "tokens=18446744073709551616"],
            "18446744073709551615",
        ),
        (&twice, "twice"),
        (&["reserve", "acme", "--route", "r", "--id", "not-a-ulid"], "ULID"),
        (&["start", id], "--operation"),
        (&["start", id, "--operation", "bad name"], "operation"),
        (&["settle", "short", "--operation", "o"], "ULID"),
        (&["release", "short"], "ULID"),
        (&["get", "short"], "ULID"),
        (&["history"], "--tenant"),
        (&["history", "--since", "2h"], "--tenant"),
        (&["history", id, "--tenant", "acme"], "--tenant"),
        (&["tenant", "set", "acme"], "--tier"),
        (&["tenant", "set", "acme", "--expected-generation", "1"], "--tier"),
        (&["tenant", "set", "acme", "--limit", "qps"], "LIMIT=AMOUNT"),
        (&["tenant", "set", "acme", "--remove", "--tier", "trial"], "--remove"),
        (&["plan", "diff"], "<FILE>"),
        (&["plan", "check", "/nonexistent/plan.yaml"], "/nonexistent/plan.yaml"),
        (&["plan", "apply", "/nonexistent/plan.yaml"], "/nonexistent/plan.yaml"),
        (&["serve", "--check", "--config", "/nonexistent/node.toml"], "/nonexistent/node.toml"),
        (&["serve", "--bootstrap", "--join"], "--join"),
        (&["serve", "--set", "node_id"], "node_id"),
        (&["dev", "--nodes", "0"], "--nodes"),
        (&["dev", "--port-base", "80"], "--port-base"),
        (&["bench", "--clients", "0"], "--clients"),
        (&["bench", "--rate", "0"], "--rate"),
        (&["bench", "--data", "/tmp/x"], "--data"),
        (&["bench", "--pids", "a=b"], "--pids"),
        (&["bench", "--http"], "--dev"),
        (&["bench", "--http", "127.0.0.1:1", "--dev"], "--dev"),
        (&["bench", "--http", "127.0.0.1:1", "--mix", "hot"], "--mix"),
        (&["bench", "--stream"], "--http"),
        (&["bench", "--json-api"], "--dev"),
        (&["bench", "--json-api", "127.0.0.1:1", "--http", "127.0.0.1:1"], "--http"),
        (&["gateway", "--config", "/nonexistent/gateway.toml"], "/nonexistent/gateway.toml"),
        (&["completion", "cmd"], "cmd"),
        (&["status", "--settings", "/nonexistent/settings.toml"], "/nonexistent/settings.toml"),
    ] {
        let output = holdfast_with(&[("HOLDFAST_ENDPOINTS", "127.0.0.1:1")], args);
        assert_eq!(code(&output), 2, "{args:?}: {}", stderr(&output));
        assert_eq!(stdout(&output), "", "{args:?}");
        assert!(
            !stderr(&output).contains("<ENDPOINTS>"),
            "{args:?}: the endpoints are given: {}",
            stderr(&output)
        );
        assert!(
            stderr(&output).contains(word) && !stderr(&output).contains("panicked"),
            "{args:?}: {}",
            stderr(&output)
        );
    }
}

/// A script reads standard error as it reads standard output.
#[test]
fn errors_are_json_if_results_are() {
    let one_endpoint = [("HOLDFAST_ENDPOINTS", "127.0.0.1:1"), ("HOLDFAST_DEADLINE", "300ms")];
    for (args, kind, word) in [
        (&["quota", "--json"][..], "usage", "<TENANT>"),
        (&["-w", "json", "no-such-command"], "usage", "no-such-command"),
        (&["quota", "acme", "--json", "--endpoints", "nowhere"], "usage", "nowhere"),
        (&["plan", "check", "/nonexistent/plan.yaml", "--json"], "usage", "/nonexistent/plan.yaml"),
        (&["quota", "acme", "--json"], "unavailable", "quota of acme"),
    ] {
        let output = holdfast_with(&one_endpoint, args);
        let error: serde_json::Value = serde_json::from_str(&stderr(&output)).unwrap();
        let wanted = if kind == "usage" { 2 } else { 4 };
        assert_eq!(
            (code(&output), &error["code"], &error["kind"]),
            (wanted, &wanted.into(), &kind.into()),
            "{error}"
        );
        assert!(error["problem"].as_str().unwrap().contains(word), "{error}");
        assert!(error["advice"].is_string() || kind == "usage", "{error}");
        assert_eq!(error["reason"].is_string(), kind == "unavailable", "{error}");
        assert_eq!(stdout(&output), "", "{args:?}");
    }
    let by_variable = holdfast_with(&[("HOLDFAST_WRITE_OUT", "json")], &["quota"]);
    assert!(stderr(&by_variable).starts_with('{'), "{}", stderr(&by_variable));
    let help = holdfast(&["quota", "--help", "--json"]);
    assert!(code(&help) == 0 && stdout(&help).contains("Usage:"), "help is for people");
}

#[test]
fn a_call_without_a_cluster_is_told_how_to_name_one() {
    for args in [&["quota", "acme"][..], &["status"], &["history", "--tenant", "acme"]] {
        let output = holdfast(args);
        assert_eq!(code(&output), 2, "{args:?}: {}", stderr(&output));
        assert!(stderr(&output).contains("--endpoints"), "{args:?}: {}", stderr(&output));
    }
}

/// The other options of `history` work with both subjects: the calls fail only because no cluster answers.
#[test]
fn the_options_of_history_go_with_a_tenant_and_with_an_id() {
    for of in [&["--tenant", "acme"][..], &["01J0000000000000000000000Z"]] {
        for option in [&[][..], &["--since", "2h"], &["--from", "7"], &["--most", "1"]] {
            let args: Vec<_> = ["history"].iter().chain(of).chain(option).copied().collect();
            let output = holdfast_with(
                &[("HOLDFAST_ENDPOINTS", "127.0.0.1:1"), ("HOLDFAST_DEADLINE", "300ms")],
                &args,
            );
            assert_eq!(code(&output), 4, "{args:?}: {}", stderr(&output));
        }
    }
}

#[test]
fn nobody_there_is_unavailable_and_says_what_to_do() {
    let silent = HeldPort::refusing().unwrap();
    let endpoint = silent.address();
    let ask = |args: &[&str]| {
        // Long, since the machine may be busy.
        let output = holdfast(&[args, &["--endpoints", &endpoint, "--deadline", "3s"]].concat());
        assert_eq!(code(&output), 4, "{args:?}: {}", stderr(&output));
        assert!(stderr(&output).contains("--endpoints"), "{}", stderr(&output));
        assert!(!stderr(&output).contains("error: tcp connect error: tcp"), "{}", stderr(&output));
        assert_eq!(stdout(&output), "");
    };
    std::thread::scope(|scope| {
        for args in [&["quota", "acme"][..], &["status"], &["audit"], &["member", "list"], &["plan", "get"]] {
            scope.spawn(move || ask(args));
        }
    });
}

#[test]
fn a_plan_is_checked_without_a_cluster() {
    let output = holdfast(&["plan", "check", &sample_plan()]);
    assert_eq!(code(&output), 0, "{}", stderr(&output));
    assert!(stdout(&output).contains("has no problems"));

    let output = holdfast(&["plan", "check", &sample_plan(), "--json"]);
    let document: serde_json::Value = serde_json::from_str(&stdout(&output)).unwrap();
    assert_eq!(document["ok"], true);
}

#[test]
fn a_flag_beats_what_the_environment_says_of_the_format() {
    let json =
        holdfast_with(&[("HOLDFAST_WRITE_OUT", "table")], &["plan", "check", &sample_plan(), "--json"]);
    assert_eq!(code(&json), 0, "{}", stderr(&json));
    assert!(stdout(&json).contains("\"ok\":true"), "{}", stdout(&json));
    let table =
        holdfast_with(&[("HOLDFAST_WRITE_OUT", "json")], &["plan", "check", &sample_plan(), "-w", "table"]);
    assert!(stdout(&table).contains("the plan has no problems"), "{}", stdout(&table));
}

/// Nobody limits a tenant to 0.00015 EUR.
#[test]
fn a_variable_that_is_off_does_not_contradict_a_flag() {
    for off in ["0", "false", ""] {
        let output = holdfast_with(&[("HOLDFAST_BOOTSTRAP", off)], &["serve", "--check", "--join"]);
        assert_eq!(code(&output), 0, "{off:?}: {}", stderr(&output));
    }
    let both = [("HOLDFAST_BOOTSTRAP", "1"), ("HOLDFAST_JOIN", "1")];
    assert_eq!(code(&holdfast_with(&both, &["serve", "--check"])), 2);
}

#[test]
fn money_without_its_currency_is_noted() {
    let folder = tempfile::tempdir().unwrap();
    let text = std::fs::read_to_string(sample_plan()).unwrap();
    let path = write(
        folder.path(),
        "plan.yaml",
        &text.replace("tenant-money-month: 4000 CNY", "tenant-money-month: 4000"),
    );
    let output = holdfast(&["plan", "check", &path]);
    let note = "tenants.acme.limits.tenant-money-month: 4000 is 0.004 CNY";
    assert!(code(&output) == 0 && stdout(&output).matches(note).count() == 1, "{}", stdout(&output));
    let document: serde_json::Value =
        serde_json::from_str(&stdout(&holdfast(&["plan", "check", "--json", &path]))).unwrap();
    assert!(document["notes"][0].as_str().unwrap().starts_with(&format!("line 100: {note}")), "{document}");
    assert_eq!(document["warnings"][0]["line"], 100);
}

/// Reading a device would never end.
#[test]
fn a_document_that_never_ends_is_too_long() {
    let endless = holdfast(&["plan", "check", "/dev/zero"]);
    assert_eq!(code(&endless), 2);
    assert!(stderr(&endless).contains("/dev/zero: it is longer than 1048576 bytes"), "{}", stderr(&endless));
}

#[test]
fn every_problem_of_a_plan_is_named_by_its_line() {
    let folder = tempfile::tempdir().unwrap();
    let text = std::fs::read_to_string(sample_plan()).unwrap();
    let wrong = text.replace("unit: requests", "unit: reqests").replace("Asia/Shanghai", "Asia/Shangri-La");
    let path = write(folder.path(), "plan.yaml", &wrong);
    let output = holdfast(&["plan", "check", &path, "--json"]);
    assert_eq!(code(&output), 1);
    let document: serde_json::Value = serde_json::from_str(&stdout(&output)).unwrap();
    let problems = document["problems"].as_array().unwrap();
    assert!(problems.len() >= 2 && problems.iter().all(|problem| problem["line"].as_u64().unwrap() > 0));
    for word in ["reqests", "Shangri-La"] {
        assert!(stderr(&output).contains(word), "{word}: {}", stderr(&output));
    }
    let diff = holdfast_with(&[("HOLDFAST_ENDPOINTS", "127.0.0.1:1")], &["plan", "diff", &path]);
    assert_eq!(
        (code(&diff), stderr(&diff)),
        (1, stderr(&holdfast(&["plan", "check", &path]))),
        "the same message, and no cluster is asked"
    );
}

#[test]
fn a_plan_as_people_save_it() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("plan.yaml");
    let check = |bytes: &[u8]| {
        std::fs::write(&path, bytes).unwrap();
        holdfast(&["plan", "check", path.to_str().unwrap()])
    };
    let text = std::fs::read_to_string(sample_plan()).unwrap();
    let marked = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let units = || marked.encode_utf16();
    for bytes in [
        marked.clone().into_bytes(),
        units().flat_map(u16::to_le_bytes).collect(),
        units().flat_map(u16::to_be_bytes).collect(),
    ] {
        let read = check(&bytes);
        assert_eq!(code(&read), 0, "{}", stderr(&read));
    }
    let refused = check(&[&"\n".repeat(21).into_bytes()[..], b"# caf\xe9\n"].concat());
    assert_eq!(code(&refused), 2);
    assert!(
        stderr(&refused).contains("line 22 is not UTF-8: save the file as UTF-8"),
        "{}",
        stderr(&refused)
    );

    // After a colon, before a colon, and as indentation.
    for (plain, odd) in [
        ("    scope: global\n", "    scope:\u{a0}global\n"),
        ("    unit: requests\n", "    unit\u{a0}: requests\n"),
        ("    unit: requests\n", "\u{a0}\u{a0}\u{a0}\u{a0}unit: requests\n"),
    ] {
        let odd = text.replacen(plain, odd, 1);
        let line = odd.lines().position(|line| line.contains('\u{a0}')).unwrap() + 1;
        let refused = check(odd.as_bytes());
        let named =
            format!("line {line}: document: has a non-breaking space (U+00A0); type an ordinary space");
        assert!(code(&refused) == 1 && stderr(&refused).contains(&named), "{line}: {}", stderr(&refused));
    }
}

#[test]
fn a_time_zone_that_does_not_exist_is_a_problem() {
    let folder = tempfile::tempdir().unwrap();
    let text = std::fs::read_to_string(sample_plan()).unwrap();
    let path = write(folder.path(), "plan.yaml", &text.replace("Asia/Shanghai", "Asia/Shangri-La"));
    let output = holdfast(&["plan", "check", &path]);
    assert_eq!(code(&output), 1);
    assert!(stderr(&output).contains("Shangri-La"), "{}", stderr(&output));
}

#[test]
fn a_wrong_configuration_is_named_key_by_key() {
    let folder = tempfile::tempdir().unwrap();
    let path = write(folder.path(), "node.toml", "node_id = 0\nunknown = 1\n[raft]\nheartbeat_ms = \"x\"\n");
    let output = holdfast(&["serve", "--check", "--config", &path]);
    assert_eq!(code(&output), 1);
    for key in ["unknown", "raft.heartbeat_ms"] {
        assert!(stderr(&output).contains(key), "{key}: {}", stderr(&output));
    }
    assert_eq!(stdout(&output), "");

    let good = write(folder.path(), "good.toml", "node_id = 2\n");
    let output = holdfast(&["serve", "--check", "--config", &good]);
    assert_eq!((code(&output), stdout(&output).contains("fine")), (0, true));
    let output = holdfast(&["serve", "--check", "--config", &good, "--set", "node_id=0"]);
    assert_eq!(code(&output), 1, "a flag beats the file");
}

#[test]
fn completions_name_the_commands() {
    for shell in ["bash", "zsh", "fish"] {
        let output = holdfast(&["completion", shell]);
        assert_eq!(code(&output), 0);
        assert!(stdout(&output).contains("reserve"), "{shell}");
        assert!(stdout(&output).contains("refusals"), "{shell}: what `top` lists");
    }
}
