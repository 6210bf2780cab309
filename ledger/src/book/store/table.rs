//! A table of rows, each at its row index. Snapshots share the rows by copy-on-write. The table keeps the sum of its
//! rows' hashes for the digest. A changed row is hashed at the end of the log entry, or later if many entries write it.

use std::any::type_name;
use std::collections::VecDeque;

use xxhash_rust::xxh3::xxh3_128;

use crate::book::store::bytes::RowBytes;
use crate::book::store::cells::{AllCells, Cells, FrozenCells};
use crate::book::store::counted::count;

/// A row is *busy* after this many entries have written it. One request writes its rows in two entries.
const BUSY_WRITES: u8 = 4;

/// A row's count of writes begins again after this many consecutive log entries without a write.
const BUSY_PAUSE_ENTRIES: u16 = 64;

/// Most busy rows that wait for their hash. [`Table::sum`] hashes all of them, which takes about a millisecond.
const WAITING_MAX: usize = 4_096;

/// Waiting rows that each entry hashes, so that rows which are no longer busy make room.
const WAITING_HASHED_PER_ENTRY: usize = 16;

/// A row that can be hashed.
pub(crate) trait Row: Clone {
    /// Distinguishes rows of different tables in the digest.
    const TAG: u8;

    /// Writes the fields that never change while the row exists. They are hashed once.
    fn write_fixed(&self, out: &mut RowBytes);

    /// Writes every other stored field. Two rows may write the same bytes, fixed ones included, only if they are equal.
    fn write(&self, out: &mut RowBytes);
}

#[derive(Clone, Debug)]
struct StoredRow<R> {
    row: R,
    /// The hash that the table's sum contains for this row; 0: not hashed yet.
    hash: u128,
    /// The hash of the fields that never change. `hash` covers it.
    fixed: u128,
    /// A number that the table's owner sets. It is neither stored nor hashed.
    tag: u32,
    /// Distinguishes the row from earlier rows at the same index. Neither stored nor hashed.
    number: u32,
    hashing: HashState,
    /// The number of recent log entries that have written the row.
    writes: u8,
    /// The table's count of log entries at the last of these writes.
    written_in: u16,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HashState {
    /// The row's hash is up to date.
    Done,
    /// The running entry has written the row.
    Dirty,
    /// The row is busy, and one hash will cover the writes of many entries.
    Waiting,
}

impl<R: Row> StoredRow<R> {
    /// Counts an entry that has written the row. Returns whether the row is busy.
    fn count_write(&mut self, entry: u16) -> bool {
        let is_recent = entry.wrapping_sub(self.written_in) <= BUSY_PAUSE_ENTRIES;
        self.writes = if is_recent { self.writes.saturating_add(1) } else { 1 };
        self.written_in = entry;
        self.writes >= BUSY_WRITES
    }

    /// Hashes the row, and replaces its earlier hash in `sum`.
    fn rehash(&mut self, sum: &mut u128, bytes: &mut RowBytes) {
        let hash = hash_row(self.fixed, &self.row, bytes);
        *sum = sum.wrapping_sub(self.hash).wrapping_add(hash);
        self.hash = hash;
        self.hashing = HashState::Done;
    }
}

/// Rows by row index.
#[derive(Debug)]
pub(crate) struct Table<R, const N: usize = 8> {
    cells: Cells<StoredRow<R>, N>,
    /// Rows that were ever put in, modulo 2^32.
    rows_inserted: u32,
    /// Entries that have ended, modulo 2^16.
    entries: u16,
    /// The sum of the hashes in the stored rows.
    sum: u128,
    /// The indexes of the rows that the running log entry has written.
    dirty: Vec<u32>,
    /// The indexes of the waiting rows, oldest first. No snapshot shares these rows.
    waiting: VecDeque<u32>,
}

impl<R, const N: usize> Default for Table<R, N> {
    fn default() -> Self {
        Table {
            cells: Cells::default(),
            rows_inserted: 0,
            entries: 0,
            sum: 0,
            dirty: Vec::new(),
            waiting: VecDeque::new(),
        }
    }
}

impl<R: Row, const N: usize> Table<R, N> {
    pub(crate) fn len(&self) -> usize {
        self.cells.len()
    }

