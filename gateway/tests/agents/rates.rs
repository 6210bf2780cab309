//! Agents that use a part of a rate or a quota stop nobody.

use std::sync::Arc;

use futures_util::future::join_all;
use holdfast_client::{Labels, v1};
use holdfast_proto::ledger::credential::Holder;
use holdfast_proto::ledger::labels::{LineageId, SetAmount};
use holdfast_proto::ledger::plan::Override;
use serde_json::{Value, json};

use super::{as_first_turn, begin, endless, turn, with_order};
use crate::capacity::guide::{NO_WAIT, example, name_upstream, with_bucket};
use crate::client::{Answer, chat, read};
use crate::cluster::eventually;
use crate::world::{RunningGateway, World, plan};

const RATE: &str = "team-tokens";
const MODEL: &str = "claude-sonnet-4-5";

fn rate_without_burst() -> String {
    with_bucket(&example(RATE), "amount: 200_000, per: 1m")
}

async fn chat_as_colleague(gateway: &RunningGateway) -> Answer {
    read(gateway.begin("acme/bo", &[NO_WAIT], &chat(json!({"max_tokens": 20}))).await).await
}

/// Begins turns of one user, one after another, until one holds its worst case on the rate. Returns how many came before it.
async fn count_likely_holds(world: &World, gateway: &RunningGateway, turn: &Value) -> usize {
    let mut running = Vec::new();
    let mut held = 0;
    loop {
        running.push(begin(gateway, "ada", &[NO_WAIT], turn).await);
        assert_eq!(running.last().unwrap().status(), 200);
        let before = std::mem::replace(&mut held, world.line("acme", None, RATE).await.held);
        if held - before > 128_000 {
            return running.len() - 1;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn ten_sub_agents_stop_no_colleague() {
    for rate in [example(RATE), rate_without_burst()] {
        let world = World::new(&plan("", &rate)).await;
        let gateway = world.gateway("a", name_upstream("anthropic")).await;
        let turn = endless(turn(MODEL, 60_000));
        let running = join_all((0..10).map(|_| begin(&gateway, "ada", &[NO_WAIT], &turn))).await;
        assert!(running.iter().all(|response| response.status() == 200));
        assert_eq!(chat_as_colleague(&gateway).await.status, 200);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sixty_agents_with_one_key_fit_anthropics_quota() {
    for gateway_count in [1, 2] {
        let world = World::new(&plan("", &example("anthropic-tokens"))).await;
        let names = ["a", "b"].into_iter().take(gateway_count);
        let gateways = join_all(names.map(|name| world.gateway(name, name_upstream("anthropic")))).await;
        let turn = endless(turn(MODEL, 10_000));
        let running = join_all(
            gateways.iter().cycle().take(60).map(|gateway| begin(gateway, "ada", &[NO_WAIT], &turn)),
        )
        .await;
        assert!(running.iter().all(|response| response.status() == 200));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_smallest_limit_decides_how_many_conversations_hold_the_likely_amount() {
    let large = with_bucket(&example(RATE), "amount: 1_000_000, per: 1m");
    let small_quota = with_bucket(&example("anthropic-tokens"), "amount: 750_000, per: 1m");
    let conversation = endless(turn(MODEL, 7_000));
    // The limits, the tenant's own amount of the rate, the request, and how many hold the likely amount.
    for (limits, own_amount, turn, count) in [
        (large.clone(), None, conversation.clone(), 32),
        (large.clone(), None, as_first_turn(conversation.clone()), 16),
        (large.clone(), None, endless(turn(MODEL, 10)), 16),
        (large.clone(), Some(300_000), conversation.clone(), 10),
        (rate_without_burst(), Some(1_250_000), conversation.clone(), 40),
        (large.clone() + &small_quota, None, conversation.clone(), 24),
        (large + &small_quota.replace("    wait_max: 30s\n", ""), None, conversation, 24),
    ] {
        let world = World::new(&plan("", &limits)).await;
        if let Some(amount) = own_amount {
            let subject =
                v1::LimitSubject { limit: RATE.into(), tenant: Some("acme".into()), ..Default::default() };
            let subject = Arc::new(LineageId::new(&(&subject).try_into().unwrap(), &Labels::default()));
            let amount = Some(Override::Amount { amount, burst: None });
            world
                .ledger
                .set_amount(&SetAmount { subject, amount, actor: "test".parse().unwrap() })
                .await
                .unwrap();
        }
        let gateway = world.gateway("a", name_upstream("anthropic")).await;
        assert_eq!(count_likely_holds(&world, &gateway, &turn).await, count, "{limits}{own_amount:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_guides_rate_survives_expired_caches_and_a_rate_in_debt_allows_a_retry() {
    for (rate, status) in [(example(RATE), 200), (rate_without_burst(), 429)] {
        let world = World::new(&plan("", &rate)).await;
        let gateway = world.gateway("a", name_upstream("anthropic")).await;
        let uncached = with_order(with_order(turn(MODEL, 10), "prompt_tokens", 190_000), "cached_tokens", 0);
        let uncached = with_order(uncached, "delay_ms", 500);
        for response in join_all(["ada", "cy", "di"].map(|user| begin(&gateway, user, &[], &uncached))).await
        {
            assert!(read(response).await.is_whole);
        }
        let answer = chat_as_colleague(&gateway).await;
        assert_eq!(answer.status, status, "{}", answer.text);
        assert_eq!(answer.headers.get("x-should-retry"), None);
        if let Some(wait) = answer.headers.get("retry-after") {
            assert!(wait.to_str().unwrap().parse::<u64>().unwrap() > 60);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn tenants_are_listed_by_what_the_rate_has_counted() {
    let world = World::new(&plan("", &example("shared-tokens"))).await;
    world.set_key("ops", "hf_ops_secret", Holder::Operator).await;
    let gateway = world.gateway("a", name_upstream("anthropic")).await;
    let cached = with_order(with_order(turn(MODEL, 10), "prompt_tokens", 100_280), "cached_tokens", 100_000);
    for _ in 0..12 {
        read(begin(&gateway, "ada", &[], &cached).await).await;
    }
    for _ in 0..3 {
        gateway
            .chat("job", json!({"metadata": {"stand_in_prompt_tokens": 50_000, "stand_in_tokens": 10}}))
            .await;
    }
    let parts = eventually("all requests have ended", async || {
        let listed = gateway.get("/api/admin/rates", &[("authorization", "Bearer hf_ops_secret")]).await;
        let rate = listed.document()["rates"][0].take();
        (rate["ended"] == 15).then(|| rate["tenants"].as_array().unwrap().clone())
    })
    .await;
    let figures: Value = parts.iter().map(|part| json!([part["tenant"], part["tokens"]])).collect();
    assert_eq!(figures, json!([["job", 150_030], ["acme", 3_600]]));
}
