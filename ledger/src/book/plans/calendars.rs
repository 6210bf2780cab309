//! Stores the bounds of epochs: when each begins and ends. Time zone data differs between machines, so the leader
//! computes the bounds that depend on it and sends them in log entries. Periods of a fixed number of seconds, and
//! those of an anchor, are computed here.
//!
//! A new lineage replays the old plans that the ledger keeps, so it needs their bounds too.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::book::Book;
use crate::book::store::hashing::hash_calendar;
use crate::command::EpochBounds;
use crate::exact::Exact;
use crate::plan::{AnchoredDates, Calendar, Period};

impl Book {
    /// Drops bounds that nothing can ask for any more. A lineage needs those from its running epoch on. A new lineage needs
    /// those from the oldest kept plan on, where its replay begins. Also drops calendars that neither a kept plan nor a lineage
    /// has.
    pub(crate) fn prune_calendars(&mut self) {
        let (mut used, mut needed_ms) = self.calendars_of_plans();
        for (_, lineage) in self.lineages.iter() {
            used.extend(lineage.calendar().cloned());
            // After a change of rule, the running epoch may end in the middle of an epoch of the new calendar.
            needed_ms = needed_ms.min(lineage.replayed_ms).min(lineage.epoch_end_ms.unwrap_or(u64::MAX));
        }
        self.keep_bounds(&used, needed_ms);
    }

    /// Prunes bounds like `prune_calendars`, but does not read the lineages. Every lineage must have seen a kept plan. Then its
    /// calendar belongs to a kept plan, and its running epoch ends after the oldest kept plan was published.
    pub(crate) fn prune_calendars_of_plans(&mut self) {
        let (used, needed_ms) = self.calendars_of_plans();
        self.keep_bounds(&used, needed_ms);
    }

    /// The calendars of the kept plans, and when the oldest of these plans was published, ms.
    fn calendars_of_plans(&self) -> (BTreeSet<Arc<Calendar>>, u64) {
        let plans = self.generations.plans.iter().map(|plan| &plan.published);
        let oldest_ms = plans.clone().map(|plan| plan.published_at_ms).min().unwrap_or(0);
        (plans.flat_map(|plan| plan.plan.calendars()).collect(), oldest_ms)
    }

    fn keep_bounds(&mut self, used: &BTreeSet<Arc<Calendar>>, needed_ms: u64) {
        let mut hash_sum = self.small_sum;
        self.calendars.rows.retain(|calendar, bounds_ms| {
            hash_sum = hash_sum.wrapping_sub(hash_calendar(calendar, bounds_ms));
            // Keeps the start of the epoch that the instant lies in.
            let first = bounds_ms.partition_point(|bound| *bound <= needed_ms).saturating_sub(1);
            if first > 0 {
                Arc::make_mut(bounds_ms).drain(..first);
            }
            let kept = used.contains(calendar);
            if kept {
                hash_sum = hash_sum.wrapping_add(hash_calendar(calendar, bounds_ms));
            }
            kept
        });
        self.small_sum = hash_sum;
    }
}

/// A calendar's bounds are not known at an instant that was needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MissingEpochBounds;

/// An epoch: its start and, unless it lasts for ever, its end.
pub(crate) type Epoch = (u64, Option<u64>);

/// The known bounds by calendar.
#[derive(Clone, Debug, Default)]
pub(crate) struct Calendars {
    pub(crate) rows: BTreeMap<Arc<Calendar>, Arc<Vec<u64>>>,
}

impl Calendars {
    /// Stores bounds that continue the known ones, or the first ones. Ignores all others. True: something was new.
    pub(crate) fn extend(&mut self, from_leader: &EpochBounds) -> bool {
        let bounds = &from_leader.bounds_ms;
        let ordered = bounds.len() >= 2 && bounds.windows(2).all(|pair| pair[0] < pair[1]);
        if !ordered || !from_leader.calendar.period.wants_bounds() {
            return false;
        }
        let Some(stored_bounds) = self.rows.get_mut(&from_leader.calendar) else {
            self.rows.insert(Arc::clone(&from_leader.calendar), Arc::new(bounds.clone()));
            return true;
        };
        let Some(last) = stored_bounds.last().copied() else { return false };
        // The new list must contain the last known bound, so that there is no gap. Only later bounds are added.
        match bounds.iter().position(|bound| *bound == last) {
            Some(index) if index.plus(1) < bounds.len() => {
                Arc::make_mut(stored_bounds).extend_from_slice(&bounds[index.plus(1)..]);
                true
            }
            _ => false,
        }
    }

