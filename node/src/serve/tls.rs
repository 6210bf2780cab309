//! The node's certificates, and what its ports do without them.

use holdfast_tls::{Acceptor, Callers, Certificates, Connector, Mode, Peer, Protocol, Server, TlsError};

use super::Fatal;
use crate::config::NodeConfig;

/// Reads the certificates. `None` if none are configured: the ports then have no TLS, which the log says.
pub(super) fn certificates(config: &NodeConfig) -> Result<Option<Certificates>, Fatal> {
    let certificates = match config.tls.is_empty() {
        true => None,
        false => {
            let owner = Peer::node(config.cluster_id.as_str(), config.node_id);
            Some(Certificates::open(&config.tls, Some(owner)).map_err(refused)?)
        }
    };
    if let Some(open) = open(certificates.as_ref()) {
        tracing::warn!("{open}");
    }
    Ok(certificates)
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
