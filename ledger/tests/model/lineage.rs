//! One lineage of the naive model: a list of everything that ever happened to it. Its state at an instant is computed from the
//! whole list each time.
//!
//! A bucket is one exact signed fraction: what is available minus the debt. A total is the difference between what its epoch
//! gives and what was used (C7). There are no accounts, columns or remainders.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_ledger::plan::{Calendar, Period, Rule};
use holdfast_ledger::{AdjustmentId, ReservationId};

use crate::credits::{Credits, Part, pay, take_out};
use crate::epochs::epoch_at;

/// Something that happened to a lineage.
#[derive(Clone, Debug)]
pub enum Fact {
    /// From now on this rule applies; `None`: the limit was withdrawn. The flag says whether the limit is a bucket.
    Rule(Option<Rule>, bool),
    /// A reservation holds this amount.
    Hold(ReservationId, u64),
    /// A reservation gives back this part of its hold, and stays open.
    Lower(ReservationId, u64),
    /// A reservation ends. With its usage and the generation that admitted it.
    End(ReservationId, u64, u64),
    /// The usage of an ended reservation is corrected. With the estimated usage, the real usage, and the generation that
    /// admitted it.
    Correct(ReservationId, u64, u64, u64),
    /// An operator takes back usage of the epoch with this start. With the booking.
    Reverse(u64, u64, ReservationId),
    /// An operator grants lasting credits, or takes them (negative).
    Lasting(i128),
    /// An operator grants capacity, or takes it (negative).
    Capacity(i128),
    /// An operator charges usage, or corrects it (negative). With the active generation.
    Usage(i128, u64),
    /// The limit gives this much more until an instant.
    Boost(AdjustmentId, u64, u64),
    /// A boost ends before its time.
    EndBoost(AdjustmentId),
}

/// An epoch: the lineage's `incarnation`, and the start. The start alone is not enough, since a month may begin anew after a day
/// that had the same start.
type EpochKey = (u64, u64);

/// The state of a lineage at an instant.
#[derive(Clone, Debug, Default)]
pub struct Balance {
    pub rule: Option<Rule>,
    /// Start and end of the running epoch; `None`: continuous.
    pub epoch: Option<(u64, u64)>,
    /// What the running epoch gives: the limit and what was carried in. The burst of a bucket.
    pub gives: i128,
    pub carried_in: i128,
    pub available: i128,
    pub debt: i128,
    /// Held by reservations made in the running epoch.
    pub held: i128,
    /// Held by reservations made in any epoch.
    pub held_in_all: i128,
    /// Used by ended reservations made in the running epoch.
    pub spent: i128,
    /// Debt of earlier epochs repaid in this one.
    pub earlier_repaid: i128,
    /// Debt that was repaid with what came back to an ended epoch, by the epoch that was running then.
    late_repaid: BTreeMap<EpochKey, i128>,
    /// The earliest generation that made a part of the debt. Undefined without debt.
    pub owed_since: u64,
    /// A bucket's exact level times `per_ms`; negative: debt.
    level: i128,
    /// Debt of a bucket whose limit is withdrawn for now.
    bucket_debt: i128,
    /// What a bucket lacked when it was lowered and cannot show, the ms that this took to refill, and how many of them are left.
    hidden: (i128, i128, i128),
    is_bucket: bool,
    /// How often a bucket came back after it was withdrawn, or a calendar began at once. What was held before is of an earlier epoch.
    incarnation: u64,
    /// Calendar of the running epoch.
    calendar: Option<Arc<Calendar>>,
    /// Overdraft issued minus repaid, by epoch.
    overdraft: BTreeMap<EpochKey, i128>,
    /// Open holds, with the epoch in which they were made.
    open: BTreeMap<ReservationId, (EpochKey, i128)>,
    /// Ended holds, with the epoch in which they were made.
    ended: BTreeMap<ReservationId, EpochKey>,
    /// Held and spent by epoch.
    usage: BTreeMap<EpochKey, (i128, i128)>,
    /// What operators granted minus what they took, by epoch.
    given: BTreeMap<EpochKey, i128>,
    /// Boosts that run: id, amount, end.
    boosts: Vec<(AdjustmentId, i128, u64)>,
    /// The most that may be asked at once.
    pub most_ever: i128,
    /// What the running epoch gives without credits.
    pub gives_plainly: i128,
    /// The credits that are left, and those of them that a balance shows.
    pub unused_credits: i128,
    pub lasting: i128,
    credits: Option<Credits>,
    /// When each reservation has ended.
    ended_at: BTreeMap<ReservationId, u64>,
}

