//! Limits, as callers see them.

use futures_util::future::join_all;
use holdfast_client::{Request, Unit};
use holdfast_gateway::limits::METRIC_MODELS_MAX;
use holdfast_proto::ledger::plan::{Override, TenantRecord};
use serde_json::json;

use crate::client::{chat, read};
use crate::cluster::{Cluster, eventually};
use crate::world::{World, plan};

const TOKENS: &str = "  tokens: { scope: tenant, unit: tokens, period: { limit: 1000, every: day } }\n";

#[tokio::test(flavor = "multi_thread")]
async fn an_answer_says_where_its_caller_stands() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let answer = gateway.chat("acme", json!({"max_tokens": 20})).await;
    assert_eq!(answer.status, 200);
    let usage = answer.document()["usage"]["total_tokens"].as_u64().unwrap();
    // The answer comes after the ledger has the usage.
    let line = world.line("acme", None, "tokens").await;
    assert_eq!((line.used, line.held), (usage, 0));
    assert_eq!(answer.headers["x-quota-used"], usage.to_string().as_str());
    assert_eq!(answer.headers["x-quota-limit"], "1000");
    assert_eq!(answer.headers["x-quota-tier"], "NORMAL");
    assert!(answer.headers["ratelimit-policy"].to_str().unwrap().starts_with("\"tokens\";q=1000;w=86400"));
    assert_eq!(answer.headers["x-ratelimit-limit-tokens"], "1000");
    assert!(answer.headers.contains_key("x-holdfast-reservation"));
    let quota = gateway.get("/api/quota/acme", &[]).await.document();
    assert_eq!(
        (&quota["used"], &quota["limit"], &quota["tier"]),
        (&json!(usage), &json!(1000), &json!("NORMAL"))
    );
}

/// The rate in the headers comes from the gateway's own copy of the tenants' records.
#[tokio::test(flavor = "multi_thread")]
async fn the_gateway_follows_every_record() {
    let qps = |amount| {
        format!("  qps: {{ scope: tenant, unit: requests, bucket: {{ amount: {amount}, burst: 10_000 }} }}\n")
    };
    let cluster = Cluster::found(1, |config| config.page_entries_max = 2);
    let world = World::with(cluster, &plan("", &qps(1_000))).await;
    let set = async |tenant: &str, amount: Option<u64>| {
        let record = amount.map(|amount| {
            let rule = Override::Amount { amount, burst: Some(10_000) };
            TenantRecord { overrides: [("qps".parse().unwrap(), rule)].into(), ..Default::default() }
        });
        world.ledger.set_tenant(tenant, record.as_ref(), None, "test").await.unwrap();
    };
    let tenants = ["a", "b", "c", "d", "e"];
    for tenant in tenants {
        set(tenant, Some(2_000)).await;
    }
    let gateway = world.gateway("a", |_| {}).await;
    // The seconds in which an empty bucket is full again.
    let refill = async |tenant: &str| {
        let answer = gateway.chat(tenant, json!({"max_tokens": 1})).await;
        let policy = answer.headers["ratelimit-policy"].to_str().unwrap();
        let seconds = policy.strip_prefix("\"qps\";q=10000;w=").unwrap();
        seconds.split(';').next().unwrap().to_owned()
    };
    for tenant in tenants {
        assert_eq!(refill(tenant).await, "5", "{tenant}");
    }
    set("d", Some(5_000)).await;
    set("e", None).await;
    eventually("both changes count", async || {
        (refill("d").await == "2" && refill("e").await == "10").then_some(())
    })
    .await;
    world.ledger.publish_plan(&plan("", &qps(1_250)), None, false, "test").await.unwrap();
    eventually("the plan counts", async || (refill("e").await == "8").then_some(())).await;
    assert_eq!((refill("a").await, refill("d").await), ("5".into(), "2".into()), "the records stay");
}

