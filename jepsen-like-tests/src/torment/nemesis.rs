//! The nemesis of real processes. In each period of a run it causes a mix of faults, ends them all, and waits until the
//! cluster serves again.

use std::time::{Duration, Instant};

use holdfast_client::Client;
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha8Rng;

use super::cluster::{Cluster, ClusterError};
use super::faults::{Fault, FaultKind};
use super::gateways::Gateways;
use super::options::TIMEOUT_SECONDS;
use super::run::RunError;
use super::schedule::Schedule;
use crate::drive::Recorder;
use crate::history::{Operation, Outcome};
use crate::network::Network;
use crate::recovery::{acknowledged_us, silence_ms};

/// Most seconds for each of these: the cluster becomes ready, serves again, reaches the same state on all nodes.
pub(super) const TIMEOUT: Duration = Duration::from_secs(TIMEOUT_SECONDS);

/// How long a fault of the leader waits for one. Then it happens to any node.
const LEADER_WAIT: Duration = Duration::from_secs(5);

/// Causes the faults of a run. The functions for each kind are in `inflict/`.
pub(super) struct Nemesis<'a> {
    pub(super) rng: ChaCha8Rng,
    pub(super) cluster: &'a mut Cluster,
    pub(super) gateways: Option<&'a mut Gateways>,
    pub(super) network: &'a Network,
    pub(super) client: &'a Client,
    pub(super) recorder: &'a Recorder,
    pub(super) began: Instant,
    /// The length of a period.
    pub(super) period: Duration,
    pub(super) on_progress: fn(&str),
    /// The faults so far.
    pub(super) faults: Vec<Fault>,
}

