//! The node's certificates, and what its ports do without them.

use holdfast_tls::{Acceptor, Callers, Certificates, Connector, Mode, Peer, Protocol, Server, TlsError};

use super::Fatal;
use crate::config::NodeConfig;

/// Reads the certificates. `None` if none are configured: the ports then have no TLS, which the log says.
pub(super) fn certificates(config: &NodeConfig) -> Result<Option<Certificates>, Fatal> {
    let certificates = read_certificates(config).map_err(Fatal::Start)?;
    if let Some(open) = open(certificates.as_ref()) {
        tracing::warn!("{open}");
    }
    Ok(certificates)
}

/// As [`certificates`], without a line in the log.
pub(crate) fn read_certificates(config: &NodeConfig) -> Result<Option<Certificates>, String> {
    if config.tls.is_empty() {
        return Ok(None);
    }
    let owner = Peer::node(config.certified_cluster(), config.node_id);
    Certificates::open(&config.tls, Some(owner)).map(Some).map_err(|error| {
        let holder = Certificates::open(&config.tls, None).ok().and_then(|found| found.holder());
        match holder.filter(|holder| holder.cluster != config.certified_cluster()) {
            Some(Peer { cluster, .. }) => format!(
                "tls: {error}. If this cluster is restored from a backup of that one, set cluster_in_certificates = {cluster:?}"
            ),
            None => format!("tls: {error}"),
        }
    })
}

/// Describes what anyone who reaches the ports can access. `None`: every connection needs TLS.
pub(crate) fn open(certificates: Option<&Certificates>) -> Option<&'static str> {
    match certificates.map(Certificates::mode) {
        None => Some(
            "The ports have no TLS: everybody who reaches them can listen, and can pretend to be a member (docs/operate/tls.md)",
        ),
        Some(Mode::Optional) => Some(
            "The ports also accept connections without TLS; set tls.mode to \"required\" when all members, gateways and \
             programs use it (docs/operate/tls.md)",
        ),
        Some(Mode::Required) => None,
    }
}

/// The acceptor of a port.
pub(super) fn acceptor(
    certificates: Option<&Certificates>,
    callers: Callers,
    protocol: Protocol,
) -> Result<Acceptor, Fatal> {
    Acceptor::new(certificates, callers, protocol).map_err(refused)
}

/// Connects to the other members' client ports. `None`: without TLS.
pub(super) fn connector(certificates: Option<&Certificates>) -> Result<Option<Connector>, Fatal> {
    let connector = |certificates| Connector::new(certificates, Server::Node, Protocol::Http2);
    certificates.map(connector).transpose().map_err(refused)
}

fn refused(error: TlsError) -> Fatal {
    Fatal::Start(format!("tls: {error}"))
}
