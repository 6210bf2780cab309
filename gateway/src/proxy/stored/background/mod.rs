//! Background responses: the provider answers at once, and then works on the request. The reservation stays open meanwhile. The
//! gateway asks the provider for the response until it has ended, and settles with its usage.
//!
//! A batch is followed in the same way. Its usage is in its results, which only the poller reads.
//!
//! The journal has what is needed to go on after a restart, and the registry has the same for other gateways (`shared.rs`). If a
//! caller finds its work ended, or wants to delete it, the gateway that it has reached settles the work at once.

mod adoption;
mod beginning;
mod earlier_plans;
mod following;
mod poll;
mod price;
mod record;
mod shared;
mod streams;

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Weak};

use axum::http::{StatusCode, Uri};
use bytes::Bytes;
use futures_util::future::join_all;
use holdfast_ceiling::{Ceiling, Ceilings, Full};
use holdfast_client::admission::engine::Refusal;
use holdfast_client::admission::engine::link::outage::Outage;
use holdfast_client::{ReservationId, TenantId};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Semaphore, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use self::earlier_plans::EarlierPlans;
use self::poll::Hint;
use self::record::Record;
use super::Store;
use super::ids::is_about_stored;
use crate::answer::ErrorAnswer;
use crate::limits::{BATCH_SETTLE_WAIT, BATCH_TENANT_DOWNLOADS_MAX, RESPONSES_MAX, SETTLE_TIMEOUT};
use crate::llm::{ResponseState, Seen};
use crate::registry::Registry;
use crate::upstream::{Upstream, headers};

pub(crate) use adoption::{adopt, resume};
pub(crate) use poll::{get, poll_slot};
pub(crate) use shared::SharedWork;

/// The batches and responses on which providers still work.
pub(crate) struct Background {
    running: Mutex<BTreeMap<Key, WorkHandle>>,
    ceiling: Ceiling,
    downloads: Mutex<HashMap<TenantId, Weak<Semaphore>>>,
    earlier_plans: EarlierPlans,
    last_number: AtomicU64,
    tasks: TaskTracker,
    stop: CancellationToken,
}

/// The index of the upstream, the provider's id, and a number, since a provider may use an id twice.
type Key = (usize, String, u64);

/// The index of an upstream, and its id of a batch or a response.
type WorkId<'a> = (usize, &'a str);

/// Where a response runs.
pub(crate) struct WorkLocation {
    /// The index of the upstream.
    upstream: usize,
    /// The provider's id.
    id: String,
    /// The address at which the gateway polls the response.
    pub(super) address: Uri,
}

/// What requests need of the task that follows some work.
struct WorkHandle {
    reservation: Option<ReservationId>,
    hint: Arc<Hint>,
    /// Closed if the task has ended.
    is_settled: watch::Receiver<bool>,
}

impl WorkLocation {
    /// `request_address`: the address of the request that has made the response. `None` if the id cannot be a part of an address.
    pub(crate) fn new(upstream: &Upstream, request_address: &Uri, id: &str) -> Option<WorkLocation> {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-' | b'.' | b':');
        let is_id = id.starts_with(|first: char| first.is_ascii_alphanumeric()) && id.bytes().all(is_plain);
        if !is_id {
            return None;
        }
        let request_address = request_address.path_and_query().map(headers::address)?;
        let (path, query) = request_address.split_once('?').unwrap_or((&*request_address, ""));
        let separator = if query.is_empty() { "" } else { "?" };
        let address = format!("{path}/{id}{separator}{query}").parse().ok()?;
        Some(WorkLocation { upstream: upstream.index, id: id.to_owned(), address })
    }

    fn cancel_address(&self) -> String {
        let query = self.address.query().map(|query| format!("?{query}")).unwrap_or_default();
        format!("{}/cancel{query}", self.address.path())
    }
}

impl Background {
    pub(crate) fn new(ceilings: &Ceilings) -> Background {
        Background {
            running: Mutex::default(),
            ceiling: ceilings.add("background_responses", RESPONSES_MAX),
            downloads: Mutex::default(),
            earlier_plans: EarlierPlans::new(),
            last_number: AtomicU64::new(0),
            tasks: TaskTracker::new(),
            stop: CancellationToken::new(),
        }
    }

    /// Whether a tenant may begin another response. Once the provider has it, it must be followed, and counts in any case.
    pub(super) fn check_capacity(&self, tenant: &TenantId) -> Result<(), Full> {
        self.ceiling.take(Some(tenant), 1).map(drop)
    }

    /// Stops polling. After a restart, the gateway resumes the responses that still run.
    pub(crate) async fn stop(&self) {
        self.stop.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }

