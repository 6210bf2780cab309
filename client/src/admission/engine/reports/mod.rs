//! Books usage for which nothing was reserved. Envoy and callers report such usage. It also arises when a request on an
//! emergency shard uses more than it held: an *overrun*.
//!
//! Each report has an id that contains its creation time, and the ledger refuses ids that are too old.
//!
//! A report is one command of the ledger, which books each id once. What cannot be booked now waits in the `backlog`.

mod backlog;
pub mod details;
mod from_receipt;
mod left_charges;
mod lost;
pub mod runs;
mod settlements;
mod settling;
pub mod traffic;
mod unheld;

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use futures_util::future::join_all;
use holdfast_ceiling::Full;
use holdfast_proto::convert::events::amounts_in_words;
use holdfast_proto::ledger::command::{Report, Request};
use holdfast_proto::ledger::ids::IdempotencyKey;
use holdfast_proto::ledger::plan::LabelSource;
use sha2::{Digest, Sha256};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use self::backlog::{Backlog, BacklogEntry, BacklogItem, Ceilings};
use self::left_charges::list_left_charges;
pub(crate) use self::lost::{LostUsage, find_first_row};
use self::settlements::Settlements;
pub use self::settlements::{JournalOutcome, Settlement};
pub(crate) use self::settling::envoy_operation;
pub use self::unheld::Unheld;

use crate::admission::engine::journal::{Entry, Journal};
use crate::admission::engine::limits::{
    RECONCILE_INTERVAL, REPORT_DEADLINE, REPORT_PAUSE, REPORTS_WAITING_MAX, SETTLEMENTS_WAITING_MAX,
};
use crate::admission::engine::link::ledger_breaker::LedgerBreaker;
use crate::admission::engine::metrics::AdmissionMetrics;
use crate::admission::engine::policy::LatestPolicy;
use crate::admission::engine::tools::log_throttle::LogThrottle;

use crate::admission::engine::tools::names::truncate_hash;
use crate::core::OperationEnd;
use crate::usage::Details;
use crate::{Amounts, CallError, Client, Decided, Done, ErrorReason, ReservationId, TenantId, v1};

/// Who says that something was used. The numbers are stored in the journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    Envoy = 1,
    /// A caller of the JSON API, who has made the id and may repeat it.
    Caller = 2,
    /// The gateway has measured more than a request held on a shard, or the usage of work whose reservation is lost.
    MeasuredOverrun = 3,
    /// A caller has settled more than it held on a shard.
    CallerOverrun = 4,
}

/// A report, and where it comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UsageReport {
    pub report: Report,
    pub origin: Origin,
}

impl UsageReport {
    /// The handle that sends this report.
    fn sender(&self, client: &Client) -> Client {
        let UsageReport { report, origin } = self;
        match origin {
            Origin::Envoy | Origin::MeasuredOverrun => client.as_gateway(),
            Origin::Caller | Origin::CallerOverrun => client.for_caller(&report.request.tenant),
        }
    }
}

/// How a report was booked.
pub enum Booking {
    /// The ledger has its receipt.
    Receipt(Decided),
    /// Its id was released before, so it is booked under another one. `is_new` is false for a repetition.
    UnderOtherId { revision: u64, is_new: bool },
}

impl Booking {
    /// False if the same report was booked before.
    pub fn is_new(&self) -> bool {
        match self {
            Booking::Receipt(Decided { done: Done::Receipt(receipt), revision, .. }) => {
                receipt.ended_revision == Some(*revision)
            }
            Booking::Receipt(_) => false,
            Booking::UnderOtherId { is_new, .. } => *is_new,
        }
    }
}

/// The reports of one gateway.
pub struct Reports {
    client: Client,
    journal: Arc<Journal>,
    backlog: Backlog,
    settlements: Settlements,
    left_charges: Vec<Entry>,
    policy: LatestPolicy,
    breaker: Arc<LedgerBreaker>,
    metrics: Arc<AdmissionMetrics>,
    log_throttle: LogThrottle,
}

impl Reports {
    /// `entries` are what an earlier start left in the journal.
    pub fn new(
        journal: &Arc<Journal>,
        entries: &[Entry],
        client: &Client,
        policy: LatestPolicy,
        breaker: Arc<LedgerBreaker>,
        metrics: Arc<AdmissionMetrics>,
    ) -> Arc<Reports> {
        let ceilings = Ceilings {
            reports: metrics.ceilings.add("waiting_reports", REPORTS_WAITING_MAX),
            settlements: metrics.ceilings.add("waiting_settlements", SETTLEMENTS_WAITING_MAX),
        };
        Arc::new(Reports {
            client: client.with_deadline(REPORT_DEADLINE).with_fast_failure(),
            journal: Arc::clone(journal),
            settlements: Settlements::new(journal, entries, ceilings.clone()),
            backlog: Backlog::new(Arc::clone(journal), entries, ceilings),
            left_charges: list_left_charges(entries),
            policy,
            breaker,
            metrics,
            log_throttle: LogThrottle::default(),
        })
    }

