//! Lets another process of the same user kill a node of a development cluster for a while.
//!
//! Each node has a Unix socket in the temporary directory, named after its client address. Whoever sends `KILL` to it gets `KILL`
//! back when the node is dead. The node is started again when that connection ends, so also if the other process is interrupted.

use std::fs::Permissions;
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};

const KILL: u8 = b'K';

/// How long either end waits for the other's byte. Long enough for a busy machine.
const BYTE_TIMEOUT: Duration = Duration::from_secs(10);

/// The socket of one node.
pub struct KillSwitch {
    listener: UnixListener,
    path: PathBuf,
}

impl KillSwitch {
    /// Listens for the node with this client address. The cluster holds that address, so an existing socket is a leftover.
    pub fn bind(client_address: &str) -> io::Result<KillSwitch> {
        let path = find_path(client_address)?;
        drop(std::fs::remove_file(&path));
        let switch = KillSwitch { listener: UnixListener::bind(&path)?, path };
        std::fs::set_permissions(&switch.path, Permissions::from_mode(0o600))?;
        Ok(switch)
    }

    /// Waits until somebody asks to kill the node.
    pub async fn accept(&self) -> io::Result<Downtime> {
        loop {
            let (mut stream, _) = self.listener.accept().await?;
            if read_kill(&mut stream).await.is_ok() {
                return Ok(Downtime(stream));
            }
        }
    }
}

impl Drop for KillSwitch {
    fn drop(&mut self) {
        drop(std::fs::remove_file(&self.path));
    }
}

/// One end of a connection to a [`KillSwitch`]. The node stays down until this is dropped.
pub struct Downtime(UnixStream);

impl Downtime {
    /// Kills the node with this client address, and returns when it is dead.
    pub async fn begin(client_address: &str) -> io::Result<Downtime> {
        let mut stream = UnixStream::connect(find_path(client_address)?).await?;
        stream.write_u8(KILL).await?;
        read_kill(&mut stream).await?;
        Ok(Downtime(stream))
    }

    /// Tells the other end that the node is dead, and waits until that end is dropped.
    pub async fn confirm_and_wait(mut self) {
        if self.0.write_u8(KILL).await.is_ok() {
            drop(self.0.read_u8().await);
        }
    }
}

async fn read_kill(stream: &mut UnixStream) -> io::Result<()> {
    let byte = tokio::time::timeout(BYTE_TIMEOUT, stream.read_u8()).await??;
    if byte == KILL { Ok(()) } else { Err(io::ErrorKind::InvalidData.into()) }
}

/// The address may come from any cluster, so it is parsed before it becomes a part of a path.
fn find_path(client_address: &str) -> io::Result<PathBuf> {
    let address: SocketAddr = client_address.parse().map_err(io::Error::other)?;
    Ok(std::env::temp_dir().join(format!("holdfast-dev-{}-{}.sock", address.ip(), address.port())))
}
