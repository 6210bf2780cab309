//! Several servers for one model, and fallbacks to other models.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};

use axum::http::StatusCode;
use futures_util::{StreamExt, stream};
use holdfast_gateway::{GatewayConfig, Upstream};
use serde_json::{Value, json};

use crate::client::Answer;
use crate::world::{RunningGateway, World};

const PLAN: &str = "schema: admissionBudget.v1
currency: USD
labels: { run: { from: caller, header: x-run-id, idle: 1d } }
routes: [{ name: all, match: { route: '*' } }]
limits:
  money: { scope: tenant, unit: micros, period: { limit: 100 USD, every: lifetime } }
  of-spare: { scope: tenant, unit: micros, match: { model: spare, tenant: poor }, period: { limit: 0, every: lifetime } }
allowed_models:
  narrow: { match: { tenant: bound }, models: [main] }
prices:
  models:
    main: { input: 1 USD, output: 1 USD }
    spare: { input: 10 USD, output: 10 USD }
    last: { input: 100 USD, output: 100 USD }
";

/// A server that answers with its name and 20 tokens, or with the status that the test sets. It never answers the prompt "stall".
async fn server(name: &'static str, model: &str, weight: u32) -> (Upstream, Arc<AtomicU16>) {
    let (listener, status) =
        (tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap(), Arc::new(AtomicU16::new(200)));
    let (url, set) = (format!("http://{}", listener.local_addr().unwrap()), Arc::clone(&status));
    let router: axum::Router = axum::Router::new().fallback(move |axum::Json(body): axum::Json<Value>| async move {
        if body["messages"][0]["content"] == "stall" {
            std::future::pending::<()>().await;
        }
        let usage = json!({"prompt_tokens": 10, "completion_tokens": 10});
        let answer = json!({"id": name, "model": body["model"], "choices": [{"finish_reason": "stop"}], "usage": usage});
        (StatusCode::from_u16(set.load(Ordering::SeqCst)).unwrap(), axum::Json(answer))
    });
    tokio::spawn(async move { axum::serve(listener, router).await });
    (Upstream { name: name.into(), url, models: vec![model.into()], weight, ..Upstream::default() }, status)
}

fn with(upstreams: &[&Upstream]) -> impl Fn(&mut GatewayConfig) + use<> {
    let upstreams = Vec::from_iter(upstreams.iter().copied().cloned());
    move |config| (config.upstream, config.upstreams) = (Upstream::default(), upstreams.clone())
}

async fn ask(gateway: &RunningGateway, headers: &[(&str, &str)], messages: Value) -> Answer {
    gateway
        .post(
            "/v1/chat/completions",
            headers,
            &json!({"model": "main", "max_tokens": 10, "messages": messages}),
        )
        .await
}

async fn server_of(gateway: &RunningGateway, headers: &[(&str, &str)], messages: Value) -> String {
    ask(gateway, headers, messages).await.document()["id"].as_str().unwrap().to_owned()
}

