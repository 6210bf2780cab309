//! `snapshot save --data-dir`: a backup from the directory of a member that was killed.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::{Path, PathBuf};

use holdfast_client::{Amounts, Request, Unit};
use serde_json::json;

use crate::common::node::{Node, Site};
use crate::common::{Answer, program};

const PLAN: &str = "schema: admissionBudget.v1
routes: [{ name: chat }]
limits:
  tokens: { scope: tenant, unit: tokens, period: { limit: 100000, every: lifetime } }
";

fn snapshot(words: &[&str]) -> Answer {
    Answer::of(program().args(["--json", "snapshot"]).args(words).output().unwrap())
}

fn save(file: &Path, data: &Path) -> Answer {
    snapshot(&["save", file.to_str().unwrap(), "--data-dir", data.to_str().unwrap()])
}

/// Every file below a directory, with its bytes.
fn files(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for path in std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            found.extend(files(&path));
        } else {
            found.insert(path.clone(), std::fs::read(path).unwrap());
        }
    }
    found
}

/// Books so many requests, each with one row of the usage record.
fn book(node: &Node, requests: usize) {
    node.with_client(async |client| {
        for _ in 0..requests {
            let mut held = client.reserve(Request::new("acme", "chat").tokens(2)).await.unwrap();
            held.start("op").await.unwrap();
            held.settle(Amounts::NONE.with(Unit::Tokens, 1)).await.unwrap();
        }
    });
}

fn is_refused(answer: &Answer, why: &str) {
    assert!(answer.code != 0 && answer.stderr.contains(why), "{why}: {}", answer.stderr);
}

#[test]
fn a_killed_member_gives_its_whole_book_and_stays_as_it_is() {
    let folder = tempfile::tempdir().unwrap();
    let out = folder.path().join("out");
    std::fs::create_dir(&out).unwrap();
    let file = out.join("ledger.backup");
    let small = "snapshot = { log_bytes = 65536, commands = 100, entries_kept = 0 }\n";
    let site = Site::new(folder.path(), small);
    let node = site.start(&["--bootstrap"]);
    node.publish(folder.path(), PLAN);
    book(&node, 40);
    // A purge also stores which entries are committed, so it must not be the last write.
    crate::common::node::until_purged(&site.data);
    is_refused(&save(&file, &site.data), "its node runs");
    // These rows are only in the log.
    book(&node, 3);
    let audit = node.ask(&["audit"]).document();
    node.kill();

    let log = files(&site.data.join("log")).into_keys().next_back().unwrap();
    std::fs::File::options().append(true).open(log).unwrap().write_all(b"a torn frame").unwrap();
    let before = files(&site.data);
    is_refused(&save(&site.data.join("ledger.backup"), &site.data), "inside the data directory");
    is_refused(&save(&file, &folder.path().join("typo")), "No such file");
    assert!(!folder.path().join("typo").exists());
    assert_eq!(files(&out).len(), 0);

    let saved = save(&file, &site.data).document();
    assert!(files(&site.data) == before, "the directory has changed");
    let member = &saved["member"];
    // A node stores that an entry is committed only with the next one.
    assert!(member["entries_unconfirmed"].as_u64() >= Some(1), "{saved}");
    assert!(saved["notes"].to_string().contains("only the other nodes had"), "{saved}");
    assert_eq!((&member["usage_gaps"], &saved["usage_rows"]), (&json!([]), &saved["usage_last_row"]));
    assert!(saved["usage_rows"].as_u64() >= Some(43), "{saved}");
    let found = snapshot(&["status", file.to_str().unwrap()]).document();
    assert!(found["revision"].as_u64() >= audit["revision"].as_u64(), "{found}\n{audit}");
    if found["revision"] == audit["revision"] {
        assert_eq!(found["digest"], audit["digest"]);
    }
    assert_eq!((&found["reservations"], &found["reservations_open"]), (&json!(43), &json!(0)), "{found}");
    assert_eq!((&found["index"], &found["taken_at"]), (&member["last_index"], &member["last_at"]));
    assert_eq!(found["members"][0]["voter"], true, "{found}");

    // Without its segments, the member has only the rows that its log makes again.
    std::fs::remove_dir_all(site.data.join("usage")).unwrap();
    let file = out.join("gaps.backup");
    let lacking = save(&file, &site.data).document();
    let gap = &lacking["member"]["usage_gaps"][0];
    assert_eq!((&gap["first"], gap), (&json!(1), &lacking["member"]["usage_left_out"]), "{lacking}");
    let rows = gap["last"].as_u64().unwrap() + lacking["usage_rows"].as_u64().unwrap();
    assert_eq!(saved["usage_rows"], rows, "{lacking}");
    assert_eq!(snapshot(&["status", file.to_str().unwrap()]).document()["digest"], found["digest"]);

    // A damaged snapshot is not passed on.
    let (snapshot, mut bytes) = files(&site.data.join("snapshots"))
        .into_iter()
        .rfind(|(path, _)| path.extension().is_some_and(|end| end == "snap"))
        .unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(snapshot, bytes).unwrap();
    is_refused(&save(&out.join("damaged.backup"), &site.data), "damaged");
    assert_eq!(files(&out).len(), 2);
}
