//! A lineage is normally touched only when a command uses it. But time alone can cause an event: a debt is repaid, or a
//! boost ends. A *wake* is a timer that touches the lineage at that moment. Most lineages have neither debt nor boost,
//! and need no wake.

use std::collections::{BTreeMap, BTreeSet};

use crate::book::Book;
use crate::book::reservations::judge::find_refill_time;
use crate::exact::Exact;
use crate::limits::WAKES_PER_ENTRY_MAX;
use crate::record::{LimitKind, Lineage};

/// Due time of lineages that only a new plan can change.
const NEVER_MS: u64 = u64::MAX;

/// When to wake a lineage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Wake {
    at_ms: u64,
    /// The generation for which this time was computed. A later one may have changed the rule, so the lineage is due at once.
    generation: u64,
}

/// Lineages by the time of their next wake. Derived from the rows and the generation.
#[derive(Debug, Default)]
pub(crate) struct Wakes {
    /// (time of the wake in ms, row index of the lineage).
    by_time: BTreeSet<(u64, u32)>,
    times: BTreeMap<u32, Wake>,
    /// The latest announced one. Quiet generations are too frequent to wake all lineages for each.
    generation: u64,
    /// How many of `times` belong to an earlier generation. None of them is below the row index `outdated_from`.
    outdated: usize,
    outdated_from: u32,
}

impl Wakes {
    /// Sets or removes the time of a lineage. `generation`: the last one that it has seen.
    fn set(&mut self, row_index: u32, at_ms: Option<u64>, generation: u64) {
        let after = at_ms.map(|at_ms| Wake { at_ms, generation });
        let before = match after {
            Some(wake) => self.times.insert(row_index, wake),
            None => self.times.remove(&row_index),
        };
        if before == after {
            return;
        }
        if let Some(before) = before {
            self.by_time.remove(&(before.at_ms, row_index));
            self.outdated.decrease(usize::from(before.generation < self.generation));
        }
        if let Some(after) = after {
            self.by_time.insert((after.at_ms, row_index));
            if after.generation < self.generation {
                self.outdated.increase(1);
                self.outdated_from = self.outdated_from.min(row_index);
            }
        }
    }

    /// Makes all lineages due, because a new generation may have changed their rules.
    pub(crate) fn begin_generation(&mut self, generation: u64) {
        self.generation = generation;
        self.outdated = self.times.len();
        self.outdated_from = 0;
    }

    /// The time of the next wake, ms.
    pub(crate) fn next_ms(&self) -> Option<u64> {
        if self.outdated > 0 {
            return Some(0);
        }
        self.by_time.first().map(|(at_ms, _)| *at_ms).filter(|at_ms| *at_ms != NEVER_MS)
    }

    /// Up to `most` lineages that are due: first those of earlier generations by row index, then the others by time.
    fn list_due(&mut self, now_ms: u64, most: usize) -> Vec<u32> {
        let generation = self.generation;
        let is_outdated = |wake: &Wake| wake.generation < generation;
        let mut due = Vec::new();
        if self.outdated > 0 {
            let outdated = self.times.range(self.outdated_from..).filter(|(_, wake)| is_outdated(wake));
            due.extend(outdated.map(|(row_index, _)| *row_index).take(most.min(self.outdated)));
            self.outdated_from = due.first().copied().unwrap_or(self.outdated_from);
        }
        let timed = self.by_time.range(..=(now_ms, u32::MAX)).map(|(_, row_index)| *row_index);
        let timed =
            timed.filter(|row_index| self.times.get(row_index).is_some_and(|wake| !is_outdated(wake)));
        due.extend(timed.take(most.minus(due.len())));
        due
    }
}

impl Lineage {
    /// Whether the passing of time alone may cause an event for this lineage.
    pub(crate) fn may_wake(&self) -> bool {
        self.debt > 0 || self.operated.is_some()
    }

    /// When time alone causes the next event, if nothing happens before, ms. `None`: never, under any rule.
    fn wake_ms(&self, generation: u64) -> Option<u64> {
        if !self.may_wake() {
            return None;
        }
        if self.seen_generation < generation {
            // The rule may have changed: touch it now.
            return Some(0);
        }
        // When debt is repaid next: a bucket repays by its refill, and a total by the grant of its next period.
        let repaid_ms = match self.kind {
            _ if self.debt == 0 || self.rule.is_none() => None,
            LimitKind::Bucket => find_refill_time(self, 0, self.replayed_ms),
            LimitKind::Total => self.epoch_end_ms,
            LimitKind::Concurrency => None,
        };
        let first_ms = [repaid_ms, self.next_boost_end_ms()].into_iter().flatten().min();
        Some(first_ms.unwrap_or(NEVER_MS))
    }
}

impl Book {
    /// Updates the time of a lineage's next wake, and the sums of its debt.
    pub(crate) fn schedule_wake(&mut self, row_index: u32) {
        let row = self.lineages.find(row_index);
        let at_ms = row.and_then(|row| row.wake_ms(self.announced_generation()));
        self.derived.wakes.set(row_index, at_ms, row.map_or(0, |row| row.seen_generation));
        self.derived.debts.set(row_index, self.lineages.tag(row_index), row);
    }

    /// Finds all wakes of a restored book.
    pub(crate) fn find_wakes(&mut self) {
        self.derived.wakes.begin_generation(self.announced_generation());
        let row_indexes =
            self.lineages.iter().filter(|(_, row)| row.may_wake()).map(|(row_index, _)| row_index);
        let row_indexes: Vec<u32> = row_indexes.collect();
        for row_index in row_indexes {
            self.schedule_wake(row_index);
        }
    }

    /// Touches the lineages whose wake is due, a bounded number of them, in the order of (time, row index).
    pub(crate) fn wake_lineages(&mut self, now_ms: u64) {
        let due = self.derived.wakes.list_due(now_ms, WAKES_PER_ENTRY_MAX);
        for row_index in due {
            // If epoch bounds are missing, the lineage waits until the leader sends them.
            if self.touch(row_index).is_ok() {
                self.finish_touched();
            }
        }
    }
}
