//! Reports outages of upstreams, once for all gateways.
//!
//! A *streak* is a series of failures that this gateway has seen at one upstream.
//!
//! An outage is an entry of the registry. The node makes an event when the entry is created, and another when it is removed.
//! Each gateway at which the upstream is down writes its latest failure into the entry. A gateway removes the entry if it has seen
//! a success since, and nobody has reported a failure for a while. So one gateway with a broken network causes one alert, not many.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use holdfast_client::admission::engine::{Admission, Refusal};
use holdfast_client::v1;
use tokio::sync::watch;

use super::{Upstream, Upstreams};
use crate::limits::{MODELS_TIMEOUT, OUTAGE_KEPT_MS, OUTAGE_ROUND_MAX, OUTAGE_ROUND_MIN};
use crate::registry::{self, Registry};

/// The namespace of outages in the registry.
const SPACE: &str = "upstream_outages";

pub(crate) struct OutageReporter {
    pub(crate) gateway: String,
    pub(crate) admission: Arc<Admission>,
    pub(crate) upstreams: watch::Receiver<Arc<Upstreams>>,
}

impl Upstream {
    fn alert_after(&self) -> Duration {
        Duration::from_millis(self.config.alert_after_ms)
    }

    /// The name of this upstream's entry in the registry. All gateways use the same name.
    fn outage_name(&self) -> String {
        self.label().map_or_else(|| self.config.address(""), str::to_owned)
    }

    async fn probe_if_idle(&self, round: Duration) {
        let streak = self.health().streak;
        if streak.is_some_and(|streak| streak.needs_probe(self.alert_after(), round)) {
            let listed = self.list_own_models().await;
            self.health().record_probe(Instant::now(), listed.err().as_ref());
        }
    }
}

// A failing gateway must report again before another one ends the outage, also if its probes time out.
const _: () = assert!(MODELS_TIMEOUT.as_secs() < 2 * OUTAGE_ROUND_MAX.as_secs());

impl OutageReporter {
    pub(crate) async fn run(self) {
        loop {
            let shortest = self.list_watched().iter().map(|upstream| upstream.alert_after()).min();
            // Check about six times within the shortest `alert_after`.
            let round = (shortest.unwrap_or(Duration::MAX) / 6).clamp(OUTAGE_ROUND_MIN, OUTAGE_ROUND_MAX);
            tokio::time::sleep(round).await;
            let watched = self.list_watched();
            if let Some(registry) = Registry::for_own_tasks(&self.admission)
                && !watched.is_empty()
            {
                join_all(watched.iter().map(|upstream| upstream.probe_if_idle(round))).await;
                // If the ledger does not answer, the next round tries again.
                drop(self.report_all(&registry, &watched).await);
            }
        }
    }

    fn list_watched(&self) -> Vec<Arc<Upstream>> {
        self.upstreams
            .borrow()
            .iter()
            .filter(|upstream| upstream.config.alert_after_ms > 0)
            .cloned()
            .collect()
    }

    async fn report_all(&self, registry: &Registry, watched: &[Arc<Upstream>]) -> Result<(), Refusal> {
        let mut entries = BTreeMap::new();
        let mut next = Some(registry::key(SPACE, None, String::new()));
        while let Some(after) = next {
            let page = registry.page(after, false, 0).await?;
            entries
                .extend(page.entries.into_iter().filter_map(|entry| Some((entry.key.clone()?.name, entry))));
            next = page.next;
        }
        for upstream in watched {
            let key = registry::key(SPACE, None, upstream.outage_name());
            let entry = entries.get(&key.name);
            let stored: Option<v1::UpstreamOutage> = entry.and_then(registry::message);
            let wanted = self.update_outage(upstream, stored.clone());
            if wanted != stored {
                let value = wanted
                    .as_ref()
                    .map(|outage| registry::value(outage, outage.last_failure_ms + OUTAGE_KEPT_MS));
                // After a conflict, another gateway was faster.
                if registry.swap(&key, entry.map(|entry| entry.version), value).await?.is_ok() {
                    upstream.health().down_since_ms = wanted.map(|outage| outage.since_ms);
                }
            }
        }
        Ok(())
    }

    /// Joins the stored outage with what this gateway has seen. Returns what the registry should have.
    fn update_outage(
        &self,
        upstream: &Upstream,
        stored: Option<v1::UpstreamOutage>,
    ) -> Option<v1::UpstreamOutage> {
        let now_ms = self.admission.client().ledger_ms();
        let to_ledger_ms = |at: Instant| now_ms.saturating_sub(at.elapsed().as_millis() as u64);
        let quiet_time = upstream.alert_after() / 2;
        let mut health = upstream.health();
        if health.down_since_ms.is_some() && stored.is_none() {
            // Another gateway has seen the recovery, so earlier failures must not begin a second outage.
            health.streak = None;
        }
        health.down_since_ms = stored.as_ref().map(|outage| outage.since_ms);
        if let Some(streak) = health.streak {
            // Report a streak only if it counts as an outage. If an outage is already stored, the last failure must
            // also be recent.
            let should_report = streak.is_outage(upstream.alert_after())
                && (stored.is_none() || streak.last.elapsed() < quiet_time);
            if !should_report {
                return stored;
            }
            return Some(v1::UpstreamOutage {
                since_ms: health.down_since_ms.unwrap_or(to_ledger_ms(streak.first)),
                last_failure_ms: to_ledger_ms(streak.last)
                    .max(stored.map_or(0, |outage| outage.last_failure_ms)),
                gateway: self.gateway.clone(),
                problem: streak.cause.describe(),
            });
        }
        // This gateway sees no failures. End the outage if there was a success after its last failure, and that failure
        // is at least `quiet_time` old.
        stored.filter(|outage| {
            let has_worked = health.last_success.is_some_and(|at| to_ledger_ms(at) > outage.last_failure_ms);
            let is_quiet = Duration::from_millis(now_ms.saturating_sub(outage.last_failure_ms)) >= quiet_time;
            !(has_worked && is_quiet)
        })
    }
}
