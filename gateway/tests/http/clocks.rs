//! Gateways whose clock is wrong.

use serde_json::json;

use crate::world::{World, plan};

const TOKENS: &str = "  tokens: { scope: tenant, unit: tokens, period: { limit: 100_000, every: day } }\n";

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_clock_refuses_nobody() {
    let world = World::new(&plan("", TOKENS)).await;
    for (name, skew_ms, said) in [
        ("fast", 60_000, "ahead of the ledger's"),
        ("slow", -1_200_000, "behind the ledger's"),
        ("right", 0, ""),
    ] {
        let gateway = world.gateway(name, |config| config.clock_skew_ms = skew_ms).await;
        for _ in 0..3 {
            let answer = gateway.chat("acme", json!({"max_tokens": 1})).await;
            assert_eq!(answer.status, 200, "{name}: {}", answer.text);
        }
        let set = gateway.post("/admin/quota/set", &[], &json!({"tenantId": "acme", "used": 10})).await;
        assert_eq!(set.status, 200, "{name}: {}", set.text);

        let ready = gateway.get("/readyz", &[]).await;
        assert_eq!(ready.status, 200);
        assert!(ready.text.starts_with("ok\n") && ready.text.contains(said), "{name}: {}", ready.text);
        assert_eq!(ready.text == "ok\n", skew_ms == 0, "{name}: {}", ready.text);
        let metrics = gateway.get("/metrics", &[]).await.text;
        let value =
            metrics.lines().find_map(|line| line.strip_prefix("holdfast_gateway_clock_ahead_seconds "));
        let ahead_s: f64 = value.unwrap().parse().unwrap();
        // The estimate is as exact as the fastest answer was quick.
        assert!((ahead_s - skew_ms as f64 / 1_000.0).abs() < 10.0, "{name}: {ahead_s}");
    }
}
