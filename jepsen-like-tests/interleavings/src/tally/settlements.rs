//! Predicts settlements: exact, estimated and corrected, or resolved by an operator.
//!
//! The *unbooked* part of a leg is usage that is disputed or was voided.

use holdfast_ledger::answer::{Answer, Refusal, State};
use holdfast_ledger::command::{Correct, ResolveUnknown, Settle};
use holdfast_ledger::usage::reversal::Obstacle;
use holdfast_ledger::{Amounts, ReservationId, Unit};

use super::news::EventContent;
use super::{Estimate, Tally, is_settled, receipt, refusal};
use crate::found::Kind;

impl Tally {
    pub(super) fn on_settle(&mut self, settle: &Settle, answer: &Answer, revision: u64) {
        let id = settle.id;
        if self.judge_absent(id, "settle", answer) {
            return;
        }
        let clock_ms = self.clock_ms;
        let Some(life) = self.life(id) else { return };
        let state = life.state_at(clock_ms);
        match &life.operation {
            None => return self.expect_wrong_state("settle", id, answer, state),
            Some(started_operation) if started_operation != settle.operation.as_str() => {
                return self.expect_conflict("settle", id, answer);
            }
            Some(_) => {}
        }
        if has_unreserved_unit(&life.amounts, &settle.actual) {
            return self.expect_invalid("settle", id, answer);
        }
        let stated = amounts_to_book(&life.amounts, &settle.actual, settle.estimated);
        let money = find_unstated_money(&life.amounts, settle);
        let actual = money.map_or(stated, |micros| stated.with(Unit::Micros, micros));

        // The ledger has already settled the unknown usage with the reserved amounts. A late settlement counts as a
        // correction.
        if life.settled_as_held {
            return self.correct_usage(id, actual, answer);
        }
        if is_settled(state) {
            // An identical repeat gets the first receipt. Any other settlement gets a conflict.
            let is_identical = [actual, stated].contains(&life.actual)
                && (life.estimate != Estimate::No) == settle.estimated;
            let ended_revision = life.ended_revision;
            match (is_identical, receipt(answer)) {
                (true, Some(receipt)) if receipt.ended_revision == ended_revision => {}
                (false, None) if matches!(refusal(answer), Some(Refusal::Conflict { .. })) => {}
                _ => self.report_unexpected(Kind::DoubleSettle, "settle", id, answer, "the first settlement"),
            }
            return;
        }

        // This is the first settlement.
        if settle.estimated
            && let Some(life) = self.life_mut(id)
        {
            life.estimate = Estimate::Open;
        }
        self.settle_known(id, actual, false, answer, revision);
    }

    /// Books usage and checks the answer. `is_from_operator`: an operator gives the usage.
    pub(super) fn settle_known(
        &mut self,
        id: ReservationId,
        actual: Amounts,
        is_from_operator: bool,
        answer: &Answer,
        revision: u64,
    ) {
        let ended = self.book_usage(id, actual, is_from_operator, revision);
        self.expect_receipt("settle", id, answer, ended);
        if receipt(answer).is_some_and(|receipt| receipt.actual != Some(actual)) {
            self.report_unexpected(
                Kind::DoubleSettle,
                "settle",
                id,
                answer,
                "a receipt with the reported usage",
            );
        }
    }

    /// Ends a reservation with its usage, and returns its state.
    pub(super) fn book_usage(
        &mut self,
        id: ReservationId,
        actual: Amounts,
        is_from_operator: bool,
        revision: u64,
    ) -> State {
        self.count_usage(&actual);
        let overrun = self.judge_overrun(id, &actual, None, is_from_operator);
        let in_debt = self.end(id, State::Settled, actual, &overrun.excess, revision);
        self.follow_overrun(id, &overrun);
        self.mark_settled(id, in_debt)
    }

    fn mark_settled(&mut self, id: ReservationId, in_debt: bool) -> State {
        let ended = if in_debt { State::SettledWithDebt } else { State::Settled };
        if let Some(life) = self.known.get_mut(&id).and_then(|known| known.life.as_mut()) {
            life.settled_at_ms = life.settled_at_ms.min(self.clock_ms);
        }
        self.set_state(id, ended);
        ended
    }

    pub(super) fn on_correct(&mut self, correct: &Correct, answer: &Answer) {
        let id = correct.id;
        if self.judge_absent(id, "correct", answer) {
            return;
        }
        let Some(life) = self.life(id) else { return };
        let state = life.state_at(self.clock_ms);
        match &life.operation {
            Some(started_operation) if started_operation != correct.operation.as_str() => {
                return self.expect_conflict("correct", id, answer);
            }
            Some(_) if is_settled(state) => {}
            _ => return self.expect_wrong_state("correct", id, answer, state),
        }
        if has_unreserved_unit(&life.amounts, &correct.actual) {
            return self.expect_invalid("correct", id, answer);
        }
        let mut actual = life.actual;
        for (unit, amount) in life.actual.iter().filter(|(unit, _)| *unit != Unit::Slots) {
            actual.set(unit, Some(correct.actual.get(unit).unwrap_or(amount)));
        }
        self.correct_usage(id, actual, answer);
    }

