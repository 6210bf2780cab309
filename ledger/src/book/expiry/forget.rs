//! Removes rows that are no longer needed, so that memory stays bounded.
//!
//! An ended reservation or a tombstone is removed once the time in its id is before the id floor. The ledger refuses
//! such old ids, so a retry cannot reserve again. A closed account is removed once nothing refers to it. A lineage is
//! removed once it equals a new one, or once one of its label values has ended. A lineage with legs is kept.

use std::sync::Arc;

use crate::book::accounts::lineage::{LineageOutput, build_statement};
use crate::book::reservations::judge::find_refill_time;
use crate::book::store::prefetch::next_group;
use crate::book::{Book, BookReservation, CountChange, IdRow, MissingEpochBounds, RowKind};
use crate::exact::Exact;
use crate::limits::{DROP_AGAIN_MS, ID_AHEAD_MS, PLANS_KEPT_MAX};
use crate::plan::Rule;
use crate::record::{Leg, LimitKind, Lineage, Tombstone};
use crate::rules::{BOUNDED_WORK, SHORT_ENTRIES};

impl Book {
    /// Forgets an ended reservation. False: its id is not below the id floor yet and would count as new, so the reservation is
    /// kept longer.
    pub(crate) fn forget_reservation(&mut self, row_index: u32, mut row: BookReservation) -> bool {
        if row.id.time_ms() >= self.header.id_floor_ms {
            let at_ms = self.postponed_forget_time_ms(row.id.time_ms());
            if let Some(ended) = row.ended.as_mut() {
                ended.forget_at_ms = at_ms;
            }
            self.reservations.put(row_index, &row);
            self.schedule_reservation_timer(row_index, &row);
            return false;
        }
        self.derived.remove_id(row.id, IdRow::Reservation(row_index));
        self.derived.keys.remove(&row, row_index);
        self.derived.holds.remove(&row.hold, row_index);
        self.reservations.remove(row_index, &row);
        self.derived.sums.remove_reservation(&row);
        self.derived.tally.decrement(row.state);
        self.derived.shares.count_reservation(&row, CountChange::Removed);
        for leg in row.legs() {
            self.forget_leg(&leg);
        }
        true
    }

    /// The new time to forget a row that is due but whose id is not below the id floor yet. This happens if the id window has
    /// grown since the row ended.
    pub(crate) fn postponed_forget_time_ms(&self, id_time_ms: u64) -> u64 {
        let due_ms = id_time_ms.saturating_add(self.id_window_ms()).saturating_add(ID_AHEAD_MS);
        due_ms.max(self.header.clock_ms.saturating_add(1))
    }

    pub(crate) fn forget_leg(&mut self, leg: &Leg) {
        let row = self.lineages.get_mut(leg.lineage);
        row.legs.decrease(1);
        let was_last_leg = row.legs == 0;
        if row.current.number == leg.account {
            row.current.legs.decrease(1);
        } else {
            self.forget_closed_leg(leg);
        }
        if was_last_leg {
            self.schedule_drop(leg.lineage);
        }
    }

    /// Schedules the next check whether a lineage without legs may be dropped.
    pub(crate) fn schedule_drop(&mut self, row_index: u32) {
        let now_ms = self.header.clock_ms;
        self.cancel_drop(row_index);
        let row = self.lineages.get_mut(row_index);
        if row.legs > 0 {
            return;
        }
        // The check comes earlier if one of the lineage's label values may end earlier.
        let at_ms = drop_time_ms(row, now_ms)
            .min(self.next_value_end_ms(row_index, 0).map_or(u64::MAX, |end_ms| end_ms.max(now_ms)));
        self.lineages.get_mut(row_index).drop_at_ms = Some(at_ms);
        self.derived.lineage_timers.schedule(at_ms, row_index, row_index, |row_index| row_index);
    }

    /// Cancels the check that `schedule_drop` has scheduled. Call it before the lineage gets a leg.
    pub(crate) fn cancel_drop(&mut self, row_index: u32) {
        if let Some(at_ms) = self.lineages.get(row_index).drop_at_ms {
            self.derived.lineage_timers.cancel(at_ms, row_index, row_index);
        }
    }

    /// Archives the closed account if this was the last leg on it.
    fn forget_closed_leg(&mut self, leg: &Leg) {
        let Some(row_index) = self.derived.closed_index(leg.lineage, leg.account) else {
            panic!("a remembered leg has no account {} in lineage {}", leg.account, leg.lineage);
        };
        let account = &mut self.closed.get_mut(row_index).account;
        account.legs.decrease(1);
        if account.legs > 0 {
            return;
        }
        let closed = self.closed.remove(row_index);
        self.derived.remove_closed(&closed);
        self.count_account(leg.lineage, CountChange::Removed);
        let row = self.lineages.get_mut(leg.lineage);
        let of_epoch = row.is_in_running_epoch(leg.account);
        row.archive(&closed.account, of_epoch, self.header.clock_ms, &mut self.entry.sink);
        self.store_lineage_output(leg.lineage);
    }

