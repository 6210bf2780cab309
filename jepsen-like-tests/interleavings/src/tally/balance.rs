//! The tally's balance and debt of one lineage. Unlike the ledger, the tally has no accounts, but only a few numbers.
//! Every log entry updates them in order of time.

use holdfast_ledger::ids::AdjustmentId;

use super::credits::Credits;
use crate::facts::{Every, Rule};

/// The kind of a limit, in the order in which refusals name limits. It does not change with the limit's rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Shape {
    Bucket,
    Slots,
    Total,
}

/// An operator's boost of a limit.
#[derive(Clone, Copy, Debug)]
pub(super) struct Boost {
    pub(super) id: AdjustmentId,
    pub(super) amount: u64,
    pub(super) until_ms: u64,
}

/// A change that was caused by time alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TimedChange {
    /// A debt ended with its epoch.
    Forgiven(i128),
    BoostEnded(AdjustmentId),
    /// An epoch began or ended in debt.
    EpochInDebt,
}

/// What a bucket lacked beyond its lowered burst. A raise does not fill that part.
#[derive(Clone, Copy, Debug, Default)]
struct Shortfall {
    amount: u128,
    /// How long the earlier rates would have needed for it.
    refill_ms: u128,
    /// How long the bucket has been full since then.
    full_ms: u128,
}

impl Shortfall {
    fn find_rest(self) -> Shortfall {
        if self.full_ms >= self.refill_ms {
            return Shortfall::default();
        }
        let refill_ms = self.refill_ms - self.full_ms;
        Shortfall { amount: (self.amount * refill_ms).div_ceil(self.refill_ms), refill_ms, full_ms: 0 }
    }
}

/// One lineage.
#[derive(Clone, Debug)]
pub struct Balance {
    /// `None`: the limit is not in the plan at the moment.
    pub rule: Option<Rule>,
    pub(super) shape: Shape,
    /// The lineage's debt.
    pub debt: i128,
    /// The amount that reservations of the current epoch hold.
    pub held: i128,
    /// The current epoch's amount in emergency shards that are not closed.
    pub(super) lent: i128,
    /// A bucket's level.
    pub(super) level: i128,
    /// The accrued fraction of a bucket's next unit, in parts of `per_ms`.
    parts: u64,
    shortfall: Shortfall,
    /// Held, lent and spent in the current epoch.
    pub(super) used: i128,
    /// New debt minus repaid debt in the current epoch.
    pub(super) epoch_debt: i128,
    /// The unused amount that was carried over from the previous epoch.
    carried_in: i128,
    /// Operators' grants minus takes in the current epoch.
    pub(super) net: i128,
    pub(super) credits: Option<Credits>,
    /// The active boosts.
    pub(super) boosts: Vec<Boost>,
    /// Repaid debt of earlier epochs in the current epoch.
    pub(super) earlier_repaid: i128,
    /// The number of the current stretch: the time between two changes of rule or epoch. A hold belongs to the stretch in which
    /// it was made.
    pub(super) stretch: u32,
    /// The first stretch of the current epoch.
    pub(super) epoch_first: u32,
    pub(super) epoch_start_ms: u64,
    pub(super) epoch_end_ms: Option<u64>,
    /// The time up to which this balance was advanced.
    at_ms: u64,
    /// Changes by time since the last check.
    pub(super) passed: Vec<TimedChange>,
}

impl Balance {
    /// Creates the balance when its limit comes into force. `limit` is the rule in the plan, and `rule` is that rule
    /// with the subject's override.
    pub fn open(limit: &Rule, rule: Rule, at_ms: u64) -> Self {
        let mut balance = Balance {
            rule: None,
            shape: shape_of(limit, Shape::Total),
            debt: 0,
            held: 0,
            lent: 0,
            level: 0,
            parts: 0,
            shortfall: Shortfall::default(),
            used: 0,
            epoch_debt: 0,
            carried_in: 0,
            net: 0,
            credits: None,
            boosts: Vec::new(),
            earlier_repaid: 0,
            stretch: 0,
            epoch_first: 0,
            epoch_start_ms: 0,
            epoch_end_ms: None,
            at_ms,
            passed: Vec::new(),
        };
        balance.start(rule, at_ms);
        balance
    }

