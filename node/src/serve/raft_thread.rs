//! Runs Raft on its own thread and runtime, separate from client traffic.
//!
//! On a shared runtime, many clients could delay a leader's heartbeats.

use std::io;
use std::net::SocketAddr;
use std::thread::JoinHandle;

use holdfast_tls::{Acceptor, Incoming, grpc};
use openraft_rt_tokio::TokioRuntime;
use tokio::net::TcpListener;
use tokio::sync::oneshot;

use crate::limits::raft::{
    KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT, PEER_HANDSHAKES_MAX, STREAM_WINDOW_BYTES,
};
pub use crate::on_tokio::TokioNode;
use crate::peers::grpc::service;
use crate::raft::start::{NodeParts, StartError};
use crate::start::start_with_seeds;

/// Raft's thread, which also serves the peer port.
#[derive(Debug)]
pub struct RaftThread {
    stop: Option<oneshot::Sender<()>>,
    thread: JoinHandle<io::Result<()>>,
}

impl RaftThread {
    /// Starts a node and serves its peers on `listener`, if `acceptor` accepts them. Returns when the node runs.
    ///
    /// # Errors
    /// As [`crate::start::start`]. The thread has then ended.
    pub async fn start(
        parts: NodeParts,
        listener: std::net::TcpListener,
        acceptor: Acceptor,
    ) -> Result<(TokioNode, Self), StartError> {
        let seeds = parts.mode.peers();
        Self::start_with_seeds(parts, seeds, Some(listener), acceptor).await
    }

    /// As [`RaftThread::start`], with the seeds of [`start_with_seeds`].
    pub(super) async fn start_with_seeds(
        parts: NodeParts,
        seeds: Vec<String>,
        listener: Option<std::net::TcpListener>,
        acceptor: Acceptor,
    ) -> Result<(TokioNode, Self), StartError> {
        let (started_tx, started) = oneshot::channel();
        let (stop_tx, stop) = oneshot::channel();
        let thread = std::thread::Builder::new().name("raft".into()).spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(async move {
                let node = match start_with_seeds::<TokioRuntime>(parts, seeds).await {
                    Ok(node) => node,
                    Err(error) => {
                        // Sending fails only if the caller no longer waits.
                        let _ = started_tx.send(Err(error));
                        return Ok(());
                    }
                };
                let _ = started_tx.send(Ok(node.clone()));
                serve(node, listener, acceptor, stop).await
            })
        })?;
        let node = match started.await {
            Ok(node) => node?,
            Err(_) => return Err(StartError::State("Raft's thread ended while it started".into())),
        };
        Ok((node, RaftThread { stop: Some(stop_tx), thread }))
    }

    /// Stops the node, then its peer port, then the thread. A leader first hands leadership over. Blocks: call it from
    /// a blocking thread.
    pub fn stop(mut self) -> io::Result<()> {
        // An error means that the thread has already ended. `join` returns its result.
        let _ = self.stop.take().map(|stop| stop.send(()));
        self.thread.join().unwrap_or_else(|_| Err(io::Error::other("Raft's thread panicked")))
    }
}

async fn serve(
    node: TokioNode,
    listener: Option<std::net::TcpListener>,
    acceptor: Acceptor,
    stop: oneshot::Receiver<()>,
) -> io::Result<()> {
    let stopping = async {
        // A dropped `RaftThread` stops the node too.
        let _ = stop.await;
        node.shutdown().await;
    };
    let Some(listener) = listener else {
        stopping.await;
        return Ok(());
    };
    listener.set_nonblocking(true)?;
    let incoming = Incoming::new(TcpListener::from_std(listener)?, acceptor, PEER_HANDSHAKES_MAX);
    let (served_tx, served) = oneshot::channel::<()>();
    let server = grpc::build_server()
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(STREAM_WINDOW_BYTES)
        .http2_keepalive_interval(Some(KEEP_ALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEP_ALIVE_TIMEOUT))
        .add_service(service(node.peer_server()));
    let serving = grpc::serve(server, incoming, async {
        // A dropped sender stops the server too.
        let _ = served.await;
    });
    let serving = tokio::spawn(serving);
    let abort = serving.abort_handle();
    stopping.await;
    drop(served_tx);
    // Peers never close their connections, so do not wait for that.
    abort.abort();
    match serving.await {
        Ok(result) => result.map_err(io::Error::other),
        Err(_) => Ok(()),
    }
}

/// Binds a peer port.
///
/// # Errors
/// The address cannot be used, for example because another process uses it. The error names the address.
pub fn bind(address: SocketAddr) -> io::Result<std::net::TcpListener> {
    std::net::TcpListener::bind(address)
        .and_then(holdfast_ports::raise_backlog)
        .map_err(|e| io::Error::new(e.kind(), format!("cannot listen on the peer port {address}: {e}")))
}
