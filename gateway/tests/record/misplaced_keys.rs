//! An API key that is sent in place of a model never reaches the usage record.

use holdfast_client::{Client, Limiter, LimiterOptions, Request, Usage};
use serde_json::json;

use super::{assert_has, rows};
use crate::admission::entry_points::{ENTRY_POINTS, EntryPoints, Outcome};
use crate::api::reservations::{ask, new_id, post, reserve, with};
use crate::envoy::client::EnvoyClient;
use crate::envoy::reports::count_tokens;
use crate::world::{World, plan};

const KEY: &str = "sk-a1b2c3d4e5f6g7h8";
const LIMITS: &str =
    "  tokens: { scope: tenant, unit: tokens, period: { limit: 100000, every: lifetime } }\n";

#[tokio::test(flavor = "multi_thread")]
async fn every_entry_point_refuses_a_key_as_the_model() {
    let mut world = World::new(&plan("    on_unavailable: open\n", LIMITS)).await;
    let entries = EntryPoints::start(&world, &world.cluster.configs[0].client.listen, 30_000).await;
    for entry in ENTRY_POINTS {
        assert_eq!(entries.ask(&world, entry, "acme", KEY, 5).await, Outcome::Invalid, "{entry:?}");
        let with_provider = format!("openai/{KEY}");
        assert_eq!(
            entries.ask(&world, entry, "acme", &with_provider, 5).await,
            Outcome::Invalid,
            "{entry:?}"
        );
    }
    let answer = entries.gateway.chat("acme", json!({"models": ["large", KEY]})).await;
    assert_eq!(answer.status, 400, "{}", answer.text);
    assert!(answer.text.contains("looks like an API key") && !answer.text.contains(KEY), "{}", answer.text);

    world.cluster.stop(0);
    for entry in ENTRY_POINTS {
        assert_eq!(entries.ask(&world, entry, "acme", KEY, 5).await, Outcome::Invalid, "{entry:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn usage_with_a_key_as_the_model_is_booked_as_redacted() {
    let world = World::new(&plan("", LIMITS)).await;
    let envoy = EnvoyClient::new(&world, count_tokens).await;
    let gateway = world.gateway("http", |_| {}).await;
    let options = LimiterOptions::new("own", world.config("own", |_| {}).data_dir);
    let client = Client::builder([world.cluster.configs[0].client.listen.as_str()]);
    let limiter = Limiter::open(client, options).await.unwrap();

    let id = new_id(&world).to_string();
    let report =
        json!({"id": id, "route": "chat", "model": KEY, "used": {"tokens": 7}, "details": {"model": KEY}});
    with(200, &ask(&gateway, "report", "POST", "/v1/usage", report).await);

    let id = new_id(&world);
    let held = json!({"route": "chat", "model": "large", "amounts": {"tokens": 50}, "start": {}});
    with(200, &reserve(&gateway, "settle", id, held).await);
    let settlement = json!({"used": {"tokens": 7}, "details": {"model": KEY}});
    with(200, &post(&gateway, "settle", id, "settle", settlement).await);

    envoy.count(&[&[("tenant", "envoy"), ("model", KEY), ("usage", "tokens")]], 7).await;

    let admitted = limiter.admit(Request::new("limiter", "chat").model("large").tokens(50)).await.unwrap();
    admitted.meter().record(Usage::new(KEY, 3, 4));
    admitted.finish().await;

    for (tenant, wanted) in [
        ("report", json!({"tokens": 7, "model": "redacted", "answered_model": "redacted"})),
        ("settle", json!({"tokens": 7, "model": "large", "answered_model": "redacted"})),
        ("envoy", json!({"tokens": 7, "model": "redacted"})),
        ("limiter", json!({"tokens": 7, "model": "large", "answered_model": "redacted"})),
    ] {
        let row = rows(&gateway, &format!("tenant={tenant}"), 1).await.remove(0);
        assert_has(&row, wanted);
        assert!(!row.to_string().contains(KEY), "{row:#}");
    }
}
