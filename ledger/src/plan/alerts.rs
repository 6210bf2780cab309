//! The setting `notify` of a limit, which asks for alert events at further thresholds, such as 50 % of a budget. Unlike
//! the thresholds of tiers, these do not change how requests are served. This file also computes the forecast of when a
//! budget runs out.

use std::fmt;
use std::ops::Range;

use crate::exact::Exact;
use crate::limits::NOTIFY_THRESHOLDS_MAX;

/// The `notify` setting among a limit's thresholds: events that change no tier.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Notify {
    /// Ascending. Unused elements are 0 and come last.
    percents: [u8; NOTIFY_THRESHOLDS_MAX],
    forecast: bool,
}

impl Notify {
    /// `None`: a threshold is not from 1 to 100, or there are more than [`NOTIFY_THRESHOLDS_MAX`] different ones.
    pub fn new(percents: impl IntoIterator<Item = u8>, forecast: bool) -> Option<Notify> {
        let mut sorted: Vec<u8> = percents.into_iter().collect();
        sorted.sort_unstable();
        sorted.dedup();
        let mut percents = [0; NOTIFY_THRESHOLDS_MAX];
        percents.get_mut(..sorted.len())?.copy_from_slice(&sorted);
        sorted.iter().all(|percent| (1..=100).contains(percent)).then_some(Notify { percents, forecast })
    }

    /// The thresholds in percent, ascending.
    pub fn percents(&self) -> impl Iterator<Item = u8> + use<> {
        self.percents.into_iter().take_while(|percent| *percent > 0)
    }

    /// Whether an event tells that the limit will run out.
    pub fn has_forecast(&self) -> bool {
        self.forecast
    }

    /// Whether it asks for no event.
    pub fn is_empty(&self) -> bool {
        *self == Notify::default()
    }

    /// The thresholds as one number, a byte each. The lowest byte has the lowest threshold.
    pub fn packed(&self) -> u64 {
        u64::from_le_bytes(self.percents)
    }
}

/// As a plan writes it: `[50%, 99%, forecast]`.
impl fmt::Display for Notify {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut words: Vec<String> = self.percents().map(|percent| format!("{percent}%")).collect();
        words.extend(self.forecast.then(|| "forecast".to_owned()));
        write!(f, "[{}]", words.join(", "))
    }
}

/// Whether less than a tenth of a period has passed, which says too little about the pace.
pub fn is_too_early_to_forecast(period: &Range<u64>, now_ms: u64) -> bool {
    now_ms.saturating_sub(period.start) < period.end.saturating_sub(period.start) / 10
}

/// The forecast: when a total runs out, ms, if usage continues at its average rate since the period began. `None`: it lasts to
/// the end of its period, it has run out already, or it is too early to tell.
pub fn runs_out_ms(used: u64, left: u64, period: Range<u64>, now_ms: u64) -> Option<u64> {
    if left == 0 || is_too_early_to_forecast(&period, now_ms) {
        return None;
    }
    let passed_ms = u128::from(now_ms.saturating_sub(period.start));
    let lasts_ms = u128::from(left).times(passed_ms).checked_div(u128::from(used))?;
    now_ms.checked_add(u64::try_from(lasts_ms).ok()?).filter(|at_ms| *at_ms < period.end)
}

/// Whether to send the forecast alert, which comes only once in a period. At least a quarter must be used (a third of
/// what is left), and the rest must run out before the last twentieth of the period.
pub(crate) fn should_alert_on_forecast(used: u64, left: u64, period: Range<u64>, now_ms: u64) -> bool {
    let soon_ms = period.end.minus(period.end.saturating_sub(period.start) / 20);
    used >= left.div_ceil(3) && runs_out_ms(used, left, period, now_ms).is_some_and(|at_ms| at_ms < soon_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 86_400_000;
    const MONTH: Range<u64> = 100 * DAY..130 * DAY;

    #[test]
    fn half_in_ten_days_runs_out_after_twenty() {
        assert_eq!(runs_out_ms(500, 500, MONTH, 110 * DAY), Some(120 * DAY));
        assert_eq!(runs_out_ms(u64::MAX, u64::MAX, MONTH, 110 * DAY), Some(120 * DAY));
        assert_eq!(runs_out_ms(500, 500, MONTH, 103 * DAY), Some(106 * DAY));
    }

    #[test]
    fn no_forecast_without_a_pace_or_if_it_lasts() {
        for (used, left, now_ms) in [
            (500, 500, 103 * DAY - 1),
            (500, 500, 99 * DAY),
            (500, 500, 115 * DAY),
            (0, 500, 110 * DAY),
            (500, 0, 110 * DAY),
            (1, u64::MAX, 110 * DAY),
            (500, 500, u64::MAX),
        ] {
            assert_eq!(runs_out_ms(used, left, MONTH, now_ms), None, "{used} {left} {now_ms}");
        }
    }

    #[test]
    fn thresholds_are_sorted_and_bounded() {
        let shown = |percents: &[u8]| Notify::new(percents.iter().copied(), true).map(|all| all.to_string());
        assert_eq!(shown(&[99, 50, 99]).as_deref(), Some("[50%, 99%, forecast]"));
        for wrong in [&[0][..], &[101], &[1, 2, 3, 4, 5, 6, 7, 8, 9]] {
            assert_eq!(shown(wrong), None, "{wrong:?}");
        }
    }
}
