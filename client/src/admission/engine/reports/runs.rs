//! Records the requests that ran without the ledger. These runs wait in the journal on disk, and become rows of the
//! usage record when the ledger answers again.
//!
//! Each gateway process numbers its runs in the order in which they end. The ledger skips numbers that it has seen. So
//! that each run counts exactly once, runs are sent in order, and only after the journal has stored them with their
//! numbers.

use std::collections::VecDeque;
use std::sync::Arc;

use holdfast_ceiling::{Ceiling, Permit};
use holdfast_proto::convert::commands::encode_other_names;
use holdfast_proto::convert::labels::encode_labels;
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::limits::RUNS_PER_PAGE_MAX;
use parking_lot::Mutex;
use prost::Message;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::admission::engine::journal::{Change, Entry, Journal, Space};
use crate::admission::engine::limits::{
    RECONCILE_INTERVAL, REPORT_DEADLINE, REPORT_PAUSE, RUNS_PAGE_BYTES, RUNS_WAITING_MAX,
};
use crate::admission::engine::link::ledger_breaker::LedgerBreaker;
use crate::admission::engine::metrics::AdmissionMetrics;
use crate::admission::engine::policy::LatestPolicy;
use crate::admission::engine::tools::clock::unix_ms;
use crate::admission::engine::tools::log_throttle::LogThrottle;
use crate::core::OperationEnd;
use crate::core::wallet::used_amounts;
use crate::usage::Details;
use crate::{Amounts, CallError, Client, ErrorReason, ReservationId, Unit, v1};

/// The runs of one gateway that the usage record lacks.
pub struct Runs {
    /// The name of this gateway.
    name: String,
    client: Client,
    journal: Arc<Journal>,
    policy: LatestPolicy,
    breaker: Arc<LedgerBreaker>,
    metrics: Arc<AdmissionMetrics>,
    ceiling: Ceiling,
    /// Identifies this gateway process: the start time in ms, followed by 20 random bits. The ledger assigns boot
    /// epochs too, but only to gateways that register for emergency shards.
    boot_epoch: u64,
    queue: Mutex<Queue>,
    /// Held by the task that sends. The value is the number of runs that must be sent one by one, to find the invalid
    /// run in a page that the ledger has refused.
    sending: tokio::sync::Mutex<usize>,
    log_throttle: LogThrottle,
}

#[derive(Default)]
struct Queue {
    last_sequence: u64,
    /// Ordered by boot epoch and sequence number.
    waiting: VecDeque<WaitingRun>,
}

struct WaitingRun {
    boot_epoch: u64,
    sequence: u64,
    /// The `UsageRun`, as the journal has it.
    value: Vec<u8>,
    /// Changes that did not fit into the journal's queue. They must be written before the run is sent.
    unwritten: Option<Box<[Option<Change>; 2]>>,
    _permit: Permit,
}

/// A request that an `open` route let pass, while it runs. If it is dropped, or the gateway is killed, its row has the estimate.
pub struct OpenRun {
    runs: Arc<Runs>,
    id: ReservationId,
    estimate: Amounts,
    run: v1::UsageRun,
    permit: Option<Permit>,
}

impl Runs {
    /// `entries` are what an earlier start left in the journal.
    pub fn new(
        name: &str,
        journal: &Arc<Journal>,
        entries: &[Entry],
        client: &Client,
        policy: LatestPolicy,
        breaker: Arc<LedgerBreaker>,
        metrics: Arc<AdmissionMetrics>,
    ) -> Arc<Runs> {
        let ceiling = metrics.ceilings.add("waiting_runs", RUNS_WAITING_MAX);
        let runs_in = |space| entries.iter().filter(move |entry| entry.space == space).filter_map(read);
        let permit = |run: &v1::UsageRun| {
            let tenant = run.request.as_ref().and_then(|request| request.tenant.parse().ok());
            ceiling.count(tenant.as_ref(), 1)
        };

        // Queue the runs from the journal again. A key has the boot epoch in its high half, and the sequence number in its low half.
        let mut queue = Queue::default();
        for (key, run) in runs_in(Space::RUNS) {
            let boot_epoch = (key >> 64) as u64;
            let sequence = key as u64;
            let value = run.encode_to_vec();
            let _permit = permit(&run);
            queue.waiting.push_back(WaitingRun { boot_epoch, sequence, value, unwritten: None, _permit });
        }
        let last_boot_epoch = queue.waiting.back().map_or(0, |last| last.boot_epoch);
        let boot_epoch = Self::choose_boot_epoch(last_boot_epoch);

        let runs = Runs {
            name: name.to_owned(),
            client: client.with_deadline(REPORT_DEADLINE).with_fast_failure(),
            journal: Arc::clone(journal),
            policy,
            breaker,
            metrics,
            ceiling: ceiling.clone(),
            boot_epoch,
            queue: Mutex::new(queue),
            sending: tokio::sync::Mutex::new(0),
            log_throttle: LogThrottle::default(),
        };
        // Requests that were still running when the last process ended are recorded with their estimates.
        for (id, run) in runs_in(Space::OPEN_RUNS) {
            runs.push(permit(&run), run, Some(Change::forget(Space::OPEN_RUNS, &id.to_be_bytes())));
        }
        Arc::new(runs)
    }

