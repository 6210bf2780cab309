//! Writes the alert events of a lineage: it has reached a threshold of its ladder, it is forecast to run out, or it has
//! begun to refuse requests. `accounts/lineage/alerts.rs` decides when an alert is due, and notes it in the lineage's
//! field `crossed`.

use std::ops::Range;
use std::sync::Arc;

use crate::answer::Tier;
use crate::book::accounts::lineage::alerts::{RefusalAlert, threshold_bit};
use crate::book::reservations::judge::{find_refusal_reason, ratio, reaches};
use crate::book::{Book, LineageRequest, Path};
use crate::event::{EventKind, FORECAST, Progress, REFUSING};
use crate::exact::Exact;
use crate::limits::HELD_FULL_MS_MAX;
use crate::plan::{runs_out_ms, should_alert_on_forecast};
use crate::record::Lineage;
use crate::rules::{ALERT_AMOUNTS, SPENT_ALERTS};
use crate::unit::{Amounts, Unit, saturate};

impl Book {
    /// Writes the alert events of a lineage that are due. `has_spent`: the command has booked usage on it. The forecast
    /// is checked only then: it also changes with time alone, and its event must not depend on when else the book looks
    /// at the lineage.
    pub(crate) fn announce_crossings(&mut self, row_index: u32, has_spent: bool) {
        if self
            .lineages
            .find(row_index)
            .is_some_and(|row| row.held_full_since_ms > 0 && !row.is_nearly_full())
        {
            self.lineages.get_mut(row_index).held_full_since_ms = 0;
        }
        let Some(row) = self.lineages.find(row_index) else { return };
        let Some(ladder) = row.ladder else { return };
        let tiers =
            [(ladder.alert_percent, Tier::DegradedLight), (ladder.degrade_percent, Tier::DegradedHeavy)];
        let of_tiers = threshold_bit(ladder.alert_percent) | threshold_bit(ladder.degrade_percent);
        // The bits of all thresholds whose alert is not sent yet: the two that begin a tier, and those that only
        // notify.
        let mut untold = ladder.notify.percents().fold(of_tiers, |all, percent| all | threshold_bit(percent))
            & !row.crossed;
        let may_forecast =
            has_spent && ladder.notify.has_forecast() && row.crossed & threshold_bit(FORECAST) == 0;
        if untold == 0 && !may_forecast {
            return;
        }
        let Some(ratio) =
            row.alert_ratio(self.held_on_earlier_accounts(row_index, row), self.header.rules_version)
        else {
            return;
        };
        let now_ms = self.header.clock_ms;
        let tells_forecast = may_forecast
            && self
                .forecast_inputs(row, ratio)
                .is_some_and(|(used, left, period)| should_alert_on_forecast(used, left, period, now_ms));
        // Sends the alerts in ascending order, up to the first threshold that is not reached.
        while untold != 0 {
            let percent = untold.trailing_zeros() as u8;
            if !reaches(percent, ratio) {
                break;
            }
            untold &= !threshold_bit(percent);
            if of_tiers & threshold_bit(percent) == 0 {
                self.push_threshold_event(row_index, percent, Tier::Normal, ratio);
            }
            // Both tiers may begin at one threshold.
            for (_, tier) in tiers.into_iter().filter(|(begins, _)| *begins == percent) {
                self.push_threshold_event(row_index, percent, tier, ratio);
            }
        }
        if tells_forecast {
            self.push_threshold_event(row_index, FORECAST, Tier::Normal, ratio);
        }
    }

    /// Allows the alerts of those thresholds again that the lineage is now below.
    pub(crate) fn rearm_thresholds(&mut self, row_index: u32) {
        let held_before = self.held_on_earlier_accounts(row_index, self.lineages.get(row_index));
        self.lineages.get_mut(row_index).rearm_alerts(held_before, self.header.rules_version);
    }

