//! The nodes, and the links through which gateways reach them.

use std::sync::Arc;

use holdfast_client::{CallError, Client};
use holdfast_proto::ledger::command::SetCredential;
use holdfast_proto::ledger::credential::{Credential, Holder, SecretHash};
use jepsen_like_tests::network::{Link, Network, OUTSIDE};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;

use super::clock::{PATIENCE, poll};
use super::cluster::Cluster;
use crate::case::Case;
use crate::case::features::Feature;
use crate::case::names::Caller;

pub const OPERATOR_SECRET: &str = "hf_operator_secret";
pub const GATEWAYS: usize = 2;

pub struct Ledger {
    /// For the test itself. It begins with the nodes' own ports.
    pub client: Client,
    cluster: Arc<tokio::sync::Mutex<Cluster>>,
    paths: Vec<NodePath>,
}

/// A way to one node that can be cut alone.
pub struct NodePath {
    pub node: usize,
    /// The gateway that is configured with this path. `None`: the address that the node tells its clients.
    pub gateway: Option<usize>,
    pub network: Network,
    link: Link,
}

impl NodePath {
    async fn open(node: usize, listen: &str, gateway: Option<usize>) -> NodePath {
        let network = Network::default();
        let link = network.link_to(listen, OUTSIDE).await.expect("a free port on loopback");
        NodePath { node, gateway, network, link }
    }
}

impl Ledger {
    /// Starts the nodes, and gives them the first plan and the API keys.
    pub async fn start(case: &Case) -> Result<Ledger, String> {
        let nodes = if case.has(Feature::KilledLeader) { 3 } else { 1 };
        let founding = spawn_blocking(move || found_cluster(nodes));
        let (cluster, mut paths) =
            founding.await.map_err(|error| format!("the nodes did not start: {error}"))?;
        for (node, config) in cluster.configs.iter().enumerate() {
            for gateway in 0..GATEWAYS {
                paths.push(NodePath::open(node, &config.client.listen, Some(gateway)).await);
            }
        }
        cluster.leader().await;
        let client = Client::connect(cluster.configs.iter().map(|config| &config.client.listen)).await;
        let client = client.map_err(|error| error.to_string())?;
        let ledger = Ledger { client, cluster: Arc::new(cluster.into()), paths };

        ledger.publish(&case.setup.write_plan()).await?;
        ledger.add_key("operator", OPERATOR_SECRET, Holder::Operator).await?;
        for caller in Caller::list() {
            let tenant = caller.tenant.parse().expect("a valid name");
            let holder = Holder::Tenant { tenant, user: caller.user.parse().ok() };
            ledger.add_key(&caller.key, &caller.secret(), holder).await?;
        }
        Ok(ledger)
    }

    /// Returns the plan's generation.
    pub async fn publish(&self, plan: &str) -> Result<u64, String> {
        self.repeat("publish a plan", async || self.client.publish_plan(plan, None, false, "test").await)
            .await?;
        // If the plan was active already, the publish has no generation of its own.
        let active = self.repeat("read the plan", async || self.client.plan(None).await).await?;
        Ok(active.head.map_or(0, |head| head.generation))
    }

    async fn add_key(&self, id: &str, secret: &str, holder: Holder) -> Result<(), String> {
        let credential = Credential {
            secret_hash: SecretHash::of(secret),
            holder,
            label: String::new(),
            expires_at_ms: None,
        };
        let actor = "test".parse().expect("a valid name");
        let set = SetCredential { id: id.parse().expect("a valid name"), credential, actor };
        self.repeat("add a key", async || self.client.set_credential(&set).await).await.map(drop)
    }

    /// Repeats a call while the ledger does not decide it.
    pub async fn repeat<T>(
        &self,
        what: &str,
        call: impl AsyncFn() -> Result<T, CallError>,
    ) -> Result<T, String> {
        let decided = poll(PATIENCE, async || match call().await {
            Err(CallError::Unavailable(_) | CallError::Unknown(_)) => None,
            result => Some(result),
        });
        let result = decided.await.ok_or_else(|| format!("could not {what}: the ledger does not answer"))?;
        result.map_err(|error| format!("could not {what}: {error}"))
    }

    pub fn list_public_addresses(&self) -> Vec<String> {
        self.list_addresses(None)
    }

    pub fn list_addresses(&self, gateway: Option<usize>) -> Vec<String> {
        self.paths
            .iter()
            .filter(|path| path.gateway == gateway)
            .map(|path| path.link.address().to_owned())
            .collect()
    }

    pub fn paths(&self) -> &[NodePath] {
        &self.paths
    }

    pub async fn find_leader(&self) -> usize {
        self.cluster.lock().await.leader().await
    }

    /// Stops or starts nodes, which blocks, on another thread.
    pub async fn change_cluster(&self, change: impl FnOnce(&mut Cluster) + Send + 'static) {
        let mut cluster = Arc::clone(&self.cluster).lock_owned().await;
        spawn_blocking(move || change(&mut cluster)).await.expect("the nodes stop and start");
    }
}

/// Returns the cluster, and the public path of each node. Blocks.
fn found_cluster(nodes: u64) -> (Cluster, Vec<NodePath>) {
    let public_paths: Mutex<Vec<NodePath>> = Mutex::default();
    let cluster = Cluster::found(nodes, |config| {
        let mut paths = public_paths.lock();
        for (index, member) in config.members.iter_mut().enumerate() {
            if paths.len() == index {
                paths.push(Handle::current().block_on(NodePath::open(index, &member.client, None)));
            }
            paths[index].link.address().clone_into(&mut member.client);
        }
        config.client.advertise = config.members[config.node_id as usize - 1].client.clone();
        // A busy machine must not cause an election, which the oracle would not know of.
        if nodes > 1 {
            config.raft.heartbeat_ms = 1_500;
            config.raft.election_ms_min = 6_000;
            config.raft.election_ms_max = 9_000;
        }
    });
    (cluster, public_paths.into_inner())
}