/// The book's numbers saturate here.
const LARGEST: i128 = u64::MAX as i128;

fn calendar_of(rule: Option<&Rule>) -> Option<&Arc<Calendar>> {
    match rule? {
        Rule::Period { calendar, .. } => Some(calendar),
        Rule::Unlimited { calendar } => calendar.as_ref(),
        _ => None,
    }
}

fn scale_up(value: i128, times: i128, by: i128) -> i128 {
    if by == 0 {
        LARGEST
    } else {
        (value as u128 * times as u128).div_ceil(by as u128).min(LARGEST as u128) as i128
    }
}

impl Balance {
    /// Applies all facts up to an instant.
    pub fn of(facts: &[(u64, Fact)], at_ms: u64) -> Balance {
        let mut balance = Balance::default();
        let mut now = 0;
        for (when, fact) in facts.iter().filter(|(when, _)| *when <= at_ms) {
            balance.pass(now, *when);
            now = *when;
            if matches!(fact, Fact::Lasting(1..)) {
                balance.credits.get_or_insert_default();
            }
            if matches!(
                fact,
                Fact::Rule(..) | Fact::Capacity(_) | Fact::Lasting(_) | Fact::Boost(..) | Fact::EndBoost(_)
            ) {
                balance.end_part(now);
            }
            let paid_before = balance.paid();
            match fact {
                Fact::Lasting(amount) => balance.change_credits(*amount),
                Fact::Rule(rule, is_bucket) => {
                    if *is_bucket && balance.rule.is_none() {
                        balance.incarnation += 1;
                    }
                    balance.is_bucket |= is_bucket;
                    balance.change_rule(now, rule.clone());
                }
                Fact::Hold(id, amount) => balance.hold(*id, i128::from(*amount)),
                Fact::Lower(id, freed) => balance.lower(*id, i128::from(*freed)),
                Fact::End(id, used, generation) => {
                    let before = balance.owed();
                    balance.end(*id, i128::from(*used));
                    balance.date_debt(before, *generation);
                    balance.ended_at.insert(*id, now);
                }
                Fact::Correct(id, said, used, generation) => {
                    let before = balance.owed();
                    balance.correct(*id, i128::from(*said), i128::from(*used));
                    balance.date_debt(before, *generation);
                }
                Fact::Reverse(epoch, amount, id) => balance.reverse(*epoch, i128::from(*amount), *id, now),
                Fact::Capacity(amount) => balance.give(*amount),
                Fact::Usage(amount, generation) => {
                    let before = balance.owed();
                    balance.book(*amount);
                    balance.date_debt(before, *generation);
                }
                Fact::Boost(id, amount, until) => balance.boost(*id, i128::from(*amount), *until),
                Fact::EndBoost(id) => {
                    balance.end_boosts(|(known, ..)| known == id);
                }
            }
            match fact {
                Fact::Correct(id, ..) | Fact::Reverse(.., id) => {
                    balance.unpay(paid_before, balance.booked_at(*id))
                }
                Fact::Usage(..) => balance.unpay(paid_before, u64::MAX),
                _ => {}
            }
        }
        balance.pass(now, at_ms.max(now));
        balance.show();
        balance
    }

    /// Usage of ended epochs: start, used, held. Empty without epochs.
    pub fn ended(&self, at_ms: u64) -> Vec<(u64, i128, i128)> {
        let Some((running, end)) = self.epoch else { return Vec::new() };
        let mut ended: BTreeMap<u64, (i128, i128)> = BTreeMap::new();
        for ((_, start), (held, spent)) in
            self.usage.iter().filter(|((_, start), _)| *start != running || end <= at_ms)
        {
            let sum = ended.entry(*start).or_default();
            *sum = (sum.0 + spent, sum.1 + held);
        }
        let ended = ended.into_iter().map(|(start, (spent, held))| (start, spent, held));
        ended.filter(|(_, used, held)| *used != 0 || *held != 0).collect()
    }

    /// What a budget has spent, if an ended reservation belongs to its running epoch.
    pub fn spent_in_running_epoch_of(&self, id: ReservationId) -> Option<i128> {
        (self.epoch.is_some() && self.ended.get(&id) == Some(&self.key())).then_some(self.spent)
    }

