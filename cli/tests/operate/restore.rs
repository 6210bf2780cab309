//! The closed cluster with TLS of the install page takes backups, loses two of three members, and serves again.

use std::path::{Path, PathBuf};
use std::process::Command;

use holdfast_stand_in::StandIn;
use serde_json::Value;

use crate::common::node::eventually;
use crate::common::{Answer, program};
use crate::operate::machine::Machine;
use crate::operate::page;

/// The sections of the page that this test runs.
pub const SECTIONS: &[&str] = &["Backups by themselves", "The last survivor", "Restore"];

const INSTALL: &str = include_str!("../../../docs/start/install.md");
const CONFIGURATION: &str = "/etc/holdfast/holdfast.toml";
const QUESTION: &str =
    r#"{"model": "large", "max_tokens": 20, "messages": [{"role": "user", "content": "Hello"}]}"#;

/// The block of the install page that has this text.
fn block(with: &str) -> &'static str {
    let found = INSTALL.split("```").skip(1).step_by(2).find(|block| block.contains(with));
    found.unwrap().split_once('\n').unwrap().1
}

/// Runs commands of the page, all as the tests' user. Repeats those that ask the cluster until they succeed.
fn run(machine: &mut Machine, commands: &[impl AsRef<str>]) -> String {
    let mut said = String::new();
    for command in commands.iter().map(AsRef::as_ref) {
        said = if command.starts_with("holdfast") {
            eventually(command, || machine.run(command))
        } else {
            machine.run(&command.replace(" -u holdfast", "").replace(" -o holdfast", "")).unwrap()
        };
    }
    said
}

fn document(machine: &mut Machine, command: &str) -> Value {
    serde_json::from_str(&run(machine, &[format!("{command} --json")])).unwrap()
}

fn change(machine: &Machine, edit: impl FnOnce(String) -> String) {
    let path = machine.here(CONFIGURATION);
    std::fs::write(&path, edit(std::fs::read_to_string(&path).unwrap())).unwrap();
}

/// What is outside of the machines.
struct Site {
    folder: PathBuf,
    network: String,
}

impl Site {
    /// Step 2 of the install page.
    fn make_certificates(&self) {
        let nodes = (1..=3).map(|n| format!("node {n} --address 10.0.0.{n}"));
        let others = ["gateway gw-1 --address 10.0.0.9", "person ada --role admin"].map(str::to_owned);
        for words in ["authority --cluster prod".to_owned()].into_iter().chain(nodes).chain(others) {
            let words = words.replace("10.0.0.", &self.network);
            let mut command = program();
            command.args(["--json", "cert"]).args(words.split(' ')).current_dir(&self.folder);
            Answer::of(command.output().unwrap()).document();
        }
    }

    /// A machine with the program, the files of `holder`, a configuration, and the admin's variables.
    fn machine(&self, name: &str, holder: &str, file: &str, configuration: &str) -> Machine {
        let mut machine = Machine::new(self.folder.join(name), self.network.clone());
        run(&mut machine, &page::commands("Without the package"));
        let etc = machine.root.join("etc/holdfast");
        for name in ["ca.pem", "ca.crl", &format!("{holder}.pem"), &format!("{holder}.key")] {
            std::fs::copy(self.folder.join(name), etc.join(name)).unwrap();
        }
        std::fs::write(etc.join(file), machine.here(configuration)).unwrap();
        let folder = self.folder.display();
        let variables = [
            "export HOLDFAST_ENDPOINTS=10.0.0.1:7401,10.0.0.2:7401,10.0.0.3:7401".to_owned(),
            format!("export HOLDFAST_CACERT={folder}/ca.pem"),
            format!("export HOLDFAST_CERT={folder}/admin-ada.pem"),
        ];
        run(&mut machine, &variables);
        machine
    }

    fn node(&self, name: &str, number: u64) -> Machine {
        let configuration = block("node_id = N").replace('N', &number.to_string());
        self.machine(name, &format!("node-{number}"), "holdfast.toml", &configuration)
    }

    /// Runs the runbook's look at a healthy cluster.
    fn looks_healthy(&self, machine: &mut Machine) {
        let commands = page::commands("What status says");
        let curl = machine.here(commands.iter().find_map(|command| command.strip_prefix("curl ")).unwrap());
        eventually("the node is ready", || {
            let mut command = Command::new("curl");
            command.args(["--noproxy", "*"]).args(curl.split(' ')).current_dir(&self.folder);
            let answer = Answer::of(command.output().unwrap());
            if answer.stdout.starts_with("ok") { Ok(()) } else { Err(answer.stdout + &answer.stderr) }
        });
        assert_eq!(document(machine, "holdfast status")["open"], Value::Array(Vec::new()));
    }

