//! The metrics of admission. docs/reference/metrics.md lists them.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use holdfast_ceiling::Ceilings;
use holdfast_ceiling::limits::SHARE_PERCENT;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};

pub struct AdmissionMetrics {
    /// What tenants can use up. Each part of the gateway adds its own ceilings.
    pub ceilings: Arc<Ceilings>,
    /// Usage that Envoy reported and that was not booked.
    pub(crate) envoy_lost: Counter,
    /// The same for all usage whose sender could not be told.
    pub(crate) reports_lost: Counter,
    /// Requests that ran without the ledger and get no row in the usage record.
    pub(crate) runs_lost: Counter,
    /// Time from asking the ledger for an admission to its answer.
    pub admission_seconds: Histogram,
    /// Calls that the ledger did not answer in time.
    pub ledger_unavailable: Counter,
    /// Requests that were let through without being counted.
    pub uncounted: Counter,
    pub(crate) label_refusals: Counter,
    pub(crate) money_unstated: Counter,
    /// Requests that were admitted from an emergency shard.
    pub(crate) shard_admissions: Counter,
    /// Requests that no emergency shard could admit.
    pub(crate) shard_refusals: Counter,
    /// Emergency shards that the ledger refused to issue or extend.
    pub(crate) shard_asks_refused: Counter,
    /// Usable emergency shards.
    pub shards: Gauge,
    /// Busy subjects that get no emergency shard.
    pub(crate) shards_missing: Gauge,
    /// 1 if another process was registered under this gateway's name.
    pub(crate) shards_fenced: Gauge,
    /// The generation of the plan that this gateway uses.
    pub(crate) plan_generation: Gauge,
    /// 1 while this gateway cannot read the active plan.
    pub(crate) plan_unreadable: Gauge,
    /// Freezes that the gateway knows.
    pub(crate) freezes: Gauge,
    /// Records in the journal.
    pub(crate) journal_operations: Gauge,
    /// Operations that the reconciler has ended.
    pub(crate) reconciled: Counter,
    /// Time from start to end of the operations that the reconciler has ended.
    pub(crate) unknown_seconds: Histogram,
    /// Age of the oldest operation that no task works on and whose end the ledger does not know.
    pub(crate) unknown_age_seconds: Gauge<f64, AtomicU64>,
}

impl Default for AdmissionMetrics {
    fn default() -> Self {
        AdmissionMetrics::new(Ceilings::new(SHARE_PERCENT))
    }
}

impl AdmissionMetrics {
    pub fn new(ceilings: Ceilings) -> Self {
        AdmissionMetrics {
            ceilings: Arc::new(ceilings),
            envoy_lost: Counter::default(),
            reports_lost: Counter::default(),
            runs_lost: Counter::default(),
            // 100 µs to 13 s, doubling.
            admission_seconds: Histogram::new(exponential_buckets(0.000_1, 2.0, 18)),
            ledger_unavailable: Counter::default(),
            uncounted: Counter::default(),
            label_refusals: Counter::default(),
            money_unstated: Counter::default(),
            shard_admissions: Counter::default(),
            shard_refusals: Counter::default(),
            shard_asks_refused: Counter::default(),
            shards: Gauge::default(),
            shards_missing: Gauge::default(),
            shards_fenced: Gauge::default(),
            plan_generation: Gauge::default(),
            plan_unreadable: Gauge::default(),
            freezes: Gauge::default(),
            journal_operations: Gauge::default(),
            reconciled: Counter::default(),
            // 1 s to 9 h, doubling.
            unknown_seconds: Histogram::new(exponential_buckets(1.0, 2.0, 16)),
            unknown_age_seconds: Gauge::default(),
        }
    }

    pub fn register(&self, r: &mut Registry) {
        let lost = "Reports of Envoy about used amounts that were not booked";
        r.register("envoy_lost", lost, self.envoy_lost.clone());
        let lost = "Reports and settlements that were acknowledged, but not booked";
        r.register("reports_lost", lost, self.reports_lost.clone());
        let lost = "Requests that ran without the ledger and get no row in the usage record";
        r.register("runs_lost", lost, self.runs_lost.clone());
        let admission = "Time from asking the ledger for an admission to its answer";
        r.register_with_unit("admission", admission, Unit::Seconds, self.admission_seconds.clone());
        let unavailable = "Calls that the ledger did not answer in time";
        r.register("ledger_unavailable", unavailable, self.ledger_unavailable.clone());
        r.register(
            "uncounted",
            "Requests that were let through without being counted",
            self.uncounted.clone(),
        );
        let labels = "Requests that were refused because a label is missing or wrong";
        r.register("label_refusals", labels, self.label_refusals.clone());
        let unstated = "Requests and settlements that passed a limit on money with tokens but no money";
        r.register("money_unstated", unstated, self.money_unstated.clone());
        let admitted = "Requests that were admitted from an emergency shard";
        r.register("shard_admissions", admitted, self.shard_admissions.clone());
        let refused = "Requests that no emergency shard could admit while the ledger did not answer";
        r.register("shard_refusals", refused, self.shard_refusals.clone());
        let refused = "Emergency shards that the ledger refused to issue or extend";
        r.register("shard_asks_refused", refused, self.shard_asks_refused.clone());
        r.register("shards", "Usable emergency shards", self.shards.clone());
        let missing = "Emergency shards that this gateway needs and does not get";
        r.register("shards_missing", missing, self.shards_missing.clone());
        let fenced =
            "1 if another process was registered under this gateway's name; give each gateway its own name";
        r.register("shards_fenced", fenced, self.shards_fenced.clone());
        r.register(
            "plan_generation",
            "Generation of the plan that this gateway uses",
            self.plan_generation.clone(),
        );
        let unreadable = "1 while this gateway cannot read the active plan and uses an earlier one; start it with the newer program";
        r.register("plan_unreadable", unreadable, self.plan_unreadable.clone());
        r.register("freezes", "Freezes that this gateway would enforce in an outage", self.freezes.clone());
        let journal = "Operations in the journal: running, or ended and not yet confirmed by the ledger";
        r.register("journal_operations", journal, self.journal_operations.clone());
        let reconciled = "Operations that the gateway ended later, from its journal";
        r.register("reconciled", reconciled, self.reconciled.clone());
        let unknown =
            "Time from start to end of the operations that the gateway ended later, from its journal";
        r.register_with_unit("unknown", unknown, Unit::Seconds, self.unknown_seconds.clone());
        let age = "Age of the oldest operation that no task works on and whose end the ledger does not know";
        r.register_with_unit("unknown_age", age, Unit::Seconds, self.unknown_age_seconds.clone());
        r.register_collector(Box::new(Arc::clone(&self.ceilings)));
    }
}
