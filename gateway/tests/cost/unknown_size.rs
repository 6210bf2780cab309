//! Requests without a maximum, and with linked prompts, at two gateways with default settings.

use futures_util::future::join_all;
use holdfast_gateway::Dialect;
use holdfast_proto::ledger::rules::BUDGET_HOLDS;
use serde_json::{Value, json};

use crate::api::reservations::{new_id, post, reserve, with};
use crate::capacity::lines::until_waiting;
use crate::client::{Answer, chat, read};
use crate::cluster::{Cluster, eventually};
use crate::world::{BalancedGateways, RunningGateway, World, plan, stop_abandoned};

const EUR: u64 = 1_000_000;
const ACME: (&str, &str) = ("x-tenant", "acme");
const NO_WAIT: (&str, &str) = ("x-holdfast-wait-ms", "0");
const ADDED: Option<u64> = Some(32_768);
const CHAT: &str = "/v1/chat/completions";
const RESPONSES: &str = "/v1/responses";

fn write_plan(route: &str, budget: u64, more_limits: &str) -> String {
    let limits = format!(
        "  money: {{ scope: tenant, unit: micros, period: {{ limit: {budget} EUR, every: lifetime }} }}
{more_limits}prices:
  models:
    large: {{ input: 5 EUR, output: 30 EUR, input_max: 200000 }}
    brief: {{ input: 5 EUR, output: 30 EUR, output_max: 16000 }}
    small: {{ input: 0.1 EUR, output: 1 EUR }}
"
    );
    plan(route, &limits)
}

async fn start(budget: u64) -> (World, BalancedGateways) {
    let world = World::new(&write_plan("", budget, "")).await;
    let gateways = world
        .gateways(|config| {
            config.upstream.dialect = Dialect::Both;
            // Any variable that is set can stand for the provider's key, which all gateways share.
            config.upstream.api_key_env = "PATH".into();
        })
        .await;
    (world, gateways)
}

/// A chat whose stream runs until it is dropped.
async fn begin_endless(gateway: &RunningGateway, model: &str) -> hyper::Response<hyper::body::Incoming> {
    let body = chat(json!({"model": model, "stream": true, "metadata": {"stand_in_stall_after": 3}}));
    gateway.begin("acme", &[NO_WAIT], &body).await
}

async fn send_at_once(gateways: &BalancedGateways, path: &str, body: &Value, count: usize) -> Vec<Answer> {
    join_all((0..count).map(|_| gateways.post(path, &[ACME], body))).await
}

fn list_maxima(world: &World) -> Vec<Option<u64>> {
    world.seen.requests().iter().map(|request| request.max_tokens).collect()
}

async fn held(world: &World) -> u64 {
    world.line("acme", None, "money").await.held
}

