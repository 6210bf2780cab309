//! Checks rejections: the named limit, its reset time, and the time to wait, which must be neither too short nor too long.
//!
//! The refusals that the tally expects are pairs of a lineage's index and a reason.

use holdfast_ledger::answer::{Reason, Refusal, Rejection};
use holdfast_ledger::command::Reserve;
use holdfast_ledger::plan::Level;
use holdfast_ledger::record::Lane;

use super::balance::Shape;
use super::{Balance, LineageIndex, Tally};
use crate::facts::Rule;
use crate::found::Kind;
use crate::subject::Dimension;

/// The time to wait that a concurrency limit suggests, ms. It is a guess, since no one knows when a slot is released.
const SLOT_HINT_MS: u64 = 1_000;

/// Longest time until a bucket is full in any world, ms.
const FULL_MS: u64 = 3_600_000;

/// The sort key of a refusal: (class of the reason, kind of limit, breadth of the subject, limit id).
type Rank = (u8, Option<Shape>, (Level, Option<Dimension>), &'static str);

impl Tally {
    pub(super) fn judge_rejection(
        &mut self,
        reserve: &Reserve,
        rejection: &Rejection,
        refusals: &[(LineageIndex, Reason)],
        lane: Lane,
    ) {
        self.count_refusal(refusals);
        self.count_labelled_refusal(refusals);
        let least = reserve.request.amounts_least();
        let subject = self.subject_of(&reserve.request).unwrap_or_default();
        let needs: Vec<_> = self.list_requested_amounts(&subject, lane, &least).collect();
        let mistake = self
            .check_named_limit(rejection, refusals, &needs)
            .or_else(|| self.check_wait(reserve, rejection, refusals, lane));
        if let Some(mistake) = mistake {
            let id = reserve.id;
            let refusals = self.describe(refusals);
            self.report_violation(Kind::WrongRefusal, || {
                format!("{id}: {rejection:?}, but {mistake}; {refusals}")
            });
        }
    }

    /// Whether a rejection names its lineage, if that has labels, and otherwise none.
    pub(super) fn names_its_labels(&self, answered: &Refusal, refusals: &[(LineageIndex, Reason)]) -> bool {
        let first = refusals.iter().min_by_key(|one| self.rank(one)).map(|(index, _)| *index);
        let labelled = first.filter(|index| self.lineages.at(*index).subject.each_label().next().is_some());
        match answered {
            Refusal::RejectedFor { lineage, .. } => {
                labelled.is_some() && self.lineages.find(&**lineage) == labelled
            }
            _ => labelled.is_none(),
        }
    }

    /// The order in which a rejection names limits: first *never fits*, then debt, then the others (buckets, concurrency, totals).
    /// Within each, by the breadth of the scope and limit id.
    pub(super) fn rank(&self, (index, reason): &(LineageIndex, Reason)) -> Rank {
        let row = self.lineages.at(*index);
        let class = match reason {
            Reason::Frozen => 0,
            Reason::NeverFits => 1,
            Reason::Debt => 2,
            Reason::Held | Reason::Spent => 3,
        };
        (class, row.balance.as_ref().map(|balance| balance.shape), row.subject.breadth(), row.limit)
    }

    /// Checks the limit that a rejection names, and its reset time. Returns the mistake, if there is one.
    fn check_named_limit(
        &self,
        rejection: &Rejection,
        refusals: &[(LineageIndex, Reason)],
        needs: &[(LineageIndex, Option<u64>)],
    ) -> Option<String> {
        let &(index, reason) = refusals.iter().min_by_key(|one| self.rank(one))?;
        let row = self.lineages.at(index);
        let expected = (row.limit, reason, row.subject.named_level(), self.unit_at(index), self.generation);
        let answered = (
            rejection.limit.as_str(),
            rejection.reason,
            rejection.level,
            rejection.unit,
            rejection.generation,
        );
        if expected != answered {
            return Some(format!("the named limit must be {expected:?}"));
        }
        let balance = row.balance.as_ref()?;
        // A total resets at the end of its period, and a bucket at the first millisecond at which the request fits.
        // Slots, and requests that never fit, have no reset time.
        let reset_fits = match (balance.shape, rejection.reason, rejection.reset_at_ms) {
            (_, Reason::NeverFits, reset) | (Shape::Slots, _, reset) => reset.is_none(),
            (Shape::Total, _, reset) => reset == balance.epoch_end_ms,
            (Shape::Bucket, _, reset) => {
                let need = needs.iter().find(|(other, _)| *other == index).and_then(|(_, need)| *need);
                let fits_at = |at_ms| balance.fits_at(need, at_ms);
                match reset {
                    Some(at_ms) => fits_at(at_ms) && !fits_at(at_ms - 1),
                    None => !fits_at(self.clock_ms + FULL_MS),
                }
            }
        };
        (!reset_fits).then(|| format!("the reset time of {} is wrong", row.limit))
    }

    /// Checks the wait: after it, the request must fit if nothing else happens, and it must not fit much earlier.
    fn check_wait(
        &self,
        reserve: &Reserve,
        rejection: &Rejection,
        refusals: &[(LineageIndex, Reason)],
        lane: Lane,
    ) -> Option<String> {
        let subject = self.subject_of(&reserve.request)?;
        let least = reserve.request.amounts_least();

        // Each limit with its balance and the least amount that the request needs. Slots are left out: their release is unpredictable.
        let demands: Vec<_> = self
            .list_requested_amounts(&subject, lane, &least)
            .filter_map(|(index, amount)| {
                let row = self.lineages.at(index);
                Some((row.limit, row.balance.as_ref()?, amount))
            })
            .filter(|(_, balance, _)| balance.shape != Shape::Slots)
            .collect();
        let limit_refusing_at = |at_ms: u64| {
            demands
                .iter()
                .find(|(_, balance, amount)| !balance.fits_at(*amount, at_ms))
                .map(|(limit, ..)| *limit)
        };
        let refusing =
            || refusals.iter().filter_map(move |(index, _)| self.lineages.at(*index).balance.as_ref());
        let hint_ms = if refusing().any(|balance| balance.shape == Shape::Slots) { SLOT_HINT_MS } else { 0 };

        // A rejection may have no wait only if waiting would not help.
        let Some(wait_ms) = rejection.retry_after_ms else {
            if refusals.iter().any(|(_, reason)| *reason == Reason::NeverFits) {
                return None;
            }
            let first_ms = self.clock_ms + hint_ms;
            let mut later = refusing().filter_map(|balance| self.may_fit_at(balance)).chain([first_ms]);
            let fits = later.find(|at_ms| *at_ms >= first_ms && limit_refusing_at(*at_ms).is_none());
            return fits
                .map(|at_ms| format!("there must be a time to wait, since the request fits at {at_ms}"));
        };

        // The request must fit after the wait. It may fit earlier only if the wait is exactly `hint_ms`.
        let at_ms = self.clock_ms.saturating_add(wait_ms);
        if let Some(early) = limit_refusing_at(at_ms) {
            return Some(format!("{early} still refuses after the wait"));
        }
        let is_wrong_length =
            wait_ms < hint_ms || (wait_ms > hint_ms && limit_refusing_at(at_ms - 1).is_none());
        is_wrong_length
            .then(|| "the wait is longer than needed, or shorter than the fixed one for slots".to_owned())
    }

    /// A time at which a limit that refuses now may admit the request.
    fn may_fit_at(&self, balance: &Balance) -> Option<u64> {
        match balance.rule? {
            Rule::Bucket { .. } => Some(self.clock_ms + FULL_MS),
            _ => balance.epoch_end_ms,
        }
    }
}
