//! The batched stream of one connection, and the task that owns it.
//!
//! Callers queue commands. The task puts everything that is queued into one message. At most a few messages wait for an answer
//! at a time; meanwhile the next message grows. So answers set the pace. One timer for the whole connection
//! watches all deadlines.

mod in_flight;
mod silence;
mod window;
mod wire;

use std::collections::VecDeque;
use std::future::Future;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use holdfast_proto::fast::{FastAnswer, Head, Want, put_command};
use holdfast_proto::ledger::command::Sender;
use holdfast_proto::ledger::ids::OperationId;
use holdfast_proto::ledger::limits::{COMMANDS_PER_ENTRY_MAX, LABEL_BYTES_PER_COST};
use holdfast_proto::{ErrorReason, Failure, FieldError};
use holdfast_tls::first_cause;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, Sleep, sleep_until};
use tonic::{Status, Streaming};

use crate::Command;
use crate::limits::{IN_FLIGHT_COMMANDS_MAX, MESSAGE_GATHER, STREAM_MESSAGES_MAX};
use crate::transport::dial::Dialer;
use in_flight::InFlightCommands;
use silence::Silence;
pub(crate) use silence::next_check_time;
use window::Window;
pub(crate) use wire::describe_unreadable_answer;

/// One attempt at a command.
#[derive(Debug)]
pub(crate) struct Submission {
    /// A command that the streams can carry.
    pub(crate) command: Arc<Command>,
    pub(crate) want: Want,
    /// For a reserve: also start the reservation, with this operation.
    pub(crate) start: Option<OperationId>,
    pub(crate) by: Option<Sender>,
    pub(crate) time: AttemptTiming,
    pub(crate) reply: oneshot::Sender<AttemptOutcome>,
}

/// How long an attempt may take.
///
/// If the member decides other commands of the stream, or says that it leads, it is alive and will come to this one, so the attempt may take until the
/// call's deadline. Trying elsewhere would only give a busy member the same command twice.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AttemptTiming {
    /// When the call must have ended.
    pub(crate) deadline: Instant,
    /// When the command was queued or sent.
    pub(crate) since: Instant,
    /// The longest time that the member may go without deciding any command.
    pub(crate) timeout: Duration,
}

impl AttemptTiming {
    /// When the attempt times out. `heard` is the time of the member's last decision.
    fn expires_at(self, heard: Instant) -> Instant {
        self.deadline.min(self.since.max(heard) + self.timeout)
    }
}

/// The result of an attempt.
#[derive(Debug)]
pub(crate) enum AttemptOutcome {
    /// A decision of the ledger. The caller's task decodes it, which saves an allocation and a copy.
    Encoded(Bytes),
    /// The member's answer or failure.
    Answered(Result<Box<FastAnswer>, Failure>),
    /// The member refused the whole stream: nothing was done.
    Refused(Failure),
    /// The command was not sent: nothing was done.
    NotSent(Failure),
    /// The command was sent, and no answer came.
    Lost(String),
}

/// The task's state.
pub(crate) struct Link {
    dial: Arc<Dialer>,
    queue: mpsc::Receiver<Submission>,
    /// Whether callers may still queue commands.
    queue_is_open: bool,
    /// Taken from the queue, not sent yet.
    waiting: VecDeque<Submission>,
    in_flight: InFlightCommands,
    /// Decides when the next message may be sent.
    window: Window,
    /// Detects that the member has stopped deciding commands.
    silence: Silence,
    /// Fires no later than the earliest timeout of any command, and the next check whether the member is silent.
    timer: Pin<Box<Sleep>>,
    timer_is_set: bool,
    /// The buffer for receiving from `queue`. It is reused to avoid allocations.
    fresh: Vec<Submission>,
}

/// An open stream.
pub(crate) struct Stream {
    pub(crate) out: mpsc::Sender<Bytes>,
    pub(crate) answers: Streaming<Bytes>,
}

impl Link {
    pub(crate) fn new(dial: Arc<Dialer>, queue: mpsc::Receiver<Submission>) -> Self {
        let window = Window::new(dial.batch_max());
        Link {
            dial,
            queue,
            queue_is_open: true,
            waiting: VecDeque::new(),
            in_flight: InFlightCommands::default(),
            window,
            silence: Silence::new(),
            timer: Box::pin(sleep_until(Instant::now())),
            timer_is_set: false,
            fresh: Vec::new(),
        }
    }

    /// Runs until the stream is lost, or until all senders of the queue are gone. Every command that was taken from the
    /// queue gets its [`AttemptOutcome`].
    pub(crate) async fn run(mut self) {
        let dial = Arc::clone(&self.dial);
        let opening = dial.open_stream(STREAM_MESSAGES_MAX);
        match self.wait_until_open(opening).await {
            Ok(stream) => {
                self.silence.note_open(&dial);
                let why = self.serve(stream).await;
                tracing::debug!(member = %self.dial.address(), %why, "the batched stream ended");
                self.dial.forget_channel();
                self.in_flight.end_all(|| AttemptOutcome::Lost(why.clone()));
                self.end_unsent(|| {
                    AttemptOutcome::NotSent(Failure::new(ErrorReason::Unreachable, why.clone()))
                });
            }
            Err(OpenError::Refused(failure)) => self.end_unsent(|| AttemptOutcome::Refused(failure.clone())),
            Err(OpenError::Unreachable(why)) => {
                tracing::debug!(member = %self.dial.address(), %why, "the node cannot be reached");
                self.dial.forget_channel();
                self.end_unsent(|| AttemptOutcome::NotSent(why.clone()));
            }
        }
    }