    fn key(&self) -> EpochKey {
        (self.incarnation, self.epoch.map_or(0, |(start, _)| start))
    }

    /// New debt belongs to the earliest generation that made a part of it.
    fn date_debt(&mut self, before: i128, generation: u64) {
        if self.owed() > before {
            let since = if before == 0 { generation } else { self.owed_since };
            self.owed_since = since.min(generation);
        }
    }

    fn boosted(&self) -> i128 {
        self.boosts.iter().map(|(_, amount, _)| amount).sum()
    }

    /// A bucket's amount, interval and burst now.
    fn pace(&self) -> Option<(i128, i128, i128)> {
        let Some(Rule::Bucket { amount, per_ms, burst }) = &self.rule else { return None };
        // The book's rates are 64 bits wide and saturate.
        let raised = |amount: u64| (i128::from(amount) + self.boosted()).min(i128::from(u64::MAX));
        Some((raised(*amount), i128::from(*per_ms), raised(*burst)))
    }

    /// A total's limit; `None`: not a total, or unlimited.
    fn total(&self) -> Option<i128> {
        match &self.rule {
            Some(Rule::Period { limit, .. } | Rule::Concurrency { limit }) => {
                Some(i128::from(*limit) + self.boosted())
            }
            _ => None,
        }
    }

    pub fn is_unlimited(&self) -> bool {
        matches!(self.rule, Some(Rule::Unlimited { .. }))
    }

    /// What the limit gives in an epoch or in the time of its rate.
    pub fn own_amount(&self) -> Option<i128> {
        self.pace().map(|(amount, ..)| amount).or(self.total())
    }

    /// The total that the running epoch gives, without credits.
    fn given_plainly(&self) -> i128 {
        let given = self.given.get(&self.key()).copied().unwrap_or_default();
        self.total().unwrap_or(0) + self.carried_in + given
    }

    fn given_in_all(&self) -> i128 {
        let plainly = self.given_plainly();
        self.credits.as_ref().map_or(plainly, |credits| plainly.max(pay(&credits.parts).0) + credits.bought)
    }

    /// The settled usage that is no debt.
    fn paid(&self) -> i128 {
        let (_, spent) = self.usage.get(&self.key()).copied().unwrap_or_default();
        (spent - self.overdraft.get(&self.key()).copied().unwrap_or_default()).max(0)
    }

    fn list_parts(&self, usage: i128, until: u64) -> Vec<Part> {
        let allowance = self.total().map(|_| self.given_plainly().max(0));
        self.credits.as_ref().map_or_else(Vec::new, |credits| credits.with_rest(usage, allowance, until))
    }

    fn end_part(&mut self, at: u64) {
        let parts = self.list_parts(self.paid(), at);
        self.credits = self.credits.take().map(|credits| Credits { parts, ..credits });
    }

    fn used_credits(&self) -> i128 {
        pay(&self.list_parts(self.paid(), u64::MAX)).1
    }

    fn credits_left(&self) -> i128 {
        self.credits.as_ref().map_or(0, |credits| credits.bought - self.used_credits())
    }

    fn change_credits(&mut self, amount: i128) {
        let lacking = (-amount - self.credits_left()).max(0);
        let amount = amount + lacking;
        if let Some(credits) = &mut self.credits {
            credits.lacking = (credits.lacking + lacking).min(pay(&credits.previous.1).1);
            credits.bought += amount;
        }
        self.repay(self.owed().min(amount.max(0)));
    }

    fn booked_at(&self, id: ReservationId) -> u64 {
        self.ended_at.get(&id).copied().unwrap_or(u64::MAX)
    }

    /// Call it after usage of the running epoch may have come back.
    fn unpay(&mut self, paid_before: i128, booked: u64) {
        let back = (paid_before - self.paid()).max(0);
        let Some(credits) = &mut self.credits else { return };
        let used = paid_before - credits.parts.iter().map(|part| part.used).sum::<i128>();
        let mut parts = [&credits.parts[..], &[Part { until: u64::MAX, allowance: 0, used }]].concat();
        take_out(&mut parts, booked, back);
        parts.pop();
        credits.parts = parts;
    }

