//! What Envoy's requests add to the traffic that operators see.

use crate::cluster::eventually;
use crate::envoy::client::{Code, EnvoyClient, Said};
use crate::world::{World, plan};

const LIMITS: &str = "  all: { scope: tenant, unit: requests, period: { limit: 2, every: lifetime } }\n";

#[tokio::test(flavor = "multi_thread")]
async fn requests_of_envoy_are_counted() {
    let mut world = World::new(&plan("    on_unavailable: open\n", LIMITS)).await;
    let envoy = EnvoyClient::new(&world, |config| {
        (config.traffic_round_ms, config.envoy.deadline_ms) = (20, 2_000);
    })
    .await;
    let acme: Said<'_> = &[("tenant", "acme"), ("model", "large")];
    for wanted in [Code::Ok, Code::Ok, Code::OverLimit] {
        assert_eq!(envoy.ask(&[acme], 1).await.unwrap().overall_code(), wanted);
    }
    // Also while the ledger does not answer.
    world.cluster.stop(0);
    assert_eq!(envoy.ask(&[acme], 1).await.unwrap().overall_code(), Code::Ok);
    world.cluster.start(0);
    eventually("all are reported", async || {
        let hours = world.ledger.traffic(0, Some("acme")).await.ok()?.hours;
        let answered = hours.iter().flat_map(|hour| &hour.answered).filter(|row| row.model == "large");
        let refused = hours.iter().flat_map(|hour| &hour.refused).filter(|row| row.limit == "all");
        let requests =
            (answered.map(|row| row.requests).sum::<u64>(), refused.map(|row| row.requests).sum::<u64>());
        (requests == (3, 1)).then_some(())
    })
    .await;
}
