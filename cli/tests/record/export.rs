//! `usage export` to standard output and to files.

use std::path::Path;
use std::process::Stdio;

use serde_json::{Value, json};

use super::{FORMULA, PLAN, ask, assert_fails, book, report_for_users, restart, run, start, words};
use crate::common::node::{Node, Site, eventually};
use crate::common::program;

/// The rows of an export to standard output, and its cursor.
fn export(node: &Node, options: &str) -> (Vec<Value>, String) {
    let answer = node.ask(&words(&format!("usage export {options}")));
    assert_eq!(answer.code, 0, "{}", answer.stderr);
    let rows: Vec<Value> = answer.stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let end: Value = serde_json::from_str(&answer.stderr).unwrap();
    assert_eq!(end["rows"], rows.len());
    (rows, end["cursor"].as_str().unwrap().to_owned())
}

fn names(folder: &Path) -> Vec<String> {
    std::fs::read_dir(folder)
        .into_iter()
        .flatten()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect()
}

#[test]
#[ignore = "slow"]
fn a_cursor_continues_without_loss_or_doubles_and_only_in_its_cluster() {
    let (_folder, node) = start(PLAN);
    book(&node);
    let (mut rows, cursor) = export(&node, "");
    assert!(rows.iter().any(|row| row["tenant"] == FORMULA));
    assert_eq!(export(&node, &format!("--after {cursor}")), (Vec::new(), cursor.clone()));
    report_for_users(&node, "beta", 4_200);
    rows.extend(export(&node, &format!("--after {cursor}")).0);
    assert!(rows.len() > 4_200 && rows.iter().zip(1..).all(|(row, number)| row["number"] == number));
    assert_eq!(rows, export(&node, "").0);
    assert_eq!(export(&node, "--legs --model opus").0[0]["legs"][0]["change"], 50_000);

    let (_other_folder, other) = start(PLAN);
    book(&other);
    assert_fails(&other, &format!("usage export --after {cursor}"), 3, "another cluster");
    assert_fails(&node, "usage export --after 17", 2, "not a cursor");
}

#[test]
#[ignore = "slow"]
fn a_cursor_that_retention_has_passed_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let site = Site::new(folder.path(), "usage = { retention_ms = 60000 }\n");
    let node = site.start(&["--bootstrap"]);
    node.publish(folder.path(), PLAN);
    let (_, cursor) = export(&node, "");
    ask(&node, "key create a-idle --tenant web");
    ask(&node, "key create busy --tenant web");
    book(&node);
    // The ledger's clock moves with the next entry.
    let later = |node: Node, minutes: u64| {
        node.stop();
        let node = restart(&site, &[&format!("--clock-ahead-ms={}", minutes * 60_000)]);
        node.publish(folder.path(), &format!("{PLAN}tenants: {{ t{minutes}: {{}} }}\n"));
        node
    };
    let after = format!("usage export --after {cursor}");
    let is_refused = |node: &Node| run(node, &after).code != 0;
    let node = later(node, 10);
    eventually("the rows are in a segment", || {
        if names(&site.data.join("usage")).is_empty() { Err("no file".to_owned()) } else { Ok(()) }
    });
    let node = later(node, 20);
    eventually("the old rows are removed", || is_refused(&node).then_some(()).ok_or(String::new()));
    assert_fails(&node, &after, 3, "retention has removed");
    assert!(export(&node, "").0[0]["number"].as_u64() > Some(1));

    // The rows that are left still tell when a key was used.
    ask(&node, "report web --route chat --label key=busy --amount tokens=1");
    let keys = ask(&node, "key list");
    assert!(
        keys["keys"][0]["last_use_unknown"] == true && keys["keys"][1]["last_used"].is_string(),
        "{keys}"
    );
}

#[test]
fn in_csv_names_stay_text_and_negative_amounts_stay_numbers() {
    let (folder, node) = start(PLAN);
    book(&node);
    let file = folder.path().join("usage.csv");
    let done = ask(&node, &format!("usage export --user ada --to {}", file.display()));
    let csv = std::fs::read_to_string(&file).unwrap();
    assert_eq!((&done["rows"], csv.matches("\r\n").count()), (&json!(4), 5));
    assert!(csv.starts_with("record,number,revision,kind,at,"), "{csv}");
    for part in [r#","'=1+1,""a""","ada","#, ",-666,1001,333,", r#",-0.045500,"USD","#] {
        assert!(csv.contains(part), "{part}\n{csv}");
    }
    assert_eq!(run(&node, "usage export --user ada --format csv").stdout, csv);
    assert_fails(&node, &format!("usage export --to {}", file.display()), 1, "exists already");
    assert_eq!(std::fs::read_to_string(&file).unwrap(), csv);
}

#[test]
fn an_export_that_does_not_end_leaves_no_file_with_its_name() {
    let folder = tempfile::tempdir().unwrap();
    // It takes the connection, and never answers.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = silent.local_addr().unwrap().to_string();
    let export = |deadline: &str| {
        let mut command = program();
        command.args([
            "--endpoints",
            &endpoint,
            "--deadline",
            deadline,
            "usage",
            "export",
            "--to",
            "usage.csv",
        ]);
        command.current_dir(folder.path()).stderr(Stdio::null()).spawn().unwrap()
    };
    assert_eq!(export("200ms").wait().unwrap().code(), Some(4));
    assert_eq!(names(folder.path()), [""; 0]);

    let mut killed = export("10m");
    eventually("the export has begun", || names(folder.path()).pop().ok_or("no file".to_owned()));
    killed.kill().unwrap();
    killed.wait().unwrap();
    let left = names(folder.path());
    assert!(left.len() == 1 && left[0].ends_with(".partial"), "{left:?}");
}

#[test]
fn wrong_options_are_refused_without_a_password() {
    let (_folder, node) = start(PLAN);
    let closed = holdfast_ports::HeldPort::any().unwrap();
    let url = format!("postgres://ada:SECRET@{}/usage", closed.address());
    for (options, code, part) in [
        ("--follow".to_owned(), 2, "only for a database"),
        ("--format csv --legs".to_owned(), 2, "only for the format jsonl"),
        (url.clone(), 2, "with --to"),
        (format!("--to {url} --format csv"), 2, "only for files"),
        (format!("--to {url} --table a;b"), 2, "SCHEMA.NAME"),
        (format!("--to {url}?sslmode=verify-full&sslrootcert=/nonexistent"), 2, "/nonexistent"),
        (format!("--to {}", url.replace("postgres", "postgress")), 2, "does not begin with postgres://"),
        (format!("--to {url}"), 1, "Connection refused"),
    ] {
        let command = format!("usage export {options}");
        assert_fails(&node, &command, code, part);
        assert!(!run(&node, &command).stderr.contains("SECRET"), "{options}");
    }
}
