//! Connects the node with the history index. This file encodes the effects of log entries for the index, and decodes
//! them for the `History` service. The usage record replaces the index: once that record has begun, the index gets
//! nothing more.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use holdfast_ledger::event::Statement;
use holdfast_ledger::{Effect, Receipt};
use holdfast_proto::usage::history_event;
use holdfast_proto::v1;
use holdfast_proto::v1::history_entry::What;
use prost::Message;

use crate::replica::{BookView, EffectSink};
use crate::storage::applied_log::AppliedRecord;
use crate::storage::history::{HistoryArchive, HistoryBatch, HistoryError, HistoryId, HistoryRecord};

/// Writes the effects of entries from before the usage record into the index.
pub struct HistorySink {
    archive: Arc<HistoryArchive>,
    retention_ms: u64,
    book: OnceLock<BookView>,
    /// The book's revision before the entry being applied.
    revision_before: AtomicU64,
    /// The last log index that was written, or restored from a snapshot.
    covered_index: AtomicU64,
    has_record_begun: AtomicBool,
    /// The index was removed, because all its records were older than the retention.
    is_removed: AtomicBool,
}

impl HistorySink {
    /// Removes the index `retention_ms` after the usage record has begun.
    pub fn new(archive: Arc<HistoryArchive>, retention_ms: u64) -> Self {
        HistorySink {
            archive,
            retention_ms,
            book: OnceLock::new(),
            revision_before: AtomicU64::new(0),
            covered_index: AtomicU64::new(0),
            has_record_begun: AtomicBool::new(false),
            is_removed: AtomicBool::new(false),
        }
    }

    /// Whether the usage record has begun. Removes the index once that was long enough ago.
    fn check_usage_record_begun(&self) -> bool {
        if self.is_removed.load(Ordering::Relaxed) {
            return true;
        }
        let times = self.book.get().map(|book| book.read(|book| (book.record_began_ms(), book.clock_ms())));
        let Some((began_ms, now_ms)) = times.filter(|(began_ms, _)| *began_ms > 0) else { return false };
        self.has_record_begun.store(true, Ordering::Relaxed);
        let is_too_old = now_ms.saturating_sub(began_ms) > self.retention_ms;
        self.is_removed.store(is_too_old && self.archive.remove(), Ordering::Relaxed);
        true
    }
}

impl EffectSink for HistorySink {
    fn attached(&self, book: BookView) {
        // A sink has one replica.
        let _ = self.book.set(book);
    }

    fn entry_applied(&self, index: u64, effects: Vec<Effect>) {
        let revision_before = self.revision_before.load(Ordering::Relaxed);
        // The entry that begins the usage record may also have effects from before the record began, so the index still
        // gets it. That is not so for the first entry of a new cluster.
        let may_precede_record = self.wants_endings() && revision_before > 0;
        if (self.check_usage_record_begun() && !may_precede_record) || effects.is_empty() {
            return;
        }
        let since_index = self.covered_index.swap(index, Ordering::Relaxed);
        self.archive
            .add(&HistoryBatch { since_index, ..to_history_batch(index, revision_before + 1, &effects) });
    }

    fn wants_digests(&self) -> bool {
        false
    }

    fn recorded(&self, record: &AppliedRecord<'_>) {
        self.revision_before.store(record.revision_before, Ordering::Relaxed);
    }

    fn wants_endings(&self) -> bool {
        !self.has_record_begun.load(Ordering::Relaxed)
    }

    fn restored(&self, index: u64) {
        self.check_usage_record_begun();
        self.covered_index.store(index, Ordering::Relaxed);
    }
}

/// The batch of one entry's effects, whose first command has `first_revision`.
fn to_history_batch(index: u64, first_revision: u64, effects: &[Effect]) -> HistoryBatch {
    let records: Vec<HistoryRecord> =
        effects.iter().map(|effect| to_history_record(effect, first_revision)).collect();
    HistoryBatch {
        since_index: 0,
        index,
        first_revision,
        last_revision: records.iter().map(|record| record.revision).max().unwrap_or(first_revision),
        clock_ms: records.iter().map(|record| record.at_ms).max().unwrap_or(0),
        records,
    }
}

fn to_history_record(effect: &Effect, first_revision: u64) -> HistoryRecord {
    match effect {
        Effect::Ended(receipt) => ended_record(receipt),
        Effect::Event(event) => {
            let body = history_event(event);
            HistoryRecord {
                id: HistoryId::Event(event.sequence),
                revision: event.revision,
                at_ms: event.at_ms,
                tenant: (!body.tenant.is_empty()).then(|| body.tenant.clone()),
                body: body.encode_to_vec(),
            }
        }
        // A statement has no revision of its own: it gets that of the entry's first command.
        Effect::Statement(statement) => statement_record(statement, first_revision),
    }
}

/// The record of an ended reservation, or of its correction.
fn ended_record(receipt: &Receipt) -> HistoryRecord {
    let id = receipt.id.0.to_be_bytes();
    let (id, revision, at_ms) = match receipt.correction() {
        Some(correction) => (HistoryId::Correction(id), correction.revision, correction.at_ms),
        None => (
            HistoryId::Reservation(id),
            receipt.ended_revision.unwrap_or(receipt.reserved_revision),
            receipt.ended_at_ms.unwrap_or(receipt.reserved_at_ms),
        ),
    };
    let tenant = Some(receipt.hold.subject.tenant.to_string());
    HistoryRecord { id, revision, at_ms, tenant, body: v1::Receipt::from(receipt).encode_to_vec() }
}

