//! Tick: the leader proposes it so that due timer work gets an entry.

use crate::answer::Answer;
use crate::book::Book;

impl Book {
    /// The timer work was done when the entry began, as in every entry. The answer reports how much work was done.
    pub(super) fn apply_tick(&mut self) -> Answer {
        let work = self.derived.work;
        let more = self.next_timer_ms().is_some_and(|due| due <= self.header.clock_ms);
        Answer::Ticked { expired: work.expired, unknown: work.unknown, forgotten: work.forgotten, more }
    }
}
