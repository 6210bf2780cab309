//! Prepares the start of `holdfast up`: builds the configurations of the node and the gateway, publishes the first
//! plan, and creates the gateway's key.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use holdfast_client::{CallError, Client};
use holdfast_config::Layer;
use holdfast_gateway::GatewayConfig;
use holdfast_ledger::command::SetCredential;
use holdfast_ledger::credential::{Credential, Holder, SecretHash};
use holdfast_node::config::{AccessMode, NodeConfig};
use holdfast_node::storage::{Identity, RealDisk};

use super::directory::{BACKUPS, Directory, GATEWAY_KEY, IDS_SECRET};
use super::first_plan::{self, PlanKind};
use super::{providers, spelling};
use crate::failure::{Failure, Kind, Outcome};
use crate::{calls, service};

/// The name of the gateway, and of its key in the ledger.
pub const GATEWAY: &str = "up-gateway";

/// How long the node may take to elect itself and answer.
const LEDGER_WAIT: Duration = Duration::from_mins(1);

pub fn make_node_config(directory: &Directory, admin: &str, gateway: &GatewayConfig) -> Outcome<NodeConfig> {
    let data_dir = directory.path.join("node");
    let log_level = gateway.log_level.clone();
    let mut config = NodeConfig { data_dir, log_level, ..NodeConfig::default() };
    match RealDisk::new(&config.data_dir).map(|disk| Identity::load(&disk)) {
        // Use the ids on the disk, since a restored ledger does not have the default cluster id.
        Ok(Ok(Some(identity))) => {
            (config.cluster_id, config.node_id) = (identity.cluster_id, identity.node_id)
        }
        Ok(Ok(None)) if directory.is_founded() => {
            let lost = Failure::failed(format!("the ledger in {} is missing", config.data_dir.display()));
            return Err(lost.advise(
                "Restore a backup (docs/start/one-server.md#backups), or begin again with another --dir. If you have moved the ledger \
                 to a cluster, do neither.",
            ));
        }
        // The directory is new or unreadable. In the second case, the node reports the error when it starts.
        _ => {}
    }
    config.access.mode = AccessMode::Closed;
    config.access.admin_hash = hex::encode(SecretHash::of(admin).0);
    config.access.lower_case_users = gateway.access.lower_case_users;
    config.backup.dir = directory.path.join(BACKUPS);
    config.oidc = gateway.oidc.clone();
    config.log_format = gateway.log_format;
    Ok(NodeConfig { has_peers: false, ..service::load_config_with_defaults(&config, None, Vec::new())? })
}

/// What the user has chosen: the file, the environment and `--listen`. Also returns warnings about variables that are not used.
pub fn load_user_config(
    directory: &Path,
    file: Option<&Path>,
    listen: Option<SocketAddr>,
) -> Outcome<(GatewayConfig, Vec<String>)> {
    let name = GATEWAY.to_owned();
    let log_level = "warn,holdfast::acts=info".to_owned();
    let mut defaults = GatewayConfig { name, log_level, ..GatewayConfig::default() };
    defaults.access.lower_case_users = spelling::is_lower_case(directory);
    let listen =
        listen.map(|at| Layer { source: "--listen".into(), key: "listen".into(), text: at.to_string() });
    let mut config = service::load_config_with_defaults(&defaults, file, Vec::from_iter(listen))?;
    if config.upstream != defaults.upstream {
        let single = Failure::new(Kind::Configuration, "`holdfast up` does not read the table [upstream]");
        return Err(single.advise("Write [[upstreams]] instead, with a name and a url."));
    }
    config.only_listed_upstreams = true;
    let file_has_upstreams = !config.upstreams.is_empty();
    if !file_has_upstreams {
        let listen = config.listen.parse().map_err(|_| Failure::usage("listen must be IP:PORT"))?;
        config.upstreams = providers::from_environment(listen)?;
    }
    let warnings = providers::describe_ignored_variables(&config.upstreams, file_has_upstreams);
    Ok((config, warnings))
}

