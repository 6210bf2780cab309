//! The node's metrics, as `/metrics` shows them.
//!
//! Names begin with `holdfast_`, amounts are in base units, counters end in `_total`. Every label has a
//! fixed set of values, so that the number of series does not depend on tenants, users or limits. The exception is `serve/budget_metrics.rs`.

pub mod counters;
mod sample;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use prometheus_client::encoding::{EncodeLabelSet, prometheus_text};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};

use holdfast_ceiling::Figure;
use holdfast_ledger::Command;
use holdfast_ledger::answer::{Answer, Refusal, Rejection};
use holdfast_ledger::query::CeilingUse;
use holdfast_proto::ErrorReason;

use sample::LatestSample;
pub use sample::Sample;

/// All metrics of one node.
pub struct Metrics {
    registry: Registry,
    /// The first index is into `COMMANDS`. The second is into `OUTCOMES`.
    commands: [[Counter; OUTCOMES.len()]; COMMANDS.len()],
    failures: Family<ReasonLabels, Counter>,
    rejections: Family<LimitLabels, Counter>,
    /// A family, so that a node without quotas does not show it.
    quota_admissions: Family<[(&'static str, &'static str); 1], Counter>,
    /// Refusals because the ledger has reached one of its fixed maxima (ceilings), by the name of that maximum.
    ledger_refusals: Mutex<BTreeMap<&'static str, u64>>,
    sample: Arc<LatestSample>,
    /// Open connections of clients, without those that are turned away.
    pub connections: Gauge,
    /// Connections of clients past `queue.connections_max`.
    pub connections_refused: Counter,
    /// Open batched streams.
    pub streams: Gauge,
    /// Commands of batched streams without an answer, or with an answer that the client has not read yet.
    pub stream_commands: Gauge,
    /// Seconds from receiving a command to its answer.
    pub answer_seconds: Histogram,
    /// 1 if callers need no role.
    pub access_open: Gauge,
    /// 1 if the names of users are put into lower case.
    pub lower_case_users: Gauge,
    /// 0 if the last reload of the configuration has failed.
    pub last_reload_successful: Gauge,
    /// Calls that were refused because the caller proved no role, or not the right one.
    pub access_refused: Counter,
    /// Calls that were served without a role, because access is open.
    pub access_unproven: Counter,
    /// The time of this node's newest backup, in seconds since the Unix epoch.
    backup_at: Gauge,
    /// Seconds between two scheduled backups.
    pub(crate) backup_interval: Gauge<f64, AtomicU64>,
    /// 1 if scheduled backups lack rows that this node has.
    pub(crate) backup_lacks_usage: Gauge,
    /// Scheduled backups that failed.
    pub(crate) backup_failures: Counter,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct CommandLabels {
    command: &'static str,
    outcome: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct ReasonLabels {
    reason: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct LimitLabels {
    level: &'static str,
    unit: &'static str,
    reason: &'static str,
}

const COMMANDS: [&str; 9] =
    ["reserve", "start", "settle", "release", "renew", "report_unknown", "correct", "report", "other"];
const OUTCOMES: [&str; 3] = ["done", "refused", "failed"];
// Indexes into `OUTCOMES`.
const DONE: usize = 0;
const REFUSED: usize = 1;
const FAILED: usize = 2;
/// The `level` of a refusal by a provider's quota. Another upstream may still serve the request.
const UPSTREAM_LEVEL: &str = "upstream";

/// Which of `COMMANDS` a command is counted as.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Kind {
    index: u8,
    /// Whether it reserves for an attempt at an upstream, to which only the provider's quotas apply.
    is_at_upstream: bool,
}

impl Kind {
    /// The kind of [`Command::Start`].
    pub const START: Kind = Kind { index: 1, is_at_upstream: false };

    /// The kind of a command.
    pub fn of(command: &Command) -> Kind {
        let index = match command {
            Command::Reserve(_) => 0,
            Command::Start(_) => 1,
            Command::Settle(_) => 2,
            Command::Release(_) => 3,
            Command::Renew(_) => 4,
            Command::ReportUnknown(_) => 5,
            Command::Correct(_) => 6,
            Command::Report(_) => 7,
            _ => 8,
        };
        Kind { index, is_at_upstream: command.options().upstream.is_some() }
    }
}

impl Metrics {
    /// A node's metrics, all at zero.
    pub fn new() -> Self {
        let by_command = Family::<CommandLabels, Counter>::default();
        let commands = COMMANDS.map(|command| {
            OUTCOMES.map(|outcome| by_command.get_or_create_owned(&CommandLabels { command, outcome }))
        });
        let mut metrics = Metrics {
            registry: Registry::with_prefix("holdfast"),
            commands,
            failures: Family::default(),
            rejections: Family::default(),
            quota_admissions: Family::default(),
            ledger_refusals: Mutex::default(),
            sample: Arc::default(),
            connections: Gauge::default(),
            connections_refused: Counter::default(),
            streams: Gauge::default(),
            stream_commands: Gauge::default(),
            // 100 µs to 13 s, doubling: covers fast disks and failing ones.
            answer_seconds: Histogram::new(exponential_buckets(0.000_1, 2.0, 18)),
            access_open: Gauge::default(),
            lower_case_users: Gauge::default(),
            last_reload_successful: Gauge::default(),
            access_refused: Counter::default(),
            access_unproven: Counter::default(),
            backup_at: Gauge::default(),
            backup_interval: Gauge::default(),
            backup_lacks_usage: Gauge::default(),
            backup_failures: Counter::default(),
        };
        metrics.register(by_command);
        metrics
    }

    fn register(&mut self, by_command: Family<CommandLabels, Counter>) {
        let registry = &mut self.registry;
        registry.register("commands", "Answered commands of clients, by outcome", by_command);
        registry.register(
            "failures",
            "Commands that the book did not decide, and malformed calls, by reason",
            self.failures.clone(),
        );
        registry.register("rejections", "Refusals by a limit", self.rejections.clone());
        registry.register(
            "quota_admissions",
            "Reserves that a provider's quota has admitted",
            self.quota_admissions.clone(),
        );

        registry.register("connections", "Open connections of clients", self.connections.clone());
        let refused = "Connections of clients past queue.connections_max";
        registry.register("connections_refused", refused, self.connections_refused.clone());
        let unanswered = "Commands of batched streams without an answer, or with an unread answer";
        registry.register("stream_commands", unanswered, self.stream_commands.clone());
        registry.register("streams", "Open batched streams", self.streams.clone());
        let answer = "Time from receiving a command to its answer";
        registry.register_with_unit("answer", answer, Unit::Seconds, self.answer_seconds.clone());

        registry.register("access_open", "1 if callers need no role (access.mode)", self.access_open.clone());
        registry.register(
            "lower_case_users",
            "1 if access.lower_case_users is on",
            self.lower_case_users.clone(),
        );
        let reload = "0 if the last reload of the configuration has failed";
        registry.register("config_last_reload_successful", reload, self.last_reload_successful.clone());
        let refused =
            "Calls and HTTP requests refused because the caller proved no role, or not the right one";
        registry.register("access_refused", refused, self.access_refused.clone());
        let unproven = "Calls that were served because access is open, and that a closed node would refuse";
        registry.register("access_unproven", unproven, self.access_unproven.clone());

        let newest = "The time of this node's newest backup; 0 if there is none";
        registry.register_with_unit(
            "backup_last_success_timestamp",
            newest,
            Unit::Seconds,
            self.backup_at.clone(),
        );
        let interval = "Time between two scheduled backups; 0 without a schedule";
        registry.register_with_unit("backup_interval", interval, Unit::Seconds, self.backup_interval.clone());
        registry.register(
            "backup_lacks_usage",
            "1 if scheduled backups lack usage rows that this node has",
            self.backup_lacks_usage.clone(),
        );
        registry.register("backup_failures", "Scheduled backups that failed", self.backup_failures.clone());
        registry.register_collector(Box::new(Arc::clone(&self.sample)));
    }

    /// Counts the answer to a command of a client.
    pub fn count_answer(&self, kind: Kind, answer: &Answer) {
        match answer {
            // Only the last refusal of a waiting request counts.
            Answer::Refused(Refusal::InLine(line)) if line.waiting.is_some() => {}
            Answer::Refused(Refusal::InLine(line)) => {
                let is_at_upstream = kind.is_at_upstream || line.is_by_quota;
                self.count_answer(Kind { is_at_upstream, ..kind }, &Answer::Refused(line.refusal.clone()))
            }
            Answer::Refused(refusal) => {
                self.commands[usize::from(kind.index)][REFUSED].inc();
                match refusal {
                    Refusal::Rejected(rejection) | Refusal::RejectedFor { rejection, .. } => {
                        if kind.is_at_upstream {
                            self.count_rejection_at(UPSTREAM_LEVEL, rejection)
                        } else {
                            self.count_rejection(rejection)
                        }
                    }
                    Refusal::Overloaded { ceiling } | Refusal::OverShare { ceiling } => {
                        *self.ledger_refusals.lock().entry(ceiling).or_default() += 1
                    }
                    _ => {}
                }
            }
            _ => {
                self.commands[usize::from(kind.index)][DONE].inc();
                if kind.is_at_upstream {
                    self.count_quota_admission();
                }
            }
        }
    }

    /// A ceiling of the ledger, with the refusals that this node has answered.
    pub fn figure_of(&self, CeilingUse { name, used, max }: CeilingUse) -> Figure {
        Figure {
            name,
            used,
            max,
            refusals: Some(self.ledger_refusals.lock().get(name).copied().unwrap_or(0)),
        }
    }

    /// Counts a command that the book did not decide.
    pub fn count_failed(&self, kind: Kind, reason: ErrorReason) {
        self.commands[usize::from(kind.index)][FAILED].inc();
        self.count_failure(reason);
    }

    /// Counts a command of a tenant that has used its share of the queue. The node is not overloaded, so the reason is
    /// counted only by the ceiling.
    pub(crate) fn count_over_share(&self, kind: Kind) {
        self.commands[usize::from(kind.index)][FAILED].inc();
    }

    /// Notes a backup of this node, with its time in seconds since the Unix epoch.
    pub(crate) fn note_backup(&self, at_s: u64) {
        self.backup_at.inner().fetch_max(i64::try_from(at_s).unwrap_or(0), Ordering::Relaxed);
    }

    /// Counts a call that failed.
    pub fn count_failure(&self, reason: ErrorReason) {
        self.failures.get_or_create(&ReasonLabels { reason: reason.as_str() }).inc();
    }

    /// Counts a reserve that a provider's quota has admitted.
    pub fn count_quota_admission(&self) {
        self.quota_admissions.get_or_create(&[("level", UPSTREAM_LEVEL)]).inc();
    }

    /// Counts a refusal by a limit.
    pub fn count_rejection(&self, rejection: &Rejection) {
        self.count_rejection_at(rejection.level.as_str(), rejection);
    }

    fn count_rejection_at(&self, level: &'static str, rejection: &Rejection) {
        let labels = LimitLabels { level, unit: rejection.unit.as_str(), reason: rejection.reason.as_str() };
        self.rejections.get_or_create(&labels).inc();
    }

    /// The metrics in the text format of Prometheus, with the values in `sample`.
    pub fn encode(&self, sample: Sample) -> String {
        self.sample.put(sample);
        let mut text = String::new();
        // Writing to a string cannot fail.
        let _ = prometheus_text::encode(&mut text, &self.registry);
        text
    }
}

impl Default for Metrics {
    fn default() -> Self {
        Metrics::new()
    }
}

impl std::fmt::Debug for Metrics {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Metrics")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::counters::CounterSnapshot;
    use holdfast_ledger::answer::{Reason, State};
    use holdfast_ledger::plan::Level;
    use holdfast_ledger::unit::Unit as LedgerUnit;

    const RESERVE: Kind = Kind { index: 0, is_at_upstream: false };
    const SETTLE: Kind = Kind { index: 2, is_at_upstream: false };

    fn rejection(limit: &str) -> Answer {
        let Ok(limit) = limit.parse() else { panic!("{limit} is a name") };
        Answer::Refused(Refusal::Rejected(Rejection {
            generation: 1,
            limit,
            level: Level::Tenant,
            unit: LedgerUnit::Tokens,
            reason: Reason::Spent,
            reset_at_ms: None,
            retry_after_ms: None,
            may_degrade: false,
        }))
    }

    #[test]
    fn the_page_has_names_in_base_units_and_the_values_just_read() {
        let metrics = Metrics::new();
        metrics.count_answer(RESERVE, &Answer::Rules { rules_version: 1 });
        metrics.count_failed(SETTLE, ErrorReason::NotLeader);
        let mut counters = CounterSnapshot::default();
        counters.apply_us.buckets[10] = 3;
        counters.apply_us.count = 3;
        counters.apply_us.sum = 3_000;
        let sample = Sample {
            counters,
            is_leader: true,
            unknown_age_ms_max: 1_500,
            open: vec![(State::Started, 3)],
            ..Sample::default()
        };
        let page = metrics.encode(sample);
        for line in [
            "holdfast_is_leader 1",
            "holdfast_has_leader 0",
            "holdfast_usage_unknown_age_seconds 1.5",
            "holdfast_reservations_open{state=\"STARTED\"} 3",
            "holdfast_commands_total{command=\"reserve\",outcome=\"done\"} 1",
            "holdfast_commands_total{command=\"settle\",outcome=\"failed\"} 1",
            "holdfast_failures_total{reason=\"NOT_LEADER\"} 1",
            "holdfast_apply_seconds_count 3",
            "holdfast_apply_seconds_sum 0.003",
            "holdfast_apply_seconds_bucket{le=\"0.001024\"} 3",
            "holdfast_apply_seconds_bucket{le=\"+Inf\"} 3",
            "# TYPE holdfast_apply_seconds histogram",
        ] {
            assert!(page.lines().any(|found| found == line), "{line} is missing in\n{page}");
        }
    }

    #[test]
    fn the_number_of_series_does_not_depend_on_what_is_limited() {
        let metrics = Metrics::new();
        metrics.count_answer(RESERVE, &rejection("limit-0"));
        let before = metrics.encode(Sample::default()).lines().count();
        for i in 1..1_000 {
            metrics.count_answer(RESERVE, &rejection(&format!("limit-{i}")));
        }
        let page = metrics.encode(Sample::default());
        assert_eq!(page.lines().count(), before);
        assert!(page.contains("{level=\"tenant\",unit=\"tokens\",reason=\"spent\"} 1000"), "{page}");
        assert!(before < 500, "{before} lines");
    }
}
