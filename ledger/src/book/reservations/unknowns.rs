//! Lists the reservations with unknown usage, so that operators and callers can settle them. Their amounts stay held.
//! This file also runs their timers: after a while their concurrency slots return, and the plan may have them settled
//! with the held amounts. The timers run only since `UNKNOWN_USAGE_ENDS`.

use std::ops::Bound;

use crate::answer::{Estimate, Receipt, State};
use crate::book::{Book, BookReservation, IdRow, MissingEpochBounds};
use crate::ids::{ReservationId, TenantId};
use crate::query::UnknownUsage;
use crate::rules::UNKNOWN_USAGE_ENDS;
use crate::unit::{Amounts, Unit};
use crate::usage::Details;

impl Book {
    /// Reservations whose usage is unknown at max(book time, `at_ms`), oldest first, at most `most` of them. `after`: continues
    /// after the (since when, id) of the last one seen. `tenant`: only those of this tenant.
    pub fn unknowns(
        &self,
        tenant: Option<&TenantId>,
        after: Option<(u64, ReservationId)>,
        at_ms: u64,
        most: usize,
    ) -> Vec<UnknownUsage> {
        let now_ms = at_ms.max(self.header.clock_ms);
        let begin = after.map_or(Bound::Unbounded, Bound::Excluded);
        let of_tenant = |row_index: u32| {
            tenant.is_none_or(|tenant| self.reservations.get(row_index).hold.subject.tenant == *tenant)
        };
        let stored = self.derived.unknown.range((begin, Bound::Unbounded)).filter_map(|(since_ms, id)| {
            match self.find_by_id(*id) {
                Some(IdRow::Reservation(row_index)) => Some((*since_ms, *id, row_index)),
                _ => None,
            }
        });
        let mut found: Vec<_> = stored.filter(|(.., row_index)| of_tenant(*row_index)).take(most).collect();
        // Reservations whose deadline has passed and whose timer has not run yet.
        let overdue = self.derived.reservation_timers.due_by(now_ms).filter_map(|(due_ms, row_index)| {
            let row = self.reservations.find(row_index)?;
            (row.state == State::Started && row.expires_at_ms == due_ms)
                .then_some((due_ms, row.id, row_index))
        });
        found.extend(overdue.filter(|(since_ms, id, row_index)| {
            after.is_none_or(|after| (*since_ms, *id) > after) && of_tenant(*row_index)
        }));
        found.sort_unstable();
        found.dedup();
        found.truncate(most);
        let usage = |(since_ms, _, row_index)| UnknownUsage {
            since_ms,
            receipt: self.reservations.get(row_index).receipt(now_ms),
        };
        found.into_iter().map(usage).collect()
    }
}

impl Book {
    /// The open reservations at `most` row indexes from `from` on, with their state at max(book time, `at_ms`). Also
    /// returns the row index to continue from; `None`: all rows are done. A reservation has the same row index on all
    /// members, for as long as it is open.
    pub fn open_reservations(&self, from: u32, most: u32, at_ms: u64) -> (Vec<(u32, Receipt)>, Option<u32>) {
        let now_ms = at_ms.max(self.header.clock_ms);
        let table_end = self.reservations.index_end();
        let end = from.saturating_add(most).min(table_end);
        let open = (from..end).filter_map(|row_index| {
            Some((row_index, self.reservations.find_open(row_index)?.receipt(now_ms)))
        });
        (open.filter(|(_, receipt)| receipt.state.is_open()).collect(), (end < table_end).then_some(end))
    }

    /// Adds a reservation whose usage is unknown to the indexes. They are kept under every rules version, so that usage which became
    /// unknown before an upgrade ends too.
    pub(crate) fn index_unknown(&mut self, row: &BookReservation) {
        self.derived.unknown.insert((row.unknown_at_ms, row.id));
        self.derived.unknown_due.extend(self.unknown_due_ms(row).map(|due_ms| (due_ms, row.id)));
    }

