//! First start, upgrade and full disks.

use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write, copy, repeat};
use std::net::TcpStream;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use holdfast_ledger::rules::RULES_VERSION_MAX;
use serde_json::Value;

use crate::common::http::send;
use crate::common::node::eventually;
use crate::operate::machine::Machine;
use crate::operate::page;

/// The sections of the page that these tests run.
pub const SECTIONS: &[&str] = &["Upgrade", "Full disk"];

/// The first start of a node. The install page does the same over ssh, which scripts/platforms/systemd/cluster.py runs.
const BOOTSTRAP: [&str; 5] = [
    "holdfast serve --check --config /etc/holdfast/holdfast.toml",
    "sudo systemctl set-environment HOLDFAST_BOOTSTRAP=1",
    "sudo systemctl enable --now holdfast",
    "sudo systemctl unset-environment HOLDFAST_BOOTSTRAP",
    "export HOLDFAST_ENDPOINTS=10.0.0.1:7401,10.0.0.2:7401,10.0.0.3:7401",
];

/// What follows on one machine when all nodes run.
const PLAN_AND_GATEWAY: [&str; 3] = [
    "holdfast status",
    "holdfast plan apply scripts/plans/three-level.yaml",
    "sudo systemctl enable --now holdfast-gateway",
];

const MIB: u64 = 1 << 20;

/// `storage.free_bytes_min` of the tests' nodes.
const FREE_MIN: u64 = 32 * MIB;

#[test]
#[ignore = "slow"]
fn a_cluster_is_started_and_upgraded_and_a_full_disk_is_mended() {
    let folder = tempfile::tempdir().unwrap();
    let disk = SmallDisk::mount(&folder.path().join("1/var/lib"));
    // Addresses of this test alone, so that the page's ports are free.
    let process = std::process::id();
    let network = format!("127.{}.{}.", 1 + process / 250 % 250, process % 250);
    let mut machines = [1, 2, 3].map(|number| machine(folder.path(), number, &network));
    for machine in &mut machines {
        machine.built = Some(RULES_VERSION_MAX - 1);
    }

    first_start(&mut machines);
    let reserve = "holdfast reserve acme --user ada --amount tokens=7 --route chat.generate --json";
    let held: Value = serde_json::from_str(&machines[0].run(reserve).unwrap()).unwrap();
    let held = held["id"].as_str().unwrap();
    machines[0].run(&format!("holdfast start {held} --operation op")).unwrap();

    a_second_signal(&mut machines[2]);
    still_runs(&mut machines, held);
    upgrade(&mut machines, held);
    full_disk(&mut machines, held, disk.as_ref());
}

/// A machine with the configuration of the install page, but with open access and without TLS.
fn machine(folder: &Path, number: usize, network: &str) -> Machine {
    let machine = Machine::new(folder.join(number.to_string()), network.to_owned());
    let is_kept = |line: &&str| !line.starts_with("tls.") && !line.starts_with("access.");
    let own = |line: &str| line.replace('N', &number.to_string()) + "\n";
    let node: String = page::configuration("First start").lines().filter(is_kept).map(own).collect();
    let sizes = format!(
        "storage.segment_bytes = {MIB}\nstorage.free_bytes_min = {FREE_MIN}\nsnapshot.log_bytes = {}\n",
        32 * MIB
    );
    let gateway = "listen = \"10.0.0.1:8080\"\nendpoints = [\"10.0.0.1:7401\"]\nupstream.url = \"http://10.0.0.1:9000\"\nrequests.not_ready_ms = 0\n";
    for (name, text) in [("holdfast", node + &sizes), ("gateway", gateway.to_owned())] {
        let path = machine.root.join("etc/holdfast").join(name).with_extension("toml");
        std::fs::write(path, machine.here(&text)).unwrap();
    }
    machine
}

/// Runs commands of the page. Repeats those that ask the cluster until they succeed, since its members may just have started.
fn run(machine: &mut Machine, commands: &[String]) {
    for command in commands {
        if command.starts_with("holdfast") {
            eventually(command, || machine.run(command));
        } else {
            machine.run(command).unwrap();
        }
    }
}

fn first_start(machines: &mut [Machine]) {
    let install = page::commands("Without the package");
    for machine in machines.iter_mut() {
        run(machine, &install);
        run(machine, &BOOTSTRAP.map(str::to_owned));
    }
    run(&mut machines[0], &PLAN_AND_GATEWAY.map(str::to_owned));
}

/// A node with a client that hangs needs some seconds to stop in order.
fn a_second_signal(machine: &mut Machine) {
    let mut client = TcpStream::connect(machine.here("10.0.0.3:7401")).unwrap();
    client.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").unwrap();
    client.read_exact(&mut [0; 9]).unwrap();
    machine.stop_at_once("holdfast");
    machine.run("sudo systemctl start holdfast").unwrap();
}

/// Waits until all members have the whole log. The reservation must be as it was.
fn still_runs(machines: &mut [Machine], held: &str) {
    let document = |machine: &mut Machine, command: &str| -> Result<Value, String> {
        Ok(serde_json::from_str(&machine.run(command)?).unwrap())
    };
    eventually("all nodes have the whole log", || {
        let status = document(&mut machines[0], "holdfast status --json")?;
        let members = status["members"].as_array().unwrap();
        let is_whole = members.len() == machines.len() && members.iter().all(|member| member["lag"] == 0);
        if is_whole { Ok(()) } else { Err(status.to_string()) }
    });
    let get = format!("holdfast get {held} --json");
    let receipt = eventually("the reservation is found", || document(&mut machines[0], &get));
    assert_eq!(receipt["state"], "STARTED", "{receipt}");
}

