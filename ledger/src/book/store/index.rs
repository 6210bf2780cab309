//! A hash index that finds the row index for a key. It never rehashes as a whole: it consists of many small hash
//! tables, which reach their limits at different times. So no entry has to wait for the growth of a large index. An
//! index of a few rows is a list.
//!
//! A *part* is one of the small hash tables. The high bits of a hash select the part, and its low 32 bits are stored as
//! the *tag*. Keys are not stored, so the caller checks each candidate row. `count` only measures work for tests.

use hashbrown::HashTable;

use crate::book::store::counted::count;
use crate::book::store::index_hash::hash_pair;
use crate::exact::Exact;

/// A power of two. Each part holds some 16 000 entries of the largest book, and doubles in a quarter of a millisecond.
const PARTS: usize = 4096;

/// Most rows of a list. The parts take 128 KiB even if they are empty.
const LIST_MAX: usize = 64;

/// A row index, and half of the hash of its key. Thanks to the hash, neither a search nor a growing part reads other
/// rows.
#[derive(Clone, Copy, Debug)]
struct IndexEntry {
    tag: u32,
    row_index: u32,
}

impl IndexEntry {
    /// The hash that a part uses to position this entry.
    fn hash(&self) -> u64 {
        hash_pair(0, self.tag)
    }
}

/// One small hash table.
#[derive(Debug, Default)]
pub(crate) struct Part(HashTable<IndexEntry>);

impl Part {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    #[inline]
    pub(crate) fn find(&self, tag: u32, is_match: impl Fn(u32) -> bool) -> Option<u32> {
        let found = self.0.find(IndexEntry { tag, row_index: 0 }.hash(), |entry| {
            entry.tag == tag && {
                count("index entry");
                is_match(entry.row_index)
            }
        });
        found.map(|found| found.row_index)
    }

    pub(crate) fn insert(&mut self, tag: u32, row_index: u32) {
        let entry = IndexEntry { tag, row_index };
        count("index entry");
        self.0.insert_unique(entry.hash(), entry, IndexEntry::hash);
    }

    /// Removes a row. False: it is not there.
    pub(crate) fn remove(&mut self, tag: u32, row_index: u32) -> bool {
        count("index entry");
        let found =
            self.0.find_entry(IndexEntry { tag, row_index }.hash(), |known| known.row_index == row_index);
        let is_removed = found.map(|found| found.remove()).is_ok();
        // Frees memory if the table is less than a quarter full.
        if self.0.len().times(4) < self.0.capacity() {
            self.0.shrink_to(self.0.len().times(2), IndexEntry::hash);
        }
        is_removed
    }
}

#[derive(Debug, Default)]
pub(crate) struct Index {
    /// Hashes and row indexes. Empty if there are parts.
    list: Vec<(u64, u32)>,
    /// Empty until there are too many rows for a list.
    parts: Vec<Part>,
}

/// Splits a hash into the index of its part and the bits that the part stores.
fn split(hash: u64) -> (usize, u32) {
    ((hash >> 32) as usize % PARTS, hash as u32)
}

impl Index {
    /// The index of the row with this hash that `is_match` accepts.
    #[inline]
    pub(crate) fn find(&self, hash: u64, is_match: impl Fn(u32) -> bool) -> Option<u32> {
        let (part, tag) = split(hash);
        let Some(part) = self.parts.get(part) else {
            let found = self.list.iter().find(|(stored_hash, row_index)| {
                *stored_hash == hash && {
                    count("index entry");
                    is_match(*row_index)
                }
            });
            return found.map(|(_, row_index)| *row_index);
        };
        part.find(tag, is_match)
    }

    /// Adds a row. It must not be there yet.
    pub(crate) fn insert(&mut self, hash: u64, row_index: u32) {
        if self.parts.is_empty() {
            if self.list.len() < LIST_MAX {
                count("index entry");
                self.list.push((hash, row_index));
                return;
            }
            self.parts.resize_with(PARTS, Part::default);
            for (hash, row_index) in std::mem::take(&mut self.list) {
                self.insert_into_part(hash, row_index);
            }
        }
        self.insert_into_part(hash, row_index);
    }

    fn insert_into_part(&mut self, hash: u64, row_index: u32) {
        let (part, tag) = split(hash);
        self.parts[part].insert(tag, row_index);
    }

    /// Removes a row, if it is there.
    pub(crate) fn remove(&mut self, hash: u64, row_index: u32) {
        let (part, tag) = split(hash);
        let Some(part) = self.parts.get_mut(part) else {
            count("index entry");
            if let Some(found) = self.list.iter().position(|known| *known == (hash, row_index)) {
                self.list.swap_remove(found);
            }
            return;
        };
        part.remove(tag, row_index);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exact::ExactSum;

    #[test]
    fn a_few_rows_take_no_parts() {
        let hash = |row_index: u32| hash_pair(7, row_index / 2);
        let mut index = Index::default();
        let rows = LIST_MAX as u32;
        for row_index in 0..rows {
            index.insert(hash(row_index), row_index);
        }
        for row_index in (0..rows).filter(|row_index| row_index % 3 > 0) {
            index.remove(hash(row_index), row_index);
        }
        for row_index in 0..rows {
            let expected = (row_index % 3 == 0).then_some(row_index);
            assert_eq!(index.find(hash(row_index), |known| known == row_index), expected);
        }
        assert!(index.parts.is_empty());
    }

    #[test]
    fn rows_are_found_until_they_are_removed() {
        let hash = |row_index: u32| hash_pair(7, row_index / 2);
        let mut index = Index::default();
        assert_eq!(index.find(hash(0), |_| true), None);
        for row_index in 0..200_000 {
            index.insert(hash(row_index), row_index);
        }
        for row_index in (0..200_000).filter(|row_index| row_index % 3 > 0) {
            index.remove(hash(row_index), row_index);
        }
        for row_index in 0..200_000 {
            let expected = (row_index % 3 == 0).then_some(row_index);
            assert_eq!(index.find(hash(row_index), |known| known == row_index), expected);
        }
        let capacity: usize = index.parts.iter().map(|part| part.0.capacity()).exact_sum();
        assert!(capacity < 4 * 200_000 / 3 + 8 * PARTS, "{capacity}");
    }
}
