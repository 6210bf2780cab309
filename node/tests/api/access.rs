//! Closed nodes: who may do what, and what those see who may not.

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use holdfast_client::{CallError, Client, Command, Done, ErrorReason, Request, ReservationId, State, v1};
use holdfast_node::config::{AccessMode, NodeConfig};
use holdfast_proto::access::{May, of_rpc};
use holdfast_proto::fast::BytesCodec;
use holdfast_proto::ledger::command::{RemoveCredential, SetCredential, Start};
use holdfast_proto::ledger::credential::{Credential, Holder, SecretHash};
use prost::Message;
use prost_types::FileDescriptorSet;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::client::{PLAN, failure};
use crate::cluster::{Cluster, eventually};

/// The secret of the first admin.
pub const ADMIN: &str = "hf_first-admin_secret";

pub fn closed(config: &mut NodeConfig) {
    config.access.mode = AccessMode::Closed;
    config.access.admin_hash = hex::encode(SecretHash::of(ADMIN).0);
}

/// A client with this credential.
pub async fn with(cluster: &Cluster, secret: &str) -> Client {
    let endpoints = cluster.configs.iter().map(|config| &config.client.listen);
    Client::builder(endpoints).token(secret).connect().await.unwrap()
}

pub fn set(id: &str, holder: Holder) -> SetCredential {
    let secret_hash = SecretHash::of(&format!("hf_{id}_secret"));
    let credential = Credential { secret_hash, holder, label: String::new(), expires_at_ms: None };
    SetCredential { id: id.parse().unwrap(), credential, actor: "somebody".parse().unwrap() }
}

pub fn tenant(name: &str) -> Holder {
    Holder::Tenant { tenant: name.parse().unwrap(), user: None }
}

/// Makes a credential. Returns a client with it.
pub async fn hired(cluster: &Cluster, by: &Client, id: &str, holder: Holder) -> Client {
    by.set_credential(&set(id, holder)).await.unwrap();
    with(cluster, &format!("hf_{id}_secret")).await
}

/// The path of every call in the definitions, those of health checks included.
fn every_call() -> Vec<String> {
    let sets = [holdfast_proto::FILE_DESCRIPTOR_SET, tonic_health::pb::FILE_DESCRIPTOR_SET];
    let files = sets.into_iter().flat_map(|set| FileDescriptorSet::decode(set).unwrap().file);
    let mut paths = vec!["/grpc.reflection.v1.ServerReflection/ServerReflectionInfo".to_owned()];
    for file in files {
        for service in &file.service {
            let path = |call: &str| format!("/{}.{}/{call}", file.package(), service.name());
            paths.extend(service.method.iter().map(|method| path(method.name())));
        }
    }
    paths
}

async fn call(channel: Channel, path: &str) -> Result<(), Status> {
    let mut grpc = tonic::client::Grpc::new(channel);
    grpc.ready().await.unwrap();
    let path: PathAndQuery = path.parse().unwrap();
    grpc.unary(tonic::Request::new(bytes::Bytes::new()), path, BytesCodec).await.map(drop)
}

/// An answer on the HTTP port.
pub async fn page(address: &str, path: &str, headers: &str) -> String {
    let mut stream = TcpStream::connect(address).await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n{headers}\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    answer
}

/// Its status line.
async fn get(address: &str, path: &str, headers: &str) -> String {
    page(address, path, headers).await.lines().next().unwrap().to_owned()
}

