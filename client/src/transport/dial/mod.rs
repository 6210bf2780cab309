//! Connections to one member.
//!
//! A member's `Dialer` connects directly, or through a tunnel. The dialer reports what it learns to the `Directory`,
//! which is the client's router.

mod in_process;
mod refusals;
mod tunnel;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use holdfast_proto::fast::{BytesCodec, COMMANDS_PATH};
use holdfast_proto::limits::MESSAGE_BYTES_MAX;
use holdfast_proto::upgrades::{GATEWAY_METADATA, GATEWAY_PORT_METADATA, RULES_METADATA};
use holdfast_proto::v1::members_client::MembersClient;
use holdfast_proto::{ErrorReason, Failure, v1};
use holdfast_tls::{Connector, NO_TLS, Refused, grpc, needs_tls};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};

use crate::core::Finding;
use crate::limits::{HEADER_BYTES_MAX, KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT};
use crate::transport::link::{OpenError, Stream, status_text};
pub(crate) use in_process::InProcessMember;
use refusals::{Refusals, TlsRefusals};

/// The metadata with the credential.
pub(crate) const AUTHORIZATION: &str = "authorization";

/// Settings of connections, the same for all members.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionSettings {
    pub(crate) timeout: Duration,
    /// The TLS connector. `None`: connections do not use TLS.
    pub(crate) tls: Option<Connector>,
    pub(crate) token: Option<MetadataValue<Ascii>>,
    /// The gateway's name, if the program is one.
    pub(crate) gateway: Option<MetadataValue<Ascii>>,
    /// What that gateway says about its HTTP port.
    pub(crate) gateway_port: Option<MetadataValue<Ascii>>,
    /// The newest rules version that the program supports.
    pub(crate) rules_version: u32,
    /// Most commands in one message of the batched stream.
    pub(crate) batch_max: usize,
    /// How often the client asks who the members are.
    pub(crate) members_interval: Duration,
    /// If set, the client talks only to this member, and opens no socket.
    pub(crate) in_process: Option<Arc<dyn InProcessMember>>,
    pub(crate) refusals: Arc<Refusals>,
    pub(crate) tls_refusals: Arc<TlsRefusals>,
    /// How many tunnels the client has opened.
    pub(crate) tunnels: Arc<AtomicU64>,
    /// When and why the client was last refused a tunnel.
    pub(crate) tunnel_refusal: Arc<Mutex<Option<(Instant, Failure)>>>,
}

impl ConnectionSettings {
    /// Builds a request with the client's credential and the rules version that the program supports.
    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(token) = &self.token {
            request.metadata_mut().insert(AUTHORIZATION, token.clone());
        }
        request.metadata_mut().insert(RULES_METADATA, MetadataValue::from(self.rules_version));
        if let Some(gateway) = &self.gateway {
            request.metadata_mut().insert(GATEWAY_METADATA, gateway.clone());
        }
        if let Some(port) = &self.gateway_port {
            request.metadata_mut().insert(GATEWAY_PORT_METADATA, port.clone());
        }
        request
    }
}

/// What a connection tells about its member, and learns about the other members.
pub(crate) trait Directory: Send + Sync {
    /// The member has listed the cluster.
    fn note_list(&self, from: &Dialer, list: &v1::ListMembersResponse);
    fn has_several_endpoints(&self) -> bool;
    /// Fails if the list from this address is that of another cluster than the client's.
    fn check_cluster<'a>(
        &'a self,
        address: &'a str,
        list: &'a v1::ListMembersResponse,
    ) -> BoxFuture<'a, Result<(), Failure>>;
    /// Continues with the members of a list.
    fn learn(&self, list: v1::ListMembersResponse);
    /// The member was out of reach from `began` until now.
    fn note_failure(&self, of: &Dialer, began: Instant);
    /// Asks the members about one that has decided nothing since `since`, and returns what is known so far.
    fn look_around(&self, silent: &Dialer, since: Instant) -> Finding;
    /// The members that could carry a tunnel to a leader, each with the leader's node id.
    fn list_carriers(&self, leader: &str) -> Vec<(Arc<Dialer>, u64)>;
}

