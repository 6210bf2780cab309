//! Anthropic's Messages API, and what its clients are told.

use holdfast_gateway::{Dialect, GatewayConfig};
use holdfast_proto::ledger::command::Freeze;
use holdfast_proto::ledger::record::FreezeScope;
use serde_json::{Value, json};

use crate::client::{Answer, read};
use crate::world::{RunningGateway, World, plan};

const TOKENS: &str = "  tokens: { scope: tenant, unit: tokens, period: { limit: 100_000, every: day } }\n";

/// The stand-in speaks the APIs of both providers.
fn both(config: &mut GatewayConfig) {
    config.upstream.dialect = Dialect::Both;
}

fn message(more: Value) -> Value {
    let mut body = json!({"model": "large", "max_tokens": 20, "messages": [{"role": "user", "content": "How are you?"}]});
    body.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    body
}

async fn ask(gateway: &RunningGateway, tenant: &str, more: Value) -> Answer {
    gateway.post("/v1/messages", &[("x-tenant", tenant)], &message(more)).await
}

/// With the usage of each provider: 1000 tokens of input, 9000 written to the cache, 20 of output.
#[tokio::test(flavor = "multi_thread")]
async fn each_class_of_tokens_has_its_price() {
    let money = "  money: { scope: tenant, unit: micros, period: { limit: 1 EUR, every: month } }\n\
                 prices:\n  models:\n    large: { input: 2.50 EUR, output: 10 EUR, cached: 0.25 EUR, \
                 cache_write: 3.125 EUR, cache_write_hour: 5 EUR }\n";
    let world = World::new(&plan("", &format!("{TOKENS}{money}"))).await;
    let gateway = world.gateway("a", both).await;
    for stream in [false, true] {
        let orders = json!({"stand_in_prompt_tokens": 10_000, "stand_in_cache_write_tokens": 9_000});
        let more = json!({"stream": stream, "metadata": orders});
        let (chat, message) = (format!("chat-{stream}"), format!("message-{stream}"));
        assert_eq!(gateway.chat(&chat, more.clone()).await.status, 200);
        let answer = ask(&gateway, &message, more).await;
        assert!(answer.status == 200 && answer.is_whole, "{}", answer.text);
        for tenant in [chat, message] {
            // It is settled when the answer ends.
            let line = world.line(&tenant, None, "money").await;
            assert_eq!((line.used, line.held), (30_825, 0), "{tenant}");
            assert_eq!(world.line(&tenant, None, "tokens").await.used, 10_020, "{tenant}");
        }
    }
    let orders = json!({"stand_in_prompt_tokens": 10_000, "stand_in_cached_tokens": 1_000, "stand_in_cache_write_tokens": 9_000,
        "stand_in_cache_write_hour_tokens": 4_000});
    assert_eq!(ask(&gateway, "hour", json!({"metadata": orders})).await.status, 200);
    assert_eq!(world.line("hour", None, "money").await.used, 250 + 15_625 + 20_000 + 200);
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_that_breaks_off_is_charged_for_what_was_seen() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", both).await;
    // The first event reports 500 tokens of the prompt; after seven more, some words have come.
    for (tenant, fault, is_told) in
        [("cut", "stand_in_cut_after", false), ("error", "stand_in_error_after", true)]
    {
        let orders = json!({"stand_in_prompt_tokens": 500, fault: 8});
        let answer =
            ask(&gateway, tenant, json!({"stream": true, "max_tokens": 5_000, "metadata": orders})).await;
        assert_eq!(
            (answer.status.as_u16(), answer.is_whole, answer.broke_off()),
            (200, true, !is_told),
            "{}",
            answer.text
        );
        let used = world.used(tenant, "tokens").await;
        assert!((505..560).contains(&used), "{tenant}: {used}");
    }
    // Without any usage, the prompt is estimated too.
    let orders = json!({"stand_in_usage": "none"});
    for stream in [false, true] {
        let tenant = format!("silent-{stream}");
        assert_eq!(ask(&gateway, &tenant, json!({"stream": stream, "metadata": orders})).await.status, 200);
        let used = world.used(&tenant, "tokens").await;
        assert!((20..60).contains(&used), "{used}");
        // With the prompt alone, the completion is estimated, as at most what the request allows.
        let tenant = format!("prompt-{stream}");
        let orders = json!({"stand_in_usage": "no_completion", "stand_in_prompt_tokens": 500});
        assert_eq!(ask(&gateway, &tenant, json!({"stream": stream, "metadata": orders})).await.status, 200);
        assert_eq!(world.used(&tenant, "tokens").await, 520);
    }
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_has_the_form_that_clients_of_anthropic_read() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", both).await;
    let admitted = ask(&gateway, "acme", json!({})).await;
    assert_eq!(admitted.headers["anthropic-ratelimit-tokens-limit"], "100000");
    let reset = admitted.headers["anthropic-ratelimit-tokens-reset"].to_str().unwrap();
    assert!(reset.ends_with("T00:00:00Z"), "{reset}");
    // These are about the platform's own account.
    assert!(!admitted.headers.contains_key("anthropic-organization-id"));
    assert!(!admitted.headers.contains_key("anthropic-ratelimit-requests-limit"));
    assert!(admitted.headers.contains_key("request-id"));

    let refused = ask(&gateway, "acme", json!({"max_tokens": 200_000})).await;
    let error = refused.document();
    assert_eq!((refused.status.as_u16(), &error["type"]), (429, &json!("error")));
    let error = &error["error"];
    assert_eq!((&error["type"], &error["code"]), (&json!("rate_limit_error"), &json!("insufficient_quota")));
    assert_eq!((&error["limit"], &error["reason"]), (&json!("tokens"), &json!("never fits")));
    assert!(error["message"].as_str().unwrap().contains("send max_tokens of at most"), "{error}");
    assert_eq!(refused.headers["x-should-retry"], "false");
    assert!(refused.headers.contains_key("anthropic-ratelimit-tokens-remaining"));
    assert!(!refused.headers.contains_key("x-ratelimit-remaining-tokens"));

    for (headers, more, status, kind) in [
        (&[("x-tenant", "acme")][..], json!({"max_tokens": null}), 400, "invalid_request_error"),
        (&[][..], json!({}), 403, "permission_error"),
        (&[("x-tenant", "{a}")][..], json!({}), 400, "invalid_request_error"),
    ] {
        let wrong = gateway.post("/v1/messages", headers, &message(more)).await;
        assert_eq!((wrong.status.as_u16(), &wrong.document()["error"]["type"]), (status, &json!(kind)));
    }
    assert_eq!(world.seen.count(), 1);
}

