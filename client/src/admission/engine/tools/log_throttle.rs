//! Log lines about single requests. There is at most one in each pause for each problem, so that many bad requests do
//! not fill the log.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::admission::engine::limits::ENVOY_NOTICE_PAUSE;

/// The problems that the log has lines about.
pub struct LogThrottle {
    pause: Duration,
    problems: Mutex<BTreeMap<&'static str, Notice>>,
}

impl Default for LogThrottle {
    fn default() -> Self {
        LogThrottle::new(ENVOY_NOTICE_PAUSE)
    }
}

#[derive(Default)]
struct Notice {
    last: Option<Instant>,
    /// Requests with this problem since the last line.
    requests: u64,
}

impl LogThrottle {
    pub(crate) fn new(pause: Duration) -> Self {
        LogThrottle { pause, problems: Mutex::default() }
    }

    /// Notes a request with a problem. If a line is due, returns how many requests it is about.
    pub fn note_problem(&self, problem: &'static str) -> Option<u64> {
        let mut problems = self.problems.lock();
        let notice = problems.entry(problem).or_default();
        notice.requests += 1;
        if notice.last.is_some_and(|last| last.elapsed() < self.pause) {
            return None;
        }
        notice.last = Some(Instant::now());
        Some(std::mem::take(&mut notice.requests))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_has_one_line_for_each_problem() {
        let log_throttle = LogThrottle::default();
        assert_eq!(log_throttle.note_problem("a"), Some(1));
        assert!((0..1_000).all(|_| log_throttle.note_problem("a").is_none()));
        assert_eq!(log_throttle.note_problem("b"), Some(1));
    }
}
