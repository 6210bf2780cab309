//! Predicts refunds (reversals). The amount of each leg comes from the tally's own data. The command tells only which
//! legs are on totals, and their epochs.
//!
//! A booking can be refunded in several steps. Each step is a `Part`.

use holdfast_ledger::answer::{Answer, Refusal};
use holdfast_ledger::dispute::DisputeStep;
use holdfast_ledger::plan::Level;
use holdfast_ledger::usage::reversal::{Obstacle, OpenEnds, Part, Reverse};
use holdfast_ledger::{Amounts, ReservationId, Unit};

use crate::found::Kind;
use crate::tally::news::EventContent;
use crate::tally::{Estimate, Leg, Tally, is_settled};

impl Tally {
    /// All reservations and reports that were settled, also those that the ledger has forgotten.
    pub fn settled_ids(&self) -> impl Iterator<Item = ReservationId> {
        self.known.keys().copied().filter(|id| self.state(*id).is_some_and(is_settled))
    }

    pub(in crate::tally) fn on_reverse(&mut self, reverse: &Reverse, answer: &Answer) {
        let expected = self.judge_reversal(reverse);
        if let Ok((part, is_new)) = expected
            && is_new
        {
            self.book_reversal(reverse, part);
        }
        let is_right = match answer {
            Answer::Reversed(done) => expected == Ok((done.part, done.is_new)),
            Answer::Refused(refusal) => expected.as_ref() == Err(refusal),
            _ => false,
        };
        if !is_right {
            self.report_unexpected(
                Kind::DoubleSettle,
                "reverse",
                reverse.booking.id,
                answer,
                &format!("{expected:?}"),
            );
        }
    }

    /// What a reversal refunds, and whether it is new.
    fn judge_reversal(
        &mut self,
        Reverse { id, amounts, booking, .. }: &Reverse,
    ) -> Result<(Part, bool), Refusal> {
        let (life, used) =
            self.life(booking.id).cloned().zip(self.spent(booking.id)).ok_or(Refusal::NotFound)?;

        // A repeat gets its first result, unless it asks for other amounts.
        if let Some(part) = life.reversals.iter().find(|part| part.id == *id) {
            self.protections.reversals_repeated += 1;
            return if part.asked == *amounts {
                Ok((*part, false))
            } else {
                Err(Refusal::AdjustmentConflict)
            };
        }

        let is_estimate = life.estimate == Estimate::Open && self.find_remembered(booking.id).is_some();
        let open_ends = OpenEnds { is_estimate, is_disputed: self.disputes.contains_key(&booking.id) };
        if self.clock_ms >= booking.until_ms {
            return Err(Refusal::Reversal(Obstacle::TooOld));
        }
        // The first reversal is refused if the command's copy of the booking is out of date about an open estimate or a
        // dispute.
        if life.reversals.is_empty() && open_ends != booking.open_ends {
            return Err(Refusal::Reversal(Obstacle::Changed));
        }

        let mut refundable = Amounts::NONE;
        let mut left = Amounts::NONE;
        let mut fits = true;
        // The refundable amount is the usage, minus what the tenant's limit has not booked, minus earlier refunds.
        // Empty `amounts` ask for all of it.
        for unit in Unit::ALL {
            let is_tenant_leg =
                |leg: &&Leg| leg.unit == unit && self.lineages.at(leg.lineage_index).level() == Level::Tenant;
            let cost = used.get(unit).unwrap_or(0)
                - life.legs.iter().find(is_tenant_leg).map_or(0, |leg| leg.unbooked);
            let rest = cost - life.reversals.iter().filter_map(|part| part.returned.get(unit)).sum::<u64>();
            let requested = if amounts.is_empty() { rest } else { amounts.get(unit).unwrap_or(0) };
            fits &= requested <= rest;
            refundable.set(unit, Some(rest).filter(|rest| *rest > 0));
            left.set(unit, rest.checked_sub(requested).filter(|left| *left > 0));
        }

        let has_nothing_to_refund =
            refundable.is_empty() && (booking.legs.is_empty() || !life.reversals.is_empty());
        if !fits || has_nothing_to_refund {
            self.protections.reversed_too_much += 1;
            return Err(Refusal::Reversal(Obstacle::Left(refundable)));
        }

        // A disputed booking can only be refunded in full.
        if open_ends.is_disputed && !left.is_empty() {
            return Err(Refusal::Reversal(Obstacle::Disputed));
        }
        let returned = if amounts.is_empty() { refundable } else { *amounts };
        Ok((Part { id: *id, asked: *amounts, returned, left }, true))
    }

    fn book_reversal(&mut self, Reverse { booking, .. }: &Reverse, part: Part) {
        let id = booking.id;
        let clock_ms = self.clock_ms;
        let used = self.spent(booking.id).unwrap_or_default();
        self.protections.reversals += 1;
        self.expect_event(EventContent::Reversed(id));
        if let Some(dispute) = self.disputes.remove(&id) {
            self.protections.reversed_in_dispute += 1;
            self.expect_dispute_event(id, DisputeStep::Voided, &dispute.amounts);
        }
        let Some(life) = self.known.get_mut(&id).and_then(|known| known.life.as_mut()) else { return };
        life.reversals.push(part);
        for leg in &mut life.legs {
            let command_leg = booking
                .legs
                .iter()
                .find(|command_leg| self.lineages.find(&*command_leg.lineage) == Some(leg.lineage_index));
            let still_booked = used.get(leg.unit).unwrap_or(0) - leg.unbooked - leg.reversed;
            let refund = still_booked.saturating_sub(part.left.get(leg.unit).unwrap_or(0));
            leg.reversed += refund;
            if let Some(command_leg) = command_leg {
                self.lineages.reverse(
                    leg.lineage_index,
                    command_leg.epoch_start_ms,
                    refund,
                    booking.ended_at_ms,
                    clock_ms,
                );
            }
        }
    }
}
