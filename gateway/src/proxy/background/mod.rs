//! Background responses: the provider answers at once, and then works on the request. The reservation stays open meanwhile. The
//! gateway asks the provider for the response until it has ended, and settles with its usage.
//!
//! If a caller asks for the response first, or cancels it, the gateway reads that answer and settles at once. The journal has what is
//! needed to go on after a restart.
//!
//! A batch is followed in the same way. Its usage is in its results, which only the poller reads.

mod poll;
mod price;
mod record;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::http::Uri;
use holdfast_ceiling::{Ceiling, Ceilings, Full, Permit};
use holdfast_client::TenantId;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;
use tracing::Instrument;

use super::Proxy;
use super::batches::BatchUsage;
use super::exchange::Counted;
use super::stored::is_about_stored;
use super::tally::UsageTally;
use crate::limits::{
    BATCH_AGE_MAX, BATCH_SETTLE_WAIT, RESPONSE_AGE_MAX, RESPONSE_ASKED_MIN, RESPONSE_ON_SHARD_MAX,
    RESPONSES_MAX,
};
use crate::llm::{ResponseState, Seen};
use crate::upstream::{Upstream, headers};
use poll::{Found, Poller};
use record::Record;

pub(super) use poll::{get, poll_slot};

/// The responses on which providers still work.
pub(crate) struct Background {
    running: Mutex<BTreeMap<Key, Response>>,
    ceiling: Ceiling,
    last_number: AtomicU64,
    tasks: TaskTracker,
    stop: CancellationToken,
}

/// The index of the upstream, the provider's id, and a number, since a provider may use an id twice.
type Key = (usize, String, u64);

/// Where a response runs.
pub(super) struct RunsAt {
    /// The index of the upstream.
    upstream: usize,
    /// The provider's id.
    id: String,
    /// The address at which the gateway polls the response.
    address: Uri,
}

/// A response on which the provider still works.
struct Response {
    counted: Counted,
    tally: UsageTally,
    /// Dropping this guard ends the task that polls the response.
    watched: DropGuard,
    /// Makes that task ask at once.
    wake: Arc<Notify>,
    /// Cancelled when it has been settled.
    settled: CancellationToken,
    _permit: Permit,
}

