//! The id that every response has.

use serde_json::json;

use crate::world::{World, plan};

const ID: &str = "x-holdfast-request-id";

#[tokio::test(flavor = "multi_thread")]
async fn every_response_has_an_id_that_leads_to_its_reservation() {
    let limit = "  tokens: { scope: tenant, unit: tokens, period: { limit: 1000, every: year } }\n";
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