/// The limits of the tenant are far from their ends.
#[tokio::test(flavor = "multi_thread")]
async fn a_freeze_blames_no_limit() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", both).await;
    let scope = FreezeScope::of_route("acme".parse().unwrap(), None, "all".parse().unwrap());
    let freeze = Freeze {
        scope,
        actor: "ops".parse().unwrap(),
        reason: "not paid".into(),
        labels: Default::default(),
    };
    world.ledger.freeze(&freeze).await.unwrap();
    for refused in [gateway.chat("acme", json!({})).await, ask(&gateway, "acme", json!({})).await] {
        let error = &refused.document()["error"];
        assert_eq!((refused.status.as_u16(), &error["code"]), (429, &json!("rate_limit_exceeded")));
        assert_eq!((&error["reason"], error.get("limit")), (&json!("frozen"), None));
        let message = error["message"].as_str().unwrap();
        assert!(message.contains("operator") && !message.contains("tokens"), "{message}");
        assert_eq!(refused.headers["x-should-retry"], "false");
        assert!(!refused.text.contains("not paid"));
    }
    assert_eq!(ask(&gateway, "beta", json!({})).await.status, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_gets_cheaper_near_the_limit() {
    let degrade = "    degrade:\n      heavy: { model: { large: small }, max_tokens: 1500 }\n";
    let world = World::new(&plan(degrade, TOKENS)).await;
    let gateway = world.gateway("a", both).await;
    let charge = json!({"stand_in_prompt_tokens": 95_000, "stand_in_tokens": 1_000});
    assert_eq!(ask(&gateway, "acme", json!({"metadata": charge})).await.headers["x-quota-tier"], "NORMAL");
    let thinking = json!({"type": "enabled", "budget_tokens": 2_000});
    let more = json!({"max_tokens": 3_000, "thinking": thinking, "metadata": {"stand_in_tokens": 1}});
    let answer = ask(&gateway, "acme", more.clone()).await;
    assert_eq!((answer.status.as_u16(), &answer.document()["model"]), (200, &json!("small")));
    let arrived = world.seen.requests().pop().unwrap();
    assert_eq!((arrived.model.as_str(), arrived.max_tokens), ("small", Some(1_500)));
    assert!(arrived.fields.contains(&"thinking".to_owned()));

    // What is left does not allow the smallest budget for reasoning.
    let set = json!({"tenantId": "acme", "limitId": "tokens", "used": 99_500});
    assert_eq!(gateway.post("/admin/quota/set", &[], &set).await.status, 200);
    let headers = [("x-tenant", "acme"), ("x-quota-min-tokens", "100")];
    let answer = gateway.post("/v1/messages", &headers, &message(more)).await;
    assert_eq!(answer.status, 200, "{}", answer.text);
    let arrived = world.seen.requests().pop().unwrap();
    assert!(arrived.max_tokens.is_some_and(|most| (400..500).contains(&most)), "{arrived:?}");
    assert!(!arrived.fields.contains(&"thinking".to_owned()));
}

/// A coding assistant sends all of this with each request.
#[tokio::test(flavor = "multi_thread")]
async fn claude_code_works() {
    let world = World::new(&plan("", TOKENS)).await;
    let key = world.key("k", "acme/ada").await;
    let gateway = world
        .gateway("a", |config| (config.dev_identity, config.upstream.dialect) = (false, Dialect::Both))
        .await;
    let secret = key.strip_prefix("Bearer ").unwrap();
    let beta = [
        ("anthropic-beta", "claude-code-20250219,context-management-2025-06-27"),
        ("anthropic-version", "2023-06-01"),
    ];
    // Six megabytes of a picture are no text.
    let source = json!({"type": "base64", "media_type": "image/png", "data": "A".repeat(6 << 20)});
    let body = message(json!({
        "stream": true,
        "system": [{"type": "text", "text": "You are a coder.", "cache_control": {"type": "ephemeral", "ttl": "1h"}}],
        "messages": [{"role": "user", "content": [{"type": "image", "source": source}]}],
        "metadata": {"user_id": "mallory", "stand_in_prompt_tokens": 1_600},
        "tools": [{"name": "read", "description": "Reads a file", "input_schema": {"type": "object"}}],
        "context_management": {"edits": [{"type": "clear_thinking_20251015", "keep": "all"}]},
    }));
    for credential in [("x-api-key", secret), ("authorization", key.as_str())] {
        let headers = [&beta[..], &[credential]].concat();
        let answer =
            read(gateway.send("POST", "/v1/messages?beta=true", &headers, body.to_string()).await).await;
        assert!(answer.status == 200 && answer.is_whole, "{}", answer.text);
        assert_eq!(answer.events(false).pop().unwrap()["type"], "message_stop");
        let arrived = world.seen.requests().pop().unwrap();
        assert_eq!(
            (arrived.query.as_str(), arrived.headers["anthropic-beta"].as_str()),
            ("beta=true", beta[0].1)
        );
        assert!(arrived.headers.values().all(|value| !value.contains(secret)), "{:?}", arrived.headers);
    }
    let used = world.line("acme", Some("ada"), "tokens").await;
    assert_eq!((used.used, used.held), (2 * 1_620, 0));

    // Counting costs no tokens.
    let headers = [&beta[..], &[("x-api-key", secret)]].concat();
    let counted =
        gateway.send("POST", "/v1/messages/count_tokens?beta=true", &headers, body.to_string()).await;
    assert_eq!(read(counted).await.document(), json!({"input_tokens": 1_600}));
    assert_eq!(world.used("acme", "tokens").await, 2 * 1_620);
}
