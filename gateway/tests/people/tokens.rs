//! Which tokens count, also while the provider changes its keys or is down.

use holdfast_client::{ErrorReason, Request};
use holdfast_oidc::testing::{Provider, part};
use holdfast_proto::ledger::credential::Holder;
use serde_json::{Value, json};

use super::{Company, ask, assert_denied, assert_refused, trust};
use crate::cluster::eventually;

fn ada(more: Value) -> Value {
    let mut claims = json!({"sub": "ada", "tenant": "acme"});
    claims.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    claims
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_bad_token_is_refused_by_gateway_and_node_and_changes_nothing() {
    let company = Company::new().await;
    let Company { world, gateway, provider } = &company;
    let (good, stranger) = (provider.token(ada(json!({}))), Provider::start().await);
    let [header, claims, signature] = good.split('.').collect::<Vec<_>>()[..] else { panic!("{good}") };
    let with_header = |header: Value, signature: &str| format!("{}.{claims}.{signature}", part(&header));
    let promoted = provider.token(ada(json!({"role": "admin"})));
    let now_s = world.ledger.ledger_ms() / 1_000;
    let bad = [
        (provider.token(ada(json!({"exp": now_s - 3_600}))), "has expired"),
        (provider.token(ada(json!({"exp": now_s - 2}))), "has expired"),
        (provider.token(ada(json!({"exp": null}))), "`exp`"),
        (provider.token(ada(json!({"exp": "never"}))), "`exp`"),
        (provider.token(ada(json!({"nbf": now_s + 3_600}))), "not valid yet"),
        (provider.token(ada(json!({"nbf": (now_s + 3_600).to_string()}))), "`nbf`"),
        (provider.token(ada(json!({"aud": "payroll"}))), "for another program"),
        (provider.token(ada(json!({"aud": null}))), "`aud`"),
        (provider.token(ada(json!({"iss": "https://login.other.internal"}))), "another identity provider"),
        (provider.token(ada(json!({"sub": null}))), "`sub`"),
        (provider.token(ada(json!({"sub": "a\nb"}))), "control character"),
        (provider.token(ada(json!({"tenant": null}))), "no tenant and no role"),
        (provider.token(ada(json!({"groups": "g".repeat(9_300)}))), "fewer groups"),
        (stranger.token(ada(json!({}))), "another identity provider"),
        (
            stranger.token(ada(json!({"iss": provider.settings().issuer}))),
            "a key that the identity provider does not have",
        ),
        (with_header(json!({"alg": "none"}), ""), "algorithm"),
        (with_header(json!({"alg": "HS256"}), signature), "algorithm"),
        (with_header(json!({"alg": "ES384"}), signature), "algorithm"),
        (with_header(json!({"alg": "RS256"}), signature), "a key that the identity provider does not have"),
        (format!("{header}.{claims}."), "signature"),
        (format!("{header}.{}.{signature}", promoted.split('.').nth(1).unwrap()), "signature"),
        ("eyJ.x.y".to_owned(), "not a signed JWT"),
    ];
    for (token, words) in &bad {
        let answer = ask(gateway, token).await;
        assert!(
            answer.status == 401 && answer.text.contains(words),
            "{words}: {} {}",
            answer.status,
            answer.text
        );
        assert!(!answer.text.contains(token.as_str()));
    }
    for (token, words) in &bad {
        let made = world.ledger.with_token(token).unwrap().set_key(&company.key("acme", "ada", "one")).await;
        assert_refused(made, ErrorReason::Unauthenticated, words);
    }
    assert!(world.ledger.credentials().await.unwrap().credentials.is_empty());
    assert_eq!(world.used("acme", "team").await, 0);

    assert_eq!(ask(gateway, &provider.token(ada(json!({"aud": ["payroll", "holdfast"]})))).await.status, 200);
    assert_eq!(world.used("acme", "team").await, 1);
    assert_eq!(world.line("acme", Some("ada"), "person").await.used, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_that_was_verified_before_still_ends() {
    let company = Company::new().await;
    // On a busy machine, a token may have ended before it is first used.
    let token = eventually("a short token has counted", async || {
        let token = company.provider.token(ada(json!({"exp": company.world.ledger.ledger_ms() / 1_000 + 3})));
        let answer =
            company.gateway.get("/api/quota/acme", &[("authorization", &format!("Bearer {token}"))]).await;
        (answer.status == 200).then_some(token)
    })
    .await;
    eventually("it has ended", async || {
        ask(&company.gateway, &token).await.text.contains("has expired").then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_key_counts_at_once_a_withdrawn_one_no_longer_and_unknown_ones_cause_few_reads() {
    let company = Company::new().await;
    let Company { world, gateway, provider } = &company;
    let at_node =
        async |token: &str| world.ledger.with_token(token).unwrap().quota("acme", Some("ada")).await;
    let old = provider.token(ada(json!({})));
    assert_eq!(ask(gateway, &old).await.status, 200);
    at_node(&old).await.unwrap();

    provider.rotate();
    provider.withdraw();
    let new = provider.token(ada(json!({})));
    assert_eq!(ask(gateway, &new).await.status, 200);
    at_node(&new).await.unwrap();
    assert_eq!(ask(gateway, &old).await.status, 401);
    assert_refused(at_node(&old).await, ErrorReason::Unauthenticated, "does not have");

    let (reads, began) = (provider.orders(|orders| orders.key_reads), std::time::Instant::now());
    for _ in 0..50 {
        assert_eq!(ask(gateway, &old).await.status, 401);
    }
    let most = began.elapsed().as_secs() / holdfast_oidc::limits::KEYS_PAUSE.as_secs() + 1;
    assert!(provider.orders(|orders| orders.key_reads) - reads <= most as usize);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_provider_that_is_down_locks_nobody_out_also_after_a_restart() {
    let Company { mut world, gateway, provider } = Company::new().await;
    let token = |user: &str| provider.token(json!({"sub": user, "tenant": "acme"}));
    assert_eq!(ask(&gateway, &token("ada")).await.status, 200);
    world.ledger.with_token(&token("ada")).unwrap().quota("acme", None).await.unwrap();

    provider.orders(|orders| orders.is_down = true);
    gateway.stop().await;
    world.cluster.stop(0);
    world.cluster.start(0);
    let gateway = world.gateway("one", |config| trust(config, &provider)).await;
    assert_eq!(ask(&gateway, &token("bob")).await.status, 200);
    world.ledger.with_token(&token("bob")).unwrap().quota("acme", None).await.unwrap();

    // A gateway that has never seen the keys says so, and gets them by itself.
    let new = world.gateway("two", |config| trust(config, &provider)).await;
    let answer = ask(&new, &token("bob")).await;
    assert!(answer.status == 503 && answer.text.contains("identity_provider_unavailable"), "{}", answer.text);
    provider.orders(|orders| orders.is_down = false);
    eventually("it has the keys", async || (ask(&new, &token("bob")).await.status == 200).then_some(()))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_of_keys_is_followed_without_the_provider() {
    let Company { world, provider, .. } = &Company::new().await;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("keys.json");
    std::fs::write(&file, provider.jwks().to_string()).unwrap();
    provider.orders(|orders| orders.is_down = true);
    let gateway = world
        .gateway("two", |config| {
            trust(config, provider);
            config.oidc.keys_file.clone_from(&file);
        })
        .await;
    assert_eq!(ask(&gateway, &provider.token(ada(json!({})))).await.status, 200);
    provider.rotate();
    std::fs::write(&file, provider.jwks().to_string()).unwrap();
    let new = provider.token(ada(json!({})));
    eventually("the new key counts", async || (ask(&gateway, &new).await.status == 200).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_gateway_believes_gains_nothing_at_the_node() {
    let company = Company::new().await;
    let (world, stranger) = (&company.world, Provider::start().await);
    let gateway = world.gateway("misled", |config| trust(config, &stranger)).await;
    let set = async |gateway: &crate::world::RunningGateway, secret: &str| {
        let body = json!({"tenantId": "acme", "limitId": "team", "limit": 5});
        gateway.post("/admin/quota/set", &[("authorization", &format!("Bearer {secret}"))], &body).await
    };
    let kim = json!({"sub": "kim", "role": "operator"});
    let answer = set(&gateway, &stranger.token(kim.clone())).await;
    assert!(answer.text.contains("another identity provider"), "{}", answer.text);

    world.set_key("edge", "hf_edge", Holder::Gateway).await;
    let as_gateway = world.ledger.on_behalf("hf_edge").unwrap();
    assert_denied(as_gateway.set_key(&company.key("acme", "ada", "one")).await, "edge has the role gateway");
    assert_refused(
        world.ledger.on_behalf("hf_nobody").unwrap().plans().await,
        ErrorReason::Unauthenticated,
        "not valid",
    );
    // The stream of commands has the client's own credential.
    let reserved = as_gateway.reserve(Request::new("acme", "chat")).await;
    assert!(reserved.unwrap_err().to_string().contains("on behalf"));
    assert_eq!(world.line("acme", None, "team").await.limit, Some(100));

    let answer = set(&company.gateway, &company.provider.token(kim)).await;
    assert_eq!(world.line("acme", None, "team").await.limit, Some(5), "{}", answer.text);
}
