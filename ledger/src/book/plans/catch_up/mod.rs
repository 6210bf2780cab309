//! Removes old plans and old versions of tenant records and overrides, in small steps. This is used since rules version
//! 6 (`BOUNDED_WORK`).
//!
//! When a lineage is touched, it needs every plan and record since its last touch. So while too many of these are kept,
//! each log entry touches some of the lineages that are furthest behind. Then it drops what no lineage needs any more.
//! `kept_plans.rs` finds the formative plans, which stay for new lineages.

mod kept_plans;

use crate::answer::Refusal;
use crate::book::plans::generations::Generations;
use crate::book::{Book, Version, hash_plan};
use crate::exact::Exact;
use crate::limits::{
    CATCH_UPS_PER_ENTRY_MAX, PLANS_DROPPED_PER_ENTRY_MAX, PLANS_KEPT_MAX, PLANS_WAITING_MAX,
    TENANT_VERSIONS_DROPPED_PER_ENTRY_MAX, TENANT_VERSIONS_KEPT_MAX, TENANT_VERSIONS_WAITING_MAX,
};
use crate::rules::BOUNDED_WORK;

impl Book {
    /// Does one log entry's share of this work.
    pub(crate) fn forget_generations(&mut self) {
        if !self.has_old_generations() {
            return;
        }
        // `derived.seen` is a timer queue whose "times" are generations. So this is the latest generation that every
        // lineage has applied.
        let seen = self.derived.seen.next_ms().unwrap_or(self.header.generation);
        self.forget_plans(seen);
        self.forget_versions(seen);
        if self.has_old_generations() {
            self.catch_up();
        }
    }

    /// Whether there is a plan or a version of a tenant's record to drop, now or once all lineages have caught up.
    pub(crate) fn has_old_generations(&self) -> bool {
        self.header.rules_version >= BOUNDED_WORK
            && (self.generations.count_superseded() > TENANT_VERSIONS_KEPT_MAX
                || self.old_plans().next().is_some())
    }

    /// Indexes of plans that are neither in use, nor formative, nor among the newest.
    fn old_plans(&self) -> impl Iterator<Item = usize> {
        let older = self.generations.plans.len().saturating_sub(PLANS_KEPT_MAX);
        (0..older).filter(|index| !self.is_plan_in_use(*index) && !self.is_plan_formative(*index))
    }

    /// Drops the old plans that a lineage no longer needs once it has seen generation `seen`.
    fn forget_plans(&mut self, seen: u64) {
        let plans = &self.generations.plans;
        let is_obsolete = |index: &usize| plans[index.plus(1)].published.generation <= seen;
        let obsolete: Vec<usize> =
            self.old_plans().filter(is_obsolete).take(PLANS_DROPPED_PER_ENTRY_MAX).collect();
        for index in obsolete.iter().rev() {
            let plan = self.generations.plans.remove(*index);
            self.small_sum = self.small_sum.wrapping_sub(hash_plan(&plan.published));
        }
        // Only the newest plans are kept without gaps. Calendars can be pruned only if every lineage has reached these
        // plans, because an older lineage may need the calendar of a dropped plan.
        let first_recent = self.generations.plans.len().saturating_sub(PLANS_KEPT_MAX);
        let have_all_reached_recent =
            self.generations.plans.get(first_recent).is_some_and(|plan| plan.published.generation <= seen);
        if !obsolete.is_empty() && have_all_reached_recent {
            self.prune_calendars_of_plans();
        }
        if !obsolete.is_empty() {
            self.find_formative_plans();
        }
    }

    /// Like `forget_plans`, for versions of tenant records and amounts. Drops them only while there are too many.
    fn forget_versions(&mut self, seen: u64) {
        let mut work = 0;
        while self.generations.count_superseded() > TENANT_VERSIONS_KEPT_MAX
            && work < TENANT_VERSIONS_DROPPED_PER_ENTRY_MAX
        {
            let most = TENANT_VERSIONS_DROPPED_PER_ENTRY_MAX.minus(work);
            let Generations { tenants, amounts, .. } = &mut self.generations;
            // Drops from the tenant records or from the overrides, whichever has the oldest replaced version.
            let oldest_amount = amounts.versions.superseded.keys().next().unwrap_or(&u64::MAX);
            let (weight, hash) =
                if tenants.superseded.keys().next().is_some_and(|oldest| oldest < oldest_amount) {
                    sum_weights_and_hashes(&tenants.drop_superseded(seen, most))
                } else {
                    sum_weights_and_hashes(&amounts.drop_superseded(seen, most))
                };
            if weight == 0 {
                return;
            }
            work.increase(weight);
            self.small_sum = self.small_sum.wrapping_sub(hash);
        }
    }

    /// Touches the lineages that are furthest behind.
    fn catch_up(&mut self) {
        let previous_generation = self.header.generation.saturating_sub(1);
        let mut due = self
            .derived
            .seen
            .take_due(previous_generation, CATCH_UPS_PER_ENTRY_MAX, |row_index| row_index)
            .into_iter();
        let mut replayed_count = 0;
        while replayed_count < self.timer_work_limits().generations
            && let Some(row_index) = due.next()
        {
            let row = self.lineages.get(row_index);
            let seen = row.seen_generation;
            replayed_count.increase(self.generations.count_after(&row.key, seen));
            match self.touch(row_index) {
                Ok(()) => self.finish_touched(),
                // Epoch bounds are missing. The lineage waits until the leader sends them.
                Err(_) => self.derived.seen.schedule(seen, row_index, row_index, |row_index| row_index),
            }
        }
        // The lineages that this entry did not reach return to the queue.
        for row_index in due {
            let seen = self.lineages.get(row_index).seen_generation;
            self.derived.seen.schedule(seen, row_index, row_index, |row_index| row_index);
        }
    }