/// The connection to one member. Locks are held for a few instructions and never across an await, except that of `tunnel`.
pub(crate) struct Dialer {
    address: String,
    connecting: ConnectionSettings,
    directory: Weak<dyn Directory>,
    connection: Mutex<Option<Connection>>,
    /// How often the connection was dropped.
    drops: AtomicU64,
    /// The number of the last connection whose cluster was checked.
    checked: Mutex<Option<u64>>,
    /// When the latest direct connection was opened.
    opened: Mutex<Option<Instant>>,
    /// Set if the connection goes through a tunnel. The mutex lets only one caller at a time open the tunnel, and
    /// stores the failure if that did not work.
    tunnel: Option<tokio::sync::Mutex<Option<Failure>>>,
}

struct Connection {
    channel: Channel,
    /// The task that copies the bytes of its tunnel.
    carrying: Option<JoinHandle<()>>,
}

impl std::fmt::Debug for Dialer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Dial").field("address", &self.address).finish_non_exhaustive()
    }
}

/// Ignores poisoning: the guarded values are consistent after every statement.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn unreachable_failure(why: String) -> Failure {
    Failure::new(ErrorReason::Unreachable, why)
}

impl Dialer {
    pub(crate) fn new(
        address: String,
        connecting: ConnectionSettings,
        directory: Weak<dyn Directory>,
    ) -> Self {
        Dialer {
            address,
            connecting,
            directory,
            connection: Mutex::new(None),
            drops: AtomicU64::new(0),
            checked: Mutex::new(None),
            opened: Mutex::new(None),
            tunnel: None,
        }
    }

    /// Builds a request for this member.
    pub(crate) fn request<T>(&self, message: T) -> Request<T> {
        self.connecting.request(message)
    }

    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    pub(crate) fn batch_max(&self) -> usize {
        self.connecting.batch_max
    }

    /// Returns the open connection, or opens one.
    pub(crate) async fn channel(&self) -> Result<Channel, Failure> {
        if let Some(channel) = self.open_channel() {
            return Ok(channel);
        }
        let began = Instant::now();
        let channel = match &self.tunnel {
            None => self.connect_directly().await,
            Some(tunnel_lock) => Box::pin(self.connect_through_tunnel(tunnel_lock)).await,
        };
        // A TLS failure on a direct connection is left out, since it shows that the member is reachable.
        if channel.as_ref().is_err_and(|failure| self.is_tunnel() || !failure.is_of_tls()) {
            self.note_failure(began);
        }
        channel
    }

    fn open_channel(&self) -> Option<Channel> {
        let connection = lock(&self.connection);
        let open =
            connection.as_ref().filter(|open| !open.carrying.as_ref().is_some_and(JoinHandle::is_finished));
        open.map(|open| open.channel.clone())
    }

    fn endpoint(&self) -> Result<Endpoint, Failure> {
        let endpoint = Endpoint::from_shared(format!("http://{}", self.address))
            .map_err(|error| unreachable_failure(format!("{:?} is not an address: {error}", self.address)))?;
        Ok(endpoint
            .executor(holdfast_tls::grpc::ChannelExecutor)
            .connect_timeout(self.connecting.timeout)
            .http2_max_header_list_size(HEADER_BYTES_MAX)
            .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
            .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
            .keep_alive_while_idle(true))
    }

