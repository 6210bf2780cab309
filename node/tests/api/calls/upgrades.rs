//! `Upgrades` tells the rules version of the cluster.

use std::process::Command;

use holdfast_ledger::rules::{RULES_FLOOR, RULES_VERSION_MAX};
use holdfast_node::serve::{Ports, Running, StartMode};
use holdfast_proto::v1;
use holdfast_proto::v1::upgrades_client::UpgradesClient;

use crate::client::*;
use crate::cluster::{Cluster, eventually};

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_is_behind_knows_that_the_upgrade_is_finished() {
    let mut cluster = Cluster::found(3, |config| {
        config.rules_version = RULES_FLOOR;
        // With shorter times, a busy machine changes the leader.
        config.raft.heartbeat_ms = 200;
        config.raft.election_ms_min = 800;
        config.raft.election_ms_max = 1_200;
    });
    publish(cluster.channel(cluster.leader().await), &plan_for_earlier_rules()).await;
    cluster.stop_all(&[0, 1, 2]);
    let data = &cluster.configs[0].data_dir;
    let earlier_data = data.with_extension("earlier");
    assert!(Command::new("cp").arg("-a").args([data, &earlier_data]).status().unwrap().success());
    for node in 0..3 {
        cluster.configs[node].rules_version = RULES_VERSION_MAX;
        cluster.start(node);
    }
    eventually("the upgrade is finished", async || {
        let finish = v1::FinishUpgradeRequest { actor: "ops".into(), ..Default::default() };
        UpgradesClient::new(cluster.channel(cluster.leader().await)).finish(finish).await.ok()
    })
    .await;

    // The first member goes back to its earlier data, and the leader's entries no longer reach it.
    cluster.stop(0);
    let config = &mut cluster.configs[0];
    config.data_dir = earlier_data;
    config.peer.advertise = std::mem::replace(&mut config.peer.listen, "127.0.0.1:0".into());
    cluster.start(0);

    let ask = async |only_this| {
        let request = v1::UpgradeStatusRequest { only_this };
        UpgradesClient::new(cluster.channel(0)).status(request).await.unwrap().into_inner().rules_version
    };
    eventually("it tells the version of the others", async || {
        (ask(false).await == RULES_VERSION_MAX).then_some(())
    })
    .await;
    assert!(ask(true).await < RULES_VERSION_MAX);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_node_does_not_open_its_data_beside_nodes_from_before_the_floor() {
    let mut cluster = Cluster::found(3, |config| config.rules_version = RULES_FLOOR - 1);
    publish(cluster.channel(cluster.leader().await), &plan_for_earlier_rules()).await;
    cluster.stop(0);
    cluster.configs[0].rules_version = RULES_VERSION_MAX;
    let config = cluster.configs[0].clone();
    let list_files =
        || Command::new("ls").args(["-lR", "--full-time"]).arg(&config.data_dir).output().unwrap().stdout;
    let before = list_files();
    let start = || Running::start(&config, Ports::bind(&config).unwrap(), StartMode::Normal).err();
    let refused = std::thread::scope(|scope| scope.spawn(start).join()).unwrap().unwrap();
    assert!(refused.to_string().contains("runs a release before 0.9.0"), "{refused}");
    assert_eq!(list_files(), before);
}
