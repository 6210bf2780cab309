//! The client of a cluster.
//!
//! `Client` is a cheap handle with its own call settings. All handles share one `Core`, which sends each command to the
//! presumed leader and retries it.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use holdfast_erased::Erased;
use holdfast_proto::convert::answers::{Decided, Done};
use holdfast_proto::fast::{Want, find_streamed_id};
use holdfast_proto::ledger::ReservationId;
use holdfast_proto::ledger::cache::prefetch;
use holdfast_proto::ledger::command::{Release, Sender};
use holdfast_proto::ledger::ids::{OperationId, TenantId};
use holdfast_proto::{ErrorReason, Failure, FieldError};
use tokio::sync::oneshot;
use tokio::time::Instant;
use tonic::metadata::{Ascii, MetadataValue};

use crate::Command;
use crate::core::{Advice, CommandCall, LedgerClock, NextStep, OperationEnd, Reply, advice};
use crate::error::{CallError, Unknown};
use crate::options::{CallOptions, ClientBuilder};
use crate::reserve::abandoned::{CleanupTask, UndoGuard};
use crate::reserve::brief::Brief;
use crate::reserve::guard::Reservation;
use crate::reserve::selection::AnswerSelection;
use crate::transport::dial::ConnectionSettings;
use crate::transport::link::{AttemptOutcome, AttemptTiming, Submission};
use crate::transport::peer::{Peer, client_closed_failure};
use crate::transport::router::{PickedMember, Router, follow_members};

/// A client of one cluster. It is cheap to clone. All clones, and the handles that the `with_…` methods return, share their
/// connections.
#[derive(Clone, Debug)]
pub struct Client {
    shared: Arc<Erased<SharedClient>>,
    pub(crate) options: CallOptions,
    /// If set, calls go to this member only.
    pinned: Option<Arc<Peer>>,
    /// If set, calls outside of the stream have this credential.
    pub(crate) token: Option<MetadataValue<Ascii>>,
    /// See [`Client::on_behalf`].
    pub(crate) is_strict: bool,
    /// If set, commands on reservations say who sends them.
    pub(crate) sender: Option<Sender>,
}

/// The state that the handles of a client share. The background task holds only the [`Core`], so the task ends when the last
/// handle is dropped.
#[derive(Debug)]
struct SharedClient {
    core: Arc<Core>,
    /// The background task that ends dropped reservations. `None` after the client is closed.
    abandoned: Mutex<Option<CleanupTask>>,
}

#[derive(Debug)]
pub(crate) struct Core {
    pub(crate) router: Arc<Router>,
    pub(crate) clock: LedgerClock,
    /// Deadlines of calls count from here.
    started: Instant,
    /// The reason why the client last switched to another member. It is kept here because [`Unknown`] has no field for
    /// the cause of an outage.
    pub(crate) last_failure: Mutex<ErrorReason>,
}

