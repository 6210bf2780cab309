//! The free row indexes of a table. The smallest one is always taken first. So the indexes follow from the set of rows,
//! and a restored book assigns the same ones as the original.

use crate::exact::Exact;

/// Bits per word.
const BITS: usize = 64;

/// Levels of the bitmap: enough for 2^30 row indexes.
const LEVELS: usize = 5;

/// A hierarchical bitmap of the free row indexes below the high-water mark. Each higher level marks the non-zero words
/// of the level below. So finding the smallest free row index takes one read per level.
#[derive(Clone, Debug, Default)]
pub(crate) struct FreeIndexes {
    levels: [Vec<u64>; LEVELS],
    /// Row indexes from here on were never taken.
    high: usize,
}

impl FreeIndexes {
    /// Takes the smallest free row index.
    pub(crate) fn take(&mut self) -> usize {
        let top = self.levels[LEVELS - 1].first().copied().unwrap_or(0);
        if top == 0 {
            let row_index = self.high;
            self.grow(row_index.plus(1));
            return row_index;
        }
        let mut row_index = 0;
        for level in self.levels.iter().rev() {
            row_index = row_index.times(BITS).plus(level[row_index].trailing_zeros() as usize);
        }
        self.clear(row_index);
        row_index
    }

    /// Takes a given row index, when a book is restored. Those below it that were never taken become free.
    pub(crate) fn take_at(&mut self, row_index: usize) {
        if row_index >= self.high {
            let first = self.high;
            self.grow(row_index.plus(1));
            for free in first..row_index {
                self.give_back(free);
            }
        } else {
            self.clear(row_index);
        }
    }

    /// Frees a row index.
    pub(crate) fn give_back(&mut self, row_index: usize) {
        let mut bit = row_index;
        for level in &mut self.levels {
            level[bit / BITS] |= 1 << (bit % BITS);
            bit /= BITS;
        }
    }

    fn clear(&mut self, row_index: usize) {
        let mut bit = row_index;
        for level in &mut self.levels {
            level[bit / BITS] &= !(1 << (bit % BITS));
            if level[bit / BITS] != 0 {
                return;
            }
            bit /= BITS;
        }
    }

    fn grow(&mut self, high: usize) {
        self.high = high;
        let mut bits = high;
        for level in &mut self.levels {
            bits = bits.div_ceil(BITS);
            level.resize(bits.max(level.len()), 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_smallest_free_index_is_taken_first() {
        let (mut indexes, mut free, mut high) = (FreeIndexes::default(), BTreeSet::new(), 0);
        for step in 0..400_000_usize {
            // Alternates between phases that free most row indexes and phases that free few.
            if high > 0 && step % 5 < if step / 50_000 % 2 == 0 { 1 } else { 4 } {
                let row_index = step.wrapping_mul(7_368_787) % high;
                if free.insert(row_index) {
                    indexes.give_back(row_index);
                }
                continue;
            }
            let expected = free.pop_first().unwrap_or(high);
            high = high.max(expected + 1);
            assert_eq!(indexes.take(), expected);
        }
        indexes.take_at(high + 100);
        assert_eq!(indexes.take(), free.first().copied().unwrap_or(high));
    }
}
