//! The ledger's time, by which the leader stamps log entries.
//!
//! It runs by the monotonic clock and follows the members' clocks. The book's clock never goes back, so a wrong time would
//! stay for as long as the clocks were wrong. That is why the ledger does not follow a large step ahead: no time source corrects by
//! hours in normal operation.
//!
//! - **A step ahead of at most [`CLOCK_STEP_MAX`]** is followed at once: corrections, and machines that were paused.
//! - **A larger step ahead** is followed if the ledger may have missed that time, for example because all members were stopped. If
//!   not, the ledger goes on by the monotonic clock until the clocks are back, an operator confirms them, or they have shown the
//!   new time for [`CLOCK_STEP_PROOF`] times as long as the step.
//! - **Clocks that are behind the ledger** make it run slower, by one part in [`CLOCK_SLOWER`], until they agree. It never stands
//!   still. The time that it loses counts as missed.

use std::time::Duration;

use crate::limits::{CLOCK_SLOWER, CLOCK_STEP_MAX, CLOCK_STEP_PROOF, CLOCK_UNKNOWN_MAX};

/// The ledger's time at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LedgerTime {
    /// Time since the Unix epoch.
    pub(super) time: Duration,
    /// Time that the ledger may have missed.
    pub(super) missed: Duration,
}

impl LedgerTime {
    /// The time after a start of all members. They only know the clock of the book, and not how long they were stopped.
    pub(super) fn after_start(book_ms: u64) -> Self {
        let missed = if book_ms == 0 { Duration::MAX } else { CLOCK_UNKNOWN_MAX };
        LedgerTime { time: Duration::from_millis(book_ms), missed }
    }

    /// Whether this time comes only from the book. Another member may then know a more accurate time.
    pub(super) fn is_guess(self) -> bool {
        self.missed >= CLOCK_UNKNOWN_MAX
    }

    /// The time after `elapsed`, by the monotonic clock.
    pub(super) fn advanced_by(self, elapsed: Duration) -> Self {
        LedgerTime { time: self.time.saturating_add(elapsed), ..self }
    }

    /// The latest time of the members' clocks that the ledger follows at once.
    pub(super) fn latest_accepted_time(self) -> Duration {
        self.time.saturating_add(self.missed).saturating_add(CLOCK_STEP_MAX)
    }