    /// Chooses the number of this start: the time in the high bits, plus a random part. It is greater than `last_boot_epoch`.
    fn choose_boot_epoch(last_boot_epoch: u64) -> u64 {
        const RANDOM_BITS: u32 = 20;
        // The random part keeps two gateways apart that have the same name by mistake, and starts whose clock was set back.
        (unix_ms() << RANDOM_BITS)
            .max(last_boot_epoch)
            .saturating_add(rand::random_range(1..1 << RANDOM_BITS))
    }

    /// An id for a run whose caller has made none.
    pub(crate) fn new_id(&self) -> ReservationId {
        ReservationId::from_parts(self.client.ledger_ms(), rand::random())
    }

    /// Notes a request that an `open` route lets pass. Does not wait for the disk. `None`: the request gets no row.
    pub fn begin(self: &Arc<Self>, request: &Request, details: &Details) -> Option<OpenRun> {
        let permit = self.take_permit(request)?;
        let id = self.new_id();
        let estimate = request.amounts_asked();
        let run = self.describe(id, request, estimate, details);
        let begun = Change::put(Space::OPEN_RUNS, &id.0.to_be_bytes(), run.encode_to_vec());
        // If the journal has no room now, it gets only the end.
        let _ = self.journal.change_now([begun.ok(), None]);
        Some(OpenRun { runs: Arc::clone(self), id, estimate, run, permit: Some(permit) })
    }

    /// As [`Runs::begin`], for a request whose usage is known at once.
    pub fn record_finished_run(&self, request: &Request, used: Amounts, details: &Details) {
        if let Some(permit) = self.take_permit(request) {
            self.push(permit, self.describe(self.new_id(), request, used, details), None);
        }
    }

    /// Takes the room for one run. `None` if there is none, or if the gateway has no plan yet.
    pub(crate) fn take_permit(&self, request: &Request) -> Option<Permit> {
        if self.policy.borrow().is_none() {
            return None;
        }
        let room = self.ceiling.take(Some(&request.tenant), 1);
        room.map_err(|full| self.note_lost(request.tenant.as_str(), &full.to_string())).ok()
    }

    /// A run that begins and ends now.
    pub(crate) fn describe(
        &self,
        id: ReservationId,
        request: &Request,
        used: Amounts,
        details: &Details,
    ) -> v1::UsageRun {
        let amounts = OperationEnd::used(used).actual;
        let plain = Request { amounts, minimum: Amounts::NONE, hold_ttl_ms: None, ..request.clone() };
        let now_ms = self.client.ledger_ms();
        v1::UsageRun {
            id: id.to_string(),
            request: Some((&plain).into()),
            other_names: encode_other_names(&request.other_names),
            labels: encode_labels(&request.labels.all()),
            started_at_ms: now_ms,
            ended_at_ms: now_ms,
            details: v1::UsageDetails::of(details),
            ..v1::UsageRun::default()
        }
    }

    /// Numbers a run that has ended. The journal gets it together with `extra_change`: after a crash it has both or neither.
    pub(crate) fn push(&self, _permit: Permit, mut run: v1::UsageRun, extra_change: Option<Change>) {
        let mut queue = self.queue.lock();
        queue.last_sequence += 1;
        let boot_epoch = self.boot_epoch;
        let sequence = queue.last_sequence;
        run.sequence = sequence;
        let value = run.encode_to_vec();
        let put = Change::put(Space::RUNS, &encode_key(boot_epoch, sequence), value.clone()).ok();
        let unwritten = self.journal.change_now([put, extra_change]).err();
        queue.waiting.push_back(WaitingRun { boot_epoch, sequence, value, unwritten, _permit });
    }

