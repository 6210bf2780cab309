//! Writes the usage record. It takes the rows that each applied log entry produces, collects them in blocks in memory,
//! and appends the blocks to segments.
//!
//! New rows go into the *open* block. When that block is full or old, it is *sealed*: it takes no more rows and waits
//! to be written.

use std::collections::VecDeque;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, OnceLock};

use holdfast_ledger::Book;
use holdfast_ledger::rules::ROWS_IN_COLUMNS;
use holdfast_proto::usage::{RowContext, put_row_of_book};
use parking_lot::Mutex;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::limits::{
    USAGE_BLOCK_AGE_MS, USAGE_BLOCK_BYTES, USAGE_BYTES_ON_UNKNOWN_DISK, USAGE_MESSAGE_BLOCK_BYTES,
    USAGE_SEGMENT_AGE_MS, USAGE_SEGMENT_BYTES, USAGE_WAITING_BYTES_MAX,
};
use crate::storage::usage::{
    Appender, Block, DaySumFiles, Format, Numbers, SegmentBounds, Segments, without,
};
use crate::storage::{Disk, DiskSpace};

/// How long rows are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// By their age, ms.
    pub age_ms: u64,
    /// By the size of all segments. 0: as much as the disk has room for.
    pub bytes_max: u64,
}

impl Default for Retention {
    fn default() -> Self {
        Retention { age_ms: 400 * 24 * 3_600_000, bytes_max: 0 }
    }
}

impl Retention {
    /// The size at which the oldest segments are removed. `bytes` is their size now, and `needed_bytes` the free space that the log and
    /// the next snapshot need.
    pub(super) fn compute_bytes_max(self, space: Option<DiskSpace>, bytes: u64, needed_bytes: u64) -> u64 {
        if self.bytes_max > 0 {
            return self.bytes_max;
        }
        let Some(DiskSpace { free_bytes, total_bytes }) = space else { return USAGE_BYTES_ON_UNKNOWN_DISK };
        // Twice the need, since a backup or a received snapshot can come at the same time. The rest is for indexes.
        let spare_bytes = needed_bytes.saturating_mul(2).saturating_add(total_bytes / 20);
        // Another program that fills the disk must not push out all rows.
        bytes.saturating_add(free_bytes).saturating_sub(spare_bytes).max(total_bytes / 4)
    }
}

/// The rows that are in no segment yet.
#[derive(Default)]
struct UnwrittenRows {
    /// Blocks to write, oldest first. Each stays here until it is in a segment.
    sealed: VecDeque<Block>,
    /// The block that takes the next rows.
    open: Block,
    /// The time of the first row in `open`, ms.
    opened_ms: u64,
    /// The book's last row.
    last: u64,
    /// How many rows are missing; `None`: they were not counted since a snapshot replaced the book.
    missing: Option<u64>,
    /// How often a snapshot has replaced the book.
    restores: u64,
}

impl UnwrittenRows {
    /// Ends the open block. The next row has the number `next`.
    fn seal(&mut self, next: u64) {
        let following = self.open.with_same_room(next);
        let block = std::mem::replace(&mut self.open, following);
        if !block.numbers().is_empty() {
            self.sealed.push_back(block);
        }
    }

    fn blocks(&self) -> impl Iterator<Item = &Block> {
        self.sealed.iter().chain([&self.open])
    }
}

/// A node's copy of the usage record.
pub struct UsageRecord {
    cluster_id: String,
    pub(crate) retention: Retention,
    pub(super) disk: Arc<dyn Disk>,
    /// See [`UsageRecord::bytes_max`].
    pub(super) bytes_max: AtomicU64,
    pub(crate) segments: Arc<Segments>,
    pub(crate) day_sums: DaySumFiles,
    pub(crate) bounds: SegmentBounds,
    waiting: Mutex<UnwrittenRows>,
    appender: Mutex<Appender>,
    is_writing: AtomicBool,
    /// Wakes the thread that writes full blocks. The thread ends with the record.
    writer: OnceLock<Sender<Arc<UsageRecord>>>,
    /// The first error of a write. Nothing is written after it.
    failed: OnceLock<(io::ErrorKind, String)>,
    /// Rows that were copied from other members.
    pub copied: AtomicU64,
    /// Segments that were removed before their time, because the record was too large.
    pub removed_early: AtomicU64,
    /// The age of the oldest block, ms. Metrics must not wait for the disk.
    pub(crate) span_ms: AtomicU64,
}

