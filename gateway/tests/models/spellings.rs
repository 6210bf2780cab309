//! Dated names and other spellings of a model, beside limits, routes, aliases and lists of allowed models.

use serde_json::json;

use super::{Provider, answered, ask, gateway, refusal};
use crate::api::reservations::{new_id, reserve};
use crate::record::rows;
use crate::world::{World, plan};

const PRICES: &str = "prices:
  unknown: { input: 0, output: 0 }
  models:
    big: { input: 3 EUR, output: 3 EUR }
    tiny: { input: 1 EUR, output: 1 EUR }
";
const MONEY: &str = "  money: { scope: tenant, unit: micros, period: { limit: 100 EUR, every: day } }\n";
const EACH: &str = "  each: { scope: tenant+model, unit: requests, period: { limit: 4, every: day } }\n";

fn once(id: &str, model: &str) -> String {
    format!(
        "  {id}: {{ scope: tenant, unit: requests, match: {{ model: \"{model}\" }}, period: {{ limit: 1, every: day }} }}\n"
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn all_spellings_share_a_balance_at_every_entry_point_and_none_is_free() {
    let world = World::new(&(plan("", &format!("{MONEY}{EACH}")) + PRICES)).await;
    let provider = Provider::answering(json!({})).await;
    let first = gateway(&world, "a", vec![provider.named("a", &[("smart", "vendor/big")])]).await;
    let second = gateway(&world, "b", vec![provider.named("a", &[])]).await;
    for (gateway, model) in
        [(&first, "smart"), (&second, "big-2026-01-31"), (&first, "BIG:nitro"), (&second, "big")]
    {
        answered(&ask(gateway, "acme", model).await);
    }
    assert_eq!(provider.last().body["model"], "big");
    assert_eq!(world.used("acme", "money").await, 4 * 3 * 1_100);

    refusal(&ask(&second, "acme", "us.vendor.big-v1:0").await, 429, "insufficient_quota");
    let behind_another = second.chat("acme", json!({"model": "tiny", "models": ["other/big"]})).await;
    refusal(&behind_another, 429, "insufficient_quota");
    let own = json!({"route": "chat", "model": "other/big", "amounts": {"requests": 1}});
    assert_eq!(reserve(&second, "acme", new_id(&world), own).await.status, 429);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_spelling_has_its_own_limits_and_route_beside_those_of_its_model() {
    let limits = [once("of-big", "big"), once("of-azure", "azure/*"), once("of-alias", "smart")].concat();
    let route = "  - { name: pinned, match: { model: big-2026-01-31 } }\n  - name: all\n";
    let world = World::new(&(plan("", &limits).replace("  - name: all\n", route) + PRICES)).await;
    let provider = Provider::answering(json!({})).await;
    let gateway = gateway(&world, "a", vec![provider.named("a", &[("smart", "own/big")])]).await;
    // What each model adds to the limits on `big`, on `azure/*` and on the alias, and its route.
    let cases = [
        ("big", [1, 0, 0], "all"),
        ("azure/big", [1, 1, 0], "all"),
        ("smart", [1, 0, 1], "all"),
        ("big-2026-01-31", [1, 0, 0], "pinned"),
        ("big-2026-02-01", [1, 0, 0], "all"),
    ];
    for (number, (model, wanted, route)) in cases.into_iter().enumerate() {
        let tenant = format!("tenant-{number}");
        answered(&ask(&gateway, &tenant, model).await);
        let mut used = Vec::new();
        for limit in ["of-big", "of-azure", "of-alias"] {
            used.push(world.used(&tenant, limit).await);
        }
        assert_eq!(used, wanted, "{model}");
        let row = rows(&gateway, &format!("where=kind=settlement&tenant={tenant}"), 1).await.remove(0);
        assert_eq!(row["route"], route, "{model}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_of_allowed_models_does_not_allow_other_spellings() {
    let lists = "allowed_models:\n  only-big: { match: { tenant: acme }, models: [big] }\n";
    let world = World::new(&(plan("", MONEY) + PRICES + lists)).await;
    let provider = Provider::answering(json!({})).await;
    let gateway = gateway(&world, "a", vec![provider.named("a", &[])]).await;
    answered(&ask(&gateway, "acme", "big").await);
    refusal(&ask(&gateway, "acme", "outside/big").await, 403, "model_not_allowed");
}