    async fn connect_directly(&self) -> Result<Channel, Failure> {
        if let Some(member) = &self.connecting.in_process {
            return Box::pin(self.connect_in_process(&**member)).await;
        }
        let endpoint = self.endpoint()?;
        let began = Instant::now();
        let channel = grpc::connect(endpoint, self.connecting.tls.clone()).await;
        match &channel {
            Ok(_) => {
                self.connecting.refusals.clear();
                self.connecting.tls_refusals.remove(&self.address);
                *lock(&self.opened) = Some(Instant::now());
            }
            // Any quick failure counts as a refusal, including a host name that no longer resolves. A timeout does not,
            // since the member may only be slow.
            Err(_) if began.elapsed() < self.connecting.timeout => {
                self.connecting.refusals.add(&self.address)
            }
            Err(_) => {}
        }
        let channel = channel.map_err(|error| self.read_connect_error(&error))?;
        // If two callers connect at the same time, the first connection is kept.
        Ok(lock(&self.connection).get_or_insert(Connection { channel, carrying: None }).channel.clone())
    }

    fn read_connect_error(&self, error: &tonic::transport::Error) -> Failure {
        match Refused::within(error) {
            Some(refused) if refused.by_other_end => {
                self.record_tls_refusal(ErrorReason::Unauthenticated, refused)
            }
            Some(refused) => self.record_tls_refusal(ErrorReason::WrongIdentity, refused),
            None => unreachable_failure(self.describe_connect_error(error)),
        }
    }

    fn note_failure(&self, began: Instant) {
        if let Some(directory) = self.directory.upgrade() {
            directory.note_failure(self, began);
        }
    }

    /// What the members say about this one, which has decided nothing since `since`. Call it again and again while that lasts.
    pub(crate) fn investigate_silence(&self, since: Instant) -> Finding {
        self.directory.upgrade().map_or(Finding::Silent, |directory| directory.look_around(self, since))
    }

    /// Why a call gives up on this member, which `leader` has replaced.
    pub(crate) fn describe_replacement(&self, leader: &str) -> String {
        format!("{} did not answer, and {leader} leads now", self.address)
    }

    /// Why a call gives up on this member, which is silent.
    pub(crate) fn describe_silence(&self) -> String {
        format!("{} did not answer in time", self.address)
    }

    /// Notes that TLS with the member has failed.
    fn record_tls_refusal(&self, reason: ErrorReason, why: impl std::fmt::Display) -> Failure {
        let failure = Failure::of_tls(reason, format!("cannot connect to {}: {why}", self.address));
        self.connecting.tls_refusals.add(&self.address, &failure);
        failure
    }

    /// The refusal, if a call has failed with the text `why` because the member needs TLS and the client has none.
    pub(crate) async fn detect_missing_tls(&self, why: &str) -> Option<Failure> {
        let is_new = lock(&self.opened).is_some_and(|at| at.elapsed() < self.connecting.timeout);
        let may_need_tls = is_new && self.connecting.tls.is_none();
        if !(why.contains(NO_TLS) || may_need_tls && needs_tls(&self.address).await) {
            return None;
        }
        self.forget_channel();
        Some(self.record_tls_refusal(ErrorReason::Unauthenticated, NO_TLS))
    }

    fn describe_connect_error(&self, error: &dyn std::error::Error) -> String {
        let mut text = format!("cannot connect to {}: {error}", self.address);
        let mut source = error.source();
        while let Some(cause) = source {
            // Some errors in the chain only repeat the text of the previous error.
            let cause_text = cause.to_string();
            if !text.ends_with(&cause_text) {
                text.push_str(&format!(": {cause_text}"));
            }
            source = cause.source();
        }
        text
    }

    /// Drops the connection. The next call opens a new one.
    pub(crate) fn forget_channel(&self) {
        lock(&self.connection).take();
        self.drops.fetch_add(1, Ordering::Relaxed);
    }

    /// A number that stays the same until the connection is dropped.
    pub(crate) fn connection_number(&self) -> u64 {
        self.drops.load(Ordering::Relaxed)
    }

