//! Polls a provider for a background response or a batch until it has ended.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use axum::http::{Method, Request, StatusCode, Uri};
use bytes::Bytes;
use holdfast_client::{Slot, Turn};
use holdfast_https::PooledBody;
use holdfast_proto::ledger::ids::TenantId;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};
use tokio::time::timeout;

use crate::large_work::run_blocking_if_large;
use crate::limits::{OLD_WORK_PAUSE_MAX, RESPONSE_GONE_TIMES, RESPONSE_PAUSE_MAX, RESPONSE_TIMEOUT};
use crate::llm::{Api, BACKGROUND_FORM, BatchState, EndedResponse, ResponseState};
use crate::proxy::stored::batches::BatchUsage;
use crate::proxy::usage::tally::UsageTally;
use crate::upstream::{NoAnswer, Upstream, collect};

const TOO_MANY: &str = "too many polls wait for it";
const TOO_SLOW: &str = "it took too long";

/// The response to poll, and the upstream that has it.
pub(super) struct Poller {
    pub(super) upstream: Arc<Upstream>,
    /// Some tenants have an API key of their own at the provider.
    pub(super) tenant: TenantId,
    pub(super) address: Uri,
    /// The provider's id of the response.
    pub(super) id: String,
    /// When the provider got the work.
    pub(super) began: Instant,
    /// The pause before the first poll.
    pub(super) pause: Duration,
    /// How long to keep polling.
    pub(super) poll_timeout: Duration,
    pub(super) hint: Arc<Hint>,
    /// Set while another gateway follows the work. The poller then gives up after one answer, and never guesses.
    pub(super) is_guest: AtomicBool,
    /// Permits for the tenant's downloads of results.
    pub(super) downloads: Arc<Semaphore>,
    /// The prices and the hold, if it is a batch.
    pub(super) of_batch: Option<Box<UsageTally>>,
}

/// Lets a caller's request end a pause of the poller.
#[derive(Default)]
pub(super) struct Hint {
    pub(super) wake: Notify,
    /// The ended response, if the caller has just read it.
    pub(super) response: Mutex<Option<Bytes>>,
}

/// Why the polls have ended.
pub(super) enum PollOutcome {
    Response(Box<EndedResponse>),
    Batch(BatchUsage),
    /// The provider no longer has the work, or did not end it in time.
    Gone,
    /// Another gateway has settled the work.
    Settled,
    /// Another gateway follows the work, and the single poll of this gateway has not found the usage.
    NotYet,
}

impl PollOutcome {
    fn read_response(body: &[u8]) -> PollOutcome {
        PollOutcome::Response(Box::new(run_blocking_if_large(body.len(), || EndedResponse::read(body))))
    }
}

/// What an answer says about the response.
enum WorkStatus {
    Ended(PollOutcome),
    Running,
    /// The provider does not have the response.
    Gone,
}

impl Poller {
    /// Polls until the work has ended. `is_settled` asks the ledger whether another gateway has settled the work. That
    /// avoids a needless download, and a wrong guess about work that was deleted afterwards.
    pub(super) async fn poll_until_ended<F: Future<Output = bool>>(
        &self,
        is_settled: impl Fn() -> F,
    ) -> PollOutcome {
        match timeout(self.poll_timeout, self.repeat(&is_settled)).await {
            Ok(ended) => ended,
            Err(_) => {
                tracing::warn!(
                    upstream = self.upstream.label(),
                    response = self.id,
                    seconds = self.poll_timeout.as_secs(),
                    "the upstream has not ended this background response in time; an estimate is charged"
                );
                PollOutcome::Gone
            }
        }
    }

