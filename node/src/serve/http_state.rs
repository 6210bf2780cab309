//! Supplies what the HTTP port shows of this node: the results of probes, the metrics and the lines of the status page.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use holdfast_ledger::Book;
use holdfast_ledger::answer::State;
use holdfast_ledger::ids::LimitId;
use holdfast_proto::ErrorReason;
use holdfast_tls::Certificates;
use hyper::Request;
use hyper::body::Incoming;
use openraft_rt::watch::WatchReceiver;
use tokio::sync::watch;

use super::budget_metrics::Budgets;
use crate::api::{Claim, Context};
use crate::http::{Refused, StatusSource};
use crate::limits::line::RATES_LISTED_MAX;
use crate::metrics::Sample;
use crate::raft::DiskUsage;
use crate::storage::history::HistoryArchive;

/// Reads the values that the HTTP port shows.
pub(super) struct NodeStatusSource {
    pub(super) cx: Arc<Context>,
    /// Becomes false when the node is asked to stop.
    pub(super) wanted: watch::Receiver<bool>,
    /// The setting `access.watched_cert`.
    pub(super) watched_cert: PathBuf,
    /// The setting `metrics.budgets_max`.
    pub(super) budgets_max: usize,
}

impl NodeStatusSource {
    fn list_certificates_left_s(&self, own: Option<&Certificates>) -> Vec<(&'static str, i64)> {
        let mut left_s = own.map(Certificates::left_s).unwrap_or_default();
        if !self.watched_cert.as_os_str().is_empty() {
            // An admin cannot use an unreadable certificate either.
            left_s.push(("admin", holdfast_tls::read_seconds_left(&self.watched_cert).unwrap_or(0)));
        }
        left_s
    }
}

impl StatusSource for NodeStatusSource {
    fn admit(&self, request: &Request<Incoming>, source: IpAddr) -> Result<(), Refused> {
        // `true`: accepts `Basic` authentication, for browsers.
        let claim = Claim::new(request.headers(), request.extensions().get(), Some(source), true);
        let admitted = self.cx.admit_http(request.uri().path(), &claim);
        admitted.map_err(|failure| Refused {
            is_unknown: failure.reason == ErrorReason::Unauthenticated,
            why: failure.message,
        })
    }

    fn live(&self) -> Result<(), String> {
        match self.cx.node.watch_fatal().borrow_watched().clone() {
            None => Ok(()),
            Some(why) => Err(why),
        }
    }

    fn ready(&self) -> Result<(), String> {
        self.live()?;
        if !*self.wanted.borrow() {
            return Err("the node is stopping".into());
        }
        if let Some(why) =
            self.cx.node.disk_hang().map(|hang| hang.to_string()).or_else(|| self.cx.node.old_copy())
        {
            return Err(why);
        }
        if self.cx.node.known_leader().is_err() {
            let mut attendance = self.cx.node.attendance().to_string();
            attendance.extend(self.cx.node.describe_slow_links().map(|why| format!("; {why}")));
            return Err([vec![attendance], self.cx.transport.refusals()].concat().join(". "));
        }
        self.cx.node.describe_stall().map_or(Ok(()), Err)
    }

    fn warning(&self) -> Option<String> {
        let mut warnings = self.cx.node.copied_disks();
        warnings.extend(self.cx.node.describe_slow_links());
        if let Some(usage) = self.cx.node.disk_usage().filter(DiskUsage::is_low) {
            let free_mb = usage.space.free_bytes / 1_000_000;
            warnings.push(format!(
                "the disk is nearly full: {free_mb} MB are free; make room for the data directory"
            ));
        }
        (!warnings.is_empty()).then(|| warnings.join("\n"))
    }

