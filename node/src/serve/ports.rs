//! The node's three ports. The node binds them first, so that a failure changes neither its data nor the cluster.

use std::net::{SocketAddr, TcpListener, ToSocketAddrs};

use super::Fatal;
use crate::config::{Listen, NodeConfig};

/// The bound ports and the addresses that the node advertises.
#[derive(Debug)]
pub struct Ports {
    pub(super) client: TcpListener,
    pub(super) peer: Option<TcpListener>,
    pub(super) http: TcpListener,
    addresses: Addresses,
}

/// The advertised addresses of a node, each as `host:port`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Addresses {
    /// For clients.
    pub client: String,
    /// For the other members.
    pub peer: String,
    /// For probes, Prometheus and browsers.
    pub http: String,
}

impl Ports {
    /// Binds the configured ports.
    ///
    /// # Errors
    /// A port cannot be bound. The error names its configuration key and address.
    pub fn bind(config: &NodeConfig) -> Result<Ports, Fatal> {
        let client = bind("client.listen", &config.client)?;
        let peer = config.has_peers.then(|| bind("peer.listen", &config.peer)).transpose()?;
        let http = bind("http.listen", &config.http)?;
        let addresses = Addresses {
            client: advertised_address("client.listen", &config.client, &client)?,
            peer: match &peer {
                Some(peer) => advertised_address("peer.listen", &config.peer, peer)?,
                None => config.peer.listen.clone(),
            },
            http: advertised_address("http.listen", &config.http, &http)?,
        };
        Ok(Ports { client, peer, http, addresses })
    }

    /// The advertised addresses, with the port numbers that were bound.
    pub fn addresses(&self) -> &Addresses {
        &self.addresses
    }

    /// Whether only this machine reaches the ports for clients and for HTTP.
    pub(super) fn is_on_loopback(&self) -> bool {
        let is_local =
            |port: &TcpListener| port.local_addr().is_ok_and(|at| at.ip().to_canonical().is_loopback());
        is_local(&self.client) && is_local(&self.http)
    }
}

fn bind(key: &'static str, listen: &Listen) -> Result<TcpListener, Fatal> {
    let fail = |error| Fatal::port(key, &listen.listen, &error);
    let candidates: Vec<SocketAddr> = listen.listen.to_socket_addrs().map_err(fail)?.collect();
    let listener =
        TcpListener::bind(candidates.as_slice()).and_then(holdfast_ports::raise_backlog).map_err(fail)?;
    listener.set_nonblocking(true).map_err(fail)?;
    Ok(listener)
}

fn advertised_address(key: &'static str, listen: &Listen, bound: &TcpListener) -> Result<String, Fatal> {
    if !listen.advertise.is_empty() {
        return Ok(listen.advertise.clone());
    }
    let port = bound.local_addr().map_err(|error| Fatal::port(key, &listen.listen, &error))?.port();
    // The host as configured: other machines may resolve a name to another address.
    let host = listen.listen.rsplit_once(':').map_or("", |(host, _)| host);
    Ok(format!("{host}:{port}"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn config() -> NodeConfig {
        let mut config = NodeConfig::default();
        for port in [&mut config.client, &mut config.peer, &mut config.http] {
            port.listen = "127.0.0.1:0".into();
        }
        config
    }

    #[test]
    fn free_ports_are_told_with_the_host_as_it_was_written() {
        let ports = Ports::bind(&config()).unwrap();
        let bound = ports.client.local_addr().unwrap().port();
        assert_eq!(ports.addresses().client, format!("127.0.0.1:{bound}"));
        let mut told = config();
        told.client.advertise = "node-1:9".into();
        assert_eq!(Ports::bind(&told).unwrap().addresses().client, "node-1:9");
    }

    #[test]
    fn a_port_in_use_is_named_with_its_key() {
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = taken.local_addr().unwrap().to_string();
        let mut config = config();
        config.peer.listen.clone_from(&address);
        let said = Ports::bind(&config).unwrap_err().to_string();
        assert_eq!(
            said,
            format!("peer.listen: cannot listen on {address}: the port is in use by another process")
        );
    }

    #[test]
    fn a_foreign_address_is_named_too() {
        let mut config = config();
        config.http.listen = "192.0.2.1:0".into();
        let said = Ports::bind(&config).unwrap_err().to_string();
        assert!(said.starts_with("http.listen: cannot listen on 192.0.2.1:0: the address is not"), "{said}");
    }
}
