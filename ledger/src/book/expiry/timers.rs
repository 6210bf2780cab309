//! A queue of timers, ordered by due time. A timer stores only the slot of its row. Every row with a due time has
//! exactly one timer, so the timer must be cancelled before that time changes. The queue can be rebuilt from the rows.

use std::collections::BTreeMap;

use crate::book::store::counted::count;
use crate::exact::Exact;
use crate::limits::COMMANDS_PER_ENTRY_MAX;

/// The maximum number of slots in a chunk: the timers of one entry often have the same due time. Each entry sorts the chunk that it
/// works on, and cancelling an old timer searches its chunk.
const CHUNK_MAX: usize = COMMANDS_PER_ENTRY_MAX;

/// How many slots stay in a chunk that is split while timers arrive in ascending order. If such chunks stayed full,
/// each later timer would split one.
const CHUNK_LEFT: usize = CHUNK_MAX - CHUNK_MAX / 8;

/// The number of recent timers that are cancelled without a search.
const GUESSES: usize = 16_384;

/// Slots by due time and place. A *place* of type `P` orders the rows that are due at the same instant.
#[derive(Clone, Debug)]
pub(crate) struct Timers<P> {
    instants: BTreeMap<u64, Chunks<P>>,
    guesses: PositionHints,
}

/// The probable position of each slot in its chunk. The index is the slot modulo [`GUESSES`], so a hint can be wrong.
#[derive(Clone, Debug, Default)]
struct PositionHints(Vec<u16>);

impl PositionHints {
    fn set(&mut self, slot: u32, position: usize) {
        let at = slot as usize % GUESSES;
        if self.0.len() <= at {
            self.0.resize(at.plus(1), 0);
        }
        self.0[at] = position as u16;
    }

    /// The position of a slot in a chunk.
    fn find(&self, slots: &[u32], slot: u32) -> Option<usize> {
        let guess = self.0.get(slot as usize % GUESSES).map(|position| usize::from(*position));
        guess.filter(|position| slots.get(*position) == Some(&slot)).or_else(|| position(slots, slot))
    }
}

/// The slots that are due at one instant, in unsorted chunks. A chunk covers the places from its own key to the next chunk's key. So
/// only the slots take memory, and the work per timer does not grow with the number of timers. No chunk is empty.
#[derive(Clone, Debug)]
struct Chunks<P> {
    /// The places before all keys of `later`. Most instants have only this chunk.
    first: Vec<u32>,
    later: BTreeMap<P, Vec<u32>>,
}

impl<P: Copy + Ord> Chunks<P> {
    /// The chunk of a place, with its key in `later`.
    fn find_chunk_mut(&mut self, place: P) -> (Option<P>, &mut Vec<u32>) {
        if !self.later.is_empty()
            && let Some((key, slots)) = self.later.range_mut(..=place).next_back()
        {
            return (Some(*key), slots);
        }
        (None, &mut self.first)
    }

    /// Removes an empty chunk. False: it was the only one.
    fn remove(&mut self, key: Option<P>) -> bool {
        match key {
            Some(key) => self.later.remove(&key).is_some(),
            None => self.later.pop_first().map(|(_, next)| self.first = next).is_some(),
        }
    }
}

/// The position of a slot in a chunk. The processor compares the slots of a group at once.
fn position(slots: &[u32], slot: u32) -> Option<usize> {
    const GROUP: usize = 16;
    let (groups, _) = slots.as_chunks::<GROUP>();
    let contains_slot =
        |group: &[u32; GROUP]| group.iter().fold(false, |has, candidate| has | (*candidate == slot));
    let from = GROUP.times(groups.iter().position(contains_slot).unwrap_or(groups.len()));
    Some(from.plus(slots[from..].iter().position(|candidate| *candidate == slot)?))
}

impl<P> Default for Timers<P> {
    fn default() -> Self {
        Timers { instants: BTreeMap::new(), guesses: PositionHints::default() }
    }
}