    /// The credits of an ending epoch. Its holds count as used.
    fn pass_credits_on(&mut self, at: u64) {
        let (held, spent) = self.usage.get(&self.key()).copied().unwrap_or_default();
        let parts =
            self.list_parts(held + spent - self.overdraft.get(&self.key()).copied().unwrap_or_default(), at);
        let (start, used) = (self.key().1, pay(&parts).1);
        let credits = self.credits.take().filter(|credits| credits.bought > 0);
        self.credits = credits.map(|credits| Credits {
            bought: credits.bought - used,
            parts: Vec::new(),
            previous: (start, parts),
            lacking: 0,
        });
    }

    /// Allowance − (used − debt) of C7, before it is cut off at 0.
    fn room(&self) -> i128 {
        let (held, spent) = self.usage.get(&self.key()).copied().unwrap_or_default();
        let overdraft = self.overdraft.get(&self.key()).copied().unwrap_or_default();
        self.given_in_all() - (held + spent - overdraft)
    }

    fn free(&self) -> i128 {
        match &self.rule {
            Some(Rule::Bucket { per_ms, .. }) => self.level.div_euclid(i128::from(*per_ms)).max(0),
            Some(Rule::Period { .. } | Rule::Concurrency { .. }) => self.room().max(0),
            Some(Rule::Unlimited { .. }) | None => 0,
        }
    }

    fn owed(&self) -> i128 {
        match &self.rule {
            Some(Rule::Bucket { per_ms, .. }) => (-self.level.div_euclid(i128::from(*per_ms))).max(0),
            _ => self.bucket_debt + self.overdraft.values().sum::<i128>(),
        }
    }

    /// Repays debt in the running epoch, that of earlier epochs first.
    fn repay(&mut self, amount: i128) {
        let earlier: i128 =
            self.overdraft.iter().filter(|(epoch, _)| **epoch != self.key()).map(|(_, sum)| sum).sum();
        let here = self.overdraft.get(&self.key()).copied().unwrap_or_default();
        // The debt of earlier epochs is their overdraft minus what was repaid here already.
        self.earlier_repaid += amount.min((earlier - self.earlier_repaid).max(0));
        self.overdraft.insert(self.key(), here - amount);
    }

    /// Repays debt with what has come back to an ended epoch. The rest may return credits.
    fn repay_late(&mut self, epoch: EpochKey, back: i128, booked: u64) {
        let amount = self.owed().min(back);
        if let Some(Credits { bought, previous: (start, parts), lacking, .. }) = &mut self.credits
            && *start == epoch.1
        {
            let used = pay(parts).1;
            take_out(parts, booked, back - amount);
            let gain = used - pay(parts).1 - *lacking;
            (*bought, *lacking) = (*bought + gain.max(0), (-gain).max(0));
        }
        *self.overdraft.entry(epoch).or_default() -= amount;
        *self.late_repaid.entry(self.key()).or_default() += amount;
    }

    /// The most that can be available. If an ended epoch has repaid debt, and the usage that made this debt comes back, the repaid
    /// amount is available too.
    pub fn most_available(&self) -> i128 {
        self.gives + self.late_repaid.get(&self.key()).copied().unwrap_or_default()
    }

    /// Advances in steps from one end of a boost to the next.
    fn pass(&mut self, from: u64, to: u64) {
        let mut from = from;
        while let Some(end) = self.boosts.iter().map(|(.., until)| *until).filter(|until| *until <= to).min()
        {
            self.pass_evenly(from, end);
            self.end_part(end);
            self.end_boosts(|(.., until)| *until <= end);
            from = end;
        }
        self.pass_evenly(from, to);
    }

    /// A period keeps the part of the boosts that is no longer free, as a grant. A bucket is cut to its burst.
    fn end_boosts(&mut self, ends: impl Fn(&(AdjustmentId, i128, u64)) -> bool) {
        let free = self.free();
        let plain_room = self.room() - self.given_in_all() + self.given_plainly() + self.used_credits();
        let before = self.pace();
        let ended: i128 = self.boosts.extract_if(.., |boost| ends(boost)).map(|(_, amount, _)| amount).sum();
        if matches!(self.rule, Some(Rule::Period { .. })) {
            *self.given.entry(self.key()).or_default() += (ended - plain_room.max(0)).max(0);
        }
        if let Some(((amount, _, burst_before), (_, per_ms, burst))) = before.zip(self.pace()) {
            self.level = self.level.min(burst * per_ms);
            let earlier = self.take_hidden();
            self.hide(earlier, (burst_before - free) - (burst - self.free()), (amount, per_ms));
        }
    }

