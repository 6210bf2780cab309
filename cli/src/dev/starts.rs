//! Configurations and command lines of a development cluster's processes.

use std::ffi::OsString;
use std::path::PathBuf;

use holdfast_config::Configuration;
use holdfast_gateway::{Access, AccessMode, Dialect, GatewayConfig, Ledger, Requests, Upstream};
use holdfast_node::config::{Listen, Member, NodeConfig};

use super::certificates::Identities;
use super::fleet::ChildCommand;
use super::layout::{CLUSTER_ID, Layout, NodeLayout, write_atomically};
use super::line::UPSTREAM;
use crate::failure::{Failure, Outcome};

/// How long the gateway's requests may continue when it is stopped, in ms. Must be less than `fleet::STOP_TIMEOUT`.
const DRAIN_MS: u64 = 3_000;

/// The figures of a demo are not private, so its dashboard shows budgets.
const BUDGET_METRICS: usize = 1_000;

impl Layout {
    /// Writes every node's configuration and returns the command lines.
    pub fn prepare_node_commands(&self) -> Outcome<Vec<ChildCommand>> {
        self.nodes.iter().map(|node| self.prepare_node_command(node)).collect()
    }

    /// The command line of the stand-in upstream.
    pub fn prepare_upstream_command(&self) -> ChildCommand {
        self.make_command("upstream", vec!["stand-in".into(), "--listen".into(), self.upstream().into()])
    }

    /// Writes the gateway's configuration and returns its command line.
    pub fn prepare_gateway_command(&self) -> Outcome<ChildCommand> {
        let tls = self.certificates.as_ref().map(Identities::gateway).unwrap_or_default();
        let config = GatewayConfig {
            listen: self.gateway(),
            endpoints: self.nodes.iter().map(NodeLayout::client).collect(),
            data_dir: self.root.join("gateway"),
            // Accepts any tenant from callers on this machine, without keys.
            dev_identity: true,
            access: Access { mode: AccessMode::Open, ..Access::default() },
            upstream: Upstream {
                // A quota matches only an upstream with a name.
                name: if self.has_demo_data { UPSTREAM.to_owned() } else { String::new() },
                url: format!("http://{}", self.upstream()),
                dialect: Dialect::Both,
                ..Upstream::default()
            },
            ledger: Ledger {
                ca: tls.ca.clone(),
                cert: tls.cert.clone(),
                key: tls.key.clone(),
                crl: tls.crl.clone(),
                ..Ledger::default()
            },
            tls,
            requests: Requests { drain_ms: DRAIN_MS, ..Requests::default() },
            ..GatewayConfig::default()
        };
        let path = self.write_config("gateway", &config)?;
        let mut arguments = vec!["gateway".into(), "--config".into(), path.into()];
        arguments.extend(self.has_demo_data.then(|| "--demo-data".into()));
        Ok(self.make_command("gateway", arguments))
    }

    fn make_command(&self, name: &str, arguments: Vec<OsString>) -> ChildCommand {
        let log = self.root.join(format!("{}.log", name.replace(' ', "-")));
        ChildCommand { name: name.to_owned(), arguments, log, client_address: None }
    }

    fn write_config(&self, name: &str, config: &impl Configuration) -> Outcome<PathBuf> {
        let path = self.root.join(format!("{name}.toml"));
        let text = toml::to_string(&config.to_table())
            .map_err(|e| Failure::failed(format!("cannot write the configuration of {name}: {e}")))?;
        write_atomically(&path, &text)?;
        Ok(path)
    }

    fn prepare_node_command(&self, node: &NodeLayout) -> Outcome<ChildCommand> {
        let listen = |address: String| Listen { listen: address, advertise: String::new() };
        let mut config = NodeConfig {
            cluster_id: CLUSTER_ID.into(),
            node_id: node.id,
            data_dir: node.data.clone(),
            client: listen(node.client()),
            peer: listen(node.peer()),
            http: listen(node.http()),
            tls: self
                .certificates
                .as_ref()
                .map(|certificates| certificates.node(node.id))
                .unwrap_or_default(),
            members: self.nodes.iter().map(member).collect(),
            ..NodeConfig::default()
        };
        config.metrics.budgets_max = BUDGET_METRICS;
        let path = self.write_config(&format!("node-{}", node.id), &config)?;
        let mut arguments = vec!["serve".into(), "--config".into(), path.into()];
        if !self.founded {
            arguments.push("--bootstrap".into());
        }
        let command = self.make_command(&format!("node {}", node.id), arguments);
        Ok(ChildCommand { client_address: Some(node.client()), ..command })
    }
}

pub(super) fn member(node: &NodeLayout) -> Member {
    Member { id: node.id, peer: node.peer(), client: node.client(), http: node.http() }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::time::{Duration, Instant};

    use super::*;
    use crate::dev::layout::LayoutOptions;

    fn wanted(folder: &tempfile::TempDir) -> LayoutOptions {
        LayoutOptions { data: Some(folder.path().join("data")), ..LayoutOptions::default() }
    }

    /// Retries, since parallel tests may use one of these ports for a moment.
    fn reopen(wanted: &LayoutOptions) -> Layout {
        let give_up = Instant::now() + Duration::from_mins(1);
        loop {
            match Layout::open(wanted) {
                Err(busy) if busy.problem.contains("cannot be used") && Instant::now() < give_up => {
                    std::thread::sleep(Duration::from_millis(5));
                }
                opened => return opened.unwrap(),
            }
        }
    }

    #[test]
    fn a_kept_cluster_comes_back_as_it_was() {
        let folder = tempfile::tempdir().unwrap();
        let mut first = Layout::open(&wanted(&folder)).unwrap();
        let founds = |start: &ChildCommand| start.arguments.iter().any(|argument| argument == "--bootstrap");
        assert!(first.prepare_node_commands().unwrap().iter().all(founds));
        first.set_founded().unwrap();

        let second = reopen(&wanted(&folder));
        assert!(!second.prepare_node_commands().unwrap().iter().any(founds));
        let addresses = |layout: &Layout| {
            layout.nodes.iter().map(NodeLayout::peer).chain([layout.gateway()]).collect::<Vec<_>>()
        };
        assert_eq!(addresses(&first), addresses(&second));
    }

    #[test]
    fn written_configurations_are_valid() {
        let folder = tempfile::tempdir().unwrap();
        let layout = Layout::open(&LayoutOptions { nodes: Some(5), tls: true, ..wanted(&folder) }).unwrap();
        let text_of = |start: &ChildCommand| {
            let [_, _, path, ..] = &start.arguments[..] else { panic!("{start:?}") };
            std::fs::read_to_string(path).unwrap()
        };
        for (start, id) in layout.prepare_node_commands().unwrap().iter().zip(1..) {
            let config = holdfast_node::config::load(&text_of(start), [], []).unwrap();
            assert_eq!((config.node_id, config.members.len()), (id, 5));
        }
        let gateway: GatewayConfig =
            toml::from_str(&text_of(&layout.prepare_gateway_command().unwrap())).unwrap();
        assert_eq!(gateway.validate(), []);
        assert_eq!(gateway.endpoints.len(), 5);
    }
}
