//! When a caller begins its rounds.

use std::time::{Duration, Instant};

use tokio::time::{Interval, MissedTickBehavior, interval_at};

use super::load::Load;

/// The schedule of one caller.
pub struct Pace {
    /// `None`: each round begins when the one before has ended.
    ticks: Option<Interval>,
    until: Instant,
}

impl Pace {
    pub fn new(load: &Load) -> Pace {
        let ticks = load.rate.map(|rate| {
            let period = Duration::from_secs(load.callers.into()) / rate;
            // Spreads the callers over the period.
            let first = Instant::now() + period.mul_f64(rand::random());
            let mut ticks = interval_at(first.into(), period);
            // A late caller does not catch up, so the measured rate shows what was lost.
            ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
            ticks
        });
        Pace { ticks, until: load.until }
    }

    /// Waits for the next round and returns its beginning. `None`: the time of the load is up.
    pub async fn next_round(&mut self) -> Option<Instant> {
        if let Some(ticks) = &mut self.ticks {
            tokio::time::timeout_at(self.until.into(), ticks.tick()).await.ok()?;
        }
        Some(Instant::now()).filter(|now| *now < self.until)
    }
}
