//! A time as a plan writes it. The parser is here, and not in a library, since all nodes must accept exactly the same texts.

use std::fmt;
use std::str::FromStr;

use crate::exact::Exact;

const FIRST_YEAR: u64 = 1970;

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
    let [year @ FIRST_YEAR..=9999, month @ 1..=12, day @ 1..=31, hour @ ..24, minute @ ..60, second @ ..60] =
        parts
    else {
        return None;
    };
    if day > count_days(year, month) {
        return None;
    }
    let leap_days = count_leap_years(year.minus(1)).minus(count_leap_years(FIRST_YEAR));
    let days_of_year = (1..month).map(|earlier| count_days(year, earlier)).fold(day.minus(1), Exact::plus);
    let days = year.minus(FIRST_YEAR).times(365).plus(leap_days).plus(days_of_year);
    let seconds = days.times(24).plus(hour).times(60).plus(minute).times(60).plus(second);
    Some(UtcTime { unix_ms: seconds.times(1_000), parts })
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
