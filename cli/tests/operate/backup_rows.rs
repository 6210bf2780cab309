//! The usage record in `backup.dir`, and backups of a record with gaps.

use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use holdfast_client::{ErrorReason, v1};
use serde_json::{Value, json};

use crate::common::node::{Node, Site, eventually};
use crate::operate::backup::NodeFile;
use crate::operate::backup_usage::{PLAN, page, serve, settle, snapshot};

fn files(directory: &Path, extension: &str) -> Vec<PathBuf> {
    let all = directory.read_dir().unwrap().map(|entry| entry.unwrap().path());
    let mut all: Vec<_> = all.filter(|path| path.extension().is_some_and(|end| end == extension)).collect();
    all.sort();
    all
}

/// The rows in the name of a file.
fn range(file: &Path) -> Value {
    let numbers: Vec<u64> =
        file.file_stem().unwrap().to_str().unwrap().rsplit('-').take(2).map(|n| n.parse().unwrap()).collect();
    json!({"first": numbers[1], "last": numbers[0]})
}

/// Waits until the newest backup has the node's last row, and these gaps.
fn backed_up(node: &Node, directory: &Path, gaps: &Value) -> Value {
    let last = node.with_client(async |client| client.record_status().await).unwrap().last;
    eventually("a backup has the rows", || {
        let found = snapshot(&["status"], directory);
        let document = (found.code == 0).then(|| found.document());
        document
            .filter(|it| it["usage_last_row"].as_u64() >= Some(last) && it["usage_gaps"] == *gaps)
            .ok_or(found.stdout + &found.stderr)
    })
}

/// A node that has written at least so many files of rows.
fn used(folder: &Path, count: usize) -> (Node, PathBuf) {
    let directory = folder.join("backups");
    let node = Site::new(folder, &format!("backup = {{ dir = {directory:?}, keep = 2, every_ms = 1000 }}\n"))
        .start(&["--bootstrap"]);
    node.publish(folder, PLAN);
    for _ in 0..count {
        settle(&node);
        backed_up(&node, &directory, &Value::Null);
    }
    (node, directory)
}

fn restore(from: &Path, node_file: &NodeFile) -> Value {
    snapshot(&["restore", "--config", node_file.config.to_str().unwrap()], from).document()
}

fn edit(file: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = std::fs::read(file).unwrap();
    change(&mut bytes);
    std::fs::write(file, bytes).unwrap();
}

#[test]
#[ignore = "slow"]
fn each_row_is_written_once_and_comes_back() {
    let folder = tempfile::tempdir().unwrap();
    let (node, directory) = used(folder.path(), 4);
    let old = files(&directory, "rows");
    assert!(
        old.windows(2).all(|two| range(&two[1])["first"] == range(&two[0])["last"].as_u64().unwrap() + 1),
        "{old:?}"
    );
    let written = old[0].metadata().unwrap().modified().unwrap();
    edit(&old[1], |bytes| bytes.truncate(30));
    backed_up(&node, &directory, &Value::Null);
    assert_eq!(old[0].metadata().unwrap().modified().unwrap(), written);

    // The rows cannot be written, and the ledger is still saved.
    let obstacle = directory.join("test-node-1-rows.partial");
    std::fs::create_dir(&obstacle).unwrap();
    settle(&node);
    let rows = page(&node, None).unwrap().rows;
    backed_up(&node, &directory, &json!([{"first": rows.len(), "last": rows.len()}]));
    let is_scolded = || node.ask(&["doctor"]).stdout.contains("backups lack the usage record");
    assert!(is_scolded());
    std::fs::remove_dir(obstacle).unwrap();
    backed_up(&node, &directory, &Value::Null);
    eventually("doctor is content", || if is_scolded() { Err(String::new()) } else { Ok(()) });
    node.kill();

    let node_file = NodeFile::new(folder.path(), 1);
    assert_eq!(restore(&directory, &node_file)["warnings"], Value::Null);
    let node = serve(&node_file, &[&format!("--set=backup.dir={}", directory.display())]);
    node.ask(&["key", "create", "new", "--operator"]).document();
    assert_eq!(page(&node, None).unwrap().rows[..rows.len()], rows);
    // The new cluster's backup needs no file of the old one.
    let own = eventually("it has a backup", || {
        files(&directory, "backup")
            .into_iter()
            .find(|file| file.to_str().unwrap().contains("/later-"))
            .ok_or_else(String::new)
    });
    assert!(snapshot(&["status"], &directory).stderr.contains("several clusters"));
    for file in &old {
        std::fs::remove_file(file).unwrap();
    }
    assert!(snapshot(&["status"], &own).document()["usage_rows"].as_u64() > Some(rows.len() as u64));
}