    /// A report under a new id. `request.amounts` is the usage.
    pub fn new_report(
        &self,
        request: Request,
        key: Option<IdempotencyKey>,
        origin: Origin,
        details: Details,
    ) -> UsageReport {
        let request = Request { minimum: Amounts::NONE, hold_ttl_ms: None, ..request };
        UsageReport { report: Report { key, details, ..Report::new(self.new_id(), request) }, origin }
    }

    /// A report of what a request holds, as text for [`Reports::book_lost`].
    pub fn encode_hold_report(&self, request: &Request) -> String {
        let usage = self.new_report(request.clone(), None, Origin::MeasuredOverrun, Details::NONE);
        BASE64_STANDARD.encode(usage.encode())
    }

    /// Books the end of a reservation that a restore has lost. Without a report of its hold, the usage is lost too.
    pub async fn book_lost(
        &self,
        hold: Option<&str>,
        tenant: &TenantId,
        id: ReservationId,
        end: &OperationEnd,
        details: Details,
    ) {
        let hold = hold.and_then(|text| UsageReport::decode(&BASE64_STANDARD.decode(text).ok()?).ok());
        let Some(hold) = hold else {
            let lost = LostUsage {
                used: end.actual,
                id: Some(id.to_string()),
                tenant: Some(tenant),
                ..LostUsage::default()
            };
            return self.note_lost(lost, "a restore has lost this reservation");
        };
        let used = amounts_in_words(&end.actual, None);
        tracing::warn!(reservation = %id, tenant = tenant.as_str(), used, "a restore has lost this reservation, so its usage is booked as a report");
        let mut request = hold.report.request;
        request.amounts = end.actual.iter().fold(request.amounts, |all, (unit, used)| all.with(unit, used));
        // Two gateways may follow the same work.
        let key = format!("lost.{id}").parse().ok();
        self.book_later(self.new_report(request, key, hold.origin, details)).await;
    }

    fn new_id(&self) -> ReservationId {
        ReservationId::from_parts(self.client.ledger_ms(), rand::random())
    }

    /// Books a report now, within the deadline of `client`. Repeating the call books nothing twice.
    pub async fn book(&self, client: &Client, usage: &UsageReport) -> Result<Booking, CallError> {
        let UsageReport { report, origin, .. } = usage;
        let client = usage.sender(client);
        let mut booked = self.send(&client, usage).await;
        let is_conflict = booked.as_ref().is_err_and(|error| error.reason() == Some(ErrorReason::Conflict));
        if is_conflict && report.key.is_some() && *origin != Origin::Caller {
            // Callers choose idempotency keys too. So retry without the key, or a caller could avoid paying by using
            // that key first.
            let without_key = UsageReport { report: Report { key: None, ..report.clone() }, ..usage.clone() };
            booked = self.send(&client, &without_key).await;
        }
        booked
    }

    async fn send(
        &self,
        client: &Client,
        UsageReport { report, .. }: &UsageReport,
    ) -> Result<Booking, CallError> {
        let booked = match client.report(report).await {
            Err(error) if error.reason() == Some(ErrorReason::WrongState) => {
                // Every gateway derives the same id, so the ledger books it once.
                let hash = truncate_hash(Sha256::new().chain_update(report.id.to_string()));
                let id = ReservationId::from_parts(report.id.time_ms(), hash);
                client.report(&Report { id, ..report.clone() }).await.map(|decided| Booking::UnderOtherId {
                    revision: decided.revision,
                    is_new: Booking::Receipt(decided).is_new(),
                })
            }
            answer => answer.map(Booking::Receipt),
        };
        booked.map_err(CallError::without_access)
    }

    /// Books a report whose sender cannot repeat it. If that fails for now, the report waits. The journal has it meanwhile.
    pub async fn book_or_wait(&self, usage: UsageReport) -> Result<Booking, CallError> {
        let entry = self.backlog.write_to_journal(usage.clone()).await;
        let booked = self.book(&self.client, &usage).await;
        match (entry, &booked) {
            (Ok(mut entry), Err(error)) if is_transient(error) => {
                entry.is_doubtful = matches!(error, CallError::Unknown(_));
                self.backlog.enqueue(entry);
            }
            (Ok(entry), _) => self.backlog.forget(entry).await,
            (Err(full), Err(error)) if is_transient(error) => {
                self.note_lost_report(&usage, &full.to_string())
            }
            (Err(_), _) => {}
        }
        match &booked {
            // The sender is told of an invalid request.
            Err(error) if !is_transient(error) && error.reason() != Some(ErrorReason::Invalid) => {
                self.note_lost_report(&usage, &error.to_string());
            }
            _ => {}
        }
        booked
    }

    /// Books a report in the background.
    pub async fn book_later(&self, usage: UsageReport) {
        match self.backlog.write_to_journal(usage.clone()).await {
            Ok(entry) => self.backlog.enqueue(entry),
            Err(full) => self.note_lost_report(&usage, &full.to_string()),
        }
    }

    /// Makes a report wait for the ledger, and returns when it is on disk.
    ///
    /// # Errors
    /// Too many reports wait. Nothing was changed.
    pub(crate) async fn enqueue_durably(&self, usage: UsageReport) -> Result<(), Full> {
        let entry = self.backlog.write_to_journal(usage).await?;
        // If the journal fails, the gateway stops.
        let _ = self.journal.flush().await;
        self.backlog.enqueue(entry);
        Ok(())
    }

