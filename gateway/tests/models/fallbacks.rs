//! Further upstreams and fallback models help after the same failures, and a caller pays for one attempt at most.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use futures_util::{StreamExt, stream};
use holdfast_gateway::{GatewayConfig, Upstream};
use holdfast_proto::ledger::command::Freeze;
use holdfast_proto::ledger::credential::Holder;
use holdfast_proto::ledger::record::FreezeScope;
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use serde_json::{Value, json};

use crate::api::reservations::with;
use crate::client::Answer;
use crate::record::rows;
use crate::world::{RunningGateway, World};

/// Only output has a price. A hold has 100 tokens of it, and an answer has 7.
const PLAN: &str = "schema: admissionBudget.v1
currency: USD
routes: [{ name: all, match: { route: '*' } }]
limits:
  money: { scope: tenant, unit: micros, period: { limit: 100 USD, every: lifetime } }
  calls: { scope: tenant, unit: requests, period: { limit: 1000, every: lifetime } }
  slot: { scope: tenant, unit: slots, match: { tenant: 'serial*' }, concurrency: { limit: 1 } }
  of-main: { scope: tenant, unit: micros, match: { model: main, tenant: 'no-main*' }, period: { limit: 0, every: lifetime } }
  of-spare: { scope: tenant, unit: micros, match: { model: spare, tenant: 'no-spare*' }, period: { limit: 0, every: lifetime } }
prices:
  models:
    main: { input: 0 USD, output: 1 USD }
    spare: { input: 0 USD, output: 10 USD }
    last: { input: 0 USD, output: 100 USD }
";

/// The failures after which another candidate is asked: the status for the caller, and the requests and the money that it pays, if
/// nobody answers.
const FAILURES: [(&str, u16, u64, u64); 13] = [
    ("401", 502, 0, 0),
    ("no credit", 502, 0, 0),
    ("429", 503, 0, 0),
    ("408", 502, 0, 0),
    ("500", 502, 0, 0),
    ("bare 403", 502, 0, 0),
    ("504", 502, 1, 100),
    ("litellm", 502, 1, 100),
    ("empty", 502, 0, 0),
    ("cut", 502, 1, 100),
    ("too large", 400, 1, 0),
    ("403", 403, 1, 0),
    ("context", 400, 1, 0),
];

/// Does what the request's `metadata` orders for the upstream with this name.
async fn respond(name: &str, body: Value) -> Response {
    let error = |status, code: &str, message: &str| {
        let error = json!({"error": {"code": code, "message": message}});
        (StatusCode::from_u16(status).unwrap(), axum::Json(error)).into_response()
    };
    match body["metadata"][name].as_str().unwrap_or("200") {
        "200" if body["input"].is_array() => {
            let sealed = body["input"][0]["encrypted_content"].as_str();
            if sealed.is_some_and(|by| by != name) {
                return error(400, "invalid_encrypted_content", "It cannot be decrypted");
            }
            let output =
                json!([{"type": "reasoning", "id": "rs_1", "summary": [], "encrypted_content": name}]);
            let usage = json!({"input_tokens": 1, "output_tokens": 7});
            axum::Json(json!({"id": "resp_1", "object": "response", "status": "completed", "output": output, "usage": usage}))
                .into_response()
        }
        "200" => {
            let usage = json!({"prompt_tokens": 1, "completion_tokens": 7});
            let answer = json!({"id": name, "model": body["model"], "choices": [{"finish_reason": "stop"}], "usage": usage});
            if body["stream"] == true {
                return (
                    [("content-type", "text/event-stream")],
                    format!("data: {answer}\n\ndata: [DONE]\n\n"),
                )
                    .into_response();
            }
            axum::Json(answer).into_response()
        }
        "hang" => std::future::pending().await,
        "no credit" => error(429, "insufficient_quota", "You exceeded your current quota"),
        "bare 403" => StatusCode::FORBIDDEN.into_response(),
        "litellm" => error(408, "408", "litellm.Timeout: too slow"),
        "empty" => axum::Json(json!({})).into_response(),
        "cut" => ([("content-type", "application/json")], "{\"choices\":[").into_response(),
        "too large" => error(429, "rate_limit_exceeded", "Request too large for main on tokens per min"),
        "context" => error(400, "context_length_exceeded", "It does not fit"),
        status => error(status.parse().unwrap(), "ordered", "No"),
    }
}

