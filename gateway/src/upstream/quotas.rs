//! Reports a provider quota or a price that is meant for an upstream that this gateway's configuration does not have.

use std::collections::BTreeSet;
use std::sync::Arc;

use holdfast_client::admission::engine::policy::{LatestPolicy, Policy};
use holdfast_proto::ledger::plan::{Price, pattern_matches};
use tokio::sync::watch;

use super::Upstreams;
use crate::metrics::{Metrics, QuotaPattern};

/// Warns once about each `match.upstream` pattern that matches no upstream, and keeps it in the metrics while that is so.
/// Checks again whenever the plan or the upstreams change.
pub(crate) async fn report_unmatched_quotas(
    mut policy: LatestPolicy,
    mut upstreams: watch::Receiver<Arc<Upstreams>>,
    metrics: Arc<Metrics>,
) {
    let mut reported = Vec::new();
    let mut reported_in_prices = BTreeSet::new();
    loop {
        let active = policy.borrow_and_update().clone();
        let current_upstreams = Arc::clone(&upstreams.borrow_and_update());
        let prices =
            active.iter().flat_map(|policy| &policy.plan().prices).flat_map(|book| book.models.values());
        let prices = prices.flat_map(|price| std::iter::once(&**price).chain(price.later.values()));
        for upstream in prices.flat_map(Price::list_upstreams) {
            let is_known = current_upstreams.iter().any(|known| known.config.name == *upstream);
            if !is_known && reported_in_prices.insert(upstream.clone()) {
                tracing::warn!(
                    upstream,
                    "a price names an upstream that this gateway does not have; compare it with `name` in gateway.toml"
                );
            }
        }
        let unmatched = active.map(|policy| list_unmatched(&policy, &current_upstreams)).unwrap_or_default();
        for new in unmatched.iter().filter(|quota| !reported.contains(*quota)) {
            let QuotaPattern { limit, pattern } = new;
            tracing::warn!(%limit, pattern, "match.upstream of a limit fits no upstream of this gateway; compare it with `name` in gateway.toml");
            metrics.unmatched_quotas.get_or_create(new).set(1);
        }
        for gone in reported.iter().filter(|quota| !unmatched.contains(quota)) {
            metrics.unmatched_quotas.remove(gone);
        }
        reported = unmatched;
        tokio::select! {
            Ok(()) = policy.changed() => {}
            Ok(()) = upstreams.changed() => {}
            else => return,
        }
    }
}

fn list_unmatched(policy: &Policy, upstreams: &Upstreams) -> Vec<QuotaPattern> {
    let has_match = |pattern: &str| {
        let mut names = upstreams.iter().map(|upstream| &upstream.config.name);
        names.any(|name| !name.is_empty() && pattern_matches(pattern, name))
    };
    let mut unmatched = Vec::new();
    for limit in &policy.plan().limits {
        for pattern in limit.upstreams().iter().filter(|pattern| !has_match(pattern)) {
            unmatched.push(QuotaPattern { limit: limit.id.to_string(), pattern: pattern.clone() });
        }
    }
    unmatched
}