impl Client {
    /// Connects to a cluster. `endpoints` are `host:port`; one member is enough. See [`Client::builder`] for settings.
    ///
    /// # Errors
    /// *Invalid* if an endpoint is malformed; *unavailable* if no endpoint answers within the deadline.
    pub async fn connect(
        endpoints: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<Client, CallError> {
        Client::builder(endpoints).connect().await
    }

    /// Returns a builder for a client with other settings. `endpoints` are `host:port`.
    pub fn builder(endpoints: impl IntoIterator<Item = impl Into<String>>) -> ClientBuilder {
        ClientBuilder::new(endpoints)
    }

    pub(crate) fn new(
        endpoints: Vec<String>,
        connecting: ConnectionSettings,
        options: CallOptions,
    ) -> Client {
        let members_interval = connecting.members_interval;
        let router = Router::new(endpoints, connecting);
        drop(tokio::spawn(follow_members(Arc::downgrade(&router), members_interval)));
        let core = Arc::new(Core {
            router,
            clock: LedgerClock::default(),
            started: Instant::now(),
            last_failure: Mutex::new(ErrorReason::Unreachable),
        });
        let abandoned = CleanupTask::spawn(Arc::clone(&core), options);
        let shared = Arc::new(Erased::new(SharedClient { core, abandoned: Mutex::new(Some(abandoned)) }));
        Client { shared, options, pinned: None, token: None, is_strict: false, sender: None }
    }

    /// Returns a handle whose calls have another deadline, retries included.
    #[must_use]
    pub fn with_deadline(&self, deadline: Duration) -> Client {
        let mut client = self.clone();
        client.options.deadline = deadline;
        client
    }

    /// As [`Client::with_deadline`], and one attempt may take all this time. For calls that read a whole book, such as an audit.
    #[must_use]
    pub fn with_patience(&self, deadline: Duration) -> Client {
        let mut client = self.with_deadline(deadline);
        client.options.attempt_timeout = deadline;
        client
    }

    /// Returns a handle whose reads are answered from what the asked member has applied, without asking the quorum. They may be
    /// stale. All other reads are linearizable.
    #[must_use]
    pub fn with_stale_reads(&self) -> Client {
        let mut client = self.clone();
        client.options.stale = true;
        client
    }

    /// Returns a handle whose reads and operators' calls make one attempt only. A member that refuses the connection then ends the
    /// call at once. For questions about a single member ([`Client::at`]).
    #[must_use]
    pub fn with_one_attempt(&self) -> Client {
        let mut client = self.clone();
        client.options.once = true;
        client
    }

    /// Returns a handle whose calls end before their deadline if [all members refuse connections](Client::all_members_refuse). For
    /// callers that have another way to go on. While any member runs, calls wait for an election as usual.
    #[must_use]
    pub fn with_fast_failure(&self) -> Client {
        let mut client = self.clone();
        client.options.fails_fast = true;
        client
    }

    /// Whether every known member has refused a connection, and none has answered since.
    pub fn all_members_refuse(&self) -> bool {
        self.core().router.all_members_refuse()
    }

    /// How many tunnels the client has opened. It opens one through a follower if it cannot reach the leader.
    pub fn tunnels_opened(&self) -> u64 {
        self.core().router.connecting().tunnels.load(Ordering::Relaxed)
    }

    /// Returns a handle that asks for the digest of the book with every answer.
    #[must_use]
    pub fn with_digests(&self) -> Client {
        let mut client = self.clone();
        client.options.want_digest = true;
        client
    }

    /// Returns a handle that asks for the quota rows of the tenant and user with every answer about a reservation. This saves
    /// a second call to tell a caller what is left. See [`Reservation::quota`]; the rows of a refusal are in the failure's
    /// [`facts`](holdfast_proto::Facts::quota).
    #[must_use]
    pub fn with_quotas(&self) -> Client {
        let mut client = self.clone();
        client.options.want_quota = true;
        client
    }

    /// Returns a handle for requests that this program runs or measures itself, on behalf of callers. No caller can change the
    /// reservations and reports that it makes, and their usage is never disputed on the tenant's own limits. It needs the role
    /// of a gateway.
    #[must_use]
    pub fn as_gateway(&self) -> Client {
        Client { sender: Some(Sender::Gateway), ..self.clone() }
    }

    /// Returns a handle that passes on the commands of a caller of `tenant`. The ledger refuses them with DENIED on a reservation
    /// that was made [as a gateway](Client::as_gateway).
    #[must_use]
    pub fn for_caller(&self, tenant: &TenantId) -> Client {
        Client { sender: Some(Sender::Caller(tenant.clone())), ..self.clone() }
    }

    /// Returns a handle that asks only the member at `address` and follows no redirection to the leader. For stale reads,
    /// audits and the status of a single member.
    #[must_use]
    pub fn at(&self, address: &str) -> Client {
        let mut client = self.clone();
        client.pinned = Some(self.core().router.peer(address));
        client
    }

    /// The addresses of all members that the client knows.
    pub fn known_members(&self) -> Vec<String> {
        self.core().router.members()
    }

    /// Continues with the members in this list, beside the endpoints. For a list from a [single member](Client::at), which the client
    /// does not use by itself. Make sure that the list is of the right cluster.
    pub fn learn_members(&self, list: holdfast_proto::v1::ListMembersResponse) {
        self.core().router.learn(list);
    }

    pub(crate) fn core(&self) -> &Arc<Core> {
        &self.shared.core
    }

    pub(crate) fn pinned(&self) -> Option<&Arc<Peer>> {
        self.pinned.as_ref()
    }

    /// The ledger's time, ms since the Unix epoch, estimated from the answers to this client. The ledger refuses new ids whose
    /// time is too far from its own, so take the time of your ids from here.
    pub fn ledger_ms(&self) -> u64 {
        self.core().clock.at(self.local_time_ms())
    }

    /// How far this machine's clock is ahead of the ledger's, ms; negative if it is behind. `None` until an answer has reported
    /// the ledger's time.
    pub fn clock_ahead_ms(&self) -> Option<i64> {
        self.core().clock.difference_ms().map(i64::saturating_neg)
    }

    /// This machine's time, ms since the Unix epoch.
    pub(crate) fn local_time_ms(&self) -> u64 {
        let in_process = self.core().router.connecting().in_process.as_ref();
        in_process
            .map_or_else(unix_ms, |member| member.now_ms())
            .saturating_add_signed(self.options.clock_skew_ms)
    }

    /// Resolves an unknown outcome: repeats the command under its own id. For a reserve, the answer is the reservation, new or
    /// as it was admitted before, or a refusal after which nothing is held.
    ///
    /// # Errors
    /// *Invalid* if [`Unknown::command`] is `None`: look at what the call would have changed instead.
    pub async fn resolve(&self, unknown: Unknown) -> Result<Decided, CallError> {
        let Unknown { command, attempts, .. } = unknown;
        let problem =
            "this call cannot be repeated; read what it would have changed, to see whether it was done";
        let command = command.ok_or_else(|| FieldError::new("command", problem))?;
        self.run(command.into(), attempts, AnswerSelection::whole_receipt(None)).await
    }

    /// Returns the guard of a reservation whose receipt came from [`Client::resolve`], [`Client::submit`] or [`Client::get`].
    /// The caller is responsible for ending it from now on.
    ///
    /// # Errors
    /// *Invalid* if the id is a tombstone: it was released before it was ever reserved.
    pub fn adopt(&self, decided: Decided) -> Result<Reservation, CallError> {
        match decided.done {
            Done::Receipt(receipt) => {
                Ok(Reservation::new(self.clone(), *receipt, decided.revision, decided.quota))
            }
            Done::Tombstone(id) => Err(FieldError::new(
                "id",
                format!("{id} was closed without a reservation; reserve under a new id"),
            )
            .into()),
        }
    }

    /// Ends a reservation that was not started. If the ledger does not know the id, it leaves a tombstone: nothing can be
    /// reserved under the id any more.
    pub async fn release(&self, id: ReservationId) -> Result<Decided, CallError> {
        self.submit(Command::Release(Release::new(id))).await
    }

    /// Submits one command of the ledger service. For programs that keep ids and operations themselves; the other calls about
    /// reservations use this one. The attempt number and the digest of a reserve are filled in.
    pub async fn submit(&self, command: Command) -> Result<Decided, CallError> {
        self.run(command.into(), 0, AnswerSelection::whole_receipt(None)).await
    }

    /// As [`Client::submit`], but the answer has no receipt. This costs client and member less time. For callers that only need to
    /// know whether the command was done.
    pub fn submit_brief(&self, command: Command) -> impl Future<Output = Result<Brief, CallError>> {
        self.run(command.into(), 0, AnswerSelection::brief(None))
    }

    /// Runs one command to its end. If the future of a reserve is dropped, the client ends what it may hold. `attempts`
    /// is the number of earlier attempts that may still take effect, and 0 for a new command.
    ///
    /// The command is on the heap. Otherwise each nested future would hold a copy of it.
    pub(crate) async fn run<T>(
        &self,
        command: Arc<Command>,
        attempts: u32,
        selection: AnswerSelection<T>,
    ) -> Result<T, CallError> {
        if self.is_strict {
            let problem = "is one on a reservation, which cannot be sent on behalf of another caller";
            return Err(FieldError::new("command", problem).into());
        }
        let undo = match command.as_ref() {
            Command::Reserve(reserve) => Some(UndoGuard::new(self, reserve.id, selection.start.clone())),
            _ => None,
        };
        let selection = selection.with_sender_of(self);
        let mut call = pin!(self.core().run(&self.options, self.pinned(), command, attempts, selection));
        // Thousands of other calls may have run since the last poll, so the state of this one has left the processor's cache.
        let ended = poll_fn(move |context| {
            prefetch(&*call);
            call.as_mut().poll(context)
        })
        .await;
        if let Some(undo) = undo {
            undo.disarm();
        }
        ended
    }

    /// Releases an id in the background, best effort, as dropping a [`Reservation`] does. For callers that cannot wait.
    ///
    /// Returns false if the queue is full or the client is closed. The hold TTL then ends the reservation.
    pub fn release_later(&self, id: ReservationId) -> bool {
        self.end_later(id, None)
    }

    /// As [`Client::release_later`]. If the reservation was started with `operation`, settles it as unused.
    pub(crate) fn end_later(&self, id: ReservationId, operation: Option<OperationId>) -> bool {
        self.settle_later(id, operation, OperationEnd::unused())
    }

    /// As [`Client::release_later`]. If the reservation was started with `operation`, settles it with the result of that
    /// operation.
    pub(crate) fn settle_later(
        &self,
        id: ReservationId,
        operation: Option<OperationId>,
        end: OperationEnd,
    ) -> bool {
        let abandoned = crate::transport::dial::lock(&self.shared.abandoned);
        abandoned.as_ref().is_some_and(|abandoned| abandoned.end(id, operation, end))
    }

    /// Waits until every dropped reservation is released and every connection has ended. Later calls with other handles of this
    /// client fail at once: *unavailable*, or *unknown* for [`Client::resolve`].
    pub async fn close(self) {
        let abandoned = crate::transport::dial::lock(&self.shared.abandoned).take();
        if let Some(abandoned) = abandoned {
            abandoned.close().await;
        }
        self.core().router.close().await;
    }
}

/// Milliseconds since the Unix epoch.
fn unix_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// A call that is given this as the current time makes no further attempt.
pub(crate) const AFTER_EVERY_DEADLINE_MS: u64 = u64::MAX;

/// An attempt whose reply the call has not read yet.
enum SentAttempt {
    /// The client is closed.
    Closed,
    Queued {
        member: PickedMember,
        /// Receives the outcome of the attempt. An error means that the attempt could not be queued.
        outcome: Result<oneshot::Receiver<AttemptOutcome>, Failure>,
        is_release: bool,
    },
}

impl Core {
    /// Milliseconds since the client was made.
    pub(crate) fn now_ms(&self) -> u64 {
        self.ms_at(Instant::now())
    }

