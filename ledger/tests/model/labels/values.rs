//! Values of labels in the model: when one ends, and whether a tenant has too many.

use holdfast_ledger::labels::LiveValue;
use holdfast_ledger::plan::{Label, LabelSource};
use holdfast_ledger::record::Lane;

use crate::lineage::{Balance, Fact};
use crate::naive::Model;
use crate::rows::Happening;
use crate::subject::{DEPARTMENT, Dimension, KEY, Key, Subject};

/// A value of a label in one lane: the label, and a subject with only the tenant and that label.
pub type Value = (Lane, Dimension, Subject);

/// The values that a subject has. Groups and keys have none.
fn values_of(subject: &Subject, lane: Lane) -> Vec<Value> {
    let labels = subject.each_label().map(|(name, _)| Dimension::named(name));
    let labels = labels.filter(|label| ![DEPARTMENT, KEY].contains(label));
    labels.map(|label| (lane, label, subject.only(|of| of == Dimension::Tenant || of == label))).collect()
}

fn has(key: &Key, (lane, _, subject): &Value) -> bool {
    key.lane == *lane && subject.covers(&key.subject)
}

fn displaces_values(label: &Label) -> bool {
    label.source == LabelSource::Caller && label.idle_ms.is_some()
}

impl Model {
    /// Follows the book in which values new ones have displaced, since that depends on the unused values that it has dropped. A value
    /// is displaced only if its tenant has enough others, and no other one has surely been idle for longer.
    pub fn follow_displaced_values(&mut self, displaced: &[LiveValue]) -> Result<(), String> {
        let is_displaced = |(lane, _, subject): &Value| {
            displaced.iter().any(|row| {
                row.lane == *lane
                    && subject.get(Dimension::Tenant) == Some(row.tenant.as_str())
                    && subject.labels() == row.label
            })
        };
        let mut new = Vec::from_iter(
            self.values.clone().into_iter().filter(|(value, used_ms)| *used_ms > 0 && is_displaced(value)),
        );
        new.sort_by_key(|(_, used_ms)| *used_ms);
        for (value, used_ms) in new {
            self.values.insert(value.clone(), 0);
            let is_peer = |(other, other_ms): &(&Value, &u64)| {
                (other.0, other.1, other.2.get(Dimension::Tenant))
                    == (value.0, value.1, value.2.get(Dimension::Tenant))
                    && **other_ms > 0
            };
            let peers = Vec::from_iter(self.values.iter().filter(is_peer));
            let label = self.plan().and_then(|plan| plan.labels.get(value.1.label()?));
            let is_needed =
                label.is_some_and(|label| displaces_values(label) && peers.len() >= label.values_max);
            let is_oldest =
                peers.iter().all(|(other, other_ms)| **other_ms >= used_ms || !self.is_surely_live(other));
            if !is_needed || !is_oldest {
                return Err(format!("{value:?} is displaced beside {peers:?}"));
            }
            self.seen.insert("value: displaced");
        }
        Ok(())
    }

    fn is_surely_live(&self, value: &Value) -> bool {
        self.keeper_of(value).is_some() || self.used_lineages(value) > 0
    }

    /// Notes a booking on a lineage. Its values are live from now on.
    pub fn begin_values(&mut self, key: &Key) {
        for value in values_of(&key.subject, key.lane) {
            let is_again = self.values.insert(value, self.clock_ms).is_none() && self.has_ended(key);
            self.meet([("value: began anew", is_again)]);
        }
    }

    /// Notes that a request was admitted or has ended, even if it has no leg on a lineage of its values.
    pub fn use_values(&mut self, subject: &Subject, lane: Lane) {
        for value in values_of(subject, lane) {
            self.values.entry(value).and_modify(|used_ms| *used_ms = self.clock_ms);
        }
    }

    /// Whether a value of a lineage has ever ended.
    pub fn has_ended(&self, key: &Key) -> bool {
        self.log.iter().any(|(_, happening)| matches!(happening, Happening::Ended(of) if of == key))
    }