#[test]
fn a_start_does_not_trust_a_backup_that_lacks_rows_or_is_of_another_ledger() {
    let folder = tempfile::tempdir().unwrap();
    let (node, directory) = used(folder.path(), 1);
    node.stop();
    std::fs::remove_file(&files(&directory, "rows")[0]).unwrap();
    let site = Site::new(folder.path(), &format!("backup.dir = {directory:?}\n"));
    let node = site.start(&[]);
    let shows = |is_it: fn(&crate::common::Answer) -> bool| {
        eventually("a new backup", || {
            Some(snapshot(&["status"], &directory)).filter(is_it).ok_or_else(String::new)
        });
    };
    shows(|found| found.stdout.contains("usage_rows") && !found.stdout.contains("usage_gaps"));
    node.stop();
    std::fs::copy(files(&directory, "backup").last().unwrap(), directory.join("old.backup")).unwrap();

    std::fs::remove_dir_all(&site.data).unwrap();
    let node = site.start(&["--bootstrap", "--set=backup.dir="]);
    node.publish(folder.path(), PLAN);
    node.stop();
    let _node = site.start(&[]);
    shows(|found| found.stderr.contains("several clusters"));
}

#[test]
#[ignore = "slow"]
fn a_missing_cut_or_foreign_file_costs_only_its_own_rows() {
    let folder = tempfile::tempdir().unwrap();
    let (node, directory) = used(folder.path(), 7);
    node.kill();
    let all = files(&directory, "rows");
    std::fs::remove_file(&all[0]).unwrap();
    edit(&all[2], |bytes| bytes.truncate(bytes.len() - 1));
    // The id of another record.
    edit(&all[4], |bytes| bytes[5] ^= 1);
    edit(files(&directory, "backup").last().unwrap(), |bytes| bytes.truncate(bytes.len() - 1));
    for name in [&b"caf\xe9.rows"[..], b"._test.backup"].map(std::ffi::OsStr::from_bytes) {
        std::fs::write(directory.join(name), "something else").unwrap();
    }
    let node_file = NodeFile::new(folder.path(), 1);
    let restored = restore(&directory, &node_file);
    assert_eq!(restored["backup"]["usage_gaps"], json!([0, 2, 4].map(|at| range(&all[at]))));
    assert_eq!(restored["warnings"].as_array().unwrap().len(), 5, "{restored}");
    let node = serve(&node_file, &[]);
    let status = node.with_client(async |client| client.record_status().await).unwrap();
    assert_eq!(range(&all[1])["first"], status.first_kept);
    let missing = status.missing.iter().map(|gap| json!({"first": gap.first, "last": gap.last}));
    assert_eq!(Vec::from_iter(missing), [range(&all[2]), range(&all[4])]);

    // Until an admin accepts the gaps, they are errors. Refunds always refuse them.
    let is_alarmed = || node.ask(&["status"]).stdout.contains("rows of the usage record are missing");
    assert!(node.ask(&["usage", "report"]).stderr.contains("accept-gaps") && is_alarmed());
    let accept = |gaps| {
        node.with_client(async |client| {
            client.accept_gaps(v1::AcceptGapsRequest { gaps, reason: "lost".into() }).await
        })
    };
    let too_much = v1::RowRange { last: status.missing[0].last + 1, ..status.missing[0] };
    assert_eq!(accept(vec![too_much]).unwrap_err().reason(), Some(ErrorReason::Conflict));
    accept(vec![status.missing[0]]).unwrap();
    assert_ne!(node.ask(&["usage", "report"]).code, 0);
    let accepted = node.ask(&["usage", "accept-gaps", "--reason", "two files were damaged"]).document();
    assert_eq!(accepted["gaps"], json!([range(&all[2]), range(&all[4])]));
    let lost: u64 = status.missing.iter().map(|gap| gap.last + 1 - gap.first).sum();
    let rows = page(&node, None).unwrap().rows;
    assert_eq!(rows.len() as u64 + lost, rows.last().unwrap().number + 1 - status.first_kept);
    let settled = Vec::from_iter(rows.iter().filter(|row| row.kind() == v1::UsageKind::Settlement));
    let (report, listed) =
        (node.ask(&["usage", "report"]).document(), node.ask(&["usage", "list"]).document());
    assert_eq!(
        (&report["lines"][0]["requests"], listed["rows"].as_array().unwrap().len()),
        (&json!(settled.len()), rows.len())
    );
    for answer in [report, listed] {
        assert!(
            answer["coverage"]["rows_in_gaps"] == lost
                && answer["warnings"].to_string().contains("has accepted"),
            "{answer}"
        );
    }
    let refund = node.ask(&["usage", "reverse", &settled[0].id, "--reason", "wrong"]);
    assert!(
        refund.stderr.contains("lacks rows") && !refund.stderr.contains("accept-gaps") && !is_alarmed(),
        "{}",
        refund.stderr
    );
}

