//! The calendars of the tests. Real bounds come from time zone data, but the book accepts any increasing bounds. Here days last
//! one to three minutes, months last three days, and all have different lengths.

use std::sync::Arc;

use holdfast_ledger::command::EpochBounds;
use holdfast_ledger::plan::{Calendar, Period};
use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan};

/// The start of all scripts. It is not the bound of any epoch.
pub const BEGIN_MS: u64 = 1_800_000_003_217;

const FIRST_BOUND_MS: u64 = BEGIN_MS - 500_000;

/// The number of days in an epoch.
fn stride(calendar: &Calendar) -> u64 {
    if matches!(calendar.period, Period::Month(_)) { 3 } else { 1 }
}

/// The bound before day `at`.
fn bound(at: u64) -> u64 {
    FIRST_BOUND_MS + at * 120_000 + (at * 7_919) % 50_021
}

/// Start and end of the epoch that an instant lies in, found by scanning.
pub fn epoch_at(calendar: &Calendar, ms: u64) -> (u64, u64) {
    match calendar.period {
        Period::Seconds(seconds) => {
            let length = u64::from(seconds) * 1_000;
            (ms - ms % length, ms - ms % length + length)
        }
        Period::Lifetime => (0, u64::MAX),
        Period::Anchored { months, anchor_ms } => {
            let anchor =
                Timestamp::from_millisecond(anchor_ms as i64).unwrap().to_zoned_datetime(TimeZone::UTC);
            let date = |count: i64| {
                anchor.checked_add((count * i64::from(months)).months()).unwrap().timestamp().as_millisecond()
                    as u64
            };
            let guess = (ms as i64 - anchor_ms as i64) / (2_629_746_000 * i64::from(months));
            let count = (guess - 2..).find(|count| date(count + 1) > ms).unwrap();
            (date(count), date(count + 1))
        }
        _ => {
            let mut at = ms.saturating_sub(FIRST_BOUND_MS + 50_021) / 120_000;
            while bound(at + 1) <= ms {
                at += 1;
            }
            let stride = stride(calendar);
            let first = at - at % stride;
            (bound(first), bound(first + stride))
        }
    }
}

/// The bounds that a leader would add so that a calendar is known beyond an instant.
pub fn bounds_until(calendar: &Arc<Calendar>, known_until_ms: Option<u64>, ms: u64) -> EpochBounds {
    // Continues a known list from the start of its last epoch.
    let stride = stride(calendar);
    let continued = known_until_ms
        .and_then(|known| (0..).step_by(stride as usize).find(|at| bound(*at + stride) >= known));
    let mut at = continued.unwrap_or(0);
    let mut bounds_ms = vec![bound(at)];
    while bound(at) <= ms + 400_000 {
        at += stride;
        bounds_ms.push(bound(at));
    }
    EpochBounds { calendar: Arc::clone(calendar), bounds_ms }
}
