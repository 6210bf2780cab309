//! Advances a lineage in time. A bucket refills. A budget rolls at the end of each epoch: its account closes, and a new
//! account opens with the next epoch's amount and any carry-over.
//!
//! A closed account is kept while legs of reservations, shards or disputes refer to it. Then it is archived.

use std::sync::Arc;

use crate::book::accounts::lineage::credit::Source;
use crate::book::accounts::lineage::operated::Bucket;
use crate::book::accounts::lineage::{LineageOutput, build_statement};
use crate::book::plans::calendars::{Calendars, MissingEpochBounds};
use crate::event::EventKind;
use crate::exact::Exact;
use crate::plan::{Calendar, Rule};
use crate::record::{Account, Columns, Lineage};

/// What a roll needs of a lineage's rule.
struct PeriodSettings {
    /// The amount of an epoch. `None`: there is none.
    limit: Option<u128>,
    /// The most that is carried over into the next epoch.
    carry_over: u64,
    /// Whether debt passes to the next epoch.
    carry_debt: bool,
}

impl Lineage {
    /// Advances the lineage to `until_ms` under its current rule. If an epoch and a boost end at the same instant, the epoch
    /// ends first.
    pub(crate) fn advance(
        &mut self,
        until_ms: u64,
        rules_version: u32,
        calendars: &Calendars,
        sink: &mut LineageOutput,
    ) -> Result<(), MissingEpochBounds> {
        while let Some(end_ms) = self.next_boost_end_ms().filter(|end_ms| *end_ms <= until_ms) {
            self.refill_or_roll(end_ms, calendars, sink)?;
            self.end_boosts(end_ms, rules_version, sink);
        }
        self.refill_or_roll(until_ms, calendars, sink)
    }

    /// Advances to `until_ms`. No boost may end earlier.
    fn refill_or_roll(
        &mut self,
        until_ms: u64,
        calendars: &Calendars,
        sink: &mut LineageOutput,
    ) -> Result<(), MissingEpochBounds> {
        if self.epoch_end_ms.is_some_and(|end| end <= until_ms) {
            self.roll_until(until_ms, calendars, sink)?;
        }
        if let Some(bucket) = self.bucket() {
            self.refill(until_ms, bucket, sink);
        }
        self.replayed_ms = self.replayed_ms.max(until_ms);
        Ok(())
    }

    fn refill(&mut self, until_ms: u64, bucket: Bucket, sink: &mut LineageOutput) {
        let Bucket { amount, per_ms, burst } = bucket;
        let elapsed = until_ms.saturating_sub(self.replayed_ms);
        if elapsed == 0 {
            return;
        }
        if self.shortfall.is_some() {
            self.shrink_shortfall(elapsed, bucket);
        }
        let (gain, remainder) = accrue(elapsed, amount, per_ms, self.refill_remainder);
        self.refill_remainder = remainder;
        if gain > 0 {
            self.credit(gain, Source::Refill, sink);
        }
        if self.current.columns.available >= u128::from(burst) {
            // A full bucket does not save up fractions.
            self.refill_remainder = 0;
        }
    }

    /// Rolls over every epoch that ends by `until_ms`.
    fn roll_until(
        &mut self,
        until_ms: u64,
        calendars: &Calendars,
        sink: &mut LineageOutput,
    ) -> Result<(), MissingEpochBounds> {
        let (Some(end_ms), Some(calendar)) = (self.epoch_end_ms, self.calendar().cloned()) else {
            return Ok(());
        };
        // `more` counts the epochs that have ended after the running one. Only the first and the last roll are done
        // singly; those between them take one step.
        let (more, last_ms) = calendars.count_ends_between(&calendar, end_ms, until_ms)?;
        let final_end = calendars.end_after(&calendar, until_ms)?;
        let next_end = if more == 0 { final_end } else { calendars.end_after(&calendar, end_ms)? };
        self.roll(end_ms, next_end, sink);
        if more > 1 {
            self.skip_idle_epochs(u128::from(more.minus(1)), sink);
        }
        if more > 0 {
            self.roll(last_ms, final_end, sink);
        }
        Ok(())
    }

