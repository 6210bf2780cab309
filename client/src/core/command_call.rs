//! A call of the ledger service for one command: what each attempt sends, and which result the caller gets.
//!
//! It adds the command and its answer to `Call`, which decides about retries. It does no I/O: its driver sends each
//! attempt and passes in the reply.

use std::borrow::Cow;
use std::sync::Arc;

use holdfast_proto::convert::answers::Decided;
use holdfast_proto::ledger::cache::prefetch_shared;
use holdfast_proto::ledger::command::Release;

use super::{Call, Kind, Reply, Step};
use crate::Command;
use crate::error::{CallError, verdict_to_error};

/// What the driver does next.
#[derive(Clone, Debug)]
pub enum Next {
    /// Send [`CommandCall::outgoing`] to the presumed leader.
    Send,
    /// Pause, then call [`CommandCall::resume`].
    Pause {
        /// The length of the pause.
        ms: u64,
    },
    /// The call is over.
    End(Box<Result<Decided, CallError>>),
}

/// As [`Next`], for a driver whose answers have another payload.
pub(crate) enum NextStep<T> {
    Send,
    Pause { ms: u64 },
    End(Result<T, CallError>),
}

impl From<NextStep<Decided>> for Next {
    fn from(next: NextStep<Decided>) -> Self {
        match next {
            NextStep::Send => Next::Send,
            NextStep::Pause { ms } => Next::Pause { ms },
            NextStep::End(ended) => Next::End(Box::new(ended)),
        }
    }
}

/// A command and its [`Call`].
#[derive(Clone, Debug)]
pub struct CommandCall {
    /// The command. A reserve contains the number of the latest attempt. Shared with the connection that sends it.
    command: Arc<Command>,
    call: Call,
    /// Whether the call now sends a release instead of the command. That closes the id of a refused reserve, so that an
    /// earlier, unanswered attempt cannot hold anything.
    closes: bool,
}

impl CommandCall {
    /// Makes a call that ends at `deadline_ms` at the latest. `attempts` were made before and may still take effect.
    pub fn new(command: Command, deadline_ms: u64, attempts: u32) -> Self {
        Self::from_shared(Arc::new(command), deadline_ms, attempts)
    }

    /// As [`CommandCall::new`], for a command that is on the heap already.
    pub(crate) fn from_shared(command: Arc<Command>, deadline_ms: u64, attempts: u32) -> Self {
        let kind = match *command {
            Command::Reserve(_) => Kind::Reserve,
            _ => Kind::Repeatable,
        };
        let call = Call::resumed(kind, deadline_ms, attempts);
        CommandCall { command, call, closes: false }
    }

    /// The first step, and the step after each pause.
    pub fn resume(&mut self, now_ms: u64) -> Next {
        self.resume_generic::<Decided>(now_ms).into()
    }

    /// The step after the reply to an attempt. `decided` is the payload of [`Reply::Done`].
    pub fn on_reply(&mut self, now_ms: u64, reply: Reply, decided: Option<Decided>, random: u64) -> Next {
        self.on_reply_generic(now_ms, reply, decided, random).into()
    }

    /// As [`CommandCall::resume`], for any payload.
    pub(crate) fn resume_generic<T>(&mut self, now_ms: u64) -> NextStep<T> {
        let step = self.call.resume(now_ms);
        self.next(step, None)
    }

    /// As [`CommandCall::on_reply`], for any payload.
    pub(crate) fn on_reply_generic<T>(
        &mut self,
        now_ms: u64,
        reply: Reply,
        decided: Option<T>,
        random: u64,
    ) -> NextStep<T> {
        let step = self.call.on_reply(now_ms, reply, random);
        self.next(step, decided)
    }

    /// What to send: the command, or the release that closes its id.
    pub fn outgoing(&self) -> Cow<'_, Command> {
        if self.closes
            && let Some(id) = self.command.reservation()
        {
            return Cow::Owned(Command::Release(Release::new(id)));
        }
        Cow::Borrowed(self.command())
    }

    /// As [`CommandCall::outgoing`], for a driver that hands the command on.
    pub(crate) fn outgoing_shared(&self) -> Arc<Command> {
        match self.outgoing() {
            Cow::Borrowed(_) => Arc::clone(&self.command),
            Cow::Owned(release) => Arc::new(release),
        }
    }

    /// Begins to load the command into the processor's cache. A call that ends frees it.
    #[inline]
    pub(crate) fn prefetch(&self) {
        prefetch_shared(&self.command);
    }

    /// The command.
    pub fn command(&self) -> &Command {
        &self.command
    }

    fn next<T>(&mut self, step: Step, decided: Option<T>) -> NextStep<T> {
        match step {
            Step::Send { attempt } => {
                if matches!(&*self.command, Command::Reserve(reserve) if reserve.attempt != attempt)
                    && let Command::Reserve(reserve) = Arc::make_mut(&mut self.command)
                {
                    reserve.attempt = attempt;
                }
                NextStep::Send
            }
            Step::Close => {
                self.closes = true;
                NextStep::Send
            }
            Step::Pause { ms } => NextStep::Pause { ms },
            Step::End(verdict) => {
                let error = verdict_to_error(verdict, Some(self.command()), self.call.attempts());
                NextStep::End(match (error, decided) {
                    (Some(error), _) => Err(error),
                    (None, Some(decided)) => Ok(decided),
                    (None, None) => Err(self.unreadable_answer_error()),
                })
            }
        }
    }

    /// The member executed the command, but the driver has no payload.
    fn unreadable_answer_error(&self) -> CallError {
        CallError::Unknown(Box::new(crate::error::Unknown {
            command: Some(self.command().clone()),
            attempts: self.call.attempts(),
            why: "it was answered, and the answer was lost".to_owned(),
        }))
    }
}
