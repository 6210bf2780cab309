//! Computes the bounds of epochs.
//!
//! A *shift* is a change of a zone's UTC offset, such as the start of summer time.
//!
//! Time zone data differs between machines and versions, so the book never computes these bounds. The leader
//! computes them ahead of time, and every replica takes them from the log entry.

use std::sync::Arc;

use holdfast_ledger::command::EpochBounds;
use holdfast_ledger::plan::{Calendar, Period};
use jiff::civil::Date;
use jiff::tz::TimeZone;
use jiff::{Span, Timestamp};

/// Number of epochs whose end the book must know at any time, including the current one.
pub const EPOCHS_AHEAD: usize = 2;

/// Most bounds of one calendar in one entry: half a year of hours, 32 KiB.
/// After a longer silence the next entries carry the rest.
pub const EPOCH_BOUNDS_PER_ENTRY_MAX: usize = 4096;

/// Why no bounds can be computed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CalendarError {
    /// The zone is not in this machine's time zone data.
    #[error("this node's time zone data has no zone {0:?}")]
    UnknownZone(String),
    /// The instant is outside the years that calendars are computed for.
    #[error("the instant {0} ms is outside the supported years")]
    OutOfRange(u64),
}

/// A calendar's rule with its zone looked up.
struct ZonedCalendar {
    period: Period,
    zone: TimeZone,
}

/// Whether log entries must carry the bounds of `calendar`. `Seconds` and `Lifetime` need none.
pub fn needs_bounds(calendar: &Calendar) -> bool {
    calendar.period.wants_bounds()
}

/// The bounds to put into an entry stamped `at_ms`. `known_until_ms` is the end of the last epoch that the book
/// knows. `None` if the book already knows enough epochs after the current one.
///
/// # Errors
/// This machine does not know the zone, or the instant is outside the supported years.
pub fn bounds_wanted(
    calendar: &Arc<Calendar>,
    at_ms: u64,
    known_until_ms: Option<u64>,
) -> Result<Option<EpochBounds>, CalendarError> {
    if !needs_bounds(calendar) {
        return Ok(None);
    }
    let rule = ZonedCalendar::from_calendar(calendar)?;
    let first = match known_until_ms {
        Some(known) => known,
        None => rule.find_epoch_start(at_ms)?,
    };
    let mut until = at_ms;
    for _ in 0..EPOCHS_AHEAD {
        until = rule.find_next_bound(until)?;
    }
    if first >= until {
        return Ok(None);
    }
    // Twice as far as needed, so that an entry carries bounds once in EPOCHS_AHEAD epochs, not in each.
    for _ in 0..EPOCHS_AHEAD {
        until = rule.find_next_bound(until)?;
    }
    let mut bounds_ms = vec![first];
    let mut last = first;
    while last < until && bounds_ms.len() < EPOCH_BOUNDS_PER_ENTRY_MAX {
        last = rule.find_next_bound(last)?;
        bounds_ms.push(last);
    }
    Ok(Some(EpochBounds { calendar: calendar.clone(), bounds_ms }))
}

/// The latest time to extend the bounds, ms: the book then still knows the current epoch and the next one.
pub fn extend_before_ms(known_until_ms: u64, calendar: &Calendar) -> u64 {
    const HOUR_MS: u64 = 3_600_000;
    // The longest epoch of each period: a day has 25 hours when the clocks go back.
    let epoch_ms_max = match calendar.period {
        Period::Seconds(_) | Period::Lifetime | Period::Anchored { .. } => return u64::MAX,
        Period::Hour => 2 * HOUR_MS,
        Period::Day => 25 * HOUR_MS,
        Period::Week(_) => 169 * HOUR_MS,
        Period::Month(_) => (31 * 24 + 1) * HOUR_MS,
        Period::Year(_) => (366 * 24 + 1) * HOUR_MS,
        Period::Days(days) => (u64::from(days) * 24 + 1) * HOUR_MS,
    };
    known_until_ms.saturating_sub(epoch_ms_max * (EPOCHS_AHEAD as u64 - 1))
}

impl ZonedCalendar {
    fn from_calendar(calendar: &Calendar) -> Result<Self, CalendarError> {
        let unknown = |_| CalendarError::UnknownZone(calendar.zone.clone());
        Ok(ZonedCalendar { period: calendar.period, zone: TimeZone::get(&calendar.zone).map_err(unknown)? })
    }

