//! The task of one batch or background response: it polls the provider, keeps the reservation open, and settles it. The
//! reservation must be renewed or settled before its usage deadline.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use holdfast_client::admission::engine::Execution;
use holdfast_client::admission::engine::operations::SharedEnd;
use holdfast_client::core::OperationEnd;
use holdfast_client::usage::Details;
use tokio::sync::watch;
use tracing::Instrument;

use super::poll::{Hint, PollOutcome, Poller};
use super::record::Record;
use super::shared::{Follower, SharedWork};
use super::{Key, WorkHandle, WorkLocation};
use crate::limits::{
    BATCH_AGE_MAX, RECONCILE_INTERVAL, RENEWALS_PER_DEADLINE, RESPONSE_AGE_MAX, RESPONSE_ASKED_MIN,
    RESPONSE_ON_SHARD_MAX, RESPONSE_PAUSE_MAX,
};
use crate::llm::EndedResponse;
use crate::proxy::stored::Store;
use crate::proxy::usage::tally::UsageTally;
use crate::registry::Registry;

/// Work that this gateway follows.
pub(super) struct WorkTask {
    /// `None` if this gateway knows the work only from the registry.
    pub(super) counted: Option<Execution>,
    /// The work's entry in the registry. `None` if the request was admitted without the ledger: on an emergency shard,
    /// or uncounted.
    pub(super) shared: Option<SharedWork>,
    pub(super) tally: UsageTally,
    pub(super) location: WorkLocation,
    /// The ended response, if an earlier start has read it.
    pub(super) ended: Option<Box<EndedResponse>>,
}

impl WorkTask {
    /// Spawns the task. `is_guest`: another gateway follows the work, so this gateway asks the provider only once.
    pub(super) fn spawn(self, store: &Arc<Store>, is_guest: bool) {
        let WorkLocation { upstream: index, id, address } = &self.location;
        let Some(upstream) = store.services.upstreams.find_by_index(*index) else { return };
        let tally = &self.tally;
        let background = &store.background;
        let poll_timeout = self.poll_timeout();

        // Enter the work in the table of running work. Work that is known only from the registry is not entered twice.
        let hint = Arc::<Hint>::default();
        let (settled_sender, is_settled) = watch::channel(false);
        let reservation = self.shared.as_ref().map(|shared| shared.reservation);
        let key = (*index, id.clone(), background.last_number.fetch_add(1, Ordering::Relaxed));
        {
            let mut running = background.running();
            let is_known = super::find_by_id(&running, *index, id).any(|one| one.reservation == reservation);
            if is_known && self.counted.is_none() {
                return;
            }
            running.insert(key.clone(), WorkHandle { reservation, hint: Arc::clone(&hint), is_settled });
        }
        store.services.metrics.background.inc();
        let guard = RunningWorkGuard { store: Arc::clone(store), key };
        let permit = background.ceiling.count(Some(&tally.tenant), 1);

        let mut poller = Poller {
            upstream,
            tenant: tally.tenant.clone(),
            address: address.clone(),
            id: id.clone(),
            began: tally.began,
            pause: Duration::from_millis(store.services.config.response_pause_ms),
            poll_timeout,
            hint,
            is_guest: AtomicBool::new(is_guest),
            downloads: background.downloads_of(&tally.tenant),
            of_batch: tally.batch.is_some().then(|| Box::new(tally.clone())),
        };

        // The span of the request must end with the request.
        let span =
            crate::spans::make_log_span(Some(tally.trail.trace_id.as_str()).filter(|id| !id.is_empty()));
        let task = async move {
            let mut following = self;
            let store = &guard.store;
            let _permit = permit;
            let ended = store
                .background
                .stop
                .run_until_cancelled(following.run(store, &mut poller, &settled_sender))
                .await;
            // Only operations that the ledger counts can be resumed. The others end here, so that their shards can be closed.
            if let (None, Some(Execution::ByLedger(running))) = (ended, following.counted) {
                running.suspend();
            }
        };
        background.tasks.spawn(task.instrument(span));
    }

