//! Calls that do not go through the batched stream: reads and operators' commands.

use std::any::Any;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use holdfast_proto::access::STRICT_METADATA;
use holdfast_proto::unary::{Method, UnaryMessage, call_bytes};
use holdfast_proto::{ErrorReason, Failure};
use holdfast_tls::NO_TLS;
use tokio::time::Instant;
use tonic::client::Grpc;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use crate::client::{AFTER_EVERY_DEADLINE_MS, Client, as_ms};
use crate::core::{Call, Finding, Kind, Reply, Step, Verdict};
use crate::error::{CallError, verdict_to_error};
use crate::transport::dial::{AUTHORIZATION, Dialer};
use crate::transport::link::{next_check_time, status_text};
use crate::transport::peer::client_closed_failure;

/// An answer, of the type that the caller expects.
pub(crate) type Answer = Box<dyn Any + Send>;

/// Makes one attempt of a call. The request has its metadata; the attempt adds the message.
pub(crate) type Attempt<'a> =
    dyn Fn(Channel, Request<()>) -> BoxFuture<'a, Result<Answer, Status>> + Send + Sync + 'a;

/// `bounded!(SomeClient, channel)` makes the gRPC client `SomeClient::new(channel)`, with our maximum size of messages in both
/// directions.
macro_rules! bounded {
    ($client:ident, $channel:ident) => {
        $client::new($channel)
            .max_decoding_message_size(::holdfast_proto::limits::MESSAGE_BYTES_MAX)
            .max_encoding_message_size(::holdfast_proto::limits::MESSAGE_BYTES_MAX)
    };
}
pub(crate) use bounded;

/// How a unary call is sent and its answer read.
struct UnaryCall {
    path: &'static str,
    message: Bytes,
    read: fn(Bytes) -> Result<Answer, Status>,
}

impl UnaryCall {
    fn new<M: UnaryMessage, R: UnaryMessage>(method: Method<M, R>, message: &M) -> Self {
        let read = |bytes| R::from_bytes(bytes).map(|answer| -> Answer { Box::new(answer) });
        UnaryCall { path: method.path, message: message.to_bytes(), read }
    }

    async fn send(&self, channel: Channel, request: Request<()>) -> Result<Answer, Status> {
        let mut grpc = bounded!(Grpc, channel);
        let request = request.map(|()| self.message.clone());
        let answer = call_bytes(&mut grpc, self.path, request).await;
        (self.read)(answer.map_err(translate_earlier_release_status)?.into_inner())
    }
}

/// Downcasts the answer to `T`. The answer always has this type.
fn downcast_answer<T: 'static>(answer: Answer) -> Result<T, CallError> {
    answer.downcast().map(|answer| *answer).map_err(|_| CallError::Unavailable(client_closed_failure()))
}

impl Client {
    /// Calls a method as [`Client::call_with_retries`] does.
    pub(crate) async fn unary<M: UnaryMessage, R: UnaryMessage>(
        &self,
        kind: Kind,
        message: M,
        method: Method<M, R>,
    ) -> Result<R, CallError> {
        downcast_answer(self.send_unary(kind, UnaryCall::new(method, &message)).await?)
    }

