//! The lasting credits of one balance in the tally.

use super::Balance;
use crate::facts::Rule;

/// The usage in a time with one allowance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Phase {
    until_ms: u64,
    allowance: i128,
    used: i128,
}

/// The credits of the current epoch, used or not.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Credits {
    amount: i128,
    phases: Vec<Phase>,
    /// The start of the previous epoch, its first stretch, and its phases.
    previous: (u64, u32, Vec<Phase>),
    /// What takes still claim of the credits that the previous epoch returns.
    claimed: i128,
}

/// The usage of these phases that the allowance pays, and that credits pay.
fn split(phases: &[Phase]) -> (i128, i128) {
    phases.iter().fold((0, 0), |(covered, credits), phase| {
        let own = (phase.allowance - covered).clamp(0, phase.used);
        (covered + own, credits + phase.used - own)
    })
}

fn take_usage(phases: &mut [Phase], booked_ms: u64, mut amount: i128) {
    let own = phases.iter().take_while(|phase| phase.until_ms <= booked_ms).count();
    for at in (own..phases.len()).chain((0..own).rev()) {
        let taken = amount.min(phases[at].used);
        phases[at].used -= taken;
        amount -= taken;
    }
}

impl Balance {
    /// The allowance with the credits.
    pub(super) fn allowance(&self, limit: u64) -> i128 {
        let plain = self.plain_allowance(limit);
        self.credits.as_ref().map_or(plain, |credits| plain.max(split(&credits.phases).0) + credits.amount)
    }

    /// The settled usage that is no debt.
    pub(super) fn paid(&self) -> i128 {
        (self.settled_usage() - self.epoch_debt).max(0)
    }

    /// The phases of the epoch if it has this usage.
    fn list_phases(&self, usage: i128, until_ms: u64) -> Vec<Phase> {
        let Some(credits) = &self.credits else { return Vec::new() };
        let mut phases = credits.phases.clone();
        let (covered, spent_credits) = split(&phases);
        let used = usage - covered - spent_credits;
        let (plain, left) = match self.boosted_rule() {
            Some(Rule::Period { limit, .. }) => {
                (self.plain_allowance(limit).max(0), credits.amount - spent_credits)
            }
            _ => (0, 0),
        };
        let allowance = if used > left { plain.max(covered + used - left) } else { plain };
        if used > 0 {
            let joined = phases.pop_if(|last| last.allowance == allowance).map_or(0, |last| last.used);
            phases.push(Phase { until_ms, allowance, used: used + joined });
        }
        phases
    }

    /// The credits that settled usage has taken.
    pub(super) fn used_credits(&self) -> i128 {
        split(&self.list_phases(self.paid(), u64::MAX)).1
    }

    fn unused_credits(&self) -> i128 {
        self.credits.as_ref().map_or(0, |credits| credits.amount - self.used_credits())
    }

    /// The credits that a quota shows.
    pub(super) fn lasting(&self) -> i128 {
        if self.is_unlimited() { self.unused_credits() } else { self.unused_credits().min(self.available()) }
    }

    /// Call it before the allowance changes.
    pub(super) fn end_phase(&mut self, at_ms: u64) {
        let phases = self.list_phases(self.paid(), at_ms);
        self.credits = self.credits.take().map(|credits| Credits { phases, ..credits });
    }

    /// Call it before an epoch ends.
    pub(super) fn pass_credits_on(&mut self, at_ms: u64) {
        let phases = self.list_phases((self.used - self.epoch_debt).max(0), at_ms);
        let used = split(&phases).1;
        let previous =
            if used > 0 { (self.epoch_start_ms, self.epoch_first, phases) } else { Default::default() };
        let credits = self.credits.take().filter(|credits| credits.amount > 0);
        self.credits = credits.map(|credits| Credits {
            amount: credits.amount - used,
            phases: Vec::new(),
            previous,
            claimed: 0,
        });
    }

    /// An operator grants credits, or takes them (negative).
    pub(super) fn change_credits(&mut self, amount: i128, now_ms: u64) {
        if amount > 0 {
            self.credits.get_or_insert_default();
        }
        self.end_phase(now_ms);
        let missing = (-amount - self.unused_credits()).max(0);
        let amount = amount + missing;
        if let Some(credits) = &mut self.credits {
            credits.claimed = (credits.claimed + missing).min(split(&credits.previous.2).1);
            credits.amount += amount;
        }
        self.repay(amount.max(0));
    }

    /// Call it after usage of the current epoch may have returned, with the earlier result of `paid`.
    pub(super) fn unpay(&mut self, paid_before: i128, booked_ms: u64) {
        let returned = (paid_before - self.paid()).max(0);
        let Some(Credits { phases, .. }) = &mut self.credits else { return };
        let used = paid_before - phases.iter().map(|phase| phase.used).sum::<i128>();
        phases.push(Phase { until_ms: u64::MAX, allowance: 0, used });
        take_usage(phases, booked_ms, returned);
        phases.pop();
    }

    /// Usage of an ended epoch has returned. `is_previous` gets the start and the first stretch of the previous epoch.
    pub(super) fn unpay_earlier(
        &mut self,
        is_previous: impl Fn(u64, u32) -> bool,
        returned: i128,
        booked_ms: u64,
    ) {
        if let Some(Credits { amount, previous: (start_ms, stretch, phases), claimed, .. }) =
            &mut self.credits
            && is_previous(*start_ms, *stretch)
        {
            let used = split(phases).1;
            take_usage(phases, booked_ms, returned);
            let freed = used - split(phases).1;
            let kept = freed.min(*claimed);
            *claimed -= kept;
            *amount += freed - kept;
        }
    }
}
