//! Running sums over open reservations, by generation and by limit. Publishes and queries read them in place of all rows.
//!
//! The *shape* of a lineage's key says which kinds of names the key has, such as tenant and model. Lineages with the
//! same limit and shape share one sum, whose index is their *tag*.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::answer::State;
use crate::book::store::index_hash::hash_more;
use crate::book::{Book, BookReservation};
use crate::exact::Exact;
use crate::ids::{LimitId, ReservationId};
use crate::labels::LineageId;
use crate::query::{ViolatedRule, Violation};
use crate::record::Lane;
use crate::unit::Unit;

/// Reservations that one generation admitted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct GenerationSums {
    /// The number of reservations that still need their plan, including ended ones.
    need_terms: u64,
    pub(crate) reserved: u64,
    pub(crate) started: u64,
    pub(crate) unknown: u64,
    /// What the open ones hold, per unit. An amount that is held on several limits counts once.
    pub(crate) held: [u128; Unit::ALL.len()],
}

impl GenerationSums {
    /// Adds a reservation in its stored state.
    fn add(&mut self, row: &BookReservation) {
        self.need_terms.increase(u64::from(row.needs_terms()));
        if let Some(count) = self.counter_mut(row.state) {
            count.increase(1);
            for (unit, amount) in row.held().iter() {
                self.held[unit as usize].increase(u128::from(amount));
            }
        }
    }

    fn subtract(&mut self, row: &BookReservation) {
        self.need_terms.decrease(u64::from(row.needs_terms()));
        if let Some(count) = self.counter_mut(row.state) {
            count.decrease(1);
            for (unit, amount) in row.held().iter() {
                self.held[unit as usize].decrease(u128::from(amount));
            }
        }
    }

    fn counter_mut(&mut self, state: State) -> Option<&mut u64> {
        match state {
            State::Reserved | State::Expiring => Some(&mut self.reserved),
            State::Started => Some(&mut self.started),
            State::UsageUnknown => Some(&mut self.unknown),
            State::Expired | State::Released | State::Settled | State::SettledWithDebt => None,
        }
    }
}

/// Lineages of one limit that are keyed by the same kinds of names, in one lane.
#[derive(Clone, Debug)]
pub(crate) struct LimitSums {
    /// The key of one of these lineages.
    pub(crate) like: Arc<LineageId>,
    pub(crate) unit: Unit,
    lineages: u64,
    /// Open reservations that hold something on them, and how much.
    pub(crate) reservations: u64,
    pub(crate) held: u128,
}

#[derive(Debug, Default)]
pub(crate) struct Sums {
    /// Only generations with a reservation that still needs its plan are listed.
    generations: BTreeMap<u64, GenerationSums>,
    /// The tag of a lineage's row is an index into this list. `None`: the entry is free.
    limits: Vec<Option<LimitSums>>,
    /// For each limit, its key shapes with their indexes into `limits`.
    tags: BTreeMap<LimitId, Vec<(u64, u32)>>,
    /// (row index of a budget, id) of the open reservations that may use more of that budget than they hold.
    exceeding: BTreeSet<(u32, ReservationId)>,
}

/// The hash of which names a lineage is keyed by, and of its lane.
pub(crate) fn hash_key_shape(key: &LineageId) -> u64 {
    let owner = (key.owner() as u64) << 1 | u64::from(key.lane == Lane::Shadow);
    key.dimensions.iter().fold(owner, |shape, (name, _)| hash_more(shape, name))
}

impl Sums {
    /// Adds a reservation. Call [`Sums::remove_reservation`] before it changes.
    pub(crate) fn add_reservation(&mut self, row: &BookReservation) {
        if row.needs_terms() {
            self.generations.entry(row.generation).or_default().add(row);
        }
        for budget in row.list_budgets_it_may_exceed() {
            self.exceeding.insert((budget, row.id));
        }
    }

