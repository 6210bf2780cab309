//! `holdfast serve --init`: writes the configuration of a new node. The node requires credentials, so the command also creates a
//! secret for the first admin.

use std::fs::OpenOptions;
use std::io::Write;
use std::path::{Path, PathBuf};

use holdfast_config::{Layer, values};
use holdfast_ledger::credential::SecretHash;
use holdfast_ledger::ids::CredentialId;
use holdfast_node::config::{AccessMode, NodeConfig, load};
use holdfast_node::storage::write_secret;
use serde_json::json;

use crate::commands::access::key::make_secret;
use crate::failure::{Failure, Kind, Outcome};
use crate::settings::Settings;
use crate::show::path_argument;

/// The default path of the configuration file.
const FILE: &str = "holdfast.toml";

/// The file with the first admin's secret, beside the configuration.
const SECRET_FILE: &str = "admin.key";

/// Keys that are written even if they have their default values, because most nodes need other values.
const ALWAYS: [&str; 9] = [
    "cluster_id",
    "node_id",
    "data_dir",
    "client.listen",
    "peer.listen",
    "http.listen",
    "members",
    "access.mode",
    "access.admin_hash",
];

/// Writes the configuration with the keys that `set` names. Never writes over a file.
pub fn run(settings: &Settings, file: Option<PathBuf>, set: Vec<Layer>) -> Outcome {
    let file = file.unwrap_or_else(|| FILE.into());
    if file.exists() {
        return Err(Failure::new(Kind::Refused, format!("{} exists already", file.display()))
            .advise("Nothing was written. Give another --config, or remove the file."));
    }
    let usual = [("access.mode", "closed"), ("access.lower_case_users", "true")];
    let usual =
        usual.map(|(key, text)| Layer { source: "--init".into(), key: key.into(), text: text.into() });
    let loaded = load("", [], usual.into_iter().chain(set));
    let mut config = loaded.map_err(|problems| {
        let lines: Vec<String> = problems.iter().map(|problem| format!("\n  {problem}")).collect();
        Failure::new(Kind::Configuration, format!("the configuration has problems:{}", lines.concat()))
    })?;
    let needs_admin = config.access.mode == AccessMode::Closed && config.access.admin_hash.is_empty();
    let secret_file = needs_admin.then(|| sibling_path(&file, SECRET_FILE));
    if let Some(path) = &secret_file {
        let id = "first-admin".parse::<CredentialId>();
        let secret = make_secret(&id.map_err(|error| Failure::failed(error.to_string()))?)?;
        config.access.admin_hash = hex::encode(SecretHash::of(&secret).0);
        write_secret(path, &format!("{secret}\n")).map_err(|error| {
            Failure::failed(format!("cannot write the secret {}: {error}", path.display()))
        })?;
    }
    write_new(&file, &format_config(&config))
        .map_err(|error| Failure::failed(format!("cannot write {}: {error}", file.display())))?;
    let shown = secret_file.as_ref().map(|path| path.display().to_string());
    let document = json!({"config": file.display().to_string(), "admin_key": shown});
    settings.output.show(&document, || next_steps(&file, shown.as_deref()))
}

/// A file in the same directory.
fn sibling_path(file: &Path, name: &str) -> PathBuf {
    match file.parent().filter(|directory| !directory.as_os_str().is_empty()) {
        Some(directory) => directory.join(name),
        None => Path::new(".").join(name),
    }
}

fn write_new(path: &Path, text: &str) -> std::io::Result<()> {
    let mut file = OpenOptions::new().write(true).create_new(true).open(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}

fn format_config(config: &NodeConfig) -> String {
    let defaults = values(&NodeConfig::default());
    let mut text = String::from(
        "# A Holdfast node. docs/reference/configuration.md explains every key; a key that is missing here has its default.\n\
         # The other nodes have the same cluster_id, nodes and access keys. Give gateways the same access.lower_case_users.\n",
    );
    let is_written =
        |row: &(String, toml::Value)| ALWAYS.contains(&row.0.as_str()) || !defaults.contains(row);
    for (key, value) in values(config).into_iter().filter(is_written) {
        text.push_str(&format!("{key} = {value}\n"));
    }
    text
}

fn next_steps(file: &Path, secret: Option<&str>) -> String {
    let file = path_argument(file);
    let Some(secret) = secret.map(path_argument) else {
        return format!("written: {file}\n\nStart the node: holdfast serve --config {file} --bootstrap\n");
    };
    format!(
        "written: {file}, and {secret} with the secret of the first admin\n\n\
         1. Set the addresses and the nodes in {file}. Give each node a copy with its own node_id and addresses.\n\
         2. Start the nodes: holdfast serve --config {file} --bootstrap\n\
         3. Make a key of your own: HOLDFAST_TOKEN=$(cat {secret}) holdfast key create NAME --admin\n\
         4. Remove {secret}, and access.admin_hash from the configurations. The secret works until the nodes have restarted.\n\n\
         With certificates (docs/operate/tls.md), put ca.crl beside ca.pem. Then two commands on the machine of the authority take the access of a lost \
         certificate:\n\n   \
         holdfast cert revoke admin-ada.pem\n   \
         scp ca.crl root@MEMBER:/etc/holdfast/      (to every node and gateway)\n"
    )
}
