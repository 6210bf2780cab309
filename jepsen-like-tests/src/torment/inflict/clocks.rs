//! Wall clocks of single nodes that jump and drift.

use std::fs;
use std::time::Duration;

use rand::RngExt;
use rand::seq::IndexedRandom;

use crate::torment::abilities::Clocks;
use crate::torment::cluster::{Launch, io_error};
use crate::torment::nemesis::{Nemesis, TIMEOUT, name};
use crate::torment::run::RunError;

/// By how much a clock jumps, ms. Above and below the bound for a leader's clock, and less than the shortest hold.
const JUMPS_MS: [i64; 8] = [-60_000, -11_000, -700, -200, 200, 700, 11_000, 60_000];

impl Nemesis<'_> {
    pub(in crate::torment) async fn jump_clock(&mut self) -> Result<String, RunError> {
        let node = self.leader_or_any().await?;
        let by_ms = JUMPS_MS.choose(&mut self.rng).copied().unwrap_or(700);
        self.set_clock(node, by_ms).await?;
        self.wait(2.0..6.0).await;
        self.set_clock(node, 0).await?;
        Ok(format!("{} by {by_ms} ms", name(&[node])))
    }

    /// The clock is a fifth too fast or too slow. In the end it jumps back.
    pub(in crate::torment) async fn drift_clock(&mut self) -> Result<String, RunError> {
        let node = self.leader_or_any().await?;
        let a_second_ms = if self.rng.random_bool(0.5) { 200 } else { -200 };
        for seconds in 1..=6 {
            self.set_clock(node, seconds * a_second_ms).await?;
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        self.set_clock(node, 0).await?;
        Ok(format!("{} by {a_second_ms} ms a second", name(&[node])))
    }

    async fn set_clock(&mut self, node: u64, ahead_ms: i64) -> Result<(), RunError> {
        match self.cluster.clocks {
            Clocks::Library(_) => {
                let path = self.cluster.setups[&node].clock();
                // The library may read the file at any time, so it is replaced as a whole.
                let new = path.with_extension("new");
                let seconds = format!("{:+.3}\n", ahead_ms as f64 / 1000.0);
                let written = fs::write(&new, seconds).and_then(|()| fs::rename(&new, &path));
                written.map_err(io_error(path.display().to_string()))?;
            }
            Clocks::Flag => {
                self.cluster.stop(node, TIMEOUT).await?;
                self.cluster.start_with(node, &Launch { clock_ahead_ms: ahead_ms, ..Launch::default() })?;
            }
            Clocks::Fixed => {}
        }
        Ok(())
    }
}
