//! Emergency shards make room for requests, but only where that helps.

use holdfast_client::admission::memory::Condition;
use holdfast_client::{Request, Tier, Unit};

use super::{SHARDS, TOKENS, World, asking, get_shards, pass_seconds, plan, tokens};

#[tokio::test(start_paused = true)]
async fn a_refusal_returns_only_the_shards_that_its_limit_matches() {
    let reports =
        "  reports: { scope: global, unit: slots, match: { route: reports }, concurrency: { limit: 8 } }\n";
    let world = World::new(&plan(SHARDS, &format!("{TOKENS}{reports}")));
    let limiter = world.open();
    get_shards(&limiter, &[asking(50), Request::new("beta", "reports").tokens(50)]).await;
    assert!(world.line("beta", "tokens").in_shards > 0);
    limiter.admit(Request::new("beta", "reports").amount(Unit::Slots, 8)).await.unwrap_err();
    pass_seconds(1).await;
    assert_eq!(world.line("beta", "tokens").in_shards, 0, "it does not wait for a round");
    world.ledger.set_condition(Condition::Away);
    limiter.admit(asking(5)).await.unwrap().release().await;
}

#[tokio::test(start_paused = true)]
async fn a_budget_is_not_refused_for_what_a_shard_holds() {
    let world = World::new(&plan(SHARDS, TOKENS));
    let limiter = world.open();
    get_shards(&limiter, &[asking(50)]).await;
    assert_eq!(world.line("acme", "tokens").in_shards, 250);
    let mut tier = Tier::Normal;
    for number in 0..100 {
        let admitted = limiter.admit(asking(10)).await;
        let admitted = admitted.unwrap_or_else(|error| panic!("request {number} at {tier:?}: {error}"));
        tier = admitted.tier();
        admitted.settle(tokens(10)).await;
        pass_seconds(1).await;
    }
    assert_eq!(tier, Tier::DegradedHeavy);
}
