//! The holds of agents guard a budget, but neither refuse nor degrade work that it can pay for.

use futures_util::future::join_all;
use serde_json::json;

use super::{PRICES, as_first_turn, begin, endless, turn};
use crate::api::reservations::new_id;
use crate::capacity::guide::name_upstream;
use crate::client::read;
use crate::world::{World, plan};

const DAY: &str = "  day: { scope: tenant, unit: micros, period: { limit: 10 EUR, every: lifetime } }\n";

#[tokio::test(flavor = "multi_thread")]
async fn a_conversation_below_a_price_tier_may_use_the_end_of_a_budget() {
    // The estimate is 307 000 tokens. They cost 2.45 EUR at the lower price, and 4.91 EUR at the higher one.
    let conversation = turn("long", 230_000);
    for (left, turn, status) in [
        (2_550_000, conversation.clone(), 200),
        (2_450_000, conversation.clone(), 429),
        (4_900_000, as_first_turn(conversation), 429),
        (5_900_000, turn("long", 280_000), 429),
    ] {
        let world = World::new(&(plan("", DAY) + PRICES)).await;
        let gateway = world.gateway("a", name_upstream("anthropic")).await;
        let used =
            json!({"id": new_id(&world).to_string(), "route": "chat", "used": {"micros": 10_000_000 - left}});
        assert_eq!(gateway.post("/v1/usage", &[("x-tenant", "acme")], &used).await.status, 200);
        let answer = read(begin(&gateway, "ada", &[], &turn).await).await;
        assert_eq!(answer.status, status, "{left}: {}", answer.text);
        if let Some(sent) = world.seen.requests().pop() {
            assert!((3_100..3_300).contains(&sent.max_tokens.unwrap()), "{:?}", sent.max_tokens);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_holds_of_other_sessions_degrade_nobody() {
    let route = "    degrade: { heavy: { model: { opus: sonnet } } }\n";
    let world = World::new(&(plan(route, DAY) + PRICES)).await;
    let gateways = world.gateways(name_upstream("anthropic")).await;
    let turn = endless(turn("opus", 20_000));
    let running = join_all((0..4).map(|_| begin(&gateways, "ada", &[], &turn))).await;
    assert!(running.iter().all(|response| response.status() == 200));
    assert_eq!(world.line("acme", None, "day").await.remaining, Some(0));
    assert!(world.seen.requests().iter().all(|request| request.model == "opus"));

    let fifth = read(begin(&gateways, "ada", &[], &turn).await).await;
    assert_eq!((fifth.status.as_u16(), &fifth.headers["x-should-retry"]), (429, &"true".parse().unwrap()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_that_is_shortened_and_degraded_is_told_its_real_maximum() {
    let route = "    degrade: { light: { max_tokens: 2048 } }\n";
    let world = World::new(&(plan(route, DAY) + PRICES)).await;
    let gateway = world.gateway("a", name_upstream("anthropic")).await;
    let used = json!({"id": new_id(&world).to_string(), "route": "chat", "used": {"micros": 8_100_000}});
    assert_eq!(gateway.post("/v1/usage", &[("x-tenant", "acme")], &used).await.status, 200);
    let response = begin(&gateway, "ada", &[], &turn("opus", 100)).await;
    assert_eq!(response.headers()["x-quota-granted-tokens"], "2048");
}