    /// Adds a tombstone to the indexes. Its row must be in the table already.
    pub(crate) fn index_tombstone(&mut self, row_index: u32) {
        let Tombstone { id, tenant, .. } = self.tombstones.get(row_index);
        self.derived.add_id(*id, IdRow::Tombstone(row_index));
        self.derived.shares.count(tenant.as_ref(), RowKind::Reservation, CountChange::Added);
        self.schedule_tombstone(row_index);
    }

    fn schedule_tombstone(&mut self, row_index: u32) {
        let tombstones = &self.tombstones;
        let Tombstone { id, forget_at_ms, .. } = tombstones.get(row_index);
        let sort_key = |row_index| tombstones.get(row_index).id.to_sort_key();
        self.derived.tombstone_timers.schedule(*forget_at_ms, id.to_sort_key(), row_index, sort_key);
    }

    pub(crate) fn forget_tombstones(&mut self, now_ms: u64) {
        let tombstones = &self.tombstones;
        let sort_key = |row_index| tombstones.get(row_index).id.to_sort_key();
        let most = self.timer_work_limits().plain_rows;
        let due = self.derived.tombstone_timers.take_due(now_ms, most, sort_key);
        for row_index in due {
            let id = self.tombstones.get(row_index).id;
            if id.time_ms() >= self.header.id_floor_ms {
                let at_ms = self.postponed_forget_time_ms(id.time_ms());
                self.tombstones.get_mut(row_index).forget_at_ms = at_ms;
                self.schedule_tombstone(row_index);
                continue;
            }
            self.derived.remove_id(id, IdRow::Tombstone(row_index));
            let Tombstone { tenant, .. } = self.tombstones.remove(row_index);
            self.derived.shares.count(tenant.as_ref(), RowKind::Reservation, CountChange::Removed);
            self.entry.work.forgotten.increase(1);
        }
    }

    /// Drops due lineages that have no legs and equal a new one. Since rules version 6, it stops after
    /// it has replayed `replays_max` plans and records, and the next entry goes on. Returns how many lineages it has checked.
    pub(crate) fn drop_due_lineages(&mut self, now_ms: u64, most: usize, replays_max: usize) -> usize {
        let is_bounded = self.header.rules_version >= BOUNDED_WORK;
        let mut due = self.derived.lineage_timers.take_due(now_ms, most, |row_index| row_index).into_iter();
        let due_count = due.len();
        let mut replayed_count = 0;
        while replayed_count < replays_max
            && let Some(row_index) = due.next()
        {
            if let Some(group) = next_group(due.as_slice()) {
                self.prefetch_lineages(group);
            }
            // The lineage was already dropped, together with another one that has the same label value.
            if self.lineages.find(row_index).is_none() {
                continue;
            }
            if self.header.rules_version >= SHORT_ENTRIES {
                // Runs the account checks for the previous lineage, while its row is still in the processor's cache.
                self.finish_touched();
            }
            if is_bounded {
                // This lineage is compared with a new one, which may have to replay all generations.
                replayed_count.increase(self.generations.count_after(&self.lineages.get(row_index).key, 0));
            }

            // A label value has ended: its lineages are dropped together.
            if let Some(ending) = self.find_ending_lineages(row_index) {
                // Each further lineage counts as the replay of all plans that the book keeps.
                replayed_count.increase(ending.len().minus(1).times(PLANS_KEPT_MAX));
                for row_index in ending {
                    self.cancel_drop(row_index);
                    self.drop_lineage(row_index);
                }
                continue;
            }

            if self.touch(row_index).is_ok() && self.equals_new_lineage(row_index).unwrap_or(false) {
                self.drop_lineage(row_index);
                continue;
            }
            self.postpone_drop(row_index, now_ms);
        }

        // The lineages that this entry did not reach get their timers back.
        let checked = due_count.minus(due.len());
        for row_index in due {
            if let Some(at_ms) = self.lineages.find(row_index).and_then(|row| row.drop_at_ms) {
                self.derived.lineage_timers.schedule(at_ms, row_index, row_index, |row_index| row_index);
            }
        }
        checked
    }

