//! A tenant that fills what all tenants share is refused, and the others find room.

use futures_util::StreamExt;
use futures_util::future::{join_all, select_all};
use futures_util::stream::{self, FuturesUnordered};
use holdfast_client::Request;
use holdfast_gateway::GatewayConfig;
use holdfast_proto::ledger::ReservationId;
use holdfast_proto::ledger::command::Freeze;
use holdfast_proto::ledger::record::FreezeScope;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::client::read;
use crate::cluster::{Cluster, TIMEOUT, eventually};
use crate::envoy::client::EnvoyClient;
use crate::world::{RunningGateway, World, plan};

const TOKENS: &str = "  tokens: { scope: tenant, unit: tokens, period: { limit: 1_000_000, every: day } }\n";

/// No request and no connection ends by time while a test runs.
fn long_deadlines(config: &mut GatewayConfig) {
    (config.requests.arrival_ms, config.requests.idle_ms) = (3_600_000, 3_600_000);
}

/// A new connection on which `text` was sent.
async fn sent(gateway: &RunningGateway, text: &str) -> TcpStream {
    let mut connection = TcpStream::connect(gateway.address).await.unwrap();
    // The gateway may refuse before it has read everything.
    let _ = connection.write_all(text.as_bytes()).await;
    connection
}

/// An answer with a JSON document, or as much as arrives of it.
async fn answer(connection: &mut TcpStream) -> String {
    let mut answer = Vec::new();
    while !answer.ends_with(b"}") && connection.read_buf(&mut answer).await.is_ok_and(|bytes| bytes > 0) {}
    String::from_utf8(answer).unwrap()
}

async fn served(gateway: &RunningGateway, tenant: &str) {
    let answer = timeout(TIMEOUT, gateway.chat(tenant, json!({"max_tokens": 5}))).await;
    let answer = answer.expect("a neighbour waits");
    assert_eq!(answer.status, 200, "{}", answer.text);
}

/// A world whose leader keeps leading for a while without the others. Returns these others: without them, commands wait.
async fn with_followers(plan: &str) -> (World, [usize; 2]) {
    let cluster =
        Cluster::found(3, |node| (node.raft.election_ms_min, node.raft.election_ms_max) = (8_000, 9_000));
    let leader = cluster.leader().await;
    (World::with(cluster, plan).await, [(leader + 1) % 3, (leader + 2) % 3])
}

