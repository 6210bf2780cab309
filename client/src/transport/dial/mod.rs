//! Connections to one member.

mod refusals;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use holdfast_proto::fast::BytesCodec;
use holdfast_proto::limits::MESSAGE_BYTES_MAX;
use holdfast_proto::upgrades::{GATEWAY_METADATA, GATEWAY_PORT_METADATA, RULES_METADATA};
use holdfast_proto::v1::members_client::MembersClient;
use holdfast_proto::{ErrorReason, Failure, v1};
use holdfast_tls::{Connector, NO_TLS, Refused, grpc, needs_tls};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};

use crate::limits::{HEADER_BYTES_MAX, KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT};
use crate::transport::link::{OpenError, Stream, Wire, status_text};
use refusals::{Refusals, TlsRefusals};

/// The metadata with the credential.
pub(crate) const AUTHORIZATION: &str = "authorization";

/// Settings of connections, the same for all members.
#[derive(Clone, Debug)]
pub(crate) struct Connecting {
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
    /// Whether to use `Ledger.Batch` also with members that offer `FastLedger`.
    pub(crate) only_batch: bool,
    /// How often the client asks who the members are.
    pub(crate) members_interval: Duration,
    pub(crate) refusals: Arc<Refusals>,
    pub(crate) tls_refusals: Arc<TlsRefusals>,
}

impl Connecting {
    /// Builds a request with the client's credential and the rules version that the program supports.
    pub(crate) fn request<T>(&self, message: T) -> Request<T> {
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

/// Called whenever a member lists the cluster.
pub(crate) type OnMembers = Box<dyn Fn(v1::ListMembersResponse) + Send + Sync>;

/// The connection to one member. Locks are held for a few instructions and never across an await.
pub(crate) struct Dial {
    address: String,
    connecting: Connecting,
    on_members: OnMembers,
    channel: Mutex<Option<Channel>>,
    /// When the latest connection was opened.
    opened: Mutex<Option<Instant>>,
}

impl std::fmt::Debug for Dial {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Dial").field("address", &self.address).finish_non_exhaustive()
    }
}

/// Ignores poisoning: the guarded values are consistent after every statement.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn unreachable(why: String) -> Failure {
    Failure::new(ErrorReason::Unreachable, why)
}

impl Dial {
    pub(crate) fn new(address: String, connecting: Connecting, on_members: OnMembers) -> Arc<Self> {
        Arc::new(Dial {
            address,
            connecting,
            on_members,
            channel: Mutex::new(None),
            opened: Mutex::new(None),
        })
    }

    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    pub(crate) fn batch_max(&self) -> usize {
        self.connecting.batch_max
    }

    /// Returns the open connection, or opens one.
    pub(crate) async fn channel(&self) -> Result<Channel, Failure> {
        if let Some(channel) = lock(&self.channel).as_ref() {
            return Ok(channel.clone());
        }
        let endpoint = Endpoint::from_shared(format!("http://{}", self.address))
            .map_err(|error| unreachable(format!("{:?} is not an address: {error}", self.address)))?
            .connect_timeout(self.connecting.timeout)
            .tcp_nodelay(true)
            .http2_max_header_list_size(HEADER_BYTES_MAX)
            .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
            .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
            .keep_alive_while_idle(true);
        let began = Instant::now();
        let channel = grpc::connect(endpoint, self.connecting.tls.clone()).await;
        match &channel {
            Ok(_) => {
                self.connecting.refusals.clear();
                self.connecting.tls_refusals.remove(&self.address);
                *lock(&self.opened) = Some(Instant::now());
            }
            // A name that is gone counts too. A member that does not answer in time may only be slow.
            Err(_) if began.elapsed() < self.connecting.timeout => {
                self.connecting.refusals.add(&self.address)
            }
            Err(_) => {}
        }
        let channel = channel.map_err(|error| match Refused::within(&error) {
            Some(refused) if refused.by_other_end => self.refusal(ErrorReason::Unauthenticated, refused),
            Some(refused) => self.refusal(ErrorReason::WrongIdentity, refused),
            None => unreachable(self.cannot_connect(&error)),
        })?;
        // If two callers connect at the same time, the first connection is kept.
        Ok(lock(&self.channel).get_or_insert(channel).clone())
    }

