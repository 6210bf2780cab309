//! Callers that leave before the usage has come, and streams that stop before it.

use http_body_util::BodyExt;

use super::*;
use crate::cluster::eventually;

/// What a lost stream pays for its first minute, beside its prompt.
const FIRST_MINUTE: u64 = 4_096;

/// Reads a stream until it has this text, and closes it. Returns what the caller pays.
async fn leave_at(trial: &Trial<'_>, path: &str, request: Value, text: &str) -> u64 {
    let begun = trial.gateway.send("POST", path, &[("x-tenant", trial.tenant())], request.to_string()).await;
    let (mut body, mut read) = (begun.into_body(), String::new());
    while !read.contains(text) {
        read.push_str(str::from_utf8(&body.frame().await.unwrap().unwrap().into_data().unwrap()).unwrap());
    }
    drop(body);
    trial.used().await
}

/// Leaves as soon as the provider has the request.
async fn time_out(trial: &Trial<'_>, request: Value) {
    let headers = [("x-tenant", trial.tenant())];
    tokio::select! {
        _ = trial.gateway.post(CHAT, &headers, &request) => {}
        () = eventually("it runs", async || (trial.first.count() == 1).then_some(())) => {}
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_abandoned_stream_pays_its_reported_usage() {
    let world = world().await;
    let long = events(&[ROLE, WAIT, WORD, WAIT, WORD, WAIT, FINISH, USAGE]);
    for text in [ROLE, WORD] {
        let trial = Trial::alone(&world, std::slice::from_ref(&long), |it| it.hold_back_ms = 0).await;
        assert_eq!(leave_at(&trial, CHAT, request(), text).await, USED);
    }
    // The caller leaves while the stream is held back.
    let trial = Trial::alone(&world, &[long], |_| {}).await;
    time_out(&trial, request()).await;
    assert_eq!(trial.used().await, USED);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_caller_that_times_out_pays_the_reported_usage_with_or_without_a_maximum() {
    let world = world().await;
    let answer = r#"{"choices":[{"message":{"content":"Hello"}}],"usage":{"prompt_tokens":10,"completion_tokens":6000}}"#;
    let mut slow = whole(200, answer);
    slow.parts.splice(..0, [THINK, THINK, THINK].map(str::to_owned));
    for maximum in [json!(64_000), Value::Null] {
        let trial = Trial::alone(&world, std::slice::from_ref(&slow), |_| {}).await;
        time_out(&trial, chat(json!({"max_tokens": maximum}))).await;
        assert_eq!(trial.used().await, USED, "{maximum}");
        let metrics = trial.gateway.get("/metrics", &[]).await.text;
        assert!(metrics.contains("requests_total{outcome=\"hung_up\"} 1"), "{metrics}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_with_remote_tools_is_stopped_and_pays_like_a_lost_one() {
    let world = world().await;
    let trial = Trial::alone(&world, &[events(&[CREATED, ITEM_WORD, STALL])], |_| {}).await;
    let mut request = request();
    request["tools"] = json!([{"type": "mcp", "server_label": "shop"}]);
    let paid = leave_at(&trial, RESPONSES, request, ITEM_WORD).await;
    assert!((FIRST_MINUTE..FIRST_MINUTE + 200).contains(&paid), "{paid}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_local_tool_is_not_remote_by_its_name() {
    let world = world().await;
    let trial = Trial::alone(&world, &[events(&[ROLE, WORD, WAIT, WORD, WAIT, FINISH, USAGE])], |_| {}).await;
    let mut request = request();
    request["tools"] = json!([{"type": "function", "function": {"name": "mcp__shop__find"}}]);
    assert_eq!(leave_at(&trial, CHAT, request, WORD).await, USED);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_that_times_out_after_its_beginning_pays_like_a_lost_one() {
    let world = world().await;
    let reasoning = r#"{"type":"response.output_item.added","item":{"type":"reasoning"}}"#;
    for (path, all) in [
        (RESPONSES, [CREATED, reasoning, STALL]),
        (CHAT, [ROLE, WORD, STALL]),
        (MESSAGES, [START, BLOCK_WORD, STALL]),
    ] {
        let trial = Trial::alone(&world, &[events(&all)], |it| it.pause_ms = 500).await;
        trial.ask(path).await;
        let paid = trial.used().await;
        assert!((FIRST_MINUTE..FIRST_MINUTE + 200).contains(&paid), "{path}: {paid}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_that_costs_no_budget_anything_is_stopped() {
    let limits = "  tokens: { scope: tenant, unit: requests, period: { limit: 100, every: lifetime } }\n";
    let world = World::new(&plan("", limits)).await;
    let trial = Trial::alone(&world, &[events(&[ROLE, WORD, STALL])], |_| {}).await;
    assert_eq!(leave_at(&trial, CHAT, request(), WORD).await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_setting_overrides_whether_an_abandoned_stream_is_read() {
    let world = world().await;
    let stops = |it: &mut Upstream| it.finish_abandoned_streams = Some(false);
    let trial = Trial::alone(&world, &[events(&[ROLE, WORD, STALL])], stops).await;
    assert!((1..100).contains(&leave_at(&trial, CHAT, request(), WORD).await));

    let long = events(&[ROLE, WORD, WAIT, WORD, WAIT, FINISH, USAGE]);
    let trial = Trial::alone(&world, &[long], |it| it.finish_abandoned_streams = Some(true)).await;
    let mut with_tools = request();
    with_tools["mcp_servers"] = json!([{"name": "shop"}]);
    assert_eq!(leave_at(&trial, CHAT, with_tools, WORD).await, USED);
}

#[tokio::test(flavor = "multi_thread")]
async fn who_leaves_when_the_model_has_finished_pays_the_usage_also_if_streams_are_stopped() {
    let world = world().await;
    let stops = |it: &mut Upstream| it.finish_abandoned_streams = Some(false);
    let delta = r#"{"type":"message_delta","usage":{"output_tokens":6000}}"#;
    let completed =
        r#"{"type":"response.completed","response":{"usage":{"input_tokens":10,"output_tokens":6000}}}"#;
    for (path, all) in [
        (CHAT, [ROLE, WORD, FINISH, WAIT, USAGE]),
        (MESSAGES, [START, BLOCK_WORD, r#"{"type":"content_block_stop"}"#, WAIT, delta]),
        (RESPONSES, [CREATED, ITEM_WORD, r#"{"type":"response.output_text.done"}"#, WAIT, completed]),
    ] {
        let trial = Trial::alone(&world, &[events(&all)], stops).await;
        assert_eq!(leave_at(&trial, path, request(), all[2]).await, USED, "{path}");
    }
    let silent = Trial::alone(&world, &[events(&[WORD, FINISH, STALL])], stops).await;
    assert!((1..100).contains(&leave_at(&silent, CHAT, request(), FINISH).await));
}