    fn keys_of(&self, value: &Value) -> Vec<Key> {
        self.units.keys().filter(|key| has(key, value)).cloned().collect()
    }

    /// What keeps a value from ending, as a word for the cases that a run has met.
    fn keeper_of(&self, value: &Value) -> Option<&'static str> {
        let balances: Vec<_> =
            self.keys_of(value).iter().map(|key| self.balance(key, self.clock_ms)).collect();
        let mut legs = self.reservations.iter().flat_map(|known| &known.legs);
        let keepers = [
            ("value: kept by a reservation", legs.any(|(key, _)| has(key, value))),
            (
                "value: kept by a dispute",
                self.disputed.iter().any(|part| !part.is_void && has(&part.key, value)),
            ),
            ("value: kept by debt", balances.iter().any(|balance| balance.debt > 0)),
            ("value: kept by a boost", balances.iter().any(Balance::is_boosted)),
        ];
        keepers.into_iter().find(|(_, keeps)| *keeps).map(|(word, _)| word)
    }

    /// The number of a value's lineages that differ from new ones.
    fn used_lineages(&self, value: &Value) -> usize {
        let differs = |key: &Key| {
            let mut facts = self.facts(key);
            let balance = Balance::of(&facts, self.clock_ms);
            facts.retain(|(_, fact)| matches!(fact, Fact::Rule(..)));
            let is_used = balance.epoch.is_some() && balance.spent > 0;
            balance.rule.is_some()
                && (is_used || balance.available != Balance::of(&facts, self.clock_ms).available)
        };
        self.keys_of(value).into_iter().filter(differs).count()
    }

    /// Ends every value that may end.
    pub fn end_values(&mut self) {
        for (value, used_ms) in self.values.clone() {
            let idle_ms = self.plan().and_then(|plan| plan.labels.get(value.1.label()?)?.idle_ms);
            if idle_ms.is_none_or(|idle_ms| self.clock_ms < used_ms + idle_ms) {
                continue;
            }
            if let Some(word) = self.keeper_of(&value) {
                self.seen.insert(word);
                continue;
            }
            let used = self.used_lineages(&value);
            self.meet([("value: ended", used > 0), ("value: ended as a whole", used > 1)]);
            for key in self.keys_of(&value) {
                self.log.push((self.clock_ms, Happening::Ended(key)));
            }
            self.values.remove(&value);
        }
    }

    /// Whether a booking on these lineages is refused, since their tenant has too many values.
    ///
    /// The book may drop a lineage that equals a new one at any time, and a value with its last lineage. Where that decides, the model
    /// follows [`Model::book_is_full`].
    pub fn has_too_many_values(&mut self, keys: &[Key]) -> bool {
        let is_surely_live = |value: &Value| self.is_surely_live(value);
        let (mut is_refused, mut is_beside_full) = (false, false);
        for value in keys.iter().flat_map(|key| values_of(&key.subject, key.lane)) {
            let Some(label) = self.plan().and_then(|plan| plan.labels.get(value.1.label()?)) else {
                continue;
            };
            if displaces_values(label) {
                continue;
            }
            let others = self
                .values
                .keys()
                .filter(|other| (other.0, other.1) == (value.0, value.1) && **other != value);
            let (own, foreign): (Vec<_>, Vec<_>) =
                others.partition(|other| other.2.get(Dimension::Tenant) == value.2.get(Dimension::Tenant));
            let is_new = !self.values.contains_key(&value);
            is_beside_full |= is_new && foreign.len() >= label.values_max;
            is_refused |= own.len() >= label.values_max
                && if self.book_is_full {
                    !is_surely_live(&value)
                } else {
                    is_new
                        && own.into_iter().filter(|other| is_surely_live(other)).count() >= label.values_max
                };
        }
        self.meet([
            ("values: too many", is_refused),
            ("values: new beside a full tenant", is_beside_full && !is_refused),
        ]);
        is_refused
    }
}
