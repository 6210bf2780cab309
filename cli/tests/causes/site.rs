//! Nodes and gateways of a closed cluster with TLS, whose logs are files.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use holdfast_ports::HeldPort;
use holdfast_tls::Role;
use holdfast_tls::authority::{Authority, Validity};
use tempfile::TempDir;

use crate::common::node::eventually;
use crate::common::{Answer, LONG_DEADLINE, program};

/// A folder with an authority, configurations, data and logs.
pub struct Site {
    folder: TempDir,
    pub authority: Authority,
}

/// The ports of a node.
pub struct NodePorts {
    pub id: u64,
    pub client: String,
    pub peer: String,
    http: String,
    _ports: [HeldPort; 3],
}

impl NodePorts {
    pub fn new(id: u64) -> NodePorts {
        let ports = [(); 3].map(|()| HeldPort::any().unwrap());
        let [client, peer, http] = ports.each_ref().map(HeldPort::address);
        NodePorts { id, client, peer, http, _ports: ports }
    }
}

/// Waits until `read` returns a text with all these words.
pub fn until_says(words: &[&str], mut read: impl FnMut() -> String) -> String {
    eventually(&words.join(", "), || {
        let text = read();
        if words.iter().all(|word| text.contains(word)) {
            return Ok(text);
        }
        std::thread::sleep(Duration::from_millis(20));
        Err(text)
    })
}

impl Site {
    pub fn new(cluster: &str) -> Site {
        let folder = tempfile::tempdir().unwrap();
        let (authority, _) = Authority::make(folder.path(), cluster, Validity::days(100)).unwrap();
        Site { folder, authority }
    }

    pub fn path(&self) -> &Path {
        self.folder.path()
    }

    /// Makes a certificate, and returns its file. Its key is beside it.
    pub fn sign(&self, role: Role, name: &str, validity: Validity) -> String {
        let issued = self.authority.sign(role, name, &["127.0.0.1".to_owned()], validity).unwrap();
        issued.cert.display().to_string()
    }

    /// Revokes the certificate in a file. Its holder keeps the key, which the authority would delete.
    pub fn revoke(&self, cert: impl AsRef<Path>) {
        let cert = self.path().join(cert);
        let files =
            [cert.with_extension("key"), cert.clone()].map(|file| (std::fs::read(&file).unwrap(), file));
        self.authority.revoke(&[cert.display().to_string()]).unwrap();
        for (bytes, file) in files.iter() {
            std::fs::write(file, bytes).unwrap();
        }
    }

    /// The keys of a configuration with a new certificate.
    pub fn tls(&self, role: Role, name: &str) -> String {
        let cert = PathBuf::from(self.sign(role, name, Validity::days(90)));
        let (ca, key, crl) =
            (self.authority.certificate(), cert.with_extension("key"), self.authority.list());
        format!("ca = {ca:?}, cert = {cert:?}, key = {key:?}, crl = {crl:?}")
    }

    /// Writes the configuration of a node, and starts it with further arguments.
    pub fn node(&self, ports: &NodePorts, founders: &[&NodePorts], more: &[&str]) -> Process {
        let NodePorts { id, client, peer, http, .. } = ports;
        let member = |NodePorts { id, client, peer, http, .. }: &&NodePorts| {
            format!("{{ id = {id}, peer = {peer:?}, client = {client:?}, http = {http:?} }}")
        };
        let members = founders.iter().map(member).collect::<Vec<_>>().join(", ");
        let config = format!(
            "cluster_id = \"test\"\nnode_id = {id}\ndata_dir = \"node-{id}\"\nmembers = [{members}]\n\
             client = {{ listen = {client:?} }}\npeer = {{ listen = {peer:?} }}\nhttp = {{ listen = {http:?} }}\n\
             raft = {{ heartbeat_ms = 400, election_ms_min = 2000, election_ms_max = 3000 }}\n\
             access = {{ mode = \"closed\" }}\ntls = {{ {} }}\n",
            self.tls(Role::Node, &id.to_string())
        );
        self.start("serve", &format!("node-{id}"), &config, more, &[])
    }

    /// Starts `serve` or `gateway`.
    pub fn start(
        &self,
        command: &str,
        name: &str,
        config: &str,
        more: &[&str],
        env: &[(&str, &str)],
    ) -> Process {
        let (file, log) = (format!("{name}.toml"), self.path().join(format!("{name}.log")));
        std::fs::write(self.path().join(&file), config).unwrap();
        let mut running = program();
        running.current_dir(self.path()).args([command, "--config", &file, "--stop-with-stdin"]).args(more);
        running.envs(env.iter().copied()).stdin(Stdio::piped()).stderr(File::create(&log).unwrap());
        Process { child: running.spawn().unwrap(), log }
    }

    /// Runs the program at these endpoints. `caller` has the flags that say who calls.
    pub fn run(&self, endpoints: &str, caller: &[&str], command: &str) -> Answer {
        Answer::of(self.command(endpoints, caller, command).output().unwrap())
    }

    fn command(&self, endpoints: &str, caller: &[&str], command: &str) -> Command {
        let mut running = program();
        running.current_dir(self.path()).args(["--endpoints", endpoints]).args(caller);
        running.args(command.split_whitespace()).stdin(Stdio::null());
        running
    }

    /// As [`Site::run`], until it succeeds: the cluster may still elect a leader. Returns the output.
    pub fn done(&self, endpoints: &str, caller: &[&str], command: &str) -> String {
        eventually(command, || {
            // An act whose call has timed out may have no event, even if it is repeated.
            let output = self.command(endpoints, caller, command).envs([LONG_DEADLINE]).output();
            let answer = Answer::of(output.unwrap());
            if answer.code == 0 { Ok(answer.stdout) } else { Err(answer.stderr) }
        })
    }
}

/// A running node or gateway. It is killed when this is dropped.
pub struct Process {
    child: Child,
    log: PathBuf,
}

impl Process {
    pub fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap()
    }

    /// Waits until a line of the log has all these words.
    pub fn logs(&self, words: &[&str]) {
        until_says(words, || {
            let log = self.log();
            let found = log.lines().find(|line| words.iter().all(|word| line.contains(word)));
            // Words on different lines do not count.
            found.map_or_else(|| log.replace(words[0], "…"), str::to_owned)
        });
    }

    /// Waits until it ends by itself. Returns the exit code and the log.
    pub fn ended(mut self) -> (Option<i32>, String) {
        let status = eventually("the process ends", || {
            std::thread::sleep(Duration::from_millis(20));
            self.child.try_wait().unwrap().ok_or_else(|| self.log())
        });
        (status.code(), self.log())
    }

    /// Kills it, and returns its log.
    pub fn kill(mut self) -> String {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
        self.log()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.child.kill().ok();
        self.child.wait().ok();
    }
}