    /// Waits for the stream to open. Meanwhile ends the commands that time out.
    async fn wait_until_open(
        &mut self,
        opening: impl Future<Output = Result<Stream, OpenError>>,
    ) -> Result<Stream, OpenError> {
        let mut opening = pin!(opening);
        loop {
            let room = self.free_capacity();
            tokio::select! {
                biased;
                opened = &mut opening => return opened,
                taken = self.queue.recv_many(&mut self.fresh, room), if self.queue_is_open && room > 0 => {
                    self.take_fresh(taken);
                }
                () = &mut self.timer, if self.timer_is_set => {
                    self.on_timer().map_err(|why| OpenError::Unreachable(Failure::new(ErrorReason::Unreachable, why)))?;
                }
            }
        }
    }

    /// Sends and receives until the stream ends. Returns the reason.
    async fn serve(&mut self, Stream { out, mut answers }: Stream) -> String {
        let mut gather_until = Instant::now();
        loop {
            if !self.queue_is_open && self.waiting.is_empty() && !self.in_flight.is_awaited() {
                return "the client is closed".to_owned();
            }
            let room = self.free_capacity();
            let may_send = self.window.may_send(self.waiting.len());
            let gathers = self.window.should_wait_for_more(self.waiting.len());
            let out = &out;
            // Waits a moment for more commands if that is useful, and then for room in the outgoing stream.
            let send_permit = async move {
                if gathers {
                    sleep_until(gather_until).await;
                }
                out.reserve().await
            };
            tokio::select! {
                biased;
                message = answers.message() => match message {
                    Ok(Some(message)) => {
                        if let Err(error) = self.on_message(&message) {
                            return format!("a message of the node cannot be read: {error}");
                        }
                    }
                    Ok(None) => return "the node ended the stream".to_owned(),
                    Err(status) => return status_text(&status),
                },
                taken = self.queue.recv_many(&mut self.fresh, room), if self.queue_is_open && room > 0 => {
                    self.take_fresh(taken);
                    // Lets other callers that were woken at the same time queue their commands first. Otherwise each of them
                    // would get its own message.
                    tokio::task::yield_now().await;
                }
                permit = send_permit, if may_send => match permit {
                    Ok(permit) => {
                        if let Some(message) = self.next_message() {
                            permit.send(message);
                            gather_until = Instant::now() + MESSAGE_GATHER;
                        }
                    }
                    Err(_) => return "the connection was closed".to_owned(),
                },
                () = &mut self.timer, if self.timer_is_set => {
                    if let Err(why) = self.on_timer() {
                        return why;
                    }
                }
            }
        }
    }

    fn free_capacity(&self) -> usize {
        IN_FLIGHT_COMMANDS_MAX.saturating_sub(self.waiting.len() + self.in_flight.len())
    }

    fn take_fresh(&mut self, taken: usize) {
        if taken == 0 {
            self.queue_is_open = false;
        }
        let mut earliest: Option<Instant> = None;
        for submission in self.fresh.drain(..) {
            let wake_at = submission.time.expires_at(self.silence.last_heard_at());
            let wake_at = self
                .silence
                .note_command(submission.time.timeout)
                .map_or(wake_at, |check_at| check_at.min(wake_at));
            earliest = Some(earliest.map_or(wake_at, |earliest| earliest.min(wake_at)));
            self.waiting.push_back(submission);
        }
        if let Some(earliest) = earliest
            && (!self.timer_is_set || earliest < self.timer.deadline())
        {
            self.set_timer(Some(earliest));
        }
    }

    /// The next message, with as many waiting commands as fit. `None` if all of them have timed out.
    fn next_message(&mut self) -> Option<Bytes> {
        let fitting = self.count_fitting_commands();
        let count = self.window.next_batch_size(fitting);
        let now = Instant::now();
        let mut message = Vec::with_capacity(count * 96);
        for Submission { command, want, start, by, time, reply } in self.waiting.drain(..count) {
            if time.deadline <= now {
                let _ = reply.send(AttemptOutcome::NotSent(deadline_failure()));
                continue;
            }
            // The caller has dropped its future, so the command is not sent.
            if reply.is_closed() {
                continue;
            }
            let left = time.deadline - now;
            let head = Head {
                correlation: self.in_flight.insert(AttemptTiming { since: now, ..time }, reply),
                // Rounded up, since 0 means no deadline.
                deadline_ms: left.as_millis() as u64 + 1,
                want,
                start,
                by,
            };
            put_command(&mut message, &head, &command);
        }
        if message.is_empty() {
            return None;
        }
        self.window.on_sent();
        Some(message.into())
    }

