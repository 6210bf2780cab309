//! Nodes in this process, on free loopback ports.

use std::time::{Duration, Instant};

use holdfast_node::config::{Member, NodeConfig};
use holdfast_node::serve::{Ports, Running, StartMode};
use holdfast_ports::HeldPort;
use holdfast_proto::v1;
use tonic::transport::Channel;

/// Longest wait before a test fails: enough for elections on a loaded machine.
pub const TIMEOUT: Duration = Duration::from_secs(30);

/// A cluster. Each node has its own directory.
pub struct Cluster {
    pub nodes: Vec<Option<Running>>,
    pub configs: Vec<NodeConfig>,
    /// The nodes' first ports. No other test gets one of them while its node is stopped.
    _held: Vec<HeldPort>,
    _directory: tempfile::TempDir,
}

/// A configuration with free ports and short times.
pub fn config(node_id: u64, directory: &std::path::Path) -> NodeConfig {
    let mut config = NodeConfig {
        cluster_id: "test".into(),
        node_id,
        data_dir: directory.join(format!("node-{node_id}")),
        ..NodeConfig::default()
    };
    for port in [&mut config.client, &mut config.peer, &mut config.http] {
        port.listen = "127.0.0.1:0".into();
    }
    config.history.enabled = false;
    config.raft.heartbeat_ms = 50;
    config.raft.election_ms_min = 200;
    config.raft.election_ms_max = 400;
    config
}

impl Cluster {
    /// Founds a cluster of `count` nodes. `adjust` may change every node's configuration.
    pub fn found(count: u64, adjust: impl Fn(&mut NodeConfig)) -> Cluster {
        let directory = tempfile::tempdir().unwrap();
        let mut configs: Vec<_> = (1..=count).map(|id| config(id, directory.path())).collect();
        let held: Vec<_> = (0..3 * count).map(|_| HeldPort::any().unwrap()).collect();
        let listens =
            configs.iter_mut().flat_map(|config| [&mut config.client, &mut config.peer, &mut config.http]);
        for (port, held) in listens.zip(&held) {
            port.listen = held.address();
        }
        let member = |config: &NodeConfig| Member {
            id: config.node_id,
            peer: config.peer.listen.clone(),
            client: config.client.listen.clone(),
            http: config.http.listen.clone(),
        };
        let members: Vec<_> = configs.iter().map(member).collect();
        for config in &mut configs {
            config.members.clone_from(&members);
            adjust(config);
        }
        let ports: Vec<_> = configs.iter().map(|config| Ports::bind(config).unwrap()).collect();
        let start = |(config, ports): (&NodeConfig, Ports)| {
            Some(Running::start(config, ports, StartMode::Bootstrap).unwrap())
        };
        let nodes = apart(|| configs.iter().zip(ports).map(start).collect());
        Cluster { nodes, configs, _held: held, _directory: directory }
    }

    /// Stops one node and waits until it has stopped.
    pub fn stop(&mut self, i: usize) {
        if let Some(node) = self.nodes[i].take() {
            apart(|| node.stop().unwrap());
        }
    }

    /// Stops several nodes at the same time.
    pub fn stop_all(&mut self, which: &[usize]) {
        std::thread::scope(|scope| {
            for i in which {
                if let Some(node) = self.nodes[*i].take() {
                    scope.spawn(|| node.stop().unwrap());
                }
            }
        });
    }

    /// Starts a stopped node again on its directory and ports.
    pub fn start(&mut self, i: usize) {
        let config = &self.configs[i];
        let ports = Ports::bind(config).unwrap();
        self.nodes[i] = Some(apart(|| Running::start(config, ports, StartMode::Normal).unwrap()));
    }

    pub fn channel(&self, i: usize) -> Channel {
        let address = &self.configs[i].client.listen;
        let endpoint = Channel::from_shared(format!("http://{address}")).unwrap();
        endpoint.connect_lazy()
    }

    /// Waits until all running nodes know the same leader. Returns that node.
    pub async fn leader(&self) -> usize {
        eventually("every running node knows the same leader", async || {
            let mut seen = Vec::new();
            for i in (0..self.nodes.len()).filter(|i| self.nodes[*i].is_some()) {
                let mut members = v1::members_client::MembersClient::new(self.channel(i));
                let list = members.list(v1::ListMembersRequest {}).await.ok()?.into_inner();
                seen.push(list.leader.filter(|leader| leader.node_id != 0)?.node_id);
            }
            let first = *seen.first()?;
            let at = usize::try_from(first).ok()? - 1;
            (seen.iter().all(|id| *id == first) && self.nodes[at].is_some()).then_some(at)
        })
        .await
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // Stops all nodes together, so that the last ones do not wait for a member to hand leadership to.
        std::thread::scope(|scope| {
            for node in self.nodes.iter_mut().filter_map(Option::take) {
                scope.spawn(|| node.stop());
            }
        });
    }
}

/// Runs a blocking function on a separate thread, because the test's thread runs an async runtime.
pub fn apart<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    std::thread::scope(|scope| scope.spawn(work).join()).unwrap()
}

/// Calls `probe` until it returns a value. Panics with `what` if that takes too long.
pub async fn eventually<T>(what: &str, probe: impl AsyncFn() -> Option<T>) -> T {
    let give_up = Instant::now() + TIMEOUT;
    loop {
        if let Some(found) = probe().await {
            return found;
        }
        assert!(Instant::now() < give_up, "gave up waiting until {what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}
