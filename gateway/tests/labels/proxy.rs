//! Labels and users of forwarded requests.

use holdfast_gateway::Dialect;
use holdfast_proto::ledger::credential::KeyOptions;
use serde_json::json;

use super::{
    LABELS, WRONG, ask, ask_with, assert_invalid, key, of_project, send, set_amount, strict_plan, taken,
    usual_plan,
};
use crate::admission::shards::cut_off_soon;
use crate::api::reservations::new_id;
use crate::api::schemas::Schemas;
use crate::client::chat;
use crate::cluster::eventually;
use crate::record::rows;
use crate::world::{World, plan};

#[tokio::test(flavor = "multi_thread")]
async fn a_run_stops_at_its_cap_and_goes_on_after_a_raise() {
    let world = World::new(&usual_plan("")).await;
    let key = key(&world, "agent", "acme", of_project("atlas")).await;
    let gateway = world.gateway("a", |config| config.upstream.dialect = Dialect::Both).await;
    let run = [("x-session-id", "night 1")];
    let first = ask(&gateway, &key, &run).await;
    assert_eq!(first.headers["x-ratelimit-limit-requests"], "2");
    assert_eq!(first.headers["x-ratelimit-remaining-requests"], "1");
    assert_eq!(ask(&gateway, &key, &[("x-holdfast-labels", "run=night%201")]).await.status, 200);
    assert!(world.seen.requests().iter().all(|seen| !seen.headers.contains_key("x-holdfast-labels")));

    let raise = "holdfast limit set run AMOUNT --tenant acme --label 'run=night 1'";
    let schemas = Schemas::of(&gateway).await;
    for path in ["/v1/chat/completions", "/v1/messages"] {
        let refused = send(&gateway, &key, "POST", path, &run, chat(json!({"max_tokens": 1}))).await;
        assert_eq!(refused.status, 429, "{}", refused.text);
        assert_eq!(refused.headers["x-should-retry"], "false");
        assert!(!refused.headers.contains_key("retry-after"));
        let error = &refused.document()["error"];
        assert_eq!((&error["labels"], &error["raise"]), (&json!({"run": "night 1"}), &json!(raise)));
        assert!(error["message"].as_str().unwrap().contains(raise), "{error}");
        schemas.check("OpenAiError", &refused.document());
    }
    assert_eq!(
        ask(&gateway, &key, &[("x-run-id", "other"), run[0]]).await.status,
        200,
        "the first header counts"
    );
    let without = ask(&gateway, &key, &[]).await;
    assert_eq!(without.headers["x-ratelimit-limit-requests"], "70", "the key is the tightest now");

    set_amount(&world, "run", Some("acme"), &[("run", "night 1")], 3).await;
    assert_eq!(ask(&gateway, &key, &run).await.status, 200);
    assert_eq!(taken(&world, "key", &[("key", "agent")]).await, 5);
    assert_eq!(taken(&world, "project", &[("project", "atlas")]).await, 5);
    let metrics = gateway.get("/metrics", &[]).await.text;
    assert!(["night", "atlas", "agent"].iter().all(|value| !metrics.contains(value)), "{metrics}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_by_a_group_shows_none_of_its_numbers() {
    let world = World::new(&usual_plan("")).await;
    let gateway = world.gateway("a", |_| {}).await;
    // Usage beyond the team's own limit would be disputed, and take nothing from the group.
    set_amount(&world, "team", Some("beta"), &[], 10_000).await;
    let report = json!({"id": new_id(&world).to_string(), "route": "chat", "used": {"requests": 7777}});
    assert_eq!(gateway.post("/v1/usage", &[("x-tenant", "beta")], &report).await.status, 200);
    let refused = gateway.chat("acme", json!({"max_tokens": 1})).await;
    let error = &refused.document()["error"];
    assert_eq!(
        (&error["limit"], &error["labels"]),
        (&json!("department"), &json!({"department": "research"}))
    );
    let headers = format!("{:?}", refused.headers);
    assert!(
        !refused.text.contains("7777") && !headers.contains("7777") && !headers.contains("department"),
        "{headers}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_labels_are_named_and_change_nothing() {
    let world = World::new(&strict_plan("")).await;
    let key = key(&world, "agent", "acme", of_project("atlas")).await;
    let gateway = world.gateway("a", |_| {}).await;
    for (headers, text) in WRONG {
        assert_invalid(&ask(&gateway, &key, headers).await, text);
    }
    assert_eq!((world.seen.count(), taken(&world, "team", &[]).await), (0, 0));

    let of_run = async |run: &str| ask(&gateway, &key, &[("x-cost-centre", "cc-1"), ("x-run-id", run)]).await;
    for run in ["1", "2", "3", "4"] {
        assert_eq!(of_run(run).await.status, 200);
    }
    let refused = of_run("5").await;
    assert_eq!(
        (refused.status.as_u16(), &refused.document()["error"]["code"]),
        (429, &json!("too_many_values"))
    );
    assert!(refused.text.contains("4 values of the label run"), "{}", refused.text);
    assert_eq!(refused.headers["x-should-retry"], "false");
    let row = rows(&gateway, "where=kind=refusals", 1).await.remove(0);
    assert_eq!([&row["limit"], &row["reason"], &row["key"]], ["label_values", "full ceiling", "agent"]);
    assert_eq!(of_run("1").await.status, 200);
    let neighbour = gateway
        .begin("beta", &[("x-cost-centre", "cc-1"), ("x-run-id", "5")], &chat(json!({"max_tokens": 1})))
        .await;
    assert_eq!(neighbour.status(), 200);
    assert_eq!((world.seen.count(), taken(&world, "team", &[]).await), (6, 5));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_route_in_shadow_needs_no_label() {
    let mut world = World::new(&strict_plan("    on_unavailable: open\n    rollout: shadow\n")).await;
    let key = key(&world, "agent", "acme", KeyOptions::default()).await;
    let gateway = world.gateway("a", cut_off_soon).await;
    for is_away in [false, true] {
        if is_away {
            world.cluster.stop(0);
        }
        for (headers, _) in &WRONG[..2] {
            let answer = ask(&gateway, &key, headers).await;
            assert_eq!(answer.status, 200, "{}", answer.text);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_moves_to_another_project_at_once() {
    let world = World::new(&usual_plan("")).await;
    let gateway = world.gateway("a", |_| {}).await;
    let secret = key(&world, "agent", "acme", of_project("atlas")).await;
    assert_eq!(ask(&gateway, &secret, &[]).await.status, 200);
    set_amount(&world, "project", Some("acme"), &[("project", "closed")], 0).await;
    let began = std::time::Instant::now();
    key(&world, "agent", "acme", of_project("closed")).await;
    eventually("the gateway knows the new project", async || {
        let quota = send(&gateway, &secret, "GET", "/api/quota/acme", &[], "").await;
        quota.text.contains("closed").then_some(())
    })
    .await;
    assert!(began.elapsed() < holdfast_gateway::limits::CREDENTIAL_TTL / 2, "the answer has only expired");
    assert_eq!(ask(&gateway, &secret, &[]).await.document()["error"]["labels"], json!({"project": "closed"}));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idempotency_key_belongs_to_its_labels() {
    let world = World::new(&usual_plan("")).await;
    let one = key(&world, "one", "acme", KeyOptions::default()).await;
    let two = key(&world, "two", "acme", KeyOptions::default()).await;
    let (gateway, other) = (world.gateway("a", |_| {}).await, world.gateway("b", |_| {}).await);
    let of_run = |run| [("idempotency-key", "k"), ("x-run-id", run)];
    assert_eq!(ask(&gateway, &one, &of_run("r1")).await.status, 200);
    let again = ask(&gateway, &one, &of_run("r1")).await;
    assert!(again.headers.contains_key("idempotent-replayed") && again.headers.contains_key("ratelimit"));
    let by_other_key = ask(&gateway, &two, &of_run("r1")).await;
    assert_eq!(by_other_key.text, again.text);
    assert!(!by_other_key.headers.contains_key("ratelimit"), "it has the figures of the first key");
    for gateway in [&gateway, &other] {
        assert_eq!(ask(gateway, &one, &of_run("r2")).await.status, 422);
    }
    assert_eq!(ask(&other, &two, &of_run("r1")).await.document()["error"]["code"], "already_done");
    assert_eq!(taken(&world, "run", &[("run", "r1")]).await, 1);
    assert_eq!((taken(&world, "key", &[("key", "one")]).await, world.seen.count()), (1, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_background_response_is_charged_to_its_run() {
    let world = World::new(&usual_plan("")).await;
    let key = key(&world, "agent", "acme", KeyOptions::default()).await;
    let gateway = world.gateway("a", |config| config.response_pause_ms = 20).await;
    let body = json!({
        "model": "large", "input": "Hello", "background": true, "max_output_tokens": 500,
        "metadata": {"stand_in_tokens": "30", "stand_in_prompt_tokens": "10"},
    });
    let answer = send(&gateway, &key, "POST", "/v1/responses", &[("x-run-id", "r1")], body).await;
    assert_eq!(answer.status, 200, "{}", answer.text);
    eventually("the response is settled", async || {
        (taken(&world, "run-tokens", &[("run", "r1")]).await == 40).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_rate_in_the_headers_is_that_of_the_key() {
    let limits = "  rate: { scope: tenant+key, unit: requests, bucket: { amount: 10, per: 60s } }\n";
    let world = World::new(&(plan("", limits) + LABELS)).await;
    let key = key(&world, "agent", "acme", KeyOptions::default()).await;
    set_amount(&world, "rate", Some("acme"), &[("key", "agent")], 600).await;
    let answer = ask(&world.gateway("a", |_| {}).await, &key, &[]).await;
    assert_eq!(answer.headers["ratelimit-policy"], "\"rate\";q=600;w=60;qu=\"requests\"");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_key_of_a_front_end_names_users() {
    const HEADER: &str = "x-openwebui-user-email";
    let world = World::new(&usual_plan("")).await;
    let page = key(&world, "page", "acme", KeyOptions { names_users: true, ..KeyOptions::default() }).await;
    let plain = key(&world, "plain", "acme", KeyOptions::default()).await;
    let own = key(&world, "own", "acme/cy", KeyOptions::default()).await;
    let gateway =
        world.gateway("a", |config| config.requests.user_header = "X-OpenWebUI-User-Email".into()).await;
    let bob = || json!({"max_tokens": 1, "user": "bob"});
    for key in [&page, &plain, &own] {
        assert_eq!(ask_with(&gateway, key, &[(HEADER, "ada@my.internal")], bob()).await.status, 200);
        assert_eq!(ask_with(&gateway, key, &[], bob()).await.status, 200);
    }
    for (user, used) in [("ada@my.internal", 1), ("bob", 1), ("cy", 2)] {
        assert_eq!(world.line("acme", Some(user), "person").await.used, used, "{user}");
    }
    assert!(world.seen.requests().iter().all(|seen| !seen.headers.contains_key(HEADER)));
    assert_invalid(&ask(&gateway, &page, &[(HEADER, "{ada}")]).await, "the header X-OpenWebUI-User-Email");

    // People do not get each other's answers.
    for user in ["dan", "eve"] {
        let answer = ask(&gateway, &page, &[(HEADER, user), ("idempotency-key", "k")]).await;
        assert!(answer.status == 200 && !answer.headers.contains_key("idempotent-replayed"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_web_page_may_send_labels() {
    let world = World::new(&usual_plan("")).await;
    let gateway =
        world.gateway("a", |config| config.cors_origins = vec!["https://app.my.internal".into()]).await;
    let names = "x-holdfast-labels, x-holdfast-user, x-run-id";
    let headers = [
        ("origin", "https://app.my.internal"),
        ("access-control-request-method", "POST"),
        ("access-control-request-headers", names),
    ];
    let answer = gateway.send("OPTIONS", "/v1/chat/completions", &headers, String::new()).await;
    assert_eq!(answer.headers()["access-control-allow-headers"], names);
}
