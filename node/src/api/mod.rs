//! The client port: the gRPC services of `holdfast.v1`, health and reflection.
//!
//! A parameter `at` is the deadline of the call.
//!
//! # Architecture invariants
//!
//! - Every request is checked before anything is proposed. Every failure has a reason of the table of errors.
//! - Only this module computes the digest of a canonical request.
//! - An expired deadline drops a command only before it is proposed.
//! - Only the book decides about capacity, never this module.
//! - Every service stands behind [`guard`], which checks the caller's role.

mod access;
mod acts;
mod connections;
mod deadline;
mod expiring_keys;
mod failures;
mod fields;
mod guard;
mod pages;
mod reads;
mod services;
mod stream;
mod twins;

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use holdfast_erased::Erased;
use holdfast_ledger::answer::Refusal;
use holdfast_ledger::command::Sender;
use holdfast_ledger::{Answer, Command};
use holdfast_proto::convert::answers::DigestAt;
use holdfast_proto::{ErrorReason, FILE_DESCRIPTOR_SET, Failure, v1};
use holdfast_tls::{Certificates, Connector, grpc};
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::service::Routes;
use tonic::transport::{Channel, Endpoint};
use tonic::{Response, Status};

pub(crate) use self::expiring_keys::announce_expiring_keys;
use crate::backup::Backups;
use crate::config::QueueBounds;
use crate::events::EventEar;
use crate::limits::STREAM_COMMANDS_PER_QUEUED;
use crate::metrics::{Kind, Metrics};
use crate::peers::grpc::GrpcTransport;
use crate::propose::{Decision, ProposeError, Refused};
use crate::raft::MemberRules;
use crate::replica::Replica;
use crate::signer::Signer;
use crate::storage::history::HistoryArchive;
use crate::webhooks::Deliveries;

pub(crate) use access::{Access, Claim, Shares};
pub(crate) use connections::{Connection, ConnectionBounds, ConnectionPermit, Connections};
pub(crate) use services::gateways::Gateways;
pub(crate) use services::health::HealthPublisher;
pub(crate) use services::record::Readers;
pub(crate) use services::tunnel::Tunnels;
pub(crate) use twins::TwinScans;

/// The handle by which the services call the node. The node runs on its own runtime.
pub(crate) type Node = crate::on_tokio::TokioNode;

/// What every service needs.
pub(crate) struct Context(Erased<ContextFields>);

impl Deref for Context {
    type Target = ContextFields;

    fn deref(&self) -> &ContextFields {
        &self.0
    }
}

pub(crate) struct ContextFields {
    pub(crate) node: Node,
    pub(crate) node_id: u64,
    pub(crate) cluster_id: String,
    /// The cluster that the certificates of callers must name.
    pub(crate) certified_cluster: String,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) access: Access,
    /// Whether only this machine reaches the ports for clients and for HTTP.
    pub(crate) is_on_loopback: bool,
    pub(crate) bounds: Bounds,
    /// Most entries on one page of a list.
    pub(crate) page_entries_max: usize,
    /// The history index, if this node keeps one.
    pub(crate) history: Option<Arc<HistoryArchive>>,
    pub(crate) readers: Readers,
    /// How long a booking can be taken back, ms.
    pub(crate) reversal_window_ms: u64,
    /// Creates receivers that watch the number of the last event.
    pub(crate) events: EventEar,
    pub(crate) shares: Shares,
    /// Gateways that follow events.
    pub(crate) gateways: Arc<Gateways>,
    pub(crate) tunnels: Tunnels,
    pub(crate) twin_scans: TwinScans,
    /// Counts and problems of deliveries to webhooks.
    pub(crate) deliveries: Arc<Deliveries>,
    pub(crate) signer: Signer,
    pub(crate) backups: Backups,
    /// When the node has started.
    pub(crate) started: Instant,
    /// The last audit since the node has started.
    pub(crate) last_audit: watch::Sender<Option<v1::LastAudit>>,
    /// The node's certificates. `None`: its ports have no TLS.
    pub(crate) certificates: Option<Certificates>,
    /// Connects to the other members' client ports. `None`: without TLS.
    pub(crate) members: Option<Connector>,
    /// Connects to the peer ports of nodes that are to become members.
    pub(crate) transport: GrpcTransport,
    /// Becomes true when the node stops accepting calls.
    pub(crate) stop: watch::Receiver<bool>,
}

