//! Follows docs/start/grow.md from a used `holdfast up` to three nodes and two gateways, and then kills the first node.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use holdfast_stand_in::StandIn;
use serde_json::{Value, json};

use crate::common::Answer;
use crate::common::node::{Node, eventually, refused};
use crate::operate::machine::Machine;
use crate::operate::page;

/// `ssh`, as far as the page needs it. The root of each server is a folder with its address as the name.
const REMOTE: &str = r#"ssh() { (cd "${1#root@}" && "${@:2:$#-2}" ".${!#}" --no-same-owner); }"#;

/// The admin's own machine.
struct Desk {
    folder: PathBuf,
    /// Replaces `10.0.0.` in the page's addresses.
    network: String,
    /// The URL of the mock provider.
    provider: String,
}

impl Desk {
    /// A shell without the variables of the tests' environment, which may name real providers.
    fn shell(&self, script: &str) -> Command {
        let programs = Path::new(env!("CARGO_BIN_EXE_holdfast")).parent().unwrap();
        let path = format!("{}:{}", programs.display(), std::env::var("PATH").unwrap());
        let mut bash = Command::new("bash");
        bash.env_clear().env("PATH", path).env("HOME", &self.folder).env("HOLDFAST_DEADLINE", "30s");
        bash.args(["-e", "-o", "pipefail", "-c"]).arg(script.replace("10.0.0.", &self.network));
        bash.current_dir(&self.folder).stdin(Stdio::null());
        bash
    }

    /// Repeats a script until it succeeds, since a server may just have started or died. Returns its output.
    fn run(&self, script: &str) -> String {
        eventually(script, || {
            let answer = Answer::of(self.shell(script).output().unwrap());
            if answer.code == 0 { Ok(answer.stdout) } else { Err(answer.stderr) }
        })
    }

    fn up(&self) -> Command {
        let mut up = self.shell(
            "exec holdfast up --stop-with-stdin --listen 10.0.0.9:8080 --dir 10.0.0.1/var/lib/holdfast-up",
        );
        up.env("OPENAI_API_KEY", "sk-old").env("OPENAI_BASE_URL", &self.provider);
        up.envs(["CLIENT", "PEER", "HTTP"].map(|port| (format!("HOLDFAST_{port}_LISTEN"), "127.0.0.1:0")));
        up
    }

    /// A server with the package. Its key for the provider is new, so only the secret of `up` can keep ids valid.
    fn server(&self, number: u8) -> Machine {
        let root = self.folder.join(format!("{}{number}", self.network));
        std::fs::create_dir_all(root.join("var/backups")).unwrap();
        let mut server = Machine::new(root, self.network.clone());
        follow(&mut server, "Without the package");
        server.run("systemctl set-environment OPENAI_API_KEY=sk-new").unwrap();
        server
    }

    fn prepare(&self, servers: &[Machine]) {
        for (name, rest) in
            ["node.toml", "gateway.toml"].into_iter().zip(page::GROW.split("```toml\n").skip(1))
        {
            let text = rest.split_once("```").unwrap().0.replace("https://api.openai.com", &self.provider);
            assert!(!text.contains("https://"), "the test would reach a real provider: {text}");
            std::fs::write(self.folder.join(name), text).unwrap();
        }
        self.run(&format!("{REMOTE}\n{}", page::commands("Prepare the files").join("\n")));
        for (name, count) in [("holdfast.toml", 3), ("gateway.toml", 2)] {
            for server in &servers[..count] {
                let path = server.root.join("etc/holdfast").join(name);
                std::fs::write(&path, server.here(&std::fs::read_to_string(&path).unwrap())).unwrap();
            }
        }
    }
}

/// Runs a section's commands on a server, where all files belong to the tests' user.
fn follow(server: &mut Machine, section: &str) {
    for command in page::commands(section).iter().filter(|command| !command.starts_with("sudo chown ")) {
        server.run(&command.replace(" -o holdfast", "")).unwrap();
    }
}

