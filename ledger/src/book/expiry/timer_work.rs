//! Runs the timers that are due when a log entry is applied. Reservations that were not started expire, those that were
//! not settled in time get unknown usage, and old rows are forgotten. Each entry does a bounded amount of this work, so
//! that its commands do not wait long.

use std::sync::Arc;

use crate::answer::{Answer, Receipt, State};
use crate::apply::CommandOutcome;
use crate::book::store::entry::TimerWork;
use crate::book::store::prefetch::next_group;
use crate::book::{Book, BookReservation, Ceiling, MissingEpochBounds, Withheld};
use crate::dispute::Excess;
use crate::event::Effect;
use crate::exact::Exact;
use crate::limits::{
    CORRECTION_WINDOW_MS, ENTRY_COST_MAX, EntryWork, ID_AHEAD_MS, PLANS_KEPT_MAX, SHORT_ENTRY_COST_MAX,
    SMALL_BOOK_LINEAGES_MAX,
};
use crate::record::ReservationEnd;
use crate::rules::{PACED_ENTRIES, SHORT_ENTRIES};
use crate::unit::Amounts;
use crate::usage::Details;

/// How long the leader delays a tick that would only forget reservations, ms. Another log entry may do that work
/// meanwhile.
const FORGETTING_WAIT_MS: u64 = 1_000;

/// The most ended reservations whose removal is delayed in this way. This bounds the search for a timer that cannot
/// wait.
const FORGETTINGS_WAITING_MAX: usize = 256;

impl Book {
    /// Serves due reservation timers in the order of (due time, reservation id), then unknown usage, shards, and lineages that are due for a
    /// touch. Then forgets tombstones, adjustments, events, statements, traffic, old generations and lineages.
    pub(crate) fn do_timer_work(&mut self) {
        self.entry.work = TimerWork::default();
        let now_ms = self.header.clock_ms;
        self.derived.paths.drop_unused(now_ms);
        self.run_reservation_timers(now_ms, self.timer_work_limits().timers);
        self.run_unknown_usage_timers(now_ms);
        self.run_shard_timers(now_ms);
        self.wake_lineages(now_ms);
        self.forget_tombstones(now_ms);
        self.forget_adjustments(now_ms);
        self.forget_events(now_ms);
        self.forget_statements(now_ms);
        self.forget_traffic(now_ms);
        self.forget_entries(now_ms);
        self.remove_expired_children(now_ms);
        self.forget_generations();
        let EntryWork { drops, generations, .. } = self.timer_work_limits();
        self.entry.work.checked = self.drop_due_lineages(now_ms, drops, generations);
        self.finish_touched();
        if self.header.rules_version < SHORT_ENTRIES {
            return;
        }
        let is_due = |next_ms: Option<u64>| next_ms.is_some_and(|due_ms| due_ms <= now_ms);
        self.entry.work.left_reservations = is_due(self.derived.reservation_timers.next_ms());
        self.entry.work.left_lineages = is_due(self.derived.lineage_timers.next_ms());
    }

    /// Runs at the end of an entry. If timers are still due, it does further work in proportion to the rows that the
    /// entry has added. So full entries cannot add rows faster than the book forgets them. Lineages whose tenant has
    /// more than 64 kept records take longer, and also need ticks.
    pub(crate) fn do_extra_timer_work(&mut self) {
        let now_ms = self.header.clock_ms;
        let new_rows = std::mem::take(&mut self.entry.new_rows);
        // The timers and lineages that were handled at the beginning of the entry count toward this work.
        let (served, checked) = if self.header.rules_version < PACED_ENTRIES {
            (0, 0)
        } else {
            (self.timer_work_limits().timers, self.entry.work.checked)
        };
        if self.entry.work.left_reservations {
            // Each new reservation may need two timers: one to expire, and one to be forgotten.
            self.run_reservation_timers(now_ms, new_rows.reservations.times(2).saturating_sub(served));
        }
        if self.entry.work.left_lineages {
            let lineages = new_rows.lineages.saturating_sub(checked);
            self.drop_due_lineages(now_ms, lineages, lineages.times(2).times(PLANS_KEPT_MAX));
            self.finish_touched();
        }
    }

    /// The [cost](crate::Command::cost) up to which the leader fills the next entry. A command takes longer if its rows are not in the
    /// processor's cache, and if the entry must drop a lineage for each new one. The result never changes what an entry does.
    pub fn entry_cost_max(&self) -> usize {
        if self.lineages.len() > SMALL_BOOK_LINEAGES_MAX || self.entry.work.left_lineages {
            SHORT_ENTRY_COST_MAX
        } else {
            ENTRY_COST_MAX
        }
    }

    pub(crate) fn timer_work_limits(&self) -> EntryWork {
        EntryWork::under(self.header.rules_version)
    }

