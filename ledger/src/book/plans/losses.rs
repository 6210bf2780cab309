//! Finds the losses of a new plan. If the plan removes a limit, or changes its scope, kind or unit, the held amounts
//! and the debts of that limit would be lost. The book computes this while it applies the publish, so that the result
//! is exact at that position in the log.
//!
//! The stored debt of a lineage is that of its last touch.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::book::Book;
use crate::book::accounts::lineage::change::moves_running_end;
use crate::book::plans::generations::{PlanVersion, has_matching_scope, limit_kind};
use crate::exact::{Exact, ExactSum};
use crate::ids::LimitId;
use crate::labels::{Labels, LineageId};
use crate::limits::CREDITED_READ_MAX;
use crate::loss::{LimitLoss, LossyChange};
use crate::plan::{Level, Limit, Plan};
use crate::record::{Lane, LineageKey};
use crate::rules::BOUNDED_WORK;
use crate::unit::Unit;

/// Losses so far, by limit.
type Losses = BTreeMap<LimitId, LimitLoss>;

impl Book {
    /// What publishing a plan now would destroy, by limit id. Only the enforced lane counts, because the shadow lane limits
    /// nobody. If many lineages are in debt, repayments since their last touch do not count.
    pub fn losses(&self, plan: &Plan) -> Vec<LimitLoss> {
        self.compute_losses(plan, self.derived.debts.are_many())
    }

    /// The limits that a plan gives another calendar, each with the end of its running epoch, ms. The calendar begins only then.
    pub fn late_periods(&self, plan: &Plan, at_ms: u64) -> Vec<(LimitId, u64)> {
        const ANY: &str = "any";
        let end_of = |new: &Limit| {
            let old = self.plan()?.plan.limit(&new.id).filter(|old| old.unit == new.unit)?;
            let (before, after) = (old.shape.calendar()?, new.shape.calendar()?);
            if before == after || moves_running_end(Some(before), after) {
                return None;
            }
            // The running epoch may belong to an even earlier calendar. Opening a lineage finds that epoch. The subject
            // does not matter, so the key has placeholder names.
            let key = LineageKey {
                limit: new.id.clone(),
                tenant: ANY.parse().ok().filter(|_| old.scope.level >= Level::Tenant),
                user: ANY.parse().ok().filter(|_| old.scope.level == Level::User),
                route: ANY.parse().ok().filter(|_| old.scope.route),
                model: None,
                region: None,
                lane: Lane::Enforced,
            };
            let labels = Labels::new(old.labels.iter().map(|name| (name.as_str(), ANY))).ok()?;
            let key = Arc::new(LineageId::new(&key, &labels));
            let lineage = self.open_lineage(&key, new.unit, at_ms.max(self.header.clock_ms)).ok()??;
            Some((new.id.clone(), lineage.epoch_end_ms?))
        };
        plan.limits.iter().filter_map(end_of).collect()
    }

    /// As [`Book::losses`], for a publish. Before rules version 6 it reads every lineage in debt.
    pub(crate) fn losses_of_publish(&self, plan: &Plan) -> Vec<LimitLoss> {
        let by_sums = self.header.rules_version >= BOUNDED_WORK && self.derived.debts.are_many();
        self.compute_losses(plan, by_sums)
    }

    /// `by_sums`: takes debts from the running sums.
    fn compute_losses(&self, plan: &Plan, by_sums: bool) -> Vec<LimitLoss> {
        let mut losses = self.changes_of_unit(plan);
        for (limit, change) in self.lossy_changes(plan) {
            losses.entry(limit.id.clone()).or_insert_with(|| new_loss(&limit.id, limit.unit, change));
        }
        if losses.is_empty() {
            return Vec::new();
        }
        self.add_lost_balances(plan, &mut losses, by_sums);
        // A change is reported if it loses holds, debt or credits, or if it is never allowed.
        let is_reported = |loss: &LimitLoss| {
            loss.reservations > 0 || loss.debt > 0 || loss.credits > 0 || !loss.change.is_forceable()
        };
        losses.into_values().filter(is_reported).collect()
    }

