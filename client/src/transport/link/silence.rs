//! Detects that a cluster member has stopped deciding the commands on its stream, and decides when the client gives up
//! that stream.

use std::time::Duration;

use tokio::time::Instant;

use crate::core::{Finding, Lookout};
use crate::transport::dial::Dialer;

/// Measures how long a member has had unanswered commands without deciding any. The measurement continues when single
/// commands time out, since their deadlines may be too short to detect a dead member.
#[derive(Debug)]
pub(super) struct Silence {
    /// When the silence began. `None` if no answer is outstanding.
    since: Option<Instant>,
    /// When the member last decided something, or said that it leads.
    last_heard_at: Instant,
    /// The attempt timeout of the latest command.
    timeout: Duration,
    /// Whether a command has timed out since the member's last message.
    is_answer_missing: bool,
    /// The number of the stream's connection. `None` before the stream is open.
    connection: Option<u64>,
}

/// When a call that has waited since `since` next checks whether another member has become the leader.
pub(crate) fn next_check_time(since: Instant) -> Instant {
    let waited_ms = u64::try_from(since.elapsed().as_millis()).unwrap_or(0);
    since + Duration::from_millis(Lookout::next_look_ms(0, waited_ms))
}

impl Silence {
    pub(super) fn new() -> Self {
        let timeout = Duration::ZERO;
        Silence {
            since: None,
            last_heard_at: Instant::now(),
            timeout,
            is_answer_missing: false,
            connection: None,
        }
    }

    pub(super) fn last_heard_at(&self) -> Instant {
        self.last_heard_at
    }

    pub(super) fn note_open(&mut self, dial: &Dialer) {
        self.connection = Some(dial.connection_number());
    }

    /// Notes a new command. If no other answer was outstanding, returns when to call `check` first.
    pub(super) fn note_command(&mut self, timeout: Duration) -> Option<Instant> {
        self.timeout = timeout;
        self.since.is_none().then(|| next_check_time(*self.since.insert(Instant::now())))
    }

    /// Notes a message of the member. `commands_wait`: it has not answered all commands.
    pub(super) fn note_message(&mut self, has_decision: bool, commands_wait: bool) {
        self.is_answer_missing = false;
        if has_decision {
            self.last_heard_at = Instant::now();
        }
        self.since = if commands_wait { self.since.map(|since| since.max(self.last_heard_at)) } else { None };
    }

    pub(super) fn note_missing_answer(&mut self) {
        self.is_answer_missing = true;
    }

    /// Checks whether the member was replaced as leader, or has been silent for too long. Returns when to check again,
    /// or `None` if no answer is outstanding.
    ///
    /// # Errors
    /// The stream must end, for this reason.
    pub(super) fn check(&mut self, dial: &Dialer, commands_wait: bool) -> Result<Option<Instant>, String> {
        if !commands_wait && !self.is_answer_missing {
            self.since = None;
        }
        let Some(since) = self.since else { return Ok(None) };
        let now = Instant::now();
        match dial.investigate_silence(since) {
            Finding::ReplacedBy(leader) => return Err(dial.describe_replacement(&leader)),
            // A member that says that it leads gets more time, but only if it answered on this stream's connection.
            Finding::Leads { ago_ms }
                if commands_wait && self.connection == Some(dial.connection_number()) =>
            {
                self.last_heard_at = now
                    .checked_sub(Duration::from_millis(ago_ms))
                    .map_or(self.last_heard_at, |at| at.max(self.last_heard_at));
            }
            _ => {}
        }
        let end = since.max(self.last_heard_at) + self.timeout;
        if now >= end {
            return Err(dial.describe_silence());
        }
        Ok(Some(next_check_time(since).min(end)))
    }
}
