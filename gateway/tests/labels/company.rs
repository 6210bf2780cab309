//! All levels of a company in one reservation.

use futures_util::future::join_all;
use holdfast_proto::ledger::credential::KeyOptions;

use super::{LABELS, ask, key, labels};
use crate::cluster::eventually;
use crate::world::{World, plan};

/// Each limit with its scope.
const LEVELS: [(&str, &str); 7] = [
    ("company", "global"),
    ("department", "department"),
    ("team", "tenant"),
    ("person", "tenant+user"),
    ("key", "tenant+key"),
    ("model", "tenant+model"),
    ("run", "tenant+run"),
];

/// A plan in which one limit has this amount, and all others have room.
fn plan_with(narrowest: &str, amount: u64) -> String {
    let limit = |(id, scope): &(&str, &str)| {
        let amount = if *id == narrowest { amount } else { 100_000 };
        format!(
            "  {id}: {{ scope: {scope}, unit: requests, period: {{ limit: {amount}, every: lifetime }} }}\n"
        )
    };
    plan("", &LEVELS.iter().map(limit).collect::<String>()) + LABELS
}

#[tokio::test(flavor = "multi_thread")]
async fn company_department_team_person_key_model_and_run_bind_in_one_reservation() {
    let world = World::new(&plan_with("", 0)).await;
    let key = key(&world, "laptop", "acme/ada", KeyOptions::default()).await;
    let gateways = [world.gateway("a", |_| {}).await, world.gateway("b", |_| {}).await];
    let of_request = labels(&[("key", "laptop"), ("run", "r1")]);
    let mut admitted = 0;
    for (room, (narrowest, _)) in (11..).zip(LEVELS) {
        admitted += room;
        world.ledger.publish_plan(&plan_with(narrowest, admitted), None, false, "test").await.unwrap();
        let callers = (0..200).map(|caller| ask(&gateways[caller % 2], &key, &[("x-run-id", "r1")]));
        let (passed, refused): (Vec<_>, Vec<_>) =
            join_all(callers).await.into_iter().partition(|answer| answer.status == 200);
        assert_eq!((passed.len() as u64, world.seen.count()), (room, admitted), "{narrowest}");
        for answer in refused {
            assert_eq!(answer.status, 429, "{}", answer.text);
            assert_eq!(answer.document()["error"]["limit"], narrowest);
        }

        let id = passed[0].headers["x-holdfast-reservation"].to_str().unwrap();
        let receipt = gateways[0].get(&format!("/v1/reservations/{id}"), &[]).await.document();
        assert_eq!(receipt["legs"].as_array().unwrap().len(), LEVELS.len());
        let lines = eventually("nothing is held any more", async || {
            let mut lines = world.ledger.quota_global(&Default::default()).await.unwrap().lines;
            lines.extend(world.ledger.quota_with("acme", Some("ada"), &of_request).await.unwrap().lines);
            lines.iter().all(|line| line.held == 0).then_some(lines)
        })
        .await;
        let used: Vec<u64> = lines.iter().map(|line| line.used).collect();
        assert_eq!(used, [admitted; LEVELS.len()], "a refusal uses nothing: {lines:?}");
    }
    world.audit().await;
}
