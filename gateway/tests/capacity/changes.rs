//! A request that waits is judged by the current credentials, plan and upstreams.

use std::assert_matches;
use std::time::Duration;

use holdfast_client::{CallError, ErrorReason, Request, Reservation, Unit, v1};
use holdfast_gateway::GatewayConfig;
use holdfast_oidc::testing::Provider;
use holdfast_proto::ledger::command::{Freeze, RemoveCredential};
use holdfast_proto::ledger::record::FreezeScope;
use serde_json::json;

use super::lines::{
    ACME, CALLS, ONE_SLOT_WITH_LINE, PendingChat, SLOT, count_waiting, occupy, quota, set_upstreams,
    until_waiting,
};
use super::providers::name_upstreams;
use crate::client::Answer;
use crate::cluster::{Cluster, eventually};
use crate::limiter;
use crate::record::rows;
use crate::world::{RunningGateway, World, plan};

async fn take_slot(world: &World) -> Reservation {
    world.ledger.reserve(Request::new("acme", "chat")).await.unwrap()
}

async fn start_with_tokens(provider: &Provider) -> (World, RunningGateway) {
    let cluster = Cluster::found(1, |node| node.oidc = provider.settings());
    let world = World::with(cluster, &plan("", SLOT)).await;
    let gateway = world
        .gateway("a", |config| {
            config.dev_identity = false;
            config.oidc = provider.settings();
        })
        .await;
    (world, gateway)
}

