//! Disputed usage that waits for an operator, and the operator's verdict. No tenant of a world has so many disputes that the ledger
//! adds them up.

use holdfast_ledger::answer::{Answer, Refusal};
use holdfast_ledger::dispute::{DisputeStep, ResolveDispute, Verdict};
use holdfast_ledger::{Amounts, ReservationId};

use crate::found::Kind;
use crate::tally::news::EventContent;
use crate::tally::{LineageIndex, Tally};

/// The disputed usage of one reservation or report.
#[derive(Clone, Debug, Default)]
pub(in crate::tally) struct Dispute {
    bookings: u64,
    /// The amount on each leg of the reservation.
    pub(super) amounts: Vec<u64>,
}

impl Tally {
    /// The disputes that wait for an operator, each with its number of bookings.
    pub fn disputes(&self) -> impl Iterator<Item = (ReservationId, u64)> {
        self.disputes.iter().map(|(id, dispute)| (*id, dispute.bookings))
    }

    /// What waits for an operator on a lineage.
    pub(in crate::tally) fn disputed_on(&self, lineage_index: LineageIndex) -> i128 {
        let legs = self
            .disputes
            .iter()
            .filter_map(|(id, open_dispute)| Some(self.life(*id)?.legs.iter().zip(&open_dispute.amounts)));
        legs.flatten()
            .filter(|(leg, _)| leg.lineage_index == lineage_index)
            .map(|(_, amount)| i128::from(*amount))
            .sum()
    }

    /// Adds the excess of a booking, by leg.
    pub(super) fn dispute(&mut self, id: ReservationId, excess: &[u64]) {
        if excess.is_empty() {
            return;
        }
        self.protections.disputed += 1;
        let dispute = self.disputes.entry(id).or_default();
        dispute.bookings += 1;
        dispute.amounts.resize(excess.len(), 0);
        for (amount, more) in dispute.amounts.iter_mut().zip(excess) {
            *amount += more;
        }
        if dispute.bookings == 1 {
            self.expect_dispute_event(id, DisputeStep::Opened, excess);
        }
    }

    /// Removes what a correction takes back, by leg.
    pub(in crate::tally) fn withdraw(&mut self, id: ReservationId, taken_back: &[u64]) {
        let Some(dispute) = self.disputes.get_mut(&id) else { return };
        for (amount, less) in dispute.amounts.iter_mut().zip(taken_back) {
            *amount -= less;
        }
        if dispute.amounts.iter().all(|amount| *amount == 0) {
            self.disputes.remove(&id);
            self.expect_dispute_event(id, DisputeStep::Voided, taken_back);
        }
    }

    pub(super) fn expect_dispute_event(&mut self, id: ReservationId, step: DisputeStep, by_leg: &[u64]) {
        let mut largest = Amounts::NONE;
        for (leg, amount) in self.life(id).into_iter().flat_map(|life| &life.legs).zip(by_leg) {
            largest.set(leg.unit, largest.get(leg.unit).max(Some(*amount).filter(|amount| *amount > 0)));
        }
        self.expect_event(EventContent::Dispute(id, step, largest));
    }

    pub(in crate::tally) fn on_resolve_dispute(&mut self, resolve: &ResolveDispute, answer: &Answer) {
        let id = resolve.id;
        let expected = match (self.disputes.get(&id).cloned(), resolve.verdict) {
            (None, _) => Answer::Refused(Refusal::NoDispute),
            (Some(Dispute { bookings, .. }), Verdict::Confirm { bookings: seen }) if seen != bookings => {
                Answer::Refused(Refusal::DisputeGrew { bookings })
            }
            (Some(dispute), verdict) => {
                self.disputes.remove(&id);
                if verdict == Verdict::Void {
                    self.protections.voided += 1;
                    self.expect_dispute_event(id, DisputeStep::Voided, &dispute.amounts);
                } else {
                    self.protections.confirmed += 1;
                    self.expect_dispute_event(id, DisputeStep::Confirmed, &dispute.amounts);
                    self.confirm(id, &dispute.amounts);
                }
                Answer::DisputeResolved
            }
        };
        if *answer != expected {
            self.report_unexpected(Kind::Lifecycle, "resolve dispute", id, answer, &format!("{expected:?}"));
        }
    }

    /// Books disputed amounts as usage, under the rule and the period in which the hold was made.
    fn confirm(&mut self, id: ReservationId, amounts: &[u64]) {
        let Some(life) = self.known.get_mut(&id).and_then(|known| known.life.as_mut()) else { return };
        for (leg, amount) in life.legs.iter_mut().zip(amounts).filter(|(_, amount)| **amount > 0) {
            leg.spent += amount;
            leg.unbooked -= amount;
            if let Some(balance) = self.lineages.balance(leg.lineage_index) {
                balance.correct(leg.stretch, 0, *amount, u64::MAX);
            }
        }
    }
}
