//! The command `Correct`. A reservation may be settled with an estimate if its real usage is not known yet. This
//! command replaces the estimate with the real usage, and books the difference. A reservation can be corrected only
//! once. The report of what it has not held is corrected with it.

use std::sync::Arc;

use crate::answer::{Answer, Correction, Estimate, Refusal};
use crate::apply::CommandOutcome;
use crate::apply::report::is_report;
use crate::apply::settle::{check_reserved, state_after_settlement};
use crate::book::{Book, BookReservation, Withheld, keep_largest_debt};
use crate::command::{Correct, Report};
use crate::dispute::Excess;
use crate::exact::Exact;
use crate::record::Leg;
use crate::rules::CORRECTED_RESTS;
use crate::unit::{Amounts, Unit};
use crate::usage::Details;
use crate::usage::reversal::Obstacle;

impl Book {
    pub(super) fn apply_correct(&mut self, correct: &Correct) -> Result<CommandOutcome, Refusal> {
        let (row_index, row) = self.require_reservation(correct.id)?;
        self.check_operation(&row, &correct.operation)?;
        let state = self.current_state(&row);
        let Some(ended) = &row.ended else { return Err(Refusal::WrongState { state }) };
        // A report is an estimate only as a part of a reservation, and is corrected with that.
        if row.estimate().is_some() && is_report(&row) {
            return Err(Refusal::Conflict { state });
        }
        let Some((rest_index, rest)) = self.find_rest(&row) else {
            let actual = corrected_amounts(&row, &ended.actual, &correct.actual)?;
            return self.correct_usage(row_index, row, actual, &correct.details);
        };

        // Each unit goes to the row that has it. The report is checked before the reservation changes.
        let (of_row, of_rest) = split_units(&correct.actual, &row, &rest);
        let actual = corrected_amounts(&row, &ended.actual, &of_row)?;
        let rest_before = rest.ended.as_ref().map_or(Amounts::NONE, |ended| ended.actual);
        let rest_actual = corrected_amounts(&rest, &rest_before, &of_rest)?;
        self.is_new_correction(&rest, &rest_actual)?;
        self.touch_legs(&rest)?;
        // The details describe the tokens, and go with them.
        let mut details = [&correct.details, &Details::NONE];
        if of_rest.get(Unit::Tokens).is_some_and(|tokens| tokens > 0) {
            details.reverse();
        }
        let outcome = self.correct_usage(row_index, row, actual, details[0])?;
        self.correct_usage(rest_index, rest, rest_actual, details[1])?;
        Ok(outcome)
    }

    /// False: the final usage is known already, and is the same.
    ///
    /// # Errors
    /// The final usage is another one.
    fn is_new_correction(&self, row: &BookReservation, actual: &Amounts) -> Result<bool, Refusal> {
        let known = match row.estimate() {
            Some(Estimate { correction: None }) => return Ok(true),
            Some(Estimate { correction: Some(correction) }) => Some(correction.actual),
            // The settlement was exact, so there is nothing to correct.
            None => row.ended.as_ref().map(|ended| ended.actual),
        };
        if known == Some(*actual) {
            Ok(false)
        } else {
            Err(Refusal::Conflict { state: self.current_state(row) })
        }
    }