impl UsageRecord {
    /// Opens the record in a data directory.
    pub fn open(disk: Arc<dyn Disk>, cluster_id: &str, retention: Retention) -> io::Result<UsageRecord> {
        let segments = Arc::new(Segments::open(Arc::clone(&disk))?);
        let day_sums = DaySumFiles::open(Arc::clone(&disk))?;
        let bytes_max = retention.compute_bytes_max(disk.space()?, segments.bytes() + day_sums.bytes(), 0);
        // Retention removes whole segments, so each is a small part of what is kept.
        let bounds = SegmentBounds {
            bytes: USAGE_SEGMENT_BYTES.min(bytes_max / 16),
            age_ms: USAGE_SEGMENT_AGE_MS.min(retention.age_ms / 16),
        };
        Ok(UsageRecord {
            cluster_id: cluster_id.to_owned(),
            retention,
            disk,
            bytes_max: AtomicU64::new(bytes_max),
            appender: Mutex::new(Appender::new(Arc::clone(&segments), bounds)),
            segments,
            day_sums,
            bounds,
            waiting: Mutex::new(UnwrittenRows { missing: Some(0), ..UnwrittenRows::default() }),
            is_writing: AtomicBool::new(false),
            writer: OnceLock::new(),
            failed: OnceLock::new(),
            copied: AtomicU64::new(0),
            span_ms: AtomicU64::new(0),
            removed_early: AtomicU64::new(0),
        })
    }

    /// Lets an empty record begin at a number, for a restore. Returns what takes the rows from there on.
    pub(crate) fn begin_at(&self, first: u64) -> io::Result<Appender> {
        self.segments.remove_before(first)?;
        Ok(Appender::new(Arc::clone(&self.segments), self.bounds))
    }

    /// The id of the usage record, which every new row carries. 0: the book has not begun a record yet.
    pub fn id_for(&self, book: &Book) -> u64 {
        self.id_from_start_time(book.record_began_ms())
    }

    /// The same for a book whose record began at this time.
    pub(crate) fn id_from_start_time(&self, began_ms: u64) -> u64 {
        match began_ms {
            0 => 0,
            began_ms => xxh3_64_with_seed(self.cluster_id.as_bytes(), began_ms).max(1),
        }
    }

    /// Takes the rows of the entry that the book has just applied.
    pub(crate) fn take_rows(&self, book: &Book) {
        let rows = book.rows();
        let at_ms = book.clock_ms();
        if rows.rows.is_empty() {
            return;
        }
        let currency = book.plan().and_then(|published| published.plan.currency.as_deref());
        let context = RowContext { record: self.id_for(book), at_ms, currency, legs: &rows.legs };
        let (format, bytes_max) = if book.rules_version() >= ROWS_IN_COLUMNS {
            // Retention removes whole blocks, so a small record has small ones.
            let segment_bytes = usize::try_from(self.bounds.bytes).unwrap_or(usize::MAX);
            (Format::Columns, segment_bytes.clamp(USAGE_MESSAGE_BLOCK_BYTES, USAGE_BLOCK_BYTES))
        } else {
            (Format::Messages, USAGE_MESSAGE_BLOCK_BYTES)
        };
        let mut waiting = self.waiting.lock();
        for row in &rows.rows {
            let open = &waiting.open;
            if open.bytes() >= bytes_max || open.numbers().end != row.number || open.format() != format {
                waiting.seal(row.number);
            }
            if waiting.open.numbers().is_empty() {
                waiting.opened_ms = at_ms;
            }
            match format {
                Format::Columns => waiting.open.push(at_ms, |out| put_row_of_book(out, row, book, &context)),
                Format::Messages => {
                    waiting.open.push_message(at_ms, |out| put_row_of_book(out, row, book, &context))
                }
            }
        }
        waiting.last = book.last_row();
    }

    /// A snapshot has replaced the book. The rows up to its last one will not come.
    pub(crate) fn note_restore(&self, book: &Book) {
        let mut waiting = self.waiting.lock();
        (waiting.last, waiting.missing, waiting.restores) = (book.last_row(), None, waiting.restores + 1);
    }

    /// The numbers of all rows that are not removed. Some of them may be missing.
    pub fn kept(&self) -> Numbers {
        let end = self.waiting.lock().last + 1;
        self.segments.first_kept().min(end)..end
    }

    /// The rows of a range that this node lacks, without those that retention has removed.
    pub fn missing(&self, numbers: Numbers) -> Vec<Numbers> {
        // Blocks move from memory to the segments. Looking at memory first ensures that a block which moves meanwhile
        // is still seen.
        let waiting: Vec<Numbers> = self.waiting.lock().blocks().map(Block::numbers).collect();
        self.segments
            .missing(numbers)
            .into_iter()
            .flat_map(|missing| without(missing, waiting.iter().cloned()))
            .collect()
    }

