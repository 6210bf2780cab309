//! The row of a forwarded request says how long it has waited for limits.

use std::time::Instant;

use holdfast_client::Request;
use serde_json::{Value, json};

use super::{assert_has, rows};
use crate::cluster::eventually;
use crate::world::{RunningGateway, World, plan};

const SLOT: &str = "  slot: { scope: tenant, unit: slots, concurrency: { limit: 1 }, wait_max: 1m }\n";

/// Sends the gateway's first chat while the only slot is taken, and then frees the slot. Returns the chat's row.
async fn chat_after_a_wait(world: &World, gateway: &RunningGateway) -> Value {
    let mut running = world.ledger.reserve(Request::new("acme", "chat")).await.unwrap();
    let free_the_slot = async {
        eventually("the ledger has refused the chat once", async || {
            let page = gateway.get("/metrics", &[]).await.text;
            let asks = page
                .lines()
                .find_map(|line| line.strip_prefix("holdfast_gateway_admission_seconds_count "))?;
            (asks != "0").then_some(())
        })
        .await;
        running.release().await.unwrap();
    };
    let (answer, ()) = tokio::join!(gateway.chat("acme", json!({"max_tokens": 1})), free_the_slot);
    assert_eq!(answer.status, 200, "{}", answer.text);
    rows(gateway, "tenant=acme&kind=settlement", 1).await.remove(0)
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_chat_that_has_waited_has_waited_ms() {
    let world = World::new(&plan("", SLOT)).await;
    let gateway = world.gateway("a", |_| {}).await;
    let began = Instant::now();
    let row = chat_after_a_wait(&world, &gateway).await;
    let waited_ms = u128::from(row["waited_ms"].as_u64().unwrap_or(0));
    assert!((1..=began.elapsed().as_millis()).contains(&waited_ms), "{row:#}");
    assert_eq!(row["waited_for"], "slot");

    assert_eq!(gateway.chat("beta", json!({"max_tokens": 1})).await.status, 200);
    assert_has(
        &rows(&gateway, "tenant=beta&kind=settlement", 1).await[0],
        json!({"waited_ms": null, "waited_for": null}),
    );
    assert_has(&rows(&gateway, "where=waited_ms%3E=1", 1).await[0], json!({"id": row["id"]}));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_label_named_waited_ms_is_found_with_its_prefix() {
    let labels =
        "labels: { waited_ms: { from: tenant } }\ntenants: { acme: { labels: { waited_ms: long } } }\n";
    let world = World::new(&plan("", &format!("{SLOT}{labels}"))).await;
    let gateway = world.gateway("a", |_| {}).await;
    assert_eq!(gateway.chat("acme", json!({"max_tokens": 1})).await.status, 200);
    let row = rows(&gateway, "kind=settlement&where=label:waited_ms=long", 1).await.remove(0);
    assert_has(&row, json!({"labels": {"waited_ms": "long"}, "waited_ms": null}));
}
