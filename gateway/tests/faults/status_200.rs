//! Responses with status 200 that are no answer, or only a part of one.

use super::*;

/// Failures before any content that cost nothing.
fn failures() -> Vec<(&'static str, Reply)> {
    let failed = r#"{"type":"response.failed","response":{"error":{"code":"server_error"},"usage":null}}"#;
    let item = r#"{"type":"response.output_item.added","item":{"type":"message","content":[]}}"#;
    let in_choice = r#"{"error":{"code":502},"choices":[{"delta":{"content":""},"finish_reason":"error"}]}"#;
    vec![
        (MESSAGES, events(&[START, BLOCK, r#"{"type":"ping"}"#, OVERLOADED])),
        (RESPONSES, events(&[CREATED, item, failed])),
        (CHAT, events(&[ROLE, in_choice])),
        (CHAT, events(&[ROLE, "[DONE]"])),
        (CHAT, events(&[])),
        (CHAT, whole(200, OVERLOADED)),
        (CHAT, whole(200, "<html>Maintenance</html>")),
        (MESSAGES, whole(200, "{}")),
        ("/v1/embeddings", whole(200, "")),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failure_before_content_goes_to_the_spare_and_opens_the_breaker() {
    let world = world().await;
    let lost = [(CHAT, events(&[ROLE, CUT])), (CHAT, whole(200, r#"{"choices":[{"mess"#))];
    for (path, reply) in failures().into_iter().chain(lost) {
        let trial = Trial::with_spare(&world, std::slice::from_ref(&reply), |_| {}).await;
        for _ in 0..6 {
            let answer = trial.ask(path).await;
            assert!(is_good(&answer), "{reply:?}: {}", answer.text);
        }
        assert_eq!((trial.first.count(), trial.used().await), (5, 6 * USED), "{reply:?}");
    }
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_spare_it_costs_nothing_also_after_the_hold_back() {
    let world = world().await;
    for (path, reply) in failures() {
        for hold_back_ms in [60_000, 0] {
            let trial =
                Trial::alone(&world, std::slice::from_ref(&reply), |it| it.hold_back_ms = hold_back_ms).await;
            let answer = trial.ask(path).await;
            assert!(answer.status == 502 || hold_back_ms == 0, "{reply:?}: {}", answer.status);
            assert!(
                answer.text.contains("\"error\":{") && !answer.text.contains("[DONE]"),
                "{}",
                answer.text
            );
            assert_eq!(trial.used().await, 0, "{reply:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn after_the_hold_back_only_later_requests_go_to_the_spare() {
    let world = world().await;
    let trial = Trial::with_spare(&world, &[events(&[ROLE, OVERLOADED])], |it| it.hold_back_ms = 0).await;
    for _ in 0..5 {
        assert!(trial.ask(CHAT).await.text.contains("Overloaded"));
    }
    assert!(is_good(&trial.ask(CHAT).await));
    assert_eq!((trial.spare.count(), trial.used().await), (1, USED));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_answer_is_an_answer_and_is_paid() {
    let world = world().await;
    let billed = r#"{"type":"response.failed","response":{"error":{"code":"server_error"},"usage":{"input_tokens":9,"output_tokens":9}}}"#;
    let thinks = r#"{"type":"response.output_item.added","item":{"type":"reasoning"}}"#;
    for (path, reply) in [
        (CHAT, events(&[ROLE, FINISH])),
        (CHAT, events(&[USAGE])),
        (CHAT, events(&[&USAGE.replace("[]", "[{}]"), "[DONE]"])),
        (CHAT, whole(200, r#"{"choices":[{"message":{"content":""},"finish_reason":"length"}]}"#)),
        (MESSAGES, events(&[START, r#"{"type":"message_delta","delta":{"stop_reason":"end_turn"}}"#])),
        (MESSAGES, whole(200, r#"{"content":[],"stop_reason":"refusal"}"#)),
        (RESPONSES, events(&[CREATED, billed])),
        (RESPONSES, events(&[CREATED, thinks, OVERLOADED])),
    ] {
        let trial = Trial::with_spare(&world, std::slice::from_ref(&reply), |_| {}).await;
        let answer = trial.ask(path).await;
        assert!(
            answer.status == 200 && !answer.text.contains("upstream_failed"),
            "{reply:?}: {}",
            answer.text
        );
        assert!(trial.spare.count() == 0 && trial.used().await > 0, "{reply:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_error_that_a_caller_may_have_caused_opens_no_breaker() {
    let world = world().await;
    let own = r#"{"error":{"type":"invalid_request_error","message":"overloaded is no field"}}"#;
    let unknown = r#"{"error":{"code":"new_kind","message":"overloaded is no field"}}"#;
    for (reply, at_spare) in [(events(&[own]), 0), (whole(200, own), 0), (events(&[unknown]), 7)] {
        let trial = Trial::with_spare(&world, &[reply], |_| {}).await;
        for _ in 0..7 {
            assert_eq!(trial.ask(CHAT).await.text.contains("is no field"), at_spare == 0);
        }
        assert_eq!((trial.first.count(), trial.used().await), (7, at_spare * USED));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_time_to_the_first_content_is_limited() {
    let world = world().await;
    // Comments that keep the connection alive are no content.
    let slow = [events(&[[ROLE].as_slice(), &[WAIT; 200], &GOOD].concat())];
    let trial = Trial::with_spare(&world, &slow, |it| it.first_content_ms = 150).await;
    for _ in 0..7 {
        assert!(is_good(&trial.ask(CHAT).await));
    }
    let metrics = trial.gateway.get("/metrics", &[]).await.text;
    assert!(metrics.contains("outcome=\"late\"} 7"), "a caller can make a model slow, so no breaker opens");
    assert_eq!(trial.used().await, 7 * USED);
    for (hold_back_ms, status) in [(60_000, 504), (0, 200)] {
        let trial =
            Trial::alone(&world, &slow, |it| (it.first_content_ms, it.hold_back_ms) = (1_500, hold_back_ms))
                .await;
        for _ in 0..2 {
            let answer = trial.ask(CHAT).await;
            assert!(answer.status == status && answer.text.contains("upstream_timeout"), "{}", answer.text);
        }
        assert!((4_096..4_196).contains(&trial.used().await), "one usual completion is charged, once");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn half_an_answer_ends_with_an_error_event() {
    let world = world().await;
    let second = r#"{"choices":[{"index":1,"delta":{"content":"Hi"}}]}"#;
    for (path, half) in [
        (CHAT, vec![ROLE, WORD]),
        (CHAT, vec![WORD, second, FINISH]),
        (MESSAGES, vec![START, BLOCK, BLOCK_WORD]),
        (RESPONSES, vec![CREATED, ITEM_WORD]),
    ] {
        for end in ["", CUT, "data: {\"choi"] {
            let trial = Trial::with_spare(&world, &[events(&[&half[..], &[end]].concat())], |_| {}).await;
            let answer = trial.ask(path).await;
            assert!(answer.broke_off() && answer.text.contains("Hello"), "{end}: {}", answer.text);
            assert_eq!(answer.text.contains("event: error\n"), path != CHAT, "{}", answer.text);
            assert!(trial.spare.count() == 0 && (1..100).contains(&trial.used().await), "{path} {end}");
        }
    }
    for all in [&[WORD, FINISH][..], &[WORD, "[DONE]"], &[WORD, FINISH, USAGE, CUT], &[WORD, "data: [DONE]"]]
    {
        let answer = Trial::alone(&world, &[events(all)], |_| {}).await.ask(CHAT).await;
        assert!(answer.is_whole && is_good(&answer), "{}", answer.text);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_path_of_the_operator_may_have_answers_in_another_format() {
    let world = world().await;
    let provider =
        Provider::start(&[whole(200, r#"{"said":"Hello"}"#), events(&[r#"{"said":"Hello"}"#])]).await;
    let gateway = world
        .gateway("a", |config| {
            (config.upstream, config.paths[0].path) = (provider.upstream, "/generate".into())
        })
        .await;
    for tenant in ["whole", "stream"] {
        assert!(is_good(&gateway.post("/generate", &[("x-tenant", tenant)], &request()).await));
        assert!(world.used(tenant, "tokens").await > 0);
    }
}
