//! `holdfast serve` as a process: when it refuses to start, and what stops it.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use holdfast_client::{Client, Request, ReservationId};
use holdfast_node::failpoints;
use holdfast_node::storage::RealDisk;
use holdfast_node::storage::log::{EntryKind, Log, LogConfig, LogEntry};

use crate::common::node::{Node, Site, refused, terminated_at_its_start};
use crate::common::{Answer, program, program_at};

const PLAN: &str = "
schema: admissionBudget.v1
routes:
  - name: chat.generate
limits:
  month-tokens:
    scope: tenant
    unit: tokens
    period: { limit: 1000000, every: month }
";

/// Every path under a directory with its contents. The lock file's contents are left out, since they only name its last
/// holder.
fn contents(dir: &Path) -> BTreeMap<PathBuf, Option<Vec<u8>>> {
    let mut found = BTreeMap::new();
    let mut todo = vec![dir.to_owned()];
    while let Some(dir) = todo.pop() {
        for entry in std::fs::read_dir(&dir).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                todo.push(path.clone());
                found.insert(path, None);
            } else {
                let bytes = if path.ends_with("lock") { Vec::new() } else { std::fs::read(&path).unwrap() };
                found.insert(path, Some(bytes));
            }
        }
    }
    found
}

/// Asserts that the refusal is one message on standard error with these words, without a backtrace.
fn assert_refused(answer: &Answer, words: &[&str]) {
    assert_ended(answer, 1, words);
}

/// The same for another exit code.
fn assert_ended(answer: &Answer, expected: i32, words: &[&str]) {
    let Answer { code, stdout, stderr } = answer;
    assert_eq!((*code, stdout.as_str()), (expected, ""), "{stderr}");
    assert!(!stderr.contains("panicked") && !stderr.contains("backtrace"), "{stderr}");
    let last = stderr.rsplit_once("holdfast: ").unwrap_or_else(|| panic!("no message: {stderr}")).1;
    for word in words {
        assert!(last.contains(word), "{word:?} is missing: {last}");
    }
}

/// Founds a node, makes a reservation and a snapshot, and stops the node. Returns the reservation's id.
fn founded(folder: &Path) -> (Site, String) {
    let site = Site::new(folder, "");
    let node = site.start(&["--bootstrap"]);
    node.publish(folder, PLAN);
    let held = node.ask(&["reserve", "acme", "--amount", "tokens=7", "--route", "chat.generate"]).document();
    let (status, said) = node.stop();
    assert!(status.success(), "{said}");
    (site, held["id"].as_str().unwrap().to_owned())
}

/// Asserts that `serve` refuses a founded directory that was changed by `tamper`, and leaves its files unchanged.
fn refused_on(tamper: impl FnOnce(&Path), args: &[&str], words: &[&str]) {
    let folder = tempfile::tempdir().unwrap();
    let (site, _) = founded(folder.path());
    tamper(&site.data);
    let before = contents(&site.data);
    assert_refused(&site.refused(args), words);
    assert!(before == contents(&site.data), "{words:?}: something was changed");
}

#[test]
fn the_directory_of_another_node_or_cluster_is_refused() {
    let data = "data directory ";
    refused_on(|_| (), &["--set", "node_id=2"], &[data, "belongs to node 1", "configured as node 2"]);
    refused_on(|_| (), &["--set", "cluster_id=prod"], &[data, "belongs to cluster \"test\"", "\"prod\""]);
    // Neither --bootstrap nor --join takes over the directory.
    refused_on(|_| (), &["--set", "node_id=2", "--bootstrap"], &["belongs to node 1"]);
    refused_on(|_| (), &["--set", "node_id=2", "--join"], &["belongs to node 1"]);
}

#[test]
fn a_directory_of_a_newer_format_is_refused_by_name() {
    let identity = |data: &Path| {
        let body = "holdfast identity 2\nsomething new\n";
        let text = format!("{body}crc32c {:08x}\n", crc32c::crc32c(body.as_bytes()));
        std::fs::write(data.join("identity"), text).unwrap();
    };
    refused_on(identity, &[], &["data directory ", "identity has format version 2", "up to version 1"]);
    let log = |data: &Path| {
        let path = data.join("log").join("00000000000000000001.seg");
        let mut bytes = std::fs::read(&path).unwrap();
        let end = 40 + u32::from_le_bytes(bytes[8..12].try_into().unwrap()) as usize;
        bytes[4] = 2;
        let sum = crc32c::crc32c_append(crc32c::crc32c(&bytes[..12]), &bytes[16..end]);
        bytes[12..16].copy_from_slice(&sum.to_le_bytes());
        std::fs::write(path, bytes).unwrap();
    };
    let words = ["data directory ", "00000000000000000001.seg", "log format version 2", "up to version 1"];
    refused_on(log, &[], &words);
    let snapshot = |data: &Path| {
        let mut header = b"HSNP\x02\0\0\0\x04\0\0\0\0\0\0\0new!".to_vec();
        let sum = crc32c::crc32c_append(crc32c::crc32c(&header[..12]), &header[16..]);
        header[12..16].copy_from_slice(&sum.to_le_bytes());
        let name = format!("{:020}-{:020}.snap", 900, 9);
        std::fs::write(data.join("snapshots").join(name), header).unwrap();
    };
    let words = ["data directory ", "00000000000000000009.snap", "snapshot format version 2"];
    refused_on(snapshot, &[], &words);
}

