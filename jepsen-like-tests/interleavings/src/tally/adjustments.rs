//! Predicts the answer when an operator adjusts a balance.

use holdfast_ledger::adjust::{Adjust, Adjustment};
use holdfast_ledger::answer::{Answer, Refusal};
use holdfast_ledger::labels::LineageId;

use super::balance::Shape;
use super::labels::{ValuesVerdict, find_too_many_refusal};
use super::news::EventContent;
use super::{AHEAD_MS, Balance, LineageIndex, Tally, refusal};
use crate::found::Kind;
use crate::plans::unit_of_limit;
use crate::subject::Dimension;

impl Tally {
    pub(super) fn on_adjust(&mut self, adjust: &Adjust, answer: &Answer) {
        let too_old = adjust.id.time_ms() < self.floor_ms;
        if let Some(earlier) = self.adjusted.get(&adjust.id) {
            let is_correct = match answer {
                Answer::Adjusted(receipt) => receipt.command == *earlier && earlier == adjust,
                Answer::Refused(Refusal::AdjustmentConflict) => earlier != adjust,
                // The adjustment is no longer stored, and its id is too old to be booked again.
                Answer::Refused(Refusal::IdTooOld { .. }) => too_old,
                _ => false,
            };
            return self.judge_adjusted(is_correct, adjust, answer, "known");
        }
        let is_in_future = adjust.id.time_ms() > self.clock_ms + AHEAD_MS;
        if too_old || is_in_future {
            let refused = |refusal: &Refusal| match refusal {
                Refusal::IdTooOld { .. } => too_old,
                Refusal::IdInFuture { .. } => is_in_future,
                _ => false,
            };
            return self.judge_adjusted(
                refusal(answer).is_some_and(refused),
                adjust,
                answer,
                "a refusal, since the id is too old or in the future",
            );
        }
        self.on_new_adjustment(adjust, answer);
    }

    /// Books and checks an adjustment whose id is new, and neither too old nor in the future.
    fn on_new_adjustment(&mut self, adjust: &Adjust, answer: &Answer) {
        let lineage_index = self.lineages.find(&LineageId::new(&adjust.lineage, &self.sent.named));
        // An adjustment can introduce a label value, so the ledger may refuse it if the tenant has too many values.
        if let Some(too_many) = find_too_many_refusal(refusal(answer)) {
            self.judge_values(lineage_index.as_slice(), ValuesVerdict::Refused(too_many));
            return;
        }
        if matches!(answer, Answer::Adjusted(_)) {
            self.judge_values(lineage_index.as_slice(), ValuesVerdict::Accepted);
        }
        let booked = lineage_index.is_some_and(|lineage_index| self.book_adjustment(lineage_index, adjust));
        if let Some(lineage_index) = lineage_index
            && booked
        {
            self.begin_values(lineage_index);
            self.expect_event(EventContent::Adjusted(adjust.id));
            self.adjusted.insert(adjust.id, adjust.clone());
        }
        let is_correct = match answer {
            Answer::Adjusted(receipt) => booked && receipt.command == *adjust,
            Answer::Refused(Refusal::Invalid { .. }) => !booked,
            _ => false,
        };
        let expected = if booked { "booked" } else { "invalid" };
        self.judge_adjusted(is_correct, adjust, answer, expected);
    }

    fn judge_adjusted(&mut self, is_correct: bool, adjust: &Adjust, answer: &Answer, expected: &str) {
        if !is_correct {
            self.report_violation(Kind::Conservation, || {
                format!(
                    "adjust {} of {}: {:?}: {answer:?}, expected: {expected}",
                    adjust.id, adjust.lineage, adjust.what
                )
            });
        }
    }

    /// Applies an adjustment to the model. Returns false if the adjustment is invalid for this lineage.
    fn book_adjustment(&mut self, lineage_index: LineageIndex, adjust: &Adjust) -> bool {
        let before = self.lineages.at(lineage_index).capacity_and_usage();
        let is_booked = self.change_balance(lineage_index, adjust);
        self.lineages.at_mut(lineage_index).arm_if_better(before, false);
        is_booked
    }

    fn change_balance(&mut self, lineage_index: LineageIndex, adjust: &Adjust) -> bool {
        let unit = unit_of_limit(self.lineages.at(lineage_index).limit);
        let clock_ms = self.clock_ms;
        let is_of_tenant = self.lineages.at(lineage_index).scope == [Dimension::Tenant];
        // The plan alone refuses this, so the ledger does not look at the balance.
        if !is_of_tenant && matches!(adjust.what, Adjustment::GrantLasting(_) | Adjustment::TakeLasting(_)) {
            return false;
        }
        let Some(balance) = self.lineages.balance(lineage_index) else { return false };
        let takes_credits = balance.shape == Shape::Total && balance.rule.is_some();
        if let Adjustment::Grant(_)
        | Adjustment::Take(_)
        | Adjustment::Boost { .. }
        | Adjustment::EndBoost { .. } = adjust.what
        {
            // A refused adjustment changes nothing.
            let mut changed = balance.clone();
            changed.end_phase(clock_ms);
            let is_booked = change_capacity(&mut changed, adjust, clock_ms);
            if is_booked {
                *balance = changed;
            }
            return is_booked;
        }
        let charged = match adjust.what {
            Adjustment::GrantLasting(amount) if takes_credits => {
                balance.change_credits(amount.into(), clock_ms);
                return true;
            }
            Adjustment::TakeLasting(amount) if takes_credits => {
                balance.change_credits(-i128::from(amount), clock_ms);
                return true;
            }
            Adjustment::Correct(amount) => return balance.take_back(amount),
            Adjustment::Charge(amount) => balance.charge(amount).then_some(amount),
            Adjustment::SetUsed(used) => balance.set_used(used),
            _ => None,
        };
        self.charged[unit as usize] += u128::from(charged.unwrap_or(0));
        charged.is_some()
    }
}

/// False if the adjustment is invalid for this balance.
fn change_capacity(balance: &mut Balance, adjust: &Adjust, clock_ms: u64) -> bool {
    match adjust.what {
        Adjustment::Grant(amount) => balance.grant_more(amount),
        Adjustment::Take(amount) => balance.take_away(amount),
        Adjustment::Boost { amount, until_ms } => balance.begin_boost(adjust.id, amount, until_ms, clock_ms),
        Adjustment::EndBoost { boost } => balance.end_boost(boost),
        _ => false,
    }
}