impl<P: Copy + Ord> Timers<P> {
    /// Adds a timer. `place_of` gives the place of a slot that is due at the same instant.
    pub(crate) fn schedule(&mut self, due_ms: u64, place: P, slot: u32, place_of: impl Fn(u32) -> P) {
        count("timer");
        let new = || Chunks { first: Vec::new(), later: BTreeMap::new() };
        let chunks = self.instants.entry(due_ms).or_insert_with(new);
        let (_, slots) = chunks.find_chunk_mut(place);
        self.guesses.set(slot, slots.len());
        slots.push(slot);
        // Splits the chunk: the slots with the smallest places stay, and the others form a new chunk.
        if slots.len() > CHUNK_MAX {
            let mut placed: Vec<(P, u32)> = slots.iter().map(|slot| (place_of(*slot), *slot)).collect();
            let has_largest_place = placed.iter().all(|(other, _)| *other <= place);
            let kept_count = if has_largest_place { CHUNK_LEFT } else { CHUNK_MAX / 2 };
            let (new_chunk_key, _) = *placed.select_nth_unstable(kept_count).1;
            // Both chunks get their full size. Otherwise, timers that come all over the book would each copy a chunk to new memory.
            let slots_of = |part: &[(P, u32)]| {
                let mut slots = Vec::with_capacity(CHUNK_MAX);
                slots.extend(part.iter().map(|(_, slot)| *slot));
                slots
            };
            *slots = slots_of(&placed[..kept_count]);
            chunks.later.insert(new_chunk_key, slots_of(&placed[kept_count..]));
        }
    }

    /// Removes a timer, if it is there.
    pub(crate) fn cancel(&mut self, due_ms: u64, place: P, slot: u32) {
        count("timer");
        let Some(chunks) = self.instants.get_mut(&due_ms) else { return };
        let (key, slots) = chunks.find_chunk_mut(place);
        let Some(at) = self.guesses.find(slots, slot) else { return };
        slots.swap_remove(at);
        if let Some(moved) = slots.get(at) {
            self.guesses.set(*moved, at);
        }
        if slots.is_empty() && !chunks.remove(key) {
            self.instants.remove(&due_ms);
        }
    }

    /// Whether a timer is there.
    pub(crate) fn has(&self, due_ms: u64, place: P, slot: u32) -> bool {
        self.instants.get(&due_ms).is_some_and(|Chunks { first, later }| {
            later.range(..=place).next_back().map_or(first, |(_, slots)| slots).contains(&slot)
        })
    }

    /// The earliest due time.
    pub(crate) fn next_ms(&self) -> Option<u64> {
        self.instants.first_key_value().map(|(due_ms, _)| *due_ms)
    }

    /// Timers that are due by an instant, by due time.
    pub(crate) fn due_by(&self, now_ms: u64) -> impl Iterator<Item = (u64, u32)> + '_ {
        self.instants.range(..=now_ms).flat_map(|(due_ms, Chunks { first, later })| {
            first.iter().chain(later.values().flatten()).map(move |slot| (*due_ms, *slot))
        })
    }

    /// Takes up to `most` timers that are due, in their order.
    pub(crate) fn take_due(&mut self, now_ms: u64, most: usize, place_of: impl Fn(u32) -> P) -> Vec<u32> {
        let mut taken = Vec::new();
        while taken.len() < most
            && let Some(mut earliest) = self.instants.first_entry().filter(|due| *due.key() <= now_ms)
        {
            let slots = &mut earliest.get_mut().first;
            slots.sort_by_cached_key(|slot| place_of(*slot));
            let part = slots.len().min(most.minus(taken.len()));
            taken.extend(slots.drain(..part).inspect(|_| count("timer")));
            if slots.is_empty() && !earliest.get_mut().remove(None) {
                earliest.remove();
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

    /// Slots that come in order, as those of new lineages do, nearly fill their chunks.
    #[test]
    fn timers_in_order_need_little_memory_and_leave_room_for_others() {
        let mut timers = Timers::default();
        (0..100_000).for_each(|slot| timers.schedule(5, 2 * slot, 2 * slot, |slot| slot));
        let chunks = timers.instants[&5].later.len();
        assert!(chunks <= 100_000 / CHUNK_LEFT, "{chunks}");
        let capacities =
            |timers: &Timers<u32>| Vec::from_iter(timers.instants[&5].later.values().map(Vec::capacity));
        let before = capacities(&timers);
        (1..200_000).step_by(1_000).for_each(|slot| timers.schedule(5, slot, slot, |slot| slot));
        assert_eq!(capacities(&timers), before, "no chunk was split or moved");
    }
}
