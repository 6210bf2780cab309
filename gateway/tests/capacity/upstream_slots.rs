//! A request that waits for one of an upstream's own `slots` holds nothing.

use futures_util::future::join_all;
use serde_json::json;

use super::endless;
use super::lines::{ACME, PendingChat, count_open, set_upstreams};
use crate::cluster::eventually;
use crate::world::{World, plan};

#[tokio::test(flavor = "multi_thread")]
async fn a_job_for_a_slow_server_leaves_its_teams_slots_to_colleagues() {
    for line in ["", ", wait_max: 1m"] {
        let parallel = format!("  parallel: {{ scope: tenant, unit: slots, concurrency: 3{line} }}\n");
        let world = World::new(&plan("", &parallel)).await;
        let gateway = world
            .gateway("a", |config| {
                set_upstreams(config, &[("own", &["large"]), ("provider", &["small"])]);
                config.upstreams[0].slots = 1;
                config.upstreams[0].waiting_max = 8;
            })
            .await;
        let running = gateway.begin("acme", &[], &endless()).await;
        let job =
            Vec::from_iter((0..9).map(|_| PendingChat::send(&gateway, &[ACME], json!({"max_tokens": 1}))));
        eventually("the server's line is full", async || {
            job.iter().any(PendingChat::has_ended).then_some(())
        })
        .await;
        assert_eq!(count_open(&world).await, 1);
        assert_eq!(gateway.chat("acme/bo", json!({"model": "small"})).await.status, 200);

        drop(running);
        let answers = join_all(job.into_iter().map(PendingChat::read)).await;
        assert!(answers.iter().filter(|answer| answer.status == 200).count() >= 4);
        assert!(answers.iter().all(|answer| answer.status == 200 || answer.text.contains("upstream_busy")));
    }
}
