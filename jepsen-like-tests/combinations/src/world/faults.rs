//! Inflicts the faults of a case, and waits until the gateways have recovered.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::sleep;

use super::World;
use super::clock::wait_until;
use super::ledger::{GATEWAYS, NodePath};
use crate::case::Scheduled;
use crate::case::acts::Fault;
use crate::case::setup::OnUnavailable;
use crate::history::DoneFault;

/// Shards are refused if a budget is nearly used up, so a fault waits for them only briefly.
const SHARDS_PATIENCE: Duration = Duration::from_millis(800);

const LEADER_DOWN_TIME: Duration = Duration::from_millis(400);

impl World {
    pub(super) async fn wait_for_shards(&self) {
        if self.case.setup.routes.on_unavailable == OnUnavailable::Shard {
            wait_until(SHARDS_PATIENCE, async || self.have_gateways("shards", &|shards| shards > 0).await)
                .await;
        }
    }

    /// Returns when the fault has ended. `None` if its event never came.
    pub(super) async fn inflict(&self, scheduled: &Scheduled<Fault>) -> Option<DoneFault> {
        let Scheduled { trigger, what: fault, .. } = *scheduled;
        if !self.triggers.wait_for(trigger).await {
            return None;
        }
        let began_ms = self.clock.now_ms();
        self.fault_began_ms.store(began_ms, Ordering::SeqCst);
        match fault {
            Fault::CutOff { gateway, for_ms } => {
                // The gateway would otherwise change to the nodes' public addresses.
                let is_its_path = |path: &NodePath| path.gateway.is_none_or(|owner| owner == gateway);
                self.set_cut(is_its_path, true);
                sleep(Duration::from_millis(for_ms)).await;
                self.set_cut(is_its_path, false);
            }
            Fault::Outage { for_ms } => {
                let nodes =
                    self.ledger.paths().iter().filter(|path| path.gateway.is_none()).map(|path| path.node);
                self.kill_nodes(nodes.collect(), Duration::from_millis(for_ms)).await;
            }
            Fault::KillLeader => {
                self.kill_nodes(vec![self.ledger.find_leader().await], LEADER_DOWN_TIME).await
            }
            Fault::KillGateway { gateway } => self.gateways.kill(gateway).await,
        }
        Some(DoneFault { fault, trigger, began_ms, recovered_ms: u64::MAX })
    }

    fn set_cut(&self, is_chosen: impl Fn(&NodePath) -> bool, is_cut: bool) {
        for path in self.ledger.paths().iter().filter(|path| is_chosen(path)) {
            path.network.cut_all(is_cut);
        }
    }

    /// A node in this process can only stop in order. Its clients see a crash, since their calls under way get no answer.
    async fn kill_nodes(&self, nodes: Vec<usize>, down_time: Duration) {
        let leads_to_them = |path: &NodePath| nodes.contains(&path.node);
        self.set_cut(leads_to_them, true);
        for path in self.ledger.paths().iter().filter(|path| leads_to_them(path)) {
            path.network.reset();
        }
        let stopped = nodes.clone();
        self.ledger.change_cluster(move |cluster| cluster.stop_all(&stopped)).await;
        self.set_cut(leads_to_them, false);
        sleep(down_time).await;
        for node in nodes.iter().copied() {
            self.ledger.change_cluster(move |cluster| cluster.start(node)).await;
        }
    }

    pub(super) async fn recover(&self, mut done: DoneFault) {
        for gateway in 0..GATEWAYS {
            let reaches_ledger = async || {
                self.gateways.get(gateway, "/readyz").await.is_some_and(|ready| ready.text == "ok\n")
            };
            self.expect_soon("the gateways reach the ledger", reaches_ledger).await;
        }
        let are_journals_empty =
            async || self.have_all("journal_operations", &|operations| operations == 0).await;
        self.expect_soon("the journals are empty", are_journals_empty).await;
        self.wait_for_rest().await;
        done.recovered_ms = self.clock.now_ms();
        self.fault_began_ms.store(u64::MAX, Ordering::SeqCst);
        self.faults.lock().push(done);
    }
}