    /// Sends the runs that wait, until `stop` is cancelled. Then goes on for a short time; the journal keeps the rest.
    pub async fn run(self: Arc<Self>, stop: CancellationToken) {
        while stop.run_until_cancelled(sleep(REPORT_PAUSE)).await.is_some() {
            stop.run_until_cancelled(self.send_all()).await;
        }
        self.send_briefly().await;
    }

    /// Sends the runs that wait, for a short time at most.
    pub(crate) async fn send_briefly(&self) {
        let _ = timeout(RECONCILE_INTERVAL, self.send_all()).await;
    }

    /// Sends pages until no run waits, or the ledger does not answer. May be cancelled: a run waits until it is confirmed.
    async fn send_all(&self) {
        let mut singles_left = self.sending.lock().await;
        while self.breaker.is_reachable() && self.policy.borrow().is_some() {
            let Some(page) = self.next_page(if *singles_left > 0 { 1 } else { RUNS_PER_PAGE_MAX }).await
            else {
                return;
            };
            match self.client.add_runs(page.clone()).await.map_err(CallError::without_access) {
                Ok(_) => {}
                Err(error) if error.reason() != Some(ErrorReason::Invalid) => {
                    tracing::debug!(%error, "the ledger did not take requests that ran without it; the gateway tries again");
                    return;
                }
                Err(_) if page.runs.len() > 1 => {
                    *singles_left = page.runs.len();
                    continue;
                }
                Err(error) => {
                    let request = page.runs.first().and_then(|run| run.request.as_ref());
                    self.note_lost(request.map_or("", |request| &request.tenant), &error.to_string());
                }
            }
            *singles_left = singles_left.saturating_sub(1);
            for run in &page.runs {
                self.journal.forget(Space::RUNS, &encode_key(page.boot_epoch, run.sequence)).await;
                self.queue.lock().waiting.pop_front();
            }
        }
    }

    /// The oldest runs of one start, when the journal has them on the device. `None` if none waits, or the journal has failed.
    async fn next_page(&self, runs_max: usize) -> Option<v1::AddRunsRequest> {
        let mut runs = Vec::new();
        let mut unwritten = Vec::new();
        let mut bytes = 0;
        let boot_epoch = {
            let queue = self.queue.lock();
            let boot_epoch = queue.waiting.front()?.boot_epoch;
            for waiting in queue.waiting.iter().take(runs_max) {
                if waiting.boot_epoch != boot_epoch || bytes >= RUNS_PAGE_BYTES {
                    break;
                }
                bytes += waiting.value.len();
                let run = v1::UsageRun::decode(waiting.value.as_slice()).unwrap_or_default();
                runs.push(v1::UsageRun { sequence: waiting.sequence, ..run });
                unwritten.extend(waiting.unwritten.clone());
            }
            boot_epoch
        };
        for changes in unwritten {
            self.journal.change(*changes).await.ok()?;
        }
        self.journal.flush().await.ok()?;
        Some(v1::AddRunsRequest { gateway: self.name.clone(), boot_epoch, runs })
    }

    fn note_lost(&self, tenant: &str, why: &str) {
        self.metrics.runs_lost.inc();
        if let Some(requests) = self.log_throttle.note_problem("lost") {
            tracing::error!(
                requests,
                tenant,
                why,
                "requests that ran without the ledger get no row in the usage record"
            );
        }
    }
}

impl OpenRun {
    /// Lowers the usage that its row gets if the gateway is killed.
    pub(crate) fn lower_estimate(&mut self, most: Amounts) {
        if let Some(request) = &mut self.run.request {
            request.amounts = Some(OperationEnd::used(self.estimate.capped_at(&most)).actual.into());
        }
        let changed = Change::put(Space::OPEN_RUNS, &self.id.0.to_be_bytes(), self.run.encode_to_vec());
        let _ = self.runs.journal.change_now([changed.ok(), None]);
    }

    /// Gives its row the usage and the details.
    pub fn end(mut self, end: OperationEnd, details: &Details) {
        let mut used = used_amounts(&self.estimate, &end.actual, end.estimated).unwrap_or(end.actual);
        used.set(Unit::Slots, None);
        if let Some(request) = &mut self.run.request {
            request.amounts = Some(used.into());
        }
        self.run.details = v1::UsageDetails::of(details);
    }
}