fn statement_record(statement: &Statement, revision: u64) -> HistoryRecord {
    let Statement { lineage, generation, epoch_start_ms, at_ms, .. } = statement;
    let epoch = epoch_start_ms.map_or_else(|| "continuous".to_owned(), |start| start.to_string());
    HistoryRecord {
        id: HistoryId::Statement(format!("{lineage} {generation} {epoch}").into_bytes()),
        revision,
        at_ms: *at_ms,
        tenant: lineage.tenant.as_ref().map(ToString::to_string),
        body: v1::HistoryStatement::from(statement).encode_to_vec(),
    }
}

/// A record as an entry of the `History` service.
///
/// # Errors
/// The stored body cannot be decoded.
pub fn entry(record: &HistoryRecord) -> Result<v1::HistoryEntry, HistoryError> {
    let body = record.body.as_slice();
    let what = match record.id {
        HistoryId::Reservation(_) | HistoryId::Correction(_) => v1::Receipt::decode(body).map(What::Ended),
        HistoryId::Event(_) => v1::HistoryEvent::decode(body).map(What::Event),
        HistoryId::Statement(_) => v1::HistoryStatement::decode(body).map(What::Statement),
    };
    let what = what.map_err(|error| HistoryError::Failed(error.to_string()))?;
    Ok(v1::HistoryEntry { revision: record.revision, at_ms: record.at_ms, what: Some(what) })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::collections::BTreeMap;

    use holdfast_ledger::Unit;
    use holdfast_ledger::event::{Event, EventKind};
    use holdfast_ledger::record::{Columns, Lane, LineageKey};

    use super::*;

    fn event(sequence: u64, kind: EventKind) -> Effect {
        Effect::Event(Arc::new(Event { sequence, at_ms: 5_000, revision: 7, kind }))
    }

    fn history_event(effect: &Effect) -> (HistoryRecord, v1::HistoryEvent) {
        let record = to_history_record(effect, 6);
        match entry(&record).unwrap() {
            v1::HistoryEntry { revision, at_ms: 5_000, what: Some(What::Event(event)) } => {
                assert_eq!(revision, record.revision);
                (record, event)
            }
            other => panic!("not an event: {other:?}"),
        }
    }

    #[test]
    fn events_come_out_with_whom_they_are_about() {
        let set = EventKind::TenantSet {
            generation: 3,
            tenant: "acme".parse().unwrap(),
            actor: "ops".parse().unwrap(),
        };
        let (record, wire) = history_event(&event(9, set));
        assert_eq!((record.id, record.tenant.as_deref()), (HistoryId::Event(9), Some("acme")));
        assert_eq!((wire.sequence, wire.kind.as_str(), wire.tenant.as_str()), (9, "TENANT_SET", "acme"));
        assert_eq!(wire.text, "generation 3, by ops");

        let published =
            EventKind::PlanPublished { generation: 4, forced: false, actor: "ops".parse().unwrap() };
        let (record, wire) = history_event(&event(10, published));
        assert_eq!((record.tenant, wire.kind.as_str()), (None, "PLAN_PUBLISHED"));
    }

    #[test]
    fn a_statement_comes_out_with_its_columns() {
        let lineage = LineageKey {
            limit: "month-tokens".parse().unwrap(),
            tenant: Some("acme".parse().unwrap()),
            user: None,
            route: None,
            model: None,
            region: None,
            lane: Lane::Shadow,
        };
        let columns = Columns { granted: 100, spent: 70, forfeited: 30, ..Columns::default() };
        let statement = Statement {
            lineage: Arc::new(lineage.into()),
            unit: Unit::Tokens,
            generation: 3,
            epoch_start_ms: Some(4_000),
            columns,
            at_ms: 5_000,
        };
        let record = to_history_record(&Effect::Statement(Arc::new(statement)), 6);
        assert_eq!((record.revision, record.at_ms, record.tenant.as_deref()), (6, 5_000, Some("acme")));
        let Some(What::Statement(wire)) = entry(&record).unwrap().what else { panic!("no statement") };
        assert_eq!(wire.subject.as_ref().unwrap().limit, "month-tokens");
        assert_eq!((wire.shadow, wire.generation, wire.epoch_start_ms), (true, 3, Some(4_000)));
        assert_eq!(wire.unit(), v1::Unit::Tokens);
        let columns: BTreeMap<&str, &str> =
            wire.columns.iter().map(|(name, sum)| (&**name, &**sum)).collect();
        assert_eq!(columns, [("forfeited", "30"), ("granted", "100"), ("spent", "70")].into());
    }

    #[test]
    fn a_batch_is_everything_from_its_entrys_first_revision_on() {
        let published = |sequence| {
            event(
                sequence,
                EventKind::PlanPublished { generation: 4, forced: false, actor: "ops".parse().unwrap() },
            )
        };
        let batch = to_history_batch(20, 6, &[published(1), published(2)]);
        assert_eq!(
            (batch.index, batch.first_revision, batch.last_revision, batch.clock_ms),
            (20, 6, 7, 5_000)
        );
        assert_eq!(batch.records.len(), 2);
    }

    #[test]
    fn a_body_that_is_no_message_is_an_error() {
        let mut damaged = to_history_record(
            &event(
                1,
                EventKind::PlanPublished { generation: 4, forced: false, actor: "ops".parse().unwrap() },
            ),
            6,
        );
        damaged.body = vec![0xff; 3];
        assert!(entry(&damaged).is_err());
    }
}
