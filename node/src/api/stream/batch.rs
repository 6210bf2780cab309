//! The batched streams: messages with many commands, and messages with many answers.
//!
//! A *group* is the commands of one proposal.
//!
//! Each stream is one state machine. The connection drives it when it reads answers: there is no task per command
//! or per message, and the node reads no more commands from a client that does not read its answers. Each message
//! becomes one proposal, or a few if it is large or the deadlines of its commands differ much. The answers to all
//! proposals in one log entry go back together.

use std::collections::VecDeque;
use std::marker::PhantomData;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, Stream, StreamExt, unfold};
use holdfast_ceiling::{Full, Permit};
use holdfast_ledger::cache::prefetch_shared;
use holdfast_ledger::plan::Wording;
use holdfast_ledger::{Answer, Command};
use holdfast_proto::fast::{self, DecodedCommand, Detail, Reply};
use holdfast_proto::limits::BATCH_COMMANDS_MAX;
use holdfast_proto::{Failure, FieldError};
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

use super::groups::{CommandGroup, PendingAnswer, group_for};
use super::starts;
use super::wire::{Wire, encode_messages};
use crate::api::access::{AdmittedCall, Caller, OriginalId};
use crate::api::connections::{CommandPermit, Connection};
use crate::api::{Context, deadline, failures};
use crate::propose::{Decision, ProposeError, Refused};
use crate::replica::AppliedCommands;

/// Counts commands for their connection, and for their tenant.
type Permits = (CommandPermit, Permit);

/// Why commands get no permits.
enum PermitRefusal {
    /// The ceiling with this name is full.
    Queue(&'static str),
    /// Only their tenant has no room.
    Share(Full),
}

/// A group whose commands are counted against the limits on commands under way.
struct AdmittedGroup {
    group: CommandGroup,
    permit: Permits,
}

struct GroupOutcome {
    pending_answers: Vec<PendingAnswer>,
    /// Dropped when the answers are sent.
    _permit: Permits,
    began: Instant,
    /// Commands refused without a log entry.
    refused: Vec<(PendingAnswer, Refused)>,
    /// The result of the commands in `pending_answers`. `None` if there are none.
    answered: Option<Result<AppliedCommands, ProposeError>>,
}

struct Batch<W: Wire> {
    cx: Arc<Context>,
    connection: Connection,
    admitted: AdmittedCall,
    /// `None` after the client ended its side, or after the node stopped reading.
    incoming: Option<Streaming<Bytes>>,
    stop: watch::Receiver<bool>,
    under_way: FuturesUnordered<BoxFuture<'static, GroupOutcome>>,
    /// Messages that the client has not taken yet.
    ready: VecDeque<Bytes>,
    unanswered: usize,
    deadline: Option<Instant>,
    /// The status that ends the stream after the last answer.
    end: Option<Status>,
    wire: PhantomData<fn() -> W>,
}

enum StreamStep {
    Message(Result<Option<Bytes>, Status>),
    Answered(GroupOutcome),
    Stopping,
    Ended,
}

/// Opens a stream for a caller.
pub(crate) fn open<W: Wire>(
    cx: &Arc<Context>,
    request: Request<Streaming<Bytes>>,
) -> Result<Response<BoxStream<Bytes>>, Status> {
    // A stream without a deadline of its caller may stay open forever.
    let has_timeout = request.metadata().contains_key("grpc-timeout");
    let at = deadline::for_call(request.metadata(), cx.bounds.deadline)
        .map_err(|error| Failure::from(error).to_status())?;
    let unknown = || failures::node_failed("the call's connection or caller is not known").to_status();
    let connection = request.extensions().get::<Connection>().cloned().ok_or_else(unknown)?;
    let admitted = request.extensions().get::<AdmittedCall>().cloned().ok_or_else(unknown)?;
    let cx = Arc::clone(cx);
    let deadline = has_timeout.then_some(at);
    Ok(Response::new(Box::pin(stream_answers::<W>(cx, connection, admitted, request.into_inner(), deadline))))
}

/// The stream of answers. Ends after `incoming` has ended and every command has its answer.
fn stream_answers<W: Wire>(
    cx: Arc<Context>,
    connection: Connection,
    admitted: AdmittedCall,
    incoming: Streaming<Bytes>,
    deadline: Option<Instant>,
) -> impl Stream<Item = Result<Bytes, Status>> + Send + 'static {
    let open = OpenStream::new(&cx);
    let batch = Batch::<W> {
        stop: cx.stop.clone(),
        cx,
        connection,
        admitted,
        incoming: Some(incoming),
        under_way: FuturesUnordered::new(),
        ready: VecDeque::new(),
        unanswered: 0,
        deadline,
        end: None,
        wire: PhantomData,
    };
    unfold((batch, open), |(mut batch, open)| async move {
        let response = batch.next().await?;
        Some((response, (batch, open)))
    })
}

