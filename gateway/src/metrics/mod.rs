//! The metrics of the gateway, shown at `/metrics`. Every label has a fixed set of values, so the number of series does not
//! depend on tenants, users or limits. Only in [`GenAi`] a label names models, of which it shows a bounded number.

pub(crate) mod gen_ai;
mod unpriced;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use holdfast_ceiling::Ceilings;
use holdfast_client::admission::engine::metrics::AdmissionMetrics;
use prometheus_client::encoding::{EncodeLabelSet, prometheus_text};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};

use self::gen_ai::GenAi;
use self::unpriced::UnpricedUsage;
use crate::spans;

/// The metrics of one gateway.
pub(crate) struct Metrics {
    registry: Registry,
    pub(crate) admission: Arc<AdmissionMetrics>,
    /// Requests for forwarded paths, by outcome.
    pub(crate) requests: Family<Outcome, Counter>,
    /// Attempts at each of several upstreams, by outcome.
    pub(crate) attempts: Family<Attempt, Counter>,
    /// Requests that a fallback has answered.
    pub(crate) fallbacks: Family<Fallback, Counter>,
    /// Answers to Envoy, by outcome.
    pub(crate) decisions: Family<Outcome, Counter>,
    /// Requests of Envoy that name nobody or are invalid, by reason.
    pub(crate) envoy_invalid: Family<Reason, Counter>,
    /// Time from asking the upstream to the first byte of its answer.
    pub(crate) first_byte_seconds: Histogram,
    /// Time that requests have waited for room in a limit.
    pub(crate) wait_seconds: Histogram,
    /// How far this machine's clock is ahead of the ledger's. Set when the page is read.
    pub(crate) clock_ahead_seconds: Gauge<f64, AtomicU64>,
    pub(crate) ledger_tunnels: Counter,
    /// How long certificates are still valid. Set when the page is read.
    pub(crate) certificates: Family<CertificateLabels, Gauge>,
    /// Certificates on the longest revocation list. Set when the page is read.
    pub(crate) certificates_revoked: Gauge,
    /// 1 if a revocation list cannot be used or has ended. Set when the page is read.
    pub(crate) revocation_list_outdated: Gauge,
    /// Requests running upstream.
    pub(crate) running: Gauge,
    /// Background responses on which providers still work.
    pub(crate) background: Gauge,
    /// 1 if the gateway's own pages and Envoy's port need no credential.
    pub(crate) access_open: Gauge,
    pub(crate) lower_case_users: Gauge,
    pub(crate) last_reload_successful: Gauge,
    /// 1 for each `match.upstream` pattern of the plan that matches no upstream.
    pub(crate) unmatched_quotas: Family<QuotaPattern, Gauge>,
    /// When the credential of each identity ends, and how often its renewal has failed. Set when the page is read.
    pub(crate) identity_expiry: Family<UpstreamLabel, Gauge<f64, AtomicU64>>,
    pub(crate) identity_failures: Family<UpstreamLabel, Counter>,
    /// Set when the page is read.
    pub(crate) credential_refused: Family<UpstreamLabel, Gauge>,
    /// Set when the page is read.
    pub(crate) upstream_failing: Family<UpstreamLabel, Gauge>,
    /// Set when the page is read.
    pub(crate) upstreams: Gauge,
    /// Which gateway and which program this is.
    pub(crate) build_info: Family<Build, Gauge>,
    /// Bytes of the process that are in memory. Set when the page is read.
    resident_bytes: Gauge,
    /// Usage that the plan has no price for.
    pub(crate) unpriced: UnpricedUsage,
    /// Tokens and times by model.
    pub(crate) gen_ai: GenAi,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub(crate) struct UpstreamLabel {
    pub(crate) upstream: String,
}

/// The outcome of a request, as a label.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub(crate) struct Outcome {
    /// `done`, or the code of the problem.
    pub(crate) outcome: &'static str,
}

/// Two names from the setting `fallbacks`.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub(crate) struct Fallback {
    pub(crate) from: String,
    pub(crate) to: String,
}

/// The outcome of an attempt at an upstream. The configuration has the names of all upstreams.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub(crate) struct Attempt {
    pub(crate) upstream: String,
    /// `answered`, `given_up`, or how it failed.
    pub(crate) outcome: &'static str,
}

/// A provider quota, and one of its `match.upstream` patterns.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub(crate) struct QuotaPattern {
    pub(crate) limit: String,
    pub(crate) pattern: String,
}

