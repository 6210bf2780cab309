//! Adds up rows of the usage record for the hourly and daily sums in its index, and encodes these sums. Rows with the
//! same key share one set of sums.

use std::collections::BTreeMap;
use std::hash::BuildHasher;
use std::ops::Range;

use bincode::enc::Encoder;
use bincode::error::EncodeError;
use hashbrown::{DefaultHashBuilder, HashTable};
use holdfast_proto::usage::{SUMS, Sums};

use crate::storage::usage::{Numbers, Tree, UsageIndex};

/// The sums of a range of rows, as the index and the files of daily sums store them. `S` is `SumsAt` for writing.
#[derive(bincode::Encode, bincode::BorrowDecode)]
pub(super) struct StoredSums<'a, S> {
    /// The times of its first and its last row, ms.
    pub(super) times: (u64, u64),
    /// By their key: an encoded `UsageRow` with only the fields by which reports can group.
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

/// A list of `Sums` in a quarter of their memory. A node keeps one for each user of the current hour, and nearly all are small.
#[derive(Default)]
struct SumsList {
    small: Vec<[i32; SUMS.len()]>,
    /// What did not fit into `small`, by position.
    carried: BTreeMap<usize, Sums>,
}

impl SumsList {
    /// Returns the new position.
    fn push(&mut self, sums: &Sums) -> usize {
        let position = self.small.len();
        self.small.push([0; SUMS.len()]);
        self.add(position, sums);
        position
    }

    fn add(&mut self, position: usize, more: &Sums) {
        for (column, small) in self.small[position].iter_mut().enumerate() {
            let sum = more[column].saturating_add(i128::from(*small));
            *small = i32::try_from(sum).unwrap_or_else(|_| {
                let carried = &mut self.carried.entry(position).or_default()[column];
                *carried = carried.saturating_add(sum);
                0
            });
        }
    }

    fn get(&self, position: usize) -> Sums {
        let mut sums = self.small[position].map(i128::from);
        if let Some(carried) = self.carried.get(&position) {
            add(&mut sums, carried);
        }
        sums
    }

    fn clear(&mut self) {
        self.small.clear();
        self.carried.clear();
    }
}

/// Is encoded as the `Sums` at a position.
struct SumsAt<'a>(&'a SumsList, usize);

impl bincode::Encode for SumsAt<'_> {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        self.0.get(self.1).encode(encoder)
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
    sums: SumsList,
    /// Where each key is in `key_bytes`, and where its sums are.
    positions: HashTable<(Range<usize>, usize)>,
    hasher: DefaultHashBuilder,
}

impl OpenSums {
    /// The number of different keys.
    pub(super) fn key_count(&self) -> usize {
        self.positions.len()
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
            return sums.add(*position, more);
        }
        let new = (key_bytes.len()..key_bytes.len() + key.len(), sums.push(more));
        key_bytes.extend_from_slice(key);
        positions.insert_unique(hash, new, |(known, _)| hasher.hash_one(&key_bytes[known.clone()]));
    }

    /// Stores the sums, and begins new ones.
    pub(super) fn store(&mut self, index: &UsageIndex, tree: Tree) {
        if !self.numbers.is_empty()
            && let Ok(value) = self.encode()
        {
            index.put(tree, &self.numbers, &value);
        }
        self.clear();
    }

    /// As [`StoredSums::decode`] reads them.
    pub(super) fn encode(&self) -> Result<Vec<u8>, EncodeError> {
        let listed = self
            .positions
            .iter()
            .map(|(key, position)| (&self.key_bytes[key.clone()], SumsAt(&self.sums, *position)));
        let mut stored = StoredSums { times: self.times, sums: listed.collect() };
        // Similar keys are compressed better next to each other.
        stored.sums.sort_unstable_by_key(|(key, _)| *key);
        bincode::encode_to_vec(stored, bincode::config::standard())
    }

    pub(super) fn clear(&mut self) {
        (self.numbers, self.times) = Default::default();
        self.key_bytes.clear();
        self.sums.clear();
        self.positions.clear();
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    #[test]
    fn the_stored_bytes_of_sums_stay() {
        let mut open = OpenSums::default();
        open.extend(1..3, (5, 300));
        open.add(b"key", &std::array::from_fn(|index| 3 - index as i128));
        let stored = b"\x05\xfb\x2c\x01\x01\x03key\x06\x04\x02\x00\x01\x03\x05\x07\x09\x0b\x0d\x0f\x11";
        assert_eq!(open.encode().ok().as_deref(), Some(&stored[..]));
    }

    #[test]
    fn sums_of_any_size_and_sign_stay_exact() {
        let mut dice = ChaCha8Rng::seed_from_u64(1);
        let mut list = SumsList::default();
        for bits in [64, 8, 31, 33] {
            list.clear();
            let mut plain = [Sums::default(); 5];
            for sums in &plain {
                list.push(sums);
            }
            for _ in 0..1_000 {
                let position = dice.random_range(0..plain.len());
                let more: Sums = std::array::from_fn(|_| dice.random_range(-(1 << bits)..1 << bits));
                list.add(position, &more);
                add(&mut plain[position], &more);
                assert_eq!(list.get(position), plain[position], "{bits} bits");
            }
            assert_eq!(list.carried.is_empty(), bits == 8);
        }
    }
}
