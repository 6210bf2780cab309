//! Faults of real processes that go on while a majority of the nodes is healthy. The [`Probe`] checks that the cluster
//! still serves writes and reads.

use std::time::Duration;

use futures_util::future::join_all;
use holdfast_client::Client;
use holdfast_interleavings::seed;
use rand::RngExt;
use rand::seq::SliceRandom;

use crate::network::OUTSIDE;
use crate::probe::{Probe, SLOW_ROUND_TRIPS};
use crate::torment::client::ClusterClient;
use crate::torment::cluster::ClusterError;
use crate::torment::faults::FaultKind;
use crate::torment::nemesis::{Nemesis, name};
use crate::torment::run::RunError;

/// The client number of the probe.
const PROBE: u32 = 3_000_001;

/// Longest duration of a call with its retries.
const CALL_TIMEOUT: Duration = Duration::from_secs(4);

/// The times of a sync under [`FaultKind::SlowSyncs`].
const SLOW_SYNCS: [Duration; 2] = [Duration::from_millis(500), Duration::from_secs(2)];

/// How long the nodes may still act on a fault of the period before, such as a wrong clock.
const RECOVERY: Duration = Duration::from_secs(3);

impl Nemesis<'_> {
    /// Begins a fault in a healthy cluster, and checks that the cluster serves. Healing ends the fault.
    pub(in crate::torment) async fn check_liveness(&mut self, kind: FaultKind) -> Result<String, RunError> {
        tokio::time::sleep(RECOVERY).await;
        let sync_delay = match kind {
            FaultKind::SlowSyncs => SLOW_SYNCS[self.rng.random_range(0..SLOW_SYNCS.len())],
            _ => Duration::ZERO,
        };
        // Unlike the other clients, it has no way around the proxies.
        let builder = Client::builder(self.cluster.told_endpoints()).deadline(CALL_TIMEOUT + 2 * sync_delay);
        let client = builder.connect_lazy().map_err(ClusterError::from)?;
        let mut probe = Probe {
            client: ClusterClient { client, began: self.began, actor: "probe".into(), think: Duration::ZERO },
            number: PROBE,
            recorder: self.recorder,
            rng: seed::stream(self.rng.random(), "probe", 0),
        };
        let fail = |problem: String| RunError::NotLive(kind.word(), problem);
        probe.await_service(self.now_us()).await.map_err(fail)?;
        let plan = self.client.plan(None).await.map_err(ClusterError::from)?.document;
        let leader = self.leader().await?;
        let required_term =
            if kind.keeps_leader() { self.read_term(&self.cluster.ids()).await } else { None };

        // Begins the fault.
        let began_us = self.now_us();
        let (healthy_nodes, condition) = if kind.keeps_leader() {
            (self.cluster.ids(), self.slow_down_links(kind).await?)
        } else {
            let majority = self.begin_lasting(kind, leader);
            let condition = format!("{} stayed healthy", name(&majority));
            (majority, condition)
        };
        let _holder =
            if kind == FaultKind::PausedLeader { self.cluster.hold_still(leader).await? } else { None };
        if kind == FaultKind::SlowSyncs {
            let order = format!("slow {}", sync_delay.as_millis());
            self.cluster
                .ids()
                .into_iter()
                .try_for_each(|node| self.cluster.order_disk(node, Some(&order)))?;
        }
        if kind == FaultKind::LargePacketsLost {
            probe.publish_large(&plan).await;
        }

        // The cluster must serve while the fault lasts.
        let checked =
            probe.check(began_us, required_term, async || self.read_term(&healthy_nodes).await).await;
        let whom = format!("{} led, and {condition}", name(&[leader]));
        checked.map_err(|problem| fail(format!("{whom}: {problem}")))?;
        Ok(whom)
    }

    /// Adds a round trip to the links of one node or of all. Returns a description for the report.
    async fn slow_down_links(&mut self, kind: FaultKind) -> Result<String, RunError> {
        let nodes = self.cluster.ids();
        let distant_nodes = if kind == FaultKind::SlowLinks {
            nodes.clone()
        } else if self.rng.random_bool(0.5) {
            vec![self.leader().await?]
        } else {
            vec![self.follower().await?]
        };
        let round_trip = SLOW_ROUND_TRIPS[self.rng.random_range(0..SLOW_ROUND_TRIPS.len())];
        self.network.set_round_trip(&distant_nodes, &nodes, round_trip);
        Ok(format!("the round trip to {} was {} ms", name(&distant_nodes), round_trip.as_millis()))
    }

    /// Disturbs the network. Returns the nodes that stay healthy.
    fn begin_lasting(&mut self, kind: FaultKind, leader: u64) -> Vec<u64> {
        let mut nodes = self.cluster.ids();
        // The first nodes of the list become the healthy majority. So the leader is sorted to the front if it must be
        // among them, and to the end if it must not.
        nodes.shuffle(&mut self.rng);
        match kind {
            FaultKind::CutsOutsideAMajority => {}
            FaultKind::LeaderOutOfReach => nodes.sort_by_key(|node| *node != leader),
            _ => nodes.sort_by_key(|node| *node == leader),
        }
        let (majority, others) = nodes.split_at(nodes.len() / 2 + 1);
        let followers = nodes.iter().copied().filter(|node| *node != leader);
        match kind {
            FaultKind::PausedLeader | FaultKind::SlowSyncs => {}
            FaultKind::LargePacketsLost => {
                for to in followers {
                    self.network.lose_large_packets(leader, to);
                }
            }
            FaultKind::LeaderOutOfReach => {
                let out_of_reach = nodes.iter().filter(|node| majority.last() != Some(node));
                for node in out_of_reach {
                    self.network.cut(OUTSIDE, *node);
                }
            }
            FaultKind::CutsOutsideAMajority => {
                for (from, to) in nodes.iter().flat_map(|from| nodes.iter().map(move |to| (from, to))) {
                    if (others.contains(from) || others.contains(to)) && self.rng.random_bool(0.5) {
                        self.network.cut(*from, *to);
                    }
                }
            }
            _ => {
                for other in followers.chain([OUTSIDE]) {
                    self.network.cut(leader, other);
                    self.network.cut(other, leader);
                }
            }
        }
        majority.to_vec()
    }

    async fn read_term(&self, nodes: &[u64]) -> Option<u64> {
        let ask = async |node: &u64| self.client.at(self.cluster.endpoint(*node)).members().await;
        join_all(nodes.iter().map(ask)).await.into_iter().flatten().map(|list| list.term).max()
    }
}