    fn run_reservation_timers(&mut self, now_ms: u64, most: usize) {
        let reservations = &self.reservations;
        let sort_key = |row_index| reservations.id(row_index).to_sort_key();
        let due = self.derived.reservation_timers.take_due(now_ms, most, sort_key);
        let mut due = due.into_iter();
        while let Some(row_index) = due.next() {
            if let Some(group) = next_group(due.as_slice()) {
                self.prefetch_reservations(group);
            }
            let row = self.reservations.get(row_index);
            if row.ended.is_some() {
                // Forgetting moves no amounts, so there is nothing to check.
                let is_forgotten = self.forget_reservation(row_index, row);
                self.entry.work.forgotten.increase(u32::from(is_forgotten));
                continue;
            }
            if self.run_reservation_timer(row_index, row).is_err() {
                // Epoch bounds are missing. This timer and the rest wait until the leader sends them.
                for row_index in std::iter::once(row_index).chain(due) {
                    self.schedule_reservation_timer(row_index, &self.reservations.get(row_index));
                }
                break;
            }
            self.finish_touched();
        }
    }

    fn run_reservation_timer(
        &mut self,
        row_index: u32,
        mut row: BookReservation,
    ) -> Result<(), MissingEpochBounds> {
        match row.state {
            State::Reserved => {
                self.expire(row_index, &mut row)?;
                self.entry.work.expired.increase(1);
            }
            State::Started => {
                self.make_unknown(row_index, row)?;
                self.entry.work.unknown.increase(1);
            }
            _ => {}
        }
        Ok(())
    }

    /// RESERVED past its hold and grace → EXPIRED; the units come back.
    fn expire(&mut self, row_index: u32, row: &mut BookReservation) -> Result<(), MissingEpochBounds> {
        let legs = self.touch_legs(row)?;
        self.end_legs(row.id, &legs, &Amounts::NONE);
        self.end_reservation(row_index, row, State::Expired, Amounts::NONE, Amounts::NONE, &Details::NONE);
        Ok(())
    }

    /// STARTED → USAGE_UNKNOWN; the reserved amounts stay held. A worst case is too rare to block a budget for so long.
    pub(crate) fn make_unknown(
        &mut self,
        row_index: u32,
        mut row: BookReservation,
    ) -> Result<(), MissingEpochBounds> {
        self.end_budget_hold(row_index, &mut row)?;
        let now_ms = self.header.clock_ms;
        self.cancel_reservation_timer(row_index, &row);
        self.derived.sums.remove_reservation(&row);
        self.derived.tally.decrement(row.state);
        row.state = State::UsageUnknown;
        self.derived.tally.increment(row.state);
        self.derived.sums.add_reservation(&row);
        // After a report: since now. After a missed deadline: since the deadline, even if this entry comes later.
        row.unknown_at_ms = now_ms.min(row.expires_at_ms);
        self.index_unknown(&row);
        self.reservations.put(row_index, &row);
        Ok(())
    }

    /// Makes the usage unknown if the deadline has passed and its timer has not run yet.
    pub(crate) fn make_unknown_if_overdue(
        &mut self,
        row_index: u32,
        row: BookReservation,
    ) -> Result<(), MissingEpochBounds> {
        if row.state == State::Started && row.state_at(self.header.clock_ms) == State::UsageUnknown {
            self.make_unknown(row_index, row)?;
        }
        Ok(())
    }

    /// Stores the end of a reservation and returns the result of its command. Its legs must be ended already.
    pub(crate) fn end_reservation(
        &mut self,
        row_index: u32,
        row: &mut BookReservation,
        state: State,
        actual: Amounts,
        debt: Amounts,
        details: &Details,
    ) -> CommandOutcome {
        let at_ms = self.header.clock_ms;
        let revision = self.header.revision;
        self.derived.sums.remove_reservation(row);
        // An ended reservation is kept for long, and without this it can be packed.
        if row.budget_hold().is_some() {
            row.extras_mut().budget_hold = None;
            self.reservations.replace_open(row_index, row);
        }
        let mut forget_at_ms = self.forget_at_ms(row.id.time_ms());
        // An estimated settlement is kept longer, so that it can be corrected. Beyond a maximum number, estimates are
        // kept only as long as other settlements, so they never fill the book.
        if row.estimate().is_some()
            && self.check_ceiling(Ceiling::Estimates, Some(&row.hold.subject.tenant)).is_ok()
        {
            let window_ms = self
                .find_admitted_route(row)
                .map_or(CORRECTION_WINDOW_MS, |route| route.correction_window_ms);
            forget_at_ms = forget_at_ms.max(at_ms.saturating_add(window_ms));
        }
        if row.unknown_at_ms != 0 {
            self.unindex_unknown(row);
        }
        self.cancel_reservation_timer(row_index, row);
        self.derived.tally.decrement(row.state);
        self.derived.tally.increment(state);
        row.state = state;
        row.ended = Some(Box::new(ReservationEnd { at_ms, revision, forget_at_ms, actual, debt }));
        self.derived.sums.add_reservation(row);
        self.derived.shares.count_end(row);
        self.mark_values_used(&row.hold.subject.tenant, &row.hold.labels, row.lane());
        self.reservations.put(row_index, row);
        self.schedule_reservation_timer(row_index, row);
        if self.entry.skips_endings && !self.is_recording() {
            return CommandOutcome::Reservation(row_index);
        }
        let receipt = Arc::new(row.receipt(at_ms));
        if !self.entry.skips_endings {
            self.entry.effects.push(Effect::Ended(Arc::clone(&receipt)));
        }
        if self.is_recording() {
            let before = (Amounts::NONE, Excess::NONE);
            self.add_reservation_end_row(row, Arc::clone(&receipt), before, &Withheld::NONE, details);
        }
        Answer::Reservation(receipt).into()
    }