    /// How long the provider is polled at most.
    fn poll_timeout(&self) -> Duration {
        let age_max = if self.tally.batch.is_some() { BATCH_AGE_MAX } else { RESPONSE_AGE_MAX };
        match &self.counted {
            Some(Execution::ByShard(_)) => RESPONSE_ON_SHARD_MAX,
            _ => age_max.saturating_sub(self.tally.began.elapsed()).max(RESPONSE_ASKED_MIN),
        }
    }

    async fn run(&mut self, store: &Store, poller: &mut Poller, settled_sender: &watch::Sender<bool>) {
        // The lines of a batch are priced while they are read.
        if let Some(tally) = &mut poller.of_batch {
            complete_prices(tally, store).await;
        }
        let (outcome, received) = match self.ended.take() {
            Some(response) => (PollOutcome::Response(response), 0),
            None => tokio::select! {
                ended = self.wait_until_ended(store, poller) => ended,
                () = self.keep_renewing(store, &poller.is_guest) => (PollOutcome::Settled, 0),
            },
        };
        self.tally.received = self.tally.received.max(received);
        if let PollOutcome::Response(response) = &outcome
            && self.tally.prices.policy.is_none()
        {
            Box::pin(self.write_unpriced(store, &poller.upstream.config.name, response)).await;
        }
        let is_settled = !matches!(outcome, PollOutcome::NotYet);
        if is_settled {
            // Boxed, since few of the many tasks are at this step.
            Box::pin(self.settle(store, outcome)).await;
            settled_sender.send_replace(true);
        }
        if let Some(Execution::ByLedger(running)) = self.counted.take() {
            store.services.operations.stop_tracking(running).await;
        }
        if is_settled
            && let Some((shared, registry)) =
                self.shared.as_ref().zip(Registry::for_own_tasks(&store.services.admission))
        {
            drop(Box::pin(shared.remove(&registry)).await);
        }
    }

    /// Returns how the work has ended, and the tokens that callers have received in streams. These tokens are looked up
    /// only if the provider reports no usage; otherwise they are 0.
    async fn wait_until_ended(&self, store: &Store, poller: &Poller) -> (PollOutcome, u64) {
        let outcome = poller.poll_until_ended(|| is_final(store, self.shared.as_ref())).await;
        let lacks_usage = match &outcome {
            PollOutcome::Response(response) => !response.reports_completion(),
            other => matches!(other, PollOutcome::Gone) && self.tally.batch.is_none(),
        };
        if !lacks_usage {
            return (outcome, 0);
        }
        let Some(shared) = self.shared.as_ref() else { return (outcome, 0) };
        Box::pin(shared.wait_for_received_tokens(store))
            .await
            .map_or((PollOutcome::Gone, 0), |received| (outcome, received))
    }

    /// Renews the claim and the usage deadline. Returns if another gateway has settled the work.
    async fn keep_renewing(&self, store: &Store, is_guest: &AtomicBool) {
        let Some(shared) = &self.shared else { return std::future::pending().await };
        let pause = Duration::from_millis(shared.usage_deadline_ms) / RENEWALS_PER_DEADLINE;
        loop {
            let registry = Registry::for_own_tasks(&store.services.admission);
            let claimed = match &registry {
                Some(registry) => Box::pin(shared.claim(store, registry)).await.ok(),
                None => Some(Follower::This),
            };
            match claimed {
                Some(Follower::Nobody) => return,
                Some(follower) => is_guest.store(follower == Follower::Other, Ordering::Relaxed),
                None => {}
            }
            if !is_guest.load(Ordering::Relaxed) {
                Box::pin(store.services.operations.renew_now(shared.reservation, shared.usage_deadline_ms))
                    .await;
            }
            tokio::select! {
                () = tokio::time::sleep(if claimed.is_some() { pause } else { pause.min(RESPONSE_PAUSE_MAX) }) => {}
                () = Registry::wait_until_available(&store.services.admission), if registry.is_none() => {}
            }
        }
    }

    /// Writes the usage of a response to the journal before it waits for its plan, which may last as long as an outage.
    async fn write_unpriced(&mut self, store: &Store, upstream: &str, response: &EndedResponse) {
        let Some(Execution::ByLedger(running)) = &mut self.counted else { return };
        let mut record = Record::new(&self.tally, upstream, &self.location, running.usage_deadline_ms());
        record.ended = Some(Box::new(response.clone()));
        if let Err(error) = store.services.operations.mark_as_background(running, record.to_bytes()).await {
            tracing::error!(id = %running.id(), %error, "the usage of this response cannot be written to the journal");
        }
    }