#[track_caller]
fn assert_frozen(answer: &Answer) {
    assert!(answer.text.to_lowercase().contains("frozen"), "{}", answer.text);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_waiting_requests_of_a_removed_key_are_refused() {
    let world = World::new(&plan("", SLOT)).await;
    let removed = world.key("removed", "acme").await;
    let kept = world.key("kept", "acme").await;
    let gateway = world.gateway("a", |_| {}).await;
    let mut running = take_slot(&world).await;
    let send = |key: &str| PendingChat::send(&gateway, &[("authorization", key)], json!({"max_tokens": 1}));
    let of_removed = Vec::from_iter((0..3).map(|_| send(&removed)));
    let of_kept = send(&kept);
    until_waiting(&world, "slot", 4).await;

    let remove = RemoveCredential { id: "removed".parse().unwrap(), actor: "test".parse().unwrap() };
    world.ledger.remove_credential(&remove).await.unwrap();
    for chat in of_removed {
        chat.expect_status(401).await;
    }
    running.release().await.unwrap();
    of_kept.expect_status(200).await;
    assert_eq!(world.seen.count(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_waiting_requests_of_a_frozen_person_are_refused() {
    let provider = Provider::start().await;
    let (world, gateway) = start_with_tokens(&provider).await;
    let key = world.key("of-ada", "acme/ada").await;
    let token = format!("Bearer {}", provider.token(json!({"sub": "ada", "tenant": "acme"})));
    let _running = take_slot(&world).await;
    let chats =
        [key, token].map(|secret| PendingChat::send(&gateway, &[("authorization", &secret)], json!({})));
    until_waiting(&world, "slot", 2).await;

    let freeze = v1::StopPersonRequest {
        user: "ada".into(),
        act: v1::stop_person_request::Act::Freeze.into(),
        actor: "test".into(),
        reason: "test".into(),
    };
    world.ledger.stop_person(freeze).await.unwrap();
    for chat in chats {
        let answer = chat.read().await;
        // The ledger refuses with 429 if it is asked before the gateway has learned of the freeze.
        assert!([403, 429].contains(&answer.status.as_u16()), "{}", answer.text);
        assert_frozen(&answer);
    }
    assert_eq!(world.seen.count(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_is_served_although_its_token_has_expired_in_line() {
    let provider = Provider::start().await;
    let (world, gateway) = start_with_tokens(&provider).await;
    let mut running = take_slot(&world).await;
    // On a busy machine, a token may have expired before it is first used.
    let (token, chat) = eventually("a request with a short token waits", async || {
        let claims = json!({"sub": "ada", "tenant": "acme", "exp": world.ledger.ledger_ms() / 1_000 + 3});
        let token = format!("Bearer {}", provider.token(claims));
        let chat = PendingChat::send(&gateway, &[("authorization", &token)], json!({"max_tokens": 1}));
        let is_waiting = eventually("the request waits or has ended", async || {
            let is_waiting = count_waiting(&world, "slot").await == 1;
            (is_waiting || chat.has_ended()).then_some(is_waiting)
        })
        .await;
        is_waiting.then_some((token, chat))
    })
    .await;

    eventually("the token has expired", async || {
        let answer = gateway.get("/api/quota/acme", &[("authorization", &token)]).await;
        (answer.status == 401).then_some(())
    })
    .await;
    running.release().await.unwrap();
    chat.expect_status(200).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_freeze_ends_a_wait_at_a_quota() {
    let world = World::new(&plan("", &(quota("a", ONE_SLOT_WITH_LINE) + CALLS))).await;
    let gateway = world.gateway("a", |config| name_upstreams(config, &["a"])).await;
    let _running = occupy(&gateway, "large").await;
    let chat = PendingChat::send(&gateway, &[ACME], json!({}));
    until_waiting(&world, "a", 1).await;

    let scope = FreezeScope::of_route("acme".parse().unwrap(), None, "all".parse().unwrap());
    let freeze =
        Freeze { scope, actor: "test".parse().unwrap(), reason: "test".into(), labels: Default::default() };
    world.ledger.freeze(&freeze).await.unwrap();
    assert_frozen(&chat.expect_status(429).await);
    until_waiting(&world, "a", 0).await;
    assert_eq!(world.seen.count(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_request_is_refused_when_its_model_is_forbidden() {
    let world = World::new(&plan("", SLOT)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let _running = take_slot(&world).await;
    let chat = PendingChat::send(&gateway, &[ACME], json!({}));
    until_waiting(&world, "slot", 1).await;

    let list = "allowed_models:\n  only-small: { match: { tenant: acme }, models: [small] }\n";
    world.ledger.publish_plan(&(plan("", SLOT) + list), None, false, "test").await.unwrap();
    assert_eq!(chat.expect_status(403).await.document()["error"]["code"], "model_not_allowed");
    assert_eq!(world.seen.count(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_request_follows_a_reload_that_removes_its_upstream() {
    let world = World::new(&plan("", &(quota("old", ONE_SLOT_WITH_LINE) + CALLS))).await;
    let before = |config: &mut GatewayConfig| {
        set_upstreams(config, &[("old", &["large", "retired"]), ("other", &["small"])]);
    };
    let gateway = world.gateway("a", before).await;
    let _running = occupy(&gateway, "large").await;
    let moved = PendingChat::send(&gateway, &[ACME], json!({"max_tokens": 1}));
    let retired = PendingChat::send(&gateway, &[ACME], json!({"model": "retired"}));
    until_waiting(&world, "old", 2).await;

    let after =
        |config: &mut GatewayConfig| set_upstreams(config, &[("new", &["large"]), ("other", &["small"])]);
    gateway.reload(&world.config("a", after));
    retired.expect_status(404).await;
    moved.expect_status(200).await;
    rows(&gateway, "tenant=acme&upstream=new&status=200", 1).await;
    assert_eq!(world.seen.count(), 2);
}

fn plan_with_price(price: u64) -> String {
    let money = "  money: { scope: tenant, unit: micros, period: { limit: 100 EUR, every: lifetime } }\n";
    let prices = format!("prices: {{ models: {{ large: {{ input: 0 EUR, output: {price} EUR }} }} }}\n");
    plan("", &format!("{SLOT}{money}{prices}"))
}

/// Lets a request of a `Limiter` wait at a price of 1, until the limiter has read a plan with a price of 10 and with
/// `addition`. Returns the money that the request then holds.
async fn wait_on_a_limiter_through_a_publish(addition: &str) -> Result<Option<u64>, CallError> {
    let world = World::new(&plan_with_price(1)).await;
    let limiter = limiter::open(&world).await;
    let admit = async |tenant: &str| {
        let request = Request::new(tenant, "chat").model("large").estimate(0, 7);
        let admitted = limiter.admit(request.wait(Duration::from_mins(1))).await?;
        let held = admitted.reserved().get(Unit::Micros);
        admitted.release().await;
        Ok::<_, CallError>(held)
    };
    let mut running = world.ledger.reserve(Request::new("acme", "chat").micros(1)).await.unwrap();
    let publish_and_release = async {
        until_waiting(&world, "slot", 1).await;
        world.ledger.publish_plan(&(plan_with_price(10) + addition), None, false, "test").await.unwrap();
        eventually("a new request holds the new price", async || {
            (admit("probe").await.unwrap() == Some(70)).then_some(())
        })
        .await;
        running.release().await.unwrap();
    };
    tokio::join!(admit("acme"), publish_and_release).0
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_that_waits_on_a_limiter_holds_the_new_price() {
    assert_eq!(wait_on_a_limiter_through_a_publish("").await.unwrap(), Some(70));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_that_waits_on_a_limiter_is_refused_when_its_model_is_forbidden() {
    let list = "allowed_models:\n  only-small: { match: { tenant: acme }, models: [small] }\n";
    let outcome = wait_on_a_limiter_through_a_publish(list).await;
    assert_matches!(&outcome, Err(CallError::Rejected(failure)) if failure.reason == ErrorReason::Denied);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_request_pays_the_new_price() {
    let world = World::new(&plan_with_price(1)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let mut running = world.ledger.reserve(Request::new("acme", "chat").micros(1)).await.unwrap();
    let seven_tokens = json!({"max_tokens": 100, "metadata": {"stand_in_tokens": 7}});
    let chat = PendingChat::send(&gateway, &[ACME], seven_tokens.clone());
    until_waiting(&world, "slot", 1).await;

    world.ledger.publish_plan(&plan_with_price(10), None, false, "test").await.unwrap();
    eventually("a new request pays the new price", async || {
        let tenant = format!("probe-{}", rand::random::<u32>());
        assert_eq!(gateway.chat(&tenant, seven_tokens.clone()).await.status, 200);
        (world.used(&tenant, "money").await == 70).then_some(())
    })
    .await;
    running.release().await.unwrap();
    chat.expect_status(200).await;
    assert_eq!(world.used("acme", "money").await, 70);
}