    /// Opens the batched stream. Asks for the list of members first. So a client that was given only one member learns the others
    /// before that member fails.
    pub(crate) async fn open_stream(&self, messages: usize) -> Result<Stream, OpenError> {
        let began = Instant::now();
        let opening = async {
            let channel = self.channel().await.map_err(OpenError::Unreachable)?;
            // A member delays each refusal of a credential. A second refusal would come so late that it looks like silence.
            match self.list_members(channel.clone()).await {
                Ok(list) => self.learn_members(list).await.map_err(OpenError::Unreachable)?,
                Err(status) => {
                    if let Some(failure) = Failure::from_status(&status)
                        && failure.reason == ErrorReason::Unauthenticated
                    {
                        return Err(OpenError::Refused(failure));
                    }
                }
            }
            let status = match self.open(channel, messages).await {
                Ok(stream) => return Ok(stream),
                Err(status) => status,
            };
            if let Some(failure) = Failure::from_status(&status) {
                return Err(OpenError::Refused(failure));
            }
            let why = status_text(&status);
            Err(OpenError::Unreachable(
                self.detect_missing_tls(&why).await.unwrap_or_else(|| unreachable_failure(why)),
            ))
        };
        let on_timeout = || {
            self.note_failure(began);
            OpenError::Unreachable(unreachable_failure(self.describe_silence()))
        };
        tokio::time::timeout(self.connecting.timeout, opening).await.unwrap_or_else(|_| Err(on_timeout()))
    }

    async fn open(&self, channel: Channel, messages: usize) -> Result<Stream, Status> {
        let mut grpc = Grpc::new(channel)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX);
        grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
        let (out, commands) = mpsc::channel(messages);
        let request = self.connecting.request(ReceiverStream::new(commands));
        let path = PathAndQuery::from_static(COMMANDS_PATH);
        let answers = grpc.streaming(request, path, BytesCodec).await?.into_inner();
        Ok(Stream { out, answers })
    }

    /// Asks for the list of members again, if there is a connection.
    pub(crate) async fn ask_members_again(&self) {
        // A failure is ignored here. Normal calls detect a member that does not answer.
        if let Some(channel) = self.open_channel()
            && let Ok(Ok(list)) =
                tokio::time::timeout(self.connecting.timeout, self.list_members(channel)).await
        {
            self.learn_members(list).await.ok();
        }
    }

    /// Fails if the member belongs to another cluster than the client's. It asks once for each connection.
    pub(crate) async fn check_cluster(&self) -> Result<(), Failure> {
        let number = Some(self.connection_number());
        let directory = self.directory.upgrade().filter(|directory| directory.has_several_endpoints());
        let Some(directory) = directory.filter(|_| *lock(&self.checked) != number) else { return Ok(()) };
        if let Some(list) = self.read_members().await {
            directory.check_cluster(&self.address, &list).await?;
        }
        *lock(&self.checked) = number;
        Ok(())
    }

    pub(crate) async fn read_members(&self) -> Option<v1::ListMembersResponse> {
        self.list_members(self.channel().await.ok()?).await.ok()
    }

    /// Asks the member who leads, or finds that it is out of reach. The directory gets the result.
    pub(crate) async fn ask_for_leader(&self) {
        let began = Instant::now();
        if tokio::time::timeout(self.connecting.timeout, self.read_members()).await.is_err() {
            self.forget_channel();
            self.note_failure(began);
        }
    }

    async fn learn_members(&self, list: v1::ListMembersResponse) -> Result<(), Failure> {
        if let Some(directory) = self.directory.upgrade() {
            directory.check_cluster(&self.address, &list).await?;
            directory.learn(list);
        }
        Ok(())
    }

    async fn list_members(&self, channel: Channel) -> Result<v1::ListMembersResponse, Status> {
        let began = Instant::now();
        match MembersClient::new(channel).list(self.request(v1::ListMembersRequest {})).await {
            Ok(list) => {
                if let Some(directory) = self.directory.upgrade() {
                    directory.note_list(self, list.get_ref());
                }
                Ok(list.into_inner())
            }
            Err(status) => {
                tracing::debug!(member = %self.address, status = %status_text(&status), "the node did not list the cluster");
                // A member that gives a reason is within reach.
                if Failure::from_status(&status).is_none() {
                    self.note_failure(began);
                }
                Err(status)
            }
        }
    }
}