fn upgrade(machines: &mut [Machine], held: &str) {
    let commands = page::commands("Upgrade");
    let gateway = commands.iter().position(|command| command.contains("holdfast-gateway")).unwrap();
    let (on_each, at_last) = commands.split_at(gateway);
    // To the new release, one member back to the earlier one, and to the new one again.
    for (number, release) in [(0, None), (1, None), (2, None), (1, Some(RULES_VERSION_MAX - 1)), (1, None)] {
        machines[number].built = release;
        run(&mut machines[number], on_each);
        still_runs(machines, held);
        if release.is_some() {
            let refused = machines[0].run("holdfast upgrade finish").unwrap_err();
            assert!(refused.contains("node 2"), "{refused}");
        }
    }
    run(&mut machines[0], at_last);
    // A member that does not lead may answer, and applies the change a little later.
    eventually("the newest rules are active", || {
        let status = machines[0].run("holdfast upgrade status --json")?;
        let status: Value = serde_json::from_str(&status).unwrap();
        if status["rules_version"] == RULES_VERSION_MAX { Ok(()) } else { Err(status.to_string()) }
    });
}

fn full_disk(machines: &mut [Machine], held: &str, disk: Option<&SmallDisk>) {
    let configuration = machines[0].root.join("etc/holdfast/holdfast.toml");
    let text = std::fs::read_to_string(&configuration).unwrap();
    if let Some(disk) = disk {
        eprintln!("the disk of node 1 is a small tmpfs, which the test fills");
        disk.fill("some", 80);
        let address = machines[0].here("10.0.0.1:7441");
        eventually("the node warns", || {
            let reply = send(&address, "GET", "/readyz", &[], "");
            if reply.status == 200 && reply.body.contains("nearly full") { Ok(()) } else { Err(reply.body) }
        });
        disk.fill("more", 30);
        machines[0].gives_up("holdfast", 8);
    } else {
        eprintln!("this user cannot mount a tmpfs, so node 1 demands more room than its disk has");
        let much = text.replace(&format!("min = {FREE_MIN}"), &format!("min = {}", 1_u64 << 50));
        std::fs::write(&configuration, much).unwrap();
        let refused = machines[0].run("sudo systemctl restart holdfast").unwrap_err();
        assert!(refused.ends_with("exit status: 8"), "{refused}");
    }
    let get = format!("holdfast get {held}");
    eventually("the others serve", || machines[1].run(&get));

    let commands = page::commands("Full disk");
    let start = commands.iter().position(|command| command.contains("systemctl start")).unwrap();
    let (look, go_on) = commands.split_at(start);
    let seen: String = look.iter().map(|command| machines[0].run(command).unwrap()).collect();
    let named = format!("The disk of {} has ", machines[0].here("/var/lib/holdfast"));
    assert!(seen.contains(&named), "{seen}");
    std::fs::write(&configuration, text).unwrap();
    if let Some(disk) = disk {
        disk.make_room();
    }
    run(&mut machines[0], go_on);
    still_runs(machines, held);
}

/// A disk of 128 MiB, which a test can fill. Only one process has it mounted, in a mount namespace of its own. That process ends when
/// this is dropped or the test's process ends, and nothing of the mount stays.
struct SmallDisk {
    /// Where all processes find the disk: a link into the namespace.
    at: PathBuf,
    holder: Child,
}

/// Mounts the disk at `$0`, says so, and waits until standard input closes.
const HOLD: &str = r#"mount -t tmpfs -o size=128m holdfast "$0" && echo mounted && exec cat"#;

impl SmallDisk {
    /// Mounts it, if this user may.
    fn mount(at: &Path) -> Option<SmallDisk> {
        let mount_point = at.with_extension("disk");
        std::fs::create_dir_all(&mount_point).unwrap();
        let mut command = Command::new("unshare");
        command
            .args(["--mount", "sh", "-c", HOLD])
            .arg(&mount_point)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut holder = command.stderr(Stdio::null()).spawn().ok()?;
        let mut said = String::new();
        BufReader::new(holder.stdout.take().unwrap()).read_line(&mut said).unwrap();
        if said.is_empty() {
            holder.wait().unwrap();
            return None;
        }
        let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap();
        assert!(
            !mounts.contains(&mount_point.display().to_string()),
            "the machine itself has the mount: {mounts}"
        );
        symlink(format!("/proc/{}/root{}", holder.id(), mount_point.display()), at).unwrap();
        Some(SmallDisk { at: at.to_owned(), holder })
    }

    /// Writes a file with so many MiB.
    fn fill(&self, name: &str, mib: u64) {
        let mut file = File::create(self.at.join(name)).unwrap();
        copy(&mut repeat(0).take(mib * MIB), &mut file).unwrap();
    }

    fn make_room(&self) {
        for name in ["some", "more"] {
            std::fs::remove_file(self.at.join(name)).unwrap();
        }
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        self.holder.kill().ok();
        self.holder.wait().ok();
    }
}

#[test]
fn systemd_finds_no_fault_in_the_units() {
    let folder = tempfile::tempdir().unwrap();
    let units = ["holdfast.service", "holdfast-gateway.service"].map(|name| {
        let unit = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts/systemd").join(name);
        // It looks for the program, too.
        let text = std::fs::read_to_string(unit).unwrap();
        let text = text.replace("/usr/bin/holdfast", env!("CARGO_BIN_EXE_holdfast"));
        let copy = folder.path().join(name);
        std::fs::write(&copy, text).unwrap();
        copy
    });
    let Ok(output) = Command::new("systemd-analyze").args(["verify", "--man=no"]).args(&units).output()
    else {
        eprintln!("this machine has no systemd-analyze, so the units are not verified");
        return;
    };
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(!said.contains("holdfast"), "{said}");
}