#[test]
fn every_call_has_a_role() {
    let calls = every_call();
    assert!(calls.len() > 60, "{calls:?}");
    let without: Vec<_> = calls.iter().filter(|path| of_rpc(path).is_none()).collect();
    assert!(without.is_empty(), "proto/src/access.rs lacks {without:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_credential_only_health_checks_and_probes_answer() {
    let cluster = Cluster::found(1, closed);
    // Members have another port, and the answer to `Watch` never ends.
    let is_asked = |path: &String| !path.starts_with("/holdfast.v1.Raft/") && !path.ends_with("Health/Watch");
    let calls = every_call().into_iter().filter(is_asked);
    let asked = calls.map(async |path| {
        let outcome = call(cluster.channel(0), &path).await;
        match of_rpc(&path).unwrap().2 {
            May::Everybody => {
                assert_ne!(outcome.err().map(|status| status.code()), Some(Code::Unauthenticated))
            }
            May::Only(_) => {
                let refused = failure(&outcome.expect_err(&path));
                assert_eq!(refused.reason, ErrorReason::Unauthenticated, "{path}: {refused}");
            }
        }
    });
    // At the same time, since the node lets refused callers wait.
    join_all(asked).await;

    let http = &cluster.configs[0].http.listen;
    for path in ["/", "/metrics", "/nothing"] {
        assert!(get(http, path, "").await.contains(" 401 "), "{path}");
    }
    for path in ["/livez", "/readyz"] {
        assert!(!get(http, path, "").await.contains(" 401 "), "{path}");
    }
    let bearer = format!("Authorization: Bearer {ADMIN}\r\n");
    assert!(get(http, "/metrics", &bearer).await.contains(" 200 "));
    assert!(get(http, "/metrics", "Authorization: Bearer wrong\r\n").await.contains(" 401 "));
}

/// What a caller learns from a refusal, without the revision.
pub fn told(error: CallError) -> (ErrorReason, String, Option<State>) {
    let failure = error.failure().unwrap_or_else(|| panic!("{error}")).clone();
    (failure.reason, failure.message, failure.facts.state)
}

pub fn start(id: ReservationId) -> Command {
    Command::Start(Start::new(id, "op".parse().unwrap()))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_role_holds_at_every_member_until_its_credential_ends() {
    let cluster = Cluster::found(3, closed);
    let admin = with(&cluster, ADMIN).await;
    let first = set("ops", Holder::Operator);
    eventually("the cluster has a leader", async || admin.set_credential(&first).await.ok()).await;
    let operator = with(&cluster, "hf_ops_secret").await;
    let denied = |error: CallError| assert_eq!(told(error).0, ErrorReason::Denied);

    // The ledger records the credential's name, whatever the call says.
    operator.publish_plan(PLAN, None, false, "somebody").await.unwrap();
    assert_eq!(operator.plan(None).await.unwrap().head.unwrap().actor, "ops");
    denied(operator.transfer_leader(0).await.unwrap_err());
    denied(operator.set_credential(&set("root", Holder::Admin)).await.unwrap_err());
    hired(&cluster, &admin, "root", Holder::Admin).await;
    let remove = |id: &str| RemoveCredential { id: id.parse().unwrap(), actor: "somebody".parse().unwrap() };
    denied(operator.remove_credential(&remove("root")).await.unwrap_err());

    let gateway = hired(&cluster, &operator, "edge", Holder::Gateway).await;
    let observer = hired(&cluster, &operator, "eyes", Holder::Observer).await;
    let acme = hired(&cluster, &operator, "acme-1", tenant("acme")).await;
    let request = |tenant: &str| Request::new(tenant, "chat.generate").user("u1").tokens(10);
    let held = gateway.reserve(request("beta")).await.unwrap().detach();
    let own = acme.reserve(request("acme")).await.unwrap().detach();
    denied(observer.reserve(request("acme")).await.unwrap_err());
    denied(gateway.publish_plan(PLAN, None, false, "somebody").await.unwrap_err());
    denied(observer.remove_credential(&remove("ops")).await.unwrap_err());
    assert!(!observer.quota("beta", None).await.unwrap().lines.is_empty());
    // Members ask each other on behalf of the caller.
    let members = observer.status(false).await.unwrap().members;
    assert!(members.iter().all(|member| member.reachable && member.access_closed), "{members:?}");

    // Another tenant's reservation is like none.
    denied(acme.reserve(request("beta")).await.unwrap_err());
    denied(acme.quota("beta", None).await.unwrap_err());
    denied(acme.quota("nobody-has-this-name", None).await.unwrap_err());
    let absent = ReservationId::from_parts(held.id.time_ms(), 7);
    for id in [held.id, absent] {
        assert_eq!(told(acme.get(id).await.unwrap_err()).0, ErrorReason::NotFound);
    }
    let seen = told(acme.submit(start(held.id)).await.unwrap_err());
    assert_eq!(seen, told(acme.submit(start(absent)).await.unwrap_err()));
    for id in [held.id, absent] {
        assert_eq!(acme.release(id).await.unwrap().done, Done::Tombstone(id));
    }
    gateway.submit(start(held.id)).await.unwrap();
    acme.submit(start(own.id)).await.unwrap();

    // A removed credential ends open streams too.
    let mut events = observer.events(0, true, None);
    assert!(events.next().await.unwrap().is_some());
    for id in ["eyes", "acme-1"] {
        assert!(operator.remove_credential(&remove(id)).await.unwrap().changed);
    }
    assert_eq!(told(acme.submit(start(own.id)).await.unwrap_err()).0, ErrorReason::Unauthenticated);
    for config in &cluster.configs {
        let member = observer.at(&config.client.listen).with_stale_reads().with_one_attempt();
        eventually("the member has applied the removal", async || {
            let refused = member.quota("acme", None).await.err()?;
            (refused.reason() == Some(ErrorReason::Unauthenticated)).then_some(())
        })
        .await;
    }
    let ended = loop {
        match events.next().await {
            Ok(Some(_)) => {}
            other => break other,
        }
    };
    assert_eq!(told(ended.unwrap_err()).0, ErrorReason::Unauthenticated);
}

#[tokio::test(flavor = "multi_thread")]
async fn members_of_earlier_releases_get_no_new_roles() {
    let cluster = Cluster::found(1, |config| config.rules_version = 5);
    let client = Client::connect([&cluster.configs[0].client.listen]).await.unwrap();
    let gateway = set("edge", Holder::Gateway);
    let refused = eventually("the node decides", async || {
        let error = client.set_credential(&gateway).await.err()?;
        (error.reason() == Some(ErrorReason::Unsupported)).then_some(error)
    });
    assert!(refused.await.to_string().contains("rules version 6"));
    assert!(client.set_credential(&set("ops", Holder::Operator)).await.unwrap().changed);
    // Access is open, so the name is what the call says.
    let listed: v1::ListCredentialsResponse = client.credentials().await.unwrap();
    assert_eq!(listed.credentials[0].actor, "somebody");
}

/// Operators close a cluster when this number no longer grows.
#[tokio::test(flavor = "multi_thread")]
async fn a_stream_without_a_credential_counts_as_long_as_it_is_used() {
    let cluster = Cluster::found(1, |_| {});
    let config = &cluster.configs[0];
    let client = Client::connect([&config.client.listen]).await.unwrap();
    let unproven = async || {
        let page = page(&config.http.listen, "/metrics", "").await;
        let value = page.lines().find_map(|line| line.strip_prefix("holdfast_access_unproven_total "));
        value.unwrap().parse::<u64>().unwrap()
    };
    // Without a plan, the ledger refuses it.
    let ask = async || client.reserve(Request::new("acme", "chat.generate").tokens(1)).await.unwrap_err();
    ask().await;
    let before = unproven().await;
    ask().await;
    assert!(unproven().await > before);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_key_is_told_so() {
    let cluster = Cluster::found(1, closed);
    let admin = with(&cluster, ADMIN).await;
    eventually("the cluster has a leader", async || admin.plans().await.ok()).await;
    let mut brief = set("brief", Holder::Gateway);
    brief.credential.expires_at_ms = Some(admin.ledger_ms() + 4_000);
    admin.set_credential(&brief).await.unwrap();
    let client = with(&cluster, "hf_brief_secret").await;
    let id = || ReservationId::from_parts(admin.ledger_ms(), rand::random());
    client.release(id()).await.unwrap();
    let mut events = client.new_events(None).await.unwrap();
    let of_stream = loop {
        if let Err(error) = events.next().await {
            break error;
        }
    };
    for error in [of_stream, client.release(id()).await.unwrap_err(), client.plans().await.unwrap_err()] {
        assert_eq!(error.reason(), Some(ErrorReason::Unauthenticated), "{error}");
        assert!(error.to_string().contains("has expired;"), "{error}");
    }
    let found = admin.find_credential("hf_brief_secret").await.unwrap_err();
    assert_eq!(found.reason(), Some(ErrorReason::NotFound));
    assert!(found.to_string().contains("expired"), "{found}");
    let other = admin.find_credential("hf_other_secret").await.unwrap_err();
    assert!(!other.to_string().contains("expired"), "{other}");
}

/// A closed node with a plan, and the keys `acme` and `beta` of these tenants.
async fn with_two_tenants(nodes: u64, adjust: fn(&mut NodeConfig)) -> Cluster {
    let cluster = Cluster::found(nodes, |config| {
        closed(config);
        adjust(config);
    });
    let admin = with(&cluster, ADMIN).await;
    eventually("the plan is active", async || admin.publish_plan(PLAN, None, false, "test").await.ok()).await;
    for name in ["acme", "beta"] {
        admin.set_credential(&set(name, tenant(name))).await.unwrap();
    }
    admin.close().await;
    cluster
}

fn by<T>(tenant: &str, message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.metadata_mut().insert("authorization", format!("Bearer hf_{tenant}_secret").parse().unwrap());
    request
}

async fn read_quota(channel: &Channel, tenant: &str) -> Result<(), Status> {
    let ask = v1::GetQuotaRequest { tenant: tenant.into(), ..Default::default() };
    v1::quotas_client::QuotasClient::new(channel.clone()).get_quota(by(tenant, ask)).await.map(drop)
}

fn assert_past_share(status: &Status, ceiling: &str) {
    let refused = failure(status);
    assert_eq!(refused.reason, ErrorReason::Overloaded, "{refused}");
    assert!(refused.facts.metadata["ceiling"] == ceiling && refused.message.contains("share"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_a_tenant_nor_a_silent_caller_can_take_all_connections() {
    let cluster = with_two_tenants(1, |config| config.queue.connections_max = 20).await;
    let mut kept = Vec::new();
    let refused = loop {
        assert!(kept.len() <= 10, "the tenant has more than half of the connections");
        let channel = cluster.channel(0);
        match read_quota(&channel, "acme").await {
            Ok(()) => kept.push(channel),
            Err(refused) => break refused,
        }
    };
    assert_past_share(&refused, "queue.connections_max");
    let _silent = join_all((0..20).map(|_| TcpStream::connect(&cluster.configs[0].client.listen))).await;
    eventually("another tenant is served", async || read_quota(&cluster.channel(0), "beta").await.ok()).await;
    read_quota(&kept[0], "acme").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_can_open_only_its_share_of_the_streams() {
    let cluster = with_two_tenants(1, |_| {}).await;
    let channel = cluster.channel(0);
    let open = async |tenant: &str| {
        // The stream stays open for as long as its sender lives.
        let (sender, silent) = tokio::sync::mpsc::channel::<v1::BatchRequest>(1);
        let silent = by(tenant, tokio_stream::wrappers::ReceiverStream::new(silent));
        v1::ledger_client::LedgerClient::new(channel.clone())
            .batch(silent)
            .await
            .map(|answers| (sender, answers))
    };
    let mut kept = Vec::new();
    let refused = loop {
        assert!(kept.len() < 600, "the tenant has more than half of the streams");
        match open("acme").await {
            Ok(stream) => kept.push(stream),
            Err(refused) => break refused,
        }
    };
    assert_past_share(&refused, "tenant_streams");
    open("beta").await.unwrap();
    let large = v1::GetQuotaRequest { tenant: "x".repeat(100_000), ..Default::default() };
    let large = v1::quotas_client::QuotasClient::new(channel.clone()).get_quota(by("beta", large)).await;
    let refused = failure(&large.unwrap_err());
    assert!(refused.reason == ErrorReason::Invalid && refused.message.contains("32768 bytes"), "{refused}");
    kept.clear();
    eventually("closed streams no longer count", async || open("acme").await.ok()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_tenant_cannot_fill_the_queue_of_commands() {
    // The leader keeps leading for a while without the others, so commands stay under way.
    let mut cluster = with_two_tenants(3, |config| {
        (config.queue.commands_max, config.queue.entries_under_way_max) = (10, 1);
        (config.raft.election_ms_min, config.raft.election_ms_max) = (8_000, 9_000);
    })
    .await;
    // Only the leader answers a read.
    let reads = join_all((0..3).map(async |node| read_quota(&cluster.channel(node), "beta").await)).await;
    let leader = reads.iter().position(Result::is_ok).unwrap();
    let channel = cluster.channel(leader);
    cluster.stop_all(&[(leader + 1) % 3, (leader + 2) % 3]);
    let release = async |tenant: &str| {
        let release = by(tenant, v1::ReleaseRequest { id: crate::client::id() });
        v1::ledger_client::LedgerClient::new(channel.clone()).release(release).await.unwrap_err()
    };
    let mut flood: FuturesUnordered<_> = (0..20).map(|_| release("acme")).collect();
    for _ in 0..10 {
        assert_past_share(&flood.next().await.unwrap(), "queue.commands_max");
    }
    // The alert about an overloaded node reads this reason.
    let bearer = format!("Authorization: Bearer {ADMIN}\r\n");
    let metrics = page(&cluster.configs[leader].http.listen, "/metrics", &bearer).await;
    assert!(metrics.contains("holdfast_commands_total") && !metrics.contains("\"OVERLOADED\""), "{metrics}");
    let neighbour = failure(&release("beta").await);
    assert_ne!(neighbour.reason, ErrorReason::Overloaded, "{neighbour}");
}
