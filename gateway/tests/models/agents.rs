//! The end of a budget, as coding agents meet it.

use holdfast_gateway::Dialect;
use holdfast_proto::ledger::command::Freeze;
use holdfast_proto::ledger::record::FreezeScope;
use serde_json::json;

use super::{ACME, Provider, answered, gateway, message, refusal};
use crate::api::reservations::{new_id, reserve};
use crate::client::chat;
use crate::cluster::eventually;
use crate::world::{RunningGateway, World, plan};

const CLAUDE: [(&str, &str); 2] = [ACME[0], ("user-agent", "claude-cli/2.1.358 (external, cli)")];
const CODEX: [(&str, &str); 2] = [ACME[0], ("user-agent", "codex_exec/0.177.3 (Debian 12.0.0; x86_64)")];

/// A budget of 1 EUR, further limits, and a model at 5 and 25 EUR.
fn budget(route: &str, every: &str, more: &str) -> String {
    let limits = format!(
        "  money: {{ scope: tenant, unit: micros, period: {{ limit: 1 EUR, every: {every} }} }}\n{more}"
    );
    plan(route, &limits) + "prices:\n  models:\n    large: { input: 5 EUR, output: 25 EUR }\n"
}

async fn spend(world: &World, gateway: &RunningGateway, micros: u64) {
    let used = json!({"id": new_id(world).to_string(), "route": "chat", "used": {"micros": micros}});
    answered(&gateway.post("/v1/usage", &ACME, &used).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_debt_closes_no_free_path_but_its_requests_still_count() {
    let calls = "  calls: { scope: tenant, unit: requests, period: { limit: 6, every: day } }\n";
    let world = World::new(&budget("", "day", calls)).await;
    let provider = Provider::answering(json!({"id": "resp_1"})).await;
    let gateway = gateway(&world, "a", vec![provider.named("a", &[])]).await;
    let response = answered(&gateway.post("/v1/responses", &ACME, &json!({"model": "large"})).await);
    spend(&world, &gateway, 1_000_010 - world.used("acme", "money").await).await;
    let paid = message(&gateway, &ACME, json!({})).await;
    assert_eq!(paid.document()["error"]["reason"], "debt");

    answered(&gateway.get("/v1/models", &ACME).await);
    for path in ["/v1/messages/count_tokens", "/v1/responses/input_tokens"] {
        answered(&gateway.post(path, &ACME, &chat(json!({}))).await);
    }
    answered(
        &gateway
            .post(&format!("/v1/responses/{}/cancel", response["id"].as_str().unwrap()), &ACME, &json!({}))
            .await,
    );
    assert_eq!(world.used("acme", "calls").await, 6);
    assert_eq!(gateway.get("/v1/models", &ACME).await.status, 429);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_huge_limit_does_not_strand_the_end_of_a_budget() {
    let provider = Provider::answering(json!({})).await;
    let huge = json!({"max_tokens": 128_000, "thinking": {"type": "enabled", "budget_tokens": 64_000}});
    for (route, headers, is_granted) in [
        ("", &CLAUDE[..], true),
        ("", &ACME[..], false),
        ("    min_tokens: 500\n", &ACME[..], true),
        ("    min_tokens: 0\n", &CLAUDE[..], false),
    ] {
        let world = World::new(&budget(route, "day", "")).await;
        let gateway = gateway(&world, "a", vec![provider.named("a", &[])]).await;
        let answer = message(&gateway, headers, huge.clone()).await;
        if !is_granted {
            let text = refusal(&answer, 429, "insufficient_quota");
            assert!(text.contains("may cost 3.200") && text.contains("and 1.00 EUR are left"), "{text}");
            continue;
        }
        answered(&answer);
        let sent = provider.last().body;
        let most = sent["max_tokens"].as_u64().unwrap();
        assert!((39_990..40_000).contains(&most), "{sent}");
        assert_eq!(sent["thinking"]["budget_tokens"], most / 2);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_compaction_and_a_decision_are_charged_and_get_no_limit_that_the_provider_would_refuse() {
    let world = World::new(&budget("", "day", "")).await;
    let usage = json!({"input_tokens": 1_000, "output_tokens": 100, "total_tokens": 1_100});
    let provider = Provider::answering(json!({"object": "response.compaction", "usage": usage})).await;
    let gateway = gateway(&world, "a", vec![provider.named("a", &[])]).await;
    let body = json!({"model": "large", "input": "Hello"});
    answered(&gateway.post("/v1/responses/compact", &CODEX, &body).await);
    assert_eq!((world.used("acme", "money").await, provider.last().body), (7_500, body.clone()));
    answered(&gateway.post("/v1/decisions", &CODEX, &body).await);
    assert_eq!((world.used("acme", "money").await, provider.last().body), (15_000, body.clone()));
    spend(&world, &gateway, 942_500).await;
    for path in ["/v1/responses/compact", "/v1/decisions"] {
        assert_eq!(gateway.post(path, &CODEX, &body).await.status, 429, "{path}");
    }
    answered(&gateway.post("/v1/responses", &CODEX, &body).await);
    assert!(provider.last().body["max_output_tokens"].as_u64().is_some_and(|most| most < 1_700));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_caller_may_wait_for_what_is_only_held() {
    for (every, headers) in
        [("lifetime", &ACME[..]), ("year", &ACME[..]), ("lifetime", &CODEX[..]), ("year", &CLAUDE[..])]
    {
        let world = World::new(&budget("", every, "").replace("micros,", "micros, wait_max: 0,")).await;
        let gateway = world.gateway("a", |config| config.upstream.dialect = Dialect::Both).await;
        answered(
            &reserve(
                &gateway,
                "acme",
                new_id(&world),
                json!({"route": "chat", "amounts": {"micros": 1_000_000}}),
            )
            .await,
        );
        let refused = message(&gateway, headers, json!({})).await;
        assert_eq!(refused.document()["error"]["reason"], "held");
        assert_eq!(refused.headers["x-should-retry"], "true");
        assert_eq!(refused.headers["retry-after"], "5");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_agent_is_not_told_to_wait_for_a_hold_if_another_limit_is_spent() {
    let tokens = "  tokens: { scope: tenant, unit: tokens, period: { limit: 100_000, every: lifetime } }\n";
    let world = World::new(&budget("", "lifetime", tokens)).await;
    let gateway = world.gateway("a", |config| config.upstream.dialect = Dialect::Both).await;
    let held = json!({"route": "chat", "amounts": {"micros": 1_000_000}});
    answered(&reserve(&gateway, "acme", new_id(&world), held).await);
    let used = json!({"id": new_id(&world).to_string(), "route": "chat", "used": {"tokens": 100_000}});
    answered(&gateway.post("/v1/usage", &ACME, &used).await);
    for headers in [CLAUDE, CODEX] {
        let refused = message(&gateway, &headers, json!({})).await;
        assert_eq!(refused.document()["error"]["reason"], "held");
        assert_eq!(refused.headers["x-should-retry"], "false");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn codex_is_told_why_it_has_to_stop_and_to_leave_websockets() {
    let world = World::new(&budget("", "day", "")).await;
    let gateway = world.gateway("a", |_| {}).await;
    spend(&world, &gateway, 1_000_000).await;
    let refused = gateway.post("/v1/responses", &CODEX, &json!({"model": "large"})).await;
    let text = refusal(&refused, 429, "insufficient_quota");
    assert_eq!(refused.document()["error"]["type"], "usage_limit_reached");
    assert_eq!(refused.headers["x-codex-promo-message"], text);
    let upgrade = [ACME[0], ("connection", "Upgrade"), ("upgrade", "websocket")];
    refusal(&gateway.get("/v1/responses", &upgrade).await, 426, "no_websockets");
}

#[tokio::test(flavor = "multi_thread")]
async fn agents_that_repeat_every_429_get_402_if_waiting_does_not_help() {
    let rate = "  rate: { scope: tenant, unit: requests, match: { tenant: fast }, bucket: { amount: 1, per: 10s } }\n";
    let world = World::new(&budget("", "lifetime", rate)).await;
    let provider = Provider::answering(json!({})).await;
    let usual = gateway(&world, "a", vec![provider.named("a", &[])]).await;
    let for_all = world.gateway("b", |config| config.requests.status_402_for = vec!["*".into()]).await;
    spend(&world, &usual, 1_000_000).await;
    let scope = FreezeScope::of_route("frozen".parse().unwrap(), None, "all".parse().unwrap());
    world
        .ledger
        .freeze(&Freeze {
            scope,
            actor: "ops".parse().unwrap(),
            reason: "leaked".into(),
            labels: Default::default(),
        })
        .await
        .unwrap();
    let ask = async |gateway: &RunningGateway, tenant: &str, agent: &str| {
        gateway
            .post("/v1/chat/completions", &[("x-tenant", tenant), ("user-agent", agent)], &chat(json!({})))
            .await
    };
    for (gateway, agent) in
        [(&usual, "opencode/1.19.5 ai-sdk"), (&usual, "QwenCode/0.24.4 (linux; x64)"), (&for_all, "x")]
    {
        for (tenant, words) in [("acme", "money"), ("frozen", "frozen")] {
            let answer = ask(gateway, tenant, agent).await;
            assert!(refusal(&answer, 402, "insufficient_quota").contains(words), "{}", answer.text);
            // opencode repeats a request if the body has such words, or the digits of a status.
            assert!(
                !answer.text.contains("rate_limit") && answer.headers["retry-after-ms"] == "0",
                "{}",
                answer.text
            );
        }
    }
    for agent in ["OpenAI/Python 2.8.1", CLAUDE[1].1] {
        refusal(&ask(&usual, "acme", agent).await, 429, "insufficient_quota");
    }
    assert_eq!(ask(&for_all, "acme", CODEX[1].1).await.document()["error"]["type"], "usage_limit_reached");
    let refused = eventually("the rate refuses", async || {
        Some(ask(&for_all, "fast", "x").await).filter(|answer| answer.status != 200)
    });
    refusal(&refused.await, 429, "rate_limit_exceeded");
}