    /// What the book must record if a lineage refuses this request. `None`: it does not refuse, or there is nothing new
    /// to record.
    pub(crate) fn find_refusal_alert(
        &self,
        request: &LineageRequest<'_>,
        path: &Path,
        now_ms: u64,
    ) -> Option<RefusalAlert> {
        if self.header.rules_version < SPENT_ALERTS {
            return None;
        }
        let route = &self.plan()?.plan.routes[path.route];
        let reason = find_refusal_reason(request)?;
        if self.find_freeze_for_path(path).is_some() {
            return None;
        }
        request.lineage.find_refusal_alert(
            reason,
            request.held_before,
            now_ms,
            route.usage_deadline_ms.min(HELD_FULL_MS_MAX),
        )
    }

    /// Notes the refusal of a request on the budgets that refuse it. The path's lineages were touched.
    #[cold]
    pub(crate) fn note_refusal(&mut self, path: &Path, least: &Amounts) {
        let now_ms = self.header.clock_ms;
        for (row_index, unit) in path.legs.iter().filter_map(|leg| Some((leg.row_index()?, leg.unit))) {
            if self.header.rules_version < SPENT_ALERTS {
                return;
            }
            // A lowered limit may have reached a threshold. Its event must come first, since it arms the event of a refusal.
            self.announce_crossings(row_index, false);
            let lineage = self.lineages.get(row_index);
            let request = LineageRequest::new(
                lineage,
                least.get(unit),
                self.held_on_earlier_accounts(row_index, lineage),
            );
            match self.find_refusal_alert(&request, path, now_ms).zip(ratio(lineage, 0)) {
                Some((RefusalAlert::HeldFull, _)) => {
                    self.lineages.get_mut(row_index).held_full_since_ms = now_ms
                }
                Some((RefusalAlert::Refusing, ratio)) => {
                    self.push_threshold_event(row_index, REFUSING, Tier::Normal, ratio)
                }
                None => {}
            }
        }
    }

    #[cold]
    fn push_threshold_event(&mut self, row_index: u32, percent: u8, tier: Tier, ratio: (u128, u128)) {
        let row = self.lineages.get_mut(row_index);
        // Each new threshold allows the alert about refusals again.
        if percent != FORECAST {
            row.crossed &= !threshold_bit(REFUSING);
        }
        row.crossed |= threshold_bit(percent);
        let row = self.lineages.get(row_index);
        let progress = (self.header.rules_version >= ALERT_AMOUNTS)
            .then(|| Box::new(self.build_progress(row, percent, ratio)));
        let lineage = Arc::clone(&row.key);
        let epoch_start_ms = row.current.epoch_start_ms;
        self.push_event(EventKind::Crossed { lineage, epoch_start_ms, percent, tier, progress });
    }

    fn build_progress(&self, row: &Lineage, percent: u8, ratio: (u128, u128)) -> Progress {
        let of_money = self.plan().filter(|_| row.unit == Unit::Micros);
        Progress {
            unit: row.unit,
            currency: of_money.and_then(|published| published.plan.currency.clone()),
            used: saturate(ratio.0),
            allowed: saturate(ratio.1),
            epoch_end_ms: row.epoch_end_ms,
            runs_out_ms: self
                .forecast_inputs(row, ratio)
                .filter(|_| percent != REFUSING)
                .and_then(|(used, left, period)| runs_out_ms(used, left, period, self.header.clock_ms)),
        }
    }

    /// What a lineage has used in its epoch, what is left, and the epoch. Holds count as left, since most of a hold returns.
    /// Repaid debt of earlier epochs counts as neither. `None`: the lineage has no epoch with an end.
    fn forecast_inputs(
        &self,
        row: &Lineage,
        (taken, allowance): (u128, u128),
    ) -> Option<(u64, u64, Range<u64>)> {
        let held = if row.alerts_ignore_holds(self.header.rules_version) { 0 } else { row.held() };
        let used = taken.saturating_sub(held).saturating_sub(row.earlier_repaid);
        let left = allowance.saturating_sub(used.plus(row.earlier_repaid));
        Some((saturate(used), saturate(left), row.current.epoch_start_ms?..row.epoch_end_ms?))
    }
}