    /// The epoch that an instant lies in.
    pub(crate) fn epoch_at(&self, calendar: &Arc<Calendar>, at_ms: u64) -> Result<Epoch, MissingEpochBounds> {
        match calendar.period {
            Period::Lifetime => Ok((0, None)),
            Period::Anchored { months, anchor_ms } => {
                let dates = AnchoredDates::new(anchor_ms, months);
                let number = dates.number_at(at_ms);
                Ok((dates.date_ms(number).ok_or(MissingEpochBounds)?, dates.date_ms(number.plus(1))))
            }
            Period::Seconds(seconds) => {
                let length = seconds_ms(seconds);
                let start = at_ms.divided_by(length).times(length);
                Ok((start, Some(start.saturating_add(length))))
            }
            _ => {
                let bounds = self.rows.get(calendar).ok_or(MissingEpochBounds)?;
                match bounds.partition_point(|bound| *bound <= at_ms) {
                    0 => Err(MissingEpochBounds),
                    next => match bounds.get(next) {
                        Some(end) => Ok((bounds[next.minus(1)], Some(*end))),
                        None => Err(MissingEpochBounds),
                    },
                }
            }
        }
    }

    /// The first instant from `at_ms` on that lies in a known epoch.
    pub(crate) fn first_known_ms(
        &self,
        calendar: &Arc<Calendar>,
        at_ms: u64,
    ) -> Result<u64, MissingEpochBounds> {
        if !calendar.period.wants_bounds() {
            return Ok(at_ms);
        }
        let first = self.rows.get(calendar).and_then(|bounds| bounds.first()).ok_or(MissingEpochBounds)?;
        Ok(at_ms.max(*first))
    }

    /// The end of the epoch that an instant lies in.
    pub(crate) fn end_after(
        &self,
        calendar: &Arc<Calendar>,
        at_ms: u64,
    ) -> Result<Option<u64>, MissingEpochBounds> {
        self.epoch_at(calendar, at_ms).map(|(_, end)| end)
    }

    /// Counts the epochs that end after `from_ms` and no later than `until_ms`. Also returns the last of those ends. `from_ms` is
    /// an epoch bound.
    pub(crate) fn count_ends_between(
        &self,
        calendar: &Arc<Calendar>,
        from_ms: u64,
        until_ms: u64,
    ) -> Result<(u64, u64), MissingEpochBounds> {
        match calendar.period {
            Period::Lifetime => Ok((0, from_ms)),
            Period::Anchored { months, anchor_ms } => {
                let dates = AnchoredDates::new(anchor_ms, months);
                let count = dates.number_at(until_ms).saturating_sub(dates.number_at(from_ms));
                Ok((count, if count == 0 { from_ms } else { self.epoch_at(calendar, until_ms)?.0 }))
            }
            Period::Seconds(seconds) => {
                let length = seconds_ms(seconds);
                let count = until_ms.divided_by(length).saturating_sub(from_ms.divided_by(length));
                Ok((count, if count == 0 { from_ms } else { until_ms.divided_by(length).times(length) }))
            }
            _ => {
                let bounds = self.rows.get(calendar).ok_or(MissingEpochBounds)?;
                let first = bounds.partition_point(|bound| *bound <= from_ms);
                let last = bounds.partition_point(|bound| *bound <= until_ms);
                let count = last.saturating_sub(first);
                Ok((count as u64, if count == 0 { from_ms } else { bounds[last.minus(1)] }))
            }
        }
    }

    /// The end of the n-th epoch after the one that ends at `end_ms`, as far as it is known. n = 0: `end_ms` itself.
    pub(crate) fn later_end_ms(&self, calendar: &Arc<Calendar>, end_ms: u64, n: u128) -> Option<u64> {
        let n = u64::try_from(n).ok()?;
        match calendar.period {
            Period::Lifetime => (n == 0).then_some(end_ms),
            _ if n == 0 => Some(end_ms),
            Period::Anchored { months, anchor_ms } => {
                let dates = AnchoredDates::new(anchor_ms, months);
                dates.date_ms(dates.number_at(end_ms).checked_add(n)?)
            }
            // The running epoch may be the last of another calendar, and end anywhere between two bounds of this one.
            Period::Seconds(seconds) => {
                let length_ms = seconds_ms(seconds);
                end_ms.divided_by(length_ms).checked_add(n)?.checked_mul(length_ms)
            }
            _ => {
                let bounds = self.rows.get(calendar)?;
                let first = bounds.partition_point(|bound| *bound <= end_ms);
                bounds.get(first.checked_add(usize::try_from(n).ok()?.checked_sub(1)?)?).copied()
            }
        }
    }

    /// The end of a calendar's known bounds, ms.
    pub(crate) fn known_until_ms(&self, calendar: &Arc<Calendar>) -> Option<u64> {
        self.rows.get(calendar).and_then(|bounds| bounds.last().copied())
    }
}

fn seconds_ms(seconds: u32) -> u64 {
    u64::from(seconds.max(1)) * 1000
}
