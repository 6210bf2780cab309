//! What each error of a provider means for the caller, for other upstreams and for other tenants.

use super::*;

fn error(status: u16, code: &str, message: &str) -> Reply {
    whole(status, &json!({"error": {"code": code, "message": message}}).to_string())
}

fn failed(code: &str, message: &str) -> Reply {
    events(&[
        CREATED,
        &json!({"type": "response.failed", "response": {"error": {"code": code, "message": message}}})
            .to_string(),
    ])
}

fn with(mut reply: Reply, name: &'static str, value: &str) -> Reply {
    reply.headers.push((name, value.to_owned()));
    reply
}

/// The status, and the wait or `never`.
fn told(answer: &Answer) -> String {
    let header = |name: &str| answer.headers.get(name).map_or("", |value| value.to_str().unwrap());
    let never = if header("x-should-retry") == "false" { "never" } else { "" };
    format!("{} {}{never}", answer.status.as_u16(), header("retry-after")).trim().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_caller_learns_whether_and_when_to_try_again() {
    let spend_limit = r#"{"type":"error","error":{"type":"rate_limit_error","details":{"error_code":"enforced_spend_limit_reached"}}}"#;
    let busy = || error(429, "rate_limit_exceeded", "Slow down. Please try again in 1m0.5s.");
    let rows = [
        (whole(429, "{}"), "503 1"),
        (with(busy(), "retry-after", "7"), "503 7"),
        (busy(), "503 61never"),
        (with(busy(), "x-should-retry", "false"), "503 never"),
        (failed("rate_limit_exceeded", "Please try again in 45s."), "503 45"),
        (with(whole(429, spend_limit), "retry-after", "1"), "502 never"),
        (error(429, "insufficient_quota", ""), "502 never"),
        (
            error(429, "rate_limit_exceeded", "Request too large for large in organization org-abc"),
            "400 never",
        ),
        (with(whole(529, ""), "retry-after-ms", "1500.5"), "502 2"),
        (with(whole(503, "{}"), "retry-after", "NaN"), "502"),
        (with(whole(500, "{}"), "retry-after", "Wed, 21 Oct 2015 07:28:00 GMT"), "502"),
        (whole(408, ""), "502"),
        (whole(401, ""), "502 never"),
        (with(whole(504, ""), "retry-after", "7"), "502 never"),
        (whole(404, "{}"), "404"),
    ];
    let world = world().await;
    let trial = Trial::alone(&world, &rows.clone().map(|(reply, _)| reply), |_| {}).await;
    for (reply, wanted) in rows {
        let answer = trial.ask(RESPONSES).await;
        assert_eq!(told(&answer), wanted, "{reply:?}");
        assert!(!answer.text.contains("org-abc"), "{}", answer.text);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_timeout_of_litellm_costs_what_a_timeout_of_another_proxy_costs() {
    let world = world().await;
    let mut results = Vec::new();
    for reply in [whole(504, ""), error(408, "408", "litellm.Timeout: APITimeoutError - Request timed out.")]
    {
        let trial = Trial::alone(&world, &[reply], |_| {}).await;
        results.push((told(&trial.ask(RESPONSES).await), trial.used().await));
    }
    assert!(results[0].1 > 0 && results[1] == results[0], "{results:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rate_limit_is_no_overload_for_clients_of_anthropic() {
    let world = world().await;
    let trial = Trial::alone(&world, &[whole(429, "{}")], |_| {}).await;
    assert_eq!(trial.ask(MESSAGES).await.document()["error"]["type"], "api_error");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_blocked_prompt_goes_to_no_other_provider() {
    let world = world().await;
    let replies = [
        failed("bio_policy", "no"),
        failed("image_too_large", "no"),
        error(403, "cyber_policy", "no"),
        error(400, "bio_policy", "no"),
    ];
    let trial = Trial::with_spare(&world, &replies, |_| {}).await;
    for code in ["bio_policy", "image_too_large", "cyber_policy", "bio_policy"] {
        assert!(trial.ask(RESPONSES).await.text.contains(code), "{code}");
    }
    assert_eq!((trial.spare.count(), trial.used().await), (0, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fallback_that_cannot_serve_makes_nothing_worse() {
    let world = world().await;
    for useless in [error(404, "DeploymentNotFound", ""), whole(401, "{}")] {
        let first = Provider::start(&[with(whole(429, "{}"), "retry-after", "20"), events(&GOOD)]).await;
        let both = vec![first.upstream.clone(), Provider::start(&[useless]).await.upstream];
        let gateway = world
            .gateway(&first.upstream.name, |config| {
                (config.upstream, config.upstreams) = (Upstream::default(), both)
            })
            .await;
        for wanted in ["503 20", "200", "200", "200"] {
            assert_eq!(told(&gateway.post(CHAT, &[("x-tenant", "acme")], &request()).await), wanted);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_input_that_is_too_large_gets_its_reason_and_harms_nobody() {
    let world = world().await;
    let large = whole(
        500,
        r#"{"error":{"code":500,"message":"input (900 tokens) is too large to process","type":"server_error"}}"#,
    );
    let alone = Trial::alone(&world, std::slice::from_ref(&large), |_| {}).await.ask(CHAT).await;
    assert!(alone.status == 400 && alone.text.contains("900 tokens"), "{}", alone.text);
    let trial = Trial::with_spare(&world, &[large], |_| {}).await;
    for _ in 0..8 {
        assert!(is_good(&trial.ask(CHAT).await));
    }
    assert_eq!(trial.first.count(), 8, "the breaker stays closed");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wait_that_a_caller_may_have_written_keeps_nobody_from_the_upstream() {
    let world = world().await;
    let trial = Trial::with_spare(&world, &[error(500, "", "Unknown role: try again in 59s")], |_| {}).await;
    for _ in 0..2 {
        assert!(is_good(&trial.ask(CHAT).await));
    }
    assert_eq!(trial.first.count(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_exceeded_context_gets_its_reason_and_no_retry() {
    let reasons = [
        ("server_error", "Context size has been exceeded."),
        ("server_error", "Requested tokens (2285) exceed context window of 2048"),
        ("exceed_context_size_error", "The prompt does not fit."),
    ];
    let replies = reasons.map(|(kind, message)| {
        whole(500, &json!({"error": {"code": 500, "message": message, "type": kind}}).to_string())
    });
    let world = world().await;
    let trial = Trial::alone(&world, &replies, |_| {}).await;
    for (_, message) in reasons {
        let answer = trial.ask(CHAT).await;
        assert!(told(&answer) == "400 never" && answer.text.contains(message), "{}", answer.text);
    }
    assert_eq!(trial.first.count(), 3);
}