    /// The amount that can be reserved now.
    pub fn available(&self) -> i128 {
        match self.boosted_rule() {
            Some(Rule::Bucket { .. }) => self.level,
            Some(Rule::Period { limit, .. } | Rule::Slots { limit }) => {
                (self.allowance(limit) - self.used + self.epoch_debt).max(0)
            }
            Some(Rule::Unlimited { .. }) | None => 0,
        }
    }

    /// The rule, with the active boosts added.
    pub(super) fn boosted_rule(&self) -> Option<Rule> {
        if self.boosts.is_empty() {
            return self.rule;
        }
        let more: u64 = self.boosts.iter().map(|boost| boost.amount).sum();
        Some(match self.rule? {
            Rule::Bucket { amount, per_ms, burst } => {
                Rule::Bucket { amount: amount + more, per_ms, burst: burst + more }
            }
            Rule::Period { limit, every, carry_over, carry_debt } => {
                Rule::Period { limit: limit + more, every, carry_over, carry_debt }
            }
            Rule::Slots { limit } => Rule::Slots { limit: limit + more },
            unlimited @ Rule::Unlimited { .. } => unlimited,
        })
    }

    /// The allowance of the current epoch, without lasting credits.
    pub(super) fn plain_allowance(&self, limit: u64) -> i128 {
        i128::from(limit) + self.carried_in + self.net
    }

    /// Whether the lineage never refuses requests.
    pub fn is_unlimited(&self) -> bool {
        matches!(self.rule, Some(Rule::Unlimited { .. }))
    }

    /// The current stretch.
    pub fn stretch(&self) -> u32 {
        self.stretch
    }

    /// Advances the time: epochs end, buckets refill, boosts end. Epochs come first if several happen at one instant.
    pub fn advance(&mut self, until_ms: u64) {
        while let Some(end_ms) = self.next_boost_end_ms().filter(|end_ms| *end_ms <= until_ms) {
            self.pass_time(end_ms);
            self.end_phase(end_ms);
            let before = self.before_boosts_end();
            self.end_boosts(end_ms);
            self.remove_boost_capacity(before);
        }
        self.pass_time(until_ms);
    }

    pub(super) fn next_boost_end_ms(&self) -> Option<u64> {
        self.boosts.iter().map(|boost| boost.until_ms).min()
    }

    fn end_boosts(&mut self, at_ms: u64) {
        let ended = self.boosts.extract_if(.., |boost| boost.until_ms <= at_ms);
        self.passed.extend(ended.map(|boost| TimedChange::BoostEnded(boost.id)));
    }

    /// The sum of the active boosts, and the available amount without lasting credits.
    pub(super) fn before_boosts_end(&self) -> (i128, i128) {
        let available = match self.boosted_rule() {
            Some(Rule::Period { limit, .. }) => {
                (self.plain_allowance(limit) - self.used + self.epoch_debt + self.used_credits()).max(0)
            }
            _ => self.available(),
        };
        (self.boosts.iter().map(|boost| i128::from(boost.amount)).sum(), available)
    }

    /// Call this after boosts have ended, with the earlier result of `before_boosts_end`. A bucket's level is cut to
    /// its new burst. A total keeps the used part of the boosts as a grant.
    pub(super) fn remove_boost_capacity(&mut self, (boosted, available): (i128, i128)) {
        if let Some(Rule::Period { .. }) = self.rule {
            self.net += (boosted - self.before_boosts_end().0 - available).max(0);
        }
        if let Some(Rule::Bucket { burst, .. }) = self.boosted_rule() {
            self.fill(0, burst);
        }
        if let Some(Rule::Bucket { amount, per_ms, burst }) = self.rule {
            let missing_before = i128::from(burst) + boosted - available + self.debt;
            self.update_shortfall(missing_before, u128::from(amount) + boosted.unsigned_abs(), per_ms);
        }
    }