fn long_chat() -> Value {
    let orders =
        json!({"stand_in_stop_after": 32_000, "stand_in_reasoning_tokens": 31_990, "stand_in_delay_ms": 200});
    chat(json!({"metadata": orders}))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_burst_of_long_answers_exceeds_its_budget_by_at_most_one() {
    let (world, gateways) = start(5).await;
    let answers = send_at_once(&gateways, CHAT, &long_chat(), 30).await;
    assert!(answers.iter().all(|answer| [200, 429].contains(&answer.status.as_u16())));
    let used = world.used("acme", "money").await;
    assert!((4_800_000..=5_961_000).contains(&used), "{used}");
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn larger_holds_begin_with_their_rules_version() {
    let cluster = Cluster::found(1, |config| config.rules_version = BUDGET_HOLDS - 1);
    let mut world = World::with(cluster, &write_plan("", 5, "")).await;
    let gateway = world.gateway("a", stop_abandoned).await;
    let running = begin_endless(&gateway, "large").await;
    assert!(held(&world).await < 124_000);
    drop(running);
    world.used("acme", "money").await;
    world.upgrade().await;
    eventually("half of the budget is held", async || {
        world.used("acme", "money").await;
        let _running = begin_endless(&gateway, "large").await;
        (held(&world).await > 2 * EUR).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_burst_of_linked_prompts_exceeds_its_budget_by_at_most_one() {
    let orders = json!({"stand_in_prompt_tokens": 150_000, "stand_in_delay_ms": 200});
    let by_url = json!([{"role": "user", "content": [{"type": "input_file", "file_url": "https://files.internal/a.pdf"}]}]);
    let document =
        json!({"type": "document", "source": {"type": "url", "url": "https://files.internal/a.pdf"}});
    let picture = json!({"type": "image_url", "image_url": {"url": "https://files.internal/a.PDF?signed=1"}});
    for (path, mut body) in [
        (
            "/v1/chat/completions",
            json!({"messages": [{"role": "user", "content": [picture]}], "max_tokens": 100}),
        ),
        (RESPONSES, json!({"input": by_url, "max_output_tokens": 100})),
        ("/v1/messages", json!({"messages": [{"role": "user", "content": [document]}], "max_tokens": 100})),
    ] {
        let (world, gateways) = start(5).await;
        body["model"] = "large".into();
        body["metadata"] = orders.clone();
        send_at_once(&gateways, path, &body, 30).await;
        let used = world.used("acme", "money").await;
        assert!((4_500_000..=5_753_000).contains(&used), "{path}: {used}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stored_response_counts_with_its_real_size_at_both_gateways() {
    let (world, gateways) = start(5).await;
    for (prompt_tokens, held_each) in [(100, 1_000..2_000), (150_000, 750_000..752_000)] {
        let mut body = json!({"model": "large", "input": "Hi", "max_output_tokens": 16});
        body["metadata"] = json!({"stand_in_prompt_tokens": prompt_tokens});
        body["previous_response_id"] =
            gateways.post(RESPONSES, &[ACME], &body).await.document()["id"].clone();
        body["stream"] = true.into();
        body["metadata"] = json!({"stand_in_stall_after": 6});
        for _ in 0..2 {
            let before = held(&world).await;
            let running = gateways.send("POST", RESPONSES, &[ACME, NO_WAIT], body.to_string()).await;
            assert_eq!(running.status(), 200);
            let own = held(&world).await - before;
            assert!(held_each.contains(&own), "{own}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn pictures_and_dry_runs_hold_their_estimate() {
    let with_picture = |path: &str| {
        let picture =
            json!({"type": "image_url", "image_url": {"url": format!("https://files.internal/{path}")}});
        json!({"messages": [{"role": "user", "content": [picture]}], "max_tokens": 100})
    };
    for (route, path, mut body) in [
        ("", CHAT, with_picture("a.png")),
        ("", CHAT, with_picture("photo-7?width=400")),
        ("    rollout: shadow\n", CHAT, chat(json!({}))),
    ] {
        let world = World::new(&write_plan(route, 1, "")).await;
        let gateway = world.gateway("a", |_| {}).await;
        body["model"] = "large".into();
        body["stream"] = true.into();
        body["metadata"] = json!({"stand_in_stall_after": 3});
        for _ in 0..8 {
            assert_eq!(
                gateway.send("POST", path, &[ACME, NO_WAIT], body.to_string()).await.status(),
                200,
                "{body}"
            );
        }
        assert_eq!(list_maxima(&world), [body["max_tokens"].as_u64(); 8]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_text_completion_gets_a_maximum_only_if_it_has_turned_the_short_default_off() {
    for (maximum, added) in [(None, None), (Some(Value::Null), ADDED), (Some(json!(-1)), ADDED)] {
        let (world, gateways) = start(5).await;
        let orders = json!({"stand_in_stall_after": 3});
        let mut body = json!({"model": "large", "prompt": "Hi", "stream": true, "metadata": orders});
        if let Some(maximum) = maximum {
            body["max_tokens"] = maximum;
        }
        let mut running = Vec::new();
        for _ in 0..6 {
            running.push(gateways.send("POST", "/v1/completions", &[ACME, NO_WAIT], body.to_string()).await);
        }
        assert_eq!(running[5].status(), 429);
        assert_eq!(list_maxima(&world)[..3], [None, added, added]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn running_chats_do_not_keep_a_linked_prompt_waiting() {
    let world = World::new(&write_plan("", 1, "")).await;
    let gateway = world.gateway("a", |_| {}).await;
    let short = chat(
        json!({"model": "large", "max_tokens": 500, "stream": true, "metadata": {"stand_in_stall_after": 3}}),
    );
    let _chat = gateway.begin("acme", &[], &short).await;

    let content = json!([{"type": "file", "file": {"file_data": "https://files.internal/a.pdf"}}]);
    let mut linked = short.clone();
    linked["messages"] = json!([{"role": "user", "content": content}]);
    let first = gateway.begin("acme", &[NO_WAIT], &linked).await;
    assert_eq!(first.status(), 200);
    assert_eq!(gateway.begin("acme", &[NO_WAIT], &linked).await.status(), 429);
    assert_eq!(gateway.begin("acme", &[NO_WAIT], &short).await.status(), 200);
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_maximum_is_named_in_its_refusal() {
    let world = World::new(&write_plan("    reservation_max: { tokens: 1000 }\n", 5, "")).await;
    let gateway = world.gateway("a", |_| {}).await;
    for (maximum, wanted) in [(json!(30_000), "send max_tokens of at most 9"), (json!("30000"), "max_tokens")]
    {
        let body = chat(json!({"model": "large", "max_tokens": maximum}));
        let refused = read(gateway.begin("acme", &[], &body).await).await;
        assert!(refused.status == 400 && refused.text.contains(wanted), "{}", refused.text);
        assert!(!refused.text.contains("column"), "{}", refused.text);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_chat_with_a_maximum_of_0_reaches_no_provider() {
    let (world, gateways) = start(5).await;
    for field in ["max_tokens", "max_completion_tokens"] {
        let refused = gateways.chat("acme", json!({ field: 0 })).await;
        assert!(
            refused.status == 400 && refused.text.contains(&format!("{field} is 0; it must be at least 1")),
            "{}",
            refused.text
        );
    }
    assert_eq!(list_maxima(&world), []);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_crowded_budget_adds_a_maximum() {
    // Alone, also on a budget that is far below the worst case. The second of two gets what the other half pays for.
    let (world, gateways) = start(1).await;
    let _first = begin_endless(&gateways, "large").await;
    let second = begin_endless(&gateways, "large").await;
    let [None, Some(maximum @ 16_600..16_667)] = list_maxima(&world)[..] else {
        panic!("{:?}", list_maxima(&world))
    };
    assert_eq!(second.headers()["x-quota-granted-tokens"], maximum.to_string());
    // Its own worst case does not show as used.
    let third = read(begin_endless(&gateways, "large").await).await;
    assert_eq!(third.status, 429);
    assert!(third.text.contains("needs room for a long answer; send max_tokens"), "{}", third.text);

    // Two worst cases of 3.84 EUR fit into half of 20. A model that writes no more than the maximum needs none.
    let (world, gateways) = start(20).await;
    for model in ["large", "large", "large", "brief"] {
        assert_eq!(begin_endless(&gateways, model).await.status(), 200);
    }
    assert_eq!(list_maxima(&world), [None, None, ADDED, None]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_shows_what_is_spent_and_its_estimate_but_not_its_worst_case() {
    let world = World::new(&write_plan("", 5, "")).await;
    let gateway = world.gateway("a", |_| {}).await;
    gateway.chat("acme", json!({"max_tokens": 1, "metadata": {"stand_in_prompt_tokens": 200_000}})).await;
    let running = begin_endless(&gateway, "large").await;
    assert_eq!(running.headers()["x-quota-used"].to_str().unwrap().parse::<u64>().unwrap() / 1_000, 1_122);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_burst_of_short_chats_waits_and_is_served() {
    let (world, gateways) = start(5).await;
    let body = chat(json!({"metadata": {"stand_in_stop_after": 20, "stand_in_delay_ms": 100}}));
    assert!(send_at_once(&gateways, CHAT, &body, 30).await.iter().all(|answer| answer.status == 200));
    assert!(world.seen.most_at_once() <= 5);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_chat_that_has_waited_leaves_room_for_others_although_it_is_alone() {
    let world = World::new(&write_plan("", 5, "")).await;
    let gateway = world.gateway("a", |_| {}).await;
    let id = new_id(&world);
    let all = json!({"route": "chat", "amounts": {"micros": 5 * EUR}});
    with(200, &reserve(&gateway, "acme", id, all).await);
    let release_after_refusal = async {
        until_waiting(&world, "money", 1).await;
        with(200, &post(&gateway, "acme", id, "release", json!({})).await);
    };
    tokio::join!(
        gateway.chat("acme", json!({"metadata": {"stand_in_stop_after": 5}})),
        release_after_refusal
    );
    assert_eq!(list_maxima(&world), [ADDED]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_budget_with_a_wait_max_of_0_refuses_at_once() {
    let world = World::new(&write_plan("", 1, "").replace("lifetime } }", "lifetime }, wait_max: 0 }")).await;
    let gateway = world.gateway("a", |_| {}).await;
    let _running = [begin_endless(&gateway, "large").await, begin_endless(&gateway, "large").await];
    let refusal = tokio::time::timeout(std::time::Duration::from_secs(20), gateway.chat("acme", json!({})));
    assert_eq!(refusal.await.unwrap().status, 429);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_small_context_gets_the_request_again_without_the_added_maximum() {
    let (world, gateways) = start(5).await;
    let _running = begin_endless(&gateways, "large").await;
    let orders = json!({"stand_in_context_tokens": 8_192});
    for (path, body) in [
        (CHAT, chat(json!({"metadata": orders}))),
        (RESPONSES, json!({"model": "large", "input": "Hi", "stream": true, "metadata": orders})),
    ] {
        let answer = gateways.post(path, &[ACME], &body).await;
        assert_eq!(answer.status, 200, "{}", answer.text);
        assert!(!answer.headers.contains_key("x-quota-granted-tokens"));
        assert!(list_maxima(&world).ends_with(&[ADDED, None]));
    }
    // The caller's own maximum stays, and the upstream keeps getting the usual name of an added one.
    assert_eq!(gateways.chat("acme", json!({"max_tokens": 9_000, "metadata": orders})).await.status, 400);
    for _ in 0..2 {
        gateways.chat("acme", json!({"metadata": {"stand_in_stop_after": 5}})).await;
        assert!(world.seen.requests().pop().unwrap().fields.contains(&"max_completion_tokens".to_owned()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_usage_pays_the_estimate_also_with_an_added_maximum() {
    let (world, gateways) = start(5).await;
    let _running = begin_endless(&gateways, "large").await;
    let answer = gateways.chat("acme", json!({"metadata": {"stand_in_cut_after": 0}})).await;
    assert_eq!(answer.status, 502);
    assert_eq!(list_maxima(&world), [None, ADDED]);
    assert_eq!(world.line("acme", None, "money").await.used / 1_000, 122);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_degraded_request_holds_the_worst_case_of_its_cheaper_model() {
    let route = "    degrade: { light: { model: { large: small } } }\n";
    let world = World::new(&write_plan(route, 10, "")).await;
    let gateway = world.gateway("a", |_| {}).await;
    gateway.chat("acme", json!({"max_tokens": 1, "metadata": {"stand_in_prompt_tokens": 1_620_000}})).await;
    let _running = begin_endless(&gateway, "large").await;
    assert_eq!(world.seen.requests().pop().unwrap().model, "small");
    assert_eq!(held(&world).await / 1_000, 128);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fallback_holds_its_own_worst_case() {
    let world = World::new(&write_plan("", 50, "")).await;
    let failing = holdfast_stand_in::StandIn::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", failing.address());
    tokio::spawn(failing.with_orders(&json!({"stand_in_status": 504})).unwrap().run(std::future::pending()));
    let gateway = world.gateway("a", |config| {
        let working = std::mem::take(&mut config.upstream);
        config.upstreams = vec![
            holdfast_gateway::Upstream {
                name: "a".into(),
                models: vec!["large".into()],
                url,
                ..working.clone()
            },
            holdfast_gateway::Upstream { name: "b".into(), models: vec!["brief".into()], ..working },
        ];
        config.fallbacks.insert("large".into(), vec!["brief".into()]);
    });
    let gateway = gateway.await;
    assert_eq!(begin_endless(&gateway, "large").await.status(), 200);
    // The lost attempt keeps only its estimate.
    assert_eq!(held(&world).await / 10_000, (123_000 + 480_000) / 10_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quota_counts_an_added_maximum_and_a_rate_does_not() {
    let bucket =
        "unit: tokens, bucket: { amount: 1, per: 1m, burst: 100000 }, counts: { output: max_tokens }";
    let limits = format!(
        "  quota: {{ scope: global, match: {{ upstream: '*' }}, {bucket} }}\n  rate: {{ scope: tenant, {bucket} }}\n"
    );
    let world = World::new(&write_plan("", 5, &limits)).await;
    let gateway = world.gateway("a", |config| config.upstream.name = "azure".into()).await;
    let _running = begin_endless(&gateway, "large").await;
    let short = json!({"metadata": {"stand_in_stop_after": 5}});
    for status in [200, 200, 503] {
        assert_eq!(gateway.chat("acme", short.clone()).await.status, status);
    }
    assert!(world.line("acme", None, "rate").await.remaining > Some(90_000));
}
