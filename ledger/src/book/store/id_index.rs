//! The index of reservation ids. The time in an id selects a small hash table. Most commands name recent ids, so their tables stay in
//! the processor's cache, however many ids the book remembers.
//!
//! The index maps an id to the location of its row, which `derived.rs` encodes. It stores only hashes, so the caller
//! must compare the id with the row.

use crate::book::store::index::{Index, Part};
use crate::book::store::index_hash::hash_id;
use crate::book::store::sparse::SparseList;
use crate::ids::ReservationId;

/// The span of time whose ids share a table, ms.
const SPAN_MS: u64 = 32;

/// The tables repeat after 17 minutes, which is more than the default id window.
const SPANS: u64 = 1 << 15;

/// Most ids in the table of a span, so that it grows in a short time. Callers may put the same time into any number of ids.
const SPAN_IDS_MAX: usize = 14_000;

#[derive(Debug, Default)]
pub(crate) struct IdIndex {
    /// No table is empty.
    spans: SparseList<Part>,
    /// The time of the first id. Spans count from here, so that a small book has a short list.
    first_ms: Option<u64>,
    /// Ids whose table was full.
    others: Index,
}

impl IdIndex {
    fn span_index(&self, id: ReservationId) -> usize {
        (id.time_ms().wrapping_sub(self.first_ms.unwrap_or(0)) / SPAN_MS % SPANS) as usize
    }

    /// The location of the row that probably has this id, and that `is_match` accepts.
    #[inline]
    pub(crate) fn find(&self, id: ReservationId, is_match: impl Fn(u32) -> bool) -> Option<u32> {
        let hash = hash_id(id);
        let found = self.spans.get(self.span_index(id)).and_then(|table| table.find(hash as u32, &is_match));
        found.or_else(|| self.others.find(hash, is_match))
    }

    /// Adds an id. It must not be there yet.
    pub(crate) fn insert(&mut self, id: ReservationId, location: u32) {
        self.first_ms.get_or_insert(id.time_ms());
        let hash = hash_id(id);
        let span = self.span_index(id);
        if self.spans.get(span).is_none() {
            self.spans.put(span, Part::default());
        }
        match self.spans.get_mut(span).filter(|table| table.len() < SPAN_IDS_MAX) {
            Some(table) => table.insert(hash as u32, location),
            None => self.others.insert(hash, location),
        }
    }

    /// Removes an id, if it is there.
    pub(crate) fn remove(&mut self, id: ReservationId, location: u32) {
        let hash = hash_id(id);
        let span = self.span_index(id);
        let remaining_ids = self
            .spans
            .get_mut(span)
            .and_then(|table| table.remove(hash as u32, location).then(|| table.len()));
        match remaining_ids {
            Some(0) => drop(self.spans.take(span)),
            Some(_) => {}
            None => self.others.remove(hash, location),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_of_any_times_are_found_until_they_are_removed() {
        const NOW_MS: u64 = 1_800_000_000_000;
        let times: [fn(u64) -> u64; 4] =
            [|_| NOW_MS, |n| NOW_MS + n, |n| NOW_MS - 97 * n, |n| NOW_MS + n * SPANS * SPAN_MS];
        for time_ms in times {
            let id = |location: u32| ReservationId::from_parts(time_ms(location.into()), location.into());
            let mut index = IdIndex::default();
            let locations = 0..SPAN_IDS_MAX as u32 + 500;
            for location in locations.clone() {
                index.insert(id(location), location);
            }
            assert!(index.spans.get(0).is_some_and(|table| table.len() <= SPAN_IDS_MAX));
            for location in locations {
                assert_eq!(index.find(id(location), |known| known == location), Some(location));
                index.remove(id(location), location);
                assert_eq!(index.find(id(location), |known| known == location), None);
            }
            assert_eq!(index.spans.end(), 0);
        }
    }
}