    /// The calendar of the rule in force.
    pub(crate) fn calendar(&self) -> Option<&Arc<Calendar>> {
        self.rule.as_ref()?.calendar()
    }

    /// Ends the running epoch and opens the next one.
    fn roll(&mut self, start_ms: u64, end_ms: Option<u64>, sink: &mut LineageOutput) {
        let PeriodSettings { limit, carry_over, carry_debt } = self.period_settings();
        let limited = limit.is_some();
        let lasting = self.available_credits();
        self.end_epoch_of_credits(start_ms);
        if !carry_debt && self.debt > 0 {
            let amount = self.debt;
            self.current.columns.forgiven.increase(amount);
            self.current.columns.overdraft_repaid.increase(amount);
            self.debt = 0;
            sink.events.push(EventKind::Forgiven { lineage: self.key.clone(), amount });
        }
        let carried = self.current.columns.available.minus(lasting).min(u128::from(carry_over));
        self.carry_or_forfeit_available(carried.plus(lasting));
        self.close_current(start_ms, sink);
        self.begin_epoch(carried, lasting, Some(start_ms), end_ms);
        // A boost that ends exactly at the start of the new epoch does not count in it.
        self.forget_boosts(start_ms, sink);
        if limited {
            self.credit(self.limit().unwrap_or(0), Source::Grant, sink);
        }
    }

    fn period_settings(&self) -> PeriodSettings {
        match &self.rule {
            Some(Rule::Period { carry_over, carry_debt, .. }) => {
                PeriodSettings { limit: self.limit(), carry_over: *carry_over, carry_debt: *carry_debt }
            }
            _ => PeriodSettings { limit: None, carry_over: 0, carry_debt: true },
        }
    }

    /// Empties `available`: `carried` goes to the successor, the rest is forfeited.
    pub(crate) fn carry_or_forfeit_available(&mut self, carried: u128) {
        let columns = &mut self.current.columns;
        columns.carried_forward.increase(carried);
        columns.forfeited.increase(columns.available.minus(carried));
        columns.available = 0;
    }

    /// Closes the current account. The caller must open its successor at once.
    pub(crate) fn close_current(&mut self, at_ms: u64, sink: &mut LineageOutput) {
        let next = Account {
            number: self.current.number.plus(1),
            generation: self.current.generation,
            epoch_start_ms: self.current.epoch_start_ms,
            columns: Columns::default(),
            legs: 0,
            shards_past: 0,
        };
        let closed = std::mem::replace(&mut self.current, next);
        self.past_used.increase(closed.columns.used());
        self.past_debt.increase(closed.columns.debt());
        if let Some(credits) = &mut self.credits {
            credits.held_before.increase(closed.columns.reserved);
        }
        if closed.legs > 0 {
            sink.closed.push((closed, self.epoch_end_ms));
        } else {
            // `true`: the account belongs to the running epoch.
            self.archive(&closed, true, at_ms, sink);
        }
    }

    /// Adds an account that is about to be dropped to the archived sums, and writes its statement. `of_epoch`: it belongs to
    /// the running epoch.
    pub(crate) fn archive(
        &mut self,
        account: &Account,
        of_epoch: bool,
        at_ms: u64,
        sink: &mut LineageOutput,
    ) {
        self.archived_debt.increase(account.columns.debt());
        if of_epoch {
            self.archived_used.increase(account.columns.used());
        }
        sink.statements.extend(build_statement(self, account, at_ms));
    }