    /// Sends a request through the gateway until it is answered.
    fn ask(&self, key: &str) {
        eventually("the gateway answers", || {
            let mut curl = Command::new("curl");
            curl.args([
                "--silent",
                "--show-error",
                "--fail",
                "--noproxy",
                "*",
                "--cacert",
                "ca.pem",
                "-d",
                QUESTION,
            ]);
            curl.args(["-H", &format!("Authorization: Bearer {key}")]).current_dir(&self.folder);
            let url = format!("https://{}9:8080/v1/chat/completions", self.network);
            let answer = Answer::of(curl.arg(url).output().unwrap());
            if answer.code == 0 { Ok(()) } else { Err(answer.stderr) }
        });
    }
}

/// Waits until the tenant has used more tokens than `before`, and holds none. Returns how many it has used.
fn used_above(machine: &mut Machine, before: u64) -> u64 {
    eventually("the request is booked", || {
        let limit = document(machine, "holdfast quota acme")["limits"][0].clone();
        limit["used"].as_u64().filter(|used| *used > before && limit["held"] == 0).ok_or(limit.to_string())
    })
}

/// Waits for a scheduled backup whose name begins so. Returns its path on the machine.
fn scheduled(machine: &Machine, prefix: &str) -> String {
    eventually(prefix, || {
        let files = std::fs::read_dir(machine.here("/var/backups/holdfast")).unwrap();
        let mut names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
        let name = names.find(|name| name.starts_with(prefix) && name.ends_with(".backup"));
        name.map(|name| format!("/var/backups/holdfast/{name}")).ok_or("there is none".to_owned())
    })
}

/// Three nodes and a gateway, a key, and the runtime of the provider. `tens`: the addresses of one test.
fn install(folder: &tempfile::TempDir, tens: u8) -> (Site, [Machine; 4], String, tokio::runtime::Runtime) {
    // Addresses of this test alone, so that the page's ports are free.
    let process = std::process::id();
    let network = format!("127.{}.{}.{tens}", 1 + process / 250 % 250, process % 250);
    let site = Site { folder: folder.path().to_owned(), network };
    site.make_certificates();
    let [mut first, mut second, mut third] = [1, 2, 3].map(|number| site.node(&number.to_string(), number));
    for machine in [&mut first, &mut second, &mut third] {
        run(machine, &["systemctl set-environment HOLDFAST_BOOTSTRAP=1", "systemctl enable --now holdfast"]);
        run(machine, &["systemctl unset-environment HOLDFAST_BOOTSTRAP"]);
    }
    let plan = folder.path().join("plan.yaml");
    std::fs::write(&plan, block("tokens-month")).unwrap();
    run(&mut first, &[format!("holdfast plan apply {}", plan.display())]);
    site.looks_healthy(&mut first);

    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let stand_in = runtime.block_on(StandIn::bind("127.0.0.1:0")).unwrap();
    let configuration = block("name = \"gw-1\"").replace("127.0.0.1:9000", &stand_in.address().to_string());
    runtime.spawn(stand_in.run(std::future::pending()));
    let mut gateway = site.machine("9", "gateway-gw-1", "gateway.toml", &configuration);
    run(&mut gateway, &["systemctl enable --now holdfast-gateway"]);
    let key = run(&mut first, &["holdfast key create chat-app --tenant acme"]).trim().to_owned();
    (site, [first, second, third, gateway], key, runtime)
}

#[test]
#[ignore = "slow"]
fn backups_under_load_have_the_bill_after_everything_is_lost() {
    let folder = tempfile::tempdir().unwrap();
    let (site, [mut first, second, third, mut gateway], key, _provider) = install(&folder, 22);
    change(&first, |text| text + &first.here(&page::configuration(SECTIONS[0]).replace("3600000", "1000")));
    run(&mut first, &page::commands(SECTIONS[0]));
    site.looks_healthy(&mut first);
    let directory = first.here("/var/backups/holdfast");
    let row_files = || {
        let files = std::fs::read_dir(&directory).unwrap();
        files.filter(|file| file.as_ref().unwrap().path().extension().unwrap() == "rows").count()
    };
    let load = || {
        (0..1_000)
            .take_while(|done| *done < 5 || row_files() < 4)
            .map(|_| site.ask(&key))
            .map(|()| 1)
            .sum::<u64>()
    };
    let mut count = std::thread::scope(|scope| {
        let other = scope.spawn(load);
        load() + other.join().unwrap()
    });
    used_above(&mut first, 0);
    let report =
        |machine: &mut Machine| document(machine, "holdfast usage report --since 1h --where status=200");
    let before = report(&mut first);
    eventually("a backup has the last row", || {
        let found = document(&mut first, "holdfast snapshot status /var/backups/holdfast");
        if found["usage_last_row"].as_u64() >= before["last"].as_u64() {
            Ok(())
        } else {
            Err(found.to_string())
        }
    });

    drop((first, second, third));
    let mut first = site.node("new-1", 1);
    let copy = first.root.join("var/backups");
    std::fs::create_dir_all(&copy).unwrap();
    assert!(Command::new("cp").args(["-r", &directory]).arg(copy).status().unwrap().success());
    let _others = restore(&site, &mut first, &mut gateway, false);
    assert_eq!(report(&mut first)["lines"], before["lines"]);
    site.ask(&key);
    count += 1;
    used_above(&mut first, 0);
    let after = report(&mut first);
    assert_eq!(
        (&after["lines"][0]["requests"], &after["warnings"]),
        (&count.into(), &Value::Null),
        "{after}"
    );
    run(&mut first, &["holdfast usage verify"]);
}

