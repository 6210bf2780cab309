//! The thread that keeps the index of the usage record up to date.

use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

use crate::limits::USAGE_KEEPER_POLL;
use crate::storage::usage::UsageIndex;
use crate::usage::{Indexer, UsageRecord};

/// Dropping it stops the thread and closes the index.
pub(super) struct IndexThread {
    /// The thread and the sender that it waits on. The channel carries no values.
    running: Option<(Sender<()>, JoinHandle<()>)>,
}

impl IndexThread {
    pub(super) fn start(record: Arc<UsageRecord>, index: Arc<UsageIndex>) -> std::io::Result<IndexThread> {
        let (sender, stop) = channel();
        let run = move || {
            let (mut indexer, mut pause) = (Indexer::new(record, Arc::clone(&index)), Duration::ZERO);
            while stop.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
                pause = if indexer.step() { Duration::ZERO } else { USAGE_KEEPER_POLL };
            }
            index.close();
        };
        let thread = std::thread::Builder::new().name("usage-index".into()).spawn(run)?;
        Ok(IndexThread { running: Some((sender, thread)) })
    }
}

impl Drop for IndexThread {
    fn drop(&mut self) {
        if let Some((sender, thread)) = self.running.take() {
            drop(sender);
            let _ = thread.join();
        }
    }
}
