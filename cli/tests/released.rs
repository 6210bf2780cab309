//! The data and the configuration files of every release still open. A program that follows the last release's manual still works,
//! and so do that release's commands, flags and routes. `scripts/record/data` records the data of a release.

mod company;
mod surface;

use std::path::{Path, PathBuf};
use std::process::Command;

use holdfast_ports::HeldPort;
use serde_json::Value;
use tempfile::TempDir;

use crate::common;
use crate::common::node::{Node, Site, eventually};
use crate::common::{Answer, Dev};

/// The release that had no backups, no shards and no file `witness`, and whose gateways did not send their names.
const FIRST: &str = "0.1";

/// The versions of all releases, oldest first.
fn releases() -> impl Iterator<Item = &'static str> {
    let rows = include_str!("released/commits.txt").lines().filter(|line| !line.starts_with('#'));
    rows.filter_map(|row| row.split_whitespace().next())
}

/// The releases whose data `scripts/record/data` has recorded. [`company`] has that of the others.
fn scripted_releases() -> impl Iterator<Item = &'static str> {
    releases().filter(|release| !company::RELEASES.contains(release))
}

fn recorded(release: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released").join(release)
}

/// A new folder with the data of a release.
pub fn unpacked(release: &str, archive: &str) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    let archive = recorded(release).join(archive);
    let status = Command::new("tar").arg("-xzf").arg(archive).arg("-C").arg(folder.path()).status().unwrap();
    assert!(status.success(), "{release}");
    folder
}

/// Output that the release gave for its data.
pub fn expected(folder: &Path, name: &str) -> Value {
    let text = std::fs::read_to_string(folder.join("expected").join(name).with_extension("json")).unwrap();
    serde_json::from_str(&text).unwrap()
}

/// Whether a document has all that an earlier one had. It may have further fields.
pub fn still_says(now: &Value, earlier: &Value) -> bool {
    match (now, earlier) {
        (Value::Object(now), Value::Object(earlier)) => {
            earlier.iter().all(|(key, earlier)| now.get(key).is_some_and(|now| still_says(now, earlier)))
        }
        (Value::Array(now), Value::Array(earlier)) => {
            now.len() == earlier.len()
                && now.iter().zip(earlier).all(|(now, earlier)| still_says(now, earlier))
        }
        _ => now == earlier,
    }
}

/// The limit whose period never ends.
fn for_life(quota: &Value) -> &Value {
    quota["limits"].as_array().unwrap().iter().find(|limit| limit["id"] == "life-tokens").unwrap()
}

/// Checks what the data of a release and its backup both have. `ask` runs a command against the cluster.
fn has_the_recorded_ledger(release: &str, folder: &Path, ask: impl Fn(&[&str]) -> Answer) {
    let said = |name: &str| expected(folder, name);
    assert_eq!(ask(&["tenant", "list"]).document()["tenants"], said("tenants")["tenants"], "{release}");
    let keys = ask(&["key", "list"]).document();
    assert!(still_says(&keys["keys"], &said("keys")["keys"]), "{release}: {keys}");
    for tenant in ["acme", "beta"] {
        let quota = ask(&["quota", tenant]).document();
        let earlier = said(&format!("quota-{tenant}"));
        assert!(still_says(for_life(&quota), for_life(&earlier)), "{release}: {quota}\n{earlier}");
    }
    if release != FIRST {
        let (shards, earlier) = (ask(&["shard", "list", "--all"]).document(), said("shards"));
        assert!(still_says(&shards, &earlier), "{release}: {shards}\n{earlier}");
    }

    let started = said("started")["id"].as_str().unwrap().to_owned();
    let settle = ["settle", &started, "--operation", "op-2", "--actual", "tokens=100"];
    assert_eq!(ask(&settle).document()["state"], "SETTLED", "{release}");
    let audit = ask(&["audit"]);
    assert_eq!(audit.document()["ok"], true, "{release}: {}", audit.stderr);

    // Rules from before the floor are raised to it. Only an operator raises them further.
    assert_eq!(
        ask(&["upgrade", "status"]).document()["rules_version"],
        holdfast_ledger::rules::RULES_FLOOR,
        "{release}"
    );
}