    /// What a bucket lacks to be full.
    fn count_missing(&self) -> Option<i128> {
        let Rule::Bucket { burst, .. } = self.boosted_rule()? else { return None };
        Some(i128::from(burst) - self.level + self.debt)
    }

    /// Moves to the shortfall what a new burst hides, or from it what the burst shows again. The rate is the earlier one.
    fn update_shortfall(&mut self, missing_before: i128, amount: u128, per_ms: u64) {
        let rest = std::mem::take(&mut self.shortfall).find_rest();
        let Some(missing) = self.count_missing() else { return };
        let moved = missing.abs_diff(missing_before);
        if missing < missing_before {
            let more_ms = if amount == 0 { u128::MAX } else { (moved * u128::from(per_ms)).div_ceil(amount) };
            let refill_ms = rest.refill_ms.saturating_add(more_ms).min(u64::MAX.into());
            self.shortfall = Shortfall { amount: rest.amount + moved, refill_ms, full_ms: 0 };
        } else if moved < rest.amount {
            let left = rest.amount - moved;
            self.shortfall = Shortfall {
                amount: left,
                refill_ms: (rest.refill_ms * left).div_ceil(rest.amount),
                full_ms: 0,
            };
        }
    }

    fn fill(&mut self, more: i128, burst: u64) {
        self.level = (self.level + more).min(i128::from(burst));
        if self.level >= i128::from(burst) {
            self.parts = 0;
        }
    }

    fn pass_time(&mut self, until_ms: u64) {
        while let (Some(end_ms), Some(rule)) = (self.epoch_end_ms, self.boosted_rule())
            && end_ms <= until_ms
        {
            let idle = self.end_epoch(end_ms, rule);
            if idle {
                self.skip(until_ms, rule);
            }
            self.skip_in_debt(until_ms, rule);
        }
        if let Some(Rule::Bucket { amount, per_ms, .. }) = self.boosted_rule() {
            let elapsed_ms = u128::from(until_ms.saturating_sub(self.at_ms));
            let missing_parts = self.count_missing().unwrap_or(0).unsigned_abs() * u128::from(per_ms);
            let filling_ms = match missing_parts.saturating_sub(self.parts.into()) {
                0 => 0,
                _ if amount == 0 => u128::MAX,
                lacking => lacking.div_ceil(amount.into()),
            };
            self.shortfall.full_ms += elapsed_ms.saturating_sub(filling_ms);
            let parts = elapsed_ms * u128::from(amount) + u128::from(self.parts);
            self.parts = (parts % u128::from(per_ms)) as u64;
            self.credit((parts / u128::from(per_ms)) as i128);
        }
        self.at_ms = self.at_ms.max(until_ms);
    }

    /// Ends the epoch. True: the next one begins like this one, so further epochs change nothing.
    fn end_epoch(&mut self, end_ms: u64, rule: Rule) -> bool {
        let (every, carry_over, carry_debt) = match rule {
            Rule::Period { every, carry_over, carry_debt, .. } => (every, i128::from(carry_over), carry_debt),
            Rule::Unlimited { every: Some(every) } => (every, 0, true),
            _ => return false,
        };
        let figures = |balance: &Self| {
            (
                balance.debt,
                balance.carried_in,
                balance.net,
                balance.used,
                balance.epoch_debt,
                balance.earlier_repaid,
                balance.boosts.len(),
                balance.credits.clone(),
            )
        };
        let before = figures(self);

        // Carry the debt over, or forgive it.
        if self.debt > 0 {
            self.passed.push(if carry_debt {
                TimedChange::EpochInDebt
            } else {
                TimedChange::Forgiven(self.debt)
            });
        }
        if !carry_debt {
            self.debt = 0;
        }

        // Begin the next epoch. Its allowance first repays debt.
        let carried = (self.available() - self.lasting()).clamp(0, carry_over);
        self.pass_credits_on(end_ms);
        self.begin_epoch(carried, every.end_after(end_ms));
        self.epoch_start_ms = end_ms;
        // A boost that ends at the start of the epoch does not count for it.
        self.end_boosts(end_ms);
        if let Some(Rule::Period { limit, .. }) = self.boosted_rule() {
            self.credit(i128::from(limit));
        }
        before == figures(self)
    }

