//! Commands that were sent and wait for their answer.
//!
//! Each command is sent with a *correlation*, a number that its answer repeats. The low 32 bits are the index of the
//! command's entry, and the high 32 bits are that entry's generation.

use tokio::sync::oneshot;
use tokio::time::Instant;

use super::{AttemptOutcome, AttemptTiming};

/// The unanswered commands of one stream, by correlation. When an entry is used again, its generation grows, so that a late or
/// repeated answer reaches no other command.
#[derive(Debug, Default)]
pub(super) struct InFlightCommands {
    entries: Vec<Entry>,
    free: Vec<u32>,
}

#[derive(Debug, Default)]
struct Entry {
    generation: u32,
    /// `None` if the entry is free.
    command: Option<UnansweredCommand>,
}

#[derive(Debug)]
struct UnansweredCommand {
    time: AttemptTiming,
    reply: oneshot::Sender<AttemptOutcome>,
}

impl InFlightCommands {
    pub(super) fn len(&self) -> usize {
        self.entries.len() - self.free.len()
    }

    /// Whether any caller still waits for an answer.
    pub(super) fn is_awaited(&self) -> bool {
        self.entries
            .iter()
            .filter_map(|entry| entry.command.as_ref())
            .any(|unanswered| !unanswered.reply.is_closed())
    }

    /// Adds a command and returns its correlation.
    pub(super) fn insert(&mut self, time: AttemptTiming, reply: oneshot::Sender<AttemptOutcome>) -> u64 {
        let index = self.free.pop().unwrap_or_else(|| {
            self.entries.push(Entry::default());
            (self.entries.len() - 1) as u32
        });
        let entry = &mut self.entries[index as usize];
        entry.command = Some(UnansweredCommand { time, reply });
        u64::from(entry.generation) << 32 | u64::from(index)
    }

    /// Brings the channel of a command into the processor's cache. In a loop, the processor waits for many channels at once.
    pub(super) fn prefetch(&self, correlation: u64) {
        let command = self.entries.get(correlation as u32 as usize).and_then(|entry| entry.command.as_ref());
        std::hint::black_box(command.map(|unanswered| unanswered.reply.is_closed()));
    }

    /// Ends the command of a correlation. Returns false if there is none.
    pub(super) fn end(&mut self, correlation: u64, outcome: AttemptOutcome) -> bool {
        let index = correlation as u32;
        let generation = (correlation >> 32) as u32;
        match self.entries.get_mut(index as usize) {
            Some(entry) if entry.generation == generation && entry.command.is_some() => {
                self.end_entry(index, outcome);
                true
            }
            _ => false,
        }
    }

    /// Ends every command that has timed out. `last_heard_at` is the time of the member's last decision. Returns when the next one may
    /// time out.
    pub(super) fn expire(
        &mut self,
        now: Instant,
        last_heard_at: Instant,
        mut make_outcome: impl FnMut() -> AttemptOutcome,
    ) -> Option<Instant> {
        let mut next = None;
        for index in 0..self.entries.len() {
            match self.entries[index]
                .command
                .as_ref()
                .map(|unanswered| unanswered.time.expires_at(last_heard_at))
            {
                Some(expires_at) if expires_at <= now => self.end_entry(index as u32, make_outcome()),
                Some(expires_at) => {
                    next = Some(next.map_or(expires_at, |next: Instant| next.min(expires_at)))
                }
                None => {}
            }
        }
        next
    }

    /// Ends all commands.
    pub(super) fn end_all(&mut self, mut make_outcome: impl FnMut() -> AttemptOutcome) {
        for index in 0..self.entries.len() {
            if self.entries[index].command.is_some() {
                self.end_entry(index as u32, make_outcome());
            }
        }
    }

    fn end_entry(&mut self, index: u32, outcome: AttemptOutcome) {
        let entry = &mut self.entries[index as usize];
        entry.generation = entry.generation.wrapping_add(1);
        if let Some(unanswered) = entry.command.take() {
            self.free.push(index);
            // Fails if the caller has gone, which is fine.
            let _ = unanswered.reply.send(outcome);
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::time::Duration;

    use super::*;

    fn until(deadline: Instant) -> AttemptTiming {
        AttemptTiming { deadline, since: deadline, timeout: Duration::from_secs(1) }
    }

    fn lost() -> AttemptOutcome {
        AttemptOutcome::Lost("for a test".into())
    }

    #[test]
    fn a_second_answer_meets_nobody_even_when_the_entry_is_taken_again() {
        let mut in_flight = InFlightCommands::default();
        let now = Instant::now();
        let (first, mut first_answer) = oneshot::channel();
        let correlation = in_flight.insert(until(now), first);
        assert!(in_flight.end(correlation, lost()));
        assert!(first_answer.try_recv().is_ok());
        let (second, mut second_answer) = oneshot::channel();
        let again = in_flight.insert(until(now), second);
        assert_ne!(correlation, again);
        assert!(!in_flight.end(correlation, lost()));
        assert!(second_answer.try_recv().is_err());
        assert_eq!((in_flight.len(), in_flight.is_awaited()), (1, true));
        drop(second_answer);
        assert_eq!((in_flight.len(), in_flight.is_awaited()), (1, false));
        assert!(!in_flight.end(u64::MAX, lost()));
    }

    #[test]
    fn only_what_is_due_expires() {
        let mut in_flight = InFlightCommands::default();
        let now = Instant::now();
        let later = now + Duration::from_secs(5);
        let (due, mut due_answer) = oneshot::channel();
        let (early, mut early_answer) = oneshot::channel();
        in_flight.insert(until(now), due);
        in_flight.insert(until(later), early);
        assert_eq!(in_flight.expire(now, now, lost), Some(later));
        assert!(due_answer.try_recv().is_ok());
        assert!(early_answer.try_recv().is_err());
        in_flight.end_all(lost);
        assert!(early_answer.try_recv().is_ok());
        assert_eq!((in_flight.len(), in_flight.expire(now, now, lost)), (0, None));
    }

    /// Callers that wait behind thousands of others at a busy member must not all try again elsewhere.
    #[test]
    fn a_member_that_is_heard_to_decide_has_until_the_deadline() {
        let mut in_flight = InFlightCommands::default();
        let began = Instant::now();
        let at = |seconds| began + Duration::from_secs(seconds);
        let (sender, mut answer) = oneshot::channel();
        in_flight.insert(
            AttemptTiming { deadline: at(10), since: began, timeout: Duration::from_secs(2) },
            sender,
        );
        assert_eq!(in_flight.expire(at(1), began, lost), Some(at(2)));
        assert_eq!(in_flight.expire(at(2), at(1), lost), Some(at(3)), "it decided something a second ago");
        assert_eq!(in_flight.expire(at(9), at(9), lost), Some(at(10)), "never past the deadline");
        assert!(answer.try_recv().is_err());
        assert_eq!(in_flight.expire(at(9), at(7), lost), None);
        assert!(answer.try_recv().is_ok(), "it has been silent for two seconds");
    }
}
