//! A queue of timers, ordered by due time. A timer stores only the index of its row. Every row with a due time has
//! exactly one timer, so the timer must be cancelled before that time changes. The queue can be rebuilt from the rows.

use std::collections::BTreeMap;

use crate::book::store::counted::count;
use crate::exact::Exact;
use crate::limits::COMMANDS_PER_ENTRY_MAX;

/// The maximum number of timers in a chunk: the timers of one entry often have the same due time. Each entry sorts the
/// chunk that it works on, and cancelling an old timer searches its chunk.
const CHUNK_MAX: usize = COMMANDS_PER_ENTRY_MAX;

/// How many timers stay in a chunk that is split while timers arrive in ascending order. If such chunks stayed full,
/// each later timer would split one.
const CHUNK_LEFT: usize = CHUNK_MAX - CHUNK_MAX / 8;

/// The number of recent timers that are cancelled without a search.
const HINTS: usize = 16_384;

/// Row indexes by due time and sort key. The sort key, of type `K`, orders the rows that are due at the same instant.
#[derive(Clone, Debug)]
pub(crate) struct Timers<K> {
    instants: BTreeMap<u64, Chunks<K>>,
    hints: PositionHints,
}

/// The probable position of each timer in its chunk. The hint is at the row index modulo [`HINTS`], so a hint can be
/// wrong.
#[derive(Clone, Debug, Default)]
struct PositionHints(Vec<u16>);

impl PositionHints {
    fn set(&mut self, row_index: u32, position: usize) {
        let at = row_index as usize % HINTS;
        if self.0.len() <= at {
            self.0.resize(at.plus(1), 0);
        }
        self.0[at] = position as u16;
    }

    /// The position of a timer in a chunk.
    fn find(&self, row_indexes: &[u32], row_index: u32) -> Option<usize> {
        let guess = self.0.get(row_index as usize % HINTS).map(|position| usize::from(*position));
        guess
            .filter(|position| row_indexes.get(*position) == Some(&row_index))
            .or_else(|| position(row_indexes, row_index))
    }
}

/// The rows that are due at one instant, in unsorted chunks. A chunk covers the sort keys from its own key to the next
/// chunk's key. So only the row indexes take memory, and the work per timer does not grow with the number of timers. No
/// chunk is empty.
#[derive(Clone, Debug)]
struct Chunks<K> {
    /// The timers whose sort keys are before all keys of `later`. Most instants have only this chunk.
    first: Vec<u32>,
    later: BTreeMap<K, Vec<u32>>,
}

impl<K: Copy + Ord> Chunks<K> {
    /// The chunk of a sort key, with its key in `later`.
    fn find_chunk_mut(&mut self, sort_key: K) -> (Option<K>, &mut Vec<u32>) {
        if !self.later.is_empty()
            && let Some((key, row_indexes)) = self.later.range_mut(..=sort_key).next_back()
        {
            return (Some(*key), row_indexes);
        }
        (None, &mut self.first)
    }

    /// Removes an empty chunk. False: it was the only one.
    fn remove(&mut self, key: Option<K>) -> bool {
        match key {
            Some(key) => self.later.remove(&key).is_some(),
            None => self.later.pop_first().map(|(_, next)| self.first = next).is_some(),
        }
    }
}

/// The position of a timer in a chunk. The processor compares the row indexes of a group at once.
fn position(row_indexes: &[u32], row_index: u32) -> Option<usize> {
    const GROUP: usize = 16;
    let (groups, _) = row_indexes.as_chunks::<GROUP>();
    let contains_row =
        |group: &[u32; GROUP]| group.iter().fold(false, |has, candidate| has | (*candidate == row_index));
    let from = GROUP.times(groups.iter().position(contains_row).unwrap_or(groups.len()));
    Some(from.plus(row_indexes[from..].iter().position(|candidate| *candidate == row_index)?))
}

impl<K> Default for Timers<K> {
    fn default() -> Self {
        Timers { instants: BTreeMap::new(), hints: PositionHints::default() }
    }
}

impl<K: Copy + Ord> Timers<K> {
    /// Adds a timer. `sort_key_of` gives the sort key of a row that is due at the same instant.
    pub(crate) fn schedule(
        &mut self,
        due_ms: u64,
        sort_key: K,
        row_index: u32,
        sort_key_of: impl Fn(u32) -> K,
    ) {
        count("timer");
        let new = || Chunks { first: Vec::new(), later: BTreeMap::new() };
        let chunks = self.instants.entry(due_ms).or_insert_with(new);
        let (_, row_indexes) = chunks.find_chunk_mut(sort_key);
        self.hints.set(row_index, row_indexes.len());
        row_indexes.push(row_index);
        // Splits the chunk: the timers with the smallest sort keys stay, and the others form a new chunk.
        if row_indexes.len() > CHUNK_MAX {
            let mut keyed: Vec<(K, u32)> =
                row_indexes.iter().map(|row_index| (sort_key_of(*row_index), *row_index)).collect();
            let has_largest_key = keyed.iter().all(|(other, _)| *other <= sort_key);
            let kept_count = if has_largest_key { CHUNK_LEFT } else { CHUNK_MAX / 2 };
            let (new_chunk_key, _) = *keyed.select_nth_unstable(kept_count).1;
            // Both chunks get their full size. Otherwise, timers that come all over the book would each copy a chunk to new memory.
            let to_chunk = |part: &[(K, u32)]| {
                let mut row_indexes = Vec::with_capacity(CHUNK_MAX);
                row_indexes.extend(part.iter().map(|(_, row_index)| *row_index));
                row_indexes
            };
            *row_indexes = to_chunk(&keyed[..kept_count]);
            chunks.later.insert(new_chunk_key, to_chunk(&keyed[kept_count..]));
        }
    }

