//! Tracks the label values that each tenant uses, such as `run=42`. A limit can keep a separate lineage for each value,
//! so the number of values is bounded. A value that is unused for long enough *ends*, and its lineages are dropped. The
//! *check* of a lineage is the timer that tests whether it can be dropped.
//!
//! A value ends only if none of its lineages is in use. So an agent run that uses one model for a day keeps what it has
//! spent on another model.
//!
//! A caller who chooses a value can begin a new one at any time. So if such a label has `idle`, its `values_max` refuses nobody.
//! Instead a new value *displaces* the one that has been idle longest, which then ends as soon as it can.
//!
//! The same holds for the ids of child keys, since a parent chooses them. They also end with debt, which nobody would repay.

use std::collections::{BTreeMap, BTreeSet};

use smallvec::SmallVec;
use smol_str::SmolStr;

use crate::answer::Refusal;
use crate::book::store::bytes::RowBytes;
use crate::book::store::index::Index;
use crate::book::store::index_hash::hash_names;
use crate::book::store::table::Row;
use crate::book::{Book, CountChange};
use crate::exact::Exact;
use crate::ids::{CredentialId, TenantId};
use crate::labels::{KEY, Labels, LineageId, LiveValue};
use crate::limits::{IDLE_MS_UNDECLARED, VALUE_LINEAGES_PER_STEP_MAX};
use crate::plan::{Label, LabelSource};
use crate::record::{Lane, Lineage};
use crate::rules::DISPLACED_VALUES;

/// The `used_ms` of a displaced value: it counts as idle for ever, until it is used again.
const DISPLACED_MS: u64 = 0;

/// More than one, so that a tenant returns to its maximum after displaced values were used again.
const DISPLACED_PER_NEW_VALUE_MAX: usize = 2;

impl Row for LiveValue {
    const TAG: u8 = 72;

    fn write_fixed(&self, out: &mut RowBytes) {
        out.put_text(self.tenant.as_str());
        out.put_text(self.label.as_text());
        out.put_u8(u8::from(self.lane == Lane::Shadow));
        if self.is_of_child {
            out.put_u8(1);
        }
    }

    fn write(&self, out: &mut RowBytes) {
        out.put_u64(self.used_ms);
    }
}

/// The names in a [`LiveValue`].
#[derive(Clone, Copy, PartialEq, Eq)]
struct ValueNames<'a> {
    tenant: &'a TenantId,
    /// (name, value).
    label: (&'a str, &'a str),
    lane: Lane,
}

impl<'a> ValueNames<'a> {
    fn from_row(row: &'a LiveValue) -> Self {
        ValueNames { tenant: &row.tenant, label: row.label.iter().next().unwrap_or_default(), lane: row.lane }
    }

    /// The tracked label values of a lineage. Labels of tenant groups are not tracked, because groups are few. API keys
    /// are not tracked, because their number has its own maximum.
    fn list_for_lineage(key: &'a LineageId) -> impl Iterator<Item = ValueNames<'a>> {
        let labels = key.each_label().filter(|(name, _)| *name != KEY);
        labels.filter_map(|label| Some(ValueNames { tenant: key.tenant.as_ref()?, label, lane: key.lane }))
    }

    fn hash(&self) -> u64 {
        hash_names(&[Some(self.tenant.as_str()), Some(self.label.0), Some(self.label.1)])
    }

    fn counter_key(&self) -> CounterKey {
        (self.tenant.clone(), self.label.0.into(), self.lane)
    }
}

/// The values of a tenant's label in a lane are counted together.
type CounterKey = (TenantId, SmolStr, Lane);

/// Derived from the values and the lineages.
#[derive(Debug, Default)]
pub(crate) struct ValueIndex {
    by_names: Index,
    /// (row index of a value, row index of a lineage that has this value).
    lineages: BTreeSet<(u32, u32)>,
    counters: BTreeMap<CounterKey, ValueCounter>,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct ValueCounter {
    count: usize,
    /// (`used_ms`, row index) of the values that are not displaced.
    by_use: BTreeSet<(u64, u32)>,
}

impl ValueCounter {
    fn add(&mut self, row_index: u32, used_ms: u64) {
        self.count.increase(1);
        if used_ms != DISPLACED_MS {
            self.by_use.insert((used_ms, row_index));
        }
    }

    fn remove(&mut self, row_index: u32, used_ms: u64) {
        self.count.decrease(1);
        self.by_use.remove(&(used_ms, row_index));
    }
}

impl ValueIndex {
    fn lineage_indexes(&self, value: u32) -> impl Iterator<Item = u32> {
        self.lineages.range((value, 0)..=(value, u32::MAX)).map(|(_, lineage)| *lineage)
    }

