//! The state of the in-memory ledger for tests. It wraps the real `Book`, and adds to each command what the leader of a
//! cluster would add: a log position, the time, and the bounds of calendar periods.

use std::sync::Arc;

use holdfast_proto::calendar::bounds_wanted;
use holdfast_proto::ledger::command::{EpochBounds, PublishPlan};
use holdfast_proto::ledger::ids::ActorName;
use holdfast_proto::ledger::rules::RULES_VERSION_MAX;
use holdfast_proto::ledger::shard::SetShardKey;
use holdfast_proto::ledger::{Answer, Book, Command, EntryHeader, Plan};
use tokio::sync::watch;
use tokio::time::Instant;

use super::shards::KEY;
use crate::Failure;
use crate::client::as_ms;

/// 2030-01-01 at 00:00 UTC. With the wall clock, a test would fail when it runs over the end of a period.
const START_MS: u64 = 1_893_456_000_000;

/// The most entries for the timers that are due at one call. Each entry does a bounded amount of work.
const TICKS_MAX: usize = 1_000;

pub(super) struct ClockedBook {
    pub(super) book: Book,
    /// The number of the last event.
    pub(super) last_event: watch::Sender<u64>,
    started: Instant,
}

impl ClockedBook {
    /// The error says what is wrong with the plan.
    pub(super) fn new(document: &str) -> Result<ClockedBook, String> {
        let plan = Plan::parse(document)
            .map_err(|problems| problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))?;
        let mut bounds = Vec::new();
        for calendar in plan.calendars() {
            bounds.extend(bounds_wanted(&calendar, START_MS, None).map_err(|error| error.to_string())?);
        }
        let actor = "test".parse::<ActorName>().map_err(|error| error.to_string())?;
        let publish = PublishPlan {
            expected_generation: None,
            force: false,
            document: document.into(),
            plan: Arc::new(plan),
            actor: actor.clone(),
        };
        let mut book =
            ClockedBook { book: Book::new(), last_event: watch::Sender::new(0), started: Instant::now() };
        if let Answer::Refused(refusal) = book.apply_entry(&Command::PublishPlan(publish), bounds) {
            return Err(Failure::from(&refusal).message);
        }
        book.apply(&Command::SetShardKey(SetShardKey { id: KEY, public: Some([0; 32]), actor }));
        Ok(book)
    }

    pub(super) fn now_ms(&self) -> u64 {
        START_MS.saturating_add(as_ms(self.started.elapsed()))
    }

    /// Catches up with the clock. Nobody can see the book between two calls, so it needs no task for this.
    pub(super) fn serve_timers(&mut self) {
        for _ in 0..TICKS_MAX {
            if self.book.next_timer_ms().is_none_or(|due_ms| due_ms > self.now_ms())
                && self.missing_bounds().is_empty()
            {
                return;
            }
            self.apply(&Command::Tick);
        }
    }

    pub(super) fn apply(&mut self, command: &Command) -> Answer {
        self.apply_entry(command, self.missing_bounds())
    }

    /// As [`ClockedBook::apply`], with a refusal as the error.
    pub(super) fn try_apply(&mut self, command: &Command) -> Result<Answer, Failure> {
        match self.apply(command) {
            Answer::Refused(refusal) => Err(Failure::from(&refusal).at_revision(self.book.revision())),
            answer => Ok(answer),
        }
    }

    fn missing_bounds(&self) -> Vec<EpochBounds> {
        self.book
            .calendars()
            .filter_map(|(calendar, known)| bounds_wanted(&calendar, self.now_ms(), known).ok()?)
            .collect()
    }

    fn apply_entry(&mut self, command: &Command, epoch_bounds: Vec<EpochBounds>) -> Answer {
        let header = EntryHeader {
            index: self.book.applied().0 + 1,
            term: 1,
            stamp_ms: self.now_ms(),
            epoch_bounds,
            rules_version: Some(RULES_VERSION_MAX),
        };
        self.book.begin_entry(&header);
        let answer = self.book.apply(command);
        self.book.end_entry();
        self.book.drain_effects();
        self.last_event.send_if_modified(|known| std::mem::replace(known, self.book.last_event()) != *known);
        answer
    }
}
