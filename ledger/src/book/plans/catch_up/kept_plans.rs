//! Finds the old plans that must be kept for subjects that have no stored lineage at the moment.
//!
//! A new lineage replays the kept plans, so that it equals one that has been idle since its limit began. A plan is *formative*
//! if that replay would give something else without it. The book keeps these plans, however many others are published.

use std::collections::BTreeSet;

use crate::book::Book;
use crate::exact::Exact;
use crate::limits::{CARRY_PLANS_KEPT_MAX, PLANS_KEPT_MAX};
use crate::plan::{Limit, Plan, Shape};
use crate::rules::FORMATIVE_PLANS;

impl Book {
    /// Whether the plan at this index of the kept plans is formative. None is before the rules version `FORMATIVE_PLANS`.
    pub(crate) fn is_plan_formative(&self, index: usize) -> bool {
        self.header.rules_version >= FORMATIVE_PLANS
            && self.derived.formative_plans.contains(&self.generations.plans[index].published.generation)
    }

    /// Call it whenever the kept plans or the known epoch bounds have changed. The result depends on nothing else.
    pub(crate) fn find_formative_plans(&mut self) {
        let plans = &self.generations.plans;
        let mut indexes = BTreeSet::new();
        // With fewer plans, none is dropped.
        if plans.len() > PLANS_KEPT_MAX
            && let Some(active_plan) = plans.last()
        {
            for limit in &active_plan.published.plan.limits {
                indexes.extend(self.find_last_gradual_change(limit).into_iter().flatten());
                indexes.extend(self.plans_at_rolls(limit));
            }
        }
        self.derived.formative_plans =
            indexes.into_iter().map(|index| plans[index].published.generation).collect();
    }

    fn plan_at_index(&self, index: usize) -> &Plan {
        &self.generations.plans[index].published.plan
    }

    /// The plans before and after the last change whose effect takes time: a bucket fills up to its new burst, and an epoch of
    /// the old calendar runs to its end.
    fn find_last_gradual_change(&self, limit: &Limit) -> Option<[usize; 2]> {
        let is_same = |before: &Plan, after: &Plan| {
            let (Some(old), Some(new)) = (before.limit(&limit.id), after.limit(&limit.id)) else {
                return false;
            };
            let amounts = |plan: &Plan| {
                let overrides = plan.tiers.values().chain([&plan.default_user]);
                overrides.map(|overrides| overrides.get(&limit.id).copied()).collect::<Vec<_>>()
            };
            match new.shape {
                Shape::Bucket { .. } => old.rule == new.rule && amounts(before) == amounts(after),
                Shape::Period { .. } | Shape::Concurrency => old.shape.calendar() == new.shape.calendar(),
            }
        };
        let mut indexes = (1..self.generations.plans.len()).rev();
        indexes
            .find(|index| !is_same(self.plan_at_index(index.minus(1)), self.plan_at_index(*index)))
            .map(|index| [index.minus(1), index])
    }

    /// The indexes of the plans that were active at the latest rolls of a budget, newest first.
    /// The list ends at a plan without carry-over. What an idle subject carries over depends on these plans alone.
    fn plans_at_rolls(&self, limit: &Limit) -> Vec<usize> {
        let plans = &self.generations.plans;
        let shape_in = |index: usize| self.plan_at_index(index).limit(&limit.id).map(|limit| &limit.shape);
        let has_carry_over =
            |index: usize| matches!(shape_in(index), Some(Shape::Period { carry_over: 1.., .. }));
        let Some(first) = (0..plans.len()).find(|index| has_carry_over(*index)) else { return Vec::new() };
        // Whether a period ended while this plan was active.
        let has_roll = |index: &usize| {
            let from_ms = plans[*index].published.published_at_ms;
            let until_ms = plans[index.plus(1)].published.published_at_ms;
            let calendar = shape_in(*index).and_then(Shape::calendar).or(limit.shape.calendar());
            let end_ms = calendar.and_then(|calendar| {
                let known_ms = self.calendars.first_known_ms(calendar, from_ms).ok()?;
                self.calendars.end_after(calendar, known_ms).ok()?
            });
            end_ms.is_some_and(|end_ms| end_ms <= until_ms)
        };
        let mut indexes = Vec::new();
        for index in (first..plans.len().minus(1)).rev().filter(has_roll).take(CARRY_PLANS_KEPT_MAX) {
            indexes.push(index);
            if !has_carry_over(index) {
                break;
            }
        }
        indexes
    }
}