    /// Schedules the next check of a lineage that was due but stays. That check must be in the future.
    fn postpone_drop(&mut self, row_index: u32, now_ms: u64) {
        let row = self.lineages.get(row_index);
        let mut at_ms = drop_time_ms(row, now_ms);
        if at_ms <= now_ms {
            let epoch_end_ms = row.epoch_end_ms.filter(|end| *end > now_ms);
            at_ms = epoch_end_ms.unwrap_or(now_ms.saturating_add(DROP_AGAIN_MS));
        }
        at_ms = at_ms.min(self.next_value_end_ms(row_index, now_ms.saturating_add(1)).unwrap_or(u64::MAX));
        self.lineages.get_mut(row_index).drop_at_ms = Some(at_ms);
        self.derived.lineage_timers.schedule(at_ms, row_index, row_index, |row_index| row_index);
    }

    fn drop_lineage(&mut self, row_index: u32) {
        self.write_final_statement(row_index);
        self.unindex_lineage(row_index);
        self.count_account(row_index, CountChange::Removed);
        // The lineage of a child key ends also with debt.
        if self.lineages.remove(row_index).may_wake() {
            self.schedule_wake(row_index);
        }
    }

    /// Writes the statement of the current account of a lineage that is about to be dropped. The
    /// account may have usage if a label value has ended, or if the limit was removed from the plan. Limits without
    /// periods have no statements.
    fn write_final_statement(&mut self, row_index: u32) {
        let row = self.lineages.get(row_index);
        if row.current.epoch_start_ms.is_some() {
            let statement = build_statement(row, &row.current, self.header.clock_ms);
            self.entry.sink.statements.extend(statement);
            self.store_lineage_output(row_index);
        }
    }

    /// Whether a lineage equals a new one, so that dropping it changes no answer.
    fn equals_new_lineage(&mut self, row_index: u32) -> Result<bool, MissingEpochBounds> {
        let row = self.lineages.get(row_index);
        if row.debt > 0
            || row.legs > 0
            || row.operated.is_some()
            || row.shortfall.is_some()
            || row.credits.is_some()
        {
            return Ok(false);
        }
        if row.rule.is_none() {
            // The plan no longer has the limit. If the limit returns within the period, the usage must still count. So
            // the lineage stays until the period ends, and a lifetime total with usage stays for ever.
            return Ok(row.epoch_end_ms.is_none_or(|end| end <= self.header.clock_ms)
                && !matches!(row.kind, LimitKind::Total if row.epoch_end_ms.is_none() && row.used() > 0));
        }
        let key = Arc::clone(&row.key);
        let unit = row.unit;
        let Some(fresh) = self.open_from_template(&key, unit)? else { return Ok(false) };
        let row = self.lineages.get(row_index);
        let same_balance = row.current.columns.available == fresh.current.columns.available;
        Ok(match row.kind {
            LimitKind::Bucket => same_balance && is_full(row),
            LimitKind::Concurrency => same_balance && row.held() == 0,
            LimitKind::Total => {
                let untouched = row.used() == 0 && row.epoch_debt() == 0 && row.earlier_repaid == 0;
                same_balance
                    && untouched
                    && row.carried_in == fresh.carried_in
                    && row.epoch_end_ms == fresh.epoch_end_ms
                    && row.crossed == 0
            }
        })
    }

    /// Touches every lineage. Afterwards the lineages need only the active generation.
    pub(crate) fn touch_all(&mut self) {
        let row_indexes: Vec<u32> = self.lineages.iter().map(|(row_index, _)| row_index).collect();
        for row_index in row_indexes {
            // If epoch bounds are missing, the lineage stays as it is. A later touch replays it with the plans kept then.
            let _ = self.touch(row_index);
            self.finish_touched();
        }
        self.entry.sink = LineageOutput::default();
    }
}

fn is_full(row: &Lineage) -> bool {
    match row.rule {
        Some(Rule::Bucket { burst, .. }) => row.current.columns.available == u128::from(burst),
        _ => true,
    }
}

/// When to check next whether a lineage without legs may be dropped, ms.
fn drop_time_ms(row: &Lineage, now_ms: u64) -> u64 {
    let again_ms = now_ms.saturating_add(DROP_AGAIN_MS);
    match (&row.rule, row.kind) {
        (Some(Rule::Bucket { burst, .. }), _) => {
            find_refill_time(row, u128::from(*burst), row.replayed_ms).unwrap_or(again_ms)
        }
        (_, LimitKind::Total) if row.used() > 0 || row.debt > 0 || row.earlier_repaid > 0 => {
            row.epoch_end_ms.unwrap_or(again_ms)
        }
        _ if row.debt > 0 => again_ms,
        _ => now_ms,
    }
}
