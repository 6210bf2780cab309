//! Loopback ports that stay with a node while it does not run.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use tokio::net::TcpSocket;

/// Finds a free port. Linux gives it to no other program as long as the socket is open, but the node can listen on it. Other systems
/// would refuse the node, so the socket is closed there.
pub(super) fn hold_free_port() -> io::Result<(SocketAddr, Option<TcpSocket>)> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
    Ok((socket.local_addr()?, cfg!(target_os = "linux").then_some(socket)))
}
