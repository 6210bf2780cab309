//! The thread that runs the worker on a real machine.

use std::io;
use std::thread::{self, JoinHandle};

use super::SyncWorker;

/// The running sync thread. To stop it, close the log and then join the thread. If this is dropped, the thread runs until the
/// log is closed.
#[derive(Debug)]
pub struct SyncThread {
    handle: JoinHandle<io::Result<()>>,
}

impl SyncThread {
    /// Waits until the log was closed and everything queued is durable, or until the log has failed. Returns the thread's
    /// result.
    pub fn join(self) -> io::Result<()> {
        self.handle.join().unwrap_or_else(|_| Err(io::Error::other("the log's sync thread panicked")))
    }
}

/// Starts a thread that writes and syncs queued changes at once.
pub fn spawn_sync_thread(mut worker: SyncWorker) -> io::Result<SyncThread> {
    let handle = thread::Builder::new().name("log-sync".into()).spawn(move || {
        while wait_for_work(&worker) {
            worker.run_once()?;
        }
        worker.close()
    })?;
    Ok(SyncThread { handle })
}

/// Waits until something is queued. Returns false if the log is closed and nothing is queued.
fn wait_for_work(worker: &SyncWorker) -> bool {
    let shared = worker.shared();
    let mut state = shared.lock();
    loop {
        if state.has_work() || state.poison.is_some() {
            return true;
        }
        if state.closed {
            return false;
        }
        shared.work.wait(&mut state);
    }
}