    /// The book's last row and the number of missing rows, without waiting for the disk. `u64::MAX`: they are not counted yet.
    pub fn completeness(&self) -> (u64, u64) {
        let waiting = self.waiting.lock();
        (waiting.last, waiting.missing.unwrap_or(u64::MAX))
    }

    /// Finds all missing rows, and counts them for [`UsageRecord::completeness`].
    pub(crate) fn count_missing(&self) -> Vec<Numbers> {
        let restores = self.waiting.lock().restores;
        let missing = self.missing(self.kept());
        let mut waiting = self.waiting.lock();
        // The count is outdated if a snapshot has replaced the book meanwhile.
        if waiting.restores == restores {
            waiting.missing = Some(missing.iter().map(|numbers| numbers.end - numbers.start).sum());
        }
        missing
    }

    /// The size of the segments and the daily sums.
    pub fn bytes(&self) -> u64 {
        self.segments.bytes() + self.day_sums.bytes()
    }

    /// The size at which the oldest segments are removed.
    pub fn bytes_max(&self) -> u64 {
        self.bytes_max.load(Ordering::Relaxed)
    }

    /// The block with a row. `None`: this node does not have the row.
    pub fn block(&self, number: u64) -> io::Result<Option<Block>> {
        let waiting = self.waiting.lock().blocks().find(|block| block.numbers().contains(&number)).cloned();
        if waiting.is_some() { Ok(waiting) } else { self.segments.read(number) }
    }

    /// Whether blocks wait and nobody writes them. The caller must then call [`UsageRecord::write`].
    pub(crate) fn needs_writer(&self) -> bool {
        !self.waiting.lock().sealed.is_empty() && !self.is_writing.swap(true, Ordering::AcqRel)
    }

    /// Lets the record's own thread write the blocks that are full.
    pub(crate) fn wake_writer(self: &Arc<Self>) -> io::Result<()> {
        if !self.needs_writer() {
            return Ok(());
        }
        if self.writer.get().is_none() {
            let (sender, woken) = channel::<Arc<UsageRecord>>();
            // An error can be dropped here: it stays in `failed`, and the record's background task then stops the node.
            let write = move || {
                for record in woken {
                    drop(record.write());
                }
            };
            std::thread::Builder::new().name("usage-write".into()).spawn(write)?;
            self.writer.get_or_init(|| sender);
        }
        drop(self.writer.get().map(|writer| writer.send(Arc::clone(self))));
        Ok(())
    }

    /// Whether apply has to wait for [`UsageRecord::write`].
    pub(crate) fn is_behind(&self) -> bool {
        self.waiting.lock().sealed.iter().map(|block| block.bytes()).sum::<usize>() >= USAGE_WAITING_BYTES_MAX
    }

    /// Writes the blocks that are full now.
    pub(crate) fn write(&self) -> io::Result<()> {
        let written = self.with_appender(|_| Ok(()));
        self.is_writing.store(false, Ordering::Release);
        written
    }

    /// Makes all rows so far durable.
    pub fn sync(&self) -> io::Result<()> {
        self.seal_if(|_| true);
        self.with_appender(|appender| appender.sync())
    }

    /// Writes a block and closes a segment if they are old at the book's time `now_ms`.
    pub(crate) fn write_old(&self, now_ms: u64) -> io::Result<()> {
        let age_ms = USAGE_BLOCK_AGE_MS.min(self.bounds.age_ms);
        self.seal_if(|waiting| now_ms.saturating_sub(waiting.opened_ms) >= age_ms);
        self.with_appender(|appender| appender.close_if_due(now_ms))
    }

    fn seal_if(&self, is_due: impl FnOnce(&UnwrittenRows) -> bool) {
        let mut waiting = self.waiting.lock();
        if is_due(&waiting) {
            let next = waiting.open.numbers().end;
            waiting.seal(next);
        }
    }

    /// Writes the sealed blocks, and then calls `then`.
    fn with_appender(&self, then: impl FnOnce(&mut Appender) -> io::Result<()>) -> io::Result<()> {
        let mut appender = self.appender.lock();
        if let Some((kind, why)) = self.failed.get() {
            return Err(io::Error::new(*kind, why.clone()));
        }
        let sealed: Vec<Block> = self.waiting.lock().sealed.iter().cloned().collect();
        let mut blocks = sealed.iter();
        let written = blocks.try_for_each(|block| {
            appender.append(block).map(|_| drop(self.waiting.lock().sealed.pop_front()))
        });
        written.and_then(|()| then(&mut appender)).map_err(|error| {
            let (kind, why) =
                self.failed.get_or_init(|| (error.kind(), format!("cannot write the usage record: {error}")));
            io::Error::new(*kind, why.clone())
        })
    }
}