    /// Goes on by `elapsed` and follows `clocks`, the time that the members' clocks show. `is_sure`: the clocks of a quorum agree
    /// on it.
    pub(super) fn follow(&mut self, elapsed: Duration, clocks: Duration, is_sure: bool) {
        let expected = self.advanced_by(elapsed);
        if clocks > expected.latest_accepted_time() {
            // The step is too large to follow. But `missed` grows while the clocks keep their new time, so the step is
            // accepted in the end.
            self.time = expected.time;
            self.missed = self.missed.saturating_add(elapsed / CLOCK_STEP_PROOF);
        } else if clocks >= expected.time {
            self.time = clocks;
            if is_sure {
                self.missed = Duration::ZERO;
            }
        } else {
            // The clocks are behind, so the ledger runs slower.
            self.time = clocks.max(expected.time.saturating_sub(elapsed / CLOCK_SLOWER));
            self.missed = self.missed.saturating_add(expected.time.saturating_sub(self.time));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_mins(1);
    const HOUR: Duration = Duration::from_hours(1);
    /// The true time when a test begins.
    const BEGIN: Duration = Duration::from_hours(20788 * 24);

    /// A ledger whose clocks have been right so far, and the true time.
    struct World {
        ledger: LedgerTime,
        now: Duration,
    }

    impl World {
        fn new() -> Self {
            World { ledger: LedgerTime { time: BEGIN, missed: Duration::ZERO }, now: BEGIN }
        }

        /// Lets time pass in minutes while the clocks are ahead of the true time by `ahead`, or behind it.
        fn pass(&mut self, time: Duration, ahead: Duration, behind: Duration) {
            for _ in 0..time.as_secs() / 60 {
                self.now += MINUTE;
                let before = self.ledger.time;
                self.ledger.follow(MINUTE, self.now + ahead - behind, true);
                assert!(self.ledger.time >= before + MINUTE / 10 * 9, "the ledger's time stands still");
            }
        }
    }

    #[test]
    fn a_step_of_hours_is_not_followed_and_leaves_nothing_behind() {
        let mut world = World::new();
        world.pass(HOUR, HOUR * 8, Duration::ZERO);
        assert_eq!(world.ledger.time, world.now);
        world.pass(HOUR * 10, HOUR * 8, Duration::ZERO);
        assert_eq!(world.ledger.time, world.now);
        world.pass(MINUTE, Duration::ZERO, Duration::ZERO);
        assert_eq!(world.ledger, LedgerTime { time: world.now, missed: Duration::ZERO });
    }

    #[test]
    fn a_step_that_lasts_is_believed() {
        let mut world = World::new();
        world.pass(HOUR * 20, HOUR * 8, Duration::ZERO);
        assert_eq!(world.ledger.time, world.now);
        world.pass(HOUR * 2, HOUR * 8, Duration::ZERO);
        assert_eq!(world.ledger, LedgerTime { time: world.now + HOUR * 8, missed: Duration::ZERO });
    }

    #[test]
    fn small_steps_are_followed_at_once() {
        let mut world = World::new();
        world.pass(MINUTE, HOUR / 2, Duration::ZERO);
        assert_eq!(world.ledger.time, world.now + HOUR / 2);
        // A leap second.
        let mut world = World::new();
        let second = Duration::from_secs(1);
        world.pass(MINUTE, Duration::ZERO, second);
        assert_eq!(world.ledger.time, world.now - second);
    }

    #[test]
    fn clocks_that_go_back_make_it_slower_until_they_agree() {
        let mut world = World::new();
        world.ledger.time += HOUR * 8;
        world.pass(HOUR * 79, Duration::ZERO, Duration::ZERO);
        assert!(world.ledger.time > world.now);
        world.pass(HOUR * 2, Duration::ZERO, Duration::ZERO);
        assert_eq!(world.ledger, LedgerTime { time: world.now, missed: Duration::ZERO });
    }

    #[test]
    fn time_that_was_lost_to_clocks_that_were_behind_comes_back_at_once() {
        let mut world = World::new();
        world.pass(HOUR * 30, Duration::ZERO, HOUR * 20);
        assert_eq!(world.ledger.time, world.now - HOUR * 3);
        world.pass(MINUTE, Duration::ZERO, Duration::ZERO);
        assert_eq!(world.ledger, LedgerTime { time: world.now, missed: Duration::ZERO });
    }

    #[test]
    fn after_a_start_it_follows_the_clocks_unless_they_are_a_year_ahead() {
        let book_ms = BEGIN.as_millis() as u64;
        let started = |off: Duration| {
            let mut ledger = LedgerTime::after_start(book_ms);
            ledger.follow(Duration::ZERO, BEGIN + off, true);
            ledger
        };
        let weekend = HOUR * 63;
        assert_eq!(started(weekend), LedgerTime { time: BEGIN + weekend, missed: Duration::ZERO });
        let years = HOUR * (73 * 8_766);
        assert_eq!(started(years).time, BEGIN);
        // The first entry of a new cluster.
        let mut new = LedgerTime::after_start(0);
        new.follow(Duration::ZERO, BEGIN, true);
        assert_eq!(new, LedgerTime { time: BEGIN, missed: Duration::ZERO });
        // The machines started with a clock of 1970, and later got the time.
        let mut ledger = LedgerTime::after_start(book_ms);
        ledger.follow(MINUTE, MINUTE, true);
        assert_eq!(ledger.time, BEGIN + MINUTE / 10 * 9);
        ledger.follow(MINUTE, BEGIN + weekend, true);
        assert_eq!(ledger, LedgerTime { time: BEGIN + weekend, missed: Duration::ZERO });
    }
}