#[derive(Clone, Debug)]
pub(crate) struct Bounds {
    pub(crate) deadline: Duration,
    pub(crate) stream_commands_max: usize,
    pub(crate) message_bytes_max: usize,
    pub(crate) connections: ConnectionBounds,
}

impl From<&QueueBounds> for Bounds {
    fn from(queue: &QueueBounds) -> Self {
        let size = |value: u64| usize::try_from(value).unwrap_or(usize::MAX);
        Bounds {
            deadline: Duration::from_millis(queue.deadline_ms),
            stream_commands_max: size(queue.stream_commands_max),
            message_bytes_max: size(queue.message_bytes_max),
            connections: ConnectionBounds {
                connection_commands_max: size(queue.connection_commands_max),
                commands_max: size(queue.commands_max.saturating_mul(STREAM_COMMANDS_PER_QUEUED)),
            },
        }
    }
}

impl Context {
    pub(crate) fn new(fields: ContextFields) -> Arc<Context> {
        Arc::new(Context(Erased::new(fields)))
    }

    fn replica(&self) -> &Replica {
        self.node.replica()
    }

    fn now_ms(&self) -> u64 {
        self.node.now_ms()
    }

    /// A connection to another member's client port, for questions about that member's status.
    async fn channel_to(&self, address: &str, within: Duration) -> Result<Channel, tonic::transport::Error> {
        let endpoint = Endpoint::from_shared(format!("http://{address}"))?.connect_timeout(within);
        grpc::connect(endpoint, self.members.clone()).await
    }

    /// Describes what anyone who reaches this member's ports can access, one sentence per item.
    fn describe_open_access(&self) -> Vec<String> {
        let ports = crate::config::tls::describe_open_ports(self.certificates.as_ref());
        let access = "Access is open: callers need no credential (docs/operate/access.md)";
        let access = (!self.access.is_closed).then_some(access);
        ports.into_iter().chain(access).map(str::to_owned).collect()
    }

    /// The current digest of this node's book.
    fn digest(&self) -> DigestAt {
        self.replica().read(|book| DigestAt { revision: book.revision(), digest: book.digest() })
    }

    /// Proposes one command. Returns its answer and the revision of that answer. A refusal without a log entry is
    /// returned as a failure.
    async fn propose_one(&self, command: Command, at: Instant) -> Result<(Answer, u64), Failure> {
        self.propose_with_sender(command, None, at).await
    }

    /// As [`Context::propose_one`], for a command on a reservation.
    async fn propose_with_sender(
        &self,
        command: Command,
        sender: Option<Sender>,
        at: Instant,
    ) -> Result<(Answer, u64), Failure> {
        let _turn = self.take_turn(at).await?;
        self.propose_in_turn(command, sender, at).await
    }

