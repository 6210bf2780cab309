//! Several upstreams: which one a request goes to, what happens if it fails, and what the caller pays.

use std::collections::BTreeMap;

use holdfast_gateway::llm::Form;
use holdfast_gateway::{Dialect, GatewayConfig, Method, PathRule, Upstream};
use holdfast_ports::HeldPort;
use holdfast_stand_in::{Seen, StandIn};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use crate::client::chat;
use crate::cluster::eventually;
use crate::world::{RunningGateway, World, plan};

const LIMITS: &str = "  tokens: { scope: tenant, unit: tokens, period: { limit: 100_000, every: day } }\n\
                      \x20 requests: { scope: tenant, unit: requests, period: { limit: 1000, every: day } }\n";

/// A provider behind the gateway.
struct Provider {
    url: String,
    seen: Seen,
}

/// Starts a provider that answers every request by these orders.
async fn provider(orders: Value) -> Provider {
    let stand_in = StandIn::bind("127.0.0.1:0").await.unwrap().with_orders(&orders).unwrap();
    let provider = Provider { url: format!("http://{}", stand_in.address()), seen: stand_in.seen() };
    tokio::spawn(stand_in.run(std::future::pending()));
    provider
}

impl Provider {
    fn named(&self, name: &str, models: &[&str]) -> Upstream {
        upstream(name, &self.url, models)
    }
}

fn upstream(name: &str, url: &str, models: &[&str]) -> Upstream {
    let models = models.iter().map(|model| (*model).to_owned()).collect();
    Upstream { name: name.to_owned(), url: url.to_owned(), models, ..Upstream::default() }
}