/// Connects the gateway to the directory and the node.
pub fn complete_gateway_config(
    mut config: GatewayConfig,
    directory: &Path,
    endpoint: &str,
) -> Outcome<GatewayConfig> {
    let ids_secret = directory.join(IDS_SECRET);
    for upstream in &mut config.upstreams {
        if ids_secret.exists()
            && upstream.ids_secret_env.is_empty()
            && upstream.ids_secret_file.as_os_str().is_empty()
        {
            upstream.ids_secret_file.clone_from(&ids_secret);
        }
    }
    config.endpoints = vec![endpoint.to_owned()];
    config.data_dir = directory.join("gateway");
    config.ledger.token_file = directory.join(GATEWAY_KEY);
    service::validate_config(config)
}

/// Publishes the first plan if the ledger has none, and gives the gateway a new key if its key does not work. Returns the admin's client,
/// and the kind of the active plan.
pub async fn prepare_ledger(
    endpoint: &str,
    admin: &str,
    directory: &Directory,
    chosen: Option<PlanKind>,
) -> Outcome<(Client, PlanKind)> {
    let failed = |error: CallError| calls::failure("setting up the ledger", error);
    let client =
        Client::builder([endpoint]).token(admin).deadline(LEDGER_WAIT).connect_lazy().map_err(failed)?;
    let kind = first_plan::publish(&client, chosen).await.map_err(failed)?;
    // Check that the key exists before trying its secret, because an unknown secret would log a failed sign-in.
    if client.credential(GATEWAY).await.is_err()
        || client.with_token(&directory.secret(GATEWAY_KEY, GATEWAY)?).map_err(failed)?.plans().await.is_err()
    {
        let (Ok(id), Ok(actor)) = (GATEWAY.parse(), "up".parse()) else { unreachable!("these are names") };
        let credential = Credential {
            // Never reuse the old secret: somebody may have removed or rotated the key because the secret has leaked.
            secret_hash: SecretHash::of(&directory.new_secret(GATEWAY_KEY, GATEWAY)?),
            holder: Holder::Gateway,
            label: String::new(),
            expires_at_ms: None,
        };
        client.set_credential(&SetCredential { id, credential, actor }).await.map_err(failed)?;
    }
    Ok((client, kind))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use holdfast_config::{Configuration, values};

    use super::*;

    fn list_differences<C: Configuration>(config: &C) -> Vec<String> {
        let defaults = values(&C::default());
        values(config).into_iter().filter(|row| !defaults.contains(row)).map(|(key, _)| key).collect()
    }

    #[test]
    fn up_has_the_defaults_of_a_separate_gateway_and_node() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("up.toml");
        std::fs::write(&file, "upstreams = [{ name = 'own', url = 'http://127.0.0.1:1' }]").unwrap();
        let directory = Directory::open(folder.path().join("up")).unwrap();
        directory.secret(GATEWAY_KEY, GATEWAY).unwrap();
        let (gateway, _) = load_user_config(&directory.path, Some(&file), None).unwrap();
        let gateway = complete_gateway_config(gateway, &directory.path, "127.0.0.1:2").unwrap();
        let node = make_node_config(&directory, "secret", &gateway).unwrap();
        assert!(!gateway.is_open());

        // Only a new ledger can begin with lower case, as after `serve --init`. One terminal shows the log of both.
        let shared = ["access.lower_case_users", "log_level"];
        // Where its parts are, and the provider of the file.
        let of_gateway = ["data_dir", "endpoints", "ledger.token_file", "name", "upstreams"];
        // `up` makes an admin's key and a directory, which a separate node must be given.
        let of_node = ["access.admin_hash", "access.mode", "backup.dir", "data_dir"];
        for (found, meant) in
            [(list_differences(&gateway), &of_gateway[..]), (list_differences(&node), &of_node)]
        {
            let mut meant = [&shared, meant].concat();
            meant.sort_unstable();
            assert_eq!(found, meant);
        }
    }
}