impl Nemesis<'_> {
    /// Causes faults until `until`. All nodes run at the end, unless this fails.
    pub(super) async fn attack(&mut self, mut schedule: Schedule, until: Instant) -> Result<(), RunError> {
        while Instant::now() < until {
            let began = Instant::now();
            let from_us = self.now_us();
            let mix = schedule.next_mix();
            self.inflict(&mix).await?;
            self.heal().await?;
            tokio::time::sleep_until((began + self.period).min(until).into()).await;
            self.cluster.check_alive()?;
            self.report(&mix, from_us);
        }
        Ok(())
    }

    /// Begins the lasting faults of the mix, causes the others meanwhile, and ends the lasting ones.
    async fn inflict(&mut self, mix: &[FaultKind]) -> Result<(), RunError> {
        let (lasting, single_faults): (Vec<FaultKind>, Vec<FaultKind>) =
            mix.iter().partition(|kind| kind.lasts());
        let mut running = Vec::new();
        for kind in lasting {
            let from_us = self.now_us();
            let whom = self.begin(kind).await?;
            running.push(Fault { kind, whom, from_us, to_us: from_us });
        }
        let until = Instant::now() + self.period.mul_f64(self.rng.random_range(0.2..0.5));
        for kind in single_faults {
            let from_us = self.now_us();
            let result = self.cause_fault(kind).await;
            let whom = result.as_ref().cloned().unwrap_or_default();
            self.faults.push(Fault { kind, whom, from_us, to_us: self.now_us() });
            result?;
        }
        if !running.is_empty() {
            tokio::time::sleep_until(until.into()).await;
            self.end_lasting();
        }
        let to_us = self.now_us();
        self.faults.extend(running.into_iter().map(|fault| Fault { to_us, ..fault }));
        Ok(())
    }

    async fn begin(&mut self, kind: FaultKind) -> Result<String, RunError> {
        match kind {
            FaultKind::GatewaysCutOff => Ok(self.cut_gateways_off()),
            FaultKind::BadUpstream => Ok(self.spoil_provider()),
            _ => self.disturb_network(kind).await,
        }
    }

    fn end_lasting(&mut self) {
        self.network.mend();
        if let Some(gateways) = &self.gateways {
            gateways.spoil_provider(false);
        }
    }

    /// Causes a fault and waits for its end. Returns whom it concerned.
    async fn cause_fault(&mut self, kind: FaultKind) -> Result<String, RunError> {
        match kind {
            FaultKind::KillLeader
            | FaultKind::KillFollower
            | FaultKind::KillMajority
            | FaultKind::KillAll
            | FaultKind::Pause
            | FaultKind::RollingRestart
            | FaultKind::Transfer
            | FaultKind::CrashAtPoint => self.disturb_process(kind).await,
            FaultKind::SilentLeader
            | FaultKind::PausedLeader
            | FaultKind::CutsOutsideAMajority
            | FaultKind::LeaderOutOfReach
            | FaultKind::SlowSyncs
            | FaultKind::SlowLinks
            | FaultKind::DistantNode
            | FaultKind::LargePacketsLost => self.check_liveness(kind).await,
            FaultKind::Resets => Ok(self.reset_connections().await),
            FaultKind::ClockJump => self.jump_clock().await,
            FaultKind::ClockDrift => self.drift_clock().await,
            FaultKind::PowerCut => self.cut_power().await,
            FaultKind::WriteError => self.disturb_disk("fail").await,
            FaultKind::HungDisk => self.hang_disk().await,
            FaultKind::FullDisk => self.disturb_disk("full").await,
            FaultKind::DamagedFile => self.damage_file().await,
            FaultKind::OldCopy => self.put_back_old_copy().await,
            FaultKind::LostDisk => self.lose_disk().await,
            FaultKind::KillGateway => self.kill_gateway().await,
            FaultKind::LostJournal => self.lose_journal().await,
            FaultKind::LeaderAlone
            | FaultKind::Partition
            | FaultKind::OneWay
            | FaultKind::Ring
            | FaultKind::SlowNetwork
            | FaultKind::GatewaysCutOff
            | FaultKind::BadUpstream => Ok(String::new()),
        }
    }

    /// Ends all faults, and waits until the cluster acknowledges a write.
    pub(super) async fn heal(&mut self) -> Result<(), RunError> {
        self.end_lasting();
        for node in self.cluster.ids() {
            self.cluster.order_disk(node, None)?;
            if !self.cluster.is_running(node) {
                self.cluster.start(node)?;
            }
        }
        self.cluster.wait_for_leader(self.client, TIMEOUT).await?;
        // Members may have been replaced. The clients find the new ones by this answer.
        drop(self.client.members().await);
        self.wait_for_write("a write after all faults had ended").await
    }

    /// Waits until the cluster acknowledges a write.
    pub(super) async fn wait_for_write(&self, what: &'static str) -> Result<(), RunError> {
        let began = Instant::now();
        let from_us = self.now_us();
        while !self.recorder.read(|operations| is_acknowledged_since(operations, from_us)) {
            if began.elapsed() > TIMEOUT {
                return Err(ClusterError::TooLong(what, TIMEOUT).into());
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    }

    /// Writes a line about a period.
    fn report(&self, mix: &[FaultKind], from_us: u64) {
        let to_us = self.now_us();
        let (count, times) = self.recorder.read(|operations| {
            let acknowledged =
                operations_since(operations, from_us).filter(|operation| operation.outcome == Outcome::Ok);
            (acknowledged.count() as u64, acknowledged_us(operations_since(operations, from_us)))
        });
        let silence = silence_ms(&times, from_us, times.last().copied().unwrap_or(from_us)).unwrap_or(0);
        let words: Vec<&str> = mix.iter().map(|kind| kind.word()).collect();
        (self.on_progress)(&format!(
            "{:>5} s  {}: {} acknowledged/s, {:.1} s without service",
            to_us / 1_000_000,
            if words.is_empty() { "quiet".to_owned() } else { words.join(", ") },
            count * 1_000_000 / (to_us - from_us).max(1),
            silence as f64 / 1000.0,
        ));
    }

    pub(super) fn now_us(&self) -> u64 {
        self.began.elapsed().as_micros() as u64
    }

    pub(super) async fn wait(&mut self, seconds: std::ops::Range<f64>) {
        tokio::time::sleep(Duration::from_secs_f64(self.rng.random_range(seconds))).await;
    }

    pub(super) fn any_node(&mut self) -> u64 {
        self.cluster.ids().choose(&mut self.rng).copied().unwrap_or(1)
    }

    /// The leader. If the faults of this period prevent an election: any node.
    pub(super) async fn leader(&mut self) -> Result<u64, RunError> {
        match self.cluster.wait_for_leader(self.client, LEADER_WAIT).await {
            Err(ClusterError::TooLong(..)) => Ok(self.any_node()),
            other => other.map_err(RunError::from),
        }
    }

    pub(super) async fn leader_or_any(&mut self) -> Result<u64, RunError> {
        if self.rng.random_bool(0.5) { self.leader().await } else { Ok(self.any_node()) }
    }

    pub(super) async fn follower(&mut self) -> Result<u64, RunError> {
        let leader = self.leader().await?;
        let followers: Vec<u64> = self.cluster.ids().into_iter().filter(|node| *node != leader).collect();
        Ok(followers.choose(&mut self.rng).copied().unwrap_or(leader))
    }
}

/// The operations that returned after `from_us`, newest first.
fn operations_since(operations: &[Operation], from_us: u64) -> impl Iterator<Item = &Operation> {
    operations.iter().rev().take_while(move |operation| operation.returned_us.is_some_and(|at| at > from_us))
}

fn is_acknowledged_since(operations: &[Operation], from_us: u64) -> bool {
    let mut recent = operations_since(operations, from_us);
    recent.any(|operation| operation.is_acknowledged_write() && operation.invoked_us > from_us)
}

/// Names nodes for people.
pub(super) fn name(nodes: &[u64]) -> String {
    let words: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    format!("{} {}", if nodes.len() == 1 { "node" } else { "nodes" }, words.join(", "))
}
