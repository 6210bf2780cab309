//! The free slots of a table. The smallest free slot is always taken first. So the slots follow from the set of rows, and a
//! restored book assigns the same slots as the original.

use crate::exact::Exact;

/// Bits per word.
const BITS: usize = 64;

/// Levels of the bitmap: enough for 2^30 slots.
const LEVELS: usize = 5;

/// A hierarchical bitmap of the free slots below the high-water mark. Each higher level marks the non-zero words of the level
/// below. So finding the smallest free slot takes one read per level.
#[derive(Clone, Debug, Default)]
pub(crate) struct FreeSlots {
    levels: [Vec<u64>; LEVELS],
    /// Slots from here on were never taken.
    high: usize,
}

impl FreeSlots {
    /// Takes the smallest free slot.
    pub(crate) fn take(&mut self) -> usize {
        let top = self.levels[LEVELS - 1].first().copied().unwrap_or(0);
        if top == 0 {
            let slot = self.high;
            self.grow(slot.plus(1));
            return slot;
        }
        let mut slot = 0;
        for level in self.levels.iter().rev() {
            slot = slot.times(BITS).plus(level[slot].trailing_zeros() as usize);
        }
        self.clear(slot);
        slot
    }

    /// Takes one slot, when a book is restored. Slots below it that were never taken become free.
    pub(crate) fn take_at(&mut self, slot: usize) {
        if slot >= self.high {
            let first = self.high;
            self.grow(slot.plus(1));
            for free in first..slot {
                self.give_back(free);
            }
        } else {
            self.clear(slot);
        }
    }

    /// Frees a slot.
    pub(crate) fn give_back(&mut self, slot: usize) {
        let mut bit = slot;
        for level in &mut self.levels {
            level[bit / BITS] |= 1 << (bit % BITS);
            bit /= BITS;
        }
    }

    fn clear(&mut self, slot: usize) {
        let mut bit = slot;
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
    fn the_smallest_free_slot_is_taken_first() {
        let (mut slots, mut free, mut high) = (FreeSlots::default(), BTreeSet::new(), 0);
        for step in 0..400_000_usize {
            // Alternates between phases that free most slots and phases that free few.
            if high > 0 && step % 5 < if step / 50_000 % 2 == 0 { 1 } else { 4 } {
                let slot = step.wrapping_mul(7_368_787) % high;
                if free.insert(slot) {
                    slots.give_back(slot);
                }
                continue;
            }
            let expected = free.pop_first().unwrap_or(high);
            high = high.max(expected + 1);
            assert_eq!(slots.take(), expected);
        }
        slots.take_at(high + 100);
        assert_eq!(slots.take(), free.first().copied().unwrap_or(high));
    }
}
