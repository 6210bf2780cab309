//! Predicts what happens over time to a started reservation that nobody settles. Its usage becomes unknown, and its
//! concurrency slots are freed. Its route may also settle it with the reserved amounts (*as held*).

use holdfast_ledger::answer::State;
use holdfast_ledger::{ReservationId, Unit};

use super::news::ChangeCause;
use super::{Estimate, TalliedReservation, Tally};

impl TalliedReservation {
    fn slots_return_ms(&self) -> Option<u64> {
        let holds_slots = self.legs.iter().any(|leg| leg.unit == Unit::Slots && !leg.has_returned);
        if !holds_slots {
            return None;
        }
        Some(self.unknown_since_ms? + self.terms()?.usage_deadline_ms)
    }

    fn settled_as_held_ms(&self) -> Option<u64> {
        Some(self.unknown_since_ms? + self.terms()?.settle_unknown_after_ms?)
    }
}

impl Tally {
    /// Marks the usage of a started reservation as unknown. It counts as unknown from now, or from its deadline if that
    /// was earlier.
    pub(super) fn make_unknown(&mut self, id: ReservationId) {
        let clock_ms = self.clock_ms;
        let Some(life) = self.life_mut(id) else { return };
        life.state = State::UsageUnknown;
        life.unknown_since_ms.get_or_insert(life.expires_at_ms.min(clock_ms));
    }

    /// Does what is due at the start of an entry, the earliest first.
    pub(super) fn serve_unknowns(&mut self) {
        while let Some((id, settles)) = self.next_unknown() {
            if settles {
                self.settle_as_held(id);
            } else {
                self.return_slots(id);
            }
            self.predict_events(ChangeCause::Booked);
        }
    }

    /// The next reservation that is due. The flag is true if it must be settled, and false if only its slots return.
    fn next_unknown(&self) -> Option<(ReservationId, bool)> {
        let is_due = |due_ms: &u64| *due_ms <= self.clock_ms;
        let due = self.known.iter().filter_map(|(id, known)| {
            let life = known.life.as_ref().filter(|life| life.state == State::UsageUnknown)?;
            let settled_ms = life.settled_as_held_ms().filter(is_due);
            let due_ms = life.slots_return_ms().filter(is_due).into_iter().chain(settled_ms).min()?;
            Some((due_ms, *id, settled_ms.is_some()))
        });
        due.min().map(|(_, id, settles)| (id, settles))
    }

    fn settle_as_held(&mut self, id: ReservationId) {
        let Some(life) = self.life_mut(id) else { return };
        life.estimate = Estimate::Open;
        life.settled_as_held = true;
        let actual = life.amounts.with(Unit::Slots, 0);
        self.protections.settled_as_held += 1;
        self.book_usage(id, actual, false, 0);
    }

    fn return_slots(&mut self, id: ReservationId) {
        let Some(life) = self.known.get_mut(&id).and_then(|known| known.life.as_mut()) else { return };
        for leg in life.legs.iter_mut().filter(|leg| leg.unit == Unit::Slots) {
            leg.has_returned = true;
            if let Some(balance) = self.lineages.balance(leg.lineage_index) {
                balance.end(leg.stretch, leg.amount, 0);
            }
        }
        self.protections.slots_returned += 1;
    }

    /// Whether its route has settled a reservation as held, and nobody has corrected that.
    pub fn stands_as_held(&self, id: ReservationId) -> bool {
        self.life(id).is_some_and(|life| life.settled_as_held && life.estimate == Estimate::Open)
    }

    /// From when to when each usage was unknown, in ms of ledger time. Usage that is still unknown counts until now.
    pub fn unknown_spans_ms(&self) -> impl Iterator<Item = (u64, u64)> {
        self.known.values().filter_map(|known| {
            Some((known.life.as_ref()?.unknown_since_ms?, known.ended_at_ms.unwrap_or(self.clock_ms)))
        })
    }
}