    fn send_unary(&self, kind: Kind, unary: UnaryCall) -> BoxFuture<'_, Result<Answer, CallError>> {
        async move { self.call_with_retries(kind, &|channel, request| unary.send(channel, request).boxed()).await }
            .boxed()
    }

    /// Opens a stream as [`Client::call_with_retries`] does. `open` returns it.
    pub(crate) async fn open<T: 'static>(&self, open: &Attempt<'_>) -> Result<T, CallError> {
        downcast_answer(self.call_with_retries(Kind::Read, open).await?)
    }

    /// Calls the presumed leader, and repeats the call until it is answered or refused, or the deadline passes.
    async fn call_with_retries(&self, kind: Kind, attempt: &Attempt<'_>) -> Result<Answer, CallError> {
        let core = self.core();
        let deadline_ms = core.now_ms().saturating_add(as_ms(self.options.deadline));
        let mut call = Call::new(kind, deadline_ms);
        let mut step = call.resume(core.now_ms());
        let mut answer = None;
        // What a member has said about a missing leader. It explains more than a later attempt at a member that is down.
        let mut no_leader = None;
        loop {
            match step {
                Step::Send { .. } => {}
                Step::Pause { ms } => {
                    tokio::time::sleep(Duration::from_millis(ms)).await;
                    step = call.resume(core.now_ms());
                    continue;
                }
                // Only a reserve has this step, and reserves use the batched stream.
                Step::Close => return Err(CallError::Unavailable(client_closed_failure())),
                Step::End(verdict) => {
                    let verdict = prefer_leader_failure(verdict, no_leader);
                    return match (verdict_to_error(verdict, None, call.attempts()), answer) {
                        (Some(error), _) => Err(core.add_cause(error, self.pinned())),
                        (None, Some(answer)) => Ok(answer),
                        (None, None) => Err(CallError::Unavailable(client_closed_failure())),
                    };
                }
            }

            // Make one attempt.
            let Some(member) = core.pick(self.pinned()) else {
                step = call.on_reply(AFTER_EVERY_DEADLINE_MS, Reply::NotSent(client_closed_failure()), 0);
                continue;
            };
            let left = Duration::from_millis(deadline_ms.saturating_sub(core.now_ms()));
            // A call that is never repeated needs no time for another attempt. Giving up early would only lose its answer.
            let timeout = if kind == Kind::Once { left } else { left.min(self.options.attempt_timeout) };
            let reply = match self.make_attempt(member.peer.dial(), kind, attempt, timeout).await {
                Ok(answered) => {
                    answer = Some(answered);
                    Reply::Done
                }
                Err(reply) => reply,
            };

            // Note what the reply says about the leader, and let `call` choose the next step.
            if let Reply::Failed(failure) = &reply
                && matches!(failure.reason, ErrorReason::NoLeader | ErrorReason::NoQuorum)
            {
                no_leader = Some(failure.clone());
            }
            // Followers answer reads too, so an answer to a read does not show who leads.
            let tells_nothing = kind == Kind::Read && reply == Reply::Done;
            if self.pinned().is_none() && !tells_nothing {
                core.update_routes(&member, &reply);
            }
            let is_last = self.options.once || core.is_futile(&self.options, self.pinned(), &reply);
            let now_ms = if is_last { AFTER_EVERY_DEADLINE_MS } else { core.now_ms() };
            step = call.on_reply(now_ms, reply, rand::random());
        }
    }

    /// Makes one attempt at one member. It ends early if that member is silent and another one leads.
    async fn make_attempt(
        &self,
        dial: &Dialer,
        kind: Kind,
        attempt: &Attempt<'_>,
        timeout: Duration,
    ) -> Result<Answer, Reply> {
        let began = Instant::now();
        let is_sent = AtomicBool::new(false);
        let answering = async {
            let channel = dial.channel().await.map_err(Reply::NotSent)?;
            if self.pinned().is_none() {
                dial.check_cluster().await.map_err(Reply::NotSent)?;
            }
            let mut request = dial.request(());
            if let Some(token) = &self.token {
                request.metadata_mut().insert(AUTHORIZATION, token.clone());
            }
            if self.is_strict {
                request.metadata_mut().insert(STRICT_METADATA, 1.into());
            }
            request.set_timeout(timeout);
            is_sent.store(true, Ordering::Relaxed);
            match attempt(channel, request).await {
                Ok(answer) => Ok(answer),
                Err(status) => Err(status_to_reply(status, kind, dial).await),
            }
        };
        let give_up = |why: String| {
            if is_sent.load(Ordering::Relaxed) {
                Reply::Lost(why)
            } else {
                Reply::NotSent(Failure::new(ErrorReason::Unreachable, why))
            }
        };
        // Leave a replaced leader early only if the call can be repeated elsewhere. Otherwise its answer would just be
        // lost.
        let may_leave = kind != Kind::Once && self.pinned().is_none();
        let result = tokio::select! {
            biased;
            result = answering => result,
            () = tokio::time::sleep(timeout) => Err(give_up(dial.describe_silence())),
            leader = await_replacement(dial, began), if may_leave => Err(give_up(dial.describe_replacement(&leader))),
        };
        if matches!(result, Err(Reply::Lost(_))) {
            dial.forget_channel();
        }
        result
    }
}

/// If the last attempt reached no member, reports an earlier failure about a missing leader instead.
fn prefer_leader_failure(verdict: Verdict, no_leader: Option<Failure>) -> Verdict {
    match (verdict, no_leader) {
        (Verdict::Unavailable(last), Some(leader_failure)) if last.reason == ErrorReason::Unreachable => {
            Verdict::Unavailable(leader_failure)
        }
        (verdict, _) => verdict,
    }
}

/// Returns the address of the member that leads instead of a silent one.
async fn await_replacement(silent: &Dialer, since: Instant) -> String {
    loop {
        tokio::time::sleep_until(next_check_time(since)).await;
        if let Finding::ReplacedBy(leader) = silent.investigate_silence(since) {
            return leader;
        }
    }
}

/// The failure of a call that the member does not know. It did nothing.
pub(crate) fn unsupported_call_failure() -> Failure {
    let message = "the node does not know this call: it runs an earlier release, or this is not its port for clients. Start \
                   all nodes with the newer program first";
    Failure::new(ErrorReason::Unsupported, message)
}

/// Translates the answer of a member that runs an earlier release and lacks the service: its gRPC library sends a bare status
/// without a message.
pub(crate) fn translate_earlier_release_status(status: Status) -> Status {
    if status.code() == Code::Unimplemented && status.message().is_empty() {
        unsupported_call_failure().to_status()
    } else {
        status
    }
}

/// Reads a gRPC status. Only a status with our error domain says what happened. Other statuses come from gRPC libraries and
/// proxies.
async fn status_to_reply(status: Status, kind: Kind, dial: &Dialer) -> Reply {
    if let Some(failure) = Failure::from_status(&status) {
        return Reply::Failed(failure);
    }
    let why = format!("{}: {}", dial.address(), status_text(&status));
    match dial.detect_missing_tls(&why).await {
        // The member has refused this very connection, so it has read no call.
        Some(refusal) if kind == Kind::Read || why.contains(NO_TLS) => Reply::NotSent(refusal),
        Some(refusal) => Reply::Lost(refusal.message),
        None => Reply::Lost(why),
    }
}