    /// Refuses a plan while too many old ones wait for lineages that have to catch up.
    pub(crate) fn check_old_plans(&self) -> Result<(), Refusal> {
        if self.header.rules_version >= BOUNDED_WORK && self.old_plans().count() >= PLANS_WAITING_MAX {
            return Err(Refusal::Overloaded { ceiling: "old_plans" });
        }
        Ok(())
    }

    /// Like `check_old_plans`, for a tenant's record or an amount.
    pub(crate) fn check_old_versions(&self) -> Result<(), Refusal> {
        let waiting = self.generations.count_superseded();
        if self.header.rules_version >= BOUNDED_WORK && waiting >= TENANT_VERSIONS_WAITING_MAX {
            return Err(Refusal::Overloaded { ceiling: "old_tenant_records" });
        }
        Ok(())
    }
}

/// The sum of the weights (the work of dropping each version), and the sum of the hashes.
fn sum_weights_and_hashes(versions: &[impl Version]) -> (usize, u128) {
    versions.iter().fold((0, 0), |(weight, hash), version| {
        (weight.plus(version.weight()), hash.wrapping_add(version.hash()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::book::tests::crowd::{Crowd, is_full, plan_with, record_with};
    use crate::command::Command;

    /// Lineages that nobody uses catch up in parts, also if the book is restored meanwhile.
    #[test]
    fn old_plans_go_once_all_lineages_have_caught_up() {
        let users = CATCH_UPS_PER_ENTRY_MAX as u64;
        let mut crowd = Crowd::new(users);
        let mut twin = Crowd::new(users);
        for plan in 1..PLANS_KEPT_MAX as u64 {
            let publish = plan_with(1_000 + plan);
            crowd.done(std::slice::from_ref(&publish));
            twin.done(&[publish]);
        }
        assert!(crowd.book.plans().count() == PLANS_KEPT_MAX && !crowd.book.has_old_generations());
        for plan in 0..3 {
            let publish = plan_with(2_000 + plan);
            crowd.done(std::slice::from_ref(&publish));
            twin.done(&[publish]);
            twin.restart();
            assert_eq!(crowd.book.digest(), twin.book.digest());
        }
        assert_eq!(crowd.book.plans().count(), PLANS_KEPT_MAX + 3);
        // Two lineages for each user replay all plans. The entries of the last two plans have done a part of that.
        let ticks = crowd.settle_down();
        let needed =
            (2 * users as usize * PLANS_KEPT_MAX / crowd.book.timer_work_limits().generations) as u32;
        assert!((needed - 2..=needed + 1).contains(&ticks), "{ticks}");
        assert_eq!(crowd.book.plans().count(), PLANS_KEPT_MAX);
        for _ in 0..ticks {
            twin.done(&[Command::Tick]);
            twin.restart();
        }
        assert_eq!(crowd.book.digest(), twin.book.digest());
        crowd.check();
    }

    #[test]
    fn old_tenant_records_go_once_all_lineages_have_caught_up() {
        let mut crowd = Crowd::new(CATCH_UPS_PER_ENTRY_MAX as u64);
        let records = TENANT_VERSIONS_KEPT_MAX as u64 + 10;
        for first in (0..records).step_by(500) {
            let records: Vec<Command> =
                (first..first + 500).map(|record| record_with(record % 3, 1_000 + record)).collect();
            crowd.done(&records);
        }
        let (kept, last) = (crowd.book.generations.tenants.count, crowd.book.generation());
        assert!(kept > TENANT_VERSIONS_KEPT_MAX);
        let ticks = crowd.settle_down();
        // About 300 lineages replay 1 500 records each.
        let needed = (300 * 1_500 / crowd.book.timer_work_limits().generations) as u32;
        assert!((needed..=needed + 5).contains(&ticks), "{ticks}");
        let generations = &crowd.book.generations;
        assert!(
            generations.count_superseded() <= TENANT_VERSIONS_KEPT_MAX && generations.tenants.count < kept
        );
        assert!(
            crowd.book.tenants_after(None).count() == 3
                && crowd.book.tenants_after(None).any(|of| of.generation == last)
        );
        crowd.check();
    }

    /// Missing epoch bounds would also keep lineages from catching up. In this test, one entry publishes all the plans, and there
    /// are too many lineages for that entry.
    #[test]
    #[ignore = "slow"]
    fn plans_are_refused_while_too_many_wait() {
        let mut crowd = Crowd::new(300);
        let plans: Vec<Command> =
            (0..(PLANS_KEPT_MAX + PLANS_WAITING_MAX) as u64).map(|plan| plan_with(1_001 + plan)).collect();
        let answers = crowd.apply(&plans);
        let refused = answers.iter().filter(|answer| is_full(answer)).count();
        assert!(refused == 1 && is_full(answers.last().unwrap_or(&answers[0])), "{refused} are refused");
        crowd.settle_down();
        assert_eq!(crowd.book.plans().count(), PLANS_KEPT_MAX);
        crowd.done(&plans[plans.len() - 1..]);
    }
}