/// The server of each conversation of an app without users, which has one long system prompt.
async fn servers(gateway: &RunningGateway, count: usize, is_later: bool) -> Vec<String> {
    let turn = |number: usize| {
        let (system, text) =
            (json!({"role": "system", "content": "Be brief. ".repeat(100)}), format!("Question {number}"));
        let marked = json!([{"type": "text", "text": text, "cache_control": {"type": "ephemeral"}}]);
        let later = json!([system, {"role": "user", "content": text}, {"role": "assistant", "content": "A"}, {"role": "user", "content": "B"}]);
        server_of(
            gateway,
            &[("x-tenant", "acme")],
            if is_later { later } else { json!([system, {"role": "user", "content": marked}]) },
        )
    };
    // With more at once, a server may be over its share, and pass conversations on.
    stream::iter(0..count).map(turn).buffered(8).collect().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn conversations_follow_the_weights_and_stay_at_every_gateway() {
    let (world, (light, _), (heavy, _)) =
        (World::new(PLAN).await, server("light", "main", 1).await, server("heavy", "main", 3).await);
    let (spare, _) = server("spare", "main", 0).await;
    let one = world.gateway("a", with(&[&light, &heavy, &spare])).await;
    let other = world.gateway("b", with(&[&heavy, &light, &spare])).await;
    let first = servers(&one, 1_000, false).await;
    let count = |name: &str| first.iter().filter(|server| *server == name).count();
    assert!(
        (210..290).contains(&count("light")) && count("light") + count("heavy") == 1_000,
        "{}",
        count("light")
    );
    assert_eq!(servers(&other, 1_000, true).await, first);

    let mut of_runs = BTreeMap::new();
    for (number, run) in (0..60).map(|number| (number, format!("run-{}", number % 20))) {
        let gateway = if number < 30 { &one } else { &other };
        let messages = json!([{"role": "user", "content": format!("A sub-agent's task {number}")}]);
        let server = server_of(gateway, &[("x-tenant", "acme"), ("x-run-id", &run)], messages).await;
        assert_eq!(*of_runs.entry(run).or_insert(server.clone()), server);
    }
    assert!(
        of_runs.values().any(|server| server == "light") && of_runs.values().any(|server| server == "heavy")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_conversations_of_a_server_that_fails_move_and_each_pays_once() {
    let (world, (a, status)) = (World::new(PLAN).await, server("a", "main", 1).await);
    let ((b, _), (c, _)) = (server("b", "main", 1).await, server("c", "main", 1).await);
    let gateways = world.gateways(with(&[&a, &b, &c])).await;
    let before = servers(&gateways, 60, false).await;
    status.store(500, Ordering::SeqCst);
    let after = servers(&gateways, 60, true).await;
    assert!(before.iter().any(|server| server == "a"));
    assert!(
        before.iter().zip(&after).all(|(before, after)| after != "a" && (before == "a" || before == after))
    );
    assert_eq!(world.used("acme", "money").await, 120 * 20);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_without_a_free_slot_is_passed_over() {
    let (world, (mut small, _), (large, _)) =
        (World::new(PLAN).await, server("small", "main", u32::MAX).await, server("large", "main", 1).await);
    small.slots = 1;
    let gateway = world.gateway("a", with(&[&small, &large])).await;
    let (headers, said) = ([("x-tenant", "acme")], |text: &str| json!([{"role": "user", "content": text}]));
    assert_eq!(server_of(&gateway, &headers, said("Hello")).await, "small");
    let is_held = async || (world.line("acme", None, "money").await.held > 0).then_some(());
    let beside = async {
        crate::cluster::eventually("the slot is taken", is_held).await;
        server_of(&gateway, &headers, said("Hello")).await
    };
    tokio::select! {
        _ = ask(&gateway, &headers, said("stall")) => unreachable!(),
        server = beside => assert_eq!(server, "large"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fallback_is_admitted_like_any_request_and_paid_once() {
    let (world, (main, of_main)) = (World::new(PLAN).await, server("one", "main", 0).await);
    let ((spare, of_spare), (last, _)) = (server("two", "spare", 0).await, server("three", "last", 0).await);
    let gateways = world
        .gateways(|config| {
            with(&[&main, &spare, &last])(config);
            config.fallbacks = [("main", "spare"), ("spare", "last")]
                .map(|(from, to)| (from.into(), vec![to.into()]))
                .into();
        })
        .await;
    let told = async |headers: &[(&str, &str)]| {
        let answer = ask(&gateways, headers, json!([])).await;
        let fallback = answer.headers.get("x-holdfast-fallback").map_or("", |name| name.to_str().unwrap());
        format!("{} {fallback}", answer.status.as_u16()).trim().to_owned()
    };
    let acme = [("x-tenant", "acme")];
    assert_eq!(told(&acme).await, "200");
    of_main.store(429, Ordering::SeqCst);
    assert_eq!([told(&acme).await, told(&acme).await], ["200 spare"; 2]);
    assert_eq!(world.used("acme", "money").await, 20 + 2 * 200);
    let rows = crate::record::rows(&gateways, "where=status%3D200&model=spare", 2).await;
    assert_eq!([&rows[0]["answered_model"], &rows[0]["upstream"]], ["spare", "two"]);

    for headers in [
        &[("x-tenant", "poor")][..],
        &[("x-tenant", "bound")],
        &[("x-tenant", "acme"), ("idempotency-key", "k")],
    ] {
        assert_eq!(told(headers).await, "503", "{headers:?}");
    }
    of_spare.store(500, Ordering::SeqCst);
    assert_eq!(told(&acme).await, "503", "the first error, and no fallback of the fallback");
    assert_eq!(world.used("acme", "money").await, 20 + 2 * 200);
    of_spare.store(200, Ordering::SeqCst);
    // A timeout falls back too. The caller's own fault does not.
    for (status, wanted) in [(504, "200 spare"), (400, "400")] {
        of_main.store(status, Ordering::SeqCst);
        assert_eq!(told(&acme).await, wanted);
    }
}

#[test]
fn a_fallback_that_cannot_work_is_an_error_of_the_configuration() {
    let upstream = |name: &str, dialect| Upstream {
        name: name.into(),
        models: vec![name.into()],
        dialect,
        ..Upstream::default()
    };
    let upstreams = vec![
        upstream("main", holdfast_gateway::Dialect::OpenAi),
        upstream("other", holdfast_gateway::Dialect::Anthropic),
    ];
    for (from, to, wanted) in [
        ("main", "gone", "no upstream serves"),
        ("gone", "main", "no upstream serves"),
        ("main", "main", "itself"),
        ("main", "other", "another API"),
    ] {
        let fallbacks = [(from.into(), vec![to.into()])].into();
        let problems =
            GatewayConfig { upstreams: upstreams.clone(), fallbacks, ..GatewayConfig::default() }.validate();
        assert!(problems.len() == 1 && problems[0].to_string().contains(wanted), "{problems:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_burst_of_requests_that_begin_alike_is_spread() {
    let world = World::new(PLAN).await;
    let all_have_arrived = Arc::new(tokio::sync::Barrier::new(60));
    let mut upstreams = Vec::new();
    for name in ["a", "b", "c"] {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let barrier = Arc::clone(&all_have_arrived);
        let router: axum::Router = axum::Router::new().fallback(async move |body: String| {
            if body.contains("burst") {
                barrier.wait().await;
            }
            axum::Json(json!({"id": name, "choices": [{"finish_reason": "stop"}]}))
        });
        tokio::spawn(async move { axum::serve(listener, router).await });
        upstreams.push(Upstream { name: name.into(), url, weight: 1, ..Upstream::default() });
    }
    let gateway = world.gateway("a", with(&Vec::from_iter(&upstreams))).await;
    let ask = |question: &str| {
        let messages =
            json!([{"role": "user", "content": "An example"}, {"role": "user", "content": question}]);
        server_of(&gateway, &[("x-tenant", "acme")], messages)
    };
    let home = ask("before").await;
    let burst = futures_util::future::join_all((0..60).map(|_| ask("burst"))).await;
    let at_home = burst.iter().filter(|server| **server == home).count();
    assert!((20..=45).contains(&at_home), "{at_home}");
    crate::cluster::eventually("the conversation is back", async || {
        (ask("after").await == home).then_some(())
    })
    .await;
}
