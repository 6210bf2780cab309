//! Wakes the tasks that follow the ledger's events, whenever an applied log entry has produced a new event.

use std::sync::Arc;

use holdfast_ledger::Effect;
use tokio::sync::watch;

use crate::replica::{BookView, EffectSink};
use crate::storage::applied_log::AppliedRecord;

/// An [`EffectSink`] that publishes the number of the last event, and passes everything on.
pub struct EventBell {
    last: Arc<watch::Sender<u64>>,
    next: Box<dyn EffectSink>,
}

/// Creates receivers that watch the number of the last event.
#[derive(Clone, Debug)]
pub struct EventEar(Arc<watch::Sender<u64>>);

impl EventBell {
    /// A bell that passes everything on to `next`.
    pub fn before(next: Box<dyn EffectSink>) -> (EventBell, EventEar) {
        let last = Arc::new(watch::Sender::new(0));
        (EventBell { last: Arc::clone(&last), next }, EventEar(last))
    }
}

impl EventEar {
    /// A receiver of the numbers that follow from now on.
    pub fn listen(&self) -> watch::Receiver<u64> {
        self.0.subscribe()
    }
}

impl EffectSink for EventBell {
    fn attached(&self, book: BookView) {
        self.next.attached(book);
    }

    fn entry_applied(&self, index: u64, effects: Vec<Effect>) {
        let last = effects.iter().rev().find_map(|effect| match effect {
            Effect::Event(event) => Some(event.sequence),
            Effect::Ended(_) | Effect::Statement(_) => None,
        });
        if let Some(last) = last {
            self.last.send_replace(last);
        }
        self.next.entry_applied(index, effects);
    }

    fn wants_endings(&self) -> bool {
        self.next.wants_endings()
    }

    fn restored(&self, index: u64) {
        // The snapshot may have events that this node has not published.
        self.last.send_modify(|_| {});
        self.next.restored(index);
    }

    fn wants_digests(&self) -> bool {
        self.next.wants_digests()
    }

    fn recorded(&self, record: &AppliedRecord<'_>) {
        self.next.recorded(record);
    }
}
