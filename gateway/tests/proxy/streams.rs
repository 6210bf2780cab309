//! Streamed answers.

use std::time::Duration;

use holdfast_client::Done;
use http_body_util::BodyExt;
use serde_json::{Value, json};

use crate::client::{Answer, chat};
use crate::cluster::eventually;
use crate::world::{World, plan, stop_abandoned};

const TOKENS: &str = "  tokens: { scope: tenant, unit: tokens, period: { limit: 100_000, every: day } }\n";

#[tokio::test(flavor = "multi_thread")]
async fn usage_is_settled_and_shown_only_to_those_who_asked() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let plain = gateway.chat("acme", json!({"stream": true})).await;
    assert!(plain.is_whole);
    assert!(plain.events(true).iter().all(|event| event["usage"].is_null()), "{}", plain.text);
    let used = world.line("acme", None, "tokens").await;
    assert!(used.used > 0 && used.held == 0, "it is settled when the stream ends: {used:?}");

    let asked =
        gateway.chat("beta", json!({"stream": true, "stream_options": {"include_usage": true}})).await;
    let last = asked.events(true).pop().unwrap();
    assert_eq!(last["usage"]["total_tokens"], world.line("beta", None, "tokens").await.used);
}

/// 1000 held, the stream breaks.
#[tokio::test(flavor = "multi_thread")]
async fn a_broken_stream_is_settled_with_what_was_seen() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let broken = gateway
        .chat("acme", json!({"stream": true, "max_tokens": 1000, "metadata": {"stand_in_cut_after": 5}}))
        .await;
    assert!(broken.broke_off(), "the caller can see that the stream broke off");
    let used = world.used("acme", "tokens").await;
    assert!((1..200).contains(&used), "{used}");
    world.audit().await;
}

/// Whether the request of an answer was settled by an estimate.
async fn is_estimated(world: &World, answer: &Answer) -> bool {
    let id = answer.headers["x-holdfast-reservation"].to_str().unwrap().parse().unwrap();
    let Done::Receipt(receipt) = world.ledger.get(id).await.unwrap().done else { panic!("it was admitted") };
    receipt.extras.as_ref().is_some_and(|extras| extras.estimate.is_some())
}

#[tokio::test(flavor = "multi_thread")]
async fn reasoning_that_is_counted_apart_is_paid() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    for stream in [false, true] {
        let tenant = format!("t-{stream}");
        let metadata = json!({"stand_in_usage": "apart", "stand_in_prompt_tokens": 12, "stand_in_tokens": 387,
            "stand_in_reasoning_tokens": 386});
        let answer = gateway.chat(&tenant, json!({"stream": stream, "metadata": metadata})).await;
        assert_eq!(answer.status, 200);
        assert_eq!(world.used(&tenant, "tokens").await, 399);
        assert!(!is_estimated(&world, &answer).await);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn reasoning_counts_in_a_stream_that_is_cut() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    for field in ["reasoning", "reasoning_content", "thinking"] {
        let tenant = field.replace('_', "-");
        let metadata = json!({"stand_in_tokens": 300, "stand_in_reasoning_tokens": 300, "stand_in_cut_after": 101,
            "stand_in_reasoning_field": field});
        let more = json!({"stream": true, "max_tokens": 1000, "metadata": metadata});
        assert!(gateway.chat(&tenant, more).await.broke_off());
        let used = world.used(&tenant, "tokens").await;
        assert!((100..200).contains(&used), "{field}: {used}");
    }
}

