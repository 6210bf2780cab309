//! Predicts when the ledger forgets an idle value of a label, such as the name of one agent run, and whether a tenant
//! has too many values.
//!
//! A value is *live* while the ledger stores a lineage with it. The ledger may drop a lineage at any time if it equals
//! a new one. So the tally knows only a lower and an upper bound for the number of live values. But it knows exactly
//! when an idle value ends: at the start of the first log entry in which that is allowed.

use holdfast_ledger::answer::Refusal;
use holdfast_ledger::record::Lane;

use crate::found::Kind;
use crate::subject::{Dimension, Subject};
use crate::tally::balance::Shape;
use crate::tally::lineages::Lineage;
use crate::tally::{LineageIndex, Tally};

/// One value of a label, in one tenant and lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::tally) struct Value {
    tenant: &'static str,
    lane: Lane,
    label: Dimension,
    value: &'static str,
}

/// The values that a subject has. Groups and keys have none.
fn values_of(subject: &Subject, lane: Lane) -> impl Iterator<Item = Value> {
    let labels = subject.each_label().filter(|(label, _)| label.has_values());
    labels.filter_map(move |(label, value)| {
        Some(Value { tenant: subject.get(Dimension::Tenant)?, lane, label, value })
    })
}

impl Lineage {
    fn has(&self, value: Value) -> bool {
        values_of(self.subject, self.lane).any(|own| own == value)
    }

    /// Whether it has booked something that a new lineage would not show.
    fn shows_usage(&self) -> bool {
        self.balance.as_ref().zip(self.unused.as_ref()).is_some_and(|(balance, unused)| {
            balance.rule.is_some()
                && (balance.available() != unused.available()
                    || (balance.shape == Shape::Total && balance.used > 0))
        })
    }
}

impl Tally {
    /// Notes a booking on a lineage. Its values are live from now on.
    pub(in crate::tally) fn begin_values(&mut self, index: LineageIndex) {
        let row = self.lineages.at(index);
        for value in values_of(row.subject, row.lane) {
            self.values.insert(value, self.clock_ms);
            if let Some(at) = self.ended_values.iter().position(|ended| *ended == value) {
                self.ended_values.swap_remove(at);
                self.label_cases.value_began_anew += 1;
            }
        }
    }

    /// Notes that a request was admitted or has ended, even if it has no leg on a lineage of its values.
    pub(in crate::tally) fn use_values(&mut self, request: &Subject, lane: Lane) {
        for value in values_of(request, lane) {
            self.values.entry(value).and_modify(|used_ms| *used_ms = self.clock_ms);
        }
    }

    fn lineages_with(&self, value: Value) -> impl Iterator<Item = (LineageIndex, &Lineage)> {
        self.lineages.iter().filter(move |(_, row)| row.has(value))
    }

    /// Whether a remembered reservation, a dispute or a boost is on a lineage of the value.
    fn is_in_use(&self, value: Value) -> bool {
        let remembered = self.known.values().filter(|known| !self.is_forgotten(known));
        let mut legs = remembered.filter_map(|known| known.life.as_ref()).flat_map(|life| &life.legs);
        legs.any(|leg| self.lineages.at(leg.lineage_index).has(value))
            || self.lineages_with(value).any(|(index, row)| {
                self.disputed_on(index) > 0 || row.balance.as_ref().is_some_and(|of| !of.boosts.is_empty())
            })
    }

    fn owes(&self, value: Value) -> bool {
        self.lineages_with(value).any(|(_, row)| row.balance.as_ref().is_some_and(|balance| balance.debt > 0))
    }

