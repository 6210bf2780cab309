//! Disks that were put back to an older copy, and power losses, which must never look like that.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use holdfast_node::peers::transport::Lane;
use holdfast_node::raft::{RaftSettings, RaftStartMode};
use holdfast_node::testing::SimDisk;
use holdfast_node::testing::network::{Delivery, Links};
use holdfast_node::testing::sim_disk::Loss;
use holdfast_sim_runtime::SimRuntime;
use openraft_rt::AsyncRuntime;

use crate::harness::{SOON, Sim, converged, founded, put, put_acked, run, settled};

/// Links on which some nodes get heartbeats and votes, but no log entries.
#[derive(Default)]
struct Starved(Mutex<BTreeSet<u64>>);

impl Starved {
    fn starve(&self, node: u64) {
        self.0.lock().unwrap().insert(node);
    }

    fn feed_all(&self) {
        self.0.lock().unwrap().clear();
    }
}

impl Links for Starved {
    fn deliver(&self, from: u64, to: u64, lane: Lane) -> Delivery {
        let starved = self.0.lock().unwrap();
        if lane != Lane::Control && (starved.contains(&from) || starved.contains(&to)) {
            return Delivery::Lost;
        }
        Delivery::After(Duration::from_micros(500))
    }
}

/// A cluster in which one member lags behind, and a copy of another member's disk is older than what it acknowledged.
struct Restored {
    sim: Sim,
    links: Arc<Starved>,
    leader: u64,
    /// The member whose disk is put back.
    old: u64,
    /// The member that lags behind. It knows by heartbeats what the others have acknowledged.
    lagging: u64,
    copy: SimDisk,
}

/// Commands that are acknowledged, the last ones only by the leader and the member whose disk will be put back.
const ACKNOWLEDGED: u64 = 10;

impl Restored {
    async fn new(seed: u64) -> Restored {
        let links = Arc::new(Starved::default());
        let latency = Arc::new(|_: u64| Duration::from_millis(1));
        let mut sim = Sim::new(&[1, 2, 3], RaftSettings::for_tests(), links.clone(), latency);
        sim.found().await.unwrap();
        let leader = settled(&sim).await;
        let (old, lagging) = (leader % 3 + 1, (leader + 1) % 3 + 1);
        for n in 1..=ACKNOWLEDGED / 2 {
            put_acked(&sim, n).await;
        }
        converged(&sim).await;
        sim.crash(old, Loss::Nothing, seed).await;
        let copy = sim.disk(old).copy().unwrap();
        sim.start(old, RaftStartMode::Normal).await.unwrap();
        converged(&sim).await;
        links.starve(lagging);
        for n in ACKNOWLEDGED / 2 + 1..=ACKNOWLEDGED {
            put_acked(&sim, n).await;
        }
        Restored { sim, links, leader, old, lagging, copy }
    }

    /// Stops the member and starts it on the older copy of its disk.
    async fn put_back(&mut self) {
        self.sim.crash(self.old, Loss::Nothing, 1).await;
        self.sim.replace_disk(self.old, self.copy.clone());
        self.sim.start(self.old, RaftStartMode::Normal).await.unwrap();
    }

    async fn wait_until_noticed(&self) {
        let old = self.old;
        let noticed = |sim: &Sim| lacks(sim, old).is_some();
        self.sim.wait_for("the older copy is noticed", SOON, noticed).await.unwrap();
        let why = self.sim.node(old).unwrap().old_copy().unwrap();
        assert!(why.contains("older copy") && why.contains(&format!("node {}", self.leader)), "{why}");
    }

    /// The leader is dead. The member that lags and the older copy must not elect a leader, which would forget the last commands.
    /// When the leader is back, all go on, and the member with the older copy catches up and votes again.
    async fn refuses_and_recovers(mut self) {
        self.links.feed_all();
        SimRuntime::sleep(Duration::from_secs(5)).await;
        assert_eq!(self.sim.leader(), None, "a leader was elected without acknowledged entries");
        assert!(lacks(&self.sim, self.old).is_some());

        self.sim.start(self.leader, RaftStartMode::Normal).await.unwrap();
        let old = self.old;
        let whole = |sim: &Sim| lacks(sim, old).is_none();
        self.sim.wait_for("the member has caught up", SOON, whole).await.unwrap();
        let leader = settled(&self.sim).await;
        assert!(converged(&self.sim).await >= ACKNOWLEDGED);
        // Without its vote, the two that are left could not elect a leader.
        let dead = if leader == old { self.lagging } else { leader };
        self.sim.crash(dead, Loss::All, 7).await;
        put_acked(&self.sim, 1_000).await;
        assert!(converged(&self.sim).await > ACKNOWLEDGED);
    }
}

fn lacks(sim: &Sim, node: u64) -> Option<u64> {
    sim.node(node)?.status().lacks_until
}

