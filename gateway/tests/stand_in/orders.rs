//! Pace, length and faults, as the request orders them, and the list of requests.

use std::time::{Duration, Instant};

use holdfast_stand_in::{RequestEnd, SeenRequest, StandIn};
use http_body_util::BodyExt;
use serde_json::{Value, json};

use crate::client::{Upstream, chat};

fn ordered(stream: bool, orders: Value) -> Value {
    json!({"stream": stream, "max_tokens": 5, "metadata": orders})
}

fn last(upstream: &Upstream) -> SeenRequest {
    upstream.seen.requests().pop().unwrap()
}

#[tokio::test]
async fn a_failure_before_the_first_byte() {
    let upstream = Upstream::start().await;
    for stream in [false, true] {
        let answer = upstream.chat(ordered(stream, json!({"stand_in_status": "503"}))).await;
        assert_eq!(answer.status, 503);
        assert_eq!(answer.document()["error"]["type"], "server_error");
        assert_eq!(last(&upstream).ended, Some(RequestEnd::Failed));
    }
}

#[tokio::test]
async fn a_connection_closed_before_the_first_byte() {
    let upstream = Upstream::start().await;
    let body = chat(ordered(false, json!({"stand_in_cut_after": 0})));
    assert!(upstream.begin("/v1/chat/completions", &body).await.is_err());
    assert_eq!(last(&upstream).ended, Some(RequestEnd::Cut));
    assert_eq!(upstream.chat(json!({})).await.status, 200, "others are served");
}

#[tokio::test]
async fn an_answer_that_is_cut_off() {
    let upstream = Upstream::start().await;
    let cut = upstream.chat(ordered(true, json!({"stand_in_cut_after": 3}))).await;
    assert_eq!((cut.is_whole, cut.events(false).len()), (false, 3));
    assert_eq!((last(&upstream).ended, last(&upstream).events), (Some(RequestEnd::Cut), 3));
    let cut = upstream.chat(ordered(false, json!({"stand_in_cut_after": 1}))).await;
    let promised: usize = cut.headers["content-length"].to_str().unwrap().parse().unwrap();
    assert_eq!((cut.is_whole, cut.text.len()), (false, promised / 2));
}

