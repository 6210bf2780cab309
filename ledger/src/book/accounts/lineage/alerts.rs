//! Decides when a lineage causes an alert event. There are alerts for thresholds such as 80 % of a budget, and for a
//! nearly full budget that refuses requests. Each alert is sent once in an epoch. To *rearm* an alert allows it again,
//! for example after the limit was raised.
//!
//! The field `crossed` has one bit for each alert that was sent. `FORECAST` and `REFUSING` have bits there like
//! percentages. `held_before` is what open reservations hold on earlier accounts of the epoch.

use crate::answer::Reason;
use crate::book::reservations::judge::{ratio, reaches};
use crate::event::{FORECAST, REFUSING};
use crate::exact::Exact;
use crate::limits::REFUSING_PERCENT_MIN;
use crate::record::{LimitKind, Lineage};
use crate::rules::SPENT_ALERTS;
use crate::unit::Unit;

/// What the book must note of a refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RefusalAlert {
    /// Holds fill the budget. Most of a hold soon returns, so only the time is noted.
    HeldFull,
    /// The event [`REFUSING`] is due.
    Refusing,
}

/// The bit of a threshold in [`Lineage::crossed`].
pub(crate) fn threshold_bit(percent: u8) -> u128 {
    1 << percent.min(127)
}

impl Lineage {
    /// Whether its thresholds count only spent amounts, and not held ones. For requests and slots, holds always count,
    /// because the held amount is the amount that is used.
    pub(crate) fn alerts_ignore_holds(&self, rules_version: u32) -> bool {
        rules_version >= SPENT_ALERTS
            && self.kind == LimitKind::Total
            && matches!(self.unit, Unit::Tokens | Unit::Micros)
    }

    /// The ratio that thresholds are compared with. `None`: unlimited, withdrawn, or a limit of 0.
    pub(crate) fn alert_ratio(&self, held_before: u128, rules_version: u32) -> Option<(u128, u128)> {
        if !self.alerts_ignore_holds(rules_version) {
            return ratio(self, 0);
        }
        let spent = u128::try_from(self.settled_usage(held_before)).unwrap_or(0);
        Some((spent.plus(self.earlier_repaid), self.allowance().filter(|allowance| *allowance > 0)?))
    }

    /// The allowance, for comparing it before and after a change. Unlimited counts as the largest number.
    pub(crate) fn comparable_allowance(&self) -> u128 {
        if self.is_unlimited() { u128::MAX } else { self.allowance().unwrap_or(0) }
    }

    /// Allows alerts again in this epoch: those of the thresholds that the lineage is now below, and the alert for a
    /// refusal.
    pub(crate) fn rearm_alerts(&mut self, held_before: u128, rules_version: u32) {
        let ratio = self.alert_ratio(held_before, rules_version);
        // A threshold stays marked as sent while the ratio reaches it. Without a ratio all marks stay, except on an
        // unlimited lineage since `SPENT_ALERTS`.
        let stays_marked = |percent: &u8| {
            ratio.map_or(!self.is_unlimited() || rules_version < SPENT_ALERTS, |ratio| {
                reaches(*percent, ratio)
            })
        };
        self.crossed &= (1..=100)
            .filter(stays_marked)
            .fold(threshold_bit(FORECAST), |all, percent| all | threshold_bit(percent));
        self.held_full_since_ms = 0;
    }

    /// Lets only the event of a refusal come again.
    pub(crate) fn rearm_refusal_alert(&mut self) {
        self.crossed &= !threshold_bit(REFUSING);
        self.held_full_since_ms = 0;
    }

    /// Whether the alert about refusals was sent, and still holds.
    pub(crate) fn is_refusing(&self) -> bool {
        self.crossed & threshold_bit(REFUSING) != 0 && self.is_nearly_full()
    }

    /// Whether spending and holds together leave little.
    pub(crate) fn is_nearly_full(&self) -> bool {
        ratio(self, 0).is_some_and(|ratio| reaches(REFUSING_PERCENT_MIN, ratio))
    }

    /// What the book must record if the lineage refuses a request now. A budget with room refuses only requests that
    /// are too large, which needs no alert. `held_ms`: how long holds must have filled the budget before the alert is
    /// due.
    pub(crate) fn find_refusal_alert(
        &self,
        reason: Reason,
        held_before: u128,
        now_ms: u64,
        held_ms: u64,
    ) -> Option<RefusalAlert> {
        if self.ladder.is_none()
            || self.kind != LimitKind::Total
            || self.crossed & threshold_bit(REFUSING) != 0
        {
            return None;
        }
        let spent = self.alert_ratio(held_before, SPENT_ALERTS)?;
        match (reason, self.held_full_since_ms) {
            // The request is larger than the whole limit. That causes an alert only if the budget is spent.
            (Reason::NeverFits, _) => reaches(100, spent).then_some(RefusalAlert::Refusing),
            _ if reaches(REFUSING_PERCENT_MIN, spent) => Some(RefusalAlert::Refusing),
            _ if !self.is_nearly_full() => None,
            // The budget is nearly full only because of holds. The first refusal starts the waiting time; 0 means not
            // started.
            (_, 0) => Some(RefusalAlert::HeldFull),
            (_, since_ms) => (now_ms.saturating_sub(since_ms) >= held_ms).then_some(RefusalAlert::Refusing),
        }
    }
}