    /// Skips epochs that change nothing.
    fn skip(&mut self, until_ms: u64, rule: Rule) {
        if let Rule::Period { every, .. } | Rule::Unlimited { every: Some(every) } = rule
            && self.epoch_end_ms.is_some_and(|end_ms| end_ms <= until_ms)
        {
            self.epoch_start_ms = every.start_of(until_ms);
            self.epoch_end_ms = every.end_after(until_ms);
            self.stretch += 1;
            self.epoch_first = self.stretch;
        }
    }

    /// Skips epochs whose whole amount only repays debt, because a huge debt takes millions of them. At least two
    /// epochs' worth of debt is left for the normal steps.
    fn skip_in_debt(&mut self, until_ms: u64, rule: Rule) {
        let Rule::Period { limit: limit @ 1.., every, carry_debt: true, .. } = rule else { return };
        let Some(end_ms) = self.epoch_end_ms.filter(|end_ms| *end_ms < until_ms) else { return };
        let Some((stride, length_ms)) = every.find_stride() else { return };
        let repaying = u64::try_from(self.debt / i128::from(limit) - 2).unwrap_or(0);
        let strides = (repaying / stride).min((until_ms - end_ms) / length_ms);
        self.debt -= i128::from(strides * stride) * i128::from(limit);
        self.epoch_end_ms = Some(end_ms + strides * length_ms);
    }

    fn begin_epoch(&mut self, carried: i128, end_ms: Option<u64>) {
        self.stretch += 1;
        self.epoch_first = self.stretch;
        self.used = 0;
        self.epoch_debt = 0;
        self.earlier_repaid = 0;
        self.held = 0;
        self.lent = 0;
        self.carried_in = carried;
        self.net = 0;
        self.epoch_end_ms = end_ms;
    }

    fn start(&mut self, rule: Rule, at_ms: u64) {
        let every = every_of(&rule);
        self.rule = Some(rule);
        self.level = 0;
        self.parts = 0;
        self.shortfall = Shortfall::default();
        self.begin_epoch(0, every.and_then(|every| every.end_after(at_ms)));
        self.epoch_start_ms = every.map_or(0, |every| every.start_of(at_ms));
        self.grant();
        if self.credits.is_some() {
            self.repay(self.available());
        }
    }

    fn grant(&mut self) {
        let amount = match self.boosted_rule() {
            Some(Rule::Bucket { burst, .. }) => i128::from(burst),
            Some(Rule::Period { limit, .. } | Rule::Slots { limit }) => i128::from(limit),
            Some(Rule::Unlimited { .. }) => self.debt,
            None => 0,
        };
        self.credit(amount);
    }

    /// Changes the rule from now on; `None`: the limit is removed.
    pub fn change(&mut self, rule: Option<Rule>, at_ms: u64) {
        self.advance(at_ms);
        if rule == self.rule {
            return;
        }
        self.end_phase(at_ms);
        let Some(rule) = rule else {
            self.rule = None;
            self.level = 0;
            self.parts = 0;
            return;
        };
        let shape = shape_of(&rule, self.shape);
        let continues = self.continues_under(&rule, shape, at_ms);
        self.shape = shape;
        if !continues {
            self.pass_credits_on(at_ms);
            self.start(rule, at_ms);
            return;
        }
        // A change from or to an anchor moves the end of the current epoch.
        let everies = [self.rule.as_ref(), Some(&rule)].map(|rule| rule.and_then(every_of));
        if everies.iter().any(|every| matches!(every, Some(Every::Month(_)))) {
            self.epoch_end_ms = everies[1].and_then(|every| every.end_after(at_ms)).or(self.epoch_end_ms);
        }
        self.continue_with(rule);
    }