/// Degraded first, refused at the end.
#[tokio::test(flavor = "multi_thread")]
async fn callers_learn_early_and_are_refused_late() {
    let degrade = "    degrade:\n      light: { max_tokens: 50 }\n      heavy: { model: { large: small }, without: tools }\n";
    let world = World::new(&plan(degrade, TOKENS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    // One charge reaches 96 %, so the next request is degraded.
    let charge =
        json!({"max_tokens": 100, "metadata": {"stand_in_tokens": 950, "stand_in_prompt_tokens": 10}});
    assert_eq!(gateway.chat("acme", charge).await.headers["x-quota-tier"], "NORMAL");
    assert_eq!(world.line("acme", None, "tokens").await.used, 960);
    let next = json!({"max_tokens": 9, "tools": [], "metadata": {"stand_in_prompt_tokens": 1}});
    let answer = gateway.chat("acme", next).await;
    assert_eq!(
        (answer.status.as_u16(), &answer.headers["x-quota-tier"]),
        (200, &"DEGRADED_HEAVY".parse().unwrap())
    );
    let arrived = world.seen.requests().pop().unwrap();
    assert_eq!((arrived.model.as_str(), arrived.max_tokens), ("small", Some(9)));
    assert!(!arrived.fields.contains(&"tools".to_owned()));

    let refused = gateway.chat("acme", json!({"max_tokens": 500})).await;
    assert_eq!(refused.status, 429);
    let error = &refused.document()["error"];
    assert_eq!((&error["code"], &error["limit"]), (&json!("insufficient_quota"), &json!("tokens")));
    assert_eq!((&error["level"], &error["reason"]), (&json!("tenant"), &json!("spent")));
    assert!(error["resetAt"].as_str().unwrap().ends_with("T00:00:00Z"));
    assert!(refused.headers.contains_key("retry-after") && refused.headers.contains_key("x-quota-used"));
    // The request is larger than the limit, so waiting does not help.
    let never = gateway.chat("acme", json!({"max_tokens": 5000})).await;
    assert_eq!((never.status.as_u16(), never.headers.get("retry-after")), (429, None));
    assert_eq!(never.headers["x-should-retry"], "false");
    // Other tenants are not affected.
    assert_eq!(gateway.chat("beta", json!({"max_tokens": 500})).await.status, 200);
}

/// Four gateways with five parallel requests each, and five slots.
#[tokio::test(flavor = "multi_thread")]
async fn slots_hold_over_all_gateways() {
    let slots = "  slots: { scope: global, unit: slots, concurrency: 5 }\n";
    let world = World::new(&plan("", slots)).await;
    let gateways = join_all(["a", "b", "c", "d"].map(|name| world.gateway(name, |_| {}))).await;
    let slow = json!({"metadata": {"stand_in_delay_ms": 500}});
    let calls = gateways.iter().flat_map(|gateway| (0..5).map(|_| gateway.chat("acme", slow.clone())));
    let answers = join_all(calls).await;
    let admitted = answers.iter().filter(|answer| answer.status == 200).count();
    let refused: Vec<_> = answers.iter().filter(|answer| answer.status == 429).collect();
    assert_eq!((admitted + refused.len(), refused.is_empty()), (20, false));
    assert!(refused.iter().all(|answer| answer.document()["error"]["level"] == "global"));
    assert!(admitted >= 5, "{admitted}");
    assert_eq!(world.seen.most_at_once(), 5);
    // Every slot has come back.
    let answers = join_all(gateways.iter().map(|gateway| gateway.chat("acme", json!({})))).await;
    assert!(answers.iter().all(|answer| answer.status == 200));
}

/// A thousand concurrent requests over three gateways and three members cross each threshold once. So do the
/// requests after an operator has given something back.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn one_alert_however_many_cross() {
    let total = "  total: { scope: tenant, unit: requests, period: { limit: 1000, every: year } }\n";
    let world = World::of(3, &plan("", total)).await;
    let gateways = join_all(["a", "b", "c"].map(|name| world.gateway(name, |_| {}))).await;
    let fill = async || {
        let answers =
            join_all((0..1000).map(|at| gateways[at % 3].chat("acme", json!({"max_tokens": 1})))).await;
        answers.iter().filter(|answer| answer.status == 200).count()
    };
    assert_eq!(fill().await, 1000);
    // A gateway waits only briefly for a settlement before it answers.
    assert_eq!(world.used("acme", "total").await, 1000);
    let set = json!({"tenantId": "acme", "limitId": "total", "used": 790});
    assert_eq!(gateways[0].post("/admin/quota/set", &[], &set).await.status, 200);
    assert_eq!(fill().await, 210);
    let mut events = world.ledger.events(0, false, Some("acme"));
    let mut crossed = Vec::new();
    while let Some(happened) = events.next().await.unwrap() {
        crossed
            .extend(happened.into_iter().filter(|event| event.kind == "CROSSED").map(|event| event.percent));
    }
    assert_eq!(crossed, [Some(80), Some(95)]);
}

/// A refusal names the limit that refused. A limit that does not count the request is not reported.
#[tokio::test(flavor = "multi_thread")]
async fn a_limit_of_one_model_leaves_the_others_alone() {
    let limits = "  all: { scope: tenant, unit: requests, bucket: { amount: 1000, per: 60s } }\n\
                  \x20 x: { scope: tenant, unit: requests, match: { model: x }, bucket: { amount: 10, per: 60s } }\n";
    let world = World::new(&plan("", limits)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let answers = join_all((0..11).map(|_| gateway.chat("acme", json!({"model": "x"})))).await;
    let refused: Vec<_> = answers.iter().filter(|answer| answer.status == 429).collect();
    assert_eq!(refused.len(), 1);
    let error = &refused[0].document()["error"];
    assert_eq!((&error["limit"], &error["code"]), (&json!("x"), &json!("rate_limit_exceeded")));
    // The reset time is that of the limit that refused.
    let wait: u64 = refused[0].headers["retry-after"].to_str().unwrap().parse().unwrap();
    assert!((1..=6).contains(&wait), "{wait}");
    assert_eq!(refused[0].headers["x-ratelimit-remaining-requests"], "0");
    let other = gateway.chat("acme", json!({"model": "y"})).await;
    assert_eq!(
        (other.status.as_u16(), &other.headers["x-ratelimit-limit-requests"]),
        (200, &"1000".parse().unwrap())
    );
    assert!(!other.headers["ratelimit"].to_str().unwrap().contains("\"x\""), "{:?}", other.headers);
}

/// If each model has its own balance of a limit, only that of the requested model is reported.
#[tokio::test(flavor = "multi_thread")]
async fn each_models_own_line_speaks() {
    let limits = "  m: { scope: tenant+model, unit: requests, period: { limit: 2, every: year } }\n";
    let world = World::new(&plan("", limits)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let left = async |model: &str| {
        let answer = gateway.chat("acme", json!({"model": model})).await;
        assert_eq!(answer.headers["ratelimit-policy"].to_str().unwrap().matches("\"m\"").count(), 1);
        (
            answer.status.as_u16(),
            answer.headers["x-ratelimit-remaining-requests"].to_str().unwrap().to_owned(),
        )
    };
    assert_eq!(left("a").await, (200, "1".into()));
    assert_eq!(left("b").await, (200, "1".into()));
    assert_eq!(left("b").await, (200, "0".into()));
    assert_eq!(left("b").await, (429, "0".into()));
    assert_eq!(left("a").await, (200, "0".into()));
}

/// 5 a minute and 100 000 a year.
#[tokio::test(flavor = "multi_thread")]
async fn the_reset_is_that_of_the_limit_that_refused() {
    let limits = "  minute: { scope: tenant, unit: requests, bucket: { amount: 5, per: 60s } }\n\
                  \x20 year: { scope: tenant, unit: requests, period: { limit: 100000, every: year } }\n";
    let world = World::new(&plan("", limits)).await;
    let gateway = world.gateway("a", |_| {}).await;
    for _ in 0..5 {
        let admitted = gateway.chat("acme", json!({})).await;
        assert_eq!(
            (admitted.status.as_u16(), &admitted.headers["x-ratelimit-limit-requests"]),
            (200, &"5".parse().unwrap())
        );
    }
    let refused = gateway.chat("acme", json!({})).await;
    assert_eq!((refused.status.as_u16(), &refused.document()["error"]["limit"]), (429, &json!("minute")));
    let seconds =
        |name: &str| refused.headers[name].to_str().unwrap().trim_end_matches('s').parse::<u64>().unwrap();
    assert!((1..=12).contains(&seconds("retry-after")) && seconds("x-ratelimit-reset-requests") <= 12);
}

/// The gateway and the client crate share one limit.
#[tokio::test(flavor = "multi_thread")]
async fn the_ledger_is_one_whatever_the_entry_point() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let mut held = world.ledger.reserve(Request::new("acme", "chat.generate").tokens(800)).await.unwrap();
    let refused = gateway.chat("acme", json!({"max_tokens": 300})).await;
    assert_eq!(refused.document()["error"]["reason"], "held");
    held.release().await.unwrap();
    assert_eq!(gateway.chat("acme", json!({"max_tokens": 300})).await.status, 200);
    assert_eq!(held.receipt().reserved.get(Unit::Tokens), Some(800));
}

/// The ledger grants less than asked for, and the answer says so.
#[tokio::test(flavor = "multi_thread")]
async fn a_caller_may_make_do_with_less() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let body = chat(json!({"max_tokens": 5000}));
    assert_eq!(read(gateway.begin("acme", &[], &body).await).await.status, 429);
    let answer = read(gateway.begin("acme", &[("x-quota-min-tokens", "100")], &body).await).await;
    let granted: u64 = answer.headers["x-quota-granted-tokens"].to_str().unwrap().parse().unwrap();
    assert!((900..1000).contains(&granted), "{granted}");
    assert_eq!(world.seen.requests().pop().unwrap().max_tokens, Some(granted));
    let refused = read(gateway.begin("acme", &[("x-quota-min-tokens", "1000")], &body).await).await;
    assert_eq!(refused.status, 429);
}

/// The Responses API accepts no `max_output_tokens` below 16.
#[tokio::test(flavor = "multi_thread")]
async fn a_grant_that_the_provider_refuses_is_refused_here() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let ask = async |most: u64| {
        let body = json!({"model": "large", "input": "Hello", "max_output_tokens": most});
        gateway.post("/v1/responses", &[("x-tenant", "acme"), ("x-quota-min-tokens", "1")], &body).await
    };
    let leave = async |left: u64| {
        let set = json!({"tenantId": "acme", "limitId": "tokens", "used": 1000 - left});
        assert_eq!(gateway.post("/admin/quota/set", &[], &set).await.status, 200);
    };
    // The prompt is estimated as 10 tokens.
    leave(25).await;
    assert_eq!(ask(100).await.status, 429);
    let line = world.line("acme", None, "tokens").await;
    assert_eq!((line.used, line.held, world.seen.count()), (975, 0, 0));
    leave(26).await;
    assert_eq!(ask(100).await.status, 200);
    assert_eq!(world.seen.requests().pop().unwrap().max_tokens, Some(16));
    assert_eq!(ask(15).await.status, 400);
}
#[tokio::test(flavor = "multi_thread")]
async fn money_needs_a_price() {
    let prices = "  money: { scope: tenant, unit: micros, period: { limit: 1 EUR, every: month } }\n\
                  prices:\n  models:\n    large: { input: 1000 EUR, output: 20_000 EUR }\n    free: { input: 0, output: 0 }\n";
    let world = World::new(&plan("", prices)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let refused = gateway.chat("acme", json!({"model": "odd"})).await;
    assert_eq!(
        (refused.status.as_u16(), &refused.document()["error"]["code"]),
        (400, &json!("unknown_price"))
    );
    let metadata = json!({"stand_in_prompt_tokens": 100, "stand_in_tokens": 45});
    let answer = gateway.chat("acme", json!({"max_tokens": 20, "metadata": metadata})).await;
    assert_eq!(answer.status, 200, "{}", answer.text);
    assert_eq!(answer.headers["x-quota-used"], "1000000");
    assert_eq!(gateway.chat("acme", json!({"max_tokens": 1})).await.status, 429);
    // A free model is admitted even if no money is left.
    assert_eq!(gateway.chat("acme", json!({"model": "free"})).await.status, 200);
}

/// Without a price book, requests are refused if a limit counts money. A price for unknown models is
/// enough. Without such a limit, no price is needed.
#[tokio::test(flavor = "multi_thread")]
async fn money_is_counted_where_a_limit_counts_it() {
    let money = "  money: { scope: tenant, unit: micros, match: { model: large }, period: { limit: 1 EUR, every: month } }\n";
    let world = World::new(&plan("", money)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let ask = async |model: &str| {
        let metadata = json!({"stand_in_prompt_tokens": 60, "stand_in_tokens": 40});
        gateway.chat("acme", json!({"model": model, "max_tokens": 40, "metadata": metadata})).await
    };
    let refused = ask("large").await;
    assert_eq!(
        (refused.status.as_u16(), &refused.document()["error"]["code"]),
        (400, &json!("unknown_price"))
    );
    assert_eq!(ask("small").await.status, 200);
    let ceiling = format!("{money}prices:\n  models: {{}}\n  unknown: {{ input: 9 EUR, output: 9 EUR }}\n");
    world.ledger.publish_plan(&plan("", &ceiling), None, false, "test").await.unwrap();
    let admitted = eventually("the gateway knows the prices", async || {
        Some(ask("large").await).filter(|answer| answer.status == 200)
    });
    assert_eq!(admitted.await.headers["x-quota-used"], "900");
}

/// The number of metric series does not grow with users. Of models, a bounded number has series of its own.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn metrics_do_not_grow_with_callers() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let series = async || {
        let page = gateway.get("/metrics", &[]).await.text;
        let is_of_model = |line: &&str| line.starts_with("gen_ai_");
        let models =
            page.lines().filter(|line| line.starts_with("gen_ai_client_operation_duration_seconds_count"));
        assert!(models.count() <= METRIC_MODELS_MAX + 1);
        page.lines().filter(|line| !line.starts_with('#') && !is_of_model(line)).count()
    };
    // The first request adds the series of its outcome.
    assert_eq!(gateway.chat("acme", json!({"max_tokens": 1})).await.status, 200);
    let before = series().await;
    for user in 0..200 {
        let who = format!("acme/u{user}");
        let more = json!({"model": format!("m{user}"), "metadata": {"stand_in_tokens": 0, "stand_in_prompt_tokens": 0}, "max_tokens": 1});
        assert_eq!(gateway.chat(&who, more).await.status, 200);
    }
    assert_eq!(series().await, before);
    assert!(!gateway.get("/metrics", &[]).await.text.contains("acme"));
}
