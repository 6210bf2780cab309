//! Node processes: starts, stops and pauses.
//!
//! A *told* address is the one that a node advertises, which may belong to a proxy.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use holdfast_client::{Client, v1};
use holdfast_ledger::credential::SecretHash;

use super::abilities::Clocks;
use super::node_setup::NodeSetup;
use crate::evidence::LeaderSeen;
use crate::network::Network;

/// Why the cluster failed.
#[derive(Debug, thiserror::Error)]
pub enum ClusterError {
    /// An error of a file or a process.
    #[error("{what}: {source}")]
    Io {
        /// What failed.
        what: String,
        /// The error.
        source: io::Error,
    },
    /// A node ended by itself.
    #[error("node {node} ended by itself ({status}); its log ends with:\n{tail}")]
    Ended {
        /// The node.
        node: u64,
        /// The exit status.
        status: String,
        /// The end of its log.
        tail: String,
    },
    /// A step took too long.
    #[error("{0} did not happen within {1:?}")]
    TooLong(&'static str, Duration),
    /// The node to stop does not run.
    #[error("node {0} is not running")]
    NotRunning(u64),
    /// A `holdfast` command failed.
    #[error("{command} failed: {said}")]
    Command {
        /// The command.
        command: String,
        /// What it wrote.
        said: String,
    },
    /// A client could not be made.
    #[error("client: {0}")]
    Client(#[from] holdfast_client::CallError),
}

pub(super) fn io_error(what: impl Into<String>) -> impl FnOnce(io::Error) -> ClusterError {
    let what = what.into();
    move |source| ClusterError::Io { what, source }
}

/// What is different at one start of a node.
#[derive(Clone, Debug, Default)]
pub(super) struct Launch {
    /// How far its clock is ahead, ms. Only for [`Clocks::Flag`].
    pub(super) clock_ahead_ms: i64,
    /// The failpoints that the node must trigger, such as `applied=crash@3`.
    pub(super) points: Option<String>,
}

/// A cluster of `holdfast serve` processes on loopback. Running nodes are killed when this is dropped.
pub struct Cluster {
    pub(super) program: PathBuf,
    /// The program of another release. Nodes alternate between both.
    pub(super) beside: Option<PathBuf>,
    pub(super) directory: PathBuf,
    pub(super) setups: BTreeMap<u64, NodeSetup>,
    /// Nodes that were replaced. Their files are evidence.
    pub(super) removed: Vec<NodeSetup>,
    pub(super) network: Option<Network>,
    pub(super) clocks: Clocks,
    /// The secret of the first admin, if access is closed.
    pub(super) admin_key: Option<String>,
    /// Further tables of every node's configuration.
    pub(super) more: String,
    leaders: Vec<LeaderSeen>,
}

impl Cluster {
    /// Prepares a cluster in `directory` on free ports, without starting it.
    pub fn lay_out(program: PathBuf, directory: &Path, count: u64) -> Result<Cluster, ClusterError> {
        let ids: Vec<u64> = (1..=count).collect();
        let setups = NodeSetup::prepare(directory, &ids, false).map_err(io_error("directories and ports"))?;
        let cluster = Cluster {
            program,
            beside: None,
            directory: directory.to_owned(),
            setups: ids.into_iter().zip(setups).collect(),
            removed: Vec::new(),
            network: None,
            clocks: Clocks::Fixed,
            admin_key: None,
            more: String::new(),
            leaders: Vec::new(),
        };
        cluster.write_configs()?;
        Ok(cluster)
    }

    /// Sets the addresses that the nodes tell clients, in order of node ids. The harness uses this to put a proxy in between. Call
    /// it before the first start.
    pub fn tell_clients(&mut self, addresses: &[String]) -> Result<(), ClusterError> {
        for (setup, address) in self.setups.values_mut().zip(addresses) {
            setup.client.told.clone_from(address);
        }
        self.write_configs()
    }

    /// Puts a network between the nodes, and between them and their clients. Call it before the first start.
    pub async fn connect_through(&mut self, network: &Network) -> Result<(), ClusterError> {
        for setup in self.setups.values_mut() {
            setup.connect_through(network).await.map_err(io_error("proxies"))?;
        }
        self.network = Some(network.clone());
        self.write_configs()
    }

    /// Closes access, and adds tables to the configuration of every node. Call it before the first start.
    pub(super) fn require_credentials(&mut self, admin_key: &str, more: &str) -> Result<(), ClusterError> {
        let hash = hex::encode(SecretHash::of(admin_key).0);
        self.more = format!("\n[access]\nmode = \"closed\"\nadmin_hash = \"{hash}\"\n\n{more}");
        self.admin_key = Some(admin_key.to_owned());
        self.write_configs()
    }

    /// Adds tables to the configuration of one node. Call it before the first start.
    pub fn configure(&mut self, node: u64, tables: String) -> Result<(), ClusterError> {
        if let Some(setup) = self.setups.get_mut(&node) {
            setup.tables = tables;
        }
        self.write_configs()
    }

    /// Lets the nodes tell others the name `node-ID.test` instead of an IP address. Call it before the first start.
    pub fn tell_names(&mut self) -> Result<(), ClusterError> {
        for (id, setup) in &mut self.setups {
            for port in [&mut setup.client, &mut setup.peer] {
                port.told = port.told.replace("127.0.0.1", &format!("node-{id}.test"));
            }
        }
        self.write_configs()
    }

    fn write_configs(&self) -> Result<(), ClusterError> {
        let founders: String = self.setups.values().map(NodeSetup::member).collect();
        for setup in self.setups.values() {
            let path = setup.config_path();
            setup.write_config(&founders, &self.more).map_err(io_error(path.display().to_string()))?;
        }
        Ok(())
    }

    /// Adds the program of another release. Every node alternates between both at each start.
    #[must_use]
    pub fn beside(mut self, program: Option<PathBuf>) -> Cluster {
        self.beside = program;
        self
    }

    /// The node's log file, for all its starts.
    pub fn log_path(&self, node: u64) -> PathBuf {
        self.setups[&node].log()
    }

    /// The nodes' ids.
    pub fn ids(&self) -> Vec<u64> {
        self.setups.keys().copied().collect()
    }

    /// All nodes of the run, including those that were replaced.
    pub(super) fn all_nodes(&self) -> impl Iterator<Item = &NodeSetup> {
        self.setups.values().chain(&self.removed)
    }

    /// The nodes' client addresses.
    pub fn endpoints(&self) -> Vec<String> {
        self.setups.values().map(|setup| setup.client.listen.clone()).collect()
    }

    /// The addresses that the nodes tell clients.
    pub fn told_endpoints(&self) -> Vec<String> {
        self.setups.values().map(|setup| setup.client.told.clone()).collect()
    }

    /// A node's client address.
    pub fn endpoint(&self, node: u64) -> &str {
        &self.setups[&node].client.listen
    }

    /// A node's address for HTTP.
    pub fn http_address(&self, node: u64) -> &str {
        &self.setups[&node].http
    }

    /// Starts a node. The first start founds the cluster, or joins it.
    pub fn start(&mut self, node: u64) -> Result<(), ClusterError> {
        self.start_with(node, &Launch::default())
    }

    pub(super) fn start_with(&mut self, node: u64, launch: &Launch) -> Result<(), ClusterError> {
        let setup = &self.setups[&node];
        let log = setup.log();
        let stderr = OpenOptions::new().create(true).append(true).open(&log);
        let stderr = stderr.map_err(io_error(log.display().to_string()))?;
        let program = match &self.beside {
            Some(other) if (node + setup.starts).is_multiple_of(2) => other,
            _ => &self.program,
        };
        let mut command = super::binary::isolated_command(program);
        command
            .arg("serve")
            .arg("--config")
            .arg(setup.config_path())
            .arg("--applied-log")
            .arg(setup.applied());
        // The node stops when the harness ends, however it ends.
        command.arg("--stop-with-stdin").stdin(Stdio::piped()).stdout(Stdio::null()).stderr(stderr);
        match (setup.starts, setup.joins) {
            (0, false) => _ = command.arg("--bootstrap"),
            (0, true) => _ = command.arg("--join"),
            _ => {}
        }
        self.add_fault_settings(&mut command, setup, launch)?;
        let process = command.spawn().map_err(io_error(program.display().to_string()))?;
        if let Some(network) = &self.network {
            network.set_process(node, process.id());
        }
        if let Some(setup) = self.setups.get_mut(&node) {
            setup.process = Some(process);
            setup.starts += 1;
        }
        Ok(())
    }

    /// Adds the settings with which the harness controls a node's disk, failpoints and clock.
    fn add_fault_settings(
        &self,
        command: &mut Command,
        setup: &NodeSetup,
        launch: &Launch,
    ) -> Result<(), ClusterError> {
        if self.network.is_some() {
            command.env("HOLDFAST_TEST_DISK", setup.disk_orders());
        }
        if let Some(points) = &launch.points {
            command.env("HOLDFAST_TEST_POINTS", points);
        }
        if launch.clock_ahead_ms != 0 {
            command.arg(format!("--clock-ahead-ms={}", launch.clock_ahead_ms));
        }
        if let Clocks::Library(library) = &self.clocks {
            let clock = setup.clock();
            fs::write(&clock, "+0\n").map_err(io_error(clock.display().to_string()))?;
            command.env("LD_PRELOAD", library).env("FAKETIME_TIMESTAMP_FILE", clock);
            // The name of the last one depends on the library's version.
            for name in ["FAKETIME_CACHE_DURATION", "FAKETIME_DONT_FAKE_MONOTONIC", "DONT_FAKE_MONOTONIC"] {
                command.env(name, "1");
            }
        }
        Ok(())
    }

    /// Kills a node with SIGKILL and waits for its end. Only kills a process that this cluster started.
    pub fn kill(&mut self, node: u64) -> Result<(), ClusterError> {
        let Some(mut process) = self.setups.get_mut(&node).and_then(|setup| setup.process.take()) else {
            return Ok(());
        };
        process.kill().map_err(io_error(format!("kill node {node}")))?;
        process.wait().map(drop).map_err(io_error(format!("wait for node {node}")))
    }

    /// Stops a node with SIGTERM and waits for its end. Only stops a process that this cluster started.
    pub async fn stop(&mut self, node: u64, timeout: Duration) -> Result<ExitStatus, ClusterError> {
        // The process id is still valid, since nobody has waited for the process yet.
        let Some(id) = self.process_id(node) else { return Err(ClusterError::NotRunning(node)) };
        // In its first milliseconds, no program can handle a signal.
        let began = Instant::now();
        while handles_sigterm(id) == Some(false) && began.elapsed() < timeout {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let sent = Command::new("kill").arg("-TERM").arg(id.to_string()).status();
        sent.map_err(io_error(format!("SIGTERM to node {node}")))?;
        match self.wait_for_end(node, timeout).await? {
            Some(status) => Ok(status),
            None => Err(ClusterError::TooLong("the end of a node after SIGTERM", timeout)),
        }
    }

    /// Stops a node with SIGSTOP and lets it go on after some time. A process of its own does this, so that the node goes on even if
    /// the harness dies.
    pub(super) async fn pause(&self, node: u64, lasts: Duration) -> Result<(), ClusterError> {
        let Some(id) = self.process_id(node) else { return Ok(()) };
        let id = id.to_string();
        let seconds = format!("{:.2}", lasts.as_secs_f64());
        let script = "kill -STOP \"$1\" && sleep \"$2\"; kill -CONT \"$1\"";
        let mut pause = tokio::process::Command::new("sh");
        pause.args(["-c", script, "sh", &id, &seconds]).stdin(Stdio::null()).stderr(Stdio::null());
        pause.status().await.map(drop).map_err(io_error(format!("pause node {node}")))
    }

    /// As [`Cluster::pause`], but returns when the node stands still. It goes on when the returned process is dropped.
    pub(super) async fn hold_still(&self, node: u64) -> Result<Option<tokio::process::Child>, ClusterError> {
        let Some(id) = self.process_id(node) else { return Ok(None) };
        // `echo` reports that the stop signal was sent. `cat` then waits until the standard input is closed.
        let script = "kill -STOP \"$1\"; echo; cat; kill -CONT \"$1\"";
        let mut pause = tokio::process::Command::new("sh");
        pause.args(["-c", script, "sh", &id.to_string()]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut holder = pause.spawn().map_err(io_error(format!("pause node {node}")))?;
        if let Some(output) = &mut holder.stdout {
            tokio::io::AsyncReadExt::read_u8(output).await.map_err(io_error(format!("pause node {node}")))?;
        }
        Ok(Some(holder))
    }

    fn process_id(&self, node: u64) -> Option<u32> {
        Some(self.setups.get(&node)?.process.as_ref()?.id())
    }

    pub(super) fn is_running(&self, node: u64) -> bool {
        self.process_id(node).is_some()
    }

    /// The exit status of a node that has ended and was not waited for yet.
    fn poll_exit(&mut self, node: u64) -> Result<Option<ExitStatus>, ClusterError> {
        let Some(setup) = self.setups.get_mut(&node) else { return Ok(None) };
        let Some(process) = &mut setup.process else { return Ok(None) };
        let status = process.try_wait().map_err(io_error(format!("wait for node {node}")))?;
        if status.is_some() {
            setup.process = None;
        }
        Ok(status)
    }

    /// Waits until a running node ends. `None`: it still runs after `timeout`.
    pub(super) async fn wait_for_end(
        &mut self,
        node: u64,
        timeout: Duration,
    ) -> Result<Option<ExitStatus>, ClusterError> {
        let began = Instant::now();
        loop {
            let status = self.poll_exit(node)?;
            if status.is_some() || began.elapsed() > timeout {
                return Ok(status);
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// Fails if a node has ended by itself.
    pub fn check_alive(&mut self) -> Result<(), ClusterError> {
        for node in self.ids() {
            if let Some(status) = self.poll_exit(node)? {
                let tail = tail_of(&self.log_path(node), 30);
                return Err(ClusterError::Ended { node, status: status.to_string(), tail });
            }
        }
        Ok(())
    }

    /// All leaders that any node has named, with their terms.
    pub fn leaders_seen(&self) -> &[LeaderSeen] {
        &self.leaders
    }

    /// Asks the running nodes for the leader.
    pub async fn leader(&mut self, client: &Client) -> Option<u64> {
        let mut newest: Option<(u64, u64)> = None;
        for setup in self.setups.values() {
            if setup.process.is_none() {
                continue;
            }
            let member_client = client.at(&setup.client.listen).with_deadline(Duration::from_millis(500));
            let Ok(v1::ListMembersResponse { term, leader: Some(leader), .. }) =
                member_client.members().await
            else {
                continue;
            };
            self.leaders.push(LeaderSeen { term, node: leader.node_id });
            // Ignore a dead leader that a node still names.
            let runs = self.setups.get(&leader.node_id).is_some_and(|setup| setup.process.is_some());
            if runs && newest.is_none_or(|(newest, _)| term > newest) {
                newest = Some((term, leader.node_id));
            }
        }
        newest.map(|(_, leader)| leader)
    }

    /// Waits until there is a leader.
    pub async fn wait_for_leader(&mut self, client: &Client, timeout: Duration) -> Result<u64, ClusterError> {
        let began = Instant::now();
        loop {
            self.check_alive()?;
            if let Some(leader) = self.leader(client).await {
                return Ok(leader);
            }
            if began.elapsed() > timeout {
                return Err(ClusterError::TooLong("an election", timeout));
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

/// Whether a process has installed its handler for SIGTERM. `None` if the system does not tell.
fn handles_sigterm(process: u32) -> Option<bool> {
    const SIGTERM: u32 = 15;
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    let caught = status.lines().find_map(|line| line.strip_prefix("SigCgt:"))?;
    Some(u64::from_str_radix(caught.trim(), 16).ok()? & (1 << (SIGTERM - 1)) != 0)
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in self.ids() {
            if let Err(error) = self.kill(node) {
                eprintln!("torment: {error}");
            }
        }
    }
}

/// The last lines of a file.
pub(super) fn tail_of(path: &Path, lines: usize) -> String {
    let Ok(file) = File::open(path) else { return String::new() };
    let Ok(text) = io::read_to_string(file) else { return String::new() };
    let all: Vec<&str> = text.lines().collect();
    all[all.len().saturating_sub(lines)..].join("\n")
}
