//! Reports what is still open after a plan was rolled back. The rolled-back generations admit no more requests, but
//! their reservations and debts remain. They have *drained* when none of these is left.
//!
//! The stored debt of a lineage is that of its last touch.

use crate::answer::State;
use crate::book::{Book, BookReservation};
use crate::exact::Exact;
use crate::query::Drain;
use crate::record::{Lane, Lineage};
use crate::unit::Unit;

impl Drain {
    fn covers(&self, generation: u64) -> bool {
        (self.rolled_back.first..self.generation).contains(&generation)
    }

    /// Counts a reservation in the state that it will have after its due timer has run.
    fn count_after_timer(&mut self, row: &BookReservation) {
        match row.state {
            State::Reserved => {
                self.reserved.decrease(1);
                for (unit, amount) in row.reserved.iter() {
                    self.held[unit as usize].decrease(u128::from(amount));
                }
            }
            State::Started => {
                self.started.decrease(1);
                self.usage_unknown.increase(1);
            }
            _ => {}
        }
    }
}

impl Book {
    /// Every kept roll-back, oldest first, with the open reservations and debts of its rolled-back generations, at max(book time,
    /// `at_ms`). Due timers count only if the next entry would run them. If many lineages are in debt, repayments since their
    /// last touch do not count.
    pub fn drains(&self, at_ms: u64) -> Vec<Drain> {
        let now_ms = at_ms.max(self.header.clock_ms);
        let mut drains: Vec<Drain> = self.plans().filter_map(new_drain).collect();
        for drain in &mut drains {
            for sums in self.derived.sums.generations(drain.rolled_back.first..drain.generation) {
                drain.reserved.increase(sums.reserved);
                drain.started.increase(sums.started);
                drain.usage_unknown.increase(sums.unknown);
                for (held, more) in drain.held.iter_mut().zip(sums.held) {
                    held.increase(more);
                }
            }
        }
        if drains.is_empty() {
            return drains;
        }
        for (_, row_index) in
            self.derived.reservation_timers.due_by(now_ms).take(self.timer_work_limits().timers)
        {
            let row = self.reservations.get(row_index);
            for drain in drains.iter_mut().filter(|drain| drain.covers(row.generation)) {
                drain.count_after_timer(&row);
            }
        }
        self.add_debts(&mut drains, now_ms);
        drains
    }

    fn add_debts(&self, drains: &mut [Drain], now_ms: u64) {
        if self.derived.debts.are_many() {
            for drain in drains.iter_mut() {
                self.add_sums_of_debts(drain);
            }
            return;
        }
        for row in self.indebted_lineages().filter(|row| row.key.lane == Lane::Enforced) {
            for drain in drains.iter_mut().filter(|drain| drain.covers(row.debt_generation)) {
                let debt = self.debt_at(row, now_ms);
                if debt > 0 {
                    let limit_debt = drain.debts.entry(row.key.limit.clone()).or_default();
                    limit_debt.lineages.increase(1);
                    limit_debt.debt.increase(debt);
                }
            }
        }
    }

    fn add_sums_of_debts(&self, drain: &mut Drain) {
        let generations = drain.rolled_back.first..drain.generation;
        for (tag, sum) in self.derived.debts.sums_for_generations(generations) {
            let limit = self.derived.sums.limit(tag).map(|known| &known.like);
            if let Some(key) = limit.filter(|key| key.lane == Lane::Enforced) {
                let known = drain.debts.entry(key.limit.clone()).or_default();
                known.lineages.increase(sum.lineages);
                known.debt.increase(sum.debt);
            }
        }
    }

    /// A lineage's debt at `now_ms`, less what was repaid since the lineage was last touched. If bounds of epochs are missing:
    /// the stored debt.
    pub(crate) fn debt_at(&self, row: &Lineage, now_ms: u64) -> u128 {
        let projected = self.project(&row.key, row.unit, now_ms);
        projected.ok().flatten().map_or(row.debt, |(lineage, _)| lineage.debt)
    }
}

fn new_drain(plan: &crate::query::PublishedPlan) -> Option<Drain> {
    Some(Drain {
        generation: plan.generation,
        rolled_back: plan.roll_back?,
        at_ms: plan.published_at_ms,
        actor: plan.actor.clone(),
        reserved: 0,
        started: 0,
        usage_unknown: 0,
        held: [0; Unit::ALL.len()],
        debts: Default::default(),
    })
}