    /// Ends the values that may end, at the start of an entry.
    pub(in crate::tally) fn end_values(&mut self) {
        let idle_ms = |value: &Value| self.plan.as_ref()?.company.label(value.label)?.idle_ms;
        let is_idle = |(value, used_ms): &(&Value, &u64)| {
            idle_ms(value).is_some_and(|idle_ms| *used_ms + idle_ms <= self.clock_ms)
        };
        let idle: Vec<Value> = self.values.iter().filter(is_idle).map(|(value, _)| *value).collect();
        for value in idle {
            let is_in_use = self.is_in_use(value);
            let owes = self.owes(value);
            self.label_cases.value_kept_in_use += u64::from(is_in_use);
            self.label_cases.value_kept_in_debt += u64::from(owes && !is_in_use);
            if is_in_use || owes {
                continue;
            }
            let used = self.lineages_with(value).filter(|(_, row)| row.shows_usage()).count();
            self.label_cases.value_ended += u64::from(used > 0);
            self.label_cases.value_ended_whole += u64::from(used > 1);
            self.ended_values.extend((used > 0).then_some(value));
            self.values.remove(&value);
            for (_, row) in self.lineages.iter_mut().filter(|(_, row)| row.has(value)) {
                row.begin_anew();
            }
        }
    }

    fn is_surely_live(&self, value: Value) -> bool {
        self.is_in_use(value)
            || self.owes(value)
            || self.lineages_with(value).any(|(_, row)| row.shows_usage())
    }

    /// `None` if this value cannot exceed the label's `values_max`. Otherwise returns that maximum, and whether the
    /// value certainly exceeds it.
    fn one_too_many(&self, value: Value) -> Option<(usize, bool)> {
        let most = self.plan.as_ref()?.company.label(value.label)?.values_max?;
        let is_other = |other: &&Value| **other != value && Value { value: value.value, ..**other } == value;
        let others = || self.values.keys().filter(is_other);
        if others().count() < most || self.is_surely_live(value) {
            return None;
        }
        let surely_live_count = others().filter(|other| self.is_surely_live(**other)).count();
        Some((most, surely_live_count >= most && !self.values.contains_key(&value)))
    }

    /// Checks the ledger's decision on `values_max` for a command that would book on these lineages.
    pub(in crate::tally) fn judge_values(
        &mut self,
        indexes: &[LineageIndex],
        ledger_verdict: ValuesVerdict<'_>,
    ) {
        let rows = indexes.iter().map(|index| self.lineages.at(*index));
        let values: Vec<_> = rows.flat_map(|row| values_of(row.subject, row.lane)).collect();
        let maybe_too_many: Vec<_> =
            values.iter().filter_map(|value| Some((value.label, self.one_too_many(*value)?))).collect();
        let is_correct = match ledger_verdict {
            ValuesVerdict::Accepted => maybe_too_many.iter().all(|(_, (_, is_sure))| !is_sure),
            ValuesVerdict::TooManyInShadow => !maybe_too_many.is_empty(),
            ValuesVerdict::Refused(refusal) => maybe_too_many.iter().any(|(label, (most, _))| {
                let expected = Refusal::TooManyValues { label: label.as_str().to_owned(), most: *most };
                *refusal == expected
            }),
        };
        let is_accepted = matches!(ledger_verdict, ValuesVerdict::Accepted);
        if !is_correct {
            let kind = if is_accepted { Kind::OverIssue } else { Kind::WrongRefusal };
            let detail = format!(
                "too many values: {ledger_verdict:?} for {values:?}; live are at most {:?}",
                self.values
            );
            self.report_violation(kind, || detail);
        }
        let is_full_elsewhere = |value: &Value| {
            let is_of_other_tenant =
                |other: &&Value| other.tenant != value.tenant && other.label == value.label;
            let most = self.plan.as_ref().and_then(|plan| plan.company.label(value.label)?.values_max);
            !self.values.contains_key(value)
                && most.is_some_and(|most| self.values.keys().filter(is_of_other_tenant).count() >= most)
        };
        let is_beside_full = is_accepted && values.iter().any(is_full_elsewhere);
        self.label_cases.values_beside_full += u64::from(is_beside_full);
        self.label_cases.values_refused += u64::from(!is_accepted);
    }
}

/// What the ledger has decided about the label values of a command.
#[derive(Clone, Copy, Debug)]
pub(in crate::tally) enum ValuesVerdict<'a> {
    Accepted,
    Refused(&'a Refusal),
    /// It has found too many values in the shadow lane, which refuses nothing.
    TooManyInShadow,
}

/// The refusal of an answer, if its reason is too many values.
pub(in crate::tally) fn find_too_many_refusal(answered: Option<&Refusal>) -> Option<&Refusal> {
    answered.filter(|answered| matches!(answered, Refusal::TooManyValues { .. }))
}