    /// Whether the balance continues under a new rule: the kind of limit is the same, and its epoch has not ended.
    fn continues_under(&self, rule: &Rule, shape: Shape, at_ms: u64) -> bool {
        shape == self.shape
            && match shape {
                Shape::Bucket => self.rule.is_some(),
                _ => match self.epoch_end_ms {
                    Some(end_ms) => at_ms < end_ms,
                    // A lifetime epoch ends if the limit gets a period.
                    None => every_of(rule).is_none_or(|every| every == Every::Lifetime),
                },
            }
    }

    /// Switches to a new rule of the same kind, and keeps the usage of the current epoch.
    fn continue_with(&mut self, rule: Rule) {
        let available_before = self.available();
        let was_unlimited = self.is_unlimited();
        let bucket_before = self.rule.zip(self.count_missing());
        let was_full = matches!(self.boosted_rule(), Some(Rule::Bucket { burst, .. }) if available_before >= i128::from(burst));
        // Convert the fraction of a bucket's next unit to the new interval.
        let accrued = match (self.rule, rule) {
            (Some(Rule::Bucket { per_ms: old_per_ms, .. }), Rule::Bucket { per_ms, .. }) => {
                (u128::from(self.parts) * u128::from(per_ms) / u128::from(old_per_ms)) as u64
            }
            _ => 0,
        };
        self.rule = Some(rule);
        self.stretch += 1;
        self.parts = accrued;
        match self.boosted_rule() {
            Some(Rule::Bucket { burst, .. }) => {
                self.level = available_before;
                self.fill(0, burst);
                if was_unlimited {
                    self.grant();
                } else if was_full {
                    let shortfall = self.shortfall.find_rest().amount.cast_signed();
                    self.credit((i128::from(burst) - self.level - shortfall).max(0));
                }
            }
            Some(Rule::Unlimited { .. }) => {
                self.level = 0;
                self.grant();
            }
            _ => self.repay((self.available() - available_before).max(0)),
        }
        if let Some((Rule::Bucket { amount, per_ms, .. }, missing_before)) = bucket_before {
            self.update_shortfall(missing_before, amount.into(), per_ms);
        }
    }

    /// Uses new capacity to repay debt. In a bucket, the rest raises the level.
    pub(super) fn credit(&mut self, amount: i128) {
        let left = amount - amount.min(self.debt);
        self.repay(amount);
        if let Some(Rule::Bucket { burst, .. }) = self.boosted_rule() {
            self.fill(left, burst);
        }
    }

    /// Repays debt with capacity of the current stretch.
    pub(super) fn repay(&mut self, amount: i128) {
        let repaid = amount.min(self.debt);
        self.earlier_repaid += repaid.min(self.earlier_debt());
        self.epoch_debt -= repaid;
        self.debt -= repaid;
    }

    /// The part of the debt that comes from earlier epochs.
    fn earlier_debt(&self) -> i128 {
        (self.debt - self.epoch_debt - self.earlier_repaid).max(0)
    }
}

fn every_of(rule: &Rule) -> Option<Every> {
    match *rule {
        Rule::Period { every, .. } => Some(every),
        Rule::Unlimited { every } => every,
        Rule::Bucket { .. } | Rule::Slots { .. } => None,
    }
}

fn shape_of(rule: &Rule, kept: Shape) -> Shape {
    match rule {
        Rule::Bucket { .. } => Shape::Bucket,
        Rule::Period { .. } => Shape::Total,
        Rule::Slots { .. } => Shape::Slots,
        Rule::Unlimited { .. } => kept,
    }
}