#[test]
fn a_directory_that_is_nobodys_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let site = Site::new(folder.path(), "");
    std::fs::create_dir(&site.data).unwrap();
    std::fs::write(site.data.join("photos"), "not ours").unwrap();
    std::fs::write(site.data.join("lock"), "").unwrap();
    let before = contents(&site.data);
    for args in [&["--bootstrap"][..], &["--join"], &[]] {
        assert_refused(&site.refused(args), &["data directory", "no identity file", "photos"]);
    }
    std::fs::remove_file(site.data.join("photos")).unwrap();
    assert_refused(&site.refused(&[]), &["data directory", "--bootstrap", "--join"]);
    std::fs::write(site.data.join("photos"), "not ours").unwrap();
    assert!(before == contents(&site.data));
}

#[test]
fn without_a_plan_the_program_advises_to_publish_one() {
    let folder = tempfile::tempdir().unwrap();
    let node = Site::new(folder.path(), "").start(&["--bootstrap"]);
    for args in [&["plan", "get"][..], &["reserve", "acme", "--route", "chat.generate"]] {
        let refused = node.ask(args);
        assert!(refused.stderr.contains("`holdfast plan apply FILE`"), "{args:?}: {}", refused.stderr);
    }
}

#[test]
fn a_port_in_use_is_refused_before_the_directory_is_touched() {
    let folder = tempfile::tempdir().unwrap();
    let site = Site::new(folder.path(), "");
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();
    for key in ["client.listen", "peer.listen", "http.listen"] {
        let set = format!("{key}={address}");
        let words = [&format!("{key}: cannot listen on {address}"), "in use by another process"];
        assert_refused(&site.refused(&["--bootstrap", "--set", &set]), &words);
    }
    assert!(!site.data.exists());
}

#[test]
fn a_wrong_configuration_and_a_disk_without_room_have_exit_codes_of_their_own() {
    let folder = tempfile::tempdir().unwrap();
    let site = Site::new(folder.path(), "");
    assert_ended(&site.refused(&["--set", "node_id=0"]), 6, &["1 problem", "node_id"]);
    let much = format!("storage.free_bytes_min={}", 1_u64 << 50);
    let words = ["cannot start", "storage.free_bytes_min", &site.data.display().to_string(), " free"];
    assert_ended(&site.refused(&["--bootstrap", "--set", &much]), 8, &words);
    site.start(&["--bootstrap"]).stop();
}

#[test]
fn a_directory_in_use_a_file_and_one_without_permission_are_refused() {
    let folder = tempfile::tempdir().unwrap();
    let (site, held) = founded(folder.path());
    let node = site.start(&[]);
    assert_refused(&site.refused(&[]), &["data directory", "in use by process ", "two nodes cannot share"]);
    assert_eq!(node.ask(&["get", &held]).document()["state"], "RESERVED");
    node.stop();

    let file = folder.path().join("file");
    std::fs::write(&file, "not ours").unwrap();
    let set = format!("data_dir={}", file.display());
    assert_refused(
        &site.refused(&["--bootstrap", "--set", &set]),
        &["data directory", &file.display().to_string()],
    );
    assert_eq!(std::fs::read(&file).unwrap(), b"not ours");

    // Root may read everything, so the test runs the program as another user, who needs access to it and to the folder.
    let before = contents(&site.data);
    let mut command = program();
    if std::fs::metadata(folder.path()).unwrap().uid() == 0 {
        let reachable = folder.path().join("holdfast");
        if std::fs::hard_link(env!("CARGO_BIN_EXE_holdfast"), &reachable).is_err() {
            std::fs::copy(env!("CARGO_BIN_EXE_holdfast"), &reachable).unwrap();
        }
        std::fs::set_permissions(folder.path(), PermissionsExt::from_mode(0o755)).unwrap();
        command = program_at(&reachable);
        command.uid(65_534).gid(65_534).current_dir("/");
    }
    std::fs::set_permissions(&site.data, PermissionsExt::from_mode(0o555)).unwrap();
    for name in ["lock", "identity"] {
        std::fs::set_permissions(site.data.join(name), PermissionsExt::from_mode(0o444)).unwrap();
    }
    command.args(site.args(&[]));
    let answer = refused(command);
    std::fs::set_permissions(&site.data, PermissionsExt::from_mode(0o755)).unwrap();
    assert_refused(&answer, &["data directory", &site.data.display().to_string(), "ermission denied"]);
    assert!(before == contents(&site.data));
}

/// Reserves until a call fails. Returns the acknowledged ids.
fn reserve_until_it_fails(node: &Node) -> Vec<ReservationId> {
    node.with_client(async |client: Client| {
        let client = client.with_deadline(Duration::from_secs(3));
        let mut acknowledged = Vec::new();
        loop {
            match client.reserve(Request::new("acme", "chat.generate").tokens(1)).await {
                Ok(reservation) => acknowledged.push(reservation.detach().id),
                Err(_) => return acknowledged,
            }
        }
    })
}

