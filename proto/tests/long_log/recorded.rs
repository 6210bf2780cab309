//! The bookings that the log reverses. They are not read by the leader's code, because the log must be the same in all releases.

use std::collections::BTreeMap;

use holdfast_ledger::record::Lane;
use holdfast_ledger::usage::reversal::{OpenEnds, Recorded, RecordedLeg};
use holdfast_ledger::usage::{BookingKind, Content, Who};
use holdfast_ledger::{Amounts, Book, Details, ReservationId};

#[derive(Default)]
pub struct Bookings(BTreeMap<ReservationId, Recorded>);

/// A booking of which only the id is known.
fn blank(id: ReservationId) -> Recorded {
    Recorded {
        id,
        who: Who::default(),
        lane: Lane::Enforced,
        currency: None,
        generation: 0,
        ended_at_ms: 0,
        cost: Amounts::NONE,
        legs: Vec::new(),
        details_of_part: Details::NONE,
        details_of_rest: Details::NONE,
        until_ms: u64::MAX,
        is_reversed: false,
        open_ends: OpenEnds::default(),
    }
}

impl Bookings {
    /// Adds the rows of the last entry.
    pub fn take(&mut self, book: &Book) {
        for row in &book.rows().rows {
            let booking = match &row.content {
                Content::Ended(receipt) if receipt.operation.is_some() => {
                    let subject = &receipt.hold.subject;
                    let who = Who {
                        tenant: Some(subject.tenant.clone()),
                        user: subject.user.clone(),
                        ..Who::default()
                    };
                    let first = Recorded {
                        who,
                        lane: receipt.lane(),
                        ended_at_ms: book.clock_ms(),
                        ..blank(receipt.id)
                    };
                    self.0.entry(receipt.id).or_insert(first)
                }
                Content::Booking(booking) => {
                    match (&booking.kind, booking.id.and_then(|id| self.0.get_mut(&id))) {
                        (_, Some(known)) if book.rows().reversal(row).is_some() => {
                            known.is_reversed = true;
                            continue;
                        }
                        (BookingKind::Confirmation(_), Some(known)) => known,
                        _ => continue,
                    }
                }
                _ => continue,
            };
            for (unit, more) in row.change.used.iter() {
                booking.cost.set(unit, Some(booking.cost.get(unit).unwrap_or(0) + more));
            }
            for (unit, less) in row.change.returned.iter() {
                booking.cost.set(unit, Some(booking.cost.get(unit).unwrap() - less).filter(|left| *left > 0));
            }
            for leg in &book.rows().legs[row.legs.clone()] {
                let before: u64 = booking
                    .legs
                    .extract_if(.., |known| known.lineage == leg.lineage)
                    .map(|known| known.amount)
                    .sum();
                let (lineage, amount) =
                    (leg.lineage.clone(), u64::try_from(i128::from(before) + leg.change).unwrap());
                let sum = RecordedLeg { lineage, unit: leg.unit, epoch_start_ms: leg.epoch_start_ms, amount };
                booking.legs.extend((amount > 0).then_some(sum));
            }
        }
    }

    /// A booking that can be taken back for `window_ms`.
    pub fn read(&self, book: &Book, id: ReservationId, window_ms: u64) -> Option<Recorded> {
        let found = self.0.get(&id)?.clone();
        Some(Recorded { until_ms: found.ended_at_ms + window_ms, open_ends: book.open_ends(id), ..found })
    }
}
