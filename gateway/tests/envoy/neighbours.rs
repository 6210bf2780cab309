//! Reports that cannot be booked at once, and tenants that must not harm others.

use holdfast_client::Request;
use holdfast_gateway::GatewayConfig;

use crate::cluster::eventually;
use crate::envoy::client::{Code, EnvoyClient, header, is_undecided};
use crate::envoy::reports::count_tokens;
use crate::world::{World, plan};

const TOKENS: &str = "  tokens: { scope: tenant, unit: tokens, period: { limit: 100, every: lifetime } }\n";

async fn report(envoy: &EnvoyClient, tenant: &str, id: &str, tokens: u64) -> Code {
    envoy.count(&[&[("tenant", tenant), ("usage", "tokens"), ("request_id", id)]], tokens).await
}

fn another(config: &mut GatewayConfig) {
    count_tokens(config);
    (config.name, config.data_dir) = ("b".into(), config.data_dir.with_file_name("b"));
}

async fn wait_until_used(world: &World, tenant: &str, tokens: u64) {
    eventually("the reports are booked", async || {
        (world.ledger.quota(tenant, None).await.ok()?.lines.pop()?.used >= tokens).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_report_at_two_gateways_is_booked_once() {
    let world = World::new(&plan("", TOKENS)).await;
    let (one, other) =
        (EnvoyClient::new(&world, count_tokens).await, EnvoyClient::new(&world, another).await);
    report(&one, "acme", "", 100).await;
    for id in (0..50).map(|id: u32| id.to_string()) {
        tokio::join!(report(&one, "acme", &id, 10), report(&other, "acme", &id, 10));
    }
    assert_eq!(world.line("acme", None, "tokens").await.used, 600);
}

/// A caller that knows the key of Envoy's report reserves with it first.
#[tokio::test(flavor = "multi_thread")]
async fn a_caller_cannot_take_the_key_of_a_report() {
    let mut first = World::new(&plan("", TOKENS)).await;
    first.cluster.stop(0);
    first.cluster.configs[0].history.enabled = true;
    first.cluster.start(0);
    first.cluster.leader().await;
    report(&EnvoyClient::new(&first, count_tokens).await, "acme", "a", 60).await;
    let key = eventually("the history has the report", async || {
        use holdfast_client::v1::{ReadHistoryRequest, history_entry::What, read_history_request::Of};
        let request = ReadHistoryRequest { of: Some(Of::Tenant("acme".into())), ..Default::default() };
        first.ledger.history(request).await.ok()?.entries.into_iter().find_map(|entry| match entry.what? {
            What::Ended(receipt) => receipt.extras?.idempotency_key,
            _ => None,
        })
    })
    .await;

    let world = World::new(&plan("", TOKENS)).await;
    let envoy = EnvoyClient::new(&world, count_tokens).await;
    let request = Request::new("acme", "http").tokens(1);
    world.ledger.reserve(request.idempotency_key(key)).await.unwrap().release().await.unwrap();
    report(&envoy, "acme", "a", 60).await;
    assert_eq!(world.used("acme", "tokens").await, 60);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_report_outlasts_the_id_window_and_a_restart() {
    let mut world = World::new(&format!("{}id_window: 10s\n", plan("", TOKENS))).await;
    let envoy = EnvoyClient::new(&world, count_tokens).await;
    world.cluster.stop(0);
    for id in ["a", "a", ""] {
        report(&envoy, "acme", id, 70).await;
    }
    envoy.stop().await;
    let too_old_ms = world.ledger.ledger_ms() + 10_000;
    eventually("the ids are too old", async || (world.ledger.ledger_ms() > too_old_ms).then_some(())).await;
    world.cluster.start(0);
    let envoy = EnvoyClient::new(&world, count_tokens).await;
    wait_until_used(&world, "acme", 140).await;
    // The ledger has the key of the report.
    report(&envoy, "acme", "a", 70).await;
    envoy.stop().await;
    EnvoyClient::new(&world, count_tokens).await.stop().await;
    assert_eq!(world.used("acme", "tokens").await, 140);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_reports_of_a_tenant_past_its_share_wait_and_delay_nobody() {
    let plan = plan("    on_unavailable: open\n", TOKENS);
    let world = World::new(&format!("{plan}ceilings: {{ reservations: 64 }}\n")).await;
    let envoy = EnvoyClient::new(&world, count_tokens).await;
    for _ in 0..60 {
        report(&envoy, "acme", "", 1).await;
    }
    let refused = envoy.ask(&[&[("tenant", "acme")]], 1).await.unwrap();
    assert!(is_undecided(&refused), "an open route does not let it pass uncounted: {refused:?}");
    assert_eq!(header(&refused, "retry-after"), Some("1"));
    assert_eq!(report(&envoy, "beta", "", 7).await, Code::Ok);
    assert_eq!(world.used("beta", "tokens").await, 7);
    assert!(world.used("acme", "tokens").await < 60);

    world.ledger.publish_plan(&plan, None, false, "test").await.unwrap();
    wait_until_used(&world, "acme", 60).await;
    assert_eq!(envoy.metric("holdfast_gateway_envoy_lost_total").await, 0);
    envoy.stop().await;
    assert_eq!(world.used("acme", "tokens").await, 60);
}
