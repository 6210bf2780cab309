//! The metrics of the gateway, shown at `/metrics`. Every label has a fixed set of values, so the number of series does not
//! depend on tenants, users or limits. Only in [`GenAi`] a label names models, of which it shows a bounded number.

pub(crate) mod gen_ai;
mod unpriced;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use holdfast_ceiling::Ceilings;
use prometheus_client::encoding::{EncodeLabelSet, prometheus_text};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};

use self::gen_ai::GenAi;
use self::unpriced::Unpriced;

/// The metrics of one gateway.
pub(crate) struct Metrics {
    registry: Registry,
    /// What tenants can use up. Each part of the gateway adds its own ceilings.
    pub(crate) ceilings: Arc<Ceilings>,
    /// Requests for forwarded paths, by outcome.
    pub(crate) requests: Family<Outcome, Counter>,
    /// Attempts at each of several upstreams, by outcome.
    pub(crate) attempts: Family<Attempt, Counter>,
    /// Answers to Envoy, by outcome.
    pub(crate) decisions: Family<Outcome, Counter>,
    /// Requests of Envoy that name nobody or are invalid, by reason.
    pub(crate) envoy_invalid: Family<Reason, Counter>,
    /// Usage that Envoy reported and that was not booked.
    pub(crate) envoy_lost: Counter,
    /// The same for all usage whose sender could not be told.
    pub(crate) reports_lost: Counter,
    /// Requests that ran without the ledger and get no row in the usage record.
    pub(crate) runs_lost: Counter,
    /// Time from asking the ledger for an admission to its answer.
    pub(crate) admission_seconds: Histogram,
    /// Time from asking the upstream to the first byte of its answer.
    pub(crate) first_byte_seconds: Histogram,
    /// Calls that the ledger did not answer in time.
    pub(crate) ledger_unavailable: Counter,
    /// Requests that were let through without being counted.
    pub(crate) uncounted: Counter,
    pub(crate) label_refusals: Counter,
    /// Requests that were admitted from an emergency shard.
    pub(crate) shard_admissions: Counter,
    /// Requests that no emergency shard could admit.
    pub(crate) shard_refusals: Counter,
    /// Emergency shards that the ledger refused to issue or extend.
    pub(crate) shard_asks_refused: Counter,
    /// Usable emergency shards.
    pub(crate) shards: Gauge,
    /// 1 if another process was registered under this gateway's name.
    pub(crate) shards_fenced: Gauge,
    /// 1 while this gateway cannot read the plan in force.
    pub(crate) plan_unreadable: Gauge,
    /// How far this machine's clock is ahead of the ledger's. Set when the page is read.
    pub(crate) clock_ahead_seconds: Gauge<f64, AtomicU64>,
    /// How long certificates are still valid. Set when the page is read.
    pub(crate) certificates: Family<ByCertificate, Gauge>,
    /// Certificates on the longest revocation list. Set when the page is read.
    pub(crate) certificates_revoked: Gauge,
    /// 1 if a revocation list cannot be used or has ended. Set when the page is read.
    pub(crate) revocation_list_outdated: Gauge,
    /// Requests running upstream.
    pub(crate) running: Gauge,
    /// Background responses on which providers still work.
    pub(crate) background: Gauge,
    /// Records in the journal.
    pub(crate) journal_operations: Gauge,
    /// Operations that the reconciler has ended.
    pub(crate) reconciled: Counter,
    /// Time from start to end of the operations that the reconciler has ended.
    pub(crate) unknown_seconds: Histogram,
    /// Age of the oldest operation that no task works on and whose end the ledger does not know.
    pub(crate) unknown_age_seconds: Gauge<f64, AtomicU64>,
    /// 1 if the gateway's own pages and Envoy's port need no credential.
    pub(crate) access_open: Gauge,
    pub(crate) lower_case_users: Gauge,
    pub(crate) last_reload_successful: Gauge,
    /// Which gateway and which program this is.
    pub(crate) build_info: Family<Build, Gauge>,
    /// Bytes of the process that are in memory. Set when the page is read.
    resident_bytes: Gauge,
    /// Usage that the plan has no price for.
    pub(crate) unpriced: Unpriced,
    /// Tokens and times by model.
    pub(crate) gen_ai: GenAi,
}

/// The outcome of a request, as a label.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub(crate) struct Outcome {
    /// `done`, or the code of the problem.
    pub(crate) outcome: &'static str,
}