    /// Computes all timers of unknown usage again, since they depend on the rules version.
    pub(crate) fn reindex_unknowns(&mut self) {
        self.derived.unknown_due.clear();
        for (_, id) in std::mem::take(&mut self.derived.unknown) {
            let Some(IdRow::Reservation(row_index)) = self.find_by_id(id) else {
                panic!("the unknown usage of {id} has no reservation")
            };
            self.index_unknown(&self.reservations.get(row_index));
        }
    }

    pub(crate) fn unindex_unknown(&mut self, row: &BookReservation) {
        self.derived.unknown.remove(&(row.unknown_at_ms, row.id));
        if let Some(due_ms) = self.unknown_due_ms(row) {
            self.derived.unknown_due.remove(&(due_ms, row.id));
        }
    }

    /// When the slots of a reservation with unknown usage return, or it is settled as held, whichever comes first, ms.
    fn unknown_due_ms(&self, row: &BookReservation) -> Option<u64> {
        let holds_slots =
            !row.has_returned_slots() && row.hold.legs.iter().any(|leg| leg.unit == Unit::Slots);
        let slots_ms = self
            .find_admitted_route(row)
            .filter(|_| holds_slots)
            .map(|route| row.unknown_at_ms.saturating_add(route.usage_deadline_ms));
        slots_ms.into_iter().chain(self.settle_as_held_ms(row)).min()
    }

    /// When the reservation is settled automatically with its held amounts, ms. `None`: never.
    fn settle_as_held_ms(&self, row: &BookReservation) -> Option<u64> {
        // Nobody pays for a provider's quota, so no operator has to decide.
        if row.hold.named.upstream().is_some() {
            return Some(row.unknown_at_ms);
        }
        let after_ms = self.find_admitted_route(row)?.find_unknown_ms_max(self.header.rules_version)?;
        Some(row.unknown_at_ms.saturating_add(after_ms))
    }

    /// When the next timer of a reservation with unknown usage is due, ms.
    pub(crate) fn next_unknown_ms(&self) -> Option<u64> {
        if self.header.rules_version < UNKNOWN_USAGE_ENDS {
            return None;
        }
        self.derived.unknown_due.first().map(|(due_ms, _)| *due_ms)
    }

    /// Runs the due timers of unknown usage, up to the maximum for one log entry.
    pub(crate) fn run_unknown_usage_timers(&mut self, now_ms: u64) {
        for _ in 0..self.timer_work_limits().timers {
            if self.next_unknown_ms().is_none_or(|due_ms| due_ms > now_ms) {
                return;
            }
            let found = self.derived.unknown_due.first().and_then(|(_, id)| self.find_by_id(*id));
            let Some(IdRow::Reservation(row_index)) = found else {
                panic!("unknown usage is due without a reservation")
            };
            let row = self.reservations.get(row_index);
            let served = if self.settle_as_held_ms(&row).is_some_and(|due_ms| due_ms <= now_ms) {
                self.settle_as_held(row_index, row)
            } else {
                self.return_slots(row_index, row)
            };
            self.finish_touched();
            if served.is_err() {
                // Epoch bounds are missing. This work waits until the leader sends them.
                return;
            }
        }
    }

    fn settle_as_held(&mut self, row_index: u32, mut row: BookReservation) -> Result<(), MissingEpochBounds> {
        let mut legs = self.touch_legs(&row)?;
        let actual = row.reserved.with(Unit::Slots, 0);
        let extras = row.extras_mut();
        extras.estimate = Some(Estimate::default());
        extras.settled_as_held = true;
        self.book_usage(row_index, &mut row, &mut legs, actual, None, &Details::NONE);
        Ok(())
    }

    fn return_slots(&mut self, row_index: u32, mut row: BookReservation) -> Result<(), MissingEpochBounds> {
        let mut legs = self.touch_legs(&row)?;
        legs.retain(|leg| self.lineages.get(leg.lineage).unit == Unit::Slots);
        self.end_legs(row.id, &legs, &Amounts::NONE);
        self.unindex_unknown(&row);
        self.derived.sums.remove_reservation(&row);
        row.extras_mut().slots_returned = true;
        self.derived.sums.add_reservation(&row);
        self.index_unknown(&row);
        self.reservations.put(row_index, &row);
        Ok(())
    }
}