    /// Checks the caller's rights and proposes the command. Commands of tenant members and leads run one at a time, so
    /// for them the lock of `take_turn` must be held already.
    async fn propose_in_turn(
        &self,
        mut command: Command,
        sender: Option<Sender>,
        at: Instant,
    ) -> Result<(Answer, u64), Failure> {
        self.normalize_user_names(&mut command)?;
        let original_id = match access::caller() {
            Some(caller) => caller.check(&mut command, self)?,
            None if self.access.is_closed => {
                return Err(failures::node_failed("the caller of a command is not known"));
            }
            None => None,
        };
        let kind = Kind::of(&command);
        let command = command.sent_by(sender.as_ref());
        let caller = access::caller();

        // The command counts against its tenant's share until this function returns.
        let _permit = self
            .shares
            .take_commands(caller.as_deref().and_then(access::Caller::tenant), 1)
            .map_err(|full| {
                self.metrics.count_over_share(kind);
                Failure::from(full)
            })?;
        let began = Instant::now();
        let Decision { refused, proposed } =
            self.node.decide(&[command], deadline::to_raft_instant(at)).await;
        if let Some((_, refused)) = refused.into_iter().next() {
            let answer = Answer::Refused(refused.refusal.clone());
            self.metrics.count_answer(kind, &answer);
            return Err(self.refusal_to_failure(&refused));
        }

        // Takes the answer to the one command, and counts it in the metrics.
        let outcome = proposed.ok_or_else(failures::lost_answer).and_then(|proposed| {
            let answered = proposed.map_err(failures::from_propose_error)?;
            let answer = answered.answers.into_iter().next().ok_or_else(failures::lost_answer)?;
            let answer = match original_id {
                Some(original_id) => original_id.restore(answer),
                None => answer,
            };
            Ok((answer, answered.first_revision))
        });
        match &outcome {
            Ok((answer, _)) => {
                self.metrics.answer_seconds.observe(began.elapsed().as_secs_f64());
                self.metrics.count_answer(kind, answer);
            }
            Err(failure) => self.metrics.count_failed(kind, failure.reason),
        }
        outcome
    }

    /// Proposes commands in one log entry. Returns their answers and the revision of the first. Use it only for commands whose
    /// only possible refusal without a log entry is the rules version.
    async fn propose_all(&self, commands: &[Command], at: Instant) -> Result<(Vec<Answer>, u64), Failure> {
        let answered = self.node.propose(commands, deadline::to_raft_instant(at)).await;
        match answered {
            Ok(answered) => {
                for (command, answer) in commands.iter().zip(&answered.answers) {
                    self.metrics.count_answer(Kind::of(command), answer);
                }
                Ok((answered.answers, answered.first_revision))
            }
            Err(ProposeError::Refused(refused)) => Err(self.refusal_to_failure(&refused)),
            Err(error) => Err(failures::from_propose_error(error)),
        }
    }

    /// The failure for a refusal without a log entry. If the command needs a later rules version, the message lists the
    /// members that do not support it.
    fn refusal_to_failure(&self, refused: &Refused) -> Failure {
        let mut failure = failures::from_refusal(refused);
        if let Refusal::NeedsRules { need, .. } = &refused.refusal {
            let members = self.node.rules_of_members();
            let old = members.iter().filter(|member| member.supports.is_some_and(|v| v < need.rules_version));
            for MemberRules { node_id, client_address, supports } in old {
                let supports = supports.unwrap_or_default();
                failure.message +=
                    &format!("; node {node_id} at {client_address} only supports version {supports}");
            }
        }
        failure
    }

    /// The result of a call as gRPC sends it. Counts malformed calls. Other failures are counted with their command.
    fn answer<T>(&self, outcome: Result<T, Failure>) -> Result<Response<T>, Status> {
        outcome.map(Response::new).map_err(|mut failure| {
            if matches!(failure.reason, ErrorReason::NoLeader | ErrorReason::NoQuorum) {
                failure.message.extend(self.transport.refusals().iter().flat_map(|why| [". ", why.as_str()]));
                failure.message.extend(self.node.describe_slow_links().map(|why| format!("; {why}")));
            }
            if failure.reason == ErrorReason::Invalid {
                self.metrics.count_failure(failure.reason);
            }
            if failure.reason == ErrorReason::Invalid || failure.facts.rejection.is_some() {
                failure.apply_wording(&self.replica().wording());
            }
            failure.to_status()
        })
    }
}

