//! Remembers which bookings an operator has refunded, so that no usage is refunded twice.

use xxhash_rust::xxh3::xxh3_128;

use crate::answer::Refusal;
use crate::book::store::bytes::RowBytes;
use crate::book::{Book, IdRow};
use crate::ids::ReservationId;
use crate::limits::REVERSED_BOOKINGS_MAX;
use crate::unit::Unit;
use crate::usage::reversal::{OpenEnds, Part, ReversedBooking};

impl Book {
    /// Whether a booking can still change: by the correction of its estimate, or by the decision on its dispute.
    pub fn open_ends(&self, id: ReservationId) -> OpenEnds {
        let is_estimate = matches!(self.find_by_id(id), Some(IdRow::Reservation(row_index))
            if self.reservations.get(row_index).estimate().is_some_and(|estimate| estimate.correction.is_none()));
        OpenEnds { is_estimate, is_disputed: self.disputes.contains_key(&id) }
    }

    pub(crate) fn put_reversed_booking(&mut self, row: ReversedBooking) {
        self.small_sum = self.small_sum.wrapping_add(row.hash());
        let before = self.reversals.insert(row.id, row);
        self.small_sum = self.small_sum.wrapping_sub(before.map_or(0, |before| before.hash()));
    }

    /// At the ceiling, forgets a booking that is too old for a reversal and for a correction. These rows are small and have no
    /// names, so no timer removes them earlier.
    pub(crate) fn make_room_for_reversal(&mut self) -> Result<(), Refusal> {
        if self.reversals.len() >= REVERSED_BOOKINGS_MAX {
            let is_expired = |row: &&ReversedBooking| {
                row.until_ms <= self.header.clock_ms && self.find_by_id(row.id).is_none()
            };
            let expired = self.reversals.values().find(is_expired).map(|row| row.id);
            let expired = expired.and_then(|id| self.reversals.remove(&id));
            self.small_sum = self
                .small_sum
                .wrapping_sub(expired.ok_or(Refusal::Overloaded { ceiling: "reversals" })?.hash());
        }
        Ok(())
    }
}

impl ReversedBooking {
    pub(crate) fn hash(&self) -> u128 {
        let mut out = RowBytes::default();
        // The constant byte marks the kind of row, so that rows of different kinds have different hashes.
        out.put_u8(81);
        out.put_u128(self.id.0);
        out.put_u64(self.until_ms);
        for Part { id, asked, returned, left } in &self.parts {
            out.put_u128(id.0);
            for amounts in [asked, returned, left] {
                out.put_options(Unit::ALL.map(|unit| amounts.get(unit)));
            }
        }
        xxh3_128(out.as_slice())
    }
}
