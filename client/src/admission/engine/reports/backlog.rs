//! A queue of usage reports or settlements that the ledger could not book yet. Each item is also in the journal on
//! disk, so it survives a crash. Tenants take turns when the items are sent.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use holdfast_ceiling::{Ceiling, Full, Permit};
use holdfast_proto::ledger::command::Report;
use parking_lot::Mutex;
use prost::Message;
use tokio::time::Instant;

use super::{Origin, UsageReport};
use crate::admission::engine::journal::{Entry, Journal, Space};
use crate::admission::engine::limits::{REPORT_PAUSE, REPORTS_AT_ONCE, REPORTS_PER_TURN};
use crate::usage::{Details, read_details};
use crate::{CallError, ErrorReason, Failure, TenantId, v1};

/// Something that can wait in a backlog.
pub(super) trait BacklogItem: Sized {
    const SPACE: Space;

    /// The tenant in whose queue it waits, and against whose share of the ceiling it counts.
    fn tenant(&self) -> &TenantId;
    /// Under which of the backlog's ceilings it counts.
    fn ceiling<'a>(&self, ceilings: &'a Ceilings) -> &'a Ceiling {
        &ceilings.reports
    }
    fn encode(&self) -> Vec<u8>;
    fn decode(value: &[u8]) -> Result<Self, String>;
}

/// The maximum numbers of waiting items. Each tenant may use only a share of a ceiling.
#[derive(Clone)]
pub(super) struct Ceilings {
    /// For usage that is lost if it cannot wait.
    pub(super) reports: Ceiling,
    /// For callers' settlements. Their ids may be invented, so they must not take the room of real usage.
    pub(super) settlements: Ceiling,
}

/// All waiting items of one type: reports or settlements.
pub(super) struct Backlog<T = UsageReport> {
    journal: Arc<Journal>,
    ceilings: Ceilings,
    last_number: AtomicU64,
    queues: Mutex<Queues<T>>,
}

/// A report that the journal has.
pub(super) struct BacklogEntry<T = UsageReport> {
    /// The key in the journal.
    number: u64,
    pub(super) usage: T,
    /// Whether an attempt without an answer may have booked it.
    pub(super) is_doubtful: bool,
    _permit: Permit,
}

struct Queues<T> {
    /// A queue is removed when it becomes empty.
    by_tenant: HashMap<TenantId, Queue<T>>,
    /// The same tenants, in the order of their turns.
    turns: VecDeque<TenantId>,
}

struct Queue<T> {
    reports: VecDeque<BacklogEntry<T>>,
    failed_at: Option<Instant>,
}

/// The value in the journal. node/FORMATS.md describes it.
#[derive(Clone, PartialEq, Message)]
struct StoredReport {
    #[prost(message, optional, tag = "1")]
    report: Option<v1::ReportRequest>,
    #[prost(uint32, tag = "2")]
    origin: u32,
    /// A `UsageDetails`.
    #[prost(bytes = "vec", tag = "3")]
    details: Vec<u8>,
}

impl<T: BacklogItem> Backlog<T> {
    /// `entries` are what an earlier start left in the journal.
    pub(super) fn new(journal: Arc<Journal>, entries: &[Entry], ceilings: Ceilings) -> Self {
        let queues = Mutex::new(Queues { by_tenant: HashMap::new(), turns: VecDeque::new() });
        let backlog = Backlog { journal, ceilings, last_number: AtomicU64::new(0), queues };
        for entry in entries.iter().filter(|entry| entry.space == T::SPACE) {
            let Ok(number) = entry.key.as_slice().try_into().map(u64::from_be_bytes) else { continue };
            backlog.last_number.fetch_max(number, Ordering::Relaxed);
            match T::decode(&entry.value) {
                Ok(usage) => {
                    let _permit = usage.ceiling(&backlog.ceilings).count(Some(usage.tenant()), 1);
                    backlog.enqueue(BacklogEntry { number, usage, is_doubtful: true, _permit });
                }
                // It stays in the journal, since a newer gateway may be able to read it.
                Err(why) => tracing::error!(why, "a report or a settlement cannot be read from the journal"),
            }
        }
        backlog
    }