    /// The start of the epoch that `at_ms` is in.
    fn find_epoch_start(&self, at_ms: u64) -> Result<u64, CalendarError> {
        if self.period == Period::Hour {
            let at = timestamp(at_ms)?;
            let local_s = at.as_second() + i64::from(self.zone.to_offset(at).seconds());
            let start_s = at.as_second() - local_s.rem_euclid(3600);
            // After a shift that is not a whole number of hours, this may be before the shift.
            return Ok(seconds_to_ms(start_s));
        }
        let zoned = timestamp(at_ms)?.to_zoned_datetime(self.zone.clone());
        let out_of_range = || CalendarError::OutOfRange(at_ms);
        self.find_day_start(self.first_day(zoned.date()).ok_or_else(out_of_range)?, at_ms)
    }

    /// The first bound after `at_ms`.
    fn find_next_bound(&self, at_ms: u64) -> Result<u64, CalendarError> {
        if self.period == Period::Hour {
            return self.next_hour(at_ms);
        }
        let zoned = timestamp(at_ms)?.to_zoned_datetime(self.zone.clone());
        let out_of_range = || CalendarError::OutOfRange(at_ms);
        let first = self.first_day(zoned.date()).ok_or_else(out_of_range)?;
        let mut next = self.first_day_of_next_epoch(first).ok_or_else(out_of_range)?;
        // A zone may skip a whole day: that day starts together with the next one.
        loop {
            let bound = self.find_day_start(next, at_ms)?;
            if bound > at_ms {
                return Ok(bound);
            }
            next = self.first_day_of_next_epoch(next).ok_or_else(out_of_range)?;
        }
    }

    /// The first instant after `at_ms` at which the zone's clocks show a full hour.
    fn next_hour(&self, at_ms: u64) -> Result<u64, CalendarError> {
        let at = timestamp(at_ms)?;
        let offset_s = i64::from(self.zone.to_offset(at).seconds());
        let local_s = at.as_second() + offset_s;
        let next_without_shift_s = at.as_second() - local_s.rem_euclid(3600) + 3600;
        let shift = self.zone.following(at).next().map(|t| t.timestamp().as_second());
        let next_s = match shift {
            // The offset changes no later than the next full hour. Round the time of the shift up to a full hour of the
            // new local time.
            Some(shift_s) if shift_s <= next_without_shift_s => {
                let new_offset_s =
                    i64::from(self.zone.to_offset(timestamp(seconds_to_ms(shift_s))?).seconds());
                shift_s + (-(shift_s + new_offset_s)).rem_euclid(3600)
            }
            _ => next_without_shift_s,
        };
        Ok(seconds_to_ms(next_s))
    }

    /// The first day of the epoch that `date` is in.
    fn first_day(&self, date: Date) -> Option<Date> {
        match self.period {
            Period::Week(first) => {
                let days_into_week =
                    (date.weekday().to_monday_one_offset() + 7 - i8::try_from(first).ok()?) % 7;
                date.checked_sub(Span::new().try_days(days_into_week).ok()?).ok()
            }
            Period::Month(first) => {
                let start = date.with().day(i8::try_from(first).ok()?).build().ok()?;
                if start <= date {
                    Some(start)
                } else {
                    start.checked_sub(Span::new().try_months(1).ok()?).ok()
                }
            }
            Period::Year(first) => {
                let start = date.with().month(i8::try_from(first).ok()?).day(1).build().ok()?;
                if start <= date {
                    Some(start)
                } else {
                    start.checked_sub(Span::new().try_years(1).ok()?).ok()
                }
            }
            Period::Days(days) => {
                let days_since_1970 = Date::constant(1970, 1, 1).until(date).ok()?.get_days();
                date.checked_sub(
                    Span::new().try_days(days_since_1970.rem_euclid(i32::from(days.max(1)))).ok()?,
                )
                .ok()
            }
            Period::Day | Period::Hour | Period::Seconds(_) | Period::Lifetime | Period::Anchored { .. } => {
                Some(date)
            }
        }
    }

