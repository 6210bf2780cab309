//! The leader's periodic work. The ledger has no clock, so its time advances only with log entries. The leader
//! therefore proposes a `Tick` command when a timer of the ledger is due, or when the ledger needs the bounds of
//! further epochs.
//!
//! The task also compares the members' clocks with the ledger's time, because without proposals nothing else does.

use std::time::Duration;

use holdfast_ledger::{Answer, Book, Command};
use openraft_rt::{AsyncRuntime, Instant};

use crate::calendar::extend_before_ms;
use crate::limits::raft::{TICK_DEADLINE, TICKS_IN_A_ROW_MAX, TIMER_PAUSE_MIN, TIMER_POLL};
use crate::propose::Proposer;
use crate::raft::leadership::Leadership;

/// The timer task of one node. It proposes only while this node probably leads.
pub(crate) struct Timers<R: AsyncRuntime> {
    leadership: Leadership<R>,
    proposer: Proposer<R>,
    /// A version of the plan (its generation), and a time in ms. While the plan has this version, the epoch bounds need
    /// no check before that time.
    bounds_quiet: Option<(u64, u64)>,
}

impl<R: AsyncRuntime> Timers<R> {
    pub(crate) fn new(leadership: Leadership<R>, proposer: Proposer<R>) -> Self {
        Timers { leadership, proposer, bounds_quiet: None }
    }

    /// Runs until it is dropped.
    pub(crate) async fn run(mut self) {
        loop {
            let pause = self.pause();
            R::sleep(pause).await;
            if !self.leadership.may_lead() {
                continue;
            }
            // Taking a timestamp checks the clocks. Only the error is needed here.
            if let Err(fault) = self.leadership.stamp() {
                self.leadership.hand_over_for_clock_fault(fault).await;
                continue;
            }
            if self.is_due() {
                self.tick().await;
            }
        }
    }

    fn pause(&self) -> Duration {
        if !self.leadership.may_lead() {
            return TIMER_POLL;
        }
        let now_ms = self.leadership.now_ms();
        match self.leadership.replica().read(Book::next_tick_ms) {
            Some(due_ms) => {
                Duration::from_millis(due_ms.saturating_sub(now_ms)).clamp(TIMER_PAUSE_MIN, TIMER_POLL)
            }
            None => TIMER_POLL,
        }
    }

    fn is_due(&mut self) -> bool {
        let now_ms = self.leadership.now_ms();
        self.leadership.replica().read(Book::next_tick_ms).is_some_and(|due_ms| due_ms <= now_ms)
            || self.bounds_are_due(now_ms)
            // The batcher raises the rules before any command.
            || self.leadership.is_below_floor()
    }

    fn bounds_are_due(&mut self, now_ms: u64) -> bool {
        let replica = self.leadership.replica();
        let generation = replica.generation();
        if self.bounds_quiet.is_some_and(|(checked_generation, until_ms)| {
            checked_generation == generation && now_ms < until_ms
        }) {
            return false;
        }
        // The earliest time at which any calendar needs more epoch bounds. A calendar without bounds needs them at
        // once.
        let due_ms = replica.read(|book| {
            let due = book.calendars().map(|(calendar, known_bounds)| {
                known_bounds.map_or(0, |known_bounds| extend_before_ms(known_bounds, &calendar))
            });
            due.min().unwrap_or(u64::MAX)
        });
        // The estimate may be up to an epoch too early, so a due estimate counts at most once a minute.
        self.bounds_quiet = Some((generation, due_ms.max(now_ms.saturating_add(60_000))));
        due_ms <= now_ms
    }

    /// Proposes ticks until no timer is due, but at most `TICKS_IN_A_ROW_MAX`, so that other work can run.
    async fn tick(&self) {
        for _ in 0..TICKS_IN_A_ROW_MAX {
            let deadline = R::Instant::now() + TICK_DEADLINE;
            match self.proposer.propose(&[Command::Tick], deadline).await {
                Ok(answered) if matches!(answered.answers[..], [Answer::Ticked { more: true, .. }]) => {}
                Ok(_) => return,
                Err(error) => {
                    tracing::debug!("a tick got no answer: {error}");
                    return;
                }
            }
        }
    }
}
