//! Adds up rows of the usage record for the hourly and daily sums in its index, and encodes these sums. Rows with the
//! same key share one set of sums.

use std::hash::BuildHasher;
use std::ops::Range;

use hashbrown::{DefaultHashBuilder, HashTable};
use holdfast_proto::usage::Sums;

use crate::storage::usage::{Numbers, Tree, UsageIndex};

/// The sums of a range of rows, as the index stores them. `S` is `&Sums` for writing.
#[derive(bincode::Encode, bincode::BorrowDecode)]
pub(super) struct StoredSums<'a, S> {
    /// The times of its first and its last row, ms.
    pub(super) times: (u64, u64),
    /// By the key of `RowSummary::of`.
    pub(super) sums: Vec<(&'a [u8], S)>,
}

impl<'a> StoredSums<'a, Sums> {
    pub(super) fn decode(value: &'a [u8]) -> Option<Self> {
        bincode::borrow_decode_from_slice(value, bincode::config::standard()).ok().map(|(sums, _)| sums)
    }
}

pub(super) fn add(sums: &mut Sums, more: &Sums) {
    for (sum, more) in sums.iter_mut().zip(more) {
        *sum = sum.saturating_add(*more);
    }
}

/// Sums while rows are added to them.
///
/// With many users, most rows bring a new key. So keys and sums lie in two lists, whose memory is used again after each store.
/// With a map of keys to sums, adding and storing the rows of 100 000 tenants takes 1.5 times the CPU time.
#[derive(Default)]
pub(super) struct OpenSums {
    pub(super) numbers: Numbers,
    /// The times of the first and the last row, ms.
    pub(super) times: (u64, u64),
    /// All keys, one after another.
    key_bytes: Vec<u8>,
    sums: Vec<Sums>,
    /// Where each key is in `key_bytes`, and where its sums are.
    positions: HashTable<(Range<usize>, usize)>,
    hasher: DefaultHashBuilder,
}

impl OpenSums {
    /// The number of different keys.
    pub(super) fn key_count(&self) -> usize {
        self.sums.len()
    }

    pub(super) fn extend(&mut self, numbers: Numbers, times: (u64, u64)) {
        if self.numbers.is_empty() {
            self.numbers.start = numbers.start;
            self.times.0 = times.0;
        }
        self.numbers.end = numbers.end;
        self.times.1 = times.1;
    }

    pub(super) fn add(&mut self, key: &[u8], more: &Sums) {
        let OpenSums { key_bytes, sums, positions, hasher, .. } = self;
        let hash = hasher.hash_one(key);
        if let Some((_, position)) = positions.find(hash, |(known, _)| key_bytes[known.clone()] == *key) {
            return add(&mut sums[*position], more);
        }
        let new = (key_bytes.len()..key_bytes.len() + key.len(), sums.len());
        key_bytes.extend_from_slice(key);
        sums.push(*more);
        positions.insert_unique(hash, new, |(known, _)| hasher.hash_one(&key_bytes[known.clone()]));
    }

    /// Stores the sums, and begins new ones.
    pub(super) fn store(&mut self, index: &UsageIndex, tree: Tree) {
        let listed = self
            .positions
            .iter()
            .map(|(key, position)| (&self.key_bytes[key.clone()], &self.sums[*position]));
        let mut stored = StoredSums { times: self.times, sums: listed.collect() };
        // Similar keys are compressed better next to each other.
        stored.sums.sort_unstable_by_key(|(key, _)| *key);
        if !self.numbers.is_empty()
            && let Ok(value) = bincode::encode_to_vec(stored, bincode::config::standard())
        {
            index.put(tree, &self.numbers, &value);
        }
        (self.numbers, self.times) = Default::default();
        self.key_bytes.clear();
        self.sums.clear();
        self.positions.clear();
    }
}