    /// The first day of the epoch after the one that starts on `first`.
    fn first_day_of_next_epoch(&self, first: Date) -> Option<Date> {
        let span = match self.period {
            Period::Week(_) => Span::new().try_days(7),
            Period::Month(_) => Span::new().try_months(1),
            Period::Year(_) => Span::new().try_years(1),
            Period::Days(days) => Span::new().try_days(days.max(1)),
            Period::Day | Period::Hour | Period::Seconds(_) | Period::Lifetime | Period::Anchored { .. } => {
                Span::new().try_days(1)
            }
        };
        first.checked_add(span.ok()?).ok()
    }

    /// The first instant of a day in the zone: 00:00, or later if a shift skips midnight.
    fn find_day_start(&self, date: Date, at_ms: u64) -> Result<u64, CalendarError> {
        let out_of_range = |_| CalendarError::OutOfRange(at_ms);
        let start = date
            .to_zoned_datetime(self.zone.clone())
            .and_then(|zoned| zoned.start_of_day())
            .map_err(out_of_range)?;
        Ok(seconds_to_ms(start.timestamp().as_second()))
    }
}

fn timestamp(at_ms: u64) -> Result<Timestamp, CalendarError> {
    let out_of_range = || CalendarError::OutOfRange(at_ms);
    Timestamp::from_millisecond(i64::try_from(at_ms).map_err(|_| out_of_range())?).map_err(|_| out_of_range())
}

