//! Running sums of debt, by limit and by generation. If many lineages are in debt, publishes and queries read these
//! sums instead of each lineage.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::book::Book;
use crate::exact::Exact;
use crate::limits::WAKES_PER_ENTRY_MAX;
use crate::query::DrainDebt;
use crate::record::{LimitKind, Lineage};

/// What a lineage owed when it was last updated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct LineageDebt {
    /// The index of the lineage's limit in [`crate::book::reservations::sums::Sums`].
    tag: u32,
    /// The generation that the debt belongs to.
    generation: u64,
    debt: u128,
    is_budget: bool,
}

/// The sums of debt. They can be rebuilt from the lineages.
#[derive(Debug, Default)]
pub(crate) struct Debts {
    /// By the lineage's row index.
    lineages: BTreeMap<u32, LineageDebt>,
    /// By the tag of the limit.
    limits: BTreeMap<u32, DrainDebt>,
    /// By generation and tag of the limit.
    generations: BTreeMap<(u64, u32), DrainDebt>,
    /// How many of the lineages are no rates.
    budgets: u64,
}

fn add<K: Ord>(sums: &mut BTreeMap<K, DrainDebt>, key: K, debt: u128) {
    let sum = sums.entry(key).or_default();
    sum.lineages.increase(1);
    sum.debt.increase(debt);
}

fn subtract<K: Ord>(sums: &mut BTreeMap<K, DrainDebt>, key: K, debt: u128) {
    let Some(sum) = sums.get_mut(&key) else { return };
    sum.lineages.decrease(1);
    sum.debt.decrease(debt);
    if sum.lineages == 0 {
        sums.remove(&key);
    }
}

impl Debts {
    /// Updates what a lineage owes. `row`: `None` once it is dropped.
    pub(crate) fn set(&mut self, row_index: u32, tag: u32, row: Option<&Lineage>) {
        let row = row.filter(|row| row.debt > 0);
        let after = row.map(|row| LineageDebt {
            tag,
            generation: row.debt_generation,
            debt: row.debt,
            is_budget: row.kind != LimitKind::Bucket,
        });
        let before = match after {
            Some(after) => self.lineages.insert(row_index, after),
            None => self.lineages.remove(&row_index),
        };
        if before == after {
            return;
        }
        if let Some(LineageDebt { tag, generation, debt, is_budget }) = before {
            self.budgets.decrease(u64::from(is_budget));
            subtract(&mut self.limits, tag, debt);
            subtract(&mut self.generations, (generation, tag), debt);
        }
        if let Some(LineageDebt { tag, generation, debt, is_budget }) = after {
            self.budgets.increase(u64::from(is_budget));
            add(&mut self.limits, tag, debt);
            add(&mut self.generations, (generation, tag), debt);
        }
    }

    /// Whether there are too many lineages in debt to read each of them.
    pub(crate) fn are_many(&self) -> bool {
        self.lineages.len() > WAKES_PER_ENTRY_MAX
    }

    /// The debts of the lineages with this tag.
    pub(crate) fn sum_for_limit(&self, tag: u32) -> DrainDebt {
        self.limits.get(&tag).copied().unwrap_or_default()
    }

    /// The debts that belong to these generations, each with the tag of its lineages.
    pub(crate) fn sums_for_generations(&self, range: Range<u64>) -> impl Iterator<Item = (u32, DrainDebt)> {
        self.generations.range((range.start, 0)..(range.end, 0)).map(|((_, tag), sum)| (*tag, *sum))
    }
}

impl Book {
    /// The lineages in debt, without rates and providers' quotas. Their debt is normal, and their refill repays it.
    pub fn count_indebted_budgets(&self) -> u64 {
        self.derived.debts.budgets
    }

    /// Every lineage in debt.
    pub(crate) fn indebted_lineages(&self) -> impl Iterator<Item = &Lineage> {
        self.derived.debts.lineages.keys().map(|row_index| self.lineages.get(*row_index))
    }

    /// Compares the sums with those of all rows.
    pub(crate) fn are_debts_right(&self) -> bool {
        let mut fresh = Debts::default();
        for (row_index, row) in self.lineages.iter() {
            fresh.set(row_index, self.lineages.tag(row_index), Some(row));
        }
        let kept = &self.derived.debts;
        (&fresh.lineages, &fresh.limits, &fresh.generations, fresh.budgets)
            == (&kept.lineages, &kept.limits, &kept.generations, kept.budgets)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::assert_matches;

    use super::*;
    use crate::Answer;
    use crate::book::tests::crowd::{Crowd, plan_with, settle, start, without};
    use crate::command::{Command, RollBack};
    use crate::exact::ExactSum;
    use crate::record::Lane;

    #[test]
    fn the_debt_of_a_rate_is_no_debt_of_a_budget() {
        let mut crowd = Crowd::new(0);
        crowd.done(&[plan_with(999)]);
        let id = crowd.reserve(0, 10);
        crowd.done(&[start(id), settle(id, 1_000)]);
        assert_eq!(crowd.book.count_indebted_budgets(), 1);

        let mut row = crowd.book.indebted_lineages().next().unwrap().clone();
        let mut debts = Debts::default();
        debts.set(0, 0, Some(&row));
        row.kind = LimitKind::Bucket;
        debts.set(1, 1, Some(&row));
        assert_eq!(debts.budgets, 1);
        debts.set(0, 0, None);
        assert_eq!(debts.budgets, 0);
    }

    /// First a few users overspend. Then so many overspend that the book uses the sums instead of reading each lineage. Both
    /// methods give the same figures.
    #[test]
    fn sums_say_the_same_as_the_lineages() {
        let mut crowd = Crowd::new(0);
        crowd.done(&[plan_with(999)]);
        let owes = |crowd: &mut Crowd, users: std::ops::Range<u64>| {
            for user in users {
                let id = crowd.reserve(user, 10);
                crowd.done(&[start(id), settle(id, 1_000 + user)]);
            }
        };
        let few = WAKES_PER_ENTRY_MAX as u64 - 1;
        owes(&mut crowd, 0..few);
        assert!(!crowd.book.derived.debts.are_many());
        owes(&mut crowd, few..few + 10);
        assert!(crowd.book.derived.debts.are_many());

        let rows: Vec<&Lineage> = crowd.book.indebted_lineages().collect();
        let debt: u128 = rows.iter().map(|row| row.debt).exact_sum();
        assert!(rows.len() as u64 == few + 10 && rows.iter().all(|row| row.key.lane == Lane::Enforced));
        let (plan, publish) = without("user-tokens");
        let losses = crowd.book.losses(&plan);
        assert_eq!(losses.iter().map(|loss| loss.debt).collect::<Vec<_>>(), [debt]);
        assert_matches!(&crowd.apply(&[publish])[..], [Answer::Refused(_)]);

        let roll_back = RollBack { to: 1, expected_generation: None, actor: "test".parse().unwrap() };
        crowd.done(&[Command::RollBack(roll_back)]);
        let drain = crowd.book.drains(crowd.now_ms).remove(0);
        let found: Vec<_> = drain.debts.values().map(|of| (of.lineages, of.debt)).collect();
        assert_eq!(found, [(few + 10, debt)]);
        crowd.check();
    }
}