    /// Writes a report to the journal with the next sync. It is not sent before [`Backlog::enqueue`].
    ///
    /// # Errors
    /// Too many reports wait, of this tenant or of all.
    pub(super) async fn write_to_journal(&self, usage: T) -> Result<BacklogEntry<T>, Full> {
        let _permit = usage.ceiling(&self.ceilings).take(Some(usage.tenant()), 1)?;
        let number = self.last_number.fetch_add(1, Ordering::Relaxed) + 1;
        // If the journal fails, the gateway stops.
        let _ = self.journal.begin_put(T::SPACE, &number.to_be_bytes(), usage.encode()).await;
        Ok(BacklogEntry { number, usage, is_doubtful: false, _permit })
    }

    /// Returns when the journal has the changed report. After a crash, the next start must send that one.
    pub(super) async fn write_again(&self, entry: &BacklogEntry<T>) -> Result<(), CallError> {
        let written = self.journal.put(T::SPACE, &entry.number.to_be_bytes(), entry.usage.encode()).await;
        written.map_err(|error| {
            CallError::Unavailable(Failure::new(ErrorReason::ShuttingDown, error.to_string()))
        })
    }

    /// Removes a report that needs no further attempt.
    pub(super) async fn forget(&self, entry: BacklogEntry<T>) {
        self.journal.forget(T::SPACE, &entry.number.to_be_bytes()).await;
        // The ledger has room for this tenant, so its other reports need not pause.
        if let Some(queue) = self.queues.lock().by_tenant.get_mut(entry.usage.tenant()) {
            queue.failed_at = None;
        }
    }

    /// Adds a report to the queue of its tenant.
    pub(super) fn enqueue(&self, entry: BacklogEntry<T>) {
        self.queues.lock().push(entry);
    }

    /// As [`Backlog::enqueue`], after a failed attempt. The tenant pauses.
    pub(super) fn put_back(&self, entry: BacklogEntry<T>) {
        self.queues.lock().push(entry).failed_at = Some(Instant::now());
    }

    /// Takes the reports of one round: the oldest of each tenant that does not pause.
    pub(super) fn take_next_round(&self) -> Vec<BacklogEntry<T>> {
        let Queues { by_tenant, turns } = &mut *self.queues.lock();
        let mut taken = Vec::new();
        for _ in 0..turns.len() {
            let Some(tenant) = turns.pop_front() else { break };
            let Some(queue) = by_tenant.get_mut(&tenant) else { continue };
            if queue.failed_at.is_none_or(|at| at.elapsed() >= REPORT_PAUSE) {
                taken.extend(queue.reports.drain(..queue.reports.len().min(REPORTS_PER_TURN)));
            }
            if queue.reports.is_empty() {
                by_tenant.remove(&tenant);
            } else {
                turns.push_back(tenant);
            }
            if taken.len() >= REPORTS_AT_ONCE {
                break;
            }
        }
        taken
    }
}

impl<T: BacklogItem> Queues<T> {
    fn push(&mut self, entry: BacklogEntry<T>) -> &mut Queue<T> {
        let queue = self.by_tenant.entry(entry.usage.tenant().clone()).or_insert_with_key(|tenant| {
            self.turns.push_back(tenant.clone());
            Queue { reports: VecDeque::new(), failed_at: None }
        });
        queue.reports.push_back(entry);
        queue
    }
}

impl BacklogItem for UsageReport {
    const SPACE: Space = Space::REPORTS;

    fn tenant(&self) -> &TenantId {
        &self.report.request.tenant
    }

    fn encode(&self) -> Vec<u8> {
        let report = v1::ReportRequest { details: None, ..(&self.report).into() };
        let details = self.report.details.as_bytes().to_vec();
        StoredReport { report: Some(report), origin: self.origin as u32, details }.encode_to_vec()
    }