    /// Replaces the estimate of a reservation that has ended.
    pub(super) fn correct_usage(
        &mut self,
        row_index: u32,
        mut row: BookReservation,
        actual: Amounts,
        details: &Details,
    ) -> Result<CommandOutcome, Refusal> {
        if !self.is_new_correction(&row, &actual)? {
            return Ok(CommandOutcome::Reservation(row_index));
        }
        // After an operator's refund, the usage cannot be corrected.
        let has_late_refund = || {
            self.header.rules_version >= CORRECTED_RESTS
                && self.reversals.contains_key(&Report::late_id(row.id))
        };
        if self.reversals.contains_key(&row.id) || has_late_refund() {
            return Err(Refusal::Reversal(Obstacle::Final(self.current_state(&row))));
        }
        let before = row.ended.as_ref().map_or(Amounts::NONE, |ended| ended.actual);
        let mut legs = self.touch_legs(&row)?;
        // The rate legs have booked another number, which a correction does not have.
        row.hold.remove_rate_legs(&mut legs);
        let breach = self.find_breach(&row, &actual, Some(&before));
        let disputed = row.excess();
        let (debt, withheld) = self.correct_with_excess(&mut row, &legs, &before, &actual);
        let at_ms = self.header.clock_ms;
        let revision = self.header.revision;
        let correction = Some(Correction { at_ms, revision, actual, debt });
        self.derived.sums.remove_reservation(&row);
        row.extras_mut().estimate = Some(Estimate { correction });
        let receipt = self.store_corrected_end(row_index, &mut row, state_after_settlement(&debt));
        self.add_reservation_end_row(&row, Arc::clone(&receipt), (before, disputed), &withheld, details);
        if let Some(breach) = breach {
            self.freeze_after_breach(&row, &breach, &actual);
        }
        Ok(Answer::Reservation(receipt).into())
    }

    /// Books the difference on the legs. Less usage first takes back what was disputed, and more usage may be disputed too.
    /// Returns the largest remaining debt of each unit, and what was withheld.
    fn correct_with_excess(
        &mut self,
        row: &mut BookReservation,
        legs: &[Leg],
        before: &Amounts,
        actual: &Amounts,
    ) -> (Amounts, Withheld) {
        let less = |unit: Unit| before.get(unit).unwrap_or(0).saturating_sub(actual.get(unit).unwrap_or(0));
        let old = row.excess();
        let more = self.find_excess(row, actual, before);
        // `old` is the excess so far, and `more` is the excess of any additional usage. Each leg is corrected only by
        // the change of its undisputed usage.
        let taken_back = Excess::from_fn(|level, unit| old.on(level, unit).min(less(unit)));
        let new = Excess::from_fn(|level, unit| {
            old.on(level, unit).minus(taken_back.on(level, unit)).plus(more.on(level, unit))
        });
        let mut debts = Amounts::NONE;
        let mut withheld = Withheld::NONE;
        for leg in legs {
            let level = self.leg_owner(leg);
            let unit = self.lineages.get(leg.lineage).unit;
            let booked =
                |amounts: Amounts| if unit == Unit::Slots { 0 } else { amounts.get(unit).unwrap_or(0) };
            let estimated = booked(old.subtract_from(before, level));
            let used = booked(new.subtract_from(actual, level));
            let kept = self.withhold(leg, estimated.saturating_sub(used), &mut withheld);
            let debt = self.correct_leg(leg, estimated, used.plus(kept), row);
            if debt > 0 {
                keep_largest_debt(&mut debts, unit, debt);
            }
        }
        row.extras_mut().disputed = (new != Excess::NONE).then(|| Box::new(new));
        self.reduce_dispute(row, &taken_back);
        self.book_as_disputed(row, &more);
        (debts, withheld)
    }
}

/// Divides a usage between a reservation and the report of what it has not held.
fn split_units(stated: &Amounts, row: &BookReservation, rest: &BookReservation) -> (Amounts, Amounts) {
    let (mut of_row, mut of_rest) = (*stated, Amounts::NONE);
    for unit in [Unit::Tokens, Unit::Micros] {
        if row.reserved.get(unit).is_none() && rest.reserved.get(unit).is_some() {
            of_rest.set(unit, stated.get(unit));
            of_row.set(unit, None);
        }
    }
    (of_row, of_rest)
}

/// The usage after a correction, per unit that was reserved: as reported, else as estimated. Slots are never corrected.
pub(super) fn corrected_amounts(
    row: &BookReservation,
    before: &Amounts,
    reported: &Amounts,
) -> Result<Amounts, Refusal> {
    check_reserved(row, reported)?;
    let mut actual = *before;
    for (unit, _) in before.iter().filter(|(unit, _)| *unit != Unit::Slots) {
        if let Some(amount) = reported.get(unit) {
            actual.set(unit, Some(amount));
        }
    }
    Ok(actual)
}