/// What is known of a response that has ended.
#[derive(Clone, Copy)]
enum Ended<'a> {
    /// The response, as the provider stores it.
    Whole(&'a [u8]),
    /// A stream of its events, up to its end.
    Stream(&'a Seen),
    /// What the requests of a batch have used.
    Batch(&'a BatchUsage),
    /// The provider no longer has the response, or did not end it in time.
    Gone,
}

impl RunsAt {
    /// `asked`: the address of the request that has made the response. `None` if the id cannot be a part of an address.
    pub(super) fn of(upstream: &Upstream, asked: &Uri, id: &str) -> Option<RunsAt> {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-' | b'.' | b':');
        let is_id = id.starts_with(|first: char| first.is_ascii_alphanumeric()) && id.bytes().all(is_plain);
        if !is_id {
            return None;
        }
        let asked = asked.path_and_query().map(headers::address)?;
        let (path, query) = asked.split_once('?').unwrap_or((&*asked, ""));
        let mark = if query.is_empty() { "" } else { "?" };
        let address = format!("{path}/{id}{mark}{query}").parse().ok()?;
        Some(RunsAt { upstream: upstream.index, id: id.to_owned(), address })
    }
}

impl Background {
    pub(crate) fn new(ceilings: &Ceilings) -> Background {
        Background {
            running: Mutex::default(),
            ceiling: ceilings.add("background_responses", RESPONSES_MAX),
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
        // Only operations that the ledger counts can be resumed. The others end here, so that their shards can be closed.
        self.running().retain(|_, response| matches!(response.counted, Counted::ByLedger(_)));
    }

    /// Takes out all responses with an id.
    fn take_all(&self, upstream: usize, id: &str) -> Vec<Response> {
        let mut running = self.running();
        let from = running.range((upstream, id.to_owned(), 0)..);
        let keys = from.take_while(|((index, own, _), _)| *index == upstream && own == id);
        let keys: Vec<Key> = keys.map(|(key, _)| key.clone()).collect();
        keys.iter().filter_map(|key| running.remove(key)).collect()
    }

    fn running(&self) -> MutexGuard<'_, BTreeMap<Key, Response>> {
        self.running.lock()
    }
}

/// Starts to track a background response. Returns when the response is in the journal.
pub(super) async fn follow(proxy: &Arc<Proxy>, mut counted: Counted, tally: UsageTally, runs_at: RunsAt) {
    if let (Counted::ByLedger(running), Some(upstream)) = (&mut counted, proxy.upstreams.at(runs_at.upstream))
    {
        let record = Record::of(&tally, &upstream.config.name, &runs_at, running.usage_deadline_ms());
        if let Err(error) = proxy.operations.goes_on(running, record.to_bytes()).await {
            let id = running.id();
            tracing::error!(%id, %error, "this background response cannot be written to the journal");
        }
    }
    watch(proxy, counted, tally, runs_at);
}

/// Resumes the responses from before a restart. Call this before the reconciler starts, or it would settle them by an estimate.
pub(crate) fn resume(proxy: &Arc<Proxy>) {
    for (id, bytes) in proxy.operations.going_on() {
        let resumed = Record::read(&bytes).and_then(|record| {
            let upstream = proxy.upstreams.named(&record.upstream);
            let upstream = upstream.ok_or_else(|| {
                format!("the configuration has no upstream with the name {:?} any more", record.upstream)
            })?;
            let (tally, runs_at) = record.resumed(&upstream)?;
            Ok((tally, runs_at, record.usage_deadline_ms))
        });
        match resumed {
            Ok((tally, runs_at, usage_deadline_ms)) => {
                if let Some(running) = proxy.operations.resume(id, usage_deadline_ms) {
                    if let Some(batches) = tally.batch.as_ref().and_then(|hold| hold.batches()) {
                        proxy.lists.note(&tally.tenant, batches.path, runs_at.upstream, &runs_at.id);
                    }
                    watch(proxy, Counted::ByLedger(running), tally, runs_at);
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

/// Settles a response if a whole answer to a caller says that it has ended. `asked`: the address that the upstream got.
pub(super) async fn told(proxy: &Arc<Proxy>, upstream: usize, asked: &Uri, body: &[u8]) {
    if !is_about_stored(asked.path()) || proxy.background.running().is_empty() {
        return;
    }
    let state = ResponseState::read(body).filter(|state| !state.is_running() && names(asked, &state.id));
    if let Some(state) = state {
        settle_all(proxy, upstream, &state.id, Ended::Whole(body)).await;
    }
}

/// Asks for a batch at once, and waits a short time for its settlement. So a caller cannot delete its results first.
pub(super) async fn hurry(proxy: &Proxy, upstream: usize, id: &str) {
    let woken = |(_, response): (_, &Response)| {
        response.wake.notify_one();
        response.settled.clone()
    };
    let keys = (upstream, id.to_owned(), 0)..=(upstream, id.to_owned(), u64::MAX);
    let settled = proxy.background.running().range(keys).next().map(woken);
    if let Some(settled) = settled {
        let _ = tokio::time::timeout(BATCH_SETTLE_WAIT, settled.cancelled()).await;
    }
}

/// Settles a response if a stream to a caller has reported its end.
pub(super) async fn told_by_stream(proxy: &Arc<Proxy>, upstream: usize, asked: &Uri, seen: &Seen) {
    if let Some(id) = ended_in(asked, seen) {
        settle_all(proxy, upstream, id, Ended::Stream(seen)).await;
    }
}

/// The id of a response, if a stream has reported its end and its usage. The events alone do not show the usage, because a caller
/// may have read only the last ones. So without a reported usage, the gateway fetches the whole response.
fn ended_in<'a>(asked: &Uri, seen: &'a Seen) -> Option<&'a str> {
    let id = seen.response.as_deref().filter(|id| names(asked, id));
    id.filter(|_| seen.is_over && seen.usage.is_some())
}

/// Whether a request reads or cancels the response with this id. Other answers, such as the content of a file, may contain any
/// text of a tenant. That text could look like a response without usage.
fn names(asked: &Uri, id: &str) -> bool {
    let path = asked.path();
    let named = path.strip_suffix("/cancel").unwrap_or(path).strip_suffix(id);
    is_about_stored(path) && named.is_some_and(|before| before.ends_with("/responses/"))
}

async fn settle_all(proxy: &Arc<Proxy>, upstream: usize, id: &str, ended: Ended<'_>) {
    for response in proxy.background.take_all(upstream, id) {
        response.settle(proxy, ended).await;
    }
}

/// Spawns a task that polls a response until it ends, and that keeps its reservation open.
fn watch(proxy: &Arc<Proxy>, counted: Counted, tally: UsageTally, runs_at: RunsAt) {
    let Some(upstream) = proxy.upstreams.at(runs_at.upstream) else { return };
    let RunsAt { upstream: index, id, address } = runs_at;
    let held = match &counted {
        Counted::ByLedger(running) => Some((running.id(), running.usage_deadline_ms())),
        Counted::ByShard(_) | Counted::Not(_) => None,
    };
    let age_max = if tally.batch.is_some() { BATCH_AGE_MAX } else { RESPONSE_AGE_MAX };
    let poll_timeout = match &counted {
        Counted::ByShard(_) => RESPONSE_ON_SHARD_MAX,
        _ => age_max.saturating_sub(tally.began.elapsed()).max(RESPONSE_ASKED_MIN),
    };
    let (tenant, pause) = (tally.tenant.clone(), Duration::from_millis(proxy.config.response_pause_ms));
    let (wake, settled) = (Arc::new(Notify::new()), CancellationToken::new());
    let of_batch = tally.batch.is_some().then(|| Box::new(tally.clone()));
    let poller = Poller {
        upstream,
        tenant,
        address,
        id: id.clone(),
        pause,
        poll_timeout,
        wake: wake.clone(),
        of_batch,
    };
    let is_taken = CancellationToken::new();
    let watched = is_taken.clone().drop_guard();
    let number = proxy.background.last_number.fetch_add(1, Ordering::Relaxed);
    let response = Response {
        _permit: proxy.background.ceiling.count(Some(&tally.tenant), 1),
        counted,
        tally,
        watched,
        wake,
        settled,
    };
    proxy.background.running().insert((index, id.clone(), number), response);
    proxy.metrics.background.inc();
    let shared = Arc::clone(proxy);
    let task = async move {
        let renewed = async {
            match held {
                Some((id, deadline_ms)) => {
                    // Most of the last deadline may have passed before the gateway was started again.
                    shared.operations.renew_now(id, deadline_ms).await;
                    shared.operations.renew(id, deadline_ms).await
                }
                None => std::future::pending().await,
            }
        };
        let ended = tokio::select! {
            biased;
            () = is_taken.cancelled() => return,
            () = shared.background.stop.cancelled() => return,
            ended = poller.until_ended() => ended,
            never = renewed => match never {},
        };
        let ended = match &ended {
            Some(Found::Response(body)) => Ended::Whole(body),
            Some(Found::Batch(usage)) => Ended::Batch(usage),
            None => Ended::Gone,
        };
        settle_all(&shared, index, &id, ended).await;
    };
    proxy.background.tasks.spawn(task.in_current_span());
}

impl Response {
    async fn settle(self, proxy: &Proxy, ended: Ended<'_>) {
        let Response { counted, mut tally, watched, settled, _permit, .. } = self;
        let _settled = settled.drop_guard();
        // After a restart, other models have the prices of the plan in force.
        tally.prices.policy = tally.prices.policy.take().or_else(|| proxy.admission.policy());
        drop(watched);
        proxy.metrics.background.dec();
        let end = match ended {
            Ended::Whole(body) => tally.ending_of(body),
            Ended::Stream(seen) => tally.ending_of_stream(seen, seen.has_unread),
            Ended::Batch(usage) => usage.clone().ending(&mut tally),
            Ended::Gone => tally.unknown(),
        };
        let details = tally.end(proxy, &end, None);
        counted.end(proxy, end, details).await;
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn case_111_only_answers_about_a_response_settle_it() {
        let is_about = |asked: &str| names(&asked.parse().unwrap(), "resp_1");
        for asked in
            ["/v1/responses/resp_1", "/v1/responses/resp_1/cancel", "/v1/responses/resp_1?stream=true"]
        {
            assert!(is_about(asked), "{asked}");
        }
        for asked in [
            "/v1/responses/resp_12",
            "/v1/responses/xresp_1",
            "/v1/responses/resp_1/input_items",
            "/v1/files/resp_1",
            "/v1/files/responses/resp_1",
        ] {
            assert!(!is_about(asked), "{asked}");
        }
    }

    #[test]
    fn case_111_a_stream_without_usage_settles_nothing() {
        let asked: Uri = "/v1/responses/resp_1?stream=true&starting_after=9".parse().unwrap();
        let ended = |end: &str| {
            let mut seen = Seen::default();
            seen.look(format!("data: {end}\n\n").as_bytes());
            ended_in(&asked, &seen).map(str::to_owned)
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
        let address = |asked: &str, id: &str| {
            RunsAt::of(&upstream, &asked.parse().unwrap(), id).map(|runs_at| runs_at.address.to_string())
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
