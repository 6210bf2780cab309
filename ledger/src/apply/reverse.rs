//! The command `Reverse`: an operator refunds the booked usage of one request, whole or in part. This credits each leg
//! of the booking, and adds a row to the usage record.
//!
//! A booking can have several reversals. Each is a `Part`, whose field `left` is the cost that remains after it.

use crate::answer::{Answer, Refusal};
use crate::apply::invalid;
use crate::book::{Book, amount};
use crate::dispute::{ResolveDispute, Verdict};
use crate::event::{Act, EventKind};
use crate::exact::Exact;
use crate::ids::ReservationId;
use crate::limits::REVERSALS_IN_PART_MAX;
use crate::record::{Leg, LimitKind};
use crate::rules::REFUND_EFFECTS;
use crate::unit::{Amounts, saturate};
use crate::usage::refund::{REVERSED, Refund};
use crate::usage::reversal::{Obstacle, Part, Recorded, RecordedLeg, Reverse, Reversed, ReversedBooking};
use crate::usage::{Booking, BookingKind, Change, Content};

impl Book {
    pub(super) fn apply_reverse(&mut self, reverse: &Reverse) -> Result<Answer, Refusal> {
        let Reverse { id, amounts, actor, reason, booking } = reverse;
        let mut parts = self.reversals.get(&booking.id).map_or_else(Vec::new, |known| known.parts.clone());
        for leg in &booking.legs {
            self.find_lineage_for_recorded_leg(leg).map_or(Ok(()), |row_index| self.touch(row_index))?;
        }
        // A repeated command gets its answer again, marked as not new.
        if let Some(known) = parts.iter().find(|known| known.id == *id) {
            if known.asked == *amounts {
                return Ok(self.build_reversal_answer(reverse, *known, false));
            }
            return Err(Refusal::AdjustmentConflict);
        }
        let part = self.compute_next_reversal(reverse, &parts)?;
        if parts.is_empty() {
            self.make_room_for_reversal()?;
        }
        if self.has_own_dispute(booking) {
            let actor = actor.clone();
            let reason = reason.clone();
            self.apply_resolve_dispute(&ResolveDispute {
                id: booking.id,
                verdict: Verdict::Void,
                actor,
                reason,
            })?;
        }
        let mut changed = Vec::new();
        for leg in &booking.legs {
            // No account keeps more than is left of the cost. So the first reversal also takes back what was disputed.
            let kept = |part: &Part| leg.amount.min(part.left.get(leg.unit).unwrap_or(0));
            let amount = parts.last().map_or(leg.amount, kept).minus(kept(&part));
            changed.extend(self.reverse_leg(leg, amount, booking.ended_at_ms));
        }
        self.record_reversal(reverse, &part, &changed);
        parts.push(part);
        self.put_reversed_booking(ReversedBooking { id: booking.id, until_ms: booking.until_ms, parts });
        Ok(self.build_reversal_answer(reverse, part, true))
    }

    /// Why the ledger would refuse a reversal now.
    pub fn find_reversal_refusal(&self, reverse: &Reverse) -> Option<Refusal> {
        let parts = self.reversals.get(&reverse.booking.id).map_or(&[][..], |known| &known.parts);
        match parts.iter().find(|known| known.id == reverse.id) {
            Some(known) => (known.asked != reverse.amounts).then_some(Refusal::AdjustmentConflict),
            None => self.compute_next_reversal(reverse, parts).err(),
        }
    }

    /// What is left of a booking before this reversal, also if that is booked already.
    pub fn find_left_before(&self, reverse: &Reverse) -> Amounts {
        let parts = self.reversals.get(&reverse.booking.id).map_or(&[][..], |known| &known.parts);
        let earlier = parts.iter().take_while(|known| known.id != reverse.id);
        earlier.last().map_or(reverse.booking.cost, |last| last.left)
    }

    /// Whether a refund has asked for all that was left of a booking, and not for certain amounts.
    pub(super) fn is_wholly_refunded(&self, id: ReservationId) -> bool {
        self.reversals.get(&id).is_some_and(|known| known.parts.iter().any(|part| part.asked.is_empty()))
    }

    fn has_own_dispute(&self, booking: &Recorded) -> bool {
        self.disputes.get(&booking.id).is_some_and(|dispute| !dispute.is_sum)
    }

    /// What a new reversal takes back, after the booking's `earlier` ones.
    fn compute_next_reversal(&self, reverse: &Reverse, earlier: &[Part]) -> Result<Part, Refusal> {
        let Reverse { id, amounts, booking, .. } = reverse;
        if let Some((unit, _)) = amounts.iter().find(|(_, amount)| *amount == 0) {
            return Err(invalid("amounts", format!("{unit} must be at least 1")));
        }
        let before = earlier.last().map_or(booking.cost, |last| last.left);
        let returned = if amounts.is_empty() { before } else { *amounts };
        let has_nothing = before.is_empty() && (!earlier.is_empty() || booking.legs.is_empty());
        let left = Change::from_fn(|unit| amount(&before, unit).minus(amount(&returned, unit))).used;
        // The book has forgotten the earlier reversals, because an earlier leader allowed a shorter time for reversals.
        let are_earlier_forgotten = earlier.is_empty() && booking.is_reversed;
        let obstacle = if self.header.clock_ms >= booking.until_ms || are_earlier_forgotten {
            Obstacle::TooOld
        } else if earlier.is_empty() && self.open_ends(booking.id) != booking.open_ends {
            // A correction or a dispute has changed the booking since it was read for this command.
            Obstacle::Changed
        } else if has_nothing || returned.iter().any(|(unit, wanted)| Some(wanted) > before.get(unit)) {
            Obstacle::Left(before)
        } else if earlier.len() >= REVERSALS_IN_PART_MAX && !left.is_empty() {
            Obstacle::TooManyParts
        } else if self.has_own_dispute(booking)
            && !left.is_empty()
            && self.header.rules_version >= REFUND_EFFECTS
        {
            // Disputed usage waits for an operator's confirmation, and a reversal voids it. So it is refunded only as a whole.
            Obstacle::Disputed
        } else {
            return Ok(Part { id: *id, asked: *amounts, returned, left });
        };
        Err(Refusal::Reversal(obstacle))
    }

