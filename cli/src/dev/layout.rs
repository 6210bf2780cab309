//! The files and ports of a development cluster, which stay the same over restarts.
//!
//! They are saved in `dev.json`. A *kept* cluster is one that an earlier start left in the `--data` directory. A
//! cluster is *founded* once its nodes have formed it; later starts must not bootstrap it again.

use std::path::{Path, PathBuf};

use holdfast_node::storage::is_system_entry;
use holdfast_ports::HeldPort;
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use super::certificates::Identities;
use super::ports::{self, NodePorts, Ports};
use crate::failure::{Failure, Outcome};

/// Format of the file. Version 2 added the gateway and the upstream.
const FORMAT: u32 = 2;
const FILE: &str = "dev.json";
/// The cluster's name.
pub const CLUSTER_ID: &str = "dev";

/// Contents of the file. With it, the cluster starts again under the same addresses.
#[derive(Debug, Serialize, Deserialize)]
struct SavedLayout {
    format: u32,
    /// Whether the cluster was founded. It must never be founded twice.
    founded: bool,
    /// Whether it began with made-up usage.
    #[serde(default)]
    demo_data: bool,
    ports: Ports,
}

/// Ports and data directory of one node.
#[derive(Clone, Debug)]
pub struct NodeLayout {
    /// Its id, from 1.
    pub id: u64,
    /// Its ports on loopback.
    pub ports: NodePorts,
    /// Its data directory.
    pub data: PathBuf,
}

impl NodeLayout {
    /// Address for clients.
    pub fn client(&self) -> String {
        loopback(self.ports.client)
    }

    /// Address for the other members.
    pub fn peer(&self) -> String {
        loopback(self.ports.peer)
    }

    /// Address for probes, metrics and the console.
    pub fn http(&self) -> String {
        loopback(self.ports.http)
    }
}