#[test]
#[ignore = "slow"]
fn a_full_disk_ends_the_process_and_nothing_acknowledged_is_lost() {
    let folder = tempfile::tempdir().unwrap();
    // Without the history index, whose failures do not stop a node.
    let site = Site::new(folder.path(), "history = { enabled = false }\n");
    // A limit on the file size fails a write as a full disk does. The signal is ignored, so that the write returns an error.
    let mut command = Command::new("sh");
    command.args(["-c", "trap '' XFSZ; ulimit -f 16; exec \"$@\"", "sh", env!("CARGO_BIN_EXE_holdfast")]);
    command.args(site.args(&["--bootstrap"]));
    let node = Node::start(command);
    node.publish(folder.path(), PLAN);
    let acknowledged = reserve_until_it_fails(&node);
    assert!(!acknowledged.is_empty());
    let answer = node.ended();
    let segment = site.data.join("log").join("00000000000000000001.seg");
    let (segment, data) = (segment.display().to_string(), site.data.display().to_string());
    let words = ["stopped: ", &segment, "File too large", &data, " free", "start the node again"];
    assert_ended(&answer, 8, &words);

    let node = site.start(&[]);
    for id in &acknowledged {
        assert_eq!(node.ask(&["get", &id.to_string()]).document()["state"], "RESERVED");
    }
    let (status, said) = node.stop();
    assert!(status.success(), "{said}");
}

/// The process aborts when it has applied an entry, before the caller gets the answer.
#[test]
fn a_process_that_crashes_at_a_failpoint_loses_nothing_acknowledged() {
    if !failpoints::EXIST {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let (site, held) = founded(folder.path());
    let with_orders = |orders: &str| {
        let mut command = program();
        command.args(site.args(&[])).env(failpoints::VARIABLE, orders);
        command
    };
    assert_refused(&refused(with_orders("nowhere=crash")), &[failpoints::VARIABLE, "\"nowhere\""]);

    // More than the entries that the node applies again when it starts.
    let node = Node::start(with_orders("applied=crash@60"));
    let acknowledged = reserve_until_it_fails(&node);
    let (status, said) = node.wait();
    assert!(!status.success() && said.contains("crash at the point applied"), "{status}: {said}");

    let node = site.start(&[]);
    for id in [held, acknowledged.last().unwrap().to_string()] {
        assert_eq!(node.ask(&["get", &id]).document()["id"], id.as_str());
    }
    let (status, said) = node.stop();
    assert!(status.success(), "{said}");
}

/// Its port for probes may already say that it is ready.
#[test]
fn a_signal_during_the_start_is_a_clean_stop() {
    if !failpoints::EXIST {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let mut command = program();
    command.args(Site::new(folder.path(), "").args(&["--bootstrap"]));
    command.env(failpoints::VARIABLE, "start_restored=wait:300");
    let (status, said) = terminated_at_its_start(command);
    assert!(
        status.success() && said.contains("asked to stop") && said.contains(" stopped"),
        "{status}: {said}"
    );
}

#[test]
fn an_entry_that_cannot_be_applied_ends_the_process_with_its_raft() {
    let folder = tempfile::tempdir().unwrap();
    let (site, _) = founded(folder.path());
    // An entry as a newer version might write it: undamaged, but unknown to this version.
    let (log, mut worker) =
        Log::open(Arc::new(RealDisk::new(&site.data).unwrap()), LogConfig::default()).unwrap();
    let mut position = log.bounds().unwrap().last.unwrap();
    position.index += 1;
    let payload = bytes::Bytes::from_static(b"\xff\xff\xff");
    log.append(vec![LogEntry { position, kind: EntryKind::Normal, payload }], None).unwrap();
    worker.close().unwrap();
    drop((worker, log));

    let mut command = program();
    command.args(site.args(&[]));
    let answer = refused(command);
    let entry = format!("log entry {} cannot be applied", position.index);
    assert_refused(&answer, &[&entry, "start a program at least as new"]);
}

#[test]
#[cfg(target_os = "linux")]
fn a_node_has_the_thread_that_returns_free_memory() {
    let folder = tempfile::tempdir().unwrap();
    let node = Site::new(folder.path(), "").start(&["--bootstrap"]);
    crate::common::node::eventually("the thread has its name", || {
        let threads = node.threads();
        threads.iter().any(|name| name == "free-memory").then_some(()).ok_or(format!("{threads:?}"))
    });
}

#[test]
fn an_audit_may_take_longer_than_the_deadline_of_other_calls() {
    let folder = tempfile::tempdir().unwrap();
    let node = Site::new(folder.path(), "").start(&["--bootstrap"]);
    let mut audited = node.with_client(async |client| {
        let members = client.members().await.unwrap().members;
        client.with_patience(Duration::ZERO).audit_members(members, |_, error| error.to_string()).await
    });
    assert!(audited.remove(0).answer.unwrap().ok);
}
