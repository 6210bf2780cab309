//! A node's addresses, files and configuration, also while it does not run.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Child;

use holdfast_ports::HeldPort;

use crate::network::{Link, Network};

/// An address at which a node listens.
pub(super) struct Port {
    pub(super) listen: String,
    /// The address that others get. It differs if there is a proxy in between.
    pub(super) told: String,
}

/// A node with its addresses and files, and its process while it runs.
pub(super) struct NodeSetup {
    pub(super) id: u64,
    pub(super) directory: PathBuf,
    pub(super) client: Port,
    pub(super) peer: Port,
    pub(super) http: String,
    /// Whether it joins a running cluster. The others found one.
    pub(super) joins: bool,
    pub(super) process: Option<Child>,
    /// Further tables of its configuration.
    pub(super) tables: String,
    /// Number of starts.
    pub(super) starts: u64,
    links: Vec<Link>,
    /// They keep the node's ports from other programs.
    _held: Vec<HeldPort>,
}

impl NodeSetup {
    /// Prepares the directories and free ports of these nodes.
    pub(super) fn prepare(directory: &Path, ids: &[u64], joins: bool) -> io::Result<Vec<NodeSetup>> {
        let setup = |id: &u64| -> io::Result<NodeSetup> {
            let mut held = Vec::new();
            let mut port = || -> io::Result<Port> {
                let port = HeldPort::any()?;
                let address = port.address();
                held.push(port);
                Ok(Port { listen: address.clone(), told: address })
            };
            let client = port()?;
            let peer = port()?;
            let http = port()?.listen;
            let directory = directory.join(format!("node-{id}"));
            fs::create_dir_all(&directory)?;
            let links = Vec::new();
            Ok(NodeSetup {
                id: *id,
                directory,
                client,
                peer,
                http,
                joins,
                process: None,
                tables: String::new(),
                starts: 0,
                links,
                _held: held,
            })
        };
        ids.iter().map(setup).collect()
    }

    /// Puts proxies in front of the ports for clients and peers. The node tells others the addresses of the proxies.
    pub(super) async fn connect_through(&mut self, network: &Network) -> io::Result<()> {
        for port in [&mut self.client, &mut self.peer] {
            let link = network.link_to(&port.listen, self.id).await?;
            port.told = link.address().to_owned();
            self.links.push(link);
        }
        Ok(())
    }

    pub(super) fn config_path(&self) -> PathBuf {
        self.directory.join("node.toml")
    }

    /// The node's data directory.
    pub(super) fn data(&self) -> PathBuf {
        self.directory.join("data")
    }

    /// The entries that the node applied.
    pub(super) fn applied(&self) -> PathBuf {
        self.directory.join("applied.jsonl")
    }

    /// The node's log, for all its starts.
    pub(super) fn log(&self) -> PathBuf {
        self.directory.join("stderr.log")
    }

    /// Orders for the node's disk (`node/src/testing/faulty_disk.rs`).
    pub(super) fn disk_orders(&self) -> PathBuf {
        self.directory.join("disk-orders")
    }

    /// How far the node's clock is ahead, for libfaketime.
    pub(super) fn clock(&self) -> PathBuf {
        self.directory.join("clock")
    }

    /// The node's entry in the list of founding members.
    pub(super) fn member(&self) -> String {
        let NodeSetup { id, client, peer, http, .. } = self;
        format!(
            "\n[[members]]\nid = {id}\npeer = \"{}\"\nclient = \"{}\"\nhttp = \"{http}\"\n",
            peer.told, client.told
        )
    }

    /// Writes the configuration. `founders` is the list of founding members, and `more` has further tables.
    pub(super) fn write_config(&self, founders: &str, more: &str) -> io::Result<()> {
        let NodeSetup { id, client, peer, http, tables, .. } = self;
        let port = |name: &str, port: &Port| {
            format!("\n[{name}]\nlisten = \"{}\"\nadvertise = \"{}\"\n", port.listen, port.told)
        };
        // Small bounds, so that snapshots, log removal and new segments occur within a minute.
        let text = format!(
            "cluster_id = \"torment\"\nnode_id = {id}\ndata_dir = {data:?}\nlog_level = \"info\"\n\
             {client}{peer}\n[http]\nlisten = \"{http}\"\n\
             \n[storage]\nsegment_bytes = 4194304\n\
             \n[snapshot]\ncommands = 20000\nentries_kept = 200\n{more}{tables}{members}",
            data = self.data(),
            client = port("client", client),
            peer = port("peer", peer),
            members = if self.joins { "" } else { founders },
        );
        fs::write(self.config_path(), text)
    }
}