    /// All taken row indexes are below this one.
    pub(crate) fn index_end(&self) -> u32 {
        self.cells.index_end()
    }

    /// The sum of the rows' hashes. Call it between entries.
    pub(crate) fn sum(&self) -> u128 {
        let mut bytes = RowBytes::default();
        self.waiting.iter().filter_map(|row_index| self.cells.find(*row_index)).fold(
            self.sum,
            |sum, entry| {
                sum.wrapping_sub(entry.hash).wrapping_add(hash_row(entry.fixed, &entry.row, &mut bytes))
            },
        )
    }

    /// Begins to load a row into the processor's cache.
    #[inline]
    pub(crate) fn prefetch(&self, row_index: u32) {
        self.cells.prefetch(row_index);
    }

    #[inline]
    fn find_stored(&self, row_index: u32) -> Option<&StoredRow<R>> {
        count(type_name::<R>());
        self.cells.find(row_index)
    }

    #[inline]
    pub(crate) fn find(&self, row_index: u32) -> Option<&R> {
        self.find_stored(row_index).map(|entry| &entry.row)
    }

    /// The row at an index. Panics if the index is free.
    #[inline]
    pub(crate) fn get(&self, row_index: u32) -> &R {
        match self.find(row_index) {
            Some(row) => row,
            None => panic!("no row has the index {row_index}"),
        }
    }

    /// The row for writing. It will be hashed again.
    #[inline]
    pub(crate) fn get_mut(&mut self, row_index: u32) -> &mut R {
        self.get_mut_with_tag(row_index).0
    }

    /// As [`Table::get_mut`], with the row's tag.
    #[inline]
    pub(crate) fn get_mut_with_tag(&mut self, row_index: u32) -> (&mut R, u32) {
        count(type_name::<R>());
        let entry = self.cells.get_mut(row_index);
        if entry.hashing == HashState::Done {
            entry.hashing = HashState::Dirty;
            self.dirty.push(row_index);
        }
        (&mut entry.row, entry.tag)
    }

    pub(crate) fn tag(&self, row_index: u32) -> u32 {
        self.find_stored(row_index).map_or(0, |entry| entry.tag)
    }

    /// The number of the row at an index. An earlier or later row at the same index has another one.
    pub(crate) fn number(&self, row_index: u32) -> Option<u32> {
        self.find_stored(row_index).map(|entry| entry.number)
    }

    /// Sets the tag of a row.
    pub(crate) fn set_tag(&mut self, row_index: u32, tag: u32) {
        self.cells.get_mut(row_index).tag = tag;
    }

    fn new_stored_row(&mut self, row: R) -> StoredRow<R> {
        self.rows_inserted = self.rows_inserted.wrapping_add(1);
        StoredRow {
            row,
            hash: 0,
            fixed: 0,
            tag: 0,
            number: self.rows_inserted,
            hashing: HashState::Dirty,
            writes: 0,
            written_in: 0,
        }
    }

    /// Puts a row at the smallest free index.
    pub(crate) fn insert(&mut self, row: R) -> u32 {
        let entry = self.new_stored_row(row);
        let row_index = self.cells.insert(entry);
        self.dirty.push(row_index);
        row_index
    }

    /// Puts a row at a given index, when a book is restored. False: the index is taken.
    pub(crate) fn insert_at(&mut self, row_index: u32, row: R) -> bool {
        let entry = self.new_stored_row(row);
        let is_free = self.cells.insert_at(row_index, entry);
        if is_free {
            self.dirty.push(row_index);
        }
        is_free
    }

    pub(crate) fn remove(&mut self, row_index: u32) -> R {
        count(type_name::<R>());
        let entry = self.cells.remove(row_index);
        self.sum = self.sum.wrapping_sub(entry.hash);
        if entry.hashing == HashState::Waiting {
            self.waiting.retain(|waiting| *waiting != row_index);
        }
        entry.row
    }