    pub(crate) fn remove_reservation(&mut self, row: &BookReservation) {
        if row.needs_terms()
            && let Some(sums) = self.generations.get_mut(&row.generation)
        {
            sums.subtract(row);
            if sums.need_terms == 0 {
                self.generations.remove(&row.generation);
            }
        }
        for budget in row.list_budgets_it_may_exceed() {
            self.exceeding.remove(&(budget, row.id));
        }
    }

    /// Whether an open reservation may use more than it holds on the budget with this row index.
    pub(crate) fn may_be_exceeded(&self, budget: u32) -> bool {
        self.exceeding.range((budget, ReservationId(0))..=(budget, ReservationId(u128::MAX))).next().is_some()
    }

    /// Adds a lineage and returns its tag.
    fn add_lineage(&mut self, key: &Arc<LineageId>, unit: Unit) -> u32 {
        let shape = hash_key_shape(key);
        let existing = self
            .tags
            .get(&key.limit)
            .and_then(|shapes| shapes.iter().find(|(other_shape, _)| *other_shape == shape));
        if let Some((_, tag)) = existing.copied() {
            if let Some(sums) = &mut self.limits[tag as usize] {
                sums.lineages.increase(1);
            }
            return tag;
        }
        let tag = self.limits.iter().position(Option::is_none).unwrap_or(self.limits.len());
        if tag == self.limits.len() {
            self.limits.push(None);
        }
        self.limits[tag] =
            Some(LimitSums { like: Arc::clone(key), unit, lineages: 1, reservations: 0, held: 0 });
        self.tags.entry(key.limit.clone()).or_default().push((shape, tag as u32));
        tag as u32
    }

    fn remove_lineage(&mut self, key: &LineageId, tag: u32) {
        let entry = &mut self.limits[tag as usize];
        let Some(sums) = entry else { return };
        sums.lineages.decrease(1);
        if sums.lineages > 0 {
            return;
        }
        *entry = None;
        if let Some(shapes) = self.tags.get_mut(&key.limit) {
            shapes.retain(|(_, other_tag)| *other_tag != tag);
            if shapes.is_empty() {
                self.tags.remove(&key.limit);
            }
        }
    }

    pub(crate) fn hold(&mut self, tag: u32, amount: u64) {
        if let Some(sums) = &mut self.limits[tag as usize] {
            sums.reservations.increase(1);
            sums.held.increase(u128::from(amount));
        }
    }

    pub(crate) fn give_back(&mut self, tag: u32, amount: u64) {
        if let Some(sums) = &mut self.limits[tag as usize] {
            sums.reservations.decrease(1);
            sums.held.decrease(u128::from(amount));
        }
    }

    /// All sums, in an order that does not depend on their history.
    fn to_comparable(&self) -> impl PartialEq + std::fmt::Debug + use<> {
        let tags =
            self.tags.iter().flat_map(|(limit, shapes)| shapes.iter().map(move |shape| (limit, shape)));
        let of_limit = |tag: u32| self.limits[tag as usize].as_ref();
        let limits = tags.filter_map(|(limit, (shape, tag))| {
            let LimitSums { unit, lineages, reservations, held, .. } = of_limit(*tag)?;
            Some(((limit.clone(), *shape), (*unit, *lineages, *reservations, *held)))
        });
        (limits.collect::<BTreeMap<_, _>>(), self.generations.clone(), self.exceeding.clone())
    }

    /// The sums of every limit that has a lineage, each with its lineages' tag.
    pub(crate) fn limits(&self) -> impl Iterator<Item = (u32, &LimitSums)> {
        (0..).zip(&self.limits).filter_map(|(tag, sums)| Some((tag, sums.as_ref()?)))
    }

    /// The sums of the lineages with this tag.
    pub(crate) fn limit(&self, tag: u32) -> Option<&LimitSums> {
        self.limits.get(tag as usize)?.as_ref()
    }