fn run(args: &[&str]) -> Answer {
    Answer::of(common::program().arg("--json").args(args).output().unwrap())
}

/// The only node of a new cluster that begins with a backup, and its ports.
fn restored(folder: &Path, backup: &str) -> (Node, [(&'static str, HeldPort); 3]) {
    let new = folder.join("new");
    std::fs::create_dir(&new).unwrap();
    let site = Site::new(&new, "");
    let config = new.join("node.toml").display().to_string();
    // A restored node needs fixed ports.
    let ports = ["client", "peer", "http"].map(|name| (name, HeldPort::any().unwrap()));
    let keys = ports.each_ref().map(|(name, port)| format!("--set={name}.listen={}", port.address()));
    let keys = keys.each_ref().map(String::as_str);
    let restored = run(&[&["snapshot", "restore", backup, "--config", &config], &keys[..]].concat());
    assert_eq!(restored.document()["cluster_id"], "test");
    let node = site.start(&keys);
    eventually("the restored node leads", || match node.ask(&["quota", "acme"]) {
        answer if answer.code == 0 => Ok(()),
        answer => Err(answer.stderr),
    });
    (node, ports)
}

/// Packages replace each other by version, and members name it to each other.
#[test]
fn the_version_is_above_that_of_every_release() {
    let parts =
        |version: &str| -> Vec<u32> { version.split('.').map(|part| part.parse().unwrap()).collect() };
    for release in releases() {
        let now = env!("CARGO_PKG_VERSION");
        assert!(parts(now) > parts(release), "raise `version` in Cargo.toml above {release}");
    }
}

#[test]
fn the_data_of_the_last_release_opens_whole() {
    opens_whole(scripted_releases().last().unwrap());
}

#[test]
#[ignore = "slow"]
fn the_data_of_every_earlier_release_opens_whole() {
    let last = scripted_releases().last().unwrap();
    for release in scripted_releases().filter(|release| *release != last) {
        opens_whole(release);
    }
}

fn opens_whole(release: &str) {
    let folder = unpacked(release, "data.tar.gz");
    let data = folder.path().join("data");
    // A node that cannot read its file `witness` only logs this. Node 3 shows that this test would notice.
    if release != FIRST {
        assert!(data.join("node-1/witness").exists(), "{release}");
        std::fs::write(data.join("node-3/witness"), "something else").unwrap();
    }
    let dev = Dev::start_with(&data, &["--plan", recorded("plan.yaml").to_str().unwrap()]);
    let said = |name: &str| expected(folder.path(), name);
    has_the_recorded_ledger(release, folder.path(), |args| dev.ask(args));

    // Only the history index still has this reservation.
    let history = said("history");
    let forgotten = history["entries"][0]["reservation"]["id"].as_str().unwrap();
    assert_eq!(dev.ask(&["get", forgotten]).code, 1);
    let found = dev.ask(&["history", forgotten]).document();
    assert!(still_says(&found["entries"], &history["entries"]), "{release}: {found}\n{history}");

    // This request ran when the gateway was killed. The gateway's journal has it, and its reserved amount is booked as used.
    let held = for_life(&said("quota-delta"))["held"].as_u64().unwrap();
    assert!(held > 0);
    eventually("the journal's operation is ended", || {
        let quota = dev.ask(&["quota", "delta"]).document();
        let limit = for_life(&quota);
        let booked = limit["held"] == 0 && limit["used"] == held;
        if booked { Ok(()) } else { Err(format!("{release}: {limit}")) }
    });
    assert_eq!(dev.ask(&["audit"]).document()["ok"], true, "{release}");

    let upgrade = dev.ask(&["upgrade", "status"]).document();
    let behind = upgrade["rules_version"] != upgrade["newest"];
    assert_eq!(upgrade["can_finish"], behind, "{release}: {upgrade}");
    assert_eq!(dev.ask(&["upgrade", "finish"]).document()["raised"], behind, "{release}");
    assert_eq!(dev.ask(&["upgrade", "finish"]).document()["raised"], false, "{release}");
    let events = dev.ask(&["events"]).stdout;
    assert!(!behind || events.contains("RULES_RAISED"), "{release}: {events}");
    assert_eq!(dev.stop(), Some(0));

    for node in 1..=3 {
        let log = std::fs::read_to_string(data.join(format!("node-{node}.log"))).unwrap();
        assert_eq!(log.contains("is damaged"), release != FIRST && node == 3, "{release}: {log}");
    }
}

#[test]
#[ignore = "slow"]
fn the_backup_of_every_release_begins_a_new_cluster() {
    // Each release's own backup, and one from the directory of a stopped member.
    let own = scripted_releases().filter(|release| *release != FIRST).map(|release| (release, true));
    for (release, is_own) in own.chain(scripted_releases().map(|release| (release, false))) {
        let folder = unpacked(release, "data.tar.gz");
        let backup = folder.path().join("ledger.backup").display().to_string();
        if is_own {
            let found = run(&["snapshot", "status", &backup]).document();
            let mut earlier = expected(folder.path(), "backup");
            earlier["file"] = backup.as_str().into();
            assert!(still_says(&found, &earlier), "{release}: {found}\n{earlier}");
        } else {
            std::fs::remove_file(&backup).ok();
            let member = folder.path().join("data/node-1").display().to_string();
            run(&["snapshot", "save", &backup, "--data-dir", &member]).document();
        }

        let (node, _ports) = restored(folder.path(), &backup);
        has_the_recorded_ledger(release, folder.path(), |args| node.ask(args));
    }
}

/// The program is an example of this package, so `cargo test` builds it.
#[test]
fn a_program_that_follows_the_manual_of_the_last_release_works() {
    let folder = tempfile::tempdir().unwrap();
    let dev = Dev::start(&folder.path().join("data"));
    let program = Path::new(env!("CARGO_BIN_EXE_holdfast")).with_file_name("examples/released-program");
    assert!(program.exists(), "{} is built by `cargo test` without --test", program.display());
    let output = Command::new(program).arg(dev.node(0, "client")).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
#[ignore = "slow"]
fn everything_that_could_be_asked_of_the_last_release_can_still_be_asked() {
    let gone = surface::gone(&serde_json::from_str(include_str!("released/surface.json")).unwrap());
    assert!(gone.is_empty(), "{gone:#?}");
}

#[test]
fn the_configuration_of_every_release_is_understood() {
    for release in releases() {
        let files = std::fs::read_dir(recorded(release)).unwrap().map(|entry| entry.unwrap().path());
        let files: Vec<PathBuf> =
            files.filter(|file| file.extension().is_some_and(|end| end == "toml")).collect();
        assert!(files.len() >= 2, "{release}: {files:?}");
        for file in files {
            let command = if file.ends_with("serve.toml") { "serve" } else { "gateway" };
            let output = common::program().args([command, "--check", "--config"]).arg(file).output().unwrap();
            let answer = Answer::of(output);
            assert_eq!(answer.code, 0, "{release}: {}{}", answer.stdout, answer.stderr);
        }
    }
}

#[test]
#[ignore = "no test: writes the surface.json of a new release to target/tmp"]
fn record_the_surface_of_this_build() {
    let text = serde_json::to_string_pretty(&surface::of_this_build()).unwrap();
    std::fs::write(Path::new(env!("CARGO_TARGET_TMPDIR")).join("surface.json"), text + "\n").unwrap();
}
