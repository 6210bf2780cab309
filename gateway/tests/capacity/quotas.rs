//! The guide's quotas, with callers as they really behave.

use std::time::Instant;

use futures_util::future::join_all;
use serde_json::json;

use super::endless;
use super::guide::{
    NO_WAIT, PAGE, agent_turn, assert_booked, begin_turn, endless_agent_turn, example,
    example_without_refill, name_upstream, read_number, read_quota, with_bucket,
};
use super::providers::name_upstreams;
use crate::client::{chat, read};
use crate::world::{World, plan};

#[tokio::test(flavor = "multi_thread")]
async fn twelve_agents_need_little_of_anthropics_quota() {
    let world = World::new(&plan("", &example_without_refill("anthropic-tokens"))).await;
    let gateway = world.gateway("a", name_upstream("anthropic")).await;
    let turn = agent_turn();
    for response in join_all((0..12).map(|user| begin_turn(&gateway, user, &turn))).await {
        assert!(read(response).await.is_whole);
    }
    // Anthropic does not count cache reads, and its quota of output is a fifth of that of input.
    let quota = read_quota(&world, "anthropic-tokens", Some(0)).await;
    assert_booked(quota.used, 12 * (1_500 + 5 * 20));

    let turn = endless_agent_turn();
    let _running = join_all((0..12).map(|user| begin_turn(&gateway, user, &turn))).await;
    let quota = read_quota(&world, "anthropic-tokens", None).await;
    assert!((1..quota.limit.unwrap() / 5).contains(&quota.held), "{quota:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_chat_without_a_maximum_books_its_real_completion_at_openai() {
    let world = World::new(&plan("", &example_without_refill("openai-tokens"))).await;
    let gateway = world.gateway("a", name_upstream("openai")).await;
    let orders = json!({"stand_in_prompt_tokens": 10, "stand_in_tokens": 13});
    for answer in join_all((0..60).map(|_| gateway.chat("acme", json!({"metadata": orders})))).await {
        assert_eq!(answer.status, 200, "{}", answer.text);
    }
    assert_booked(read_quota(&world, "openai-tokens", Some(0)).await.used, 60 * 23);
}

#[tokio::test(flavor = "multi_thread")]
async fn long_prompts_get_no_more_than_the_burst_and_the_refill_at_azure() {
    // A minute of the example takes two seconds.
    let limit = example("azure-tokens").replace("per: 1m", "per: 2s");
    let world = World::new(&plan("", &limit)).await;
    let gateway = world.gateway("a", name_upstream("azure")).await;
    let messages = json!([{"role": "user", "content": "word".repeat(100_000)}]);
    let request = json!({"model": "gpt-5.4", "max_tokens": 2_000, "messages": messages,
        "metadata": {"stand_in_delay_ms": 300, "stand_in_tokens": 20}});
    let began = Instant::now();
    let answers = join_all((0..6).map(|_| gateway.chat("acme", request.clone()))).await;
    let refill =
        read_number(&limit, "amount").unwrap() * u64::try_from(began.elapsed().as_millis()).unwrap() / 2_000;

    // Azure counts the prompt and the maximum.
    let mut counted = 0;
    for answer in answers {
        assert_eq!(answer.status, 200, "{}", answer.text);
        counted += answer.document()["usage"]["prompt_tokens"].as_u64().unwrap() + 2_000;
    }
    assert!((600_000..=read_number(&limit, "burst").unwrap() + refill).contains(&counted), "{counted}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_usage_figure_books_at_most_the_routes_maximum() {
    for (route, most) in [("    execution_max: { tokens: 500_000 }\n", 500_000), ("", 2_000_000)] {
        let world = World::new(&plan(route, &example_without_refill("anthropic-tokens"))).await;
        let gateway = world.gateway("a", name_upstream("anthropic")).await;
        let wrong =
            json!({"model": "claude-sonnet-4-5", "metadata": {"stand_in_prompt_tokens": 2_000_000_000}});
        assert_eq!(gateway.chat("beta", wrong).await.status, 200);
        let quota = read_quota(&world, "anthropic-tokens", Some(0)).await;
        assert_booked(quota.used + quota.debt, most);
        if !route.is_empty() {
            begin_turn(&gateway, 1, &agent_turn()).await;
        }
    }
}

/// It takes as long as the deadline of an attempt, which is fixed.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_slots_of_a_lost_gateway_return_and_those_of_a_running_one_stay() {
    let world = World::new(&plan("", &example("local-slots"))).await;
    let running = world.gateway("running", name_upstream("local")).await;
    let lost = world.gateway("lost", name_upstream("local")).await;
    let stream = endless();
    let _oldest = running.begin("acme", &[], &stream).await;
    let _others = join_all((0..3).map(|_| lost.begin("acme", &[], &stream))).await;
    drop(lost);
    assert_eq!(running.begin("beta", &[NO_WAIT], &stream).await.status(), 503);
    read_quota(&world, "local-slots", Some(1)).await;
    assert_eq!(running.begin("beta", &[NO_WAIT], &stream).await.status(), 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn background_responses_exceed_a_quota_of_slots_as_the_guide_says() {
    assert!(PAGE.contains("A background response returns its slot when the provider has accepted it"));
    let world = World::new(&plan("", &example("local-slots"))).await;
    let gateway = world.gateway("a", name_upstream("local")).await;
    for number in 0..5 {
        let body = json!({"model": "large", "input": format!("Task {number}"), "background": true,
            "max_output_tokens": 500, "metadata": {"stand_in_tokens_per_s": 1}});
        let answer = gateway.post("/v1/responses", &[("x-tenant", "acme"), NO_WAIT], &body).await;
        assert_eq!(answer.document()["status"], "queued", "{}", answer.text);
        read_quota(&world, "local-slots", Some(0)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn full_quotas_name_the_earliest_of_their_waits() {
    let daily = with_bucket(&example("daily-requests"), "amount: 1, per: 1d");
    let hourly = daily.replace("daily", "hourly").replace("1d", "1h").replace("gemini", "spare");
    let world = World::new(&plan("", &(daily + &hourly))).await;
    let alone = world.gateway("a", name_upstream("gemini")).await;
    let with_spare = world.gateway("b", |config| name_upstreams(config, &["gemini", "spare"])).await;
    for (gateway, wait_s) in [(&alone, 86_400), (&with_spare, 3_600)] {
        assert_eq!(gateway.chat("acme", json!({})).await.status, 200);
        let refused = read(gateway.begin("acme", &[], &chat(json!({}))).await).await;
        assert_eq!(refused.document()["error"]["code"], "upstream_busy");
        let told_s: u64 = refused.headers["retry-after"].to_str().unwrap().parse().unwrap();
        assert!((wait_s - 600..=wait_s).contains(&told_s), "{told_s}");
    }
}
