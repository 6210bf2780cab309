//! Reversals in the model. It takes cost and legs from its own history, not from the command.

pub mod recorded;

use holdfast_ledger::plan::Level;
use holdfast_ledger::record::Lane;
use holdfast_ledger::usage::Who;
use holdfast_ledger::usage::reversal::{Obstacle, OpenEnds, Part, Recorded, Reverse};
use holdfast_ledger::{Amounts, Details, ReservationId, Unit};

use crate::lineage::Fact;
use crate::naive::Model;
use crate::rows::{Happening, Reservation};
use crate::subject::Key;
use crate::verdict::Verdict;

/// A booking of which only the id is known.
pub fn blank(id: ReservationId) -> Recorded {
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

impl Model {
    pub fn reverse(&mut self, Reverse { id, amounts, booking, .. }: &Reverse) -> Verdict {
        let Some((known, used)) = self.booked.get(&booking.id).cloned() else { return Verdict::NotFound };
        let earlier: Vec<Part> =
            self.reversals.iter().filter(|(of, _)| *of == known.id).map(|(_, part)| *part).collect();
        if let Some(part) = earlier.iter().find(|part| part.id == *id) {
            self.seen.insert("reversal: repeated");
            return if part.asked == *amounts {
                Verdict::Reversed(Box::new(*part), false)
            } else {
                Verdict::AdjustmentConflict
            };
        }
        if amounts.iter().any(|(_, amount)| amount == 0) {
            return Verdict::Invalid;
        }
        if self.clock_ms >= booking.until_ms {
            self.seen.insert("reversal: too old");
            return Verdict::Obstacle(Obstacle::TooOld);
        }
        if earlier.is_empty() && self.open_ends(known.id) != booking.open_ends {
            self.seen.insert("reversal: overtaken");
            return Verdict::Obstacle(Obstacle::Changed);
        }
        let totals = self.totals_of(&known);
        let cost = |unit| {
            let mut billed = known.legs.iter().filter(|(key, _)| !known.rates.contains(key));
            let tenants = billed.find(|(key, _)| key.level() == Level::Tenant && self.units[key] == unit);
            tenants.map_or(used.get(unit).unwrap_or(0), |(key, _)| self.spent_on(key, known.id))
        };
        let taken = |unit| earlier.iter().filter_map(|part| part.returned.get(unit)).sum::<u64>();
        let before = amounts_of(|unit| cost(unit) - taken(unit));
        let returned = if amounts.is_empty() { before } else { *amounts };
        let has_legs = earlier.is_empty() && totals.iter().any(|(_, _, spent)| *spent > 0);
        if (before.is_empty() && !has_legs)
            || returned.iter().any(|(unit, wanted)| wanted > before.get(unit).unwrap_or(0))
        {
            self.seen.insert("reversal: more than is left");
            return Verdict::Obstacle(Obstacle::Left(before));
        }
        let left = amounts_of(|unit| before.get(unit).unwrap_or(0) - returned.get(unit).unwrap_or(0));
        if self.open_ends(known.id).is_disputed && !left.is_empty() {
            return Verdict::Obstacle(Obstacle::Disputed);
        }
        self.meet([
            ("reversal: in part", !left.is_empty()),
            ("reversal: the rest", left.is_empty() && !earlier.is_empty()),
            ("reversal: disputed", self.open_ends(known.id).is_disputed),
            ("reversal: forgotten", self.reservation(known.id, 0).is_none()),
        ]);
        for part in self.disputed.iter_mut().filter(|part| part.id == known.id) {
            part.is_void = true;
        }
        for (key, epoch, spent) in totals {
            let unit = self.units[&key];
            let had = if earlier.is_empty() { spent } else { spent.min(before.get(unit).unwrap_or(0)) };
            let back = had.saturating_sub(left.get(unit).unwrap_or(0));
            let balance = self.balance(&key, self.clock_ms);
            let is_over = balance.epoch.is_some_and(|(start, _)| start != epoch);
            self.meet([("reversal: debt after the epoch", is_over && back > 0 && balance.debt > 0)]);
            self.log.push((self.clock_ms, Happening::Leg(key, Fact::Reverse(epoch, back, known.id))));
        }
        let part = Part { id: *id, asked: *amounts, returned, left };
        self.reversals.push((known.id, part));
        Verdict::Reversed(Box::new(part), true)
    }

    fn open_ends(&self, id: ReservationId) -> OpenEnds {
        OpenEnds {
            is_estimate: self
                .reservation(id, 0)
                .is_some_and(|known| known.estimated && known.corrected.is_none()),
            is_disputed: self.disputed.iter().any(|part| part.id == id && !part.is_void),
        }
    }

    /// The legs with an epoch: lineage, start of the epoch, and what the booking has spent there.
    fn totals_of(&self, known: &Reservation) -> Vec<(Key, u64, u64)> {
        let total = |(key, _): &(Key, u64)| {
            let epoch = known.receipt.legs.iter().find(|leg| leg.limit == key.limit)?.epoch_start_ms?;
            Some((key.clone(), epoch, self.spent_on(key, known.id)))
        };
        known.legs.iter().filter_map(total).collect()
    }

    /// What a correction has withheld is no longer the booking's usage: an operator has removed it.
    fn spent_on(&self, key: &Key, id: ReservationId) -> u64 {
        let booked = self.log.iter().fold(0, |spent, (_, happening)| match happening {
            Happening::Leg(on, Fact::End(of, used, _)) if (on, *of) == (key, id) => spent + used,
            Happening::Leg(on, Fact::Correct(of, said, used, _)) if (on, *of) == (key, id) => {
                spent - said + used
            }
            _ => spent,
        });
        booked - self.withheld.get(&(id, key.clone())).unwrap_or(&0)
    }
}

fn amounts_of(amount: impl Fn(Unit) -> u64) -> Amounts {
    let used = Unit::ALL.into_iter().filter(|unit| *unit != Unit::Slots && amount(*unit) > 0);
    used.fold(Amounts::NONE, |all, unit| all.with(unit, amount(unit)))
}