    /// An operator grants capacity, or takes it.
    fn give(&mut self, amount: i128) {
        if let Some((_, per_ms, burst)) = self.pace() {
            // Only what is free can be taken, so no debt is made.
            let amount = amount.max(-self.free());
            self.level = (self.level + amount * per_ms).min(self.level.max(burst * per_ms));
            return;
        }
        *self.given.entry(self.key()).or_default() += amount;
        let repaid = self.owed().min(amount.max(0));
        self.repay(repaid);
    }

    /// An operator charges usage, or corrects it.
    fn book(&mut self, amount: i128) {
        let (free, owed) = (self.free(), self.owed());
        self.usage.entry(self.key()).or_default().1 += amount;
        match self.rule.clone() {
            Some(Rule::Bucket { per_ms, .. }) => self.level -= amount * i128::from(per_ms),
            Some(Rule::Period { .. }) if amount < 0 => self.repay(owed.min(-amount)),
            Some(Rule::Period { .. }) => {
                *self.overdraft.entry(self.key()).or_default() += (amount - free).max(0);
            }
            _ => {}
        }
    }

    /// The usage of an ended epoch stays, and only debt is repaid.
    fn reverse(&mut self, epoch: u64, amount: i128, id: ReservationId, now: u64) {
        let owed = self.owed();
        if self.epoch.is_some_and(|(start, end)| start == epoch && now < end) {
            let spent = &mut self.usage.entry(self.key()).or_default().1;
            let back = amount.min(*spent);
            *spent -= back;
            self.repay(owed.min(back));
        } else {
            self.repay_late((self.incarnation, epoch), amount, self.booked_at(id));
        }
    }

    fn boost(&mut self, id: AdjustmentId, amount: i128, until: u64) {
        self.boosts.push((id, amount, until));
        if self.total().is_some() {
            let repaid = self.owed().min(amount);
            self.repay(repaid);
        }
    }

    pub fn is_boosted(&self) -> bool {
        !self.boosts.is_empty()
    }

    pub fn has_boost(&self, id: AdjustmentId) -> bool {
        self.boosts.iter().any(|(known, ..)| *known == id)
    }

    /// Advances without the end of a boost: refill, and every roll on the way.
    fn pass_evenly(&mut self, from: u64, to: u64) {
        if let Some((amount, per_ms, burst)) = self.pace() {
            let refilled = self.level.saturating_add(i128::from(to - from).saturating_mul(amount));
            // The whole milliseconds whose refill is not needed.
            let spare = refilled - burst * per_ms;
            let full_ms = if spare < 0 { 0 } else { spare.checked_div(amount).unwrap_or(i128::MAX) };
            self.hidden.2 = (self.hidden.2 - full_ms.min(i128::from(to - from))).max(0);
            self.level = refilled.min(burst * per_ms);
        }
        while let Some((_, end)) = self.epoch
            && end <= to
            && self.rule.is_some()
        {
            let steady = self.roll(end);
            let behind = self.epoch.is_some_and(|(_, end)| end <= to);
            if steady
                && behind
                && let Some(calendar) = &self.calendar
            {
                // From here on every roll gives the same result, so go to the last one.
                self.epoch = Some(epoch_at(calendar, to));
            }
        }
    }

    /// One roll. Returns whether the next one would change nothing.
    fn roll(&mut self, at: u64) -> bool {
        let before = (self.carried_in, self.free(), self.owed());
        let mut carry = 0;
        let plain_free = self.free() - self.credits_left().min(self.free());
        let had_used_credits = self
            .credits
            .as_ref()
            .is_some_and(|credits| credits.bought == 0 || !credits.previous.1.is_empty());
        self.pass_credits_on(at);
        let has_used_credits = self.credits.as_ref().is_some_and(|credits| !credits.previous.1.is_empty());
        match &self.rule {
            Some(Rule::Period { carry_over, carry_debt, .. }) => {
                carry = plain_free.min(i128::from(*carry_over));
                if !carry_debt {
                    let owed = self.owed();
                    *self.overdraft.entry(self.key()).or_default() -= owed;
                }
            }
            Some(Rule::Unlimited { .. }) => {}
            _ => return true,
        }
        self.calendar = calendar_of(self.rule.as_ref()).cloned();
        let Some(calendar) = &self.calendar else { return true };
        // Only the sum over ended epochs matters. An entry for each would make a long debt slow to replay.
        self.overdraft = BTreeMap::from([(self.key(), self.overdraft.values().sum())]);
        self.epoch = Some((at, epoch_at(calendar, at).1));
        self.carried_in = carry;
        self.earlier_repaid = 0;
        self.boosts.retain(|(.., until)| *until > at);
        let repaid = self.owed().min(self.room().max(0));
        self.repay(repaid);
        before == (self.carried_in, self.free(), self.owed())
            && self.owed() == 0
            && !had_used_credits
            && !has_used_credits
    }