#[test]
fn a_damaged_block_stops_no_backup() {
    let folder = tempfile::tempdir().unwrap();
    let (node, directory) = used(folder.path(), 3);
    node.kill();
    // The log of a restored node cannot make the rows again. Each file becomes one block.
    let (node_file, data) = (NodeFile::new(folder.path(), 1), folder.path().join("node-1"));
    let before = restore(&directory, &node_file);
    let all = files(&directory, "rows");
    let (gaps, second_block) = (json!([range(&all[1])]), all[0].metadata().unwrap().len() as usize - 12);
    edit(&files(&data.join("usage"), "rows")[0], |bytes| bytes[second_block + 45] ^= 1);

    let survivor = folder.path().join("survivor.backup");
    let saved = snapshot(&["save", "--data-dir", data.to_str().unwrap()], &survivor).document();
    assert_eq!(
        (&saved["usage_gaps"], &saved["usage_last_row"]),
        (&gaps, &before["backup"]["usage_last_row"])
    );
    assert_eq!(restore(&survivor, &other(folder.path()))["backup"]["usage_gaps"], gaps);
    let whole = std::fs::read(&survivor).unwrap();
    let mark = whole.windows(4).position(|bytes| bytes == b"HFG\x01").unwrap();
    for at in mark..mark + 24 {
        edit(&survivor, |bytes| bytes[at] ^= 1);
        assert!(holdfast_node::backup::verify(&survivor).is_err(), "at byte {at}");
        edit(&survivor, |bytes| bytes[at] ^= 1);
    }

    for with_usage in ["true", "false"] {
        let (directory, file) =
            (folder.path().join(with_usage), folder.path().join(format!("{with_usage}.backup")));
        let flags = [
            format!("--set=backup.dir={}", directory.display()),
            format!("--set=backup.with_usage={with_usage}"),
        ];
        let node = serve(&node_file, &[&flags[0], &flags[1], "--set=backup.every_ms=1000"]);
        assert_eq!(
            node.ask(&["snapshot", "save", "--with-usage", file.to_str().unwrap()]).document()["usage_gaps"],
            gaps
        );
        backed_up(&node, &directory, &gaps);
        node.stop();
    }
}

/// The first node of a third cluster.
fn other(folder: &Path) -> NodeFile {
    let node_file = NodeFile::new(folder, 2);
    edit(&node_file.config, |text| *text = String::from_utf8_lossy(text).replace("later", "third").into());
    node_file
}