    /// How many of the waiting commands fit into one Raft log entry. A reserve with a start counts as two, since the member puts
    /// both into that entry.
    fn count_fitting_commands(&self) -> usize {
        let mut in_entry = 0;
        let fitting = self.waiting.iter().take_while(|submission| {
            in_entry += 1 + usize::from(submission.start.is_some());
            // Long labels and details take the room of further commands, so that the message stays small.
            let command = &submission.command;
            in_entry += (command.request_labels().bytes() + command.details().as_bytes().len())
                / LABEL_BYTES_PER_COST;
            in_entry <= COMMANDS_PER_ENTRY_MAX
        });
        fitting.count()
    }

    /// Gives the answers of a message to their callers.
    fn on_message(&mut self, message: &Bytes) -> Result<(), FieldError> {
        self.window.on_answer();
        let mut outcomes = Vec::new();
        let read = wire::read_answers(message, |correlation, outcome| outcomes.push((correlation, outcome)));
        let has_decision = outcomes.iter().any(|(_, outcome)| is_decision(outcome));
        for (correlation, _) in &outcomes {
            self.in_flight.prefetch(*correlation);
        }
        for (correlation, outcome) in outcomes {
            if !self.in_flight.end(correlation, outcome) {
                tracing::trace!(correlation, "an answer arrived after its caller had given up");
            }
        }
        self.silence.note_message(has_decision, self.has_commands());
        read
    }

    fn has_commands(&self) -> bool {
        self.waiting.len() + self.in_flight.len() > 0
    }

    /// An error is the reason why the stream ends, with all its commands.
    fn on_timer(&mut self) -> Result<(), String> {
        let has_commands = self.has_commands();
        let check_at = self.silence.check(&self.dial, has_commands)?;
        let timeout = self.expire();
        self.set_timer(check_at.into_iter().chain(timeout).min());
        Ok(())
    }

    /// Ends the commands that have timed out. Returns when the next one may time out.
    fn expire(&mut self) -> Option<Instant> {
        let now = Instant::now();
        let heard = self.silence.last_heard_at();
        let unanswered = self.in_flight.len();
        let mut next =
            self.in_flight.expire(now, heard, || AttemptOutcome::Lost(self.dial.describe_silence()));
        if self.in_flight.len() < unanswered {
            self.silence.note_missing_answer();
            // The window must not wait for answers that were given up.
            self.window.on_answer();
        }
        for _ in 0..self.waiting.len() {
            let Some(submission) = self.waiting.pop_front() else { break };
            let expires_at = submission.time.expires_at(heard);
            if expires_at <= now {
                let _ = submission.reply.send(AttemptOutcome::NotSent(deadline_failure()));
            } else {
                next = Some(next.map_or(expires_at, |next| next.min(expires_at)));
                self.waiting.push_back(submission);
            }
        }
        next
    }

    fn set_timer(&mut self, at: Option<Instant>) {
        self.timer_is_set = at.is_some();
        if let Some(at) = at {
            self.timer.as_mut().reset(at);
        }
    }

    /// Ends all commands that were not sent, including those in the queue.
    fn end_unsent(&mut self, mut make_outcome: impl FnMut() -> AttemptOutcome) {
        self.queue.close();
        for submission in self.waiting.drain(..) {
            let _ = submission.reply.send(make_outcome());
        }
        while let Ok(submission) = self.queue.try_recv() {
            let _ = submission.reply.send(make_outcome());
        }
    }
}

/// Whether the ledger's state machine has decided the command. Only that shows progress: a member that is stuck on
/// earlier commands may still refuse new ones.
fn is_decision(outcome: &AttemptOutcome) -> bool {
    match outcome {
        AttemptOutcome::Encoded(_) | AttemptOutcome::Answered(Ok(_)) => true,
        AttemptOutcome::Answered(Err(failure)) => failure.facts.revision.is_some(),
        _ => false,
    }
}

/// Why a stream could not be opened. Nothing was sent.
#[derive(Debug)]
pub(crate) enum OpenError {
    /// The member refuses this client.
    Refused(Failure),
    /// No connection, or no answer.
    Unreachable(Failure),
}

fn deadline_failure() -> Failure {
    Failure::new(ErrorReason::DroppedLate, "the deadline passed before the command could be sent")
}

/// Formats a status and its root cause as readable text.
pub(crate) fn status_text(status: &Status) -> String {
    let text = format!("{:?}: {}", status.code(), status.message());
    match first_cause(status) {
        Some(cause) if !text.ends_with(&cause) => format!("{text}: {cause}"),
        _ => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("http2 error")]
    struct Broken(#[source] std::io::Error);

    #[test]
    fn the_cause_of_a_broken_connection_is_told() {
        let broken = Broken(std::io::Error::other("this port needs TLS"));
        let status = Status::from_error(Box::new(broken));
        assert_eq!(status_text(&status), "Unknown: http2 error: this port needs TLS");
        assert_eq!(status_text(&Status::internal("a fault")), "Internal: a fault");
    }
}