    /// Ends an entry: hashes the rows that it has written, unless they are busy. Also does a part of the clean-up after a snapshot.
    pub(crate) fn hash_dirty(&mut self, bytes: &mut RowBytes) {
        self.entries = self.entries.wrapping_add(1);
        for row_index in self.dirty.drain(..) {
            let written = self.cells.find_written(row_index);
            let Some(entry) = written.filter(|entry| entry.hashing == HashState::Dirty) else { continue };
            if entry.hash == 0 {
                entry.fixed = hash_fixed(row_index, &entry.row, bytes);
            }
            if entry.count_write(self.entries) && self.waiting.len() < WAITING_MAX {
                entry.hashing = HashState::Waiting;
                self.waiting.push_back(row_index);
            } else {
                entry.rehash(&mut self.sum, bytes);
            }
        }
        self.hash_waiting(WAITING_HASHED_PER_ENTRY, bytes);
        self.cells.merge_layers();
    }

    /// Hashes the rows that have waited longest.
    fn hash_waiting(&mut self, most: usize, bytes: &mut RowBytes) {
        for row_index in self.waiting.drain(..most.min(self.waiting.len())) {
            let entry = self.cells.get_mut(row_index);
            entry.rehash(&mut self.sum, bytes);
            // Writes are not counted while a row waits. It stays busy if one of the next entries writes it.
            entry.written_in = self.entries;
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (u32, &R)> {
        self.all().iter()
    }

    /// All rows as they are now. Call it between entries.
    pub(crate) fn snapshot(&mut self) -> TableSnapshot<R, N> {
        self.hash_waiting(WAITING_MAX, &mut RowBytes::default());
        TableSnapshot(self.cells.snapshot())
    }

    pub(crate) fn all(&self) -> AllRows<'_, R, N> {
        AllRows(self.cells.all())
    }
}

/// The rows of a table at one moment.
#[derive(Clone, Debug)]
pub(crate) struct TableSnapshot<R, const N: usize = 8>(FrozenCells<StoredRow<R>, N>);

impl<R: Row, const N: usize> TableSnapshot<R, N> {
    pub(crate) fn iter(&self) -> impl Iterator<Item = (u32, &R)> {
        self.all().iter()
    }

    pub(crate) fn len(&self) -> usize {
        self.all().len()
    }

    pub(crate) fn all(&self) -> AllRows<'_, R, N> {
        AllRows(self.0.all())
    }
}

/// The rows of a table or of its snapshot, for reading all of them.
pub(crate) struct AllRows<'a, R, const N: usize = 8>(AllCells<'a, StoredRow<R>, N>);

impl<'a, R: Row, const N: usize> AllRows<'a, R, N> {
    pub(crate) fn find(&self, row_index: u32) -> Option<&'a R> {
        self.0.find(row_index).map(|entry| &entry.row)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (u32, &'a R)> + use<'a, R, N> {
        self.0.iter().map(|(row_index, entry)| (row_index, &entry.row))
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// The sum computed from all rows, for audits.
    pub(crate) fn recompute_sum(&self) -> u128 {
        let mut bytes = RowBytes::default();
        self.iter().fold(0, |sum, (row_index, row)| u128::wrapping_add(sum, hash(row_index, row, &mut bytes)))
    }
}

/// The hash of a whole row.
pub(crate) fn hash<R: Row>(row_index: u32, row: &R, bytes: &mut RowBytes) -> u128 {
    let fixed = hash_fixed(row_index, row, bytes);
    hash_row(fixed, row, bytes)
}

pub(crate) fn hash_fixed<R: Row>(row_index: u32, row: &R, bytes: &mut RowBytes) -> u128 {
    bytes.clear();
    bytes.put_u8(R::TAG);
    bytes.put_u32(row_index);
    row.write_fixed(bytes);
    xxh3_128(bytes.as_slice())
}

pub(crate) fn hash_row<R: Row>(fixed: u128, row: &R, bytes: &mut RowBytes) -> u128 {
    bytes.clear();
    bytes.put_u128(fixed);
    row.write(bytes);
    xxh3_128(bytes.as_slice())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[derive(Clone, Debug, PartialEq)]
    struct Number(u64);

    impl Row for Number {
        const TAG: u8 = 99;

        fn write_fixed(&self, _: &mut RowBytes) {}

        fn write(&self, out: &mut RowBytes) {
            out.put_u64(self.0);
        }
    }

    type Rows = BTreeMap<u32, Number>;

    fn rows<'a>(rows: impl Iterator<Item = (u32, &'a Number)>) -> Rows {
        rows.map(|(row_index, row)| (row_index, row.clone())).collect()
    }

