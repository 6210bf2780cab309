//! Timers in the order of their due time. Derived from the rows: every row with a due time has exactly one entry, so a due time
//! that changes must be cancelled first.

use std::collections::BTreeMap;

use crate::book::counted::count;

/// The maximum number of slots in a chunk. Each entry sorts the chunk that it works on, and cancelling a timer searches its
/// chunk.
const CHUNK_MAX: usize = 256;

/// The place of a row among those that are due at the same instant.
pub(crate) trait Place: Copy + Ord {
    /// The smallest possible place.
    const FIRST: Self;
}

impl Place for u32 {
    const FIRST: u32 = 0;
}

impl Place for [u64; 2] {
    const FIRST: [u64; 2] = [0; 2];
}

/// Slots by (due time, place). The slots are stored in unsorted chunks. A chunk covers the range from its own key to the next
/// chunk's key. So only the slots take memory, and the work per timer does not grow with the number of timers due at the same
/// instant.
#[derive(Clone, Debug)]
pub(crate) struct Timers<P> {
    chunks: BTreeMap<(u64, P), Vec<u32>>,
}

impl<P: Place> Default for Timers<P> {
    fn default() -> Self {
        Timers { chunks: BTreeMap::new() }
    }
}

impl<P: Place> Timers<P> {
    /// Adds a timer. `place_of` gives the place of a slot that is due at the same instant.
    pub(crate) fn schedule(&mut self, due_ms: u64, place: P, slot: u32, place_of: impl Fn(u32) -> P) {
        count("timer");
        if let Some(((of_ms, _), slots)) = self.chunks.range_mut(..=(due_ms, place)).next_back()
            && *of_ms == due_ms
        {
            slots.push(slot);
            if slots.len() > CHUNK_MAX {
                let mut placed: Vec<(P, u32)> = slots.iter().map(|slot| (place_of(*slot), *slot)).collect();
                // Timers that come in order leave full chunks behind.
                let is_last = placed.iter().all(|(other, _)| *other <= place);
                let kept = if is_last { CHUNK_MAX } else { CHUNK_MAX / 2 };
                let (first_later, _) = *placed.select_nth_unstable(kept).1;
                let slots_of = |part: &[(P, u32)]| part.iter().map(|(_, slot)| *slot).collect();
                *slots = slots_of(&placed[..kept]);
                self.chunks.insert((due_ms, first_later), slots_of(&placed[kept..]));
            }
            return;
        }
        self.chunks.insert((due_ms, P::FIRST), vec![slot]);
    }

    /// Removes a timer, if it is there.
    pub(crate) fn cancel(&mut self, due_ms: u64, place: P, slot: u32) {
        count("timer");
        let chunk = self.chunks.range_mut(..=(due_ms, place)).next_back();
        let Some((key, slots)) = chunk.filter(|((of_ms, _), _)| *of_ms == due_ms) else { return };
        if let Some(at) = slots.iter().rposition(|known| *known == slot) {
            slots.swap_remove(at);
            if slots.is_empty() {
                let key = *key;
                self.chunks.remove(&key);
            }
        }
    }

    /// Whether a timer is there.
    pub(crate) fn has(&self, due_ms: u64, place: P, slot: u32) -> bool {
        let chunk = self.chunks.range(..=(due_ms, place)).next_back();
        chunk.is_some_and(|((of_ms, _), slots)| *of_ms == due_ms && slots.contains(&slot))
    }

    /// The earliest due time.
    pub(crate) fn next_ms(&self) -> Option<u64> {
        self.chunks.first_key_value().map(|((due_ms, _), _)| *due_ms)
    }

    /// Timers that are due by an instant, by due time.
    pub(crate) fn due_by(&self, now_ms: u64) -> impl Iterator<Item = (u64, u32)> + '_ {
        let due = self.chunks.iter().take_while(move |((due_ms, _), _)| *due_ms <= now_ms);
        due.flat_map(|((due_ms, _), slots)| slots.iter().map(move |slot| (*due_ms, *slot)))
    }

    /// Takes up to `most` timers that are due, in their order.
    pub(crate) fn take_due(&mut self, now_ms: u64, most: usize, place_of: impl Fn(u32) -> P) -> Vec<u32> {
        let mut taken = Vec::new();
        while taken.len() < most {
            let first = self.chunks.first_entry().filter(|chunk| chunk.key().0 <= now_ms);
            let Some(mut first) = first else { break };
            let slots = first.get_mut();
            slots.sort_by_cached_key(|slot| place_of(*slot));
            let part = slots.len().min(most - taken.len());
            taken.extend(slots.drain(..part).inspect(|_| count("timer")));
            if slots.is_empty() {
                first.remove();
            }
        }
        taken
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Timers of one instant and of several, scheduled in any order, come back by due time and place, however many are taken at
    /// once.
    #[test]
    fn timers_come_in_the_order_of_due_time_and_place() {
        // A slot's place. No two are equal.
        let place = |slot: u32| slot.wrapping_mul(0x9e37_79b1);
        let due_ms = |slot: u32| 100 + u64::from(slot % 7 / 3);
        for most in [1, 100, 1_000, 9_000] {
            let mut timers = Timers::default();
            for slot in 0..5_000 {
                timers.schedule(due_ms(slot), place(slot), slot, place);
            }
            for slot in (0..5_000).filter(|slot| slot % 3 == 0) {
                assert!(timers.has(due_ms(slot), place(slot), slot));
                timers.cancel(due_ms(slot), place(slot), slot);
                assert!(!timers.has(due_ms(slot), place(slot), slot));
            }
            assert_eq!(
                timers.due_by(101).count(),
                (0..5_000).filter(|slot| slot % 3 != 0 && due_ms(*slot) < 102).count()
            );
            let mut expected: Vec<u32> = (0..5_000).filter(|slot| slot % 3 != 0).collect();
            expected.sort_by_key(|slot| (due_ms(*slot), place(*slot)));
            let mut taken = Vec::new();
            while let Some(now_ms) = timers.next_ms() {
                let part = timers.take_due(now_ms, most, place);
                assert!(!part.is_empty() && part.len() <= most);
                taken.extend(part);
            }
            assert_eq!(taken, expected);
        }
    }

    /// Slots that come in order, as those of new lineages do, fill their chunks.
    #[test]
    fn timers_in_order_need_little_memory() {
        let mut timers = Timers::default();
        (0..100_000).for_each(|slot| timers.schedule(5, slot, slot, |slot| slot));
        assert!(timers.chunks.len() <= 100_000 / CHUNK_MAX + 1, "{}", timers.chunks.len());
    }
}