impl<W: Wire> Batch<W> {
    async fn next(&mut self) -> Option<Result<Bytes, Status>> {
        loop {
            if let Some(message) = self.ready.pop_front() {
                return Some(Ok(message));
            }
            match self.step().await {
                StreamStep::Message(Ok(Some(request))) => match self.handle_message(&request) {
                    Ok(refused) if refused.is_empty() => {}
                    Ok(refused) => self.ready.extend(encode_messages::<W>(refused)),
                    Err(unreadable) => {
                        self.incoming = None;
                        self.end = Some(Failure::from(unreadable).to_status());
                    }
                },
                StreamStep::Message(Ok(None)) => self.incoming = None,
                StreamStep::Message(Err(status)) => {
                    self.incoming = None;
                    let known = failures::from_unreadable_message(&status, self.cx.bounds.message_bytes_max);
                    self.end = known.map(|failure| failure.to_status());
                }
                StreamStep::Stopping => {
                    self.incoming = None;
                    self.end = Some(failures::shutting_down().to_status());
                }
                StreamStep::Answered(outcome) => self.respond(outcome),
                StreamStep::Ended => return self.end.take().map(Err),
            }
        }
    }

    async fn step(&mut self) -> StreamStep {
        let room = self.unanswered < self.cx.bounds.stream_commands_max;
        let Some(incoming) = &mut self.incoming else {
            return self.under_way.next().await.map_or(StreamStep::Ended, StreamStep::Answered);
        };
        tokio::select! {
            biased;
            Some(outcome) = self.under_way.next() => StreamStep::Answered(outcome),
            message = incoming.message(), if room => StreamStep::Message(message),
            _ = self.stop.wait_for(|stop| *stop) => StreamStep::Stopping,
        }
    }

    /// Decodes a message and proposes its commands. Returns the answers to commands that are refused at once.
    ///
    /// # Errors
    /// The message cannot be read. None of its commands is proposed.
    fn handle_message(&mut self, request: &Bytes) -> Result<Vec<Reply>, FieldError> {
        let now = Instant::now();
        let mut refused = Vec::new();
        let mut groups: Vec<CommandGroup> = Vec::new();
        let decoded = W::read(request)?;
        let count = decoded.len();
        let cost_max = self.cx.replica().entry_cost_max();
        let credential_failure = self.caller().and_then(|caller| self.cx.recheck_credential(caller));
        if self.admitted.lacks_role {
            // A stream may stay open for months. So it is counted as long as it is used, not only when it opens.
            self.cx.metrics.access_unproven.inc();
        }
        for (index, decoded) in decoded.enumerate() {
            let DecodedCommand { mut head, mut command } = decoded?;
            head.by = self.admitted.sender(head.by);

            // A command that passes the checks joins a group. Any other is refused at once.
            let checked = match &mut command {
                _ if count > BATCH_COMMANDS_MAX => Err(too_many_commands(count).into()),
                Ok(command) => self.check(command, credential_failure.as_ref()),
                Err(error) => Err(error.clone().into()),
            };
            match checked {
                Ok(original_id) => {
                    let bounds = &self.cx.bounds;
                    let at = deadline::for_command(now, head.deadline_ms, bounds.deadline, self.deadline);
                    let all_groups_full = groups.iter().all(CommandGroup::is_full);
                    let group = group_for(&mut groups, now, at, cost_max);
                    if all_groups_full {
                        // This group usually gets the remaining commands too. Rounding to a power of two lets the
                        // allocator reuse the same memory.
                        let room = (count - index).next_power_of_two();
                        group.commands.reserve_exact(room);
                        group.pending_answers.reserve_exact(room);
                    }
                    group.add(head, command?, original_id);
                }
                Err(failure) => {
                    self.cx.metrics.count_failure(failure.reason);
                    refused.push(failure_reply(head.correlation, failure));
                }
            }
        }
        self.propose_groups(groups, now, &mut refused);
        Ok(refused)
    }