    async fn repeat<F: Future<Output = bool>>(&self, is_settled: &impl Fn() -> F) -> PollOutcome {
        let mut pause = self.pause;
        let mut gone_count = 0;
        let mut failure_count = 0_u64;
        loop {
            let _ = timeout(pause, self.hint.wake.notified()).await;
            pause = pause_after(pause, self.began.elapsed());
            let hinted = self.hint.response.lock().take();
            if let Some(body) = hinted.filter(|_| self.of_batch.is_none()) {
                return PollOutcome::read_response(&body);
            }

            let is_last = gone_count + 1 == RESPONSE_GONE_TIMES;
            let status = Box::pin(self.ask(is_last, is_settled)).await;
            match status {
                Ok(WorkStatus::Ended(outcome)) => return outcome,
                Ok(WorkStatus::Gone) if is_settled().await => return PollOutcome::Settled,
                _ if self.is_guest.load(Ordering::Relaxed) => return PollOutcome::NotYet,
                Ok(WorkStatus::Running) => (gone_count, failure_count) = (0, 0),
                // Some providers know a new response only after a moment.
                Ok(WorkStatus::Gone) => {
                    gone_count += 1;
                    if gone_count == RESPONSE_GONE_TIMES {
                        tracing::warn!(
                            upstream = self.upstream.label(),
                            response = self.id,
                            "the upstream does not have this background response any more; an estimate is charged"
                        );
                        return PollOutcome::Gone;
                    }
                }
                Err(why) => {
                    gone_count = 0;
                    failure_count += 1;
                    if failure_count == 1 {
                        tracing::warn!(
                            upstream = self.upstream.label(),
                            response = self.id,
                            why,
                            "the upstream does not say whether this background response has ended; the gateway keeps asking"
                        );
                    }
                }
            }
        }
    }

    /// Polls once, and downloads the results if a batch has ended. `is_last` means that earlier polls have repeatedly
    /// found something missing. A batch is then settled even without its results.
    async fn ask<F: Future<Output = bool>>(
        &self,
        is_last: bool,
        is_settled: &impl Fn() -> F,
    ) -> Result<WorkStatus, String> {
        let slot = poll_slot(&self.upstream, &self.tenant).await.ok_or(TOO_MANY)?;
        let batch = self.of_batch.as_deref().and_then(|tally| Some((tally, tally.batch.as_deref()?)));
        let batches = batch.and_then(|(_, hold)| hold.batches());
        let api = batches.map_or(BACKGROUND_FORM.spec().api, |batches| batches.api);
        let address = self.address.to_string();
        let Some(body) = get(self.upstream.newest(), &self.tenant, api, &address).await? else {
            return Ok(WorkStatus::Gone);
        };
        let body =
            timeout(RESPONSE_TIMEOUT, collect(body, &self.upstream.config)).await.map_err(|_| TOO_SLOW)??;
        drop(slot);

        // If the work is no batch, the body is the background response itself.
        let Some((batch, batches)) = batch.zip(batches) else {
            let state = ResponseState::read(&body).filter(|state| state.id == self.id);
            let is_running = state.ok_or("its answer is not this response")?.is_running();
            return Ok(if is_running {
                WorkStatus::Running
            } else {
                WorkStatus::Ended(PollOutcome::read_response(&body))
            });
        };

        let state = BatchState::read(&body)
            .filter(|state| state.id == self.id)
            .ok_or("its answer is not this batch")?;
        if !state.has_ended() {
            return Ok(WorkStatus::Running);
        }

        // The batch has ended. Download its results, unless it was settled meanwhile.
        let _permit = self.downloads.acquire().await;
        if is_settled().await {
            return Ok(WorkStatus::Ended(PollOutcome::Settled));
        }
        let _slot = self.upstream.downloads.turn(turn_of(&self.tenant)).await.map_err(|_| TOO_MANY)?;
        let results = match state.results(batches) {
            Some(address) => get(self.upstream.newest(), &self.tenant, api, &address).await?,
            None => None,
        };
        let usage = match results {
            Some(results) => BatchUsage::read(results, &self.upstream.config, batch, &state).await?,
            None if is_last || state.answered_count() == Some(0) => {
                BatchUsage::without_results(batch, &state)
            }
            None => return Ok(WorkStatus::Gone),
        };
        Ok(WorkStatus::Ended(PollOutcome::Batch(usage)))
    }
}