#[test]
#[ignore = "slow"]
fn the_installed_cluster_serves_again_from_its_last_survivor() {
    let folder = tempfile::tempdir().unwrap();
    let (site, [mut first, second, third, mut gateway], key, _provider) = install(&folder, 24);

    // After its restart the node follows, and has to catch up.
    let schedule = page::commands(SECTIONS[0]);
    change(&first, |text| text + &first.here(page::configuration(SECTIONS[0])));
    run(&mut first, &schedule);
    let backup = scheduled(&first, "prod-node-1-");
    assert_eq!(document(&mut first, &format!("holdfast snapshot status {backup}"))["generation"], 1);
    site.ask(&key);
    let used = used_above(&mut first, 0);
    eventually("node 1 has the whole log", || {
        let status = document(&mut first, "holdfast status");
        if status["members"][0]["lag"] == 0 { Ok(()) } else { Err(status.to_string()) }
    });

    drop((second, third));
    let said = run(&mut first, &page::commands(SECTIONS[1]));
    assert!(said.contains("the log of node 1 of cluster \"prod\" up to entry"), "{said}");
    let mut others = restore(&site, &mut first, &mut gateway, true);

    site.looks_healthy(&mut first);
    assert_eq!(used_above(&mut first, 0), used);
    site.ask(&key);
    used_above(&mut first, used);
    let status = document(&mut first, "holdfast status");
    assert_eq!((&status["cluster_id"], status["members"].as_array().unwrap().len()), (&"prod-2".into(), 3));
    run(&mut first, &["holdfast usage verify"]);
    // The schedule goes on, and leaves the files of the old cluster alone.
    scheduled(&first, "prod-2-node-1-");
    assert!(Path::new(&first.here(&backup)).exists());
    only_one_node_restores_once(&mut first, &mut others[0], &backup);
}

/// The section "Restore". Returns the new machines of nodes 2 and 3.
fn restore(site: &Site, first: &mut Machine, gateway: &mut Machine, has_survived: bool) -> [Machine; 2] {
    let commands = page::commands(SECTIONS[2]);
    let at = |text: &str| commands.iter().position(|command| command.contains(text)).unwrap();
    let (fill, join, add, restart) = (at("install"), at("JOIN"), at("member add"), at("holdfast-gateway"));
    if has_survived {
        run(first, &commands[..fill]);
    }

    // Without the second key, the node says what it needs.
    let old_id = "cluster_id = \"prod\"\n";
    let refused =
        first.run(&format!("{} --set cluster_id=prod-2", commands[fill + 1].replace(" -u holdfast", "")));
    assert!(refused.as_ref().unwrap_err().contains("set cluster_in_certificates = \"prod\""), "{refused:?}");

    let mut others = [2, 3].map(|number| site.node(&format!("new-{number}"), number));
    for machine in others.iter().chain([&*first]) {
        change(machine, |text| text.replace(old_id, page::configuration(SECTIONS[2])));
    }
    run(first, &commands[fill..join]);
    for machine in &mut others {
        run(machine, &commands[join..add]);
    }
    run(first, &commands[add..restart]);
    run(gateway, &commands[restart..]);
    others
}

/// A step before each start must never begin the cluster a second time.
fn only_one_node_restores_once(first: &mut Machine, second: &mut Machine, backup: &str) {
    let command = format!("holdfast snapshot restore {backup} --config {CONFIGURATION}");
    let empty = "--set data_dir=/var/lib/empty";
    let why = |machine: &mut Machine, more: &str| {
        let command = command.replace(backup, "no-such-file");
        machine.run(&format!("{command} --if-needed {more}")).unwrap_or_else(|refused| refused)
    };
    for (said, expected) in [
        (why(first, ""), "nothing to restore"),
        (why(second, empty), "nothing to restore: node 1 begins the cluster"),
        (why(first, empty), "nothing to restore: cluster \"prod-2\" runs already"),
        (why(first, "--set data_dir=/var/lib/holdfast.old"), "belongs to cluster \"prod\""),
    ] {
        assert!(said.contains(expected), "{expected}: {said}");
    }
    let refused = first.run(&format!("{command} {empty}")).unwrap_err();
    assert!(refused.contains("Only one node restores"), "{refused}");
    let another = first.run(&format!("{command} --if-needed {empty} --set cluster_id=prod-3")).unwrap();
    assert!(another.contains("begins cluster \"prod-3\""), "{another}");
}