    /// Starts an epoch on the account that has just been opened. It opens with the carry-over and the `lasting` credits.
    pub(crate) fn begin_epoch(
        &mut self,
        carried: u128,
        lasting: u128,
        start_ms: Option<u64>,
        end_ms: Option<u64>,
    ) {
        self.epoch_first = self.current.number;
        self.past_used = 0;
        self.past_debt = 0;
        self.archived_used = 0;
        self.in_shards = 0;
        self.earlier_repaid = 0;
        self.crossed = 0;
        self.held_full_since_ms = 0;
        self.carried_in = carried;
        if self.operated.is_some() {
            // Boosts outlive the epoch, other grants do not.
            self.update_grants_and_boosts(|operated| operated.net = 0);
        }
        if let Some(credits) = &mut self.credits {
            credits.held_before = 0;
        }
        self.epoch_end_ms = end_ms;
        self.current.epoch_start_ms = start_ms;
        self.current.columns.opening = carried.plus(lasting);
        self.current.columns.available = carried.plus(lasting);
    }

    /// Advances over `rolls` epochs in which nothing happens, in one step. Afterwards the current account is that of the last
    /// of them; the grants and repayments of the others are summed.
    fn skip_idle_epochs(&mut self, rolls: u128, sink: &mut LineageOutput) {
        let PeriodSettings { limit, carry_over, .. } = self.period_settings();
        let Some(limit) = limit else { return };
        let debt = self.debt;
        let lasting = self.available_credits();
        let available = self.current.columns.available.minus(lasting);
        // Each epoch's grant repays debt first. The repayments of all epochs but the last are subtracted directly. The
        // last one happens in `credit` below.
        let repaid_before = debt.min(limit.times(rolls.minus(1)));
        let repaid_last = debt.minus(repaid_before).min(limit);
        let carried = compute_idle_carry_over(debt, available, limit, u128::from(carry_over), rolls);
        let start_ms = self.current.epoch_start_ms;

        self.carry_or_forfeit_available(0);
        self.close_current(start_ms.unwrap_or(0), sink);
        self.archived_debt.decrease(repaid_before as i128);
        self.debt.decrease(repaid_before);
        self.begin_epoch(carried, lasting, start_ms, self.epoch_end_ms);
        self.credit(limit, Source::Grant, sink);
        debug_assert_eq!(self.earlier_repaid, repaid_last);
        if repaid_before > 0 && self.debt == 0 && repaid_last == 0 {
            sink.events.push(EventKind::Repaid { lineage: self.key.clone() });
        }
    }
}

/// Units accrued in `elapsed` ms, and the remainder in parts of `per_ms`.
pub(crate) fn accrue(elapsed_ms: u64, amount: u64, per_ms: u64, remainder: u64) -> (u128, u64) {
    let per_ms = per_ms.max(1);
    let small = elapsed_ms.checked_mul(amount).and_then(|product| product.checked_add(remainder));
    match small {
        Some(accrued) => (u128::from(accrued.divided_by(per_ms)), accrued.modulo(per_ms)),
        None => {
            let accrued = u128::from(elapsed_ms).times(u128::from(amount)).plus(u128::from(remainder));
            (accrued.divided_by(u128::from(per_ms)), accrued.modulo(u128::from(per_ms)) as u64)
        }
    }
}

/// The amount carried into the last of `rolls` idle epochs. The epoch before them ends with `debt` and `available`, one of
/// which is 0.
///
/// While there is debt, nothing is carried. The debt is repaid in epoch p = ⌈debt / limit⌉. From then on the carried amount
/// grows by the limit each epoch, up to `carry_over`.
pub(crate) fn compute_idle_carry_over(
    debt: u128,
    available: u128,
    limit: u128,
    carry_over: u128,
    rolls: u128,
) -> u128 {
    if debt > 0 && limit == 0 {
        return 0;
    }
    let cleared = if debt == 0 { 0 } else { debt.div_ceil(limit) };
    if rolls <= cleared {
        return 0;
    }
    let left = if debt == 0 { available } else { cleared.times(limit).minus(debt) };
    left.min(carry_over).saturating_add(rolls.minus(cleared).minus(1).saturating_mul(limit)).min(carry_over)
}