    /// Milliseconds from the creation of the client to `at`.
    fn ms_at(&self, at: Instant) -> u64 {
        as_ms(at.saturating_duration_since(self.started))
    }

    /// Runs one command to its end. [`CommandCall`] decides what comes next; this function does it.
    pub(crate) async fn run<T>(
        &self,
        options: &CallOptions,
        pinned: Option<&Arc<Peer>>,
        command: Arc<Command>,
        attempts: u32,
        selection: AnswerSelection<T>,
    ) -> Result<T, CallError> {
        let id = find_streamed_id(&command).ok_or_else(unbatchable_command_error)?;
        let mut at = Instant::now();
        let deadline_ms = self.ms_at(at).saturating_add(as_ms(options.deadline));
        let deadline = self.started + Duration::from_millis(deadline_ms);
        let mut call = CommandCall::from_shared(command, deadline_ms, attempts);
        // Thousands of these futures wait at a time. So no large value lives across an `await`.
        let mut sent: Option<SentAttempt> = None;
        loop {
            let pause_ms = {
                // Ask `call` for the next step. If an attempt was sent, wait for its reply first.
                let next = match &mut sent {
                    None => call.resume_generic(self.ms_at(at)),
                    Some(SentAttempt::Closed) => call.on_reply_generic(
                        AFTER_EVERY_DEADLINE_MS,
                        Reply::NotSent(client_closed_failure()),
                        None,
                        0,
                    ),
                    Some(SentAttempt::Queued { member, outcome, is_release }) => {
                        let (reply, payload) = match outcome {
                            Ok(outcome) => {
                                let outcome = poll_fn(|context| {
                                    call.prefetch();
                                    Pin::new(&mut *outcome).poll(context)
                                });
                                selection.read(outcome.await, id, *is_release)
                            }
                            Err(failure) => (Reply::NotSent(failure.clone()), None),
                        };
                        if pinned.is_none() {
                            self.update_routes(member, &reply);
                        }
                        // Only another attempt needs the time and a random number.
                        let mut random = 0;
                        if !matches!(reply, Reply::Done) {
                            at = Instant::now();
                            random = rand::random();
                        }
                        let now_ms = if self.is_futile(options, pinned, &reply) {
                            AFTER_EVERY_DEADLINE_MS
                        } else {
                            self.ms_at(at)
                        };
                        call.on_reply_generic(now_ms, reply, payload, random)
                    }
                };

                // Take that step. Only a pause reaches the code after this block.
                match next {
                    NextStep::Send => {
                        let time = AttemptTiming { deadline, since: at, timeout: options.attempt_timeout };
                        sent = Some(self.send(options, pinned, &call, &selection, time));
                        continue;
                    }
                    NextStep::Pause { ms } => ms,
                    NextStep::End(ended) => return ended.map_err(|error| self.add_cause(error, pinned)),
                }
            };
            sent = None;
            Box::pin(tokio::time::sleep(Duration::from_millis(pause_ms))).await;
            at = Instant::now();
        }
    }

