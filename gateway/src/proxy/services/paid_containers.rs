//! Remembers the containers whose fee was paid lately. OpenAI bills a container for a session, however many responses use it.

use holdfast_client::TenantId;
use parking_lot::Mutex;
use quick_cache::unsync::Cache;
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_128;

use crate::limits::{CONTAINER_SESSION, PAID_CONTAINERS_MAX};

#[derive(Clone, Copy)]
struct Payment {
    session_began: Instant,
    gigabytes: u64,
}

/// The payments, by a hash of tenant and container. A container that is forgotten early pays again.
pub(crate) struct PaidContainers(Mutex<Cache<u128, Payment>>);

impl Default for PaidContainers {
    fn default() -> Self {
        PaidContainers(Mutex::new(Cache::new(PAID_CONTAINERS_MAX)))
    }
}

impl PaidContainers {
    /// Notes that a response has used a container of this size. Returns how many of these gigabytes are paid already. That can be
    /// a part of them, since an earlier request may not have known the size.
    pub(crate) fn pay(&self, tenant: &TenantId, container: &str, gigabytes: u64) -> u64 {
        let key = xxh3_128(format!("{tenant}\n{container}").as_bytes());
        let mut payments = self.0.lock();
        let earlier =
            payments.get(&key).filter(|payment| payment.session_began.elapsed() < CONTAINER_SESSION);
        let earlier = earlier.copied().unwrap_or(Payment { session_began: Instant::now(), gigabytes: 0 });
        payments.insert(key, Payment { gigabytes: earlier.gigabytes.max(gigabytes), ..earlier });
        earlier.gigabytes.min(gigabytes)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_container_in_steady_use_pays_every_twenty_minutes() {
        let paid = PaidContainers::default();
        let tenant = "acme".parse().unwrap();
        let mut paying_minutes = Vec::new();
        for minute in 0..60 {
            if paid.pay(&tenant, "cntr_1", 4) < 4 {
                paying_minutes.push(minute);
            }
            tokio::time::advance(Duration::from_mins(1)).await;
        }
        assert_eq!(paying_minutes, [0, 20, 40]);
    }
}
