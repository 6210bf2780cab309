//! The command `ResolveDispute`. An operator either confirms disputed usage, which makes it ordinary usage, or voids
//! it.
//!
//! If a tenant has too many disputes, further ones are merged into one (`is_sum`), which belongs to no single
//! reservation.

use crate::answer::{Answer, Refusal};
use crate::book::{Book, IdRow, amount, keep_largest_debt};
use crate::dispute::{Dispute, DisputeStep, DisputedLeg, ResolveDispute, Verdict};
use crate::exact::Exact;
use crate::ids::ActorName;
use crate::plan::Level;
use crate::unit::Amounts;
use crate::usage::{Booking, BookingKind, Change, Details, Who};

impl Book {
    pub(super) fn apply_resolve_dispute(&mut self, resolve: &ResolveDispute) -> Result<Answer, Refusal> {
        let dispute = self.disputes.get(&resolve.id).ok_or(Refusal::NoDispute)?.clone();
        let step = match resolve.verdict {
            // The operator must have seen all bookings that the confirmation covers.
            Verdict::Confirm { bookings } if bookings != dispute.bookings => {
                return Err(Refusal::DisputeGrew { bookings: dispute.bookings });
            }
            Verdict::Confirm { .. } => DisputeStep::Confirmed,
            Verdict::Void => DisputeStep::Voided,
        };
        dispute.legs.iter().try_for_each(|leg| self.touch(leg.lineage))?;
        self.take_dispute(dispute.id);
        self.push_dispute_event(&dispute, step, Some(&resolve.actor), &resolve.reason);
        if step == DisputeStep::Confirmed {
            for leg in &dispute.legs {
                self.confirm_leg(leg);
            }
            self.confirm_on_receipt(&dispute);
            self.add_confirmation_row(&dispute, &resolve.actor);
        } else {
            for leg in &dispute.legs {
                self.disputed_account(leg).columns.voided.increase(leg.amount);
            }
        }
        // The accounts are checked before their last leg goes, which may archive them.
        self.finish_touched();
        for leg in &dispute.legs {
            self.forget_leg(&leg.make_leg());
        }
        Ok(Answer::DisputeResolved)
    }

    /// Books the amount as an operator's charge does, on the account that has disputed it.
    fn confirm_leg(&mut self, leg: &DisputedLeg) {
        let debt_before = self.lineages.get(leg.lineage).debt;
        if self.lineages.get(leg.lineage).current.number == leg.account {
            self.lineages.get_mut(leg.lineage).charge(leg.amount, &mut self.entry.sink);
        } else {
            let closed = self.find_closed_index(&leg.make_leg());
            self.note_closed(closed);
            let account = &mut self.closed.get_mut(closed).account;
            self.lineages.get_mut(leg.lineage).charge_closed(account, leg.amount, &mut self.entry.sink);
        }
        self.disputed_account(leg).columns.confirmed.increase(leg.amount);
        self.lineages.get_mut(leg.lineage).note_debt(debt_before, self.header.generation);
        self.store_lineage_output(leg.lineage);
    }

    /// Adds the confirmation to the usage record. The tenant's usage grows only by what the tenant's own limits had
    /// disputed. The row of the settlement already includes the rest.
    fn add_confirmation_row(&mut self, dispute: &Dispute, actor: &ActorName) {
        let mut used = Amounts::NONE;
        for leg in &dispute.legs {
            // `(0, 0)`: no amounts of an emergency shard are involved.
            self.add_leg(&leg.make_leg(), leg.amount as i128, (0, 0));
            if self.leg_owner(&leg.make_leg()) == Level::Tenant {
                // Several limits dispute the same usage, so this takes the largest amount and not the sum.
                keep_largest_debt(&mut used, self.lineages.get(leg.lineage).unit, leg.amount);
            }
        }
        let Dispute { id, tenant, user, route, .. } = dispute.clone();
        let mut who = Who { tenant: Some(tenant), user, route, ..Who::default() };
        if let (Some(IdRow::Reservation(row_index)), false) = (self.find_by_id(id), dispute.is_sum) {
            let hold = self.reservations.get(row_index).hold;
            who.model = hold.named.model().and_then(|model| model.parse().ok());
            who.region = hold.named.region().and_then(|region| region.parse().ok());
            who.labels = hold.labels.clone();
        }
        let kind = BookingKind::Confirmation(actor.clone());
        let generation = self.header.generation;
        let booking = Booking { kind, id: Some(id), who, gateway: None, generation };
        self.add_booking(booking, Change::from_fn(|unit| amount(&used, unit)), Details::NONE);
    }

    /// From now on, a correction of the reservation finds all its usage spent on every limit.
    fn confirm_on_receipt(&mut self, dispute: &Dispute) {
        if let (Some(IdRow::Reservation(row_index)), false) = (self.find_by_id(dispute.id), dispute.is_sum) {
            let mut row = self.reservations.get(row_index);
            row.extras_mut().disputed = None;
            self.reservations.put(row_index, &row);
        }
    }
}