    /// Queues the next attempt of a call.
    fn send<T>(
        &self,
        options: &CallOptions,
        pinned: Option<&Arc<Peer>>,
        call: &CommandCall,
        selection: &AnswerSelection<T>,
        time: AttemptTiming,
    ) -> SentAttempt {
        let Some(member) = self.pick(pinned) else { return SentAttempt::Closed };
        let (reply, outcome) = oneshot::channel();
        let command = call.outgoing_shared();
        let is_release = matches!(*command, Command::Release(_));
        let want = Want {
            receipt: selection.receipt,
            quota: options.want_quota,
            digest: options.want_digest && selection.receipt,
        };
        let start = selection.start.clone();
        let by = selection.by.clone();
        let queued = member.peer.submit(Submission { command, want, start, by, time, reply });
        SentAttempt::Queued { member, outcome: queued.map(|()| outcome), is_release }
    }

    /// Whether a call should make no further attempt after this reply, although it has time left.
    pub(crate) fn is_futile(&self, options: &CallOptions, pinned: Option<&Arc<Peer>>, reply: &Reply) -> bool {
        let Reply::NotSent(failure) = reply else { return false };
        let all_refuse_tls = || {
            let members = self.router.members();
            self.router.connecting().tls_refusals.list_for_members(&members).len() == members.len()
        };
        options.fails_fast && self.router.all_members_refuse()
            || failure.is_of_tls() && (pinned.is_some() || all_refuse_tls())
    }

