//! Stores operations in the journal, by the id of the reservation.

use std::sync::Arc;

use super::record::Record;
use crate::ReservationId;
use crate::admission::engine::journal::{Change, Entry, Journal, JournalError, PendingSync, Space};

pub(super) struct OperationRecords(pub(super) Arc<Journal>);

impl OperationRecords {
    /// Writes a record. Returns when it is synced to disk.
    pub(super) async fn put(&self, id: ReservationId, record: &Record) -> Result<(), JournalError> {
        self.begin_put(id, record).await?.wait().await
    }

    /// As [`OperationRecords::put`], for a caller that has other work before it waits for the disk.
    pub(super) async fn begin_put(
        &self,
        id: ReservationId,
        record: &Record,
    ) -> Result<PendingSync<'_>, JournalError> {
        self.0.begin_put(Space::OPERATIONS, &encode_key(id), record.encode().map_err(JournalError)?).await
    }

    /// Queues a record. It is on disk after the journal's next flush.
    pub(super) async fn queue_put(&self, id: ReservationId, record: &Record) -> Result<(), JournalError> {
        let change = Change::put(Space::OPERATIONS, &encode_key(id), record.encode().map_err(JournalError)?)?;
        self.0.change([Some(change), None]).await
    }

    /// Writes a record in the background, best effort. After a crash the journal may have the record before.
    pub(super) fn put_soon(&self, id: ReservationId, record: &Record) {
        if let Ok(value) = record.encode() {
            self.0.put_soon(Space::OPERATIONS, &encode_key(id), value);
        }
    }

    /// Removes a record in the background. If a crash prevents this, the next start ends the operation again, which changes
    /// nothing.
    pub(super) async fn forget(&self, id: ReservationId) {
        self.0.forget(Space::OPERATIONS, &encode_key(id)).await;
    }
}

fn encode_key(id: ReservationId) -> [u8; 16] {
    id.0.to_be_bytes()
}

/// The operations that an earlier incarnation left in the journal, the oldest reservation first.
pub(super) fn recover_operations(entries: &[Entry]) -> Vec<(ReservationId, Record)> {
    let mut records = Vec::new();
    for entry in entries.iter().filter(|entry| entry.space == Space::OPERATIONS) {
        match read(&entry.key, &entry.value) {
            Ok(record) => records.push(record),
            // The record stays in the journal, since a newer gateway may be able to read it.
            Err(why) => tracing::error!(
                why,
                "an operation of the journal cannot be read. If it was running, its reservation becomes USAGE_UNKNOWN: `holdfast unknown list` shows it"
            ),
        }
    }
    records
}

fn read(key: &[u8], value: &[u8]) -> Result<(ReservationId, Record), String> {
    let id: [u8; 16] =
        key.try_into().map_err(|_| format!("a key has {} bytes; it must have 16", key.len()))?;
    let id = ReservationId(u128::from_be_bytes(id));
    let record = Record::decode(value).map_err(|why| format!("the record of {id} {why}"))?;
    Ok((id, record))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn record(operation: &str) -> Record {
        Record { operation: operation.into(), began_ms: 1, ..Record::default() }
    }

    #[tokio::test]
    async fn a_record_that_cannot_be_read_hides_no_other_and_stays() {
        let dir = tempfile::tempdir().unwrap();
        let (journal, _) = Journal::open(dir.path(), None).unwrap();
        let records = OperationRecords(Arc::new(journal));
        records.put(ReservationId(4), &record("d")).await.unwrap();
        records.put(ReservationId(3), &record("c")).await.unwrap();
        records.put(ReservationId(1), &record("a")).await.unwrap();
        records.forget(ReservationId(4)).await;
        let newer = (encode_key(ReservationId(2)), vec![99, 1]);
        records.0.put(Space::OPERATIONS, &newer.0, newer.1.clone()).await.unwrap();
        records.0.put(Space(200), b"another's", vec![1]).await.unwrap();
        records.0.close().await;

        let (_, entries) = Journal::open(dir.path(), None).unwrap();
        assert_eq!(
            recover_operations(&entries),
            [(ReservationId(1), record("a")), (ReservationId(3), record("c"))]
        );
        // The record is still there for a gateway that can read it.
        assert!(entries.iter().any(|entry| (entry.key.as_slice(), &entry.value) == (&newer.0, &newer.1)));
    }
}
