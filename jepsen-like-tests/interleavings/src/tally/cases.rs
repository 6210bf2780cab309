//! Counts how often the tally has checked each case that involves money, routes or models. A count of 0 shows that a
//! run has not tested the case.

use holdfast_ledger::answer::Reason;
use holdfast_ledger::{Amounts, Unit};

use super::{Leg, LineageIndex, Tally};
use crate::subject::{Dimension, Subject};

/// How often each case occurred.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct Cases {
    /// Settlements that spent both tokens and money.
    pub money_spent: u64,
    /// Admissions that held 0 micros on a limit.
    pub money_free: u64,
    /// Refusals by a limit on money.
    pub money_refused: u64,
    /// Bookings with disputed money.
    pub money_disputed: u64,
    /// Shards that were given money.
    pub money_in_shards: u64,
    /// Refusals by the lineage of one route.
    pub route_refused: u64,
    /// Refusals by the lineage of one model.
    pub model_refused: u64,
    /// Admissions without a model on a limit that is keyed by the model.
    pub model_absent: u64,
    /// Refusals by a limit with a `match`.
    pub matched_refused: u64,
    /// Admissions to which a limit did not apply because of its `match`.
    pub unmatched: u64,
    /// Breaches that froze one model.
    pub model_breached: u64,
    /// Refusals by the freeze of one model.
    pub model_frozen: u64,
    /// Admissions while another model of the subject was frozen.
    pub model_beside_frozen: u64,
    /// Shards that were given capacity of one model's lineage.
    pub model_in_shards: u64,
    /// Admissions on a limit that matches only another name of the model.
    pub other_name_matched: u64,
    /// Reserves with `key_only` that got the receipt of a request with other content.
    pub known_by_key: u64,
    /// Admissions whose rates held `rate_tokens`.
    pub rates_held: u64,
}

impl Cases {
    /// Adds the counts of another world.
    pub fn add(&mut self, other: &Cases) {
        self.money_spent += other.money_spent;
        self.money_free += other.money_free;
        self.money_refused += other.money_refused;
        self.money_disputed += other.money_disputed;
        self.money_in_shards += other.money_in_shards;
        self.route_refused += other.route_refused;
        self.model_refused += other.model_refused;
        self.model_absent += other.model_absent;
        self.matched_refused += other.matched_refused;
        self.unmatched += other.unmatched;
        self.model_breached += other.model_breached;
        self.model_frozen += other.model_frozen;
        self.model_beside_frozen += other.model_beside_frozen;
        self.other_name_matched += other.other_name_matched;
        self.known_by_key += other.known_by_key;
        self.rates_held += other.rates_held;
        self.model_in_shards += other.model_in_shards;
    }
}

impl Tally {
    /// How often the cases of money, routes and models occurred.
    pub fn cases(&self) -> Cases {
        self.cases
    }

    pub(super) fn count_admission(&mut self, subject: &Subject, legs: &[Leg]) {
        let is_by_model = |leg: &Leg| self.lineages.at(leg.lineage_index).scope.contains(&Dimension::Model);
        let is_model_absent = subject.get(Dimension::Model).is_none() && legs.iter().any(is_by_model);
        let is_unmatched = self.plan.iter().flat_map(|plan| &plan.limits).any(|limit| !limit.takes(subject));
        let is_other_model_frozen = !self.is_frozen(subject)
            && self.frozen.iter().any(|frozen| frozen.clone().with(Dimension::Model, None).covers(subject));
        let is_matched_by_other_name = self
            .plan
            .iter()
            .flat_map(|plan| &plan.limits)
            .any(|limit| limit.takes(subject) && !limit.takes_in(subject, |_| true));
        let cases = &mut self.cases;
        cases.other_name_matched += u64::from(is_matched_by_other_name);
        cases.money_free += u64::from(legs.iter().any(|leg| leg.unit == Unit::Micros && leg.amount == 0));
        cases.rates_held += u64::from(legs.iter().any(|leg| leg.is_rate));
        cases.model_absent += u64::from(is_model_absent);
        cases.unmatched += u64::from(is_unmatched);
        cases.model_beside_frozen += u64::from(is_other_model_frozen);
    }

    pub(super) fn count_refusal(&mut self, refusals: &[(LineageIndex, Reason)]) {
        let rows = || refusals.iter().map(|(index, _)| self.lineages.at(*index));
        let refused_by = |dimension| u64::from(rows().any(|row| row.subject.get(dimension).is_some()));
        let limits = || rows().filter_map(|row| self.plan.as_ref()?.limit(row.limit));
        self.cases.money_refused += u64::from(limits().any(|limit| limit.unit == Unit::Micros));
        self.cases.matched_refused += u64::from(limits().any(|limit| !limit.matches.is_empty()));
        self.cases.route_refused += refused_by(Dimension::Route);
        self.cases.model_refused += refused_by(Dimension::Model);
    }

    pub(super) fn count_frozen(&mut self, subject: &Subject) {
        self.label_cases.label_frozen +=
            u64::from(!self.is_frozen(&subject.only(|of| of.source().is_none())));
        self.cases.model_frozen += u64::from(!self.is_frozen(&subject.clone().with(Dimension::Model, None)));
    }

    pub(super) fn count_usage(&mut self, actual: &Amounts) {
        let spends = |unit| actual.get(unit).is_some_and(|amount| amount > 0);
        self.cases.money_spent += u64::from(spends(Unit::Tokens) && spends(Unit::Micros));
    }

    pub(super) fn count_shard(&mut self, legs: &[Leg]) {
        let given = || legs.iter().filter(|leg| leg.amount > 0);
        let has_model =
            |leg: &Leg| self.lineages.at(leg.lineage_index).subject.get(Dimension::Model).is_some();
        let is_on_group =
            |leg: &Leg| self.lineages.at(leg.lineage_index).scope.contains(&Dimension::Department);
        self.label_cases.group_in_shards += u64::from(given().any(is_on_group));
        self.cases.model_in_shards += u64::from(given().any(has_model));
        self.cases.money_in_shards += u64::from(given().any(|leg| leg.unit == Unit::Micros));
    }
}
