//! Records every applied entry in a file (`serve --applied-log`), and passes the effects on.

use std::path::Path;

use holdfast_ledger::Effect;
use parking_lot::Mutex;

use crate::replica::{BookView, EffectSink};
use crate::storage::applied_log::{AppliedLog, AppliedRecord};

/// An [`EffectSink`] that records entries and passes everything on.
pub struct Recording {
    log: Mutex<AppliedLog>,
    next: Box<dyn EffectSink>,
}

impl Recording {
    /// Records into the file at `path`; effects go to `next`.
    pub fn open(path: &Path, next: Box<dyn EffectSink>) -> std::io::Result<Recording> {
        Ok(Recording { log: Mutex::new(AppliedLog::open(path)?), next })
    }
}

impl EffectSink for Recording {
    fn attached(&self, book: BookView) {
        self.next.attached(book);
    }

    fn entry_applied(&self, index: u64, effects: Vec<Effect>) {
        self.next.entry_applied(index, effects);
    }

    fn wants_endings(&self) -> bool {
        self.next.wants_endings()
    }

    fn restored(&self, index: u64) {
        self.next.restored(index);
    }

    fn recorded(&self, record: &AppliedRecord<'_>) {
        let appended = self.log.lock().append(record);
        // The node itself does not need the file. Its readers report "inconclusive" if an entry is missing.
        if let Err(error) = appended {
            let index = record.index;
            tracing::error!("cannot write entry {index} to the applied log: {error}; the file now has a gap");
        }
        self.next.recorded(record);
    }
}