/// The request names no bound, so 4096 tokens are held for an answer of 20.
#[tokio::test(flavor = "multi_thread")]
async fn without_usage_what_was_seen_counts() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let ask = async |tenant: &str, stream: bool, metadata: Value| {
        let answer = gateway.chat(tenant, json!({"stream": stream, "metadata": metadata})).await;
        assert!(answer.status == 200 && answer.is_whole, "{}", answer.text);
        let used = world.used(tenant, "tokens").await;
        assert!(is_estimated(&world, &answer).await);
        used
    };
    let whole = ask("whole", false, json!({"stand_in_usage": "none"})).await;
    let stream = ask("stream", true, json!({"stand_in_usage": "none"})).await;
    let failed = ask("failed", true, json!({"stand_in_error_after": 5})).await;
    assert!((20..60).contains(&whole) && whole == stream, "{whole} {stream}");
    assert!((10..stream).contains(&failed), "{failed}");
    // Only the prompt is reported.
    for stream in [false, true] {
        let metadata = json!({"stand_in_usage": "no_completion", "stand_in_prompt_tokens": 500});
        let used = ask(&format!("prompt-{stream}"), stream, metadata).await;
        assert!((515..560).contains(&used), "{used}");
    }
    world.audit().await;
}

/// The provider reports no usage. What it has written counts, and no more than the request allows.
#[tokio::test(flavor = "multi_thread")]
async fn without_usage_the_answer_counts() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    for stream in [false, true] {
        let tenant = format!("t-{stream}");
        let more = json!({"stream": stream, "max_tokens": 5000, "metadata": {"stand_in_usage": "none"}});
        assert_eq!(gateway.chat(&tenant, more).await.status, 200);
        let used = world.used(&tenant, "tokens").await;
        assert!((5000..5100).contains(&used), "{used}");
    }
    // A usage without its total is added up.
    let more = json!({"metadata": {"stand_in_usage": "no_total", "stand_in_prompt_tokens": 7000, "stand_in_tokens": 3000}});
    assert_eq!(gateway.chat("c", more).await.status, 200);
    assert_eq!(world.used("c", "tokens").await, 10_000);
}

/// The caller hangs up.
#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_stream_pays_for_what_ran() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", stop_abandoned).await;
    let long = json!({"stream": true, "max_tokens": 4000, "metadata": {"stand_in_tokens_per_s": 200, "stand_in_tokens": 4000}});
    let mut answer = gateway.begin("acme", &[], &chat(long)).await.into_body();
    for _ in 0..10 {
        answer.frame().await.unwrap().unwrap();
    }
    drop(answer);
    let used = world.used("acme", "tokens").await;
    assert!((5..1000).contains(&used), "{used}");
    // The gateway has closed its connection to the provider too.
    eventually("the upstream's stream has ended", async || world.seen.requests()[0].ended).await;
    world.audit().await;
}

/// A stream that lasts longer than its usage deadline is renewed.
#[tokio::test(flavor = "multi_thread")]
async fn a_long_stream_is_renewed() {
    let world = World::new(&plan("    usage_deadline: 1s\n", TOKENS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let long = json!({"stream": true, "max_tokens": 40, "metadata": {"stand_in_tokens_per_s": 10, "stand_in_tokens": 30}});
    let answer = gateway.chat("acme", long).await;
    assert!(answer.is_whole);
    let receipt =
        world.ledger.get(answer.headers["x-holdfast-reservation"].to_str().unwrap().parse().unwrap()).await;
    let holdfast_client::Done::Receipt(receipt) = receipt.unwrap().done else { panic!("it was admitted") };
    assert_eq!(receipt.state, holdfast_client::State::Settled);
    let only_its_mark = holdfast_proto::ledger::answer::Extras { by_gateway: true, ..Default::default() };
    assert_eq!(
        receipt.extras.as_deref(),
        Some(&only_its_mark),
        "the usage was never unknown, and is not an estimate"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_that_stalls_is_cut_and_settled() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", |config| config.upstream.pause_ms = 1_000).await;
    let stalls = json!({"stream": true, "metadata": {"stand_in_stall_after": 3}});
    let answer = tokio::time::timeout(Duration::from_secs(20), gateway.chat("acme", stalls)).await.unwrap();
    assert!(answer.broke_off());
    assert!(world.used("acme", "tokens").await > 0);
}
