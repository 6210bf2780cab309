//! Loads the book from a snapshot file. One thread reads and decodes the records while another puts them into the book.

use std::io;
use std::sync::mpsc::sync_channel;

use futures_util::future::join;
use holdfast_ledger::{Book, Record};
use holdfast_proto::records::decode_record;
use openraft_rt::AsyncRuntime;

use super::{Offload, OpenSnapshot};
use crate::limits::raft::{SNAPSHOT_PARTS_AHEAD, SNAPSHOT_RECORDS_PER_STEP};
use crate::storage::snapshot::SnapshotReader;

/// Loads the book and checks the whole file. Also returns the snapshot with its length and checksum.
pub(crate) async fn load_snapshot<R: AsyncRuntime>(
    offload: &Offload,
    snapshot: OpenSnapshot,
) -> io::Result<(Book, OpenSnapshot)> {
    let path = format!("snapshots/{}", snapshot.name);
    let mut parts =
        Parts { reader: SnapshotReader::open(snapshot.file.clone(), path.clone())?, failure: None };
    let (book, read) = match offload {
        Offload::Inline => {
            let book = Book::restore(parts.by_ref().flatten());
            (book, parts.end())
        }
        Offload::Threads => {
            let (sender, receiver) = sync_channel(SNAPSHOT_PARTS_AHEAD);
            let reading = offload.run::<R, _>(move || {
                for part in parts.by_ref() {
                    // Sending fails if the book has refused a record.
                    if sender.send(part).is_err() {
                        break;
                    }
                }
                drop(sender);
                parts.end()
            });
            let restoring = offload.run::<R, _>(move || Ok(Book::restore(receiver.into_iter().flatten())));
            let (read, book) = join(reading, restoring).await;
            (book?, read)
        }
    };
    // The book is valid only if the whole file is.
    let (bytes, crc32c) = read?;
    let book =
        book.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, format!("{path}: {error}")))?;
    Ok((book, OpenSnapshot { bytes, crc32c, ..snapshot }))
}

/// The records of a snapshot in parts, up to the first one that cannot be read.
struct Parts {
    reader: SnapshotReader,
    failure: Option<io::Error>,
}

impl Parts {
    /// Checks the rest of the file. Returns the file's length and checksum.
    fn end(mut self) -> io::Result<(u64, u32)> {
        if let Some(error) = self.failure {
            return Err(error);
        }
        for rest in &mut self.reader {
            rest?;
        }
        Ok(self.reader.totals())
    }

    fn record(&mut self) -> io::Result<Option<Record>> {
        let Some(bytes) = self.reader.next().transpose()? else { return Ok(None) };
        decode_record(&bytes).map(Some).map_err(io::Error::other)
    }
}

impl Iterator for Parts {
    type Item = Vec<Record>;

    fn next(&mut self) -> Option<Vec<Record>> {
        let mut part = Vec::with_capacity(SNAPSHOT_RECORDS_PER_STEP);
        while part.len() < SNAPSHOT_RECORDS_PER_STEP && self.failure.is_none() {
            match self.record() {
                Ok(Some(record)) => part.push(record),
                Ok(None) => break,
                Err(error) => self.failure = Some(error),
            }
        }
        (!part.is_empty()).then_some(part)
    }
}