async fn serve(name: &'static str, model: &str) -> Upstream {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let router: axum::Router = axum::Router::new().fallback(move |axum::Json(body)| respond(name, body));
    tokio::spawn(async move { axum::serve(listener, router).await });
    let failover_errors = vec!["context_length_exceeded".into()];
    Upstream { name: name.into(), url, models: vec![model.into()], failover_errors, ..Upstream::default() }
}

/// A gateway whose upstreams `a`, `b` and so on have these models. Those other than `main` are its fallbacks.
async fn start(world: &World, models: &[&str], adjust: impl FnOnce(&mut GatewayConfig)) -> RunningGateway {
    let mut upstreams = Vec::new();
    for (name, model) in ["a", "b", "c", "d"].into_iter().zip(models) {
        upstreams.push(serve(name, model).await);
    }
    let others = Vec::from_iter(models.iter().filter(|model| **model != "main").map(ToString::to_string));
    let configure = |config: &mut GatewayConfig| {
        config.upstream = Upstream::default();
        config.upstreams = upstreams;
        config.fallbacks.extend((!others.is_empty()).then(|| ("main".into(), others)));
        adjust(config);
    };
    world.gateway(&models.join("-"), configure).await
}

async fn ask(gateway: &RunningGateway, tenant: &str, orders: Value) -> Answer {
    let body = json!({"model": "main", "max_tokens": 100, "messages": [], "stream": orders["stream"], "metadata": orders});
    gateway.post("/v1/chat/completions", &[("x-tenant", tenant)], &body).await
}