    /// The row index of a leg's lineage. `None`: the book has dropped it, so it has neither usage nor debt.
    fn find_lineage_for_recorded_leg(&self, leg: &RecordedLeg) -> Option<u32> {
        let row_index = self.derived.find_lineage(&self.lineages, leg.lineage.as_ref().into());
        row_index.filter(|row_index| self.lineages.get(*row_index).unit == leg.unit)
    }

    fn is_in_epoch(&self, row_index: u32, leg: &RecordedLeg) -> bool {
        let lineage = self.lineages.get(row_index);
        // The epoch of a withdrawn limit ends without a next one.
        let runs = lineage.epoch_end_ms.is_none_or(|end_ms| end_ms > self.header.clock_ms);
        runs && lineage.kind == LimitKind::Total
            && lineage.current.epoch_start_ms.unwrap_or(0) == leg.epoch_start_ms
    }

    /// Credits an amount of a leg whose lineage was touched. Returns the account whose usage it has lowered, and by how much.
    fn reverse_leg(&mut self, leg: &RecordedLeg, amount: u64, booked_at_ms: u64) -> Option<Leg> {
        let row_index = self.find_lineage_for_recorded_leg(leg)?;
        self.note_lineage(row_index);
        let is_in_epoch = self.is_in_epoch(row_index, leg);
        // An operator may have corrected the same usage.
        let amount = if is_in_epoch { self.clamp_to_settled(row_index, amount) } else { amount };
        let lineage = self.lineages.get_mut(row_index);
        let credits_before = lineage.credits_amount();
        let sink = &mut self.entry.sink;
        // In the running epoch, the refund lowers the usage. After the epoch has ended, it only repays debt and returns
        // lasting credits.
        let changed = if is_in_epoch {
            lineage.refund(amount.into(), booked_at_ms, sink);
            Some(Leg { lineage: row_index, account: lineage.current.number, amount })
        } else {
            lineage.refund_after_epoch(leg.epoch_start_ms, amount.into(), booked_at_ms, sink);
            None
        };
        let has_more = changed.is_some_and(|leg| leg.amount > 0) || lineage.credits_amount() > credits_before;
        if has_more && self.header.rules_version >= REFUND_EFFECTS {
            self.rearm_thresholds(row_index);
        }
        self.store_lineage_output(row_index);
        self.schedule_drop(row_index);
        changed
    }

    /// Writes the row and the event. The row has the labels of the booking, also if its tenant has others by now.
    fn record_reversal(&mut self, reverse: &Reverse, part: &Part, changed: &[Leg]) {
        let Reverse { actor, booking, reason, .. } = reverse;
        // `(0, 0)`: no amounts of an emergency shard are involved.
        for leg in changed {
            self.add_leg(leg, 0.minus(i128::from(leg.amount)), (0, 0));
        }
        let kind = BookingKind::Confirmation(actor.clone());
        let who = booking.who.clone();
        let row = Booking { kind, id: Some(booking.id), who, gateway: None, generation: booking.generation };
        let details = if part.left.is_empty() { &booking.details_of_rest } else { &booking.details_of_part };
        let change = Change { used: Amounts::NONE, returned: part.returned };
        self.add_row(Content::Booking(Box::new(row)), change, details.clone());
        self.entry.rows.reversals.insert(self.header.last_row, reverse.clone());
        let id = booking.id;
        let actor = actor.clone();
        if self.header.rules_version < REFUND_EFFECTS {
            let act = Act { kind: REVERSED.to_owned(), actor, what: format!("usage of {id} was taken back") };
            return self.push_event(EventKind::Acted(Box::new(act)));
        }
        let tenant = booking.who.tenant.clone();
        let user = booking.who.user.clone();
        let currency = booking.currency.clone();
        let refund = Refund { id, tenant, user, returned: part.returned, currency, reason: reason.clone() };
        self.push_event(EventKind::Acted(Box::new(refund.to_act(actor))));
    }

    fn build_reversal_answer(&self, reverse: &Reverse, part: Part, is_new: bool) -> Answer {
        // Lists the refunded legs whose epoch has ended. Each comes with what the running epoch has paid for earlier
        // debt, up to the refunded amount.
        let ended = reverse.booking.legs.iter().filter_map(|leg| {
            let repaid = match self.find_lineage_for_recorded_leg(leg) {
                Some(row_index) if self.is_in_epoch(row_index, leg) => return None,
                Some(row_index) => saturate(self.lineages.get(row_index).earlier_repaid),
                None => 0,
            };
            let taken_back = leg.amount.saturating_sub(part.left.get(leg.unit).unwrap_or(0));
            (taken_back > 0).then(|| RecordedLeg { amount: repaid.min(taken_back), ..leg.clone() })
        });
        Answer::Reversed(Box::new(Reversed { part, is_new, ended: ended.collect() }))
    }
}