/// Seconds since 1970 as ms. An epoch that began before 1970 begins at 0: the book has no earlier time.
fn seconds_to_ms(seconds: i64) -> u64 {
    u64::try_from(seconds).unwrap_or(0) * 1_000
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const HOUR: u64 = 3_600_000;

    fn calendar(period: Period, zone: &str) -> Arc<Calendar> {
        Arc::new(Calendar { period, zone: zone.into() })
    }

    fn ms(text: &str) -> u64 {
        text.parse::<Timestamp>().unwrap().as_millisecond() as u64
    }

    fn bounds(period: Period, zone: &str, at: &str) -> Vec<u64> {
        bounds_wanted(&calendar(period, zone), ms(at), None).unwrap().unwrap().bounds_ms
    }

    fn hours(bounds: &[u64]) -> Vec<u64> {
        bounds.windows(2).map(|w| (w[1] - w[0]) / HOUR).collect()
    }

    #[test]
    fn days_of_amsterdam_have_23_and_25_hours_when_the_clocks_change() {
        let spring = bounds(Period::Day, "Europe/Amsterdam", "2026-03-28T12:00:00Z");
        assert_eq!(spring[0], ms("2026-03-27T23:00:00Z"));
        assert_eq!(&hours(&spring)[..3], &[24, 23, 24]);
        let autumn = bounds(Period::Day, "Europe/Amsterdam", "2026-10-24T12:00:00Z");
        assert_eq!(&hours(&autumn)[..3], &[24, 25, 24]);
        assert_eq!(autumn[1], ms("2026-10-24T22:00:00Z"));
    }

    #[test]
    fn months_of_tokyo_start_at_its_midnight() {
        let found = bounds(Period::Month(1), "Asia/Tokyo", "2026-07-31T14:59:59.999Z");
        assert_eq!(found[0], ms("2026-06-30T15:00:00Z"));
        assert_eq!(found[1], ms("2026-07-31T15:00:00Z"));
        let found = bounds(Period::Month(1), "Asia/Tokyo", "2026-07-31T15:00:00Z");
        assert_eq!(found[0], ms("2026-07-31T15:00:00Z"));
    }

    #[test]
    fn the_month_after_february_is_march() {
        let found = bounds(Period::Month(1), "UTC", "2027-02-20T00:00:00Z");
        assert_eq!(&found[..2], &[ms("2027-02-01T00:00:00Z"), ms("2027-03-01T00:00:00Z")]);
    }

    #[test]
    fn anchors_move_weeks_months_and_years() {
        // 2026-11-30 is a Monday.
        let at = "2026-11-30T10:00:00Z";
        assert_eq!(bounds(Period::Week(1), "UTC", at)[0], ms("2026-11-30T00:00:00Z"));
        assert_eq!(
            bounds(Period::Week(7), "UTC", at)[..2],
            [ms("2026-11-29T00:00:00Z"), ms("2026-12-06T00:00:00Z")]
        );
        assert_eq!(
            bounds(Period::Month(28), "UTC", at)[..2],
            [ms("2026-11-28T00:00:00Z"), ms("2026-12-28T00:00:00Z")]
        );
        assert_eq!(bounds(Period::Month(28), "UTC", "2026-03-01T00:00:00Z")[0], ms("2026-02-28T00:00:00Z"));
        assert_eq!(
            bounds(Period::Year(4), "UTC", at)[..2],
            [ms("2026-04-01T00:00:00Z"), ms("2027-04-01T00:00:00Z")]
        );
        assert_eq!(bounds(Period::Year(12), "UTC", at)[0], ms("2025-12-01T00:00:00Z"));
    }

    #[test]
    fn blocks_of_days_count_from_1970() {
        let found = bounds(Period::Days(30), "UTC", "1970-02-15T00:00:00Z");
        assert_eq!(&found[..3], &[30 * 24 * HOUR, 60 * 24 * HOUR, 90 * 24 * HOUR]);
    }

    #[test]
    fn hours_follow_the_clock_on_the_wall() {
        let found = bounds(Period::Hour, "Asia/Kolkata", "2026-01-01T00:10:00Z");
        assert_eq!(&found[..2], &[ms("2025-12-31T23:30:00Z"), ms("2026-01-01T00:30:00Z")]);
        // Lord Howe shifts by half an hour: 02:00 becomes 02:30, so one of its hours has 30 minutes less.
        let spring = bounds(Period::Hour, "Australia/Lord_Howe", "2026-10-03T14:40:00Z");
        let lengths: Vec<u64> = spring.windows(2).map(|w| (w[1] - w[0]) / 60_000).collect();
        assert!(lengths.iter().all(|l| *l == 60 || *l == 90), "{lengths:?}");
        assert!(lengths.contains(&90), "{lengths:?}");
        let utc = bounds(Period::Hour, "Europe/Amsterdam", "2026-10-24T23:10:00Z");
        assert!(hours(&utc).iter().all(|h| *h == 1), "the hour that comes twice is two epochs");
    }

    #[test]
    fn a_midnight_that_does_not_exist_starts_later() {
        // Beirut's clocks went from 00:00 to 01:00 on 2022-03-27.
        let found = bounds(Period::Day, "Asia/Beirut", "2022-03-26T12:00:00Z");
        assert_eq!(found[1], ms("2022-03-26T22:00:00Z"));
        assert_eq!(&hours(&found)[..3], &[24, 23, 24]);
    }

    #[test]
    fn bounds_continue_what_is_known_without_a_gap_and_only_when_they_run_out() {
        let cal = calendar(Period::Day, "UTC");
        let at = ms("2026-11-30T10:00:00Z");
        let day = |n: u64| ms("2026-11-30T00:00:00Z") + n * 24 * HOUR;
        let first = bounds_wanted(&cal, at, None).unwrap().unwrap();
        assert_eq!(first.bounds_ms[0], day(0));
        let known = *first.bounds_ms.last().unwrap();
        assert_eq!(bounds_wanted(&cal, at, Some(known)).unwrap(), None);
        let late = bounds_wanted(&cal, known - HOUR, Some(known)).unwrap().unwrap();
        assert_eq!(late.bounds_ms[0], known);
        assert!(extend_before_ms(known, &cal) < known - 24 * HOUR);
        // After a long silence the bounds list the missed epochs too.
        let silent = bounds_wanted(&cal, at, Some(day(0) - 100 * 24 * HOUR)).unwrap().unwrap();
        assert!(
            silent.bounds_ms.len() > 100 && silent.bounds_ms.windows(2).all(|w| w[1] - w[0] == 24 * HOUR)
        );
        let forever = bounds_wanted(&calendar(Period::Hour, "UTC"), at, Some(0)).unwrap().unwrap();
        assert_eq!(forever.bounds_ms.len(), EPOCH_BOUNDS_PER_ENTRY_MAX);
    }

    #[test]
    fn unknown_zones_are_named_and_periods_without_bounds_need_no_zone() {
        let wrong = bounds_wanted(&calendar(Period::Day, "Mars/Olympus"), 0, None);
        assert_eq!(wrong, Err(CalendarError::UnknownZone("Mars/Olympus".into())));
        for period in [Period::Seconds(60), Period::Lifetime] {
            assert_eq!(bounds_wanted(&calendar(period, "Mars/Olympus"), 0, None), Ok(None));
        }
    }
}
