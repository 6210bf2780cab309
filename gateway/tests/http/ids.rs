//! The id that every response has.

use serde_json::json;

use crate::world::{World, plan};

const ID: &str = "x-holdfast-request-id";

#[tokio::test(flavor = "multi_thread")]
async fn every_response_has_an_id_that_leads_to_its_reservation() {
    let limit =
        "  tokens: { scope: tenant, unit: tokens, period: { limit: 1000, every: year }, wait_max: 0 }\n";
    let world = World::new(&plan("", limit)).await;
    let gateway = world.gateway("a", |config| config.requests.stream_head_ms = 1).await;
    for orders in [json!({}), json!({"stand_in_status": 500}), json!({"stand_in_delay_ms": 100})] {
        for stream in [false, true] {
            let answer =
                gateway.chat("acme", json!({"max_tokens": 9, "stream": stream, "metadata": orders})).await;
            let id = answer.headers[ID].to_str().unwrap().parse().unwrap();
            assert!(world.ledger.get(id).await.is_ok(), "{orders} {stream}");
        }
    }
    let served = gateway.chat("acme", json!({"max_tokens": 9})).await;
    assert_ne!(served.headers.get("x-request-id"), Some(&served.headers[ID]), "it is the provider's");

    let mut ids = std::collections::HashSet::new();
    let refused = gateway.chat("acme", json!({"max_tokens": 5_000})).await;
    assert_eq!((refused.status.as_u16(), &refused.headers["x-request-id"]), (429, &refused.headers[ID]));
    assert!(ids.insert(refused.headers[ID].clone()));
    for path in ["/nowhere", "/nowhere", "/livez", "/api/quota/acme", "/console/"] {
        assert!(ids.insert(gateway.get(path, &[(ID, "mine")]).await.headers[ID].clone()), "{path}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_error_is_found_by_its_id_at_its_gateway() {
    let limit = "  tokens: { scope: tenant, unit: tokens, period: { limit: 1000, every: year } }\n";
    let world = World::new(&plan("", limit)).await;
    let gateway = world
        .gateway("a", |config| {
            config.upstream.models = vec!["large".into()];
            config.requests.stream_head_ms = 50;
        })
        .await;
    let other = world.gateway("b", |_| ()).await;
    let late = json!({"stand_in_delay_ms": 200, "stand_in_status": 500});
    for (body, status, code) in [
        (json!({"model": "nobody-has-it"}), 404, "model_not_found"),
        (json!({"max_tokens": 5_000}), 429, "insufficient_quota"),
        (json!({"max_tokens": 9, "stream": true, "metadata": late}), 502, "upstream_failed"),
    ] {
        let answer = gateway.chat("acme", body).await;
        let path = format!("/api/admin/errors/{}", answer.headers[ID].to_str().unwrap());
        let found = gateway.get(&path, &[]).await.document();
        let error = &found["errors"][0];
        assert!(error["status"] == status && error["code"] == code, "{found}");
        assert!(error["tenant"] == "acme" && error["request"] == "POST /v1/chat/completions", "{found}");
        let elsewhere = other.get(&path, &[]).await;
        assert!(elsewhere.text.contains("another gateway may have it"), "{}", elsewhere.text);
    }

    let key = "sk-proj-Xq7Lm2Rv9TzK4wNb8YhC3dFj6PsA1uGe";
    let refused = gateway.get(&format!("/v1/{key}?prompt=private"), &[]).await;
    let path = format!("/api/admin/errors/{}", refused.headers[ID].to_str().unwrap());
    let found = gateway.get(&path, &[]).await.text;
    assert!(found.contains("not_found") && !found.contains(key) && !found.contains("private"), "{found}");
    let too_long = gateway.get(&format!("/api/admin/errors/{}", "0".repeat(257)), &[]).await;
    assert_eq!(too_long.status, 400, "{}", too_long.text);
}