    async fn settle(&mut self, store: &Store, outcome: PollOutcome) {
        let tally = &mut self.tally;
        complete_prices(tally, store).await;
        // The flag says whether the provider has reported the usage, so that it is not a guess.
        let (is_reported, end) = match outcome {
            PollOutcome::Response(mut response) => {
                tally.deduct_paid_containers(&mut response.names, &store.services.paid_containers);
                (
                    response.reports_completion(),
                    tally.record_answer(response.usage(), response.completion, &response.names),
                )
            }
            PollOutcome::Batch(usage) => (usage.is_read(), usage.into_operation_end(tally)),
            PollOutcome::Gone => (false, tally.record_unknown_usage()),
            PollOutcome::Settled | PollOutcome::NotYet => return,
        };
        let details = store.services.admission.make_details(tally.details(&end));

        // Work that is not shared with other gateways simply ends here.
        let ledger_ids = self
            .shared
            .as_ref()
            .and_then(|shared| Some((shared.reservation, shared.stored.operation.parse().ok()?)));
        let Some(ledger_ids) = ledger_ids else {
            tally.add_to_figures(&store.services, &end, None);
            if let Some(counted) = self.counted.take() {
                counted.end(&store.services.admission, end, details).await;
            }
            return;
        };

        // Shared work is settled in the ledger, by its ids.
        if let Some(Execution::ByLedger(running)) = &mut self.counted {
            store.services.operations.note_end(running, end, &details).await;
        }
        match store
            .services
            .operations
            .settle_shared(ledger_ids, end, &details, is_reported && !end.actual.is_empty())
            .await
        {
            // Several gateways may settle the same work. Only the first one counts it in its metrics.
            SharedEnd::First => tally.add_to_figures(&store.services, &end, None),
            SharedEnd::Later => {}
            SharedEnd::Forgotten => self.book_if_lost(store, end, details).await,
            // The reconciler keeps trying.
            SharedEnd::Refused => self.counted = None,
        }
    }

    /// Books work whose reservation the ledger does not have, unless another gateway has booked it.
    async fn book_if_lost(&self, store: &Store, end: OperationEnd, details: Details) {
        let Some(SharedWork { tenant, reservation, id, .. }) = &self.shared else { return };
        loop {
            match store.services.operations.is_lost(*reservation, tenant, id).await {
                Some(true) => break,
                Some(false) => return,
                None => tokio::time::sleep(RECONCILE_INTERVAL).await,
            }
        }
        self.tally.add_to_figures(&store.services, &end, None);
        store
            .services
            .reports
            .book_lost(self.tally.report.as_deref(), tenant, *reservation, &end, details)
            .await;
    }
}

/// Gives resumed work its plan.
async fn complete_prices(tally: &mut UsageTally, store: &Store) {
    if tally.prices.policy.is_none() {
        let plans = &store.background.earlier_plans;
        let generation = tally.trail.price_generation;
        let admission = &store.services.admission;
        let policy = Box::pin(plans.find_policy(admission, generation)).await;
        let age_ms = u64::try_from(tally.began.elapsed().as_millis()).unwrap_or(u64::MAX);
        tally.prices.policy = policy.map(|policy| policy.at(admission.ledger_ms().saturating_sub(age_ms)));
    }
}

async fn is_final(store: &Store, shared: Option<&SharedWork>) -> bool {
    // Without the registry, no other gateway knows the work.
    let may_ask = Registry::for_own_tasks(&store.services.admission).is_some()
        && store.services.admission.breaker().is_reachable();
    let Some(shared) = shared else { return false };
    may_ask && Box::pin(shared.is_final(store)).await
}

/// Keeps work in the table of [`Background`](super::Background) while its task lives.
struct RunningWorkGuard {
    store: Arc<Store>,
    key: Key,
}

impl Drop for RunningWorkGuard {
    fn drop(&mut self) {
        self.store.background.running().remove(&self.key);
        self.store.services.metrics.background.dec();
    }
}