    fn take_hidden(&mut self) -> (i128, i128) {
        let (hidden, whole_ms, left_ms) = std::mem::take(&mut self.hidden);
        (if left_ms == 0 { 0 } else { scale_up(hidden, left_ms, whole_ms) }, left_ms)
    }

    /// A new burst shows `more` less of what the bucket lacks.
    fn hide(&mut self, (hidden, hidden_ms): (i128, i128), more: i128, (amount, per_ms): (i128, i128)) {
        let left = (hidden + more).clamp(0, LARGEST);
        let left_ms = if more > 0 {
            (hidden_ms + scale_up(more.min(LARGEST), per_ms, amount)).min(LARGEST)
        } else {
            scale_up(hidden_ms, left, hidden.max(1))
        };
        self.hidden = (left, left_ms, left_ms);
    }

    fn change_rule(&mut self, at: u64, rule: Option<Rule>) {
        if let Some(calendar) = calendar_of(rule.as_ref()) {
            let was_anchored = calendar_of(self.rule.as_ref()).is_some_and(|old| old.period.is_anchored());
            if self.begins_anew(calendar, at) {
                self.pass_credits_on(at);
            } else if calendar.period.is_anchored() || (was_anchored && calendar.period != Period::Lifetime) {
                self.epoch = self.epoch.map(|(start, _)| (start, epoch_at(calendar, at).1));
            }
        }
        let burst_before = self.pace().map_or(0, |(.., burst)| burst);
        let (hidden, hidden_ms) = self.take_hidden();
        let old = std::mem::replace(&mut self.rule, rule);
        let (free, owed, was_full) = {
            let new = std::mem::replace(&mut self.rule, old.clone());
            let both =
                (self.free(), self.owed(), self.pace().is_some_and(|(.., burst)| self.free() >= burst));
            self.rule = new;
            both
        };
        match self.rule.clone() {
            Some(Rule::Bucket { per_ms, .. }) => {
                let burst = self.pace().map_or(0, |(.., burst)| burst);
                // The first rule begins with a full bucket, and so does one after a full, an unlimited or a withdrawn one. Any other
                // successor opens with what was carried, and debt stays.
                let full = was_full || matches!(old, None | Some(Rule::Unlimited { .. }));
                let opens = free.min(burst).max(if full { burst - hidden } else { 0 });
                // The accrued fraction of the next unit, unless the bucket is full.
                let part = match old {
                    Some(Rule::Bucket { per_ms: before, .. }) if free < burst && !full => {
                        self.level.rem_euclid(i128::from(before)) * i128::from(per_ms) / i128::from(before)
                    }
                    _ => 0,
                };
                if let Some(Rule::Bucket { amount, per_ms, .. }) = old {
                    self.hide(
                        (hidden, hidden_ms),
                        (burst_before - free) - (burst - opens),
                        (amount.into(), per_ms.into()),
                    );
                }
                let opens = opens - owed;
                self.bucket_debt = 0;
                self.level = opens * i128::from(per_ms) + part;
            }
            Some(Rule::Period { calendar, .. }) => {
                self.enter_calendar(&calendar, at);
                let repaid = self.owed().min(self.room().max(0));
                self.repay(repaid);
            }
            Some(Rule::Unlimited { calendar }) => {
                if let Some(calendar) = calendar {
                    self.enter_calendar(&calendar, at);
                    let owed = self.owed();
                    self.repay(owed);
                }
                (self.level, self.bucket_debt) = (0, 0);
            }
            None if self.is_bucket => self.bucket_debt = owed,
            Some(Rule::Concurrency { .. }) | None => {}
        }
    }

    /// The first calendar begins at once. Another one begins when the running epoch ends, or at once if that epoch has ended
    /// already (the limit was withdrawn) or is a lifetime.
    fn begins_anew(&self, calendar: &Calendar, at: u64) -> bool {
        let endless = |end| end == u64::MAX && calendar.period != Period::Lifetime;
        self.epoch.is_none_or(|(_, end)| end <= at || endless(end))
    }