    /// Busy rows wait for their hash. The sum is right whatever happens to them meanwhile.
    #[test]
    fn the_sum_covers_rows_that_wait() {
        let mut table: Table<Number, 4> = Table::default();
        let row_indexes: Vec<u32> =
            (0..WAITING_MAX as u64 + 50).map(|row| table.insert(Number(row))).collect();
        let end_entry = |table: &mut Table<Number, 4>| {
            table.hash_dirty(&mut RowBytes::default());
            assert_eq!(table.sum(), table.all().recompute_sum());
            table.waiting.len()
        };
        let write_all = |table: &mut Table<Number, 4>| {
            for row_index in &row_indexes {
                table.get_mut(*row_index).0 += 1;
            }
            end_entry(table)
        };
        let full = WAITING_MAX - WAITING_HASHED_PER_ENTRY;
        assert_eq!([(); 5].map(|()| write_all(&mut table)), [0, 0, 0, full, full]);

        // A new row takes the index of a waiting one, and becomes busy too.
        let row_index = table.waiting[full - 1];
        table.remove(row_index);
        assert_eq!(table.insert(Number(7)), row_index);
        assert_eq!([(); 5].map(|()| write_all(&mut table)), [full; 5]);

        let (snapshot, sum) = (table.snapshot(), table.sum());
        assert_eq!(write_all(&mut table), full);
        assert_eq!(snapshot.all().recompute_sum(), sum);

        for _ in 0..full / WAITING_HASHED_PER_ENTRY {
            table.hash_dirty(&mut RowBytes::default());
        }
        assert_eq!(end_entry(&mut table), 0);
    }

    /// Random writes with snapshots that live for different times. Table and snapshots always have the rows that they should.
    #[test]
    fn snapshots_keep_their_rows_whatever_is_written_later() {
        let mut random = 1_u64;
        let mut below = |most: u64| {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (random >> 33) % most
        };
        let mut table: Table<Number, 4> = Table::default();
        let mut expected = Rows::new();
        let mut snapshots: Vec<(TableSnapshot<Number, 4>, Rows)> = Vec::new();
        for round in 0..3_000_u64 {
            // The table grows to some thousand rows and shrinks to none, several times.
            let growing = round / 500 % 2 == 0;
            for _ in 0..below(30) {
                let row_index = expected.range(below(9_000) as u32..).next().map(|(row_index, _)| *row_index);
                match (below(10), row_index) {
                    (0..=5, _) if growing => {
                        let row = Number(below(1_000));
                        expected.insert(table.insert(row.clone()), row);
                    }
                    (6.., Some(row_index)) => {
                        let number = below(1_000);
                        table.get_mut(row_index).0 = number;
                        expected.insert(row_index, Number(number));
                    }
                    (_, Some(row_index)) => {
                        assert_eq!(Some(table.remove(row_index)), expected.remove(&row_index))
                    }
                    _ => {}
                }
            }
            if !growing && let Some((row_index, row)) = expected.pop_first() {
                assert_eq!(table.remove(row_index), row);
            }
            table.hash_dirty(&mut RowBytes::default());
            if below(10) == 0 {
                snapshots.push((table.snapshot(), expected.clone()));
            }
            if below(9) == 0 && !snapshots.is_empty() {
                snapshots.swap_remove(below(snapshots.len() as u64) as usize);
            }
            if round % 50 == 0 {
                assert_eq!(rows(table.iter()), expected, "round {round}");
                assert_eq!((table.len(), table.sum()), (expected.len(), table.all().recompute_sum()));
                for (snapshot, expected) in &snapshots {
                    assert_eq!(rows(snapshot.iter()), *expected, "round {round}");
                    assert_eq!(snapshot.len(), expected.len());
                }
            }
        }
        snapshots.clear();
        for row_index in expected.into_keys() {
            table.remove(row_index);
        }
        while !table.cells.is_tidy() {
            table.hash_dirty(&mut RowBytes::default());
        }
        assert_eq!((table.index_end(), table.sum()), (0, 0));
    }
}