fn loopback(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

/// The files of one development cluster.
#[derive(Debug)]
pub struct Layout {
    /// Directory of all files.
    pub root: PathBuf,
    /// Deletes the directory when it is dropped.
    _temporary: Option<TempDir>,
    /// Whether the cluster was founded already.
    pub founded: bool,
    /// Whether it began with made-up usage.
    pub has_demo_data: bool,
    ports: Ports,
    /// Reserves the ports, so that no other program takes one, for example while a node is stopped.
    _held: Vec<HeldPort>,
    /// The nodes, by id.
    pub nodes: Vec<NodeLayout>,
    /// The certificates of all parts. `None`: the cluster has no TLS.
    pub certificates: Option<Identities>,
}

/// Options from the command line.
#[derive(Clone, Debug, Default)]
pub struct LayoutOptions {
    /// Directory for data that is kept; `None`: a temporary one.
    pub data: Option<PathBuf>,
    /// Number of nodes; `None`: three, or as many as the kept cluster has.
    pub nodes: Option<u16>,
    /// Base of fixed ports; `None`: free ports.
    pub port_base: Option<u16>,
    /// Whether all connections have TLS.
    pub tls: bool,
}

/// Default number of nodes of a new cluster.
const NODES_DEFAULT: u16 = 3;

impl Layout {
    /// Opens the kept cluster, or makes a new one.
    pub fn open(wanted: &LayoutOptions) -> Outcome<Layout> {
        let (root, temporary) = match &wanted.data {
            Some(root) => {
                std::fs::create_dir_all(root).map_err(|e| make_io_failure("make", root, &e))?;
                // The configurations need an absolute path.
                (root.canonicalize().map_err(|e| make_io_failure("find", root, &e))?, None)
            }
            None => {
                let folder = tempfile::Builder::new()
                    .prefix("holdfast-dev-")
                    .tempdir()
                    .map_err(|e| Failure::failed(format!("cannot make a temporary directory: {e}")))?;
                (folder.path().to_owned(), Some(folder))
            }
        };
        let kept = load(&root)?;
        let (ports, held) = match &kept {
            Some(kept) => reuse_ports(&root, kept, wanted)?,
            None => new_ports(&root, wanted)?,
        };
        let lay_out_node = |(i, ports): (usize, &NodePorts)| {
            let id = i as u64 + 1;
            NodeLayout { id, ports: *ports, data: root.join(format!("node-{id}")) }
        };
        let nodes = ports.nodes.iter().enumerate().map(lay_out_node).collect();
        let (founded, has_demo_data) = kept.map_or((false, false), |kept| (kept.founded, kept.demo_data));
        let mut layout = Layout {
            root,
            _temporary: temporary,
            founded,
            has_demo_data,
            ports,
            _held: held,
            nodes,
            certificates: None,
        };
        layout.save()?;
        if wanted.tls {
            let directory = layout.root.join("certificates");
            layout.certificates = Some(Identities::make(directory, CLUSTER_ID, &layout.nodes)?);
        }
        Ok(layout)
    }

    /// Stores that the cluster was founded, so that it is never founded again.
    pub fn set_founded(&mut self) -> Outcome {
        self.founded = true;
        self.save()
    }

    /// The gateway's address.
    pub fn gateway(&self) -> String {
        loopback(self.ports.gateway)
    }

    /// The upstream's address.
    pub fn upstream(&self) -> String {
        loopback(self.ports.upstream)
    }

    fn save(&self) -> Outcome {
        let kept = SavedLayout {
            format: FORMAT,
            founded: self.founded,
            demo_data: self.has_demo_data,
            ports: self.ports.clone(),
        };
        let text = serde_json::to_string_pretty(&kept)
            .map_err(|e| Failure::failed(format!("cannot write {FILE}: {e}")))?;
        write_atomically(&self.root.join(FILE), &text)
    }
}

fn load(root: &Path) -> Outcome<Option<SavedLayout>> {
    let path = root.join(FILE);
    let text = match std::fs::read_to_string(&path) {
        Ok(text) => text,
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(make_io_failure("read", &path, &e)),
    };
    let advice =
        "Use another --data directory, or start the nodes by hand with `holdfast serve --config FILE`.";
    let damaged =
        |e: serde_json::Error| Failure::failed(format!("{} is damaged: {e}", path.display())).advise(advice);
    let document: serde_json::Value = serde_json::from_str(&text).map_err(damaged)?;
    // Check the format first: a document of another format may lack fields.
    if document["format"] != FORMAT {
        let format = &document["format"];
        let problem =
            format!("{} has format {format}; this program supports only format {FORMAT}", path.display());
        return Err(Failure::failed(problem).advise(advice));
    }
    serde_json::from_value(document).map(Some).map_err(damaged)
}

/// Checks the options against the kept cluster. Its ports are part of the membership and cannot change.
fn reuse_ports(root: &Path, kept: &SavedLayout, wanted: &LayoutOptions) -> Outcome<(Ports, Vec<HeldPort>)> {
    let nodes = kept.ports.nodes.len() as u16;
    if wanted.nodes.is_some_and(|wanted| wanted != nodes) {
        return Err(Failure::usage(format!("{} holds a cluster of {nodes} nodes", root.display()))
            .advise("Leave out --nodes, or use another --data directory."));
    }
    if let Some(base) = wanted.port_base
        && ports::from_base(base, nodes)? != kept.ports
    {
        return Err(Failure::usage(format!("{} holds a cluster with other ports", root.display()))
            .advise("Leave out --port-base, or use another --data directory."));
    }
    ports::hold(
        kept.ports.clone(),
        "The cluster of this --data directory uses this port. It may already be running.",
    )
}

fn new_ports(root: &Path, wanted: &LayoutOptions) -> Outcome<(Ports, Vec<HeldPort>)> {
    let entries = std::fs::read_dir(root).map_err(|e| make_io_failure("read", root, &e))?;
    if entries.flatten().any(|entry| !is_system_entry(entry.file_name())) {
        return Err(Failure::usage(format!(
            "{} is not empty and was not made by `holdfast dev`",
            root.display()
        ))
        .advise("Use an empty or a new --data directory."));
    }
    let nodes = wanted.nodes.unwrap_or(NODES_DEFAULT);
    match wanted.port_base {
        None => ports::find_free(nodes),
        Some(base) => ports::hold(
            ports::from_base(base, nodes)?,
            "Use another --port-base, or none to take free ports.",
        ),
    }
}

/// Writes a file atomically: a half-written one would look damaged at the next start.
pub fn write_atomically(path: &Path, text: &str) -> Outcome {
    let next = path.with_extension("next");
    std::fs::write(&next, text)
        .and_then(|()| std::fs::rename(&next, path))
        .map_err(|e| make_io_failure("write", path, &e))
}

pub(super) fn make_io_failure(what: &str, path: &Path, error: &std::io::Error) -> Failure {
    Failure::failed(format!("cannot {what} {}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn wanted(root: &Path) -> LayoutOptions {
        LayoutOptions { data: Some(root.join("data")), ..LayoutOptions::default() }
    }

    #[test]
    fn another_format_is_told_apart_from_damage() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join(FILE), r#"{"format":1,"founded":true,"nodes":[]}"#).unwrap();
        assert!(load(folder.path()).unwrap_err().problem.contains("format 1"));
        std::fs::write(folder.path().join(FILE), r#"{"format":2}"#).unwrap();
        assert!(load(folder.path()).unwrap_err().problem.contains("damaged"));
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn the_port_of_a_stopped_node_stays_bound() {
        let layout = Layout::open(&LayoutOptions::default()).unwrap();
        let address = layout.nodes[0].peer();
        for _start in 0..2 {
            let other = tokio::net::TcpSocket::new_v4().unwrap();
            assert!(other.bind(address.parse().unwrap()).is_err(), "another program got {address}");
            std::net::TcpListener::bind(&address).unwrap();
        }
    }

    #[test]
    fn a_directory_that_the_finder_has_shown_is_still_empty() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir(folder.path().join("data")).unwrap();
        std::fs::write(folder.path().join("data/.DS_Store"), "x").unwrap();
        assert!(!Layout::open(&wanted(folder.path())).unwrap().founded);
    }

    #[test]
    fn another_shape_or_a_strange_directory_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        Layout::open(&wanted(folder.path())).unwrap();
        let other = LayoutOptions { nodes: Some(5), ..wanted(folder.path()) };
        assert!(Layout::open(&other).unwrap_err().problem.contains("3 nodes"));

        std::fs::create_dir(folder.path().join("strange")).unwrap();
        std::fs::write(folder.path().join("strange").join("file"), "x").unwrap();
        let strange = LayoutOptions { data: Some(folder.path().join("strange")), ..LayoutOptions::default() };
        assert!(Layout::open(&strange).unwrap_err().problem.contains("not empty"));
    }
}
