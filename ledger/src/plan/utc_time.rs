//! A time as a plan writes it. The parser is here, and not in a library, since all nodes must accept exactly the same texts.
//! The dates of billing periods are computed here too. UTC needs no time zone data.

use std::fmt;
use std::str::FromStr;

use crate::exact::Exact;

const FIRST_YEAR: u64 = 1970;

/// The milliseconds of all earlier years fit into 64 bits.
const YEAR_MAX: u64 = 500_000_000;

/// The form of a whole time. Each `0` stands for a digit. A date alone means its midnight.
const FORM: &str = "0000-00-00T00:00:00Z";

/// A second in UTC, from 1970 to 9999.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct UtcTime {
    unix_ms: u64,
    /// Year, month, day, hour, minute and second.
    parts: [u64; 6],
}

impl UtcTime {
    /// Milliseconds since the Unix epoch.
    pub fn unix_ms(self) -> u64 {
        self.unix_ms
    }

    /// The second that an instant lies in. `None`: it is after the year 9999.
    pub fn from_unix_ms(unix_ms: u64) -> Option<UtcTime> {
        let parts = split(unix_ms);
        (parts[0] <= 9999).then(|| UtcTime { unix_ms: join(parts), parts })
    }
}

/// Year, month, day, hour, minute and second of an instant.
fn split(unix_ms: u64) -> [u64; 6] {
    let seconds = unix_ms / 1_000;
    let days = seconds / 86_400;
    // 400 years have 146 097 days. The estimate is at most one year too high.
    let mut year = FIRST_YEAR.plus(days.plus(2).times(400) / 146_097);
    if count_days_before(year) > days {
        year.decrease(1);
    }
    let (mut month, mut day) = (1, days.minus(count_days_before(year)));
    while day >= count_days(year, month) {
        day.decrease(count_days(year, month));
        month.increase(1);
    }
    [year, month, day.plus(1), seconds / 3_600 % 24, seconds / 60 % 60, seconds % 60]
}

/// The reverse of [`split`].
fn join([year, month, day, hour, minute, second]: [u64; 6]) -> u64 {
    let days_of_year = (1..month).map(|earlier| count_days(year, earlier)).fold(day.minus(1), Exact::plus);
    let days = count_days_before(year).plus(days_of_year);
    days.times(24).plus(hour).times(60).plus(minute).times(60).plus(second).saturating_mul(1_000)
}

/// The dates that lie a multiple of some months before and after an anchor. A short month uses its last day. They are numbered
/// in order, and those before 1970 are the instant 0.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AnchoredDates {
    anchor: [u64; 6],
    months: u64,
}

impl AnchoredDates {
    pub(crate) fn new(anchor_ms: u64, months: u8) -> AnchoredDates {
        AnchoredDates { anchor: split(anchor_ms), months: months.max(1).into() }
    }

    /// The month of the date number 0, counted from the year 0.
    fn first_month(self) -> u64 {
        count_months(self.anchor).modulo(self.months)
    }

    /// The date with this number, ms. `None`: it is beyond all instants.
    pub(crate) fn date_ms(self, number: u64) -> Option<u64> {
        let months = number.checked_mul(self.months)?.checked_add(self.first_month())?;
        let (year, month) = (months / 12, (months % 12).plus(1));
        let [_, _, day, hour, minute, second] = self.anchor;
        match year {
            ..FIRST_YEAR => Some(0),
            FIRST_YEAR..YEAR_MAX => {
                Some(join([year, month, day.min(count_days(year, month)), hour, minute, second]))
            }
            _ => None,
        }
    }

    /// The number of the last date up to an instant.
    pub(crate) fn number_at(self, at_ms: u64) -> u64 {
        let number = count_months(split(at_ms)).minus(self.first_month()).divided_by(self.months);
        number.minus(self.date_ms(number).is_some_and(|date_ms| date_ms > at_ms).into())
    }
}

fn count_months([year, month, ..]: [u64; 6]) -> u64 {
    year.times(12).plus(month).minus(1)
}

fn count_days_before(year: u64) -> u64 {
    let leap_days = count_leap_years(year.minus(1)).minus(count_leap_years(FIRST_YEAR));
    year.minus(FIRST_YEAR).times(365).plus(leap_days)
}

fn count_leap_years(up_to: u64) -> u64 {
    (up_to / 4).minus(up_to / 100).plus(up_to / 400)
}

fn count_days(year: u64, month: u64) -> u64 {
    match month {
        2 => count_leap_years(year).minus(count_leap_years(year.minus(1))).plus(28),
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    }
}

fn read(text: &str) -> Option<UtcTime> {
    let whole = if text.contains('T') { text.to_owned() } else { format!("{text}T00:00:00Z") };
    if whole.replace(|c: char| c.is_ascii_digit(), "0") != FORM {
        return None;
    }
    let numbers = Vec::from_iter(whole.split(['-', 'T', ':', 'Z']).filter_map(|part| part.parse().ok()));
    let parts: [u64; 6] = numbers.try_into().ok()?;
    let [year @ FIRST_YEAR..=9999, month @ 1..=12, day @ 1..=31, ..24, ..60, ..60] = parts else {
        return None;
    };
    if day > count_days(year, month) {
        return None;
    }
    Some(UtcTime { unix_ms: join(parts), parts })
}

impl FromStr for UtcTime {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<UtcTime, Self::Err> {
        read(text).ok_or("is no time in UTC; write it as 2027-03-01, or as 2027-03-01T08:00:00Z")
    }
}

impl fmt::Display for UtcTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [year, month, day, hour, minute, second] = self.parts;
        write!(f, "{year}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}Z")
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::arithmetic_side_effects)]

    use jiff::{Timestamp, ToSpan, tz::TimeZone};

    use super::*;

    #[test]
    fn dates_are_those_of_a_calendar_library() {
        for step in 0..20_000 {
            // Some 144 days apart, so that they meet all days and times of the year.
            let anchor = Timestamp::from_second(step * 12_470_003).unwrap();
            let anchor_ms = anchor.as_millisecond() as u64;
            assert_eq!(UtcTime::from_unix_ms(anchor_ms + 999).unwrap().to_string(), anchor.to_string());
            let (months, count) = (if step % 2 == 0 { 1 } else { 12 }, step % 101 - 50);
            let date = anchor
                .to_zoned_datetime(TimeZone::UTC)
                .checked_add((i64::from(months) * count).months())
                .unwrap();
            let Ok(date_ms @ 1..) = u64::try_from(date.timestamp().as_millisecond()) else { continue };
            let dates = AnchoredDates::new(anchor_ms, months);
            assert_eq!(dates.date_ms(dates.number_at(date_ms)), Some(date_ms), "{anchor} {count}");
            assert_eq!(dates.number_at(date_ms - 1) + 1, dates.number_at(date_ms), "{anchor} {count}");
        }
    }
}
