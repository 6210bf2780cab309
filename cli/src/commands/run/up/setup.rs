//! The configurations of the node and the gateway, and what the ledger needs before the gateway starts.

use std::net::SocketAddr;
use std::time::Duration;

use holdfast_client::{CallError, Client};
use holdfast_gateway::{GatewayConfig, Upstream};
use holdfast_ledger::command::SetCredential;
use holdfast_ledger::credential::{Credential, Holder, SecretHash};
use holdfast_node::config::{AccessMode, NodeConfig};
use holdfast_node::storage::{Identity, RealDisk};

use super::directory::{Directory, GATEWAY_KEY, IDS_SECRET};
use crate::failure::{Failure, Outcome};
use crate::show::bytes_hex;
use crate::{calls, service};

const PLAN: &str = include_str!("../../../../plans/up.yaml");

/// The name of the gateway, and of its key in the ledger.
pub const GATEWAY: &str = "up-gateway";

/// How long the node may take to elect itself and answer.
const LEDGER_WAIT: Duration = Duration::from_secs(60);

pub fn node(directory: &Directory, admin: &str) -> Outcome<NodeConfig> {
    let (data_dir, log_level) = (directory.path.join("node"), "warn,holdfast::acts=info".to_owned());
    let mut config = NodeConfig { data_dir, log_level, ..NodeConfig::default() };
    match RealDisk::new(&config.data_dir).map(|disk| Identity::load(&disk)) {
        // A restored ledger has another name.
        Ok(Ok(Some(identity))) => {
            (config.cluster_id, config.node_id) = (identity.cluster_id, identity.node_id)
        }
        Ok(Ok(None)) if directory.is_founded() => {
            let lost = Failure::failed(format!("the ledger in {} is missing", config.data_dir.display()));
            return Err(lost.advise(
                "Restore a backup (docs/start/one-server.md#backups), or begin again with another --dir.",
            ));
        }
        // The node says what is wrong with its directory.
        _ => {}
    }
    (config.access.mode, config.access.admin_hash) =
        (AccessMode::Closed, bytes_hex(&SecretHash::of(admin).0));
    (config.backup.dir, config.backup.with_usage) = (directory.path.join("backups"), true);
    service::with_environment(&config)
}

pub fn gateway(
    directory: &Directory,
    listen: SocketAddr,
    endpoint: &str,
    mut upstreams: Vec<Upstream>,
) -> Outcome<GatewayConfig> {
    directory.secret(IDS_SECRET, "ids")?;
    upstreams.iter_mut().for_each(|upstream| upstream.ids_secret_file = directory.path.join(IDS_SECRET));
    let (listen, endpoints, data_dir) =
        (listen.to_string(), vec![endpoint.to_owned()], directory.path.join("gateway"));
    let mut config = GatewayConfig {
        name: GATEWAY.to_owned(),
        listen,
        endpoints,
        data_dir,
        upstreams,
        ..GatewayConfig::default()
    };
    (config.access.mode, config.ledger.token_file) =
        (holdfast_gateway::AccessMode::Closed, directory.path.join(GATEWAY_KEY));
    service::with_environment(&config)
}

/// Publishes the first plan if the ledger has none, and makes the gateway's secret a key if it is none.
pub async fn ledger(endpoint: &str, admin: &str, gateway: &str) -> Outcome {
    let failed = |error: CallError| calls::failure("setting up the ledger", error);
    let client =
        Client::builder([endpoint]).token(admin).deadline(LEDGER_WAIT).connect_lazy().map_err(failed)?;
    if client.plans().await.map_err(failed)?.plans.is_empty() {
        client.publish_plan(PLAN, None, false, "up").await.map_err(failed)?;
    }
    // Asking with an unknown secret would log a failed sign-in.
    if client.credential(GATEWAY).await.is_err()
        || client.with_token(gateway).map_err(failed)?.plans().await.is_err()
    {
        let (Ok(id), Ok(actor)) = (GATEWAY.parse(), "up".parse()) else { unreachable!("these are names") };
        let credential = Credential {
            secret_hash: SecretHash::of(gateway),
            holder: Holder::Gateway,
            label: String::new(),
            expires_at_ms: None,
        };
        client.set_credential(&SetCredential { id, credential, actor }).await.map_err(failed)?;
    }
    client.close().await;
    Ok(())
}
