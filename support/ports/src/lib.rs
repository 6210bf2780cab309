//! Sets the backlog of a server's port. Also holds a loopback port without listening on it, for tests and development clusters.
//!
//! A port that is found free and then released can be taken by another program before its server listens on it, or while that server
//! is stopped. A port that stays bound cannot.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::AsFd;

use socket2::{Domain, SockRef, Socket, Type};

/// Lets as many connections wait at a listener as the system allows. Every port of the product goes through this.
///
/// The standard library and Tokio ask for 128. The system drops the rest of a larger burst, and those callers try again only
/// after a second.
///
/// # Errors
/// The socket cannot listen.
pub fn raise_backlog<L: AsFd>(listener: L) -> io::Result<L> {
    // A second `listen` changes only the backlog, which the system cuts to its maximum.
    SockRef::from(&listener).listen(i32::MAX)?;
    Ok(listener)
}

/// A port of 127.0.0.1 that is bound, but has no listener. Connections to it are refused. Until it is dropped, the system gives it
/// to nobody who asks for a free port.
#[derive(Debug)]
pub struct HeldPort {
    address: SocketAddr,
    _socket: Option<Socket>,
}

impl HeldPort {
    /// Holds a free port for a server, which can listen on it, stop, and listen again. Only Linux lets it do so beside the holder,
    /// so other systems get the port back at once.
    ///
    /// # Errors
    /// No port is free.
    pub fn any() -> io::Result<HeldPort> {
        HeldPort::at(0)
    }

    /// Like [`HeldPort::any`], for this port.
    ///
    /// # Errors
    /// The port is in use, or is not allowed.
    pub fn at(port: u16) -> io::Result<HeldPort> {
        let held = HeldPort::bind(port, true)?;
        Ok(if cfg!(target_os = "linux") { held } else { HeldPort { address: held.address, _socket: None } })
    }

    /// Holds a free port on which no server can listen: the address of one that is gone.
    ///
    /// # Errors
    /// No port is free.
    pub fn refusing() -> io::Result<HeldPort> {
        HeldPort::bind(0, false)
    }

    fn bind(port: u16, is_shared: bool) -> io::Result<HeldPort> {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
        socket.set_reuse_address(is_shared)?;
        socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, port)).into())?;
        let address = socket.local_addr()?.as_socket().ok_or(io::ErrorKind::AddrNotAvailable)?;
        Ok(HeldPort { address, _socket: Some(socket) })
    }

    /// The port's number.
    pub fn port(&self) -> u16 {
        self.address.port()
    }

    /// `127.0.0.1:PORT`.
    pub fn address(&self) -> String {
        self.address.to_string()
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::net::{TcpListener, TcpStream};

    use super::*;

    fn is_refused(held: &HeldPort) -> bool {
        TcpStream::connect(held.address())
            .is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
    }

    #[test]
    fn a_server_can_listen_stop_and_listen_again() {
        let held = HeldPort::any().unwrap();
        for _start in 0..2 {
            assert!(is_refused(&held));
            assert!(HeldPort::bind(held.port(), false).is_err(), "another program got the port");
            let _server = TcpListener::bind(held.address()).unwrap();
            assert!(!is_refused(&held));
            assert!(HeldPort::at(held.port()).is_err(), "a port in use was held");
        }
    }

    #[test]
    fn nobody_can_listen_on_a_refusing_port() {
        let held = HeldPort::refusing().unwrap();
        assert!(TcpListener::bind(held.address()).is_err());
        assert!(is_refused(&held));
    }
}
