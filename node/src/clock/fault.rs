//! The reasons why a leader may not put a time stamp on a log entry, and their messages: its clock is wrong, or it
//! knows too few other clocks.

use std::fmt;

/// Why a leader may not stamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClockFault {
    /// The clocks of fewer members than a quorum are known.
    NoQuorum {
        /// Members whose clock is known, this node included.
        known: usize,
        /// Size of a quorum.
        needed: usize,
    },
    /// The wall clock differs too much from the members' time.
    Off {
        /// The node with this clock.
        node_id: u64,
        /// By how much, ms (positive: ahead).
        by_ms: i64,
    },
}

impl fmt::Display for ClockFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ClockFault::NoQuorum { known, needed } => {
                write!(f, "this node knows the clocks of only {known} nodes, and needs {needed}")
            }
            ClockFault::Off { node_id, by_ms } => {
                let side = if *by_ms > 0 { "ahead of" } else { "behind" };
                let by = format_duration(by_ms.unsigned_abs());
                write!(f, "the clock of node {node_id} is {by} {side} the nodes' time; set this clock")
            }
        }
    }
}

/// A length of time for people, rounded: `600 ms`, `11 s`, `8 h 5 min`.
pub(crate) fn format_duration(ms: u64) -> String {
    let minutes = ms.saturating_add(30_000) / 60_000;
    match ms {
        0..10_000 => format!("{ms} ms"),
        10_000..120_000 => format!("{} s", (ms + 500) / 1_000),
        120_000..7_200_000 => format!("{minutes} min"),
        7_200_000..172_800_000 if minutes.is_multiple_of(60) => format!("{} h", minutes / 60),
        7_200_000..172_800_000 => format!("{} h {} min", minutes / 60, minutes % 60),
        _ => format!("{} days", minutes / 1_440),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_of_time_are_for_people() {
        for (ms, text) in [
            (600, "600 ms"),
            (11_000, "11 s"),
            (29_099_999, "8 h 5 min"),
            (28_800_000, "8 h"),
            (259_200_000, "3 days"),
        ] {
            assert_eq!(format_duration(ms), text);
        }
        let fault = ClockFault::Off { node_id: 2, by_ms: 28_800_000 };
        assert_eq!(fault.to_string(), "the clock of node 2 is 8 h ahead of the nodes' time; set this clock");
    }
}