    /// If no member could serve a call and TLS with one of them has failed, names that as the cause. The last attempt alone may
    /// have met a member that is down, or a follower of the member that refuses. The same holds for a refused tunnel.
    pub(crate) fn add_cause(&self, error: CallError, pinned: Option<&Arc<Peer>>) -> CallError {
        use holdfast_proto::ErrorReason::{DroppedLate, NoLeader, NoQuorum, NotLeader, Unreachable};
        let CallError::Unavailable(last) = &error else { return error };
        if !matches!(last.reason, DroppedLate | NoLeader | NoQuorum | NotLeader | Unreachable) {
            return error;
        }
        let members = pinned.map_or_else(|| self.router.members(), |peer| vec![peer.address().to_owned()]);
        let Some(mut refusal) = self.router.connecting().tls_refusals.list_for_members(&members).pop() else {
            let has_leader = pinned.is_none() && !matches!(last.reason, NoLeader | NoQuorum);
            if !has_leader {
                return error;
            }
            let refusal = self.router.connecting().recent_tunnel_refusal();
            return refusal.map_or(error, CallError::Unavailable);
        };
        refusal.message = format!("{}; the last attempt: {}", refusal.message, last.message);
        CallError::Unavailable(refusal)
    }

    /// Updates the routes by what a reply says about the member that gave it.
    pub(crate) fn update_routes(&self, member: &PickedMember, reply: &Reply) {
        match advice(reply) {
            // Takes no lock in the usual case.
            Advice::Keep if member.leads => {}
            Advice::Leave => {
                *crate::transport::dial::lock(&self.last_failure) = match reply {
                    Reply::Failed(failure) | Reply::NotSent(failure) => failure.reason,
                    Reply::Done | Reply::Lost(_) => ErrorReason::Unreachable,
                };
                self.router.apply_advice(&member.peer, Advice::Leave);
            }
            other => self.router.apply_advice(&member.peer, other),
        }
    }

    /// The member to ask: the pinned one, or the presumed leader. `None` if the client is closed.
    pub(crate) fn pick(&self, pinned: Option<&Arc<Peer>>) -> Option<PickedMember> {
        match pinned {
            Some(_) if self.router.is_closed() => None,
            Some(peer) => Some(PickedMember { peer: Arc::clone(peer), leads: false }),
            None => self.router.pick(),
        }
    }
}

pub(crate) fn as_ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn unbatchable_command_error() -> FieldError {
    FieldError::new("command", "cannot be submitted in a batch; use the method of the client for it")
}
