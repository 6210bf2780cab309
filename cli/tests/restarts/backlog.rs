//! A burst of connections waits at the ports of a busy server.

use std::net::TcpStream;

use holdfast_ports::HeldPort;

use super::service::Service;
use crate::common::node::SOON;

#[test]
fn hundreds_of_connections_wait_at_every_port() {
    let folder = tempfile::tempdir().unwrap();
    let ports = [(); 3].map(|()| HeldPort::any().unwrap());
    let [client, peer, envoy] = ports.each_ref().map(HeldPort::address);
    let config = folder.path().join("node.toml");
    std::fs::write(
        &config,
        format!("data_dir = \"node\"\nclient.listen = {client:?}\npeer.listen = {peer:?}\n"),
    )
    .unwrap();
    let mut node = Service::spawn(&["serve", "--bootstrap"], &config, "http.listen");
    node.logs(" serving ", 1);
    let gateway = Service::gateway(
        folder.path(),
        &client,
        &format!("envoy_listen = {envoy:?}\naccess.mode = \"open\"\n"),
        &[],
    );
    gateway.signal("STOP");
    node.signal("STOP");

    let backlog_max: usize =
        std::fs::read_to_string("/proc/sys/net/core/somaxconn").unwrap().trim().parse().unwrap();
    for address in [&client, &peer, &node.address, &gateway.address, &envoy] {
        // A connection stays in the backlog after its caller has closed it.
        for count in 0..(backlog_max / 2).min(400) {
            let connection = TcpStream::connect_timeout(&address.parse().unwrap(), SOON);
            assert!(connection.is_ok(), "{address} after {count} connections: {connection:?}");
        }
    }
}
