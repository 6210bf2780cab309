//! A loopback port that stays with one test.

use tokio::net::TcpSocket;

/// A port that is bound, but has no listener. Connections to it are refused. The system gives it to no other test, so a server of this
/// test can listen on it, stop, and listen again.
pub struct HeldPort(TcpSocket);

impl HeldPort {
    pub fn any() -> HeldPort {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_reuseaddr(true).unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        HeldPort(socket)
    }

    pub fn address(&self) -> String {
        self.0.local_addr().unwrap().to_string()
    }
}
