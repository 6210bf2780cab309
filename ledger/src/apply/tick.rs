//! The command `Tick`. Timers, such as the expiry of a reservation, run only when a log entry is applied. So the leader
//! proposes a tick if a timer is due and no other command comes.

use crate::answer::Answer;
use crate::book::Book;

impl Book {
    /// The timer work was done when the entry began, as in every entry. The answer reports how much work was done.
    pub(super) fn apply_tick(&mut self) -> Answer {
        let work = self.entry.work;
        let more = self.next_timer_ms().is_some_and(|due| due <= self.header.clock_ms);
        Answer::Ticked { expired: work.expired, unknown: work.unknown, forgotten: work.forgotten, more }
    }
}