    /// The active limits that would lose their balances, because the plan removes or changes them.
    fn lossy_changes<'a>(&'a self, plan: &'a Plan) -> impl Iterator<Item = (&'a Limit, LossyChange)> {
        let active_limits = self.generations.plan().map(|known| known.published.plan.limits.as_slice());
        active_limits.unwrap_or_default().iter().filter_map(|limit| {
            let change = match plan.limit(&limit.id) {
                None => LossyChange::Removed,
                Some(next) if limit_kind(next) != limit_kind(limit) => LossyChange::KindChanged,
                Some(next) if (next.scope, &next.labels) != (limit.scope, &limit.labels) => {
                    LossyChange::Rescoped
                }
                Some(_) => return None,
            };
            Some((limit, change))
        })
    }

    /// Limits that would get another unit than before. One lineage cannot hold amounts of two units.
    fn changes_of_unit(&self, plan: &Plan) -> Losses {
        let mut losses = Losses::new();
        // The limits that no kept plan has.
        let mut new_limits = Vec::new();
        for limit in &plan.limits {
            let existing = |kept: &Arc<PlanVersion>| {
                let kept = &kept.published.plan;
                kept.limit(&limit.id).map(|existing| (existing.unit, kept.currency.clone()))
            };
            match self.generations.plans.iter().rev().find_map(existing) {
                Some((unit, _)) if unit != limit.unit => {
                    losses.insert(limit.id.clone(), new_unit_change_loss(limit, unit));
                }
                Some((Unit::Micros, currency)) if currency != plan.currency => {
                    let changed = new_loss(&limit.id, Unit::Micros, LossyChange::CurrencyChanged);
                    losses.insert(limit.id.clone(), changed);
                }
                Some(_) => {}
                None => new_limits.push(limit),
            }
        }
        if new_limits.is_empty() {
            return losses;
        }
        // A lineage may be kept longer than the plans that had its limit.
        for (_, existing) in self.derived.sums.limits() {
            let id = &existing.like.limit;
            let Ok(index) = new_limits.binary_search_by(|limit| limit.id.cmp(id)) else { continue };
            if new_limits[index].unit != existing.unit {
                losses
                    .entry(id.clone())
                    .or_insert_with(|| new_unit_change_loss(new_limits[index], existing.unit));
            }
        }
        losses
    }

    /// Adds what the lost lineages hold and owe.
    fn add_lost_balances(&self, plan: &Plan, losses: &mut Losses, by_sums: bool) {
        for (tag, limit_sums) in self.derived.sums.limits() {
            if let Some(loss) = find_loss_mut(&limit_sums.like, plan, losses) {
                loss.reservations.increase(limit_sums.reservations);
                loss.held.increase(limit_sums.held);
                loss.debt.increase(if by_sums { self.derived.debts.sum_for_limit(tag).debt } else { 0 });
                loss.credits.increase(self.sum_credits(tag));
            }
        }
        if by_sums {
            return;
        }
        for row in self.indebted_lineages() {
            if let Some(loss) = find_loss_mut(&row.key, plan, losses) {
                loss.debt.increase(self.debt_at(row, self.header.clock_ms));
            }
        }
    }

    /// The unused lasting credits of the lineages with this tag. Only some are read, so that the work is bounded.
    fn sum_credits(&self, tag: u32) -> u128 {
        let row_indexes =
            self.derived.credited.range((tag, 0)..=(tag, u32::MAX)).map(|(_, row_index)| *row_index);
        row_indexes
            .filter(|row_index| self.lineages.get(*row_index).unused_credits() > 0)
            .take(CREDITED_READ_MAX)
            .filter_map(|row_index| self.project_row(row_index, self.header.clock_ms).ok())
            .map(|(lineage, _)| lineage.unused_credits())
            .exact_sum()
    }
}

/// The loss that a lineage belongs to.
fn find_loss_mut<'a>(key: &LineageId, plan: &Plan, losses: &'a mut Losses) -> Option<&'a mut LimitLoss> {
    if key.lane != Lane::Enforced {
        return None;
    }
    let loss = losses.get_mut(&key.limit)?;
    // If only the limit's scope changes, some lineages may still fit it.
    let stays = loss.change == LossyChange::Rescoped
        && plan.limit(&key.limit).is_some_and(|limit| has_matching_scope(limit, key));
    (!stays).then_some(loss)
}

fn new_loss(limit: &LimitId, unit: Unit, change: LossyChange) -> LimitLoss {
    LimitLoss { limit: limit.clone(), unit, change, reservations: 0, held: 0, debt: 0, credits: 0 }
}

fn new_unit_change_loss(limit: &Limit, unit: Unit) -> LimitLoss {
    new_loss(&limit.id, unit, LossyChange::UnitChanged { to: limit.unit })
}
