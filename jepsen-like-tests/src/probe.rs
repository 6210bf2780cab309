//! The checker of liveness: while a majority is healthy, a cluster must serve, although a fault lasts and nothing is healed.
//!
//! A write and a linearizable read must succeed within [`SERVES_WITHIN`]. For [`STAYS_FOR`] after that, every call must succeed and the
//! term must stay. The simulator and `torment` both use it.

use std::time::Duration;

use holdfast_ledger::ReservationId;
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use crate::drive::{Recorder, TestClient, call_once};
use crate::history::{Call, Outcome};

/// Longest time from the beginning of a lasting fault to a successful write and read.
const SERVES_WITHIN: Duration = Duration::from_secs(10);

/// How long the cluster must then serve without an election.
const STAYS_FOR: Duration = Duration::from_secs(30);

/// The pause between two writes.
const PAUSE: Duration = Duration::from_millis(200);

/// Round trips between nodes at which a cluster with the default timers must keep its leader. The last is the maximum.
pub(crate) const SLOW_ROUND_TRIPS: [Duration; 2] = [Duration::from_millis(140), Duration::from_millis(250)];

/// The client of the check. Its calls are recorded like all others.
pub(crate) struct Probe<'a, C> {
    pub(crate) client: C,
    /// The client's number in the history. Nobody else may use it meanwhile.
    pub(crate) number: u32,
    pub(crate) recorder: &'a Recorder,
    pub(crate) rng: ChaCha8Rng,
}

impl<C: TestClient> Probe<'_, C> {
    /// Checks a fault that has begun at `began_us`. `read_term` returns the newest term of the healthy nodes. If the
    /// fault must cause no election, `required_term` is the term before it.
    ///
    /// # Errors
    /// The cluster does not serve. The text says what went wrong.
    pub(crate) async fn check(
        &mut self,
        began_us: u64,
        required_term: Option<u64>,
        read_term: impl AsyncFn() -> Option<u64>,
    ) -> Result<(), String> {
        self.await_service(began_us).await?;
        let term = read_term().await;
        if required_term.is_some() && term != required_term {
            return Err(format!("the leader of term {required_term:?} had to stay, but term {term:?} began"));
        }
        let served_us = self.client.now_us();
        while self.elapsed(served_us) < STAYS_FOR {
            self.pause().await;
            self.write_and_read()
                .await
                .map_err(|call| format!("the cluster served, but then a call failed: {call}"))?;
        }
        match read_term().await {
            later if later == term => Ok(()),
            later => Err(format!("the cluster served in term {term:?}, but then began term {later:?}")),
        }
    }

    /// Waits until a write and a read have succeeded.
    pub(crate) async fn await_service(&mut self, since_us: u64) -> Result<(), String> {
        loop {
            let result = self.write_and_read().await;
            if self.elapsed(since_us) > SERVES_WITHIN {
                return Err(format!(
                    "no write and read succeeded within {SERVES_WITHIN:?}. The last one: {result:?}"
                ));
            }
            if result.is_ok() {
                return Ok(());
            }
            self.pause().await;
        }
    }

    /// Publishes the plan with a comment of 4 kB, whatever the outcome is.
    pub(crate) async fn publish_large(&mut self, plan: &str) {
        let document = format!("{plan}# {}\n", "long ".repeat(800));
        call_once(self.number, &mut self.client, self.recorder, String::new(), Call::Publish { document })
            .await;
    }

    async fn write_and_read(&mut self) -> Result<(), String> {
        // The release of an unknown id closes the id, and leaves nothing to finish.
        let id = ReservationId::from_parts(self.client.wall_ms(), self.rng.random::<u128>()).to_string();
        for call in [Call::Release, Call::Get] {
            let operation = call_once(self.number, &mut self.client, self.recorder, id.clone(), call).await;
            if !matches!(operation.outcome, Outcome::Ok | Outcome::Rejected) {
                return Err(format!("{operation:?}"));
            }
        }
        Ok(())
    }

    fn elapsed(&self, since_us: u64) -> Duration {
        Duration::from_micros(self.client.now_us().saturating_sub(since_us))
    }

    async fn pause(&mut self) {
        let began_us = self.client.now_us();
        while self.elapsed(began_us) < PAUSE {
            self.client.pause().await;
        }
    }
}