/// The outcome of an attempt at an upstream. The configuration has the names of all upstreams.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub(crate) struct Attempt {
    pub(crate) upstream: String,
    /// `answered`, `given_up`, or how it failed.
    pub(crate) outcome: &'static str,
}

/// A certificate, as a label.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub(crate) struct ByCertificate {
    /// The side that the gateway presents the certificate to: `callers` or `ledger`.
    pub(crate) shown_to: &'static str,
    /// `own` for the gateway's certificate, or `authority` for the authority's certificate.
    pub(crate) certificate: &'static str,
}

/// A gateway and its program, as labels.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub(crate) struct Build {
    pub(crate) name: String,
    pub(crate) version: &'static str,
    /// The newest rules version that it supports.
    pub(crate) rules_supported: u32,
}

/// Why a request is invalid, as a label.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub(crate) struct Reason {
    pub(crate) reason: &'static str,
}

impl Metrics {
    #[cfg(test)]
    pub(crate) fn new() -> Self {
        Metrics::of(Ceilings::new(holdfast_ceiling::limits::SHARE_PERCENT))
    }

    pub(crate) fn of(ceilings: Ceilings) -> Self {
        // 100 µs to 13 s, doubling. The first byte of a model's answer may take longer: 1 ms to 4 min.
        let fast = || Histogram::new(exponential_buckets(0.000_1, 2.0, 18));
        let slow = || Histogram::new(exponential_buckets(0.001, 2.0, 19));
        let mut metrics = Metrics {
            registry: Registry::with_prefix("holdfast_gateway"),
            ceilings: Arc::new(ceilings),
            requests: Family::default(),
            attempts: Family::default(),
            decisions: Family::default(),
            envoy_invalid: Family::default(),
            envoy_lost: Counter::default(),
            reports_lost: Counter::default(),
            runs_lost: Counter::default(),
            admission_seconds: fast(),
            first_byte_seconds: slow(),
            ledger_unavailable: Counter::default(),
            uncounted: Counter::default(),
            label_refusals: Counter::default(),
            shard_admissions: Counter::default(),
            shard_refusals: Counter::default(),
            shard_asks_refused: Counter::default(),
            shards: Gauge::default(),
            shards_fenced: Gauge::default(),
            plan_unreadable: Gauge::default(),
            clock_ahead_seconds: Gauge::default(),
            certificates: Family::default(),
            certificates_revoked: Gauge::default(),
            revocation_list_outdated: Gauge::default(),
            running: Gauge::default(),
            background: Gauge::default(),
            journal_operations: Gauge::default(),
            reconciled: Counter::default(),
            // 1 s to 9 h, doubling.
            unknown_seconds: Histogram::new(exponential_buckets(1.0, 2.0, 16)),
            unknown_age_seconds: Gauge::default(),
            access_open: Gauge::default(),
            lower_case_users: Gauge::default(),
            last_reload_successful: Gauge::default(),
            build_info: Family::default(),
            resident_bytes: Gauge::default(),
            unpriced: Unpriced::default(),
            gen_ai: GenAi::new(),
        };
        metrics.register();
        metrics
    }

