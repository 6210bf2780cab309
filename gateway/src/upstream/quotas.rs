//! Logs a warning if a limit in the plan is meant for an upstream that this gateway's configuration does not have.

use std::sync::Arc;

use holdfast_client::admission::engine::policy::LatestPolicy;
use holdfast_proto::ledger::plan::pattern_matches;
use tokio::sync::watch;

use super::Upstreams;

/// Warns once about each `match.upstream` pattern that matches no upstream. Checks again whenever the plan or the
/// upstreams change.
pub(crate) async fn warn_of_unused_limits(
    mut policy: LatestPolicy,
    mut upstreams: watch::Receiver<Arc<Upstreams>>,
) {
    let mut warned = Vec::new();
    loop {
        let active = policy.borrow_and_update().clone();
        let current_upstreams = Arc::clone(&upstreams.borrow_and_update());
        let mut unused = Vec::new();
        for (limit, limit_extension) in active.iter().flat_map(|policy| &policy.extension().limits) {
            let fits_none = |pattern: &&String| {
                !current_upstreams
                    .iter()
                    .map(|upstream| &upstream.config.name)
                    .any(|name| !name.is_empty() && pattern_matches(pattern, name))
            };
            unused.extend(
                limit_extension
                    .upstreams
                    .iter()
                    .filter(fits_none)
                    .map(|pattern| (limit.clone(), pattern.clone())),
            );
        }
        for (limit, pattern) in unused.iter().filter(|found| !warned.contains(*found)) {
            tracing::warn!(%limit, pattern, "match.upstream of a limit fits no upstream of this gateway; compare it with `name` in gateway.toml");
        }
        warned = unused;
        tokio::select! {
            Ok(()) = policy.changed() => {}
            Ok(()) = upstreams.changed() => {}
            else => return,
        }
    }
}
