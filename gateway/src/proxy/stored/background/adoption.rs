//! Takes over batches and background responses that still run at a provider, but that this process has not begun. After
//! a restart, the gateway finds its own work in its journal. It finds the work of failed gateways in the registry.
//!
//! A *guest* polls only once, because another gateway has a valid claim.

use std::sync::Arc;
use std::time::Duration;

use holdfast_client::admission::engine::{Execution, Refusal};
use holdfast_client::{ReservationId, v1};

use super::following::WorkTask;
use super::record::Record;
use super::shared::{self, SharedWork, StoredWork};
use crate::limits::{
    ADOPTION_PAUSE_MAX, ADOPTION_PAUSE_MIN, ADOPTION_ROUNDS_PER_DEADLINE, RECONCILE_INTERVAL,
};
use crate::proxy::stored::Store;
use crate::registry::{Registry, key, message};
use crate::upstream::Upstream;

/// Resumes the work from before a restart. Call this before the reconciler starts, which would settle these leftover
/// journal entries by an estimate.
pub(crate) fn resume(store: &Arc<Store>) {
    for (id, bytes) in store.services.operations.list_background() {
        let resumed = Record::read(&bytes).and_then(|record| {
            let upstream = store.services.upstreams.find_by_name(&record.upstream);
            let upstream = upstream.ok_or_else(|| {
                format!("the configuration has no upstream with the name {:?} any more", record.upstream)
            })?;
            let (tally, location) = record.restore(&upstream)?;
            Ok((tally, location, upstream, record))
        });
        match resumed {
            Ok((tally, location, upstream, Record { usage_deadline_ms, ended, .. })) => {
                if let Some(running) = store.services.operations.resume(id, usage_deadline_ms) {
                    if let Some(batches) = tally.batch.as_ref().and_then(|hold| hold.batches()) {
                        store.lists.note_made(&tally, batches.path, id, &upstream, &location.id);
                    }
                    let shared = Some(SharedWork::from_operation(&running, &tally, &upstream, &location));
                    WorkTask { counted: Some(Execution::ByLedger(running)), shared, tally, location, ended }
                        .spawn(store, false);
                }
            }
            Err(why) => tracing::warn!(
                %id,
                why,
                "the gateway cannot ask for a background response of an earlier start, and settles the held amounts as an estimate"
            ),
        }
    }
}

/// Adopts the work of gateways that have stopped renewing it, until the future is dropped.
pub(crate) async fn adopt(current: impl Fn() -> Arc<Store>) {
    Registry::wait_until_available(&current().services.admission).await;
    let mut is_first = true;
    loop {
        let store = current();
        let round = match Registry::for_own_tasks(&store.services.admission) {
            Some(registry) => adopt_overdue(&store, &registry, is_first).await.ok(),
            None => None,
        };
        is_first &= round.is_none();
        // Sleep in short steps and compute the pause again, because a new plan may have a shorter usage deadline.
        let began = tokio::time::Instant::now();
        while began.elapsed() < round.map_or(RECONCILE_INTERVAL, |shortest_ms| pause(&store, shortest_ms)) {
            tokio::time::sleep(ADOPTION_PAUSE_MIN).await;
        }
    }
}

/// The pause between two rounds. `shortest_ms`: the shortest usage deadline of running work.
fn pause(store: &Store, shortest_ms: u64) -> Duration {
    let policy = store.services.admission.policy();
    let route_deadlines =
        policy.iter().flat_map(|policy| &policy.plan().routes).map(|route| route.usage_deadline_ms);
    let deadline = Duration::from_millis(route_deadlines.fold(shortest_ms, u64::min));
    (deadline / ADOPTION_ROUNDS_PER_DEADLINE).clamp(ADOPTION_PAUSE_MIN, ADOPTION_PAUSE_MAX)
}

/// Reads all running work once, and returns its shortest usage deadline. `is_first`: this gateway may have lost its journal, so it
/// also takes up the work that it has claimed itself.
async fn adopt_overdue(store: &Arc<Store>, registry: &Registry, is_first: bool) -> Result<u64, Refusal> {
    let mut after = Some(key(shared::SPACE, None, String::new()));
    let mut shortest_ms = u64::MAX;
    while let Some(from) = after {
        // Reads the entries of all tenants (`true`), in the largest pages that the ledger gives (0).
        let page = registry.page(from, true, 0).await?;
        for (reservation, stored) in page.entries.iter().filter_map(work_in) {
            let (Some(claim), Ok(record)) = (&stored.claim, Record::read(&stored.record)) else { continue };
            shortest_ms = shortest_ms.min(record.usage_deadline_ms);
            let is_due = claim.overdue_at_ms <= store.services.admission.ledger_ms()
                || (is_first && claim.gateway == store.services.config.name);
            // An upstream without a name must have the same address. Another provider would answer that it does not
            // have the work, and all reserved amounts would be charged.
            let is_same_upstream = |upstream: &Arc<Upstream>| {
                !record.upstream.is_empty() || upstream.config.address("") == stored.upstream_url
            };
            if is_due
                && let Some(upstream) =
                    store.services.upstreams.find_by_name(&record.upstream).filter(is_same_upstream)
            {
                take_up(store, &upstream, reservation, stored, &record);
            }
        }
        after = page.next;
    }
    Ok(shortest_ms)
}

fn work_in(entry: &v1::RegistryEntry) -> Option<(ReservationId, StoredWork)> {
    Some((entry.key.as_ref()?.name.parse().ok()?, message(entry)?))
}

/// Follows work from the registry, unless this gateway does so already or has no room.
pub(super) fn take_up(
    store: &Arc<Store>,
    upstream: &Upstream,
    reservation: ReservationId,
    stored: StoredWork,
    record: &Record,
) {
    let Ok((tally, location)) = record.restore(upstream) else { return };
    if store.background.check_capacity(&tally.tenant).is_err() {
        return;
    }
    let tenant = tally.tenant.clone();
    let id = location.id.clone();
    let usage_deadline_ms = record.usage_deadline_ms;
    let is_guest = stored.claim.as_ref().is_some_and(|claim| {
        claim.gateway != store.services.config.name
            && store.services.admission.ledger_ms() < claim.overdue_at_ms
    });
    let shared = Some(SharedWork { tenant, reservation, usage_deadline_ms, id, stored });
    WorkTask { counted: None, shared, tally, location, ended: None }.spawn(store, is_guest);
}