/// The next pause between two polls of work of this age.
pub(super) fn pause_after(pause: Duration, age: Duration) -> Duration {
    (pause * 2).min(RESPONSE_PAUSE_MAX).max((age / 4).min(OLD_WORK_PAUSE_MAX))
}

/// Waits until the gateway may ask an upstream on its own. Tenants take turns, so that one with many responses does not delay the
/// settlements of others.
pub(crate) async fn poll_slot(upstream: &Upstream, tenant: &TenantId) -> Option<Slot> {
    upstream.polls.turn(turn_of(tenant)).await.ok()
}

fn turn_of(tenant: &TenantId) -> Turn {
    Turn { tenant: tenant.clone(), weight: 1, priority: 0, cost: 1 }
}

/// Asks an upstream for an object. `None` if it does not have it.
///
/// # Errors
/// Why the upstream has not said so, and has not returned the object either.
pub(crate) async fn get(
    upstream: &Upstream,
    tenant: &TenantId,
    api: &Api,
    address: &str,
) -> Result<Option<PooledBody>, String> {
    call(upstream, tenant, api, Method::GET, address).await
}

/// As [`get`], with any method.
pub(super) async fn call(
    upstream: &Upstream,
    tenant: &TenantId,
    api: &Api,
    method: Method,
    address: &str,
) -> Result<Option<PooledBody>, String> {
    let (head, ()) = Request::builder()
        .method(method)
        .uri(address)
        .body(())
        .map_err(|error| error.to_string())?
        .into_parts();
    let answer = timeout(RESPONSE_TIMEOUT, upstream.send(&head, Bytes::new().into(), tenant, api)).await;
    let answer = answer
        .map_err(|_| TOO_SLOW)?
        .map_err(|(NoAnswer::NotSent(why) | NoAnswer::Lost(why) | NoAnswer::Refused(why))| why)?;
    match answer.status() {
        StatusCode::NOT_FOUND | StatusCode::GONE => Ok(None),
        status if status.is_success() => Ok(Some(answer.into_body())),
        status => Err(format!("it answered {}", status.as_u16())),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::config;

    #[test]
    fn old_work_is_polled_less_often() {
        let polls_until = |seconds: u64| {
            let first = (Duration::from_secs(1), Duration::from_secs(1));
            let polls = std::iter::successors(Some(first), |(pause, age)| {
                Some((pause_after(*pause, *age), *age + pause_after(*pause, *age)))
            });
            polls.take_while(|(_, age)| age.as_secs() <= seconds).count()
        };
        assert_eq!([polls_until(60), polls_until(600), polls_until(7_200) - polls_until(3_600)], [7, 17, 12]);
    }

    /// Otherwise its reservation would stay open for ever.
    #[tokio::test]
    async fn the_gateway_gives_up_a_response_that_does_not_end() {
        let silent = holdfast_ports::HeldPort::refusing().unwrap();
        let url = format!("http://{}", silent.address());
        let upstream = Upstream::new(0, &config::Upstream { url, ..Default::default() }).unwrap();
        let poller = Poller {
            upstream: Arc::new(upstream),
            tenant: "acme".parse().unwrap(),
            address: "/v1/responses/resp_1".parse().unwrap(),
            id: "resp_1".to_owned(),
            began: Instant::now(),
            pause: Duration::from_millis(1),
            poll_timeout: Duration::from_millis(20),
            hint: Arc::default(),
            is_guest: false.into(),
            downloads: Arc::new(Semaphore::new(1)),
            of_batch: None,
        };
        let found = timeout(RESPONSE_TIMEOUT, poller.poll_until_ended(async || false)).await;
        assert!(matches!(found, Ok(PollOutcome::Gone)));
    }
}