    /// The sums of the generations in a range.
    pub(crate) fn generations(&self, range: std::ops::Range<u64>) -> impl Iterator<Item = &GenerationSums> {
        self.generations.range(range).map(|(_, sums)| sums)
    }
}

impl Book {
    /// Adds a lineage to the indexes. Its row must be in the table already.
    pub(crate) fn index_lineage(&mut self, row_index: u32) {
        self.derived.add_lineage(&self.lineages, row_index);
        let row = self.lineages.get(row_index);
        let tag = self.derived.sums.add_lineage(&row.key, row.unit);
        let seen = row.seen_generation;
        self.derived.seen.schedule(seen, row_index, row_index, |row_index| row_index);
        if row.key.has_labels() {
            self.link_label_values(row_index, &Arc::clone(&row.key));
        }
        self.lineages.set_tag(row_index, tag);
        self.index_credits(row_index);
    }

    /// Call it when a lineage may have got its first lasting credits.
    pub(crate) fn index_credits(&mut self, row_index: u32) {
        if self.lineages.get(row_index).credits.is_some() {
            self.derived.credited.insert((self.lineages.tag(row_index), row_index));
        }
    }

    /// Removes a lineage from the indexes. Its row must still exist.
    pub(crate) fn unindex_lineage(&mut self, row_index: u32) {
        let row = self.lineages.get(row_index);
        self.derived.seen.cancel(row.seen_generation, row_index, row_index);
        self.derived.remove_lineage(&row.key, row_index);
        self.derived.credited.remove(&(self.lineages.tag(row_index), row_index));
        self.derived.sums.remove_lineage(&row.key, self.lineages.tag(row_index));
        if row.key.has_labels() {
            self.unlink_label_values(row_index, &Arc::clone(&row.key));
        }
    }

    /// Compares the sums with those of all rows.
    pub(crate) fn audit_sums(&self) -> Option<Violation> {
        let mut fresh = Sums::default();
        let lineages = self.lineages.iter();
        let tags: BTreeMap<u32, u32> =
            lineages.map(|(row_index, row)| (row_index, fresh.add_lineage(&row.key, row.unit))).collect();
        for (_, row) in self.reservations.iter() {
            fresh.add_reservation(&row);
            if row.ended.is_none() {
                for leg in row.held_legs().iter() {
                    fresh.hold(tags.get(&leg.lineage).copied()?, leg.amount);
                }
            }
        }
        let kept = self.derived.sums.to_comparable();
        let computed = fresh.to_comparable();
        let differ = |location: &str, detail: String| {
            Some(Violation { rule: ViolatedRule::Index, place: location.to_owned(), detail })
        };
        if kept != computed {
            let detail = format!("the book has {kept:?}, its rows give {computed:?}");
            return differ("the sums over open reservations", detail);
        }
        if !self.are_shares_right() {
            return differ("the rows of each tenant", "their numbers are not those of the rows".to_owned());
        }
        if !self.is_registry_index_right() {
            return differ("the index of the registry", "it is not that of the rows".to_owned());
        }
        if !self.are_values_right() {
            return differ("the index of the values of labels", "it is not that of the rows".to_owned());
        }
        if !self.are_disputes_indexed() {
            return differ("the index of disputes", "it is not that of the rows".to_owned());
        }
        if !self.are_debts_right() {
            return differ("the sums over lineages in debt", "they are not those of the rows".to_owned());
        }
        None
    }

    /// Whether the kept plan with this index is still needed: by open reservations, or by estimated settlements without
    /// a correction.
    pub(crate) fn is_plan_in_use(&self, index: usize) -> bool {
        let generation =
            |index: usize| self.generations.plans.get(index).map(|plan| plan.published.generation);
        let until = generation(index.plus(1)).unwrap_or(u64::MAX);
        let Some(from) = generation(index) else { return false };
        self.derived.sums.generations(from..until).next().is_some()
    }
}