pub async fn metric(gateway: &RunningGateway, name: &str, ceiling: &str) -> u64 {
    let page = gateway.get("/metrics", &[]).await.text;
    let series = format!("holdfast_gateway_ceiling_{name}{{ceiling=\"{ceiling}\"}} ");
    page.lines().find_map(|line| line.strip_prefix(&series)).expect(&series).parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn unfinished_uploads_of_a_frozen_tenant_leave_memory_for_others() {
    let world = World::new(&plan("", TOKENS)).await;
    let scope = FreezeScope::of_route("acme".parse().unwrap(), None, "all".parse().unwrap());
    let freeze =
        Freeze { scope, actor: "test".parse().unwrap(), reason: "abuse".into(), labels: Default::default() };
    world.ledger.freeze(&freeze).await.unwrap();
    let adjust = |config: &mut GatewayConfig| {
        long_deadlines(config);
        (config.requests.body_bytes_max, config.requests.bodies_bytes_max) = (4_096, 40_960);
    };
    let gateway = world.gateway("a", adjust).await;
    let head =
        "POST /v1/chat/completions HTTP/1.1\r\nhost: x\r\nx-tenant: acme\r\ncontent-length: 4096\r\n\r\n";
    let upload = format!("{head}{}", " ".repeat(4_095));
    let mut uploads = join_all((0..12).map(|_| sent(&gateway, &upload))).await;
    let mut answers: Vec<_> = uploads.iter_mut().map(|upload| Box::pin(answer(upload))).collect();
    // Five of them take half of the memory, and the sixth passes the half.
    for _ in 0..6 {
        let (refused, _, left) = timeout(TIMEOUT, select_all(answers)).await.expect("none is refused");
        for part in ["HTTP/1.1 503", "retry-after: 1", "gateway_busy", "body_bytes"] {
            assert!(refused.contains(part), "{refused}");
        }
        answers = left;
    }
    served(&gateway, "beta").await;
    assert_eq!(metric(&gateway, "max", "body_bytes").await, 40_960);
    assert!((20_480..25_600).contains(&metric(&gateway, "used", "body_bytes").await));
    assert_eq!(metric(&gateway, "refusals_total", "body_bytes").await, 6);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_cannot_take_all_connections() {
    let world = World::new(&plan("", TOKENS)).await;
    let adjust = |config: &mut GatewayConfig| {
        long_deadlines(config);
        config.requests.connections_max = 20;
    };
    let gateway = world.gateway("a", adjust).await;
    let mut kept = Vec::new();
    let (mut last, refused) = loop {
        assert!(kept.len() <= 10, "the tenant has more than half of the connections");
        let mut next =
            sent(&gateway, "GET /api/quota/acme HTTP/1.1\r\nhost: x\r\nx-tenant: acme\r\n\r\n").await;
        match answer(&mut next).await {
            told if told.starts_with("HTTP/1.1 200") => kept.push(next),
            told => break (next, told),
        }
    };
    assert!(kept.len() >= 8, "alone, it may use half: {}", kept.len());
    assert!(refused.starts_with("HTTP/1.1 503") && refused.contains("connections"), "{refused}");
    assert_eq!(timeout(TIMEOUT, answer(&mut last)).await.expect("it stays open"), "");
    served(&gateway, "beta").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_that_name_nobody_keep_no_tenant_out() {
    let world = World::new(&plan("", TOKENS)).await;
    let adjust = |config: &mut GatewayConfig| {
        long_deadlines(config);
        config.requests.connections_max = 8;
    };
    let gateway = world.gateway("a", adjust).await;
    let ask = "GET /api/quota/beta HTTP/1.1\r\nhost: x\r\nx-tenant: beta\r\n\r\n";
    let mut earlier = sent(&gateway, ask).await;
    assert!(answer(&mut earlier).await.starts_with("HTTP/1.1 200"));
    let _silent = join_all((0..12).map(|_| sent(&gateway, ""))).await;
    let mut later = sent(&gateway, &ask.replace("beta", "gamma")).await;
    let told = timeout(TIMEOUT, answer(&mut later)).await.expect("a tenant waits");
    assert!(told.starts_with("HTTP/1.1 200"), "{told}");
    earlier.write_all(ask.as_bytes()).await.unwrap();
    assert!(answer(&mut earlier).await.starts_with("HTTP/1.1 200"), "a tenant's connection stays");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_cannot_take_all_places_of_those_who_wait_for_the_ledger() {
    let (mut world, followers) = with_followers(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", |config| config.ledger.waiting_max = 10).await;
    served(&gateway, "acme").await;
    world.cluster.stop_all(&followers);
    let reserve = async |tenant: &str| {
        let id = ReservationId::from_parts(world.ledger.ledger_ms(), rand::random());
        let body = json!({"route": "chat", "amounts": {"tokens": 1}}).to_string();
        read(gateway.send("PUT", &format!("/v1/reservations/{id}"), &[("x-tenant", tenant)], body).await)
            .await
    };
    let mut flood: FuturesUnordered<_> = (0..12).map(|_| reserve("acme")).collect();
    for _ in 0..6 {
        let refused = flood.next().await.unwrap();
        let document = refused.document();
        assert_eq!((refused.status.as_u16(), &document["ceiling"]), (503, &json!("ledger_waiting")));
        assert_eq!((&document["reason"], &document["effect"]), (&json!("OVERLOADED"), &json!("none")));
    }
    let chat = gateway.chat("acme", json!({"max_tokens": 5})).await;
    assert!(chat.status == 503 && chat.text.contains("ledger_waiting"), "{}", chat.text);
    let has_a_place = async || (metric(&gateway, "used", "ledger_waiting").await == 7).then_some(());
    tokio::select! {
        // The gateway may have noticed by now that the ledger does not answer.
        answer = reserve("beta") => assert!(!answer.text.contains("ledger_waiting"), "{}", answer.text),
        () = eventually("a neighbour waits too", has_a_place) => {}
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flood_through_envoy_does_not_make_requests_of_an_open_route_free() {
    let (mut world, followers) = with_followers(&plan("    on_unavailable: open\n", TOKENS)).await;
    let adjust =
        |config: &mut GatewayConfig| (config.ledger.waiting_max, config.envoy.deadline_ms) = (10, 30_000);
    let envoy = EnvoyClient::new(&world, adjust).await;
    world.cluster.stop_all(&followers);
    let mut flood: FuturesUnordered<_> = (0..12).map(|_| envoy.ask(&[&[("tenant", "acme")]], 1)).collect();
    for _ in 0..6 {
        let refused = String::from_utf8(flood.next().await.unwrap().unwrap().raw_body).unwrap();
        assert!(refused.contains("its share of envoy_waiting"), "{refused}");
    }
    assert_eq!(envoy.metric("holdfast_gateway_uncounted_total").await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_quota_comes_whole_or_in_pages_as_asked() {
    let by_model = "  by-model: { scope: tenant+model, unit: tokens, period: { limit: 99, every: day } }\n";
    let world = World::new(&plan("    hold_ttl: 1h\n", &format!("{by_model}{TOKENS}"))).await;
    let gateway = world.gateway("a", |_| {}).await;
    let ledger = &world.ledger;
    let reserve = async |model: u32| {
        let request = Request::new("acme", "chat").model(format!("m{model}")).tokens(1);
        let held = ledger.reserve(request).await.unwrap();
        let id = held.id();
        held.detach();
        id
    };
    let ids: Vec<_> = stream::iter(0..1_200).map(reserve).buffered(100).collect().await;
    let acme = [("x-tenant", "acme")];

    let whole = gateway.get("/api/quota/acme", &acme).await.document();
    let set = json!({"tenantId": "acme", "limitId": "tokens", "used": 5});
    let after_set = gateway.post("/admin/quota/set", &[], &set).await.document();
    let lengths =
        [&whole, &after_set].map(|quota| (quota["limits"].as_array().unwrap().len(), quota.get("next")));
    assert_eq!(lengths, [(1_201, None); 2]);

    let first = gateway.get("/api/quota/acme?after=", &acme).await.document();
    let next = first["next"].as_str().expect("all lines are in one answer");
    let second = gateway.get(&format!("/api/quota/acme?after={next}"), &acme).await.document();
    assert!(second.get("next").is_none());
    let lines = [&first, &second].map(|page| page["limits"].as_array().unwrap().len());
    assert_eq!(lines[0] + lines[1], 1_201);
    assert_eq!(
        first["limits"][lines[0] - 1]["limit"],
        1_000_000,
        "the tenant's own limit is on the first page"
    );
    assert_eq!(gateway.get("/api/quota/acme?after=nonsense", &acme).await.status, 400);

    let shown = gateway.get(&format!("/v1/reservations/{}?quota=true", ids[1_150]), &acme).await.document();
    let lines = shown["quota"].as_array().unwrap();
    assert_eq!((lines.len(), &lines[0]["model"]), (2, &json!("m1150")));
}