    /// Stores the state after a correction and returns the last receipt. The reservation is remembered as if it had ended now,
    /// because the correction may be repeated.
    pub(crate) fn store_corrected_end(
        &mut self,
        row_index: u32,
        row: &mut BookReservation,
        state: State,
    ) -> Arc<Receipt> {
        let forget_at_ms = self.forget_at_ms(row.id.time_ms());
        self.cancel_reservation_timer(row_index, row);
        row.state = state;
        if let Some(ended) = row.ended.as_mut() {
            ended.forget_at_ms = ended.forget_at_ms.max(forget_at_ms);
        }
        self.reservations.put(row_index, row);
        self.schedule_reservation_timer(row_index, row);
        let receipt = Arc::new(row.receipt(self.header.clock_ms));
        self.entry.effects.push(Effect::Ended(Arc::clone(&receipt)));
        receipt
    }

    /// When a row that ends now may be forgotten: once its id is certainly below the id floor. `id_time_ms` is the time in the
    /// id of the reservation, shard or adjustment.
    pub(crate) fn forget_at_ms(&self, id_time_ms: u64) -> u64 {
        let from_ms = self.header.clock_ms.max(id_time_ms);
        from_ms.saturating_add(self.id_window_ms()).saturating_add(ID_AHEAD_MS)
    }

    /// Schedules the next timer work of the reservation at this row index.
    pub(crate) fn schedule_reservation_timer(&mut self, row_index: u32, row: &BookReservation) {
        let reservations = &self.reservations;
        if let Some(due_ms) = row.due_ms() {
            let sort_key = |row_index| reservations.id(row_index).to_sort_key();
            self.derived.reservation_timers.schedule(due_ms, row.id.to_sort_key(), row_index, sort_key);
        }
    }

    /// Cancels a reservation's timer. Call it before the reservation's due time changes.
    pub(crate) fn cancel_reservation_timer(&mut self, row_index: u32, row: &BookReservation) {
        if let Some(due_ms) = row.due_ms() {
            self.derived.reservation_timers.cancel(due_ms, row.id.to_sort_key(), row_index);
        }
    }

    /// When timer work is due next, ms.
    pub fn next_timer_ms(&self) -> Option<u64> {
        self.earliest_timer_ms(self.derived.reservation_timers.next_ms())
    }

    /// When the leader has to propose a tick, unless an entry comes earlier, ms. Nobody waits for an ended reservation to be
    /// forgotten, so that work waits a while for another entry. The result never changes what an entry does.
    pub fn next_tick_ms(&self) -> Option<u64> {
        let timers = &self.derived.reservation_timers;
        self.earliest_timer_ms(timers.next_ms().map(|first_ms| {
            let latest_ms = first_ms.saturating_add(FORGETTING_WAIT_MS);
            // A timer cannot wait if its reservation is open, or if too many timers wait before it. `seen` counts
            // those.
            let is_urgent = |(seen, (_, row_index)): &(usize, (u64, u32))| {
                *seen == FORGETTINGS_WAITING_MAX || self.reservations.is_open(*row_index)
            };
            timers.due_by(latest_ms).enumerate().find(is_urgent).map_or(latest_ms, |(_, (due_ms, _))| due_ms)
        }))
    }

    fn earliest_timer_ms(&self, of_reservations: Option<u64>) -> Option<u64> {
        let derived = &self.derived;
        let next = [
            of_reservations,
            derived.tombstone_timers.next_ms(),
            derived.lineage_timers.next_ms(),
            derived.adjustments_due.first().map(|(due_ms, _)| *due_ms),
            derived.children_due.first().map(|(due_ms, _)| *due_ms),
            derived.registry.next_ms(),
            derived.wakes.next_ms(),
            derived.shards.next_ms(),
            self.next_unknown_ms(),
            self.oldest_event_due_ms(),
            self.oldest_statement_due_ms(),
            self.oldest_traffic_due_ms(),
            // This work is due at once.
            self.has_old_generations().then_some(0),
        ];
        next.into_iter().flatten().min()
    }
}