    /// The permits for a tenant's downloads of results. They last while the tenant has work.
    fn downloads_of(&self, tenant: &TenantId) -> Arc<Semaphore> {
        let mut all = self.downloads.lock();
        all.get(tenant).and_then(Weak::upgrade).unwrap_or_else(|| {
            // Remove unused entries only when the map would have to grow.
            if all.len() == all.capacity() {
                all.retain(|_, permits| permits.strong_count() > 0);
            }
            let permits = Arc::new(Semaphore::new(BATCH_TENANT_DOWNLOADS_MAX));
            all.insert(tenant.clone(), Arc::downgrade(&permits));
            permits
        })
    }

    fn running(&self) -> MutexGuard<'_, BTreeMap<Key, WorkHandle>> {
        self.running.lock()
    }
}

fn find_by_id<'a>(
    running: &'a BTreeMap<Key, WorkHandle>,
    upstream: usize,
    id: &str,
) -> impl Iterator<Item = &'a WorkHandle> + use<'a> {
    running
        .range((upstream, id.to_owned(), 0)..=(upstream, id.to_owned(), u64::MAX))
        .map(|(_, followed)| followed)
}

/// The answer if the registry cannot be read or written.
pub(crate) fn convert_registry_error(refusal: Refusal) -> ErrorAnswer {
    match refusal {
        Refusal::Busy(failure) if failure.facts.metadata.get("ceiling").is_some_and(|name| name == "registry") => {
            ErrorAnswer::limiter_busy(&failure)
                .with_help("the registry has the running batches and background responses, and the batches and uploads of 30 days")
        }
        Refusal::Busy(failure) => ErrorAnswer::limiter_busy(&failure),
        Refusal::Unavailable(outage) => ErrorAnswer::ledger_unavailable(&outage),
        Refusal::Limit(_) | Refusal::Invalid(_) | Refusal::Repeated(_) => ErrorAnswer::failed(),
    }
}

/// Whether any gateway may still have to settle some work.
pub(super) async fn is_unsettled(
    store: &Store,
    registry: Option<&Registry>,
    (upstream, id): WorkId<'_>,
) -> Result<bool, Refusal> {
    if let Some(registry) = registry {
        return Ok(!shared::reservations_of(registry, id).await?.is_empty());
    }
    Ok(find_by_id(&store.background.running(), upstream, id).next().is_some())
}

/// Asks the provider for some work at once, and waits a short time for its settlement. Returns whether it is settled. `response`: the
/// ended response, if the caller has read it.
///
/// # Errors
/// The ledger does not say whether another gateway follows the work.
pub(super) async fn settle_now(
    store: &Arc<Store>,
    tenant: &TenantId,
    (upstream, id): WorkId<'_>,
    response: Option<&Bytes>,
) -> Result<bool, Refusal> {
    let registered = take_up_all(store, tenant, (upstream, id)).await;
    let wake_task = |followed_work: &WorkHandle| {
        if let Some(response) = response {
            *followed_work.hint.response.lock() = Some(response.clone());
        }
        followed_work.hint.wake.notify_one();
        (followed_work.reservation, followed_work.is_settled.clone())
    };
    let (followed_work, waits): (Vec<_>, Vec<_>) =
        find_by_id(&store.background.running(), upstream, id).map(wake_task).unzip();
    let waits = join_all(waits.into_iter().map(wait_until_settled));
    let is_ledger_unreachable = registered.is_err() || !store.services.admission.breaker().is_reachable();
    let settled =
        tokio::time::timeout(if is_ledger_unreachable { SETTLE_TIMEOUT } else { BATCH_SETTLE_WAIT }, waits)
            .await;
    let are_followed = registered?.into_iter().all(|reservation| followed_work.contains(&Some(reservation)));
    Ok(are_followed && settled.is_ok_and(|settled| !settled.contains(&false)))
}

/// False if the task has ended without a settlement.
async fn wait_until_settled(mut is_settled: watch::Receiver<bool>) -> bool {
    is_settled.wait_for(|is_settled| *is_settled).await.is_ok()
}

/// Takes up the tenant's unsettled work with an id from the registry. Returns its reservations.
async fn take_up_all(
    store: &Arc<Store>,
    tenant: &TenantId,
    (upstream, id): WorkId<'_>,
) -> Result<Vec<ReservationId>, Refusal> {
    let mut unsettled = Vec::new();
    let Some((registry, upstream)) = Registry::for_tenant(&store.services.admission, tenant)?
        .zip(store.services.upstreams.find_by_index(upstream))
    else {
        return Ok(unsettled);
    };
    for reservation in shared::reservations_of(&registry, id).await? {
        let Some(stored) = shared::read(&registry, tenant, reservation).await? else { continue };
        let record = Record::read(&stored.record).map_err(|why| Refusal::Unavailable(Outage::other(why)))?;
        // A name that this gateway does not know may be an earlier name of this upstream.
        if store
            .services
            .upstreams
            .find_by_name(&record.upstream)
            .is_none_or(|named| named.index == upstream.index)
        {
            unsettled.push(reservation);
            adoption::take_up(store, &upstream, reservation, stored, &record);
        }
    }
    Ok(unsettled)
}

