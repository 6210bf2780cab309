//! The tally's table of all lineages that a world can have. Each lane has its own lineages.

use holdfast_ledger::plan::Level;
use holdfast_ledger::record::Lane;

use super::Balance;
use super::news::ThresholdEvents;
use crate::facts::Rule;
use crate::plans::Family;
use crate::subject::{Dimension, Named, Subject};

/// The index of a lineage.
pub type LineageIndex = usize;

/// A lineage: its subject, and its balance after its limit has come into force.
#[derive(Clone)]
pub struct Lineage {
    /// Its limit.
    pub limit: &'static str,
    pub(super) unit: holdfast_ledger::Unit,
    /// Its lane.
    pub lane: Lane,
    /// The dimensions that key its limit.
    pub scope: &'static [Dimension],
    /// The subject, with its values for the dimensions of `scope`.
    pub subject: &'static Subject,
    /// Its balance; `None`: no plan had its limit yet.
    pub balance: Option<Balance>,
    /// The balance as it would be without any booking. Only set if the scope has a label whose values the ledger can
    /// forget.
    pub(super) unused: Option<Balance>,
    /// Whether there was a booking since the last check.
    pub(super) touched: bool,
    pub(super) announced: ThresholdEvents,
}

impl Lineage {
    /// The level of its owner.
    pub fn level(&self) -> Level {
        self.subject.level()
    }

    /// Sets the rule from `at_ms` on. `rules` is (the rule with the subject's override, the limit's rule in the plan),
    /// or `None` if the plan does not have the limit.
    pub(super) fn set_rule(&mut self, rules: Option<(Rule, Rule)>, at_ms: u64) {
        let before = self.capacity_and_usage();
        for balance in self.balance.iter_mut().chain(&mut self.unused) {
            balance.change(rules.map(|(rule, _)| rule), at_ms);
        }
        // No usage is below `i128::MIN`, so only a higher capacity arms events here.
        self.arm_if_better((before.0, i128::MIN), false);
        if let (None, Some((rule, plan_rule))) = (&self.balance, rules) {
            self.balance = Some(Balance::open(&plan_rule, rule, at_ms));
            self.unused =
                self.balance.clone().filter(|_| self.scope.iter().any(|dimension| dimension.has_values()));
        }
    }

    /// The capacity and the usage of the current period.
    pub(super) fn capacity_and_usage(&self) -> (i128, i128) {
        self.balance.as_ref().map_or((0, 0), |balance| (balance.epoch_capacity(), balance.used))
    }

    /// Compares the balance with an earlier result of `capacity_and_usage`. More capacity, or less usage after a
    /// reversal, arms the events for thresholds and refusals. Less usage for another reason arms only the event for
    /// refusals.
    pub(super) fn arm_if_better(&mut self, (capacity_before, used_before): (i128, i128), is_reversal: bool) {
        let Some(balance) = &self.balance else { return };
        let has_used_less = balance.used < used_before && balance.epoch_capacity() > 0;
        if balance.epoch_capacity() > capacity_before || (has_used_less && is_reversal) {
            self.announced.arm(balance, self.unit);
        } else if has_used_less {
            self.announced.arm_refusal();
        }
    }

    /// Forgets all bookings, since one of its values has ended.
    pub(super) fn begin_anew(&mut self) {
        self.balance = self.unused.clone();
        self.announced = ThresholdEvents::default();
    }

    /// Whether it has the request's values of its scope, and lacks those that the request lacks.
    fn counts(&self, request: &Subject) -> bool {
        self.scope.iter().all(|dimension| self.subject.get(*dimension) == request.get(*dimension))
    }
}

/// All lineages of a world.
#[derive(Clone)]
pub struct Lineages {
    rows: Vec<Lineage>,
}

impl Lineages {
    /// The lineages of a family's limits, none of them active.
    pub fn new(family: &'static Family) -> Self {
        let mut rows = Vec::new();
        let lanes = if family.has_shadow { &[Lane::Enforced, Lane::Shadow][..] } else { &[Lane::Enforced] };
        for (limit, subjects) in family.limits.iter().zip(&family.subjects) {
            for lane in lanes {
                rows.extend(subjects.iter().map(|subject| Lineage {
                    limit: limit.id,
                    unit: limit.unit,
                    lane: *lane,
                    scope: limit.scope,
                    subject,
                    balance: None,
                    unused: None,
                    touched: false,
                    announced: ThresholdEvents::default(),
                }));
            }
        }
        Lineages { rows }
    }

    /// All lineages with their indexes.
    pub fn iter(&self) -> impl Iterator<Item = (LineageIndex, &Lineage)> {
        self.rows.iter().enumerate()
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (LineageIndex, &mut Lineage)> {
        self.rows.iter_mut().enumerate()
    }

    /// The balance at an index, for a booking.
    pub fn balance(&mut self, index: LineageIndex) -> Option<&mut Balance> {
        let row = self.rows.get_mut(index)?;
        row.touched = true;
        row.balance.as_mut()
    }

    /// Takes back usage of the epoch with this start. If that changes nothing, the ledger need not have the lineage.
    pub(super) fn reverse(
        &mut self,
        index: LineageIndex,
        epoch_start_ms: u64,
        amount: u64,
        booked_ms: u64,
        now_ms: u64,
    ) {
        let row = &mut self.rows[index];
        let before = row.capacity_and_usage();
        let Some(balance) = &mut row.balance else { return };
        row.touched |= balance.reverse(epoch_start_ms, amount, booked_ms, now_ms);
        row.arm_if_better(before, true);
    }

    /// The lineage at an index.
    pub fn at(&self, index: LineageIndex) -> &Lineage {
        &self.rows[index]
    }

    pub(super) fn at_mut(&mut self, index: LineageIndex) -> &mut Lineage {
        &mut self.rows[index]
    }

    /// The index of a lineage that the ledger names.
    pub fn find<'a>(&self, named: impl Into<Named<'a>>) -> Option<LineageIndex> {
        let Named { limit, lane, subject } = named.into();
        let subject = subject?;
        self.rows.iter().position(|row| row.limit == limit && row.lane == lane && *row.subject == subject)
    }

    /// Advances the time of all lineages.
    pub fn advance(&mut self, until_ms: u64) {
        for balance in self.rows.iter_mut().flat_map(|row| row.balance.iter_mut().chain(&mut row.unused)) {
            balance.advance(until_ms);
        }
    }

    /// The lineages of a lane that count a request, if their limits match it.
    pub fn of_request(
        &self,
        lane: Lane,
        request: &Subject,
    ) -> impl Iterator<Item = (LineageIndex, &Lineage)> {
        self.iter().filter(move |(_, row)| {
            row.lane == lane
                && row.counts(request)
                && row.balance.as_ref().is_some_and(|balance| balance.rule.is_some())
        })
    }
}
