//! Finds the process that has made a loopback connection, on Linux.

use std::collections::BTreeMap;
use std::fs;
use std::io::Read;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, TcpListener};

use socket2::{Socket, Type};
use tokio::net::TcpStream;

use super::Party;

// Numbers of Linux, see sock_diag(7).
const AF_INET: u8 = 2;
const AF_NETLINK: i32 = 16;
const IPPROTO_TCP: u8 = 6;
const NETLINK_SOCK_DIAG: i32 = 4;
const NLM_F_REQUEST: u16 = 1;
const SOCK_DIAG_BY_FAMILY: u16 = 20;

/// Whether links can find out which process has made a connection. Without this, all cuts between two processes do nothing.
pub fn can_tell_processes_apart() -> bool {
    let finds_own = || {
        let listener = TcpListener::bind("127.0.0.1:0").ok()?;
        let SocketAddr::V4(address) = listener.local_addr().ok()? else { return None };
        inode_of(address, SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, 0))
    };
    cfg!(target_os = "linux") && finds_own().is_some()
}

/// The party whose process is at the other end of `stream`.
pub(super) fn owner_of(stream: &TcpStream, processes: &BTreeMap<Party, u32>) -> Option<Party> {
    if processes.is_empty() || !cfg!(target_os = "linux") {
        return None;
    }
    let (SocketAddr::V4(near), SocketAddr::V4(far)) = (stream.local_addr().ok()?, stream.peer_addr().ok()?)
    else {
        return None;
    };
    let socket = format!("socket:[{}]", inode_of(far, near)?);
    processes.iter().find(|(_, process)| has_open(**process, &socket)).map(|(party, _)| *party)
}

/// The inode of the socket with these two addresses. Asks the kernel for this one socket: reading `/proc/net/tcp` takes tens of ms,
/// so all links would stand still while clients reconnect.
fn inode_of(own: SocketAddrV4, other: SocketAddrV4) -> Option<u32> {
    // `nlmsghdr`: length, type, flags, sequence number and sender.
    let mut request = 72u32.to_ne_bytes().to_vec();
    request.extend([SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST].map(u16::to_ne_bytes).as_flattened());
    request.extend([0; 8]);
    // `inet_diag_req_v2`: family, protocol, no extensions, all states, ports, addresses, any interface and no cookie.
    request.extend([AF_INET, IPPROTO_TCP, 0, 0, 0xff, 0xff, 0xff, 0xff]);
    request.extend([own.port(), other.port()].map(u16::to_be_bytes).as_flattened());
    for address in [own, other] {
        request.extend(address.ip().octets());
        request.extend([0; 12]);
    }
    request.extend([0; 4]);
    request.extend([0xff; 8]);

    let mut kernel = Socket::new(AF_NETLINK.into(), Type::DGRAM, Some(NETLINK_SOCK_DIAG.into())).ok()?;
    kernel.send(&request).ok()?;
    // `nlmsghdr`, and `inet_diag_msg`, which ends with the inode. An error has another type.
    let mut answer = [0; 88];
    let is_found = kernel.read(&mut answer).ok()? == answer.len() && answer[4..6] == request[4..6];
    if !is_found {
        return None;
    }
    answer.last_chunk().map(|inode| u32::from_ne_bytes(*inode))
}

fn has_open(process: u32, socket: &str) -> bool {
    let Ok(files) = fs::read_dir(format!("/proc/{process}/fd")) else { return false };
    files.flatten().any(|file| fs::read_link(file.path()).is_ok_and(|target| target.as_os_str() == socket))
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_process_at_the_other_end_is_found_while_it_has_the_socket() -> std::io::Result<()> {
        assert!(can_tell_processes_apart());
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
        let caller = TcpStream::connect(listener.local_addr()?).await?;
        let (accepted, _) = listener.accept().await?;
        let processes = BTreeMap::from([(1, u32::MAX), (2, std::process::id())]);
        assert_eq!(owner_of(&accepted, &processes), Some(2));
        drop(caller);
        assert_eq!(owner_of(&accepted, &processes), None);
        Ok(())
    }
}
