//! A ledger that is late, busy or away.

use std::assert_matches;
use std::time::Duration;

use holdfast_client::admission::memory::Condition;
use holdfast_client::{CallError, ErrorReason, Usage};
use tokio::time::Instant;

use super::{SHARDS, TOKENS, World, asking, get_shards, pass_seconds, plan, reason, tokens};

/// gateway/tests/admission/table.rs has the same rows for a real node.
#[tokio::test(start_paused = true)]
async fn the_route_decides_if_the_ledger_does_not() {
    let routes = ["", SHARDS, "    on_unavailable: open\n", "    rollout: shadow\n"];
    // The tokens that are booked in the end. `None`: the request is refused.
    for (condition, row) in [
        (Condition::Healthy, [Some(3), Some(3), Some(3), Some(0)]),
        (Condition::Away, [None, Some(3), Some(0), Some(0)]),
        (Condition::Late, [None, Some(3), Some(0), Some(0)]),
        (Condition::Busy, [None, None, None, Some(0)]),
    ] {
        for (route, expected) in routes.into_iter().zip(row) {
            let world = World::new(&plan(route, TOKENS));
            let limiter = world.open();
            get_shards(&limiter, &[asking(50)]).await;
            world.ledger.set_condition(condition);
            let began = Instant::now();
            let admitted = limiter.admit(asking(5)).await;
            assert!(began.elapsed() < Duration::from_millis(5_100), "the deadline holds");
            assert_eq!(admitted.is_ok(), expected.is_some(), "{condition:?} on {route}: {admitted:?}");
            if let Ok(admitted) = admitted {
                admitted.settle(tokens(3)).await;
            }
            pass_seconds(15).await;
            assert_eq!(
                limiter.is_ready(),
                expected.is_some() || condition == Condition::Busy,
                "{condition:?} on {route}"
            );
            world.ledger.set_condition(Condition::Healthy);
            pass_seconds(15).await;
            assert_eq!(world.used("acme", "tokens").await, expected.unwrap_or(0), "{condition:?} on {route}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_limiter_that_starts_in_an_outage_admits_when_it_has_the_plan() {
    let world = World::new(&plan("    on_unavailable: open\n", TOKENS));
    world.ledger.set_condition(Condition::Away);
    let limiter = world.open();
    assert_matches!(limiter.admit(asking(5)).await, Err(CallError::Unavailable(_)));
    assert!(!limiter.is_ready());
    world.ledger.set_condition(Condition::Healthy);
    pass_seconds(10).await;
    assert!(limiter.is_ready());
    limiter.clone().close().await;
    assert!(!limiter.is_ready());
}

#[tokio::test(start_paused = true)]
async fn usage_outlasts_an_outage_that_is_longer_than_its_deadline_and_its_shard() {
    let world = World::new(&plan(&format!("{SHARDS}    usage_deadline: 30s\n"), TOKENS));
    let limiter = world.open();
    get_shards(&limiter, &[asking(50)]).await;
    let before = limiter.admit(asking(100)).await.unwrap();
    world.ledger.set_condition(Condition::Away);
    before.settle(tokens(200)).await;
    limiter.admit(asking(10)).await.unwrap().settle(tokens(30)).await;
    limiter.admit(asking(4)).await.unwrap().meter().record(Usage::unknown());
    pass_seconds(400).await;
    assert_eq!(reason(limiter.admit(asking(1))).await, ErrorReason::Unreachable, "the shard has expired");
    world.ledger.set_condition(Condition::Healthy);
    pass_seconds(20).await;
    assert_eq!(world.used("acme", "tokens").await, 234);
}

#[tokio::test(start_paused = true)]
async fn a_breach_freezes_an_open_route_in_an_outage_too() {
    let world = World::new(&plan("    on_unavailable: open\n    execution_max: { tokens: 100 }\n", TOKENS));
    let limiter = world.open();
    limiter.admit(asking(10)).await.unwrap().settle(tokens(500)).await;
    pass_seconds(1).await;
    world.ledger.set_condition(Condition::Away);
    assert_eq!(reason(limiter.admit(asking(1))).await, ErrorReason::RejectedFrozen);
}

#[tokio::test(start_paused = true)]
async fn a_stop_returns_the_shards_and_ends_without_the_ledger_too() {
    for condition in [Condition::Healthy, Condition::Late, Condition::Away] {
        let world = World::new(&plan(SHARDS, TOKENS));
        let limiter = world.open();
        get_shards(&limiter, &[asking(50)]).await;
        let _running = limiter.admit(asking(10)).await.unwrap();
        world.ledger.set_condition(condition);
        tokio::time::timeout(Duration::from_secs(40), limiter.close()).await.unwrap();
        assert_eq!(world.line("acme", "tokens").in_shards == 0, condition == Condition::Healthy);
    }
}