#[tokio::test]
async fn a_stream_that_stalls_until_its_reader_gives_up() {
    let upstream = Upstream::start().await;
    let body = chat(ordered(true, json!({"stand_in_stall_after": 2})));
    let mut answer = upstream.begin("/v1/chat/completions", &body).await.unwrap().into_body();
    let mut text = Vec::new();
    while text.iter().filter(|byte| **byte == b'\n').count() < 4 {
        text.extend_from_slice(&answer.frame().await.unwrap().unwrap().into_data().unwrap());
    }
    assert_eq!((last(&upstream).ended, last(&upstream).events), (None, 2));
    drop(answer);
    while last(&upstream).ended != Some(RequestEnd::HungUp) {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn the_usage_as_ordered() {
    let upstream = Upstream::start().await;
    let none = upstream.chat(ordered(false, json!({"stand_in_usage": "none"}))).await.document();
    assert!(none.get("usage").is_none());
    let mut body = ordered(true, json!({"stand_in_usage": "none"}));
    body["stream_options"] = json!({"include_usage": true});
    let events = upstream.chat(body).await.events(true);
    assert!(events.iter().all(|event| event["usage"].is_null()));
    let orders = json!({"stand_in_usage": "no_total", "stand_in_prompt_tokens": 7000, "stand_in_cached_tokens": 40,
        "stand_in_tokens": 3000, "stand_in_reasoning_tokens": 2999});
    let answer = upstream.chat(ordered(false, orders)).await.document();
    assert_eq!(answer["choices"][0]["message"]["content"], "large", "reasoning is not shown");
    let usage = &answer["usage"];
    assert_eq!((&usage["prompt_tokens"], &usage["completion_tokens"]), (&7000.into(), &3000.into()));
    assert_eq!(usage["prompt_tokens_details"]["cached_tokens"], 40);
    assert_eq!(usage["completion_tokens_details"]["reasoning_tokens"], 2999);
    assert!(usage.get("total_tokens").is_none());
}

#[tokio::test]
async fn reasoning_as_other_providers_show_and_count_it() {
    let upstream = Upstream::start().await;
    let orders = json!({"stand_in_usage": "apart", "stand_in_prompt_tokens": 12, "stand_in_tokens": 5,
        "stand_in_reasoning_tokens": 4, "stand_in_reasoning_field": "reasoning"});
    let answer = upstream.chat(ordered(false, orders.clone())).await.document();
    let usage = &answer["usage"];
    assert_eq!((&usage["completion_tokens"], &usage["total_tokens"]), (&1.into(), &17.into()));
    assert_eq!(usage["completion_tokens_details"]["reasoning_tokens"], 4);
    let events = upstream.chat(ordered(true, orders)).await.events(true);
    let in_field = |name: &str| {
        let deltas = events.iter().map(|event| &event["choices"][0]["delta"][name]);
        deltas.filter_map(Value::as_str).collect::<String>()
    };
    assert_eq!(
        (in_field("reasoning"), in_field("content")),
        ("large counts tokens: 4".into(), "large".into())
    );
}

#[tokio::test]
async fn the_price_classes_as_ordered() {
    let upstream = Upstream::start().await;
    let orders = json!({"stand_in_prompt_tokens": 100, "stand_in_cache_write_tokens": 90, "stand_in_audio_input_tokens": 5,
        "stand_in_cache_write_hour_tokens": 40, "stand_in_audio_output_tokens": 3, "stand_in_service_tier": "flex"});
    let answer = upstream.chat(ordered(false, orders)).await.document();
    assert_eq!(answer["service_tier"], "flex");
    let details = &answer["usage"]["prompt_tokens_details"];
    assert_eq!((&details["cache_write_tokens"], &details["audio_tokens"]), (&90.into(), &5.into()));
    assert_eq!(details["cache_write_tokens_details"], json!({"ttl_30m_tokens": 50, "ttl_12h_tokens": 40}));
    assert_eq!(answer["usage"]["completion_tokens_details"]["audio_tokens"], 3);
}

/// Providers that do not know a field.
#[tokio::test]
async fn fields_that_a_provider_refuses() {
    let upstream = Upstream::of(json!({"stand_in_refuses": "stream_options,max_completion_tokens"})).await;
    assert_eq!(upstream.chat(json!({"stream": true})).await.status, 200);
    for (field, value) in
        [("stream_options", json!({"include_usage": true})), ("max_completion_tokens", json!(5))]
    {
        let refused = upstream.chat(json!({"stream": true, field: value})).await;
        assert_eq!((refused.status.as_u16(), &refused.document()["error"]["param"]), (400, &field.into()));
        assert_eq!(last(&upstream).ended, Some(RequestEnd::Failed));
    }
}

#[tokio::test]
async fn a_provider_that_is_always_overloaded() {
    let upstream = Upstream::of(json!({"stand_in_status": 529})).await;
    assert_eq!(upstream.chat(json!({})).await.status, 529);
    let body = json!({"model": "large", "max_tokens": 5, "messages": []});
    let refused = upstream.post("/v1/messages", &body).await;
    assert_eq!(
        (refused.status.as_u16(), &refused.document()["error"]["type"]),
        (529, &"overloaded_error".into())
    );
    let stand_in = StandIn::bind("127.0.0.1:0").await.unwrap();
    assert!(stand_in.with_orders(&json!({"stand_in_statu": 529})).unwrap_err().contains("stand_in_statu"));
}

#[tokio::test]
async fn a_stream_that_ends_with_an_error() {
    let upstream = Upstream::start().await;
    let answer = upstream.chat(ordered(true, json!({"stand_in_error_after": 2}))).await;
    let events = answer.events(false);
    assert_eq!((answer.is_whole, events.len()), (true, 3));
    assert_eq!(events[2]["error"]["type"], "server_error");
    assert_eq!((last(&upstream).ended, last(&upstream).events), (Some(RequestEnd::Failed), 3));

    let body = json!({"model": "large", "max_tokens": 5, "messages": [], "stream": true,
        "metadata": {"stand_in_error_after": 2}});
    let answer = upstream.post("/v1/messages", &body).await;
    assert_eq!(answer.events(false)[2]["error"]["type"], "api_error");
    assert!(answer.text.contains("\nevent: error\ndata: "));
}

/// Checks only lower bounds, since a busy machine may take longer.
#[tokio::test]
async fn delay_and_pace() {
    let upstream = Upstream::start().await;
    for (stream, orders, at_least_ms) in [
        (false, json!({"stand_in_delay_ms": 30}), 30),
        (true, json!({"stand_in_tokens_per_s": "100"}), 50),
        (false, json!({"stand_in_tokens_per_s": 100}), 50),
    ] {
        let begun = Instant::now();
        assert!(upstream.chat(ordered(stream, orders)).await.is_whole);
        assert!(begun.elapsed() >= Duration::from_millis(at_least_ms));
    }
}

#[tokio::test]
async fn a_stream_far_longer_than_allowed() {
    let upstream = Upstream::start().await;
    let answer = upstream.chat(ordered(true, json!({"stand_in_tokens": 20_000}))).await;
    assert_eq!(answer.events(true).len(), 20_002);
}

#[tokio::test]
async fn an_order_that_does_not_exist_is_an_error() {
    let upstream = Upstream::start().await;
    let answer = upstream.chat(ordered(false, json!({"stand_in_cuts": 1}))).await;
    assert_eq!((answer.status.as_u16(), &answer.document()["error"]["param"]), (400, &"metadata".into()));
}

#[tokio::test]
async fn what_arrived_is_shown() {
    let upstream = Upstream::start().await;
    upstream.chat(json!({"max_tokens": 9, "temperature": 0})).await;
    upstream.post("/v1/embeddings", &json!({"model": "embedding", "input": "x"})).await;
    let shown = upstream.get("/stand-in/requests").await.document();
    assert_eq!(shown["count"], 2);
    assert_eq!(shown["by_path"], json!({"/v1/chat/completions": 1, "/v1/embeddings": 1}));
    let first = &shown["requests"][0];
    assert_eq!((&first["model"], &first["max_tokens"]), (&"large".into(), &9.into()));
    assert_eq!(first["fields"], json!(["max_tokens", "messages", "model", "temperature"]));
    assert_eq!(first["headers"]["content-type"], "application/json");
    assert_eq!(first["ended"], "answered");
}

#[tokio::test]
async fn an_answer_can_end_before_its_limit() {
    let upstream = Upstream::start().await;
    for (stop_after, tokens, reason) in [(3, 3, "stop"), (9, 5, "length")] {
        let answer =
            upstream.chat(ordered(false, json!({"stand_in_stop_after": stop_after}))).await.document();
        assert_eq!(
            (&answer["usage"]["completion_tokens"], &answer["choices"][0]["finish_reason"]),
            (&json!(tokens), &json!(reason))
        );
    }
}

#[tokio::test]
async fn only_a_strict_mock_refuses_what_providers_refuse() {
    let (strict, lenient) = (Upstream::of(json!({"stand_in_strict": 1})).await, Upstream::start().await);
    for (name, value) in
        [("stream_options", json!({})), ("tool_choice", json!("auto")), ("parallel_tool_calls", json!(true))]
    {
        assert_eq!(strict.chat(json!({name: value})).await.document()["error"]["param"], name);
        assert_eq!(lenient.chat(json!({name: value})).await.status, 200);
    }
}