impl Drop for OpenRun {
    fn drop(&mut self) {
        let Some(permit) = self.permit.take() else { return };
        let ended_at_ms = self.runs.client.ledger_ms().max(self.run.started_at_ms);
        let run = v1::UsageRun { ended_at_ms, ..std::mem::take(&mut self.run) };
        self.runs.push(permit, run, Some(Change::forget(Space::OPEN_RUNS, &self.id.0.to_be_bytes())));
    }
}

fn encode_key(boot_epoch: u64, sequence: u64) -> [u8; 16] {
    (u128::from(boot_epoch) << 64 | u128::from(sequence)).to_be_bytes()
}

/// The key and the run of an entry. What cannot be read stays in the journal, since a newer gateway may be able to read it.
fn read(entry: &Entry) -> Option<(u128, v1::UsageRun)> {
    let key = entry.key.as_slice().try_into().map(u128::from_be_bytes);
    let read = key.ok().zip(v1::UsageRun::decode(entry.value.as_slice()).ok());
    if read.is_none() {
        tracing::error!("a request that ran without the ledger cannot be read from the journal");
    }
    read
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::path::Path;

    use holdfast_ceiling::Ceilings;
    use tokio::sync::watch;

    use super::*;
    use crate::admission::engine::policy::Policy;
    use crate::admission::engine::settings::BreakerSettings;

    const PLAN: &str = "
schema: admissionBudget.v1
routes: [{ name: all }]
limits: { all: { scope: global, unit: slots, concurrency: 9 } }
";

    /// The runs of a gateway that cannot reach a ledger.
    fn start(dir: &Path) -> Arc<Runs> {
        let (journal, left) = Journal::open(dir, None).unwrap();
        let client = Client::builder(["127.0.0.1:1"]).connect_lazy().unwrap();
        let metrics = Arc::new(AdmissionMetrics::new(Ceilings::new(10)));
        let breaker = LedgerBreaker::new(&BreakerSettings::default(), Arc::clone(&metrics));
        let policy = watch::channel(Some(Arc::new(Policy::from_plan_text(PLAN)))).1;
        Runs::new("a", &Arc::new(journal), &left, &client, policy, breaker, metrics)
    }

    fn request(tenant: &str) -> Request {
        Request {
            tenant: tenant.parse().unwrap(),
            user: None,
            route: "r".parse().unwrap(),
            model: None,
            region: None,
            other_names: Default::default(),
            labels: Default::default(),
            amounts: Amounts::NONE.with(Unit::Tokens, 7),
            minimum: Amounts::NONE,
            hold_ttl_ms: None,
        }
    }

    fn pass(runs: &Runs, tenant: &str) {
        runs.record_finished_run(&request(tenant), request(tenant).amounts, &Details::NONE);
    }

    fn numbers(runs: &Runs) -> Vec<(u64, u64)> {
        runs.queue.lock().waiting.iter().map(|run| (run.boot_epoch, run.sequence)).collect()
    }

    #[tokio::test]
    async fn a_run_keeps_its_number_through_restarts_and_a_page_is_of_one_start() {
        let dir = tempfile::tempdir().unwrap();
        let first = start(dir.path());
        pass(&first, "acme");
        let running = first.begin(&request("beta"), &Details::NONE);
        first.journal.close().await;
        drop(running);

        let second = start(dir.path());
        let wanted = [(first.boot_epoch, 1), (second.boot_epoch, 1)];
        assert!(second.boot_epoch > first.boot_epoch);
        assert_eq!(numbers(&second), wanted);
        second.journal.close().await;

        let third = start(dir.path());
        assert_eq!(numbers(&third), wanted);
        let page = third.next_page(RUNS_PER_PAGE_MAX).await.unwrap();
        assert_eq!((page.boot_epoch, page.runs.len()), (first.boot_epoch, 1));
    }

    #[tokio::test]
    async fn a_flood_fills_only_its_share_and_is_counted() {
        let dir = tempfile::tempdir().unwrap();
        let runs = start(dir.path());
        let _flood = runs.ceiling.count(Some(&"acme".parse().unwrap()), RUNS_WAITING_MAX / 2 + 1);
        pass(&runs, "acme");
        pass(&runs, "beta");
        assert_eq!((numbers(&runs).len(), runs.metrics.runs_lost.get()), (1, 1));
    }

    #[test]
    fn stored_keys_do_not_change_by_accident() {
        assert_eq!(encode_key(258, 3), [0, 0, 0, 0, 0, 0, 1, 2, 0, 0, 0, 0, 0, 0, 0, 3]);
    }
}