    fn decode(value: &[u8]) -> Result<UsageReport, String> {
        let stored = StoredReport::decode(value).map_err(|error| error.to_string())?;
        let wire = stored.report.ok_or("it has no report")?;
        let mut report = Report::try_from(&wire).map_err(|error| error.to_string())?;
        let origins = [Origin::Envoy, Origin::Caller, Origin::MeasuredOverrun, Origin::CallerOverrun];
        let origin = origins.into_iter().find(|origin| *origin as u32 == stored.origin);
        // The usage must be booked, also without its details.
        report.details = read_details(&stored.details).unwrap_or(Details::NONE);
        Ok(UsageReport { report, origin: origin.ok_or("its origin is unknown")? })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::path::Path;

    use holdfast_proto::ledger::OtherNames;
    use holdfast_proto::ledger::command::Request;

    use super::*;
    use crate::{Amounts, Labels, ReservationId, SentLabels, Unit};

    fn usage(tenant: &str) -> UsageReport {
        let request = Request {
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
        };
        UsageReport { report: Report::new(ReservationId(1), request), origin: Origin::Envoy }
    }

    fn start(dir: &Path) -> Backlog {
        let (journal, left) = Journal::open(dir, None).unwrap();
        let [reports, settlements] = ["reports", "settlements"].map(|name| Ceiling::new(name, 1_000, 10));
        Backlog::new(Arc::new(journal), &left, Ceilings { reports, settlements })
    }

    #[tokio::test]
    async fn a_flood_fills_only_its_share_and_delays_nobody_also_after_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let backlog = start(dir.path());
        while let Ok(kept) = backlog.write_to_journal(usage("acme")).await {
            backlog.enqueue(kept);
        }
        backlog.enqueue(backlog.write_to_journal(usage("beta")).await.unwrap());
        backlog.journal.close().await;

        let backlog = start(dir.path());
        assert_eq!(backlog.ceilings.reports.figure().used, 502);
        assert!(backlog.write_to_journal(usage("acme")).await.is_err_and(|full| full.is_share));
        let round = backlog.take_next_round();
        assert_eq!((round.len(), &round[REPORTS_PER_TURN].usage), (REPORTS_PER_TURN + 1, &usage("beta")));
        assert_eq!(backlog.write_to_journal(usage("beta")).await.unwrap().number, 503);
        backlog.journal.close().await;
    }

    #[test]
    fn stored_bytes_do_not_change_by_accident() {
        let bytes = UsageReport::encode(&usage("a"));
        let wanted = [
            &b"\x0a\x2c\x0a\x1a00000000000000000000000001"[..],
            b"\x12\x0e\x0a\x01a\x1a\x01r\x32\x06\x0a\x04\x08\x02\x10\x07\x10\x01",
        ]
        .concat();
        assert_eq!(bytes, wanted);
        assert_eq!(UsageReport::decode(&bytes), Ok(usage("a")));

        let label = |name, value| Labels::new([(name, value)]).unwrap();
        let labels = SentLabels { named: label("run", "r"), of_credential: label("key", "k") };
        let mut with_labels = usage("a");
        with_labels.report.request.labels = labels;
        assert_eq!(UsageReport::decode(&UsageReport::encode(&with_labels)), Ok(with_labels));

        let mut with_names = usage("a");
        with_names.report.request.other_names = OtherNames::new(["b", "c"]).unwrap();
        assert_eq!(UsageReport::decode(&UsageReport::encode(&with_names)), Ok(with_names));

        let mut detailed = usage("a");
        detailed.report.details = read_details(b"\x0a\x01a").unwrap();
        assert_eq!(UsageReport::encode(&detailed), [&wanted[..], b"\x1a\x03\x0a\x01a"].concat());
        assert_eq!(UsageReport::decode(&UsageReport::encode(&detailed)), Ok(detailed));
    }
}