/// All services of the client port, and the handle that sets their health status.
///
/// # Errors
/// The descriptors for reflection cannot be read. That is a fault in the build.
pub(crate) fn routes(
    cx: &Arc<Context>,
) -> Result<(Routes, HealthPublisher), tonic_reflection::server::Error> {
    let (reporter, health) = tonic_health::server::health_reporter();
    let bytes_max = cx.bounds.message_bytes_max;
    let mut routes = Routes::builder();
    let mut services = Vec::new();
    // `serve_bounded!(server)` adds a service of `holdfast.v1` to `routes`, with the checks of `guard` and a health status.
    // The server must bound the size of its messages itself.
    macro_rules! serve_bounded {
        ($server:expr) => {{
            let service = guard::GuardedService::new($server, cx);
            services.push(service.name());
            routes.add_service(service);
        }};
    }
    // `serve!(server)` does the same, and first sets the usual maximum size of a message.
    macro_rules! serve {
        ($server:expr) => {
            serve_bounded!($server.max_decoding_message_size(bytes_max))
        };
    }

    let single = v1::ledger_server::LedgerServer::new(services::ledger::LedgerService { cx: Arc::clone(cx) });
    let single = single.max_decoding_message_size(bytes_max);
    serve_bounded!(stream::fast::LedgerServer { cx: Arc::clone(cx), single });
    serve_bounded!(stream::fast::FastServer { cx: Arc::clone(cx) });
    serve!(v1::quotas_server::QuotasServer::new(services::quotas::QuotasService { cx: Arc::clone(cx) }));
    serve!(v1::plans_server::PlansServer::new(services::plans::PlansService::new(Arc::clone(cx))));
    serve!(v1::operations_server::OperationsServer::new(services::operations::OperationsService {
        cx: Arc::clone(cx)
    }));
    serve!(v1::members_server::MembersServer::new(services::members::MembersService { cx: Arc::clone(cx) }));
    let tunnel = v1::tunnel_server::TunnelServer::new(services::tunnel::TunnelService { cx: Arc::clone(cx) });
    serve_bounded!(tunnel.max_decoding_message_size(services::tunnel::REQUEST_BYTES_MAX));
    serve!(v1::clocks_server::ClocksServer::new(services::clocks::ClocksService { cx: Arc::clone(cx) }));
    serve!(v1::upgrades_server::UpgradesServer::new(services::upgrades::UpgradesService {
        cx: Arc::clone(cx)
    }));
    serve!(v1::emergency_server::EmergencyServer::new(services::emergency::EmergencyService {
        cx: Arc::clone(cx)
    }));
    serve!(v1::backups_server::BackupsServer::new(services::backup::BackupsService { cx: Arc::clone(cx) }));
    serve!(v1::limits_server::LimitsServer::new(services::limits::LimitsService { cx: Arc::clone(cx) }));
    serve!(v1::registry_server::RegistryServer::new(services::registry::RegistryService {
        cx: Arc::clone(cx)
    }));
    let search = services::search::SearchService::new(Arc::clone(cx));
    serve!(v1::search_server::SearchServer::new(search.clone()));
    serve!(v1::people_server::PeopleServer::new(services::people::PeopleService {
        cx: Arc::clone(cx),
        search
    }));
    serve!(v1::usage_server::UsageServer::new(services::usage::UsageService::new(Arc::clone(cx))));
    serve!(v1::usage_record_server::UsageRecordServer::new(services::record::RecordService {
        cx: Arc::clone(cx)
    }));
    serve!(v1::history_server::HistoryServer::new(services::record::history::HistoryService {
        cx: Arc::clone(cx)
    }));
    routes
        .add_service(health)
        .add_service(guard::GuardedService::new(reflection().build_v1()?, cx))
        .add_service(guard::GuardedService::new(reflection().build_v1alpha()?, cx));
    Ok((routes.routes(), HealthPublisher::new(reporter, services)))
}

fn reflection() -> tonic_reflection::server::Builder<'static> {
    tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(FILE_DESCRIPTOR_SET)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
}
