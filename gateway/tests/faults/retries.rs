//! Which upstream is asked after a failure, and when.

use super::*;

fn wait(status: u16, retry_after: &str) -> Reply {
    let mut reply = whole(status, "{}");
    reply.headers.push(("retry-after", retry_after.to_owned()));
    reply
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upstream_is_skipped_for_as_long_as_it_asks() {
    let world = world().await;
    for reply in [wait(429, "60"), wait(503, "1e30"), wait(429, "Fri, 01 Jan 2100 00:00:00 GMT")] {
        let replies = [reply, events(&GOOD)];
        let trial = Trial::with_spare(&world, &replies, |_| {}).await;
        for tenant in ["acme", "acme", "beta"] {
            assert!(is_good(&trial.gateway.post(CHAT, &[("x-tenant", tenant)], &request()).await));
        }
        assert_eq!((trial.first.count(), trial.spare.count()), (1, 3));
        let alone = Trial::alone(&world, &replies, |_| {}).await;
        assert!(
            !is_good(&alone.ask(CHAT).await) && is_good(&alone.ask(CHAT).await),
            "the last one is always asked"
        );
    }
    let trial = Trial::with_spare(&world, &[wait(429, "1"), events(&GOOD)], |_| {}).await;
    crate::cluster::eventually("it is asked again", async || {
        assert!(is_good(&trial.ask(CHAT).await));
        (trial.first.count() == 2).then_some(())
    })
    .await;
    assert!(trial.first.gap() >= Duration::from_secs(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_caller_cannot_make_others_wait() {
    let world = world().await;
    for (tenant, more) in
        [("acme", json!({"model": "rare"})), ("acme", json!({"max_tokens": 500_000})), ("own", json!({}))]
    {
        let own_key = |it: &mut Upstream| it.tenant_keys = [("own".into(), "HOME".into())].into();
        let trial = Trial::with_spare(&world, &[wait(429, "60"), events(&GOOD)], own_key).await;
        assert!(is_good(&trial.gateway.chat(tenant, more).await) && is_good(&trial.ask(CHAT).await));
        assert_eq!(trial.first.count(), 2);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failure_that_cost_nothing_is_retried_once_if_the_wait_fits() {
    let world = world().await;
    let retries = |it: &mut Upstream| it.retry_wait_ms_max = 3_000;
    for reply in [wait(429, "1"), whole(500, ""), whole(200, "{}"), events(&[ROLE, OVERLOADED])] {
        let trial = Trial::alone(&world, &[reply.clone(), events(&GOOD)], retries).await;
        assert!(is_good(&trial.ask(MESSAGES).await), "{reply:?}");
        assert!(
            trial.used().await == USED
                && (reply.status != 429 || trial.first.gap() >= Duration::from_secs(1))
        );
    }
    let spent = whole(429, r#"{"error":{"code":"insufficient_quota"}}"#);
    for (reply, attempts) in [
        (whole(503, ""), 2),
        (wait(429, "4"), 1),
        (whole(504, ""), 1),
        (events(&[ROLE, CUT]), 1),
        (whole(401, ""), 1),
        (spent, 1),
    ] {
        let trial = Trial::with_spare(&world, std::slice::from_ref(&reply), retries).await;
        assert!(is_good(&trial.ask(CHAT).await));
        assert_eq!((trial.first.count(), trial.used().await), (attempts, USED), "{reply:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn chosen_errors_go_to_the_next_upstream_and_open_no_breaker() {
    let world = world().await;
    let long = r#"{"error":{"type":"invalid_request_error","code":"context_length_exceeded"}}"#;
    let chosen = |it: &mut Upstream| {
        it.failover_errors =
            ["context_length_exceeded", "Prompt is too long", "404"].map(String::from).into();
        it.retry_wait_ms_max = 3_000;
    };
    for (reply, at_spare) in [
        (whole(400, long), 7),
        (events(&[CREATED, long]), 7),
        (whole(400, r#"{"error":{"message":"prompt is too long: 9 > 8"}}"#), 7),
        (whole(404, ""), 7),
        (whole(400, r#"{"error":{"code":"content_policy_violation"}}"#), 0),
    ] {
        let trial = Trial::with_spare(&world, std::slice::from_ref(&reply), chosen).await;
        for _ in 0..7 {
            assert_eq!(is_good(&trial.ask(CHAT).await), at_spare > 0, "{reply:?}");
        }
        assert_eq!((trial.first.count(), trial.used().await), (7, at_spare * USED));
    }
    let replies = [whole(400, long)];
    for trial in
        [Trial::with_spare(&world, &replies, |_| {}).await, Trial::alone(&world, &replies, chosen).await]
    {
        let answer = trial.ask(CHAT).await;
        assert_eq!((answer.status.as_u16(), answer.text.as_str()), (400, long));
    }
}
