//! The sample plan at a gateway, from a normal call to three gateways side by side.

use std::time::Instant;

use futures_util::future::join_all;
use serde_json::json;

use crate::client::Answer;
use crate::world::{RunningGateway, World};

const PLAN: &str = include_str!("../../../scripts/plans/three-level.yaml");

fn count(answers: &[Answer], status: u16) -> usize {
    answers.iter().filter(|answer| answer.status == status).count()
}

/// Quick calls of one user, spread over the gateways. At most the burst and the refill since then may pass.
async fn hammer(gateways: &[RunningGateway], who: &str) -> Vec<Answer> {
    let began = Instant::now();
    let answers =
        join_all((0..20).map(|i| gateways[i % gateways.len()].chat(who, json!({"max_tokens": 5})))).await;
    let passed = count(&answers, 200);
    let accrued = 5 * began.elapsed().as_millis() as usize / 1000 + 1;
    assert!((5..=5 + accrued).contains(&passed), "{passed} passed, {accrued} accrued");
    assert_eq!(passed + count(&answers, 429), 20);
    answers
}

#[tokio::test(flavor = "multi_thread")]
async fn the_sample_plan_does_what_it_says() {
    let world = World::new(PLAN).await;
    let gateways = join_all(["a", "b", "c"].map(|name| world.gateway(name, |_| {}))).await;
    let gateway = &gateways[0];

    // A normal call.
    let normal = gateway.chat("acme/ada", json!({})).await;
    assert_eq!(normal.status, 200, "{}", normal.text);
    assert_eq!(normal.headers["x-quota-limit"], "50000000");
    let used = normal.headers["x-quota-used"].to_str().unwrap().to_owned();
    let quota = gateway.get("/api/quota/acme", &[]).await.document();
    assert_eq!((quota["used"].to_string(), &quota["tier"]), (used, &json!("NORMAL")));

    // One user, at one gateway and at three.
    for (who, gateways) in [("acme/bob", &gateways[..1]), ("acme/eve", &gateways[..])] {
        let answers = hammer(gateways, who).await;
        let refused = answers.iter().find(|answer| answer.status == 429).unwrap();
        assert_eq!(refused.document()["error"]["level"], "user");
        assert!(refused.headers.contains_key("retry-after"));
    }

    // Many users of one tenant exceed the tenant's rate, and other tenants are not affected.
    let users: Vec<_> = (0..40).map(|user| format!("beta/u{user}")).collect();
    let noisy = join_all(users.iter().map(|who| gateway.chat(who, json!({"max_tokens": 5}))));
    let users: Vec<_> = (0..9).map(|user| format!("quiet/u{user}")).collect();
    let quiet = join_all(users.iter().map(|who| gateway.chat(who, json!({"max_tokens": 5}))));
    let (noisy, quiet) = tokio::join!(noisy, quiet);
    let refused: Vec<_> = noisy.iter().filter(|answer| answer.status == 429).collect();
    assert!(!refused.is_empty());
    assert!(refused.iter().all(|answer| answer.document()["error"]["level"] == "tenant"));
    assert_eq!(count(&quiet, 200), 9);

    // The tenant is degraded before it is refused.
    let set = json!({"tenantId": "demo", "used": 4_800_000, "limit": 5_000_000});
    assert_eq!(gateway.post("/admin/quota/set", &[], &set).await.status, 200);
    let degraded = gateway.chat("demo/max", json!({})).await;
    assert_eq!(
        (degraded.status.as_u16(), &degraded.headers["x-quota-tier"]),
        (200, &"DEGRADED_HEAVY".parse().unwrap())
    );
    assert_ne!(world.seen.requests().pop().unwrap().model, "large");
    assert_eq!(gateway.get("/api/quota/demo", &[]).await.document()["tier"], "DEGRADED_HEAVY");
    world.audit().await;
}