/// A gateway in front of these upstreams.
async fn gateway(world: &World, name: &str, upstreams: Vec<Upstream>) -> RunningGateway {
    let adjust = |config: &mut GatewayConfig| {
        (config.upstream, config.upstreams) = (Upstream::default(), upstreams);
        config.paths.push(PathRule {
            path: "/v1/responses/*".into(),
            route: "responses".into(),
            form: Form::Plain,
            methods: vec![Method::Get, Method::Post],
            min_tokens: 0,
        });
    };
    world.gateway(name, adjust).await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_model_and_the_api_choose_the_upstream() {
    let world = World::new(&plan("", LIMITS)).await;
    let (openai, claude, local) =
        (provider(json!({})).await, provider(json!({})).await, provider(json!({})).await);
    // Any variable that is set can stand for a provider's key.
    let (own, shared) = (std::env::var("HOME").unwrap(), std::env::var("PATH").unwrap());
    let mut first = openai.named("openai", &["gpt-*"]);
    first.api_key_env = "PATH".into();
    first.tenant_keys = BTreeMap::from([("acme".to_owned(), "HOME".to_owned())]);
    let mut second = claude.named("claude", &["claude-*"]);
    (second.dialect, second.api_key_env) = (Dialect::Anthropic, "PATH".into());
    let mut third = local.named("local", &["small", "llama-*"]);
    (third.dialect, third.slots, third.turn_ms) = (Dialect::Both, 1, 100);
    third.finish_abandoned_streams = Some(false);
    let spare = openai.named("spare", &["llama-*"]);
    let gateway = gateway(&world, "a", vec![first, second, third, spare]).await;

    // Each tenant has its key, and Anthropic's API another header.
    for (tenant, key) in [("acme", &own), ("beta", &shared)] {
        assert_eq!(gateway.chat(tenant, json!({"model": "gpt-4o"})).await.status, 200);
        let sent = openai.seen.requests().pop().unwrap();
        assert_eq!(
            (sent.model.as_str(), &sent.headers["authorization"]),
            ("gpt-4o", &format!("Bearer {key}"))
        );
    }
    let beta = [("x-tenant", "beta")];
    let message = |model: &str| chat(json!({"model": model, "max_tokens": 9}));
    let answer = gateway.post("/v1/messages", &beta, &message("claude-opus")).await;
    assert_eq!(
        (answer.status.as_u16(), &answer.document()["type"]),
        (200, &json!("message")),
        "{}",
        answer.text
    );
    let sent = claude.seen.requests().pop().unwrap();
    assert_eq!((&sent.headers["x-api-key"], sent.headers.get("authorization")), (&shared, None));
    assert!(sent.headers.contains_key("anthropic-version"));
    assert_eq!(gateway.post("/v1/messages", &beta, &message("llama-3")).await.status, 200);
    assert_eq!(local.seen.count(), 1);

    let charged = world.used("beta", "requests").await;
    let unknown = gateway.chat("beta", json!({"model": "mistral-small"})).await;
    let error = unknown.document()["error"].clone();
    assert_eq!((unknown.status.as_u16(), &error["code"]), (404, &json!("model_not_found")));
    let text = error["message"].as_str().unwrap();
    assert!(text.contains("mistral-small") && text.contains("gpt-*, small, llama-*"), "{text}");
    assert!(!text.contains("127.0.0.1"), "{text}");
    let unknown = gateway.post("/v1/messages", &beta, &message("mistral-small")).await;
    assert_eq!((unknown.status.as_u16(), &unknown.document()["type"]), (404, &json!("error")));
    assert_eq!(world.used("beta", "requests").await, charged);

    // One list of the models that each upstream has and takes.
    let list = gateway.get("/v1/models", &beta).await.document();
    let ids: Vec<&Value> = list["data"].as_array().unwrap().iter().map(|model| &model["id"]).collect();
    assert_eq!(ids, ["small"], "{list}");

    // A busy upstream holds up nobody who can go elsewhere.
    let slow = json!({"model": "llama-3", "stream": true, "metadata": {"stand_in_stall_after": 2}});
    let running = gateway.begin("acme", &[], &chat(slow)).await;
    let before = openai.seen.count();
    assert_eq!(gateway.chat("beta", json!({"model": "llama-3"})).await.status, 200);
    assert_eq!((local.seen.count(), openai.seen.count()), (2, before + 1));
    assert_eq!(gateway.chat("beta", json!({"model": "small"})).await.status, 503, "it has no other upstream");
    drop(running);
    world.used("acme", "tokens").await;
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_upstream_answers_and_the_caller_pays_once() {
    let world = World::new(&plan("", LIMITS)).await;
    let silent = HeldPort::refusing().unwrap();
    let unreachable = format!("http://{}", silent.address());
    // Takes connections and never says anything, so the TLS handshake does not end.
    let mute = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut handshake =
        upstream("handshake", &format!("https://{}", mute.local_addr().unwrap()), &["m-handshake"]);
    handshake.connect_ms = 200;
    let mut upstreams = vec![upstream("unreachable", &unreachable, &["m-unreachable"]), handshake];
    let mut failing = BTreeMap::new();
    for (name, orders) in [
        ("lost", json!({"stand_in_cut_after": 0})),
        ("late", json!({"stand_in_stall_after": 0})),
        ("overloaded", json!({"stand_in_status": 429})),
        ("error", json!({"stand_in_status": 529})),
        ("refused", json!({"stand_in_status": 401})),
        ("forbidden", json!({"stand_in_status": 403})),
        ("gone", json!({"stand_in_status": 504})),
        ("broken", json!({"stand_in_cut_after": 1})),
    ] {
        let provider = provider(orders).await;
        let mut upstream = provider.named(name, &[format!("m-{name}").as_str()]);
        if name == "late" {
            upstream.first_byte_ms = 200;
        }
        upstreams.push(upstream);
        failing.insert(name, provider);
    }
    let good = provider(json!({})).await;
    upstreams.push(good.named("good", &["m-*"]));
    let names: Vec<String> = upstreams.iter().map(|upstream| upstream.name.clone()).collect();
    let gateway = gateway(&world, "a", upstreams).await;

    for name in names.iter().filter(|name| *name != "good") {
        let answer = gateway.chat(name, json!({"model": format!("m-{name}"), "max_tokens": 500})).await;
        assert_eq!(answer.status, 200, "{name}: {}", answer.text);
        let total = answer.document()["usage"]["total_tokens"].as_u64().unwrap();
        assert_eq!(world.used(name, "tokens").await, total, "{name}");
        assert_eq!(world.used(name, "requests").await, 1, "{name}");
    }
    assert_eq!(good.seen.count(), 10);
    let metrics = gateway.get("/metrics", &[]).await.text;
    for (name, outcome) in [
        ("unreachable", "unreachable"),
        ("handshake", "unreachable"),
        ("late", "late"),
        ("overloaded", "overloaded"),
        ("gone", "lost"),
    ] {
        let line = format!("upstream_attempts_total{{upstream=\"{name}\",outcome=\"{outcome}\"}} 1");
        assert!(metrics.contains(&line), "{line} is not in {metrics}");
    }

    // A stream can go on as long as the caller has nothing of it.
    let stream = json!({"model": "m-error", "stream": true, "max_tokens": 5});
    assert!(gateway.chat("streams", stream).await.events(true).len() >= 5);
    // After several failures in a row, the upstream is not asked any more.
    for name in ["error", "refused", "broken"] {
        let bad = &failing[name];
        eventually("the upstream is passed over", async || {
            let before = bad.seen.count();
            assert_eq!(gateway.chat("acme", json!({"model": format!("m-{name}")})).await.status, 200);
            (bad.seen.count() == before).then_some(())
        })
        .await;
    }
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn who_hangs_up_between_two_upstreams_pays_nothing() {
    let world = World::new(&plan("", LIMITS)).await;
    let failing = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let good = provider(json!({})).await;
    let first = upstream("failing", &format!("http://{}", failing.local_addr().unwrap()), &[]);
    let gateway = gateway(&world, "a", vec![first, good.named("good", &[])]).await;
    // It fails at once, but the text of its error does not come. So the gateway waits for it a moment.
    let fails = async {
        let (mut connection, _) = failing.accept().await.unwrap();
        connection.read_u8().await.unwrap();
        let answer = b"HTTP/1.1 503 Service Unavailable\r\ncontent-length: 9\r\n\r\n";
        connection.write_all(answer).await.unwrap();
        eventually("the gateway has the head of the answer", async || {
            let metrics = gateway.get("/metrics", &[]).await.text;
            metrics.contains("first_byte_seconds_count 1\n").then_some(())
        })
        .await;
        connection
    };
    let body = chat(json!({"max_tokens": 500}));
    let connection = tokio::select! {
        _ = gateway.begin("acme", &[], &body) => panic!("there is no answer yet"),
        connection = fails => connection,
    };
    assert_eq!((world.used("acme", "tokens").await, world.used("acme", "requests").await), (0, 0));
    assert_eq!(good.seen.count(), 0, "nobody waits for its answer");
    drop(connection);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenants_own_key_fails_for_this_tenant_only() {
    let world = World::new(&plan("", LIMITS)).await;
    let (one, two) = (provider(json!({"stand_in_status": 401})).await, provider(json!({})).await);
    let mut first = one.named("one", &[]);
    // Any variable that is set can stand for a provider's key.
    first.tenant_keys = BTreeMap::from([("acme".to_owned(), "HOME".to_owned())]);
    let gateway = gateway(&world, "a", vec![first, two.named("two", &[])]).await;
    for tenant in ["acme", "acme", "acme", "acme", "acme", "acme", "beta"] {
        assert_eq!(gateway.chat(tenant, json!({})).await.status, 200);
    }
    // After so many failures of the gateway's own key, requests would pass over the first upstream.
    assert_eq!((one.seen.count(), two.seen.count()), (7, 7));
}

#[tokio::test(flavor = "multi_thread")]
async fn if_all_upstreams_fail_what_may_still_run_is_charged_once() {
    let world = World::new(&plan("", LIMITS)).await;
    let lost = provider(json!({"stand_in_status": 504})).await;
    let broken = provider(json!({"stand_in_status": 500})).await;
    let full = provider(json!({"stand_in_status": 429})).await;
    let upstreams = vec![
        lost.named("lost", &["a", "b"]),
        broken.named("broken", &["a", "c"]),
        full.named("full", &["b", "c"]),
        lost.named("lost-too", &["b"]),
    ];
    let gateway = gateway(&world, "a", upstreams).await;
    let ask = async |tenant: &str, more: Value| {
        let mut body = json!({"max_tokens": 500});
        body.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        let answer = gateway.chat(tenant, body).await;
        let retry = answer.headers.get("x-should-retry").map(|value| value.to_str().unwrap().to_owned());
        (answer.status.as_u16(), retry, world.used(tenant, "tokens").await)
    };
    // The last one certainly did nothing, but the first one may still work.
    let (status, retry, used) = ask("acme", json!({"model": "a"})).await;
    assert_eq!((status, retry.as_deref()), (502, Some("false")));
    assert!((500..600).contains(&used), "{used}");
    let (status, _, used) = ask("beta", json!({"model": "b"})).await;
    assert!(status == 502 && (500..600).contains(&used), "two may still run: {status} {used}");
    assert_eq!(ask("gamma", json!({"model": "c"})).await, (503, None, 0));
    // A remote tool may have done anything, so the request does not run again.
    let before = broken.seen.count();
    let (status, _, used) = ask("delta", json!({"model": "a", "tools": [{"type": "mcp"}]})).await;
    assert!(status == 502 && used >= 500, "{status} {used}");
    assert_eq!(broken.seen.count(), before);
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stored_response_is_continued_where_it_is() {
    let world = World::new(&plan("", LIMITS)).await;
    let (one, two) = (provider(json!({"stand_in_status": 503})).await, provider(json!({})).await);
    let upstreams = vec![one.named("one", &["m", "other"]), two.named("two", &["m"])];
    let gateway = gateway(&world, "a", upstreams).await;
    let acme = [("x-tenant", "acme")];
    let ask = async |more: Value| {
        let mut body = json!({"model": "m", "input": "Hello", "max_output_tokens": 16});
        body.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        gateway.post("/v1/responses", &acme, &body).await
    };
    let first = ask(json!({})).await;
    assert_eq!(first.status, 200, "{}", first.text);
    assert_eq!((one.seen.count(), two.seen.count()), (1, 1));
    let id = first.document()["id"].as_str().unwrap().to_owned();
    assert_eq!(ask(json!({"previous_response_id": id})).await.status, 200);
    assert_eq!((one.seen.count(), two.seen.count()), (1, 2), "the other one does not have it");
    // Only the upstream that has encrypted something can read it.
    let item = first.document()["output"][0]["id"].clone();
    let sealed = json!({"type": "reasoning", "id": item, "summary": [], "encrypted_content": "gAAAAA"});
    assert_eq!(ask(json!({"input": [sealed]})).await.status, 200);
    assert_eq!((one.seen.count(), two.seen.count()), (1, 3), "the other one cannot read it");
    let found = gateway.get(&format!("/v1/responses/{id}"), &acme).await;
    assert_eq!((found.status.as_u16(), &found.document()["id"]), (200, &json!(id)));
    let other = ask(json!({"previous_response_id": id, "model": "other"})).await;
    assert_eq!(other.status, 404);
    assert!(other.text.contains("stores what this request continues"), "{}", other.text);
}

#[tokio::test(flavor = "multi_thread")]
async fn what_an_upstream_does_not_take_is_found_out_once() {
    let limits = LIMITS.replace("100_000", "2000");
    let world = World::new(&plan("", &limits)).await;
    let strict = provider(json!({"stand_in_refuses": "stream_options,max_completion_tokens"})).await;
    let gateway = world.gateway("a", |config| config.upstream.url = strict.url.clone()).await;
    let stream = json!({"stream": true, "max_tokens": 5});
    for (tenant, asked) in [("acme", 2), ("beta", 3)] {
        let answer = gateway.chat(tenant, stream.clone()).await;
        assert_eq!(answer.status, 200, "{}", answer.text);
        assert_eq!(strict.seen.count(), asked);
        assert_eq!(world.used(tenant, "requests").await, 1, "nothing has run before");
        assert!(world.used(tenant, "tokens").await > 5);
    }
    // The quota has less than the request needs, so the gateway limits it.
    for (tenant, asked) in [("gamma", 5), ("delta", 6)] {
        let least = [("x-quota-min-tokens", "10")];
        let answer = gateway.begin(tenant, &least, &chat(json!({"metadata": {"stand_in_tokens": 5}}))).await;
        assert_eq!((answer.status().as_u16(), strict.seen.count()), (200, asked));
        let sent = strict.seen.requests().pop().unwrap();
        assert!(
            sent.fields.contains(&"max_tokens".to_owned()) && sent.max_tokens.is_some_and(|most| most < 2000)
        );
    }
    // What the caller writes stays, and so does the refusal.
    let own = json!({"stream": true, "max_tokens": 5, "stream_options": {"include_usage": true}});
    let refused = gateway.chat("acme", own).await;
    assert!(refused.status == 400 && refused.text.contains("stream_options"), "{}", refused.text);
    assert_eq!(strict.seen.count(), 7);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_an_upstream_for_it_anthropics_api_is_answered_with_the_key_to_set() {
    let world = World::new(&plan("", LIMITS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let body = chat(json!({"max_tokens": 9}));
    let answer = gateway.post("/v1/messages", &[("x-tenant", "acme")], &body).await;
    let error = answer.document();
    assert_eq!((answer.status.as_u16(), &error["type"]), (404, &json!("error")));
    assert!(error["error"]["message"].as_str().unwrap().contains("upstream.dialect"), "{error}");
    assert_eq!((world.seen.count(), world.used("acme", "requests").await), (0, 0));
    let gateway = world.gateway("b", |config| config.upstream.dialect = Dialect::Both).await;
    assert_eq!(gateway.post("/v1/messages", &[("x-tenant", "acme")], &body).await.status, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn failures_move_only_the_tenants_and_models_that_have_them() {
    let world = World::new(&plan("", LIMITS)).await;
    let first = provider(json!({"stand_in_status": 500})).await;
    let spare = provider(json!({})).await;
    let gateway = gateway(&world, "a", vec![first.named("first", &[]), spare.named("spare", &[])]).await;
    for (tenant, model, attempts) in [("acme", "large", 5), ("beta", "large", 1), ("acme", "small", 5)] {
        let before = first.seen.count();
        for _ in 0..6 {
            assert_eq!(gateway.chat(tenant, json!({"model": model})).await.status, 200);
        }
        assert_eq!(first.seen.count() - before, attempts, "{tenant} {model}");
    }
}