    fn count(&mut self, row: &LiveValue, row_index: u32, counted: CountChange) {
        let names = ValueNames::from_row(row);
        let counter = self.counters.entry(names.counter_key()).or_default();
        if counted == CountChange::Added {
            counter.add(row_index, row.used_ms);
            return self.by_names.insert(names.hash(), row_index);
        }
        counter.remove(row_index, row.used_ms);
        if counter.count == 0 {
            self.counters.remove(&names.counter_key());
        }
        self.by_names.remove(names.hash(), row_index);
    }
}

impl Lineage {
    /// Whether it has debt or a boost, so that none of its values can end.
    #[inline]
    pub(crate) fn keeps_its_values(&self) -> bool {
        self.debt > 0 || self.next_boost_end_ms().is_some()
    }
}

impl Book {
    fn find_value(&self, names: ValueNames<'_>) -> Option<u32> {
        self.derived
            .values
            .by_names
            .find(names.hash(), |row_index| ValueNames::from_row(self.values.get(row_index)) == names)
    }

    /// Puts the row of a snapshot at its row index. False: the index or the value is taken.
    pub(crate) fn restore_value(&mut self, row_index: u32, row: LiveValue) -> bool {
        let is_new =
            self.find_value(ValueNames::from_row(&row)).is_none() && self.values.insert_at(row_index, row);
        if is_new {
            self.derived.values.count(self.values.get(row_index), row_index, CountChange::Added);
        }
        is_new
    }

    /// Links a lineage to its label values, and creates the values that are new.
    pub(crate) fn link_label_values(&mut self, lineage: u32, key: &LineageId) {
        for names in ValueNames::list_for_lineage(key) {
            let value = self.find_value(names).unwrap_or_else(|| {
                let tenant = names.tenant.clone();
                let label = key.dimensions.filter(|name| name == names.label.0);
                let row_index = self.values.insert(LiveValue {
                    tenant,
                    label,
                    lane: key.lane,
                    used_ms: self.header.clock_ms,
                    is_of_child: self.is_child(names),
                });
                self.derived.values.count(self.values.get(row_index), row_index, CountChange::Added);
                self.displace_values(names, row_index);
                row_index
            });
            self.derived.values.lineages.insert((value, lineage));
        }
    }

    /// Unlinks a lineage from its label values. A value is removed with its last lineage.
    pub(crate) fn unlink_label_values(&mut self, lineage: u32, key: &LineageId) {
        for names in ValueNames::list_for_lineage(key) {
            let Some(value) = self.find_value(names) else { continue };
            self.derived.values.lineages.remove(&(value, lineage));
            let Some(other) = self.derived.values.lineage_indexes(value).next() else {
                self.derived.values.count(self.values.get(value), value, CountChange::Removed);
                self.values.remove(value);
                continue;
            };
            // This may have been the only lineage whose check was due at the end of the value.
            self.schedule_check_at_value_end(other);
        }
    }

    /// Notes that a tenant uses these labels now.
    #[inline]
    pub(crate) fn mark_values_used(&mut self, tenant: &TenantId, labels: &Labels, lane: Lane) {
        if labels.is_empty() || self.values.len() == 0 {
            return;
        }
        let now_ms = self.header.clock_ms;
        for label in labels.iter().filter(|(name, _)| *name != KEY) {
            let found = self.find_value(ValueNames { tenant, label, lane });
            if let Some(row_index) = found.filter(|row_index| self.values.get(*row_index).used_ms != now_ms) {
                self.set_used_ms(row_index, now_ms);
            }
        }
    }

    fn set_used_ms(&mut self, row_index: u32, used_ms: u64) {
        let row = self.values.get_mut(row_index);
        if let Some(counter) = self.derived.values.counters.get_mut(&ValueNames::from_row(row).counter_key())
        {
            counter.remove(row_index, row.used_ms);
            counter.add(row_index, used_ms);
        }
        row.used_ms = used_ms;
    }

    fn find_label(&self, names: ValueNames<'_>) -> Option<&Label> {
        self.plan()?.plan.labels.get(names.label.0)
    }

    /// Whether a lineage is keyed by the id of a child key, which may be gone.
    pub(crate) fn is_of_child(&self, key: &LineageId) -> bool {
        let mut values = ValueNames::list_for_lineage(key).filter_map(|names| self.find_value(names));
        values.any(|row_index| self.values.get(row_index).is_of_child)
    }

    /// Whether a value is the id of a child key.
    fn is_child(&self, names: ValueNames<'_>) -> bool {
        let (label, value) = names.label;
        let row = CredentialId::new(value).ok().and_then(|id| self.credentials.get(&id));
        row.is_some_and(|row| {
            row.find_child_label() == Some(label) && row.credential.holder.tenant() == Some(names.tenant)
        })
    }

    fn displaces_values(&self, label: &Label) -> bool {
        self.header.rules_version >= DISPLACED_VALUES
            && label.source == LabelSource::Caller
            && label.idle_ms.is_some()
    }