    /// Checks a correction, or a settlement that counts as one.
    fn correct_usage(&mut self, id: ReservationId, actual: Amounts, answer: &Answer) {
        let Some(life) = self.life(id) else { return };
        let state = life.state;
        let before = life.actual;
        let final_usage = match life.estimate {
            Estimate::Open if !life.reversals.is_empty() => {
                if refusal(answer) != Some(&Refusal::Reversal(Obstacle::Final(state))) {
                    self.report_unexpected(
                        Kind::DoubleSettle,
                        "correct",
                        id,
                        answer,
                        "a refusal, since it has a reversal",
                    );
                }
                return;
            }
            Estimate::Open => return self.correct_estimate(id, before, actual, answer),
            Estimate::Corrected(final_usage) => final_usage,
            Estimate::No => before,
        };
        if final_usage == actual {
            self.expect_receipt("correct", id, answer, state)
        } else {
            self.expect_conflict("correct", id, answer)
        }
    }

    fn correct_estimate(&mut self, id: ReservationId, before: Amounts, actual: Amounts, answer: &Answer) {
        let overrun = self.judge_overrun(id, &actual, Some(&before), false);
        let forget_at_ms = Some(self.forget_at_ms(id.time_ms()));
        let Some(known) = self.known.get_mut(&id) else { return };
        known.forget_at_ms = known.forget_at_ms.max(forget_at_ms);
        let Some(life) = known.life.as_mut() else { return };
        life.estimate = Estimate::Corrected(actual);
        let mut in_debt = false;
        let mut taken_back = Vec::new();
        for (at, leg) in life.legs.iter_mut().enumerate() {
            if leg.is_rate {
                taken_back.push(0);
                continue;
            }
            let before = before.get(leg.unit).unwrap_or(0);
            let actual = actual.get(leg.unit).unwrap_or(0);
            // Less usage first takes back what the leg has never booked.
            let booked_before = before - leg.unbooked;
            let less = leg.unbooked.min(before.saturating_sub(actual));
            leg.unbooked = leg.unbooked - less + overrun.excess.get(at).unwrap_or(&0);
            leg.spent += (actual - leg.unbooked).saturating_sub(booked_before);
            taken_back.push(less);
            let Some(balance) = self.lineages.balance(leg.lineage_index) else { continue };
            if leg.unit != Unit::Slots {
                balance.correct(leg.stretch, booked_before, actual - leg.unbooked, life.settled_at_ms);
            }
            in_debt |= balance.debt > 0;
        }
        self.withdraw(id, &taken_back);
        self.follow_overrun(id, &overrun);
        let ended = self.mark_settled(id, in_debt);
        self.expect_receipt("correct", id, answer, ended);
    }

    pub(super) fn on_resolve(&mut self, resolve: &ResolveUnknown, answer: &Answer, revision: u64) {
        let id = resolve.id;
        if self.judge_absent(id, "resolve", answer) {
            return;
        }
        let Some(life) = self.life(id) else { return };
        let state = life.state_at(self.clock_ms);
        if life.operation.is_none() {
            return self.expect_wrong_state("resolve", id, answer, state);
        }
        let is_missing = |unit| life.amounts.get(unit).is_some() && resolve.actual.get(unit).is_none();
        if is_missing(Unit::Tokens)
            || is_missing(Unit::Micros)
            || has_unreserved_unit(&life.amounts, &resolve.actual)
        {
            return self.expect_invalid("resolve", id, answer);
        }
        let actual = amounts_to_book(&life.amounts, &resolve.actual, false);
        match state {
            State::UsageUnknown => {
                self.expect_event(EventContent::Resolved(id));
                self.settle_known(id, actual, true, answer, revision);
            }
            _ if is_settled(state) && life.actual == actual => {
                self.expect_receipt("resolve", id, answer, state)
            }
            _ if is_settled(state) => self.expect_conflict("resolve", id, answer),
            _ => self.expect_wrong_state("resolve", id, answer, state),
        }
    }

    fn expect_invalid(&mut self, command_name: &str, id: ReservationId, answer: &Answer) {
        if !matches!(refusal(answer), Some(Refusal::Invalid { .. })) {
            self.report_unexpected(Kind::Lifecycle, command_name, id, answer, "a refusal as invalid");
        }
    }
}

/// Whether `reported` has a unit that is not held.
fn has_unreserved_unit(held: &Amounts, reported: &Amounts) -> bool {
    reported.iter().any(|(unit, amount)| amount > 0 && held.get(unit).is_none())
}

/// The money of an exact settlement that states tokens but no money: as large a part of the held money as of the held tokens.
fn find_unstated_money(held: &Amounts, settle: &Settle) -> Option<u64> {
    if settle.estimated || settle.actual.get(Unit::Micros).is_some() {
        return None;
    }
    let held_tokens = u128::from(held.get(Unit::Tokens).filter(|tokens| *tokens > 0)?);
    let product = u128::from(held.get(Unit::Micros)?) * u128::from(settle.actual.get(Unit::Tokens)?);
    Some(u64::try_from(product.div_ceil(held_tokens)).unwrap_or(u64::MAX))
}

/// The amounts that a settlement books.
fn amounts_to_book(held: &Amounts, reported: &Amounts, estimated: bool) -> Amounts {
    let mut actual = Amounts::NONE;
    for (unit, held) in held.iter() {
        let amount = match unit {
            Unit::Slots => 0,
            Unit::Requests => reported.get(unit).unwrap_or(held),
            _ if estimated => reported.get(unit).unwrap_or(held),
            Unit::Tokens | Unit::Micros => reported.get(unit).unwrap_or(0),
        };
        actual.set(unit, Some(amount));
    }
    actual
}