/// Call this before the provider deletes something that holds the usage of some work.
///
/// # Errors
/// The work is not settled, or the ledger does not say so.
pub(super) async fn settle_before_delete(
    store: &Arc<Store>,
    tenant: &TenantId,
    work: WorkId<'_>,
) -> Result<(), ErrorAnswer> {
    if settle_now(store, tenant, work, None).await.map_err(convert_registry_error)? {
        return Ok(());
    }
    let detail = "the usage of this batch or response has not been booked yet, so it cannot be deleted; if it still runs, cancel it \
                  first; then try again";
    Err(ErrorAnswer::new(StatusCode::SERVICE_UNAVAILABLE, "not_settled", detail).with_retry_after(1_000))
}

/// Settles a response if a whole answer to a caller says that it has ended. `address`: the address that the upstream got.
pub(crate) async fn settle_if_ended(
    store: &Arc<Store>,
    tenant: &TenantId,
    upstream: usize,
    address: &Uri,
    body: &Bytes,
) {
    if !is_about_stored(address.path()) {
        return;
    }
    let state = ResponseState::read(body)
        .filter(|state| !state.is_running() && is_about_response(address, &state.id));
    if let Some(state) = state {
        drop(settle_now(store, tenant, (upstream, &state.id), Some(body)).await);
    }
}

/// Settles a response if a stream to a caller has reported its end.
pub(super) async fn settle_if_stream_ended(
    store: &Arc<Store>,
    tenant: &TenantId,
    upstream: usize,
    address: &Uri,
    seen: &Seen,
) {
    if let Some(id) = find_ended_response(address, seen) {
        drop(settle_now(store, tenant, (upstream, id), None).await);
    }
}

/// The id of a response, if a stream has reported its end and its usage. The gateway then fetches the whole response, because a caller
/// may have read only the last events.
fn find_ended_response<'a>(address: &Uri, seen: &'a Seen) -> Option<&'a str> {
    let id = seen.response.as_deref().filter(|id| is_about_response(address, id));
    id.filter(|_| seen.is_over && seen.usage.is_some())
}

/// Whether a request reads or cancels the response with this id. Other answers, such as the content of a file, may contain any
/// text of a tenant. That text could look like a response without usage.
fn is_about_response(address: &Uri, id: &str) -> bool {
    let path = address.path();
    let path_before_id = path.trim_suffix("/cancel").strip_suffix(id);
    is_about_stored(path) && path_before_id.is_some_and(|before| before.ends_with("/responses/"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn only_answers_about_a_response_settle_it() {
        let is_about = |requested: &str| is_about_response(&requested.parse().unwrap(), "resp_1");
        for requested in
            ["/v1/responses/resp_1", "/v1/responses/resp_1/cancel", "/v1/responses/resp_1?stream=true"]
        {
            assert!(is_about(requested), "{requested}");
        }
        for requested in [
            "/v1/responses/resp_12",
            "/v1/responses/xresp_1",
            "/v1/responses/resp_1/input_items",
            "/v1/files/resp_1",
            "/v1/files/responses/resp_1",
        ] {
            assert!(!is_about(requested), "{requested}");
        }
    }

    #[test]
    fn a_stream_without_usage_settles_nothing() {
        let requested: Uri = "/v1/responses/resp_1?stream=true&starting_after=9".parse().unwrap();
        let ended = |end: &str| {
            let mut seen = Seen::default();
            seen.look(format!("data: {end}\n\n").as_bytes());
            find_ended_response(&requested, &seen).map(str::to_owned)
        };
        let used = r#"{"type":"response.completed","response":{"id":"resp_1","usage":{"input_tokens":3,"output_tokens":4}}}"#;
        assert_eq!(ended(used).as_deref(), Some("resp_1"));
        assert_eq!(ended(&used.replace("resp_1", "resp_2")), None);
        for end in [
            r#"{"type":"response.failed","response":{"id":"resp_1","usage":null}}"#,
            r#"{"type":"response.in_progress","response":{"id":"resp_1","usage":{"input_tokens":3,"output_tokens":4}}}"#,
        ] {
            assert_eq!(ended(end), None, "{end}");
        }
    }

    #[test]
    fn the_gateway_asks_where_the_response_was_made() {
        let upstream = Upstream::new(3, &crate::config::Upstream::default()).unwrap();
        let address = |requested: &str, id: &str| {
            WorkLocation::new(&upstream, &requested.parse().unwrap(), id)
                .map(|location| location.address.to_string())
        };
        let plain = Some("/v1/responses/resp_1".to_owned());
        assert_eq!(address("/v1/responses", "resp_1"), plain);
        assert_eq!(address("/v1/responses?key=secret", "resp_1"), plain);
        assert_eq!(
            address("/x/responses?version=2", "resp_1").as_deref(),
            Some("/x/responses/resp_1?version=2")
        );
        for id in ["", "..", "../files", "a?b", "a/b", "a b", "%2e"] {
            assert_eq!(address("/v1/responses", id), None, "{id}");
        }
    }
}
