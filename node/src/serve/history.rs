//! Starts and stops the history index, by the configuration.

use holdfast_ledger::rules::RECORD_NEED;

use super::Fatal;
use super::data::DataDirectory;
use crate::config::NodeConfig;
use crate::history;
use crate::replica::{EffectSink, NoEffects, Replica};
use crate::storage::DiskId;
use crate::storage::history::{HistoryConfig, HistoryReader, HistoryThread};

/// The node's history index. Both fields are `None` if the node keeps no history.
pub(super) struct History {
    pub(super) reader: Option<HistoryReader>,
    thread: Option<HistoryThread>,
}

impl History {
    /// Starts the index's thread, and returns the sink for the book's effects. Does not open any file yet.
    pub(super) fn start(
        config: &NodeConfig,
        data: &DataDirectory,
        disk_id: DiskId,
    ) -> Result<(History, Box<dyn EffectSink>), Fatal> {
        if !config.history.enabled {
            return Ok((History { reader: None, thread: None }, Box::new(NoEffects)));
        }
        let index_config = HistoryConfig {
            disk_id: disk_id.to_bytes(),
            retention_ms: config.history.retention_ms,
            queue_max: usize::try_from(config.history.queue_max).unwrap_or(usize::MAX),
            ..HistoryConfig::default()
        };
        let (sink, reader, thread) = history::start(&data.path().join("history"), index_config)
            .map_err(|error| Fatal::thread(&error))?;
        Ok((History { reader: Some(reader), thread: Some(thread) }, Box::new(sink)))
    }

    /// Opens the index if it exists on disk, or if the active rules version still writes to it. In other cases, its
    /// first records create it. Call this once the node runs.
    pub(super) fn begin(&self, replica: &Replica) {
        let is_written = replica.revision() > 0 && replica.rules_version() < RECORD_NEED.rules_version;
        if let Some(thread) = &self.thread
            && (is_written || self.reader.as_ref().is_some_and(HistoryReader::exists))
        {
            thread.begin();
        }
    }

    pub(super) fn stop(self) {
        if let Some(thread) = self.thread {
            thread.stop();
        }
    }
}
