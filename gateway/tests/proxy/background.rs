//! Responses on which the provider works in the background. What they use is settled when it is known, whoever asks
//! for it first.

use holdfast_gateway::GatewayConfig;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use crate::client::{Answer, read};
use crate::cluster::eventually;
use crate::media::two_gateways::delete_at_provider;
use crate::world::{RunningGateway, World, plan};

const TOKENS: &str = "  tokens: { scope: tenant, unit: tokens, period: { limit: 100_000, every: day } }\n";

/// Nothing else has this number of tokens: the prompt has 60, and the answer 40.
const USED: u64 = 100;

/// The gateway asks for responses all the time.
fn asks(config: &mut GatewayConfig) {
    config.response_pause_ms = 20;
}

/// The gateway does not ask for responses while the test runs.
fn never_asks(config: &mut GatewayConfig) {
    config.response_pause_ms = 3_600_000;
}

/// The body of a background response of [`USED`] tokens. Each tenant has its own text, so that the stand-in gives it another id.
fn body(tenant: &str, more: Value, orders: Value) -> Value {
    let mut body = json!({"model": "large", "input": tenant, "background": true, "max_output_tokens": 3000});
    let mut metadata = json!({"stand_in_prompt_tokens": 60, "stand_in_tokens": 40});
    metadata.as_object_mut().unwrap().extend(orders.as_object().unwrap().clone());
    body["metadata"] = metadata;
    body.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    body
}

/// Begins a response. Returns its path.
async fn begin(gateway: &RunningGateway, tenant: &str, orders: Value) -> String {
    let answer =
        gateway.post("/v1/responses", &[("x-tenant", tenant)], &body(tenant, json!({}), orders)).await;
    assert_eq!(answer.status, 200, "{}", answer.text);
    let response = answer.document();
    assert_eq!(response["status"], "queued");
    format!("/v1/responses/{}", response["id"].as_str().unwrap())
}

async fn send(gateway: &RunningGateway, method: &str, path: &str, tenant: &str) -> Answer {
    read(gateway.send(method, path, &[("x-tenant", tenant)], String::new()).await).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_response_that_the_provider_has_accepted_holds_no_slot() {
    let parallel = "  parallel: { scope: tenant, unit: slots, concurrency: 1 }\n";
    let world = World::new(&plan("", &format!("{TOKENS}{parallel}"))).await;
    let gateway = world.gateway("a", never_asks).await;
    for _ in 0..3 {
        begin(&gateway, "acme", json!({"stand_in_tokens_per_s": 1})).await;
    }
    assert_eq!(gateway.chat("acme", json!({})).await.status, 200);
    assert!(world.line("acme", None, "tokens").await.held > 3 * 3_000);
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_gateway_asks_until_a_response_has_ended() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", asks).await;
    begin(&gateway, "acme", json!({"stand_in_tokens_per_s": 200})).await;
    assert_eq!(world.used("acme", "tokens").await, USED);

    // The caller hangs up before it has the id.
    let slow = body("beta", json!({}), json!({"stand_in_delay_ms": 300}));
    let arrived = eventually("the provider has it", async || (world.seen.count() == 2).then_some(()));
    tokio::select! {
        _ = gateway.post("/v1/responses", &[("x-tenant", "beta")], &slow) => {}
        () = arrived => {}
    }
    assert_eq!(world.used("beta", "tokens").await, USED);

    // The connection breaks in the middle of a stream, and the provider works on.
    // It is slow, so that a busy gateway has sent the head by then.
    let orders = json!({"stand_in_cut_after": 6, "stand_in_tokens_per_s": 10});
    let streamed = body("gamma", json!({"stream": true}), orders);
    let cut = gateway.post("/v1/responses", &[("x-tenant", "gamma")], &streamed).await;
    assert!(!cut.is_whole && cut.text.contains("response.created"), "{}", cut.text);
    assert_eq!(world.used("gamma", "tokens").await, USED);

    eventually("nothing is left", async || {
        let metrics = gateway.get("/metrics", &[]).await.text;
        let is_none = |metric: &str| metrics.contains(&format!("\nholdfast_gateway_{metric} 0\n"));
        (is_none("background_responses") && is_none("journal_operations")).then_some(())
    })
    .await;
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_that_never_names_its_response_costs_what_was_held() {
    let world = World::new(&plan("", TOKENS)).await;
    let provider = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", provider.local_addr().unwrap());
    let gateway = world.gateway("a", |config| config.upstream.url = url).await;
    let breaks_off = async {
        let (mut connection, _) = provider.accept().await.unwrap();
        connection.read_u8().await.unwrap();
        let head = "HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\ntransfer-encoding: chunked\r\n\r\n";
        connection.write_all(format!("{head}8\r\n: ping\n\n\r\n").as_bytes()).await.unwrap();
        connection.shutdown().await.unwrap();
        connection
    };
    let streamed = body("acme", json!({"stream": true}), json!({}));
    let (cut, _connection) =
        tokio::join!(gateway.post("/v1/responses", &[("x-tenant", "acme")], &streamed), breaks_off);
    assert!(!cut.is_whole, "{}", cut.text);
    assert!(world.used("acme", "tokens").await > 3_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_response_that_a_caller_reads_or_cancels_is_settled_at_once() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", never_asks).await;
    let (ended, running) = (begin(&gateway, "acme", json!({})).await, json!({"stand_in_tokens_per_s": 1}));
    assert!(world.line("acme", None, "tokens").await.held > 3_000, "it stays open");
    assert_eq!(send(&gateway, "GET", &ended, "beta").await.status, 404, "another tenant's");
    let response = send(&gateway, "GET", &ended, "acme").await;
    assert_eq!(response.document()["usage"]["total_tokens"], USED, "{}", response.text);
    assert_eq!(world.used("acme", "tokens").await, USED);
    // Asking again costs no tokens.
    assert_eq!(send(&gateway, "GET", &ended, "acme").await.status, 200);
    assert_eq!(world.used("acme", "tokens").await, USED);

    let running = begin(&gateway, "beta", running).await;
    assert_eq!(send(&gateway, "GET", &running, "beta").await.document()["status"], "in_progress");
    assert!(world.line("beta", None, "tokens").await.held > 3_000, "it stays open");
    let cancelled = send(&gateway, "POST", &format!("{running}/cancel"), "beta").await.document();
    assert_eq!(cancelled["status"], "cancelled");
    let used = world.used("beta", "tokens").await;
    assert_eq!(cancelled["usage"]["total_tokens"], used, "what it had written by then");
    assert!((60..USED).contains(&used), "{used}");
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_start_asks_for_what_still_runs() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", never_asks).await;
    begin(&gateway, "acme", json!({})).await;
    gateway.stop().await;
    let gateway = world.gateway("a", never_asks).await;
    assert!(world.line("acme", None, "tokens").await.held > 3_000, "a stop does not end it");
    begin(&gateway, "beta", json!({})).await;
    // Ends the gateway as a crash would.
    drop(gateway);
    let config = world.config("a", asks);
    let gateway =
        eventually("the journal is free again", async || world.serve(config.clone(), None).await).await;
    for tenant in ["acme", "beta"] {
        assert_eq!(world.used(tenant, "tokens").await, USED);
    }

    // If the provider does not have it any more, the held amounts are all that is known.
    let deleted = begin(&gateway, "gamma", json!({"stand_in_tokens_per_s": 1})).await;
    delete_at_provider(&world, &deleted).await;
    assert!(world.used("gamma", "tokens").await > 3_000);
    world.audit().await;
}