/// The requests and the money, once nothing is held.
async fn paid(world: &World, tenant: &str) -> (u64, u64) {
    (world.used(tenant, "calls").await, world.used(tenant, "money").await)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn each_failure_leads_to_a_second_upstream_and_to_a_fallback_alike() {
    let world = World::new(PLAN).await;
    for (second, cost) in [("main", 7), ("spare", 70)] {
        let gateway = start(&world, &["main", second], |_| {}).await;
        for (number, (failure, status, requests, money)) in FAILURES.into_iter().enumerate() {
            for kind in ["free", "serial"] {
                let tenant = format!("{kind}-{second}-{number}");
                let answer = ask(&gateway, &tenant, json!({"a": failure})).await;
                assert_eq!(answer.document()["id"], "b", "{tenant} {failure}: {}", answer.text);
                assert_eq!(answer.headers.contains_key("x-holdfast-fallback"), second == "spare");
                assert_eq!(paid(&world, &tenant).await, (1, cost), "{tenant} {failure}");

                let answer = ask(&gateway, &tenant, json!({"a": failure, "b": failure})).await;
                assert_eq!(answer.status, status, "{tenant} {failure}: {}", answer.text);
                assert!(!answer.headers.contains_key("x-holdfast-fallback"));
                assert_eq!(paid(&world, &tenant).await, (1 + requests, cost + money), "{tenant} {failure}");
            }
            // The caller's own faults go no further. They also keep the breaker closed.
            for status in ["400", "404"] {
                assert_eq!(ask(&gateway, "wrong", json!({"a": status})).await.status.as_str(), status);
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_later_candidate_that_rejects_the_request_leads_on() {
    let world = World::new(PLAN).await;
    let gateway = start(&world, &["main", "main", "spare", "last"], |_| {}).await;
    for rejection in ["400", "404"] {
        let answer = ask(&gateway, rejection, json!({"a": "429", "b": "404", "c": rejection})).await;
        assert_eq!(answer.headers["x-holdfast-fallback"], "last");
        assert_eq!(paid(&world, rejection).await, (1, 700));
    }
    let answer = ask(&gateway, "acme", json!({"a": "429", "b": "404", "c": "400", "d": "401"})).await;
    assert_eq!(answer.document()["error"]["code"], "upstream_overloaded");
    assert_eq!(paid(&world, "acme").await, (0, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fallback_answers_for_an_upstream_that_hangs_and_comes_first_once_the_breaker_is_open() {
    let world = World::new(PLAN).await;
    let gateway = start(&world, &["main", "spare"], |config| config.upstreams[0].first_byte_ms = 100).await;
    for _ in 0..5 {
        assert_eq!(ask(&gateway, "acme", json!({"a": "hang"})).await.document()["id"], "b");
    }
    assert_eq!(ask(&gateway, "acme", json!({})).await.document()["id"], "b");
    // A resting upstream is still tried.
    assert_eq!(ask(&gateway, "no-spare", json!({"a": "hang"})).await.status, 504);
    assert_eq!(paid(&world, "acme").await, (6, 6 * 70));
    rows(&gateway, "where=free_attempts=1&where=duration_ms%3E=90", 5).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_a_refusal_nor_a_request_with_remote_tools_that_may_have_run_falls_back() {
    let world = World::new(PLAN).await;
    let gateway = start(&world, &["main", "spare"], |_| {}).await;
    assert_eq!(ask(&gateway, "no-main", json!({})).await.status, 429);
    let body = json!({"model": "main", "max_tokens": 100, "messages": [], "mcp_servers": [{}], "metadata": {"a": "504"}});
    assert_eq!(gateway.post("/v1/chat/completions", &[("x-tenant", "acme")], &body).await.status, 502);
    assert_eq!(paid(&world, "acme").await, (1, 100));
    freeze(&world, "main").await;
    assert_eq!(ask(&gateway, "acme", json!({})).await.status, 429);
}

async fn freeze(world: &World, model: &str) {
    let scope = FreezeScope {
        model: Some(model.parse().unwrap()),
        ..FreezeScope::of_route("acme".parse().unwrap(), None, "all".parse().unwrap())
    };
    world
        .ledger
        .freeze(&Freeze {
            scope,
            actor: "test".parse().unwrap(),
            reason: "test".into(),
            labels: Default::default(),
        })
        .await
        .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_conversation_stays_with_the_fallback_that_has_encrypted_its_reasoning() {
    let world = World::new(PLAN).await;
    let gateway = start(&world, &["main", "spare"], |_| {}).await;
    let turn = async |input: &Value, orders: Value| {
        let body = json!({"model": "main", "store": false, "input": input, "metadata": orders});
        gateway.post("/v1/responses", &[("x-tenant", "acme")], &body).await
    };
    let output = turn(&json!([]), json!({"a": "503"})).await.document()["output"].clone();
    let next = turn(&output, json!({})).await;
    assert_eq!(next.document()["output"][0]["encrypted_content"], "b", "{}", next.text);
    // The 400 of the other provider would end the conversation.
    assert_eq!(turn(&output, json!({"b": "429"})).await.status, 503);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_model_of_an_alias_has_its_own_cost_and_its_own_freeze() {
    let world = World::new(PLAN).await;
    let share = |config: &mut GatewayConfig| {
        for upstream in &mut config.upstreams {
            upstream.weight = 1;
            upstream.aliases.insert("smart".into(), upstream.models[0].clone());
        }
    };
    let gateway = start(&world, &["main", "spare"], share).await;
    let count_at_b = async |has_key: bool| {
        let mut count = 0;
        for number in (0..30).map(|number| number.to_string()) {
            let body = json!({"model": "smart", "messages": [{"role": "user", "content": number}]});
            let headers =
                [("x-tenant", "acme"), (if has_key { "idempotency-key" } else { "x-other" }, &number)];
            let answer = gateway.post("/v1/chat/completions", &headers, &body).await;
            assert_eq!(answer.status, 200, "{}", answer.text);
            count += usize::from(answer.document()["id"] == "b");
        }
        count
    };
    let at_b = count_at_b(false).await;
    assert!((1..30).contains(&at_b));
    assert!(rows(&gateway, "model=spare", at_b).await.iter().all(|row| row["upstream"] == "b"));
    freeze(&world, "spare").await;
    assert_eq!([count_at_b(false).await, count_at_b(true).await], [0, 0]);
    crate::cluster::eventually("a request with a key does not fail over to the frozen model", async || {
        let body = json!({"model": "smart", "messages": [], "metadata": {"a": "500"}});
        let key = rand::random::<u64>().to_string();
        let answer = gateway
            .post("/v1/chat/completions", &[("x-tenant", "acme"), ("idempotency-key", &key)], &body)
            .await;
        (answer.status == 502).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_is_not_degraded_to_a_frozen_model() {
    let plan = PLAN
        .replace("'*' } }]", "'*' }, degrade: { light: { model: { main: spare } } } }]")
        .replace("unit: requests,", "unit: requests, ladder: { alert: 1%, degrade: 99% },");
    let world = World::new(&plan).await;
    let gateway = start(&world, &["main", "spare"], |_| {}).await;
    let answers = async |upstream: &str| {
        (ask(&gateway, "acme", json!({})).await.document()["id"] == upstream).then_some(())
    };
    crate::cluster::eventually("it is degraded", async || answers("b").await).await;
    rows(&gateway, "where=marks=degraded", 1).await;
    freeze(&world, "spare").await;
    crate::cluster::eventually("it keeps its model", async || answers("a").await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn whatever_fails_or_refuses_every_reservation_ends_and_one_pays_at_most() {
    let world = World::new(PLAN).await;
    let gateway = start(&world, &["main", "main", "spare", "last"], |_| {}).await;
    let choices = [&FAILURES.map(|(failure, ..)| failure)[..], &["200", "200", "200", "400", "404"]].concat();
    let check = async |seed: u64| {
        let mut random = StdRng::seed_from_u64(seed);
        let kind = ["free", "free", "serial", "serial", "no-spare", "no-main"].choose(&mut random).unwrap();
        let tenant = format!("{kind}-{seed}");
        let mut orders =
            Value::from_iter(["a", "b", "c", "d"].map(|name| (name, *choices.choose(&mut random).unwrap())));
        orders["stream"] = seed.is_multiple_of(3).into();
        let answer = ask(&gateway, &tenant, orders.clone()).await;
        let fallback = answer.headers.get("x-holdfast-fallback").map(|name| name.to_str().unwrap());
        let allowed: &[(u64, u64)] = match (answer.status.as_u16(), fallback) {
            (200, None) => &[(1, 7)],
            (200, Some("spare")) => &[(1, 70)],
            (200, _) => &[(1, 700)],
            _ if answer.text.contains("nothing was charged") => &[(0, 0)],
            _ => &[(0, 0), (1, 0), (1, 100), (1, 1_000), (1, 10_000)],
        };
        let paid = paid(&world, &tenant).await;
        assert!(allowed.contains(&paid), "{tenant} {orders}: {paid:?} for {}", answer.text);
    };
    stream::iter(0..300).for_each_concurrent(4, check).await;
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_record_and_the_metrics_show_one_request_with_both_models() {
    let world = World::new(PLAN).await;
    let gateway = start(&world, &["main", "spare"], |_| {}).await;
    ask(&gateway, "acme", json!({"a": "500"})).await;
    let row = rows(&gateway, "where=marks!=passed_on&tenant=acme", 1).await.remove(0);
    assert_eq!([&row["asked_model"], &row["model"], &row["marks"]], ["main", "spare", "fallback"]);
    let attempts = row["attempts"].as_array().unwrap().iter();
    assert_eq!(
        Value::from_iter(attempts.map(|one| json!([
            one["upstream"],
            one["model"],
            one["outcome"],
            one["status"]
        ]))),
        json!([["a", "main", "error", 500], ["b", "spare", "answered", 200]])
    );
    let page = gateway.get("/metrics", &[]).await.text;
    let counts = Vec::from_iter(
        page.lines()
            .filter(|line| line.starts_with("holdfast_gateway_requests_total") && !line.ends_with(" 0")),
    );
    assert_eq!(counts, ["holdfast_gateway_requests_total{outcome=\"done\"} 1"]);
    assert!(page.contains("holdfast_gateway_fallbacks_total{from=\"main\",to=\"spare\"} 1"), "{page}");

    ask(&gateway, "beta", json!({"a": "504", "b": "500"})).await;
    let row = rows(&gateway, "where=marks!=passed_on&tenant=beta", 1).await.remove(0);
    assert_eq!([&row["model"], &row["kind"], &row["attempts"][1]["upstream"]], ["main", "estimate", "b"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_budget_without_room_for_a_second_hold_causes_no_false_alert_and_no_wrong_mark() {
    // The hold of `main` takes 100 of 120 micros. That of `spare` is as large, and that of `last` has 10.
    let plan = PLAN
        .replace("limit: 100 USD", "limit: 0.00012 USD")
        .replace("output: 10 USD", "output: 1 USD")
        .replace("output: 100 USD", "output: 0.1 USD");
    let world = World::new(&plan).await;
    let gateway = start(&world, &["main", "spare", "last"], |_| {}).await;

    let answer = ask(&gateway, "acme", json!({"a": "504"})).await;
    assert_eq!(answer.document()["id"], "c", "{}", answer.text);
    assert!(gateway.get("/metrics", &[]).await.text.contains("holdfast_gateway_wait_seconds_count 0\n"));
    assert_eq!(paid(&world, "acme").await, (1, 1));
    assert_no_alert(&world, "acme").await;

    assert_eq!(ask(&gateway, "beta", json!({"a": "504", "c": "500"})).await.status, 502);
    assert_eq!(paid(&world, "beta").await, (1, 100));
    rows(&gateway, "where=kind=estimate&where=marks!=passed_on&tenant=beta", 1).await;
    rows(&gateway, "where=kind=settlement&where=marks=passed_on&tenant=beta", 1).await;
}

async fn assert_no_alert(world: &World, tenant: &str) {
    let mut pages = world.ledger.events(0, false, Some(tenant));
    while let Some(events) = pages.next().await.unwrap() {
        assert!(events.iter().all(|event| event.kind != "CROSSED"), "{events:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cap_without_a_second_slot_causes_no_false_alert_and_no_wrong_mark() {
    // The hold of `main` takes 100 of 120 micros, and that of `spare` 10.
    let plan =
        PLAN.replace("limit: 100 USD", "limit: 0.00012 USD").replace("output: 10 USD", "output: 0.1 USD");
    let world = World::new(&plan).await;
    let gateway = start(&world, &["main", "spare"], |_| {}).await;

    let answer = ask(&gateway, "serial", json!({"a": "504"})).await;
    assert_eq!(answer.document()["id"], "b", "{}", answer.text);
    assert_eq!(paid(&world, "serial").await, (1, 1));
    assert_no_alert(&world, "serial").await;

    assert_eq!(ask(&gateway, "serial-2", json!({"a": "504", "b": "500"})).await.status, 502);
    assert_eq!(paid(&world, "serial-2").await, (1, 100));
    rows(&gateway, "where=kind=estimate&where=marks!=passed_on&tenant=serial-2", 1).await;
    rows(&gateway, "where=kind=settlement&where=marks=passed_on&tenant=serial-2", 1).await;
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn explain_warns_while_a_fallback_is_asked_first() {
    let world = World::new(PLAN).await;
    world.set_key("ops", "hf_ops_secret", Holder::Operator).await;
    let gateway = start(&world, &["main", "spare"], |_| {}).await;
    for _ in 0..5 {
        assert_eq!(explain(&gateway, "acme", "main").await["warning"], Value::Null);
        ask(&gateway, "acme", json!({"a": "500"})).await;
    }
    freeze(&world, "main").await;
    let explained = explain(&gateway, "acme", "main").await;
    let warning = explained["warning"].as_str().unwrap();
    assert!(warning.contains("to /v1/chat/completions may go first to the fallback \"spare\""), "{warning}");
    assert_eq!(ask(&gateway, "acme", json!({})).await.headers["x-holdfast-fallback"], "spare");
    assert_eq!(explain(&gateway, "beta", "main").await["warning"], Value::Null);
}

/// A gateway whose alias `any` has these models.
async fn start_with_alias(world: &World, models: &[&str]) -> RunningGateway {
    world.set_key("ops", "hf_ops_secret", Holder::Operator).await;
    start(world, models, |config| {
        for upstream in &mut config.upstreams {
            upstream.aliases.insert("any".into(), upstream.models[0].clone());
        }
    })
    .await
}

async fn ask_alias(gateway: &RunningGateway, tenant: &str, key: Option<&str>, orders: Value) -> Answer {
    let body = json!({"model": "any", "max_tokens": 100, "messages": [], "metadata": orders});
    let mut headers = vec![("x-tenant", tenant)];
    headers.extend(key.map(|key| ("idempotency-key", key)));
    gateway.post("/v1/chat/completions", &headers, &body).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resting_model_of_an_alias_is_tried_if_a_limit_refuses_the_next_one() {
    let plan = PLAN.replace("'no-main*' }, period: { limit: 0", "'no-spare*' }, period: { limit: 1 USD");
    let world = World::new(&plan).await;
    let gateway = start_with_alias(&world, &["main", "spare"]).await;
    for (tenant, key) in [("no-spare", None), ("no-spare-keyed", Some("once"))] {
        for _ in 0..6 {
            assert_eq!(ask_alias(&gateway, tenant, None, json!({"a": "500"})).await.status, 502);
        }
        assert_eq!(explain(&gateway, tenant, "any").await["admitted"], true);
        let answer = ask_alias(&gateway, tenant, key, json!({})).await;
        assert_eq!(answer.document()["id"], "a", "{tenant}: {}", answer.text);
        assert_eq!(paid(&world, tenant).await, (1, 7));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_with_a_key_stays_with_the_model_that_it_was_admitted_for() {
    let plan = PLAN.replace(", tenant: 'no-main*'", "").replace(", tenant: 'no-spare*'", "");
    let world = World::new(&plan.replace("limit: 0,", "limit: 1 USD,")).await;
    let gateway = start_with_alias(&world, &["main", "spare"]).await;
    for _ in 0..5 {
        assert_eq!(ask_alias(&gateway, "acme", None, json!({"a": "500"})).await.document()["id"], "b");
    }
    let answer = ask_alias(&gateway, "acme", Some("once"), json!({"a": "504", "b": "504"})).await;
    assert_eq!(answer.status, 502, "{}", answer.text);
    assert_eq!(paid(&world, "acme").await.0, 6);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resting_model_behind_a_frozen_one_is_tried_too() {
    let world = World::new(&PLAN.replace("'no-spare*'", "acme").replace("'no-main*'", "beta")).await;
    let gateway = start_with_alias(&world, &["main", "last", "spare"]).await;
    freeze(&world, "main").await;
    for _ in 0..6 {
        assert_eq!(ask_alias(&gateway, "acme", None, json!({"b": "500"})).await.status, 502);
    }
    assert_eq!(explain(&gateway, "acme", "any").await["admitted"], true);
    assert_eq!(ask_alias(&gateway, "acme", None, json!({})).await.document()["id"], "b");

    // A limit of the first model still ends a request.
    assert_eq!(explain(&gateway, "beta", "any").await["admitted"], false);
    assert!(ask_alias(&gateway, "beta", None, json!({})).await.status.is_client_error());
}

async fn explain(gateway: &RunningGateway, tenant: &str, model: &str) -> Value {
    let question =
        json!({"tenant": tenant, "route": "chat.generate", "model": model, "amounts": {"tokens": 100}});
    with(
        200,
        &gateway.post("/api/admin/explain", &[("authorization", "Bearer hf_ops_secret")], &question).await,
    )
}