    fn register(&mut self) {
        let r = &mut self.registry;
        r.register("requests", "Requests for forwarded paths, by outcome", self.requests.clone());
        let attempts = "Attempts at each of several upstreams, by upstream and outcome";
        r.register("upstream_attempts", attempts, self.attempts.clone());
        r.register("envoy_decisions", "Answers to Envoy, by outcome", self.decisions.clone());
        let invalid = "Requests of Envoy that name nobody or are invalid, by reason";
        r.register("envoy_invalid", invalid, self.envoy_invalid.clone());
        let lost = "Reports of Envoy about used amounts that were not booked";
        r.register("envoy_lost", lost, self.envoy_lost.clone());
        let lost = "Reports of Envoy and overruns on emergency shards that were not booked";
        r.register("reports_lost", lost, self.reports_lost.clone());
        let lost = "Requests that ran without the ledger and get no row in the usage record";
        r.register("runs_lost", lost, self.runs_lost.clone());
        let admission = "Time from asking the ledger for an admission to its answer";
        r.register_with_unit("admission", admission, Unit::Seconds, self.admission_seconds.clone());
        let first_byte = "Time from asking the upstream to the first byte of its answer";
        r.register_with_unit("first_byte", first_byte, Unit::Seconds, self.first_byte_seconds.clone());
        let unavailable = "Calls that the ledger did not answer in time";
        r.register("ledger_unavailable", unavailable, self.ledger_unavailable.clone());
        r.register(
            "uncounted",
            "Requests that were let through without being counted",
            self.uncounted.clone(),
        );
        let admitted = "Requests that were admitted from an emergency shard";
        r.register("shard_admissions", admitted, self.shard_admissions.clone());
        let refused = "Requests that no emergency shard could admit while the ledger did not answer";
        r.register("shard_refusals", refused, self.shard_refusals.clone());
        let refused = "Emergency shards that the ledger refused to issue or extend";
        r.register("shard_asks_refused", refused, self.shard_asks_refused.clone());
        r.register("shards", "Usable emergency shards", self.shards.clone());
        let fenced =
            "1 if another process was registered under this gateway's name; give each gateway its own name";
        r.register("shards_fenced", fenced, self.shards_fenced.clone());
        let unreadable = "1 while this gateway cannot read the plan in force and uses an earlier one; start it with the newer program";
        r.register("plan_unreadable", unreadable, self.plan_unreadable.clone());
        let clock = "How far this machine's clock is ahead of the ledger's; negative if it is behind";
        r.register_with_unit("clock_ahead", clock, Unit::Seconds, self.clock_ahead_seconds.clone());
        let certificates = "How long the certificate is still valid";
        r.register_with_unit("certificate_expires", certificates, Unit::Seconds, self.certificates.clone());
        let revoked = "Certificates on the revocation list";
        r.register("certificates_revoked", revoked, self.certificates_revoked.clone());
        let outdated = "1 if the revocation list cannot be used or has ended";
        r.register("revocation_list_outdated", outdated, self.revocation_list_outdated.clone());
        let unpriced = "Quantities, options and models in answers that the plan has no price for, by kind";
        r.register("unpriced", unpriced, self.unpriced.counts.clone());
        r.register("running", "Requests running upstream", self.running.clone());
        let background = "Background responses on which providers still work";
        r.register("background_responses", background, self.background.clone());
        let journal = "Operations in the journal: running, or ended and not yet confirmed by the ledger";
        r.register("journal_operations", journal, self.journal_operations.clone());
        let reconciled = "Operations that the gateway ended later, from its journal";
        r.register("reconciled", reconciled, self.reconciled.clone());
        let unknown =
            "Time from start to end of the operations that the gateway ended later, from its journal";
        r.register_with_unit("unknown", unknown, Unit::Seconds, self.unknown_seconds.clone());
        let age = "Age of the oldest operation that no task works on and whose end the ledger does not know";
        r.register_with_unit("unknown_age", age, Unit::Seconds, self.unknown_age_seconds.clone());
        let labels = "Requests that were refused because a label is missing or wrong";
        r.register("label_refusals", labels, self.label_refusals.clone());
        let open = "1 if the gateway's own pages and Envoy's port need no credential (access.mode)";
        r.register("access_open", open, self.access_open.clone());
        r.register("lower_case_users", "1 if access.lower_case_users is on", self.lower_case_users.clone());
        let reload = "0 if the last reload of the configuration has failed";
        r.register("config_last_reload_successful", reload, self.last_reload_successful.clone());
        let build =
            "The gateway's name, the program's version, and the newest rules version that it supports";
        r.register("build_info", build, self.build_info.clone());
        let resident = "Bytes of the process that are in memory";
        r.register_with_unit("memory_resident", resident, Unit::Bytes, self.resident_bytes.clone());
        let open_files = ConstGauge::new(i64::try_from(holdfast_open_files::limit()).unwrap_or(i64::MAX));
        r.register("open_files_max", "The limit on open files of the process", open_files);
        r.register_collector(Box::new(Arc::clone(&self.ceilings)));
    }

    /// Counts a request by its outcome.
    pub(crate) fn count(&self, outcome: &'static str) {
        self.requests.get_or_create(&Outcome { outcome }).inc();
    }

    /// Counts an attempt at one of several upstreams.
    pub(crate) fn count_attempt(&self, upstream: &str, outcome: &'static str) {
        self.attempts.get_or_create(&Attempt { upstream: upstream.to_owned(), outcome }).inc();
    }

    /// The page for Prometheus.
    pub(crate) fn page(&self) -> Result<String, std::fmt::Error> {
        let resident = holdfast_ceiling::resident_bytes().and_then(|bytes| i64::try_from(bytes).ok());
        self.resident_bytes.set(resident.unwrap_or(0));
        let mut page = String::new();
        prometheus_text::encode(&mut page, &self.registry)?;
        self.gen_ai.write(&mut page)?;
        Ok(page)
    }
}