    /// Proposes each group that gets its permits. Adds the answers for the other groups to `refused`.
    fn propose_groups(&mut self, groups: Vec<CommandGroup>, now: Instant, refused: &mut Vec<Reply>) {
        for group in groups.into_iter().flat_map(|group| group.split(&self.cx)) {
            match self.take_permits(group.pending_answers.len()) {
                Ok(permit) => {
                    self.unanswered += group.pending_answers.len();
                    let admitted = AdmittedGroup { group, permit };
                    self.under_way.push(propose(Arc::clone(&self.cx), admitted, now).boxed());
                }
                Err(PermitRefusal::Queue(ceiling)) => {
                    self.refuse(group.pending_answers, &Failure::overloaded(ceiling), refused);
                }
                Err(PermitRefusal::Share(full)) => {
                    let failure = Failure::from(full);
                    for pending in group.pending_answers {
                        self.cx.metrics.count_over_share(pending.kind);
                        refused.push(failure_reply(pending.correlation, failure.clone()));
                    }
                }
            }
        }
    }

    fn take_permits(&self, commands: usize) -> Result<Permits, PermitRefusal> {
        let of_connection = self.connection.take_commands(commands).map_err(PermitRefusal::Queue)?;
        let tenant = self.caller().and_then(Caller::tenant);
        let of_tenant = self.cx.shares.take_commands(tenant, commands).map_err(PermitRefusal::Share)?;
        Ok((of_connection, of_tenant))
    }

    /// `None`: access is open.
    fn caller(&self) -> Option<&Caller> {
        self.admitted.caller.as_deref()
    }

    /// Checks what the caller may do. `credential_failure`: why its credential is no longer valid.
    fn check(
        &self,
        command: &mut Command,
        credential_failure: Option<&Failure>,
    ) -> Result<Option<OriginalId>, Failure> {
        self.admitted.check_options(command)?;
        self.cx.normalize_user_names(command)?;
        match (self.caller(), credential_failure) {
            (_, Some(failure)) => Err(failure.clone()),
            (Some(caller), None) => caller.check(command, &self.cx),
            (None, None) => Ok(None),
        }
    }

    /// Writes the answers of `first`, and of all other groups that are ready.
    fn respond(&mut self, first: GroupOutcome) {
        let mut answers = Vec::with_capacity(first.pending_answers.len().next_power_of_two());
        self.answer(first, &mut answers);
        while answers.len() < BATCH_COMMANDS_MAX
            && let Some(Some(outcome)) = self.under_way.next().now_or_never()
        {
            self.answer(outcome, &mut answers);
        }
        let wording = self.cx.replica().wording();
        if wording != Wording::USUAL {
            answers.iter_mut().for_each(|reply| reply.apply_wording(&wording));
        }
        self.ready.extend(encode_messages::<W>(answers));
    }

    fn answer(&mut self, outcome: GroupOutcome, answers: &mut Vec<Reply>) {
        let GroupOutcome { pending_answers, began, refused, answered, _permit } = outcome;
        self.unanswered -= pending_answers.len() + refused.len();
        let metrics = &self.cx.metrics;
        for (pending, refused) in refused {
            let answer = Answer::Refused(refused.refusal.clone());
            metrics.count_answer(pending.kind, &answer);
            let quota = pending.quotas(&self.cx, &answer);
            answers.push(Reply {
                quota,
                ..failure_reply(pending.correlation, self.cx.refusal_to_failure(&refused))
            });
        }
        match answered {
            None => {}
            Some(Ok(applied)) => {
                metrics.answer_seconds.observe(began.elapsed().as_secs_f64());
                self.answer_applied(pending_answers, applied, answers);
            }
            Some(Err(error)) => self.refuse(pending_answers, &failures::from_propose_error(error), answers),
        }
    }

