//! Counts and latencies that the callers of a load measured.

use std::collections::BTreeMap;

use hdrhistogram::Histogram;

/// Latencies are kept with three digits, from one microsecond to one hour, which is longer than any deadline.
const LATENCY_US_MAX: u64 = 3_600_000_000;
const DIGITS: u8 = 3;

/// Counts of one caller, or the sum of many. Latencies and errors include every operation that began in the measured
/// time. The rates include only those that also ended in that time. Chats are an exception: their rate includes every
/// chat that ended in the measured time.
#[derive(Clone, Debug)]
pub struct Tally {
    /// Commands that succeeded.
    pub operations: u64,
    /// Complete rounds.
    pub rounds: u64,
    /// Bytes of the requests and answers of all counted chats.
    pub bytes: u64,
    /// Refused requests of the storm.
    pub refused: u64,
    /// Settlements that were acknowledged, also outside the measured time.
    pub settled: u64,
    /// Settlements with an unknown outcome, also outside the measured time.
    pub settled_unknown: u64,
    /// Errors, by kind.
    pub errors: BTreeMap<&'static str, u64>,
    /// Microseconds from the call to its answer or error, for each command that began in the measured time.
    pub latency_us: Histogram<u64>,
}

impl Default for Tally {
    fn default() -> Self {
        Tally {
            operations: 0,
            rounds: 0,
            bytes: 0,
            refused: 0,
            settled: 0,
            settled_unknown: 0,
            errors: BTreeMap::new(),
            latency_us: new_histogram(),
        }
    }
}

impl Tally {
    /// Records the latency of one command.
    pub fn record_latency(&mut self, latency: std::time::Duration) {
        self.latency_us.saturating_record(u64::try_from(latency.as_micros()).unwrap_or(u64::MAX));
    }

    /// Counts one failed command.
    pub fn count_error(&mut self, kind: &'static str) {
        *self.errors.entry(kind).or_default() += 1;
    }

    /// Adds another caller's counts.
    pub fn merge(&mut self, other: &Tally) {
        self.operations += other.operations;
        self.rounds += other.rounds;
        self.bytes += other.bytes;
        self.refused += other.refused;
        self.settled += other.settled;
        self.settled_unknown += other.settled_unknown;
        for (kind, count) in &other.errors {
            *self.errors.entry(kind).or_default() += count;
        }
        self.latency_us += &other.latency_us;
    }

    /// A quantile of the latency in milliseconds.
    pub fn latency_ms(&self, quantile: f64) -> f64 {
        self.latency_us.value_at_quantile(quantile) as f64 / 1_000.0
    }
}

fn new_histogram() -> Histogram<u64> {
    match Histogram::new_with_bounds(1, LATENCY_US_MAX, DIGITS) {
        Ok(histogram) => histogram,
        Err(e) => unreachable!("the bounds are constants that hdrhistogram accepts: {e}"),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn sums_of_callers() {
        let mut total = Tally::default();
        for ms in [1, 2, 3] {
            let mut caller = Tally { operations: 1, rounds: 1, ..Tally::default() };
            caller.record_latency(Duration::from_millis(ms));
            caller.count_error("unknown");
            total.merge(&caller);
        }
        assert_eq!((total.operations, total.rounds, total.errors["unknown"]), (3, 3, 3));
        assert!((total.latency_ms(0.5) - 2.0).abs() < 0.01);
        assert!((total.latency_ms(1.0) - 3.0).abs() < 0.01);
    }
}