    /// Books the reports that wait, until `stop` is cancelled. Then goes on for a short time; the journal keeps the rest.
    pub async fn run(self: Arc<Self>, stop: CancellationToken) {
        let rounds = async {
            while !stop.is_cancelled() {
                if !self.send_round().await {
                    stop.run_until_cancelled(sleep(REPORT_PAUSE)).await;
                }
            }
            let _ = timeout(RECONCILE_INTERVAL, async { while self.send_round().await {} }).await;
        };
        tokio::join!(rounds, stop.run_until_cancelled(self.book_left_charges()));
    }

    /// Sends some reports of each tenant whose turn it is. Returns whether the ledger has answered.
    async fn send_round(&self) -> bool {
        // Without the plan, a report with an outdated label would be lost.
        if !self.breaker.is_reachable() || self.policy.borrow().is_none() {
            return false;
        }
        let reports = join_all(self.backlog.take_next_round().into_iter().map(|entry| self.retry(entry)));
        let (reports, has_settled) = tokio::join!(reports, self.settle_some());
        reports.contains(&true) || has_settled
    }

    /// Makes one more attempt to book a waiting report. Returns whether the ledger has answered.
    async fn retry(&self, mut entry: BacklogEntry) -> bool {
        let mut booked = self.book(&self.client, &entry.usage).await.map(drop);
        let is_invalid = |error: &CallError| error.reason() == Some(ErrorReason::Invalid);
        if booked.as_ref().is_err_and(is_invalid) && self.drop_outdated_labels(&mut entry.usage) {
            booked = self.write_and_book(&entry).await;
        }
        if booked.as_ref().is_err_and(is_stale) {
            booked = self.book_under_new_id(&mut entry).await;
        }
        match booked {
            Ok(()) => {}
            Err(error) if is_transient(&error) => {
                entry.is_doubtful |= matches!(error, CallError::Unknown(_));
                self.backlog.put_back(entry);
                return error.reason() == Some(ErrorReason::Overloaded);
            }
            // A caller was told that the outcome is unknown, and learns this when it repeats its report.
            Err(_) if entry.usage.origin == Origin::Caller => {}
            Err(error) => self.note_lost_report(&entry.usage, &error.to_string()),
        }
        self.backlog.forget(entry).await;
        true
    }

    /// Books a report again after the ledger has refused the time in its id. Does nothing if the history shows that an
    /// earlier attempt has booked it.
    async fn book_under_new_id(&self, entry: &mut BacklogEntry) -> Result<(), CallError> {
        // Never replace a caller's id: only that id keeps the caller's repetitions from counting twice.
        if entry.usage.origin == Origin::Caller
            || (entry.is_doubtful && self.was_booked(&entry.usage.report).await)
        {
            return Ok(());
        }
        entry.usage.report.id = self.new_id();
        entry.is_doubtful = false;
        self.write_and_book(entry).await
    }

    /// Removes the labels that the plan has stopped allowing while a report waited, so that all other limits still count it.
    /// Returns false if nothing was removed. A caller's own report stays as it is, since the caller may repeat it.
    fn drop_outdated_labels(&self, UsageReport { report, origin, .. }: &mut UsageReport) -> bool {
        let labels = &mut report.request.labels;
        if *origin == Origin::Caller {
            return false;
        }
        let Some(policy) = self.policy.borrow().clone() else { return false };
        let is_allowed = |name: &str| {
            policy
                .plan()
                .check_labels(&labels.named.filter(|label| label == name), LabelSource::Caller)
                .is_ok()
        };
        let allowed = labels.named.filter(is_allowed);
        std::mem::replace(&mut labels.named, allowed) != labels.named
    }

    /// Books a report that has changed.
    async fn write_and_book(&self, entry: &BacklogEntry) -> Result<(), CallError> {
        self.backlog.write_again(entry).await?;
        self.book(&self.client, &entry.usage).await.map(drop)
    }

    async fn was_booked(&self, report: &Report) -> bool {
        match report.key.as_ref().and_then(Report::read_late_key) {
            Some(id) if self.is_in_history(Report::late_id(id)).await => true,
            _ => self.is_in_history(report.id).await,
        }
    }

    /// False also if the member keeps no history, or this gateway may not read it.
    async fn is_in_history(&self, id: ReservationId) -> bool {
        let of = Some(v1::read_history_request::Of::Reservation(id.to_string()));
        let found = self.client.history(v1::ReadHistoryRequest { of, ..Default::default() }).await;
        found.is_ok_and(|found| !found.entries.is_empty())
    }
}

/// Whether a later attempt may succeed.
fn is_transient(error: &CallError) -> bool {
    matches!(error, CallError::Unavailable(_) | CallError::Unknown(_)) || is_stale(error)
}

/// Whether the ledger has refused the time in an id.
fn is_stale(error: &CallError) -> bool {
    matches!(error.reason(), Some(ErrorReason::IdTooOld | ErrorReason::IdInFuture))
}