    /// Notes that TLS with the member has failed.
    fn refusal(&self, reason: ErrorReason, why: impl std::fmt::Display) -> Failure {
        let failure = Failure::of_tls(reason, format!("cannot connect to {}: {why}", self.address));
        self.connecting.tls_refusals.add(&self.address, &failure);
        failure
    }

    /// The refusal, if a call has failed with the text `why` because the member needs TLS and the client has none.
    pub(crate) async fn lacks_tls(&self, why: &str) -> Option<Failure> {
        let is_new = lock(&self.opened).is_some_and(|at| at.elapsed() < self.connecting.timeout);
        let may_lack = is_new && self.connecting.tls.is_none();
        if !(why.contains(NO_TLS) || may_lack && needs_tls(&self.address).await) {
            return None;
        }
        self.forget_channel();
        Some(self.refusal(ErrorReason::Unauthenticated, NO_TLS))
    }

    fn cannot_connect(&self, error: &dyn std::error::Error) -> String {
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
        lock(&self.channel).take();
    }

    /// Opens the batched stream. Asks for the list of members first. So a client that was given only one member learns the others
    /// before that member fails.
    pub(crate) async fn open_stream(&self, messages: usize) -> Result<Stream, OpenError> {
        let opening = async {
            let channel = self.channel().await.map_err(OpenError::Unreachable)?;
            self.ask_members(channel.clone()).await;
            let first = if self.connecting.only_batch { Wire::Batch } else { Wire::Fast };
            let mut opened = self.open(first, channel.clone(), messages).await;
            let lacks_it = |status: &Status| status.code() == Code::Unimplemented;
            if first == Wire::Fast && opened.as_ref().is_err_and(lacks_it) {
                // The member runs an earlier release.
                opened = self.open(Wire::Batch, channel, messages).await;
            }
            let status = match opened {
                Ok(stream) => return Ok(stream),
                Err(status) => status,
            };
            if let Some(failure) = Failure::from_status(&status) {
                return Err(OpenError::Refused(failure));
            }
            let why = status_text(&status);
            Err(OpenError::Unreachable(self.lacks_tls(&why).await.unwrap_or_else(|| unreachable(why))))
        };
        let late = || OpenError::Unreachable(unreachable(format!("{} did not answer in time", self.address)));
        tokio::time::timeout(self.connecting.timeout, opening).await.unwrap_or_else(|_| Err(late()))
    }

    async fn open(&self, wire: Wire, channel: Channel, messages: usize) -> Result<Stream, Status> {
        let mut grpc = Grpc::new(channel)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX);
        grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
        let (out, commands) = mpsc::channel(messages);
        let request = self.connecting.request(ReceiverStream::new(commands));
        let path = PathAndQuery::from_static(wire.path());
        let answers = grpc.streaming(request, path, BytesCodec).await?.into_inner();
        Ok(Stream { wire, out, answers })
    }

    /// Asks for the list of members again, if there is a connection.
    pub(crate) async fn ask_members_again(&self) {
        let open = lock(&self.channel).clone();
        if let Some(channel) = open {
            // A timeout is ignored here. Normal calls detect a member that does not answer.
            tokio::time::timeout(self.connecting.timeout, self.ask_members(channel)).await.ok();
        }
    }

    async fn ask_members(&self, channel: Channel) {
        let mut members = MembersClient::new(channel);
        match members.list(self.connecting.request(v1::ListMembersRequest {})).await {
            Ok(list) => (self.on_members)(list.into_inner()),
            Err(status) => {
                tracing::debug!(member = %self.address, status = %status_text(&status), "the member did not list the cluster");
            }
        }
    }
}