    fn metrics(&self) -> String {
        let status = self.cx.node.status();
        let disk_usage = self.cx.node.disk_usage();
        let (counts, ledger_ceilings) = self.cx.node.replica().read(|book| (book.counts(), book.ceilings()));
        let ledger_ceilings = ledger_ceilings.into_iter().map(|ceiling| self.cx.metrics.figure_of(ceiling));
        let unknown_age_ms_max =
            counts.oldest_unknown_ms.map_or(0, |since| status.ledger_ms.saturating_sub(since));
        let deliveries = &self.cx.deliveries;
        let webhook_wait_ms_max = match deliveries.waiting_since_ms.load(Ordering::Relaxed) {
            // No event waits for a webhook.
            0 => 0,
            since_ms => status.ledger_ms.saturating_sub(since_ms),
        };
        let (rules_version, shards_open) =
            self.cx.node.replica().read(|book| (book.rules_version(), book.open_shards()));
        let voters = status.members.iter().filter(|member| member.is_voter).count();
        let certificates = self.cx.certificates.as_ref();
        let record = self.cx.node.record();
        let now_ms = self.cx.node.now_ms();

        let sample = Sample {
            has_leader: status.leader.is_some(),
            is_leader: status.leader == Some(self.cx.node_id),
            voters: voters as u64,
            learners: (status.members.len() - voters) as u64,
            rules_supported: self.cx.node.rules_supported(),
            rules_version,
            resident_bytes: holdfast_ceiling::resident_bytes().unwrap_or(0),
            shards_open,
            term: status.term,
            unplanned_elections: self.cx.node.count_unplanned_elections(),
            last_index: status.last_index.unwrap_or(0),
            committed_index: status.committed_index.unwrap_or(0),
            applied_index: status.applied_index.unwrap_or(0),
            snapshot_index: status.snapshot_index.unwrap_or(0),
            revision: status.revision,
            generation: status.generation,
            lines: self.cx.node.line_figures(),
            rates_used_ppm: self.cx.node.replica().read(|book| measure_rates(book, now_ms)),
            ceilings: ledger_ceilings.chain(self.cx.shares.all.figures()).collect(),
            queue_depth: status.queued_commands as u64,
            open: vec![
                (State::Reserved, counts.reserved),
                (State::Started, counts.started),
                (State::UsageUnknown, counts.usage_unknown),
            ],
            remembered: counts.remembered + counts.tombstones,
            accounts: counts.accounts,
            in_debt: self.cx.node.replica().read(|book| book.count_indebted_budgets()),
            frozen: counts.frozen,
            disputes: counts.disputes,
            unknown_age_ms_max,
            clock_off_ms: status.off_median_ms,
            clocks_unconfirmed_ms: status.clocks_unconfirmed_ms.unwrap_or(0),
            lacks_entries: status.lacks_until.is_some(),
            copied_disks: self.cx.node.copied_disks().len() as u64,
            log_bytes: status.log.bytes,
            log_segments: status.log.segments,
            log_unsynced_bytes: status.log.unsynced_bytes,
            log_syncs: status.log.syncs,
            disk_free_bytes: disk_usage.map(|usage| usage.space.free_bytes),
            disk_is_low: disk_usage.is_some_and(|usage| usage.is_low()),
            disk_hangs: self.cx.node.disk_hang().is_some(),
            tunnels_open: self.cx.tunnels.count_open(),
            requires_tls: crate::config::tls::describe_open_ports(certificates).is_none(),
            certificates_left_s: self.list_certificates_left_s(certificates),
            certificates_revoked: certificates.map_or(0, Certificates::revoked),
            misses_revocations: certificates.is_some_and(Certificates::misses_revocations),
            handshakes_refused: certificates.map_or(0, Certificates::refused),
            usage_rows: record.completeness().0,
            usage_rows_missing: self.cx.rows_missing(),
            usage_rows_copied: record.copied.load(Ordering::Relaxed),
            usage_span_ms: record.span_ms.load(Ordering::Relaxed),
            usage_retention_ms: record.retention.age_ms,
            usage_bytes: record.bytes(),
            usage_bytes_max: record.bytes_max(),
            usage_removed_early: record.removed_early.load(Ordering::Relaxed),
            history_dropped: self.cx.history.as_deref().map_or(0, HistoryArchive::dropped),
            webhooks_delivered: deliveries.delivered.load(Ordering::Relaxed),
            webhooks_failed: deliveries.failed.load(Ordering::Relaxed),
            webhooks_missed: deliveries.missed.load(Ordering::Relaxed),
            webhook_wait_ms_max,
            counters: status.counters,
        };
        let has_budgets = sample.is_leader && self.budgets_max > 0;
        let budgets =
            has_budgets.then(|| Budgets::read(self.cx.node.replica(), self.budgets_max, now_ms).to_string());
        self.cx.metrics.encode(sample) + &budgets.unwrap_or_default()
    }

    fn about(&self) -> Vec<(&'static str, String)> {
        let status = self.cx.node.status();
        let shown = |index: Option<u64>| index.map_or("none".to_owned(), |index| index.to_string());
        vec![
            ("cluster", self.cx.cluster_id.clone()),
            ("node", self.cx.node_id.to_string()),
            ("version", env!("CARGO_PKG_VERSION").to_owned()),
            ("role", format!("{:?}", status.role).to_lowercase()),
            ("leader", shown(status.leader)),
            ("term", status.term.to_string()),
            ("applied index", shown(status.applied_index)),
            ("revision", status.revision.to_string()),
            ("plan generation", status.generation.to_string()),
        ]
    }
}

/// The fullest balance of each shared rate and quota, in parts per million. Callers choose models and labels, so these get no
/// series of their own.
fn measure_rates(book: &Book, now_ms: u64) -> BTreeMap<LimitId, u64> {
    let mut fullest: BTreeMap<LimitId, u64> = BTreeMap::new();
    for key in book.list_shared_rates(RATES_LISTED_MAX) {
        if let Some(balance) = book.explain_balance(&Arc::new(key), None, now_ms) {
            let ppm = fullest.entry(balance.line.limit.clone()).or_default();
            *ppm = balance.line.ratio_ppm.max(*ppm);
        }
    }
    fullest
}
