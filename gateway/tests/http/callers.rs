//! Callers: how the gateway identifies them, and what they may see and do.

use futures_util::future::join_all;
use holdfast_gateway::GatewayConfig;
use holdfast_proto::ledger::command::RemoveCredential;
use holdfast_proto::ledger::ids::ActorName;
use serde_json::json;

use crate::cluster::eventually;
use crate::world::{World, plan};

const TOKENS: &str = "  tokens: { scope: tenant, unit: tokens, period: { limit: 5000, every: day } }\n\
                      \x20 rate: { scope: tenant, unit: requests, bucket: { amount: 1000 } }\n\
                      \x20 mine: { scope: tenant+user, unit: tokens, period: { limit: 4000, every: day } }\n\
                      \x20 by-model: { scope: tenant+model, unit: requests, period: { limit: 1000, every: day } }\n";

#[tokio::test(flavor = "multi_thread")]
async fn operators_set_what_was_used_and_what_there_is() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    // An operator can change a limit again at once, before the gateway has heard of the first change.
    for limit in [6_000, 7_000, 8_000, 5_000] {
        let set = gateway.post("/admin/quota/set", &[], &json!({"tenantId": "demo", "limit": limit})).await;
        assert_eq!((set.status.as_u16(), &set.document()["limit"]), (200, &json!(limit)), "{}", set.text);
    }
    let set = gateway.post("/admin/quota/set", &[], &json!({"tenantId": "demo", "used": 4800.0})).await;
    assert_eq!((set.status.as_u16(), &set.document()["used"]), (200, &json!(4800)), "{}", set.text);
    assert_eq!(
        gateway.chat("demo", json!({"max_tokens": 100})).await.headers["x-quota-tier"],
        "DEGRADED_HEAVY"
    );
    let raised =
        gateway.post("/admin/quota/set", &[], &json!({"tenantId": "demo", "used": 10, "limit": 9000})).await;
    let raised = raised.document();
    assert_eq!((&raised["used"], &raised["limit"]), (&json!(10), &json!(9000)));
    let record = world.ledger.tenant("demo", None).await.unwrap().tenant.unwrap().record.unwrap();
    assert_eq!(record.overrides.len(), 1);

    for (body, wanted) in [
        (json!({"tenantId": "demo"}), "nothing to set"),
        (json!({"tenantId": "a\nb", "used": 1}), "tenantId"),
        (json!({"tenantId": "demo", "used": -1}), "used"),
        (json!({"tenantId": "demo", "usde": 1}), "usde"),
        (json!({"tenantId": "demo", "used": 1, "limitId": "mine"}), "no limit \"mine\""),
        (json!({"tenantId": "demo", "used": 1, "limit": 7, "limitId": "rate"}), "rate is not a total"),
        (json!({"tenantId": "demo", "used": 1, "limit": 7, "reason": ""}), "reason"),
        (
            json!({"tenantId": "demo", "used": 1, "limit": 7, "limitId": "by-model"}),
            "counts each model by itself",
        ),
    ] {
        let refused = gateway.post("/admin/quota/set", &[], &body).await;
        assert_eq!(refused.status, 400);
        assert_eq!(refused.headers["content-type"], "application/problem+json");
        assert!(refused.document()["detail"].as_str().unwrap().contains(wanted), "{}", refused.text);
    }
    assert_eq!(
        world.line("demo", None, "tokens").await.limit,
        Some(9000),
        "a refused request changes nothing"
    );
    assert_eq!(world.line("demo", None, "rate").await.limit, Some(1000));
    assert_eq!(world.line("demo", None, "by-model").await.limit, Some(1000));
    // Many changes at the same time all succeed.
    let sets: Vec<_> = (0..20).map(|at| json!({"tenantId": format!("t{at}"), "limit": 100 + at})).collect();
    let answers = join_all(sets.iter().map(|set| gateway.post("/admin/quota/set", &[], set))).await;
    assert!(answers.iter().all(|answer| answer.status == 200));
    let tenant = gateway
        .post("/admin/quota/set", &[("x-tenant", "demo")], &json!({"tenantId": "demo", "used": 0}))
        .await;
    assert_eq!(tenant.status, 403);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_foreign_tenant_answers_like_an_absent_one() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", |_| {}).await;
    gateway.chat("beta", json!({})).await;
    let ask = async |tenant: &str| {
        let answer = gateway.get(&format!("/api/quota/{tenant}"), &[("x-tenant", "acme")]).await;
        (answer.status.as_u16(), answer.text)
    };
    let absent = ask("nobody-has-this-name").await;
    assert_eq!(absent.0, 404);
    assert_eq!(ask("beta").await, absent);
    assert_eq!(ask("a%20b").await, absent);
    assert_eq!(ask("acme").await.0, 200);
}
#[tokio::test(flavor = "multi_thread")]
async fn who_pays_is_what_the_credential_says() {
    let world = World::new(&plan("", TOKENS)).await;
    let gateway = world.gateway("a", |config| config.dev_identity = false).await;
    let secrets = [world.key("k1", "acme/u1").await, world.key("k2", "acme/u1").await];
    let actor: ActorName = "test".parse().unwrap();
    let send = async |authorization: &str| {
        let headers = [("authorization", authorization), ("x-tenant", "beta"), ("x-user", "u2")];
        gateway
            .post(
                "/v1/chat/completions",
                &headers,
                &crate::client::chat(json!({"user": "u2", "max_tokens": 50})),
            )
            .await
    };
    assert_eq!(send(&secrets[0]).await.status, 200);
    let used = world.line("acme", Some("u1"), "mine").await.used;
    assert!(used > 0);
    assert_eq!(world.line("beta", None, "tokens").await.used, 0);
    let arrived = world.seen.requests().pop().unwrap();
    assert!(
        !arrived.headers.contains_key("authorization"),
        "the gateway does not forward the caller's credential"
    );

    // Another credential uses the same balance. A removed one no longer works.
    world.ledger.remove_credential(&RemoveCredential { id: "k1".parse().unwrap(), actor }).await.unwrap();
    eventually("the old one is refused", async || (send(&secrets[0]).await.status == 401).then_some(()))
        .await;
    let before = world.line("acme", Some("u1"), "mine").await.used;
    assert_eq!(send(&secrets[1]).await.status, 200);
    assert!(world.line("acme", Some("u1"), "mine").await.used > before);
    for wrong in ["Bearer hf_k9_nothing", "Bearer ", "Basic abc"] {
        let refused = send(wrong).await;
        assert_eq!(
            (refused.status.as_u16(), &refused.headers["www-authenticate"]),
            (401, &"Bearer".parse().unwrap())
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_secret_is_read_from_any_usual_header_and_never_goes_upstream() {
    let world = World::new(&plan("", TOKENS)).await;
    let adjust = |config: &mut GatewayConfig| {
        config.dev_identity = false;
        // Any variable that is set can stand for the provider's key.
        config.upstream.api_key_env = "PATH".into();
    };
    let gateway = world.gateway("a", adjust).await;
    let bearer = world.key("k1", "acme/u1").await;
    let secret = bearer.strip_prefix("Bearer ").unwrap();
    let others = [
        ("proxy-authorization", "Basic secret"),
        ("cookie", "session=secret"),
        ("x-goog-api-key", "secret"),
        ("x-auth-token", "secret"),
        ("openai-organization", "secret"),
        ("openai-project", "secret"),
        ("x-client", "kept"),
    ];
    let own = format!("Bearer {}", std::env::var("PATH").unwrap().trim());
    let path = "/v1/chat/completions?key=secret&api-version=1&api-key=secret&access_token=secret";
    for (name, value) in [("authorization", bearer.as_str()), ("api-key", secret), ("x-api-key", secret)] {
        let before = world.line("acme", Some("u1"), "mine").await.used;
        let headers = [&[(name, value)][..], &others].concat();
        let answer = gateway.post(path, &headers, &crate::client::chat(json!({"max_tokens": 50}))).await;
        assert_eq!(answer.status, 200, "{name}: {}", answer.text);
        assert!(world.line("acme", Some("u1"), "mine").await.used > before, "{name}");
        let mut arrived = world.seen.requests().pop().unwrap();
        assert_eq!(arrived.headers.remove("authorization").as_ref(), Some(&own));
        assert_eq!((arrived.query.as_str(), arrived.headers["x-client"].as_str()), ("api-version=1", "kept"));
        assert!(!format!("{:?}", arrived.headers).contains("secret"), "{name}: {:?}", arrived.headers);
    }
    let both = [("authorization", "Bearer foreign-secret"), ("api-key", "secret"), ("x-api-key", secret)];
    assert_eq!(gateway.post(path, &both, &crate::client::chat(json!({"max_tokens": 50}))).await.status, 200);
    assert!(!format!("{:?}", world.seen.requests().pop().unwrap().headers).contains("foreign-secret"));
    let two_keys = [("authorization", "Bearer hf_k9_nothing"), ("x-api-key", secret)];
    assert_eq!(gateway.post(path, &two_keys, &json!({})).await.status, 401);
    let wrong = gateway.post("/v1/chat/completions", &[("api-key", "hf_k9_nothing")], &json!({})).await;
    assert_eq!(wrong.status, 401);
}