    /// Removes a timer, if it is there.
    pub(crate) fn cancel(&mut self, due_ms: u64, sort_key: K, row_index: u32) {
        count("timer");
        let Some(chunks) = self.instants.get_mut(&due_ms) else { return };
        let (key, row_indexes) = chunks.find_chunk_mut(sort_key);
        let Some(at) = self.hints.find(row_indexes, row_index) else { return };
        row_indexes.swap_remove(at);
        if let Some(moved) = row_indexes.get(at) {
            self.hints.set(*moved, at);
        }
        if row_indexes.is_empty() && !chunks.remove(key) {
            self.instants.remove(&due_ms);
        }
    }

    /// Whether a timer is there.
    pub(crate) fn has(&self, due_ms: u64, sort_key: K, row_index: u32) -> bool {
        self.instants.get(&due_ms).is_some_and(|Chunks { first, later }| {
            later
                .range(..=sort_key)
                .next_back()
                .map_or(first, |(_, row_indexes)| row_indexes)
                .contains(&row_index)
        })
    }

    /// The earliest due time.
    pub(crate) fn next_ms(&self) -> Option<u64> {
        self.instants.first_key_value().map(|(due_ms, _)| *due_ms)
    }

    /// Timers that are due by an instant, by due time.
    pub(crate) fn due_by(&self, now_ms: u64) -> impl Iterator<Item = (u64, u32)> + '_ {
        self.instants.range(..=now_ms).flat_map(|(due_ms, Chunks { first, later })| {
            first.iter().chain(later.values().flatten()).map(move |row_index| (*due_ms, *row_index))
        })
    }

    /// Takes up to `most` timers that are due, in their order.
    pub(crate) fn take_due(&mut self, now_ms: u64, most: usize, sort_key_of: impl Fn(u32) -> K) -> Vec<u32> {
        let mut taken = Vec::new();
        while taken.len() < most
            && let Some(mut earliest) = self.instants.first_entry().filter(|due| *due.key() <= now_ms)
        {
            let row_indexes = &mut earliest.get_mut().first;
            row_indexes.sort_by_cached_key(|row_index| sort_key_of(*row_index));
            let part = row_indexes.len().min(most.minus(taken.len()));
            taken.extend(row_indexes.drain(..part).inspect(|_| count("timer")));
            if row_indexes.is_empty() && !earliest.get_mut().remove(None) {
                earliest.remove();
            }
        }
        taken
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Timers of one instant and of several, scheduled in any order, come back by due time and sort key, however many
    /// are taken at once.
    #[test]
    fn timers_come_in_the_order_of_due_time_and_sort_key() {
        // A row's sort key. No two are equal.
        let sort_key = |row_index: u32| row_index.wrapping_mul(0x9e37_79b1);
        let due_ms = |row_index: u32| 100 + u64::from(row_index % 7 / 3);
        for most in [1, 100, 1_000, 9_000] {
            let mut timers = Timers::default();
            for row_index in 0..5_000 {
                timers.schedule(due_ms(row_index), sort_key(row_index), row_index, sort_key);
            }
            for row_index in (0..5_000).filter(|row_index| row_index % 3 == 0) {
                assert!(timers.has(due_ms(row_index), sort_key(row_index), row_index));
                timers.cancel(due_ms(row_index), sort_key(row_index), row_index);
                assert!(!timers.has(due_ms(row_index), sort_key(row_index), row_index));
            }
            assert_eq!(
                timers.due_by(101).count(),
                (0..5_000).filter(|row_index| row_index % 3 != 0 && due_ms(*row_index) < 102).count()
            );
            let mut expected: Vec<u32> = (0..5_000).filter(|row_index| row_index % 3 != 0).collect();
            expected.sort_by_key(|row_index| (due_ms(*row_index), sort_key(*row_index)));
            let mut taken = Vec::new();
            while let Some(now_ms) = timers.next_ms() {
                let part = timers.take_due(now_ms, most, sort_key);
                assert!(!part.is_empty() && part.len() <= most);
                taken.extend(part);
            }
            assert_eq!(taken, expected);
        }
    }

    /// Row indexes that come in order, as those of new lineages do, nearly fill their chunks.
    #[test]
    fn timers_in_order_need_little_memory_and_leave_room_for_others() {
        let mut timers = Timers::default();
        for row_index in 0..100_000 {
            timers.schedule(5, 2 * row_index, 2 * row_index, |row_index| row_index);
        }
        let chunks = timers.instants[&5].later.len();
        assert!(chunks <= 100_000 / CHUNK_LEFT, "{chunks}");
        let capacities =
            |timers: &Timers<u32>| Vec::from_iter(timers.instants[&5].later.values().map(Vec::capacity));
        let before = capacities(&timers);
        for row_index in (1..200_000).step_by(1_000) {
            timers.schedule(5, row_index, row_index, |row_index| row_index);
        }
        assert_eq!(capacities(&timers), before, "no chunk was split or moved");
    }
}