    /// Adds an answer for each command, from what the book has decided.
    fn answer_applied(
        &self,
        pending_answers: Vec<PendingAnswer>,
        applied: AppliedCommands,
        answers: &mut Vec<Reply>,
    ) {
        let AppliedCommands { first_revision, answers: decided, .. } = applied;
        let metrics = &self.cx.metrics;
        let digest = pending_answers.iter().any(|pending| pending.want_digest).then(|| self.cx.digest());
        prefetch(&decided);
        let mut decided = decided.into_iter().zip(first_revision..);
        for pending in pending_answers {
            let Some((mut answer, mut revision)) = decided.next() else { break };
            metrics.count_answer(pending.kind, &answer);
            // The node has added a start after this reserve. The caller gets one answer for both.
            if pending.is_started
                && let Some(started) = decided.next()
            {
                (answer, revision) = starts::merge((answer, revision), started, metrics);
            }
            if let Some(original_id) = pending.hidden {
                answer = original_id.restore(answer);
            }
            let quota = pending.quotas(&self.cx, &answer);
            let digest = if pending.want_digest { digest } else { None };
            let outcome = Ok(fast::Decision { answer, revision, digest });
            answers.push(Reply { correlation: pending.correlation, detail: pending.detail, outcome, quota });
        }
    }

    fn refuse(&self, pending_answers: Vec<PendingAnswer>, failure: &Failure, answers: &mut Vec<Reply>) {
        for pending in pending_answers {
            self.cx.metrics.count_failed(pending.kind, failure.reason);
            answers.push(failure_reply(pending.correlation, failure.clone()));
        }
    }
}

/// Begins to load the receipts, which another thread has made, into the processor's cache.
fn prefetch(answers: &[Answer]) {
    for answer in answers {
        if let Answer::Reservation(receipt) = answer {
            prefetch_shared(receipt);
        }
    }
}

/// The answer to a command that the book did not decide.
fn failure_reply(correlation: u64, failure: Failure) -> Reply {
    Reply { correlation, detail: Detail::Whole, outcome: Err(failure), quota: Vec::new() }
}

async fn propose(cx: Arc<Context>, admitted: AdmittedGroup, began: Instant) -> GroupOutcome {
    let AdmittedGroup {
        group: CommandGroup { deadline: at, suspect, commands, mut pending_answers, .. },
        permit,
    } = admitted;
    if !suspect {
        let answered = Some(starts::propose(&cx, commands, &mut pending_answers, at).await);
        return GroupOutcome { pending_answers, began, refused: Vec::new(), answered, _permit: permit };
    }
    // The book will probably refuse these commands. `decide` returns such refusals by index, without a log entry, and
    // proposes the other commands.
    let Decision { refused: refusals, proposed } =
        cx.node.decide(&commands, deadline::to_raft_instant(at)).await;
    let mut pending_answers: Vec<Option<PendingAnswer>> = pending_answers.into_iter().map(Some).collect();
    let mut take = |index: usize| pending_answers.get_mut(index).and_then(Option::take);
    let refused = refusals.into_iter().filter_map(|(index, refused)| Some((take(index)?, refused))).collect();
    let pending_answers = pending_answers.into_iter().flatten().collect();
    GroupOutcome { pending_answers, began, refused, answered: proposed, _permit: permit }
}

fn too_many_commands(count: usize) -> FieldError {
    FieldError::new("commands", format!("are {count}; one message may have at most {BATCH_COMMANDS_MAX}"))
}

/// Counts the stream as open until it is dropped.
struct OpenStream(prometheus_client::metrics::gauge::Gauge);

impl OpenStream {
    fn new(cx: &Context) -> Self {
        let gauge = cx.metrics.streams.clone();
        gauge.inc();
        OpenStream(gauge)
    }
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        self.0.dec();
    }
}