#[test]
fn one_server_grows_into_a_cluster_that_survives_its_first_node() {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let stand_in = runtime.block_on(StandIn::bind("127.0.0.1:0")).unwrap();
    let provider = format!("http://{}", stand_in.address());
    runtime.spawn(stand_in.run(std::future::pending()));
    // Addresses of this test alone, so that the page's ports are free.
    let (folder, process) = (tempfile::tempdir().unwrap(), std::process::id());
    let network = format!("127.{}.{}.23", 1 + process / 250 % 250, process % 250);
    let desk = Desk { folder: folder.path().to_owned(), network, provider };
    let mut servers = [1, 2, 3].map(|number| desk.server(number));

    let up = Node::spawn(desk.up());
    let key = desk.run("holdfast key create laptop --tenant web --user ada");
    desk.prepare(&servers);
    let curl = format!("curl -sS --fail -m 30 --cacert ca.pem -H 'Authorization: Bearer {}'", key.trim());
    let ask =
        |words: String| -> Value { serde_json::from_str(&desk.run(&format!("{curl} {words}"))).unwrap() };
    let respond = |gateway: &str, body: &Value| ask(format!("{gateway}/v1/responses -d '{body}'"));
    let used = |gateway: &str| -> u64 {
        eventually("nothing is held", || {
            let quota = ask(format!("{gateway}/api/quota/web"));
            if quota["held"] == 0 { Ok(quota["used"].as_u64().unwrap()) } else { Err(quota.to_string()) }
        })
    };
    let (old, mut body) = ("http://10.0.0.9:8080", json!({"model": "gpt-5-mini", "input": "Hello"}));
    let stored = respond(old, &body);
    body["previous_response_id"] = stored["id"].clone();
    respond(old, &body);
    let (balance, rows) = (used(old), desk.run("holdfast usage export"));
    assert!(balance > 0 && stored["id"].is_string(), "{balance}: {stored}");
    assert_eq!(rows.matches("\"status\":200").count(), 2, "{rows}");
    let backup = desk.run("cd 10.0.0.1/var/lib/holdfast-up/backups; ls *.backup | head -n 1");

    let (status, log) = up.stop();
    assert!(status.success(), "{log}");
    follow(&mut servers[0], "Switch the first server");
    let gateways = ["https://10.0.0.1:8080", "https://10.0.0.2:8080"];
    assert_eq!(used(gateways[0]), balance, "the downtime ends here");
    for server in &mut servers[1..] {
        follow(server, "Start the new nodes");
    }
    let commands = page::commands("Add the nodes");
    let (export, commands) = commands.split_first().unwrap();
    let as_admin = |command: &str| desk.run(&format!("{export}\n{command}"));
    for command in commands {
        as_admin(command);
    }
    follow(&mut servers[1], "Start the second gateway");
    let again = refused(desk.up());
    assert!(again.code != 0 && again.stderr.contains("is missing"), "{}", again.stderr);

    servers[0].kill("holdfast");
    for gateway in gateways {
        assert_eq!(used(gateway), balance);
        assert_eq!(
            desk.run(&format!("curl -sS --cacert ca.pem -o /dev/null -w '%{{http_code}}' {gateway}/metrics")),
            "401"
        );
    }
    for gateway in gateways {
        assert_eq!(respond(gateway, &body)["status"], "completed");
    }
    assert_eq!(gateways.map(used), [2 * balance; 2]);
    eventually("the record has the old rows and the new rows", || {
        let all = as_admin("holdfast usage export");
        if all.starts_with(&rows) && all.matches("\"status\":200").count() == 4 { Ok(()) } else { Err(all) }
    });
    desk.run(&format!("holdfast snapshot status 10.0.0.1/var/backups/holdfast/{backup}"));
    desk.run("ls 10.0.0.{2,3}/var/backups/holdfast/*.backup");

    desk.run("mv -T 10.0.0.1/var/lib/holdfast 10.0.0.1/var/lib/holdfast-up/node");
    assert!(refused(desk.up()).stderr.contains("cluster of several nodes"));
}
