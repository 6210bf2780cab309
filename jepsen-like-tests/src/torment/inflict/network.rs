//! Partitions, slow connections and resets.

use std::time::Duration;

use rand::RngExt;
use rand::seq::SliceRandom;

use crate::network::Weather;
use crate::torment::faults::FaultKind;
use crate::torment::nemesis::{Nemesis, name};
use crate::torment::run::RunError;

impl Nemesis<'_> {
    /// Begins a fault between the nodes. [`crate::network::Network::mend`] ends it.
    pub(in crate::torment) async fn disturb_network(&mut self, kind: FaultKind) -> Result<String, RunError> {
        let mut nodes = self.cluster.ids();
        nodes.shuffle(&mut self.rng);
        match kind {
            FaultKind::LeaderAlone => {
                let leader = self.leader().await?;
                self.cut(&nodes, |from, to| from == leader || to == leader);
                Ok(name(&[leader]))
            }
            FaultKind::Partition => {
                let minority = &nodes[..(nodes.len() - 1) / 2];
                self.cut(&nodes, |from, to| minority.contains(&from) != minority.contains(&to));
                Ok(name(minority))
            }
            FaultKind::OneWay => {
                let node = self.leader_or_any().await?;
                let is_deaf = self.rng.random_bool(0.5);
                self.cut(&nodes, |from, to| if is_deaf { to == node } else { from == node });
                let what = if is_deaf { "hears nobody" } else { "is heard by nobody" };
                Ok(format!("{} {what}", name(&[node])))
            }
            FaultKind::Ring => {
                let position_of = |node| nodes.iter().position(|other| *other == node).unwrap_or(0);
                // Three nodes are in a chain, since on a ring of three all are neighbours.
                let is_closed = nodes.len() > 3;
                self.cut(&nodes, |from, to| {
                    let apart = position_of(from).abs_diff(position_of(to));
                    apart > 1 && !(is_closed && apart == nodes.len() - 1)
                });
                Ok(name(&nodes))
            }
            _ => {
                let delay_ms = self.rng.random_range(2..60);
                let jitter_ms = self.rng.random_range(0..100);
                self.network.set_weather(Weather { delay_ms, jitter_ms });
                Ok(format!("{delay_ms} to {} ms", delay_ms + jitter_ms))
            }
        }
    }

    /// Cuts each direction between two nodes for which `is_cut` holds.
    fn cut(&self, nodes: &[u64], is_cut: impl Fn(u64, u64) -> bool) {
        for from in nodes {
            for to in nodes {
                if from != to && is_cut(*from, *to) {
                    self.network.cut(*from, *to);
                }
            }
        }
    }

    pub(in crate::torment) async fn reset_connections(&mut self) -> String {
        let times = self.rng.random_range(3..10);
        for _ in 0..times {
            self.network.reset();
            tokio::time::sleep(Duration::from_millis(self.rng.random_range(50..800))).await;
        }
        format!("{times} times")
    }
}
