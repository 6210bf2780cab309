//! Backups that a node takes by itself.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use crate::common::http::send;
use crate::common::node::{Node, Site, eventually};
use crate::common::{Answer, program};

const NEWEST: &str = "holdfast_backup_last_success_timestamp_seconds";
const FAILURES: &str = "holdfast_backup_failures_total";
const INTERVAL: &str = "holdfast_backup_interval_seconds";

/// Files of others, and one that was renamed.
const FOREIGN: [&str; 3] = [
    "other-node-1-20200101T000000Z.backup",
    "test-node-1-20200101T000000Z.kept.backup",
    "test-node-11-20200101T000000Z.backup",
];

fn metric(node: &Node, name: &str) -> f64 {
    eventually(name, || {
        let page = send(&node.http, "GET", "/metrics", &[], "").body;
        let value = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok());
        value.ok_or("it is missing".to_owned())
    })
}

/// Waits until a metric is above a value, and returns it.
fn above(node: &Node, name: &str, value: f64) -> f64 {
    eventually(name, || {
        Some(metric(node, name)).filter(|found| *found > value).ok_or(format!("at most {value}"))
    })
}

/// The names in the directory, without [`FOREIGN`] and the files of rows.
fn own(directory: &Path) -> Vec<String> {
    let names = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().file_name());
    let mut names: Vec<String> = names.map(|name| name.into_string().unwrap()).collect();
    names.retain(|name| !FOREIGN.contains(&name.as_str()) && !name.ends_with(".rows"));
    names.sort();
    names
}

#[test]
fn a_node_keeps_its_newest_backups_through_failures_and_restarts() {
    let folder = tempfile::tempdir().unwrap();
    let directory = folder.path().join("backups");
    let site = Site::new(folder.path(), &format!("backup = {{ dir = {directory:?}, keep = 2 }}\n"));
    let inside = format!("--set=backup.dir={}/backups", site.data.display());
    let refused = site.refused(&[&inside]);
    assert!(refused.stderr.contains("is inside data_dir"), "{}", refused.stderr);

    // A file stands in the place of the directory.
    std::fs::write(&directory, "").unwrap();
    let node = site.start(&["--bootstrap", "--set=backup.every_ms=1000"]);
    above(&node, FAILURES, 0.0);
    assert_eq!((metric(&node, NEWEST), metric(&node, INTERVAL)), (0.0, 1.0));
    let prepared = folder.path().join("prepared");
    std::fs::create_dir(&prepared).unwrap();
    let left = ["test-node-1-20200101T000000Z.backup", "test-node-1-unfinished.partial"];
    for name in FOREIGN.iter().chain(&left) {
        std::fs::write(prepared.join(name), "").unwrap();
    }
    eventually("the directory is in place", || {
        std::fs::remove_file(&directory).ok();
        std::fs::rename(&prepared, &directory).map_err(|error| error.to_string())
    });
    let first = above(&node, NEWEST, 0.0);
    let second = above(&node, NEWEST, first);
    node.stop();

    let node = site.start(&[]);
    let newest = above(&node, NEWEST, 0.0);
    assert!(newest >= second, "{newest} {second}");
    assert_eq!(metric(&node, INTERVAL), 3_600.0);
    let mut names = own(&directory);
    assert!(names.len() == 2 && names.iter().all(|name| !left.contains(&name.as_str())), "{names:?}");
    assert!(FOREIGN.iter().all(|name| directory.join(name).exists()));
    let file = directory.join(&names[1]);
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let found = Answer::of(program().args(["--json", "snapshot", "status"]).arg(&file).output().unwrap());
    assert_eq!((found.document()["taken_at_ms"].as_f64().unwrap() / 1_000.0).floor(), newest);

    // A backup by command counts too, also after a restart. Meanwhile the schedule has had time for an extra one.
    let by_hand = folder.path().join("ledger.backup");
    let sent = eventually("a later backup is sent", || {
        std::fs::remove_file(&by_hand).ok();
        node.ask(&["snapshot", "save", by_hand.to_str().unwrap()]);
        Some(metric(&node, NEWEST)).filter(|sent| *sent > newest + 1.0).ok_or("none".to_owned())
    });
    node.stop();
    let before_stop = std::mem::take(&mut names);
    names = own(&directory);
    assert!(names.len() == 2 && names[1] > before_stop[1] && before_stop.contains(&names[0]), "{names:?}");
    let node = site.start(&["--set=backup.dir="]);
    assert!(above(&node, NEWEST, 0.0) >= sent);
    assert_eq!(metric(&node, INTERVAL), 0.0);
    node.stop();

    // The log may now grow to 1 TiB before a snapshot. A backup leaves that room, and the old ones stay.
    let node = site.start(&["--set=backup.every_ms=1000", "--set=snapshot.log_bytes=1099511627776"]);
    if metric(&node, "holdfast_disk_free_bytes") < 1e12 {
        above(&node, FAILURES, 0.0);
        let (_, log) = node.stop();
        assert!(log.contains("would be free on its disk"), "{log}");
        // The stop may have cut the next attempt short.
        assert_eq!(own(&directory)[..2], names);
    }
}