#[test]
fn the_disk_is_put_back_and_then_the_leader_dies() {
    for seed in holdfast_seeds::below(5) {
        run(seed, async move {
            let mut restored = Restored::new(seed).await;
            // The leader dies before it has sent the missing entries.
            restored.links.starve(restored.old);
            restored.put_back().await;
            restored.wait_until_noticed().await;
            restored.sim.crash(restored.leader, Loss::All, seed).await;
            restored.refuses_and_recovers().await;
        });
    }
}

#[test]
fn the_leader_dies_and_then_the_disk_is_put_back() {
    for seed in holdfast_seeds::below(5) {
        run(seed, async move {
            let mut restored = Restored::new(seed).await;
            // What the third member knows is on its disk, so it may lose power, too.
            let (old, lagging) = (restored.old, restored.lagging);
            let last = restored.sim.node(old).unwrap().status().last_index.unwrap();
            let stored = |sim: &Sim| {
                let file = sim.disk(lagging).contents("witness").unwrap_or_default();
                let text = String::from_utf8(file).unwrap();
                let line = text.lines().find(|line| line.starts_with(&format!("member {old} ")));
                line.is_some_and(|line| line.ends_with(&format!(" index {last}")))
            };
            restored.sim.wait_for("the third member stores what it heard", SOON, stored).await.unwrap();
            restored.sim.crash(restored.leader, Loss::All, seed).await;
            restored.sim.crash(lagging, Loss::All, seed).await;
            restored.sim.start(lagging, RaftStartMode::Normal).await.unwrap();
            restored.put_back().await;
            restored.wait_until_noticed().await;
            restored.refuses_and_recovers().await;
        });
    }
}

#[test]
fn the_leader_sends_the_rest_to_an_older_copy() {
    for seed in holdfast_seeds::below(5) {
        run(seed, async move {
            let mut restored = Restored::new(seed).await;
            restored.links.feed_all();
            restored.put_back().await;
            assert!(converged(&restored.sim).await >= ACKNOWLEDGED);
            let old = restored.old;
            let whole = |sim: &Sim| lacks(sim, old).is_none();
            restored.sim.wait_for("it has its vote back", SOON, whole).await.unwrap();
            assert!(restored.sim.nodes().all(|(_, node)| node.status().fatal.is_none()));
        });
    }
}

/// One of the other members is down, and the other one has no vote yet. If the leader gave leadership up, nobody could take it.
#[test]
fn a_leader_goes_on_while_no_other_member_can_lead() {
    run(6, async {
        let mut restored = Restored::new(6).await;
        let (leader, old, down) = (restored.leader, restored.old, restored.lagging);
        restored.links.starve(old);
        restored.put_back().await;
        restored.wait_until_noticed().await;
        restored.sim.crash(down, Loss::All, 6).await;
        let is_known = |sim: &Sim| {
            let members = sim.node(leader).unwrap().status().members;
            members.iter().any(|member| member.node_id == old && member.lacks_until.is_some())
        };
        restored.sim.wait_for("the leader knows of the older copy", SOON, is_known).await.unwrap();
        // After this silence, the other one counts as down.
        SimRuntime::sleep(Duration::from_secs(1)).await;
        for to in [None, Some(old), Some(down)] {
            assert_eq!(restored.sim.node(leader).unwrap().transfer_leader(to).await, None, "{to:?}");
        }
        // For a while nobody answers, as during the installation of a large snapshot.
        restored.sim.machine(old).pause();
        SimRuntime::sleep(Duration::from_secs(1)).await;
        assert!(put(&restored.sim, leader, 500).await.is_err());
        restored.sim.machine(old).resume();
        restored.links.feed_all();
        put_acked(&restored.sim, 1_000).await;
        assert_eq!(restored.sim.leader(), Some(leader));
    });
}

/// Also cuts a leader off with entries that no other member gets, so that the next leader removes them from its log.
#[test]
fn a_power_loss_never_looks_like_an_older_copy() {
    for seed in holdfast_seeds::below(4) {
        run(seed, async move {
            let (mut sim, wires, _) = founded(seed).await;
            for round in 0..5u64 {
                for n in 0..5 {
                    put_acked(&sim, round * 100 + n).await;
                }
                let cut_off = settled(&sim).await;
                wires.isolate(cut_off, &[1, 2, 3]);
                let _ = put(&sim, cut_off, round * 100 + 50).await;
                put_acked(&sim, round * 100 + 60).await;
                wires.heal();
                // The next power loss may come while the log is being repaired.
                SimRuntime::sleep(Duration::from_millis(seed * 7)).await;
                let loss = [Loss::All, Loss::Suffix, Loss::Random][(round % 3) as usize];
                for id in 1..=3 {
                    sim.crash(id, loss, seed + round + id).await;
                }
                for id in 1..=3 {
                    sim.start(id, RaftStartMode::Normal).await.unwrap();
                }
                let elected = |sim: &Sim| {
                    for (id, _) in sim.nodes() {
                        assert_eq!(lacks(sim, id), None, "node {id}, round {round}, seed {seed}");
                    }
                    sim.leader().is_some()
                };
                sim.wait_for("a leader", SOON, elected).await.unwrap();
            }
            converged(&sim).await;
        });
    }
}