    fn enter_calendar(&mut self, calendar: &Arc<Calendar>, at: u64) {
        if self.begins_anew(calendar, at) {
            self.incarnation += 1;
            self.epoch = Some(epoch_at(calendar, at));
            self.calendar = Some(Arc::clone(calendar));
            (self.carried_in, self.earlier_repaid) = (0, 0);
        }
    }

    fn hold(&mut self, id: ReservationId, amount: i128) {
        self.open.insert(id, (self.key(), amount));
        self.usage.entry(self.key()).or_default().0 += amount;
        if let Some(Rule::Bucket { per_ms, .. }) = self.rule {
            self.level -= amount * i128::from(per_ms);
        }
    }

    fn lower(&mut self, id: ReservationId, freed: i128) {
        let Some((epoch, held)) = self.open.get(&id).copied() else { return };
        self.open.insert(id, (epoch, held - freed));
        self.account(epoch, (freed, 0), (-freed, 0), u64::MAX);
    }

    fn end(&mut self, id: ReservationId, used: i128) {
        let Some((epoch, held)) = self.open.remove(&id) else { return };
        self.ended.insert(id, epoch);
        self.account(epoch, (held, used), (-held, used), u64::MAX);
    }

    fn correct(&mut self, id: ReservationId, said: i128, used: i128) {
        let Some(epoch) = self.ended.get(&id).copied() else { return };
        self.account(epoch, (said, used), (0, used - said), self.booked_at(id));
    }

    /// Changes held and spent in the epoch of a hold. `held` is the amount that was held for `used`.
    fn account(&mut self, epoch: EpochKey, (held, used): (i128, i128), change: (i128, i128), booked: u64) {
        let (free, owed) = (self.free(), self.owed());
        let usage = self.usage.entry(epoch).or_default();
        usage.0 += change.0;
        usage.1 += change.1;
        match self.rule.clone() {
            Some(Rule::Bucket { per_ms, .. }) => {
                let full = self.pace().map_or(0, |(_, per_ms, burst)| burst * per_ms);
                // A refund of an earlier incarnation only repays debt.
                let back = if epoch == self.key() { held - used } else { (held - used).min(owed) };
                self.level = (self.level + back * i128::from(per_ms)).min(full.max(self.level));
            }
            Some(Rule::Unlimited { .. }) if epoch != self.key() && used > held => {
                // An overrun of an earlier epoch is repaid in the running one, which is unlimited.
                *self.overdraft.entry(epoch).or_default() += used - held;
                self.repay(used - held);
            }
            Some(Rule::Unlimited { calendar: Some(_) }) if epoch != self.key() => {
                self.repay_late(epoch, held - used, booked)
            }
            Some(Rule::Unlimited { .. } | Rule::Concurrency { .. }) => {}
            None if self.is_bucket => self.bucket_debt = (owed + used - held).max(0),
            Some(Rule::Period { .. }) | None if used <= held => {
                // A refund repays debt of any epoch first. This is booked in the epoch of the hold.
                if epoch == self.key() {
                    self.repay(owed.min(held - used));
                } else {
                    self.repay_late(epoch, held - used, booked);
                }
            }
            Some(Rule::Period { .. }) | None => {
                // An overrun takes what is available now; the rest is debt of the epoch of the hold.
                let over = used - held;
                *self.overdraft.entry(epoch).or_default() += over;
                self.repay(over.min(free));
            }
        }
    }

    fn show(&mut self) {
        let (held, spent) = self.usage.get(&self.key()).copied().unwrap_or_default();
        (self.held, self.spent) = (held, spent);
        self.held_in_all = self.usage.values().map(|(held, _)| held).sum();
        self.available = self.free();
        self.debt = self.owed();
        self.gives = self.pace().map_or(self.given_in_all(), |(.., burst)| burst).max(0);
        self.gives_plainly = self.given_plainly().max(0);
        self.unused_credits = self.credits_left();
        self.lasting =
            if self.is_unlimited() { self.unused_credits } else { self.unused_credits.min(self.available) };
        self.most_ever = match &self.rule {
            Some(Rule::Bucket { .. }) => self.gives,
            Some(Rule::Period { carry_over, .. }) => {
                (self.total().unwrap_or(0) + i128::from(*carry_over) + self.lasting).max(self.gives)
            }
            _ => self.total().unwrap_or(0).max(self.gives),
        };
    }
}
