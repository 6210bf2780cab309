//! The certificates that the configuration names.

use holdfast_config::ConfigProblem;
use holdfast_tls::{Certificates, Mode, Peer};

use super::NodeConfig;

impl NodeConfig {
    /// Why a node could not start with the files of `tls`.
    pub fn find_certificate_problem(&self) -> Option<ConfigProblem> {
        open_certificates(self).err().map(|why| ConfigProblem::new("tls", why))
    }
}

/// Reads the certificates. `None` if none are configured.
pub(crate) fn read_certificates(config: &NodeConfig) -> Result<Option<Certificates>, String> {
    open_certificates(config).map_err(|why| format!("tls: {why}"))
}

fn open_certificates(config: &NodeConfig) -> Result<Option<Certificates>, String> {
    if config.tls.is_empty() {
        return Ok(None);
    }
    let owner = Peer::node(config.certified_cluster(), config.node_id);
    Certificates::open(&config.tls, Some(owner)).map(Some).map_err(|error| {
        let holder = Certificates::open(&config.tls, None).ok().and_then(|found| found.holder());
        match holder.filter(|holder| holder.cluster != config.certified_cluster()) {
            Some(Peer { cluster, .. }) => format!(
                "{error}. If this cluster is restored from a backup of that one, set cluster_in_certificates = {cluster:?}"
            ),
            None => error.to_string(),
        }
    })
}

/// Describes what anyone who reaches the ports can access. `None`: every connection needs TLS.
pub(crate) fn describe_open_ports(certificates: Option<&Certificates>) -> Option<&'static str> {
    match certificates.map(Certificates::mode) {
        None => Some(
            "The ports have no TLS: everybody who reaches them can listen, and can pretend to be a node (docs/operate/tls.md)",
        ),
        Some(Mode::Optional) => Some(
            "The ports also accept connections without TLS; set tls.mode to \"required\" when all nodes, gateways and \
             programs use it (docs/operate/tls.md)",
        ),
        Some(Mode::Required) => None,
    }
}