    /// Makes room for a new value, if its label allows that.
    fn displace_values(&mut self, names: ValueNames<'_>, new_index: u32) {
        let is_of_child = self.values.get(new_index).is_of_child;
        let Some(label) = self.find_label(names).filter(|label| is_of_child || self.displaces_values(label))
        else {
            return;
        };
        let Some(counter) = self.derived.values.counters.get(&names.counter_key()) else { return };
        let excess = counter.by_use.len().saturating_sub(label.values_max).min(DISPLACED_PER_NEW_VALUE_MAX);
        let is_other =
            |other: &u32| *other != new_index && self.values.get(*other).is_of_child == is_of_child;
        let others = counter.by_use.iter().map(|(_, row_index)| *row_index).filter(is_other);
        let displaced: SmallVec<u32, DISPLACED_PER_NEW_VALUE_MAX> = others.take(excess).collect();
        for value in displaced {
            self.set_used_ms(value, DISPLACED_MS);
            let lineage = self.derived.values.lineage_indexes(value).next();
            if let Some(lineage) = lineage {
                self.schedule_check_at_value_end(lineage);
            }
        }
    }

    /// Refuses a new lineage that would give its tenant more values of a label than the plan allows.
    pub(crate) fn check_new_values(&self, key: &LineageId) -> Result<(), Refusal> {
        for names in ValueNames::list_for_lineage(key).filter(|names| self.find_value(*names).is_none()) {
            let Some(label) = self.find_label(names).filter(|label| !self.displaces_values(label)) else {
                continue;
            };
            let counter = self.derived.values.counters.get(&names.counter_key());
            if counter.is_some_and(|counter| counter.count >= label.values_max) && !self.is_child(names) {
                return Err(Refusal::TooManyValues {
                    label: names.label.0.to_owned(),
                    most: label.values_max,
                });
            }
        }
        Ok(())
    }

    /// The values of a lineage that can end: when each will have been unused for long enough, ms, and its row index.
    fn value_ends(&self, key: &LineageId) -> impl Iterator<Item = (u64, u32)> {
        ValueNames::list_for_lineage(key).filter_map(|names| {
            let idle_ms = match self.plan()?.plan.labels.get(names.label.0) {
                Some(label) => label.idle_ms?,
                None => IDLE_MS_UNDECLARED,
            };
            let row_index = self.find_value(names)?;
            Some((self.values.get(row_index).used_ms.saturating_add(idle_ms), row_index))
        })
    }

    /// The first instant from `from_ms` on at which a value of a lineage may end, ms. An instant in the past counts if `from_ms` is 0.
    pub(crate) fn next_value_end_ms(&self, lineage: u32, from_ms: u64) -> Option<u64> {
        let ends = self.value_ends(&self.lineages.get(lineage).key).map(|(at_ms, _)| at_ms);
        ends.filter(|at_ms| *at_ms >= from_ms).min()
    }

    /// Brings the next check of a lineage without legs forward to the first instant at which one of its values may end.
    pub(crate) fn schedule_check_at_value_end(&mut self, lineage: u32) {
        let Some(end_ms) = self.next_value_end_ms(lineage, 0) else { return };
        let row = self.lineages.get(lineage);
        if row.legs == 0 && row.drop_at_ms > Some(end_ms.max(self.header.clock_ms)) {
            self.schedule_drop(lineage);
        }
    }

    /// If a value of this lineage ends now: the lineages to drop, this one included. They are touched.
    pub(crate) fn find_ending_lineages(&mut self, lineage: u32) -> Option<Vec<u32>> {
        let now_ms = self.header.clock_ms;
        let ends = self.value_ends(&self.lineages.get(lineage).key);
        let idle: SmallVec<u32, 2> =
            ends.filter(|(at_ms, _)| *at_ms <= now_ms).map(|(_, value)| value).collect();
        idle.into_iter().find_map(|value| {
            let others = self.derived.values.lineage_indexes(value).filter(|other| *other != lineage);
            let all: Vec<u32> =
                [lineage].into_iter().chain(others).take(VALUE_LINEAGES_PER_STEP_MAX).collect();
            let is_of_child = self.values.get(value).is_of_child;
            all.iter().all(|row_index| self.can_end(*row_index, is_of_child)).then_some(all)
        })
    }

    /// Whether a lineage has no legs. Unless it is of a child key, it must have no debt and no boost either.
    fn can_end(&mut self, row_index: u32, is_of_child: bool) -> bool {
        self.lineages.get(row_index).legs == 0
            && self.touch(row_index).is_ok()
            && (is_of_child || !self.lineages.get(row_index).keeps_its_values())
    }

    /// Compares the index with the values and the lineages.
    pub(crate) fn are_values_right(&self) -> bool {
        let mut lineages = BTreeSet::new();
        let mut counters = BTreeMap::<CounterKey, ValueCounter>::new();
        for (row_index, row) in self.lineages.iter() {
            for names in ValueNames::list_for_lineage(&row.key) {
                let Some(value) = self.find_value(names) else { return false };
                lineages.insert((value, row_index));
            }
        }
        let index = &self.derived.values;
        for (row_index, row) in self.values.iter() {
            counters.entry(ValueNames::from_row(row).counter_key()).or_default().add(row_index, row.used_ms);
            if index.lineage_indexes(row_index).next().is_none() {
                return false;
            }
        }
        (&lineages, &counters) == (&index.lineages, &index.counters)
    }
}
