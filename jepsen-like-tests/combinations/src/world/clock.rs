//! The time of a run, and waits for conditions.

use std::time::{Duration, Instant, SystemTime};

use holdfast_client::ReservationId;
use tokio::time::sleep;

use crate::case::documents::BUDGET_DAYS;

/// How long the test waits for something that a healthy product does at once.
pub const PATIENCE: Duration = Duration::from_mins(1);

const POLL_PAUSE: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, Debug)]
pub struct Clock {
    began: Instant,
    began_unix_ms: u64,
}

impl Clock {
    /// If the budgets' period is about to end, waits for the next one, since the oracle knows no periods.
    pub async fn start() -> Clock {
        let period_ms = BUDGET_DAYS * 24 * 3_600_000;
        let left = Duration::from_millis(period_ms - read_unix_ms() % period_ms);
        if left < PATIENCE {
            sleep(left).await;
        }
        Clock { began: Instant::now(), began_unix_ms: read_unix_ms() }
    }

    pub fn now_ms(self) -> u64 {
        self.began.elapsed().as_millis() as u64
    }

    /// Converts a time of the ledger.
    pub fn convert_unix_ms(self, unix_ms: u64) -> u64 {
        unix_ms.saturating_sub(self.began_unix_ms)
    }

    pub fn make_id(self) -> ReservationId {
        ReservationId::from_parts(read_unix_ms(), rand::random())
    }
}

fn read_unix_ms() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_millis() as u64)
}

/// Calls `probe` until it returns a value. `None` if that takes longer than `patience`.
pub async fn poll<T>(patience: Duration, mut probe: impl AsyncFnMut() -> Option<T>) -> Option<T> {
    let polling = async {
        loop {
            if let Some(found) = probe().await {
                return found;
            }
            sleep(POLL_PAUSE).await;
        }
    };
    tokio::time::timeout(patience, polling).await.ok()
}

/// Whether the condition came true in time.
pub async fn wait_until(patience: Duration, mut condition: impl AsyncFnMut() -> bool) -> bool {
    poll(patience, async || condition().await.then_some(())).await.is_some()
}