/// A certificate, as a label.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub(crate) struct CertificateLabels {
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
    pub(crate) fn new(ceilings: Ceilings) -> Self {
        let mut metrics = Metrics {
            registry: Registry::with_prefix("holdfast_gateway"),
            admission: Arc::new(AdmissionMetrics::new(ceilings)),
            requests: Family::default(),
            attempts: Family::default(),
            fallbacks: Family::default(),
            decisions: Family::default(),
            envoy_invalid: Family::default(),
            // 1 ms to 4 min, doubling.
            first_byte_seconds: Histogram::new(exponential_buckets(0.001, 2.0, 19)),
            // 10 ms to 11 min, doubling.
            wait_seconds: Histogram::new(exponential_buckets(0.01, 2.0, 17)),
            clock_ahead_seconds: Gauge::default(),
            ledger_tunnels: Counter::default(),
            certificates: Family::default(),
            certificates_revoked: Gauge::default(),
            revocation_list_outdated: Gauge::default(),
            running: Gauge::default(),
            background: Gauge::default(),
            access_open: Gauge::default(),
            lower_case_users: Gauge::default(),
            last_reload_successful: Gauge::default(),
            unmatched_quotas: Family::default(),
            identity_expiry: Family::default(),
            identity_failures: Family::default(),
            credential_refused: Family::default(),
            upstream_failing: Family::default(),
            upstreams: Gauge::default(),
            build_info: Family::default(),
            resident_bytes: Gauge::default(),
            unpriced: UnpricedUsage::default(),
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
        r.register("fallbacks", "Requests that a fallback model has answered", self.fallbacks.clone());
        r.register("envoy_decisions", "Answers to Envoy, by outcome", self.decisions.clone());
        let invalid = "Requests of Envoy that name nobody or are invalid, by reason";
        r.register("envoy_invalid", invalid, self.envoy_invalid.clone());
        let first_byte = "Time from asking the upstream to the first byte of its answer";
        r.register_with_unit("first_byte", first_byte, Unit::Seconds, self.first_byte_seconds.clone());
        r.register_with_unit(
            "wait",
            "Time that requests have waited for a limit",
            Unit::Seconds,
            self.wait_seconds.clone(),
        );
        let clock = "How far this machine's clock is ahead of the ledger's; negative if it is behind";
        r.register_with_unit("clock_ahead", clock, Unit::Seconds, self.clock_ahead_seconds.clone());
        let tunnels = "Tunnels through a follower that were opened because the leader was out of reach";
        r.register("ledger_tunnels", tunnels, self.ledger_tunnels.clone());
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
        let open = "1 if the gateway's own pages and Envoy's port need no credential (access.mode)";
        r.register("access_open", open, self.access_open.clone());
        r.register("lower_case_users", "1 if access.lower_case_users is on", self.lower_case_users.clone());
        let reload = "0 if the last reload of the configuration has failed";
        r.register("config_last_reload_successful", reload, self.last_reload_successful.clone());
        let unmatched = "1 if a match.upstream pattern of a limit matches no upstream of this gateway";
        r.register("quota_unmatched", unmatched, self.unmatched_quotas.clone());
        let refused =
            "1 if an upstream has refused the gateway's credential or account, and has not answered since";
        r.register("upstream_credential_refused", refused, self.credential_refused.clone());
        r.register("upstreams", "Upstreams in the configuration", self.upstreams.clone());
        let failing = "Whether the last attempts at an upstream have all failed";
        r.register("upstream_failing", failing, self.upstream_failing.clone());
        let expiry = "When the credential of an upstream's identity ends; 0 without a valid one";
        r.register("identity_expiry_timestamp_seconds", expiry, self.identity_expiry.clone());
        r.register(
            "identity_renewal_failures",
            "Failed renewals of such a credential",
            self.identity_failures.clone(),
        );
        let build =
            "The gateway's name, the program's version, and the newest rules version that it supports";
        r.register("build_info", build, self.build_info.clone());
        let resident = "Bytes of the process that are in memory";
        r.register_with_unit("memory_resident", resident, Unit::Bytes, self.resident_bytes.clone());
        let dropped =
            "Spans that were not exported, since the queue was full or the collector has not taken them";
        r.register("spans_dropped", dropped, spans::DROPPED.clone());
        let dropped = "Log lines that were not written, since the log is read too slowly";
        r.register("log_lines_dropped", dropped, spans::LINES_DROPPED.clone());
        let open_files = ConstGauge::new(i64::try_from(holdfast_open_files::limit()).unwrap_or(i64::MAX));
        r.register("open_files_max", "The limit on open files of the process", open_files);
        self.admission.register(r);
    }

    /// Counts a request by its outcome, which its span gets too.
    pub(crate) fn count(&self, outcome: &'static str) {
        spans::note_outcome(outcome);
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
