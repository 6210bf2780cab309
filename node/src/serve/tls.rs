//! The node's certificates, and what its ports do without them.

use holdfast_tls::{Acceptor, Callers, Certificates, Connector, Protocol, Server, TlsError};

use super::Fatal;
use crate::config::tls::{describe_open_ports, read_certificates};
use crate::config::{Address, Listen, NodeConfig};

/// Reads the certificates. `None` if none are configured: the ports then have no TLS, which the log says unless all of them are on
/// loopback.
pub(super) fn certificates(config: &NodeConfig) -> Result<Option<Certificates>, Fatal> {
    let certificates = read_certificates(config).map_err(Fatal::Start)?;
    let is_local = |port: &&Listen| port.listen.parse::<Address>().is_ok_and(|address| address.is_loopback());
    let is_reachable = ![&config.client, &config.peer, &config.http].iter().all(is_local);
    if let Some(open) = describe_open_ports(certificates.as_ref())
        && (is_reachable || certificates.is_some())
    {
        tracing::warn!("{open}");
    }
    Ok(certificates)
}

/// The acceptor of a port.
pub(super) fn acceptor(
    certificates: Option<&Certificates>,
    callers: Callers,
    protocol: Protocol,
) -> Result<Acceptor, Fatal> {
    Acceptor::new(certificates, callers, protocol).map_err(to_fatal)
}

/// Connects to the other members' client ports. `None`: without TLS.
pub(super) fn connector(certificates: Option<&Certificates>) -> Result<Option<Connector>, Fatal> {
    let connector = |certificates| Connector::new(certificates, Server::Node, Protocol::Http2);
    certificates.map(connector).transpose().map_err(to_fatal)
}

fn to_fatal(error: TlsError) -> Fatal {
    Fatal::Start(format!("tls: {error}"))
}
