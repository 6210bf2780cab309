//! The values that are read from the node for each request for metrics.

use std::collections::BTreeMap;
use std::fmt;

use holdfast_ceiling::Figure;
use holdfast_ledger::answer::State;
use holdfast_ledger::ids::LimitId;
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Unit;

use crate::metrics::counters::{CounterSnapshot, HistogramSnapshot, LineFigures};

/// The node's values at one moment. Times are in ms.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sample {
    /// Whether the node knows a leader.
    pub has_leader: bool,
    /// Whether it leads.
    pub is_leader: bool,
    /// Members that vote, as this node knows them.
    pub voters: u64,
    /// Members without a vote.
    pub learners: u64,
    /// The newest rules version that the node supports.
    pub rules_supported: u32,
    /// The active rules version.
    pub rules_version: u32,
    /// The bytes of the process that are in memory. 0: not known.
    pub resident_bytes: u64,
    /// Its term.
    pub term: u64,
    /// Elections that it has seen, without the first one and planned hand-overs.
    pub unplanned_elections: u64,
    /// Last index in its log.
    pub last_index: u64,
    /// Last index known to be committed.
    pub committed_index: u64,
    /// Last applied index.
    pub applied_index: u64,
    /// Last index that a snapshot covers.
    pub snapshot_index: u64,
    /// The book's revision: the number of applied commands.
    pub revision: u64,
    /// The plan generation in force.
    pub generation: u64,
    /// Commands that wait to be proposed.
    pub queue_depth: u64,
    /// What is bounded, and how much of it is used.
    pub ceilings: Vec<Figure>,
    /// The lines of waiting requests, by limit.
    pub lines: BTreeMap<LimitId, LineFigures>,
    /// How full each shared rate and each provider's quota is, in parts per million.
    pub rates_used_ppm: BTreeMap<LimitId, u64>,
    /// Open reservations by state.
    pub open: Vec<(State, u64)>,
    /// Ended reservations and tombstones that the book remembers.
    pub remembered: u64,
    /// Emergency shards whose usage has not been reported yet.
    pub shards_open: u64,
    /// Accounts.
    pub accounts: u64,
    /// Lineages in debt.
    pub in_debt: u64,
    /// Frozen subjects.
    pub frozen: u64,
    /// Disputes that wait for an operator.
    pub disputes: u64,
    /// Age of the oldest unknown usage, ms.
    pub unknown_age_ms_max: u64,
    /// The node's clock minus the members' time, ms, if it is known.
    pub clock_off_ms: Option<i64>,
    /// How far the members' clocks are ahead of the ledger's time, ms, if the ledger does not follow them. Otherwise 0.
    pub clocks_unconfirmed_ms: u64,
    /// Whether the node's disk was put back to an older copy and lacks entries that the node acknowledged.
    pub lacks_entries: bool,
    /// Members with a second process that runs with a copy of their disk.
    pub copied_disks: u64,
    /// Bytes of the log's files.
    pub log_bytes: u64,
    /// Number of the log's files.
    pub log_segments: u64,
    /// Bytes that were appended but not synced yet.
    pub log_unsynced_bytes: u64,
    /// Group syncs so far.
    pub log_syncs: u64,
    /// Free bytes on the data directory's disk, if they are known.
    pub disk_free_bytes: Option<u64>,
    /// Whether the disk may become full before the node can free log.
    pub disk_is_low: bool,
    /// Whether an operation of the disk does not return.
    pub disk_hangs: bool,
    /// Tunnels to the leader that the node carries.
    pub tunnels_open: u64,
    /// Whether every connection needs TLS.
    pub requires_tls: bool,
    /// How long the node's certificates are still valid, in seconds, by name. Negative: the certificate has expired.
    pub certificates_left_s: Vec<(&'static str, i64)>,
    /// Certificates on the revocation list.
    pub certificates_revoked: u64,
    /// Whether the revocation list is unusable or has expired. It may then lack some revoked certificates.
    pub misses_revocations: bool,
    /// Connections that were refused before the caller was identified.
    pub handshakes_refused: u64,
    /// The number of the usage record's last row.
    pub usage_rows: u64,
    /// The rows that this node lacks.
    pub usage_rows_missing: u64,
    /// The rows that it has copied from other members.
    pub usage_rows_copied: u64,
    /// The size of the record's segments.
    pub usage_bytes: u64,
    /// The size at which the oldest ones are removed.
    pub usage_bytes_max: u64,
    /// Segments that were removed for that reason.
    pub usage_removed_early: u64,
    /// The age of the record's oldest block, ms.
    pub usage_span_ms: u64,
    /// How long rows are kept, ms.
    pub usage_retention_ms: u64,
    /// How often the history index was dropped and rebuilt.
    pub history_dropped: u64,
    /// Events delivered to webhooks.
    pub webhooks_delivered: u64,
    /// Failed deliveries to webhooks.
    pub webhooks_failed: u64,
    /// Upper bound of the events that the book removed before they were delivered to a webhook.
    pub webhooks_missed: u64,
    /// Age of the oldest event that waits for a webhook, ms.
    pub webhook_wait_ms_max: u64,
    /// Counters of Raft, propose and apply.
    pub counters: CounterSnapshot,
}

/// The latest sample, which the collector encodes.
#[derive(Default)]
pub(super) struct LatestSample(Mutex<Sample>);

impl LatestSample {
    pub(super) fn put(&self, sample: Sample) {
        *self.0.lock() = sample;
    }
}

impl fmt::Debug for LatestSample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LatestSample")
    }
}

impl Collector for LatestSample {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let sample = self.0.lock().clone();
        let mut page = SampleEncoder { encoder };
        page.encode_gauges(&sample)?;
        holdfast_ceiling::encode(&sample.ceilings, &mut page.encoder)?;
        page.encode_counters(&sample)?;
        page.encode_histograms(&sample.counters)
    }
}

struct SampleEncoder<'a> {
    encoder: DescriptorEncoder<'a>,
}

impl SampleEncoder<'_> {
    fn encode_gauges(&mut self, sample: &Sample) -> fmt::Result {
        self.encode_node_gauges(sample)?;
        self.encode_raft_gauges(sample)?;
        self.encode_book_gauges(sample)?;
        self.encode_rates(&sample.rates_used_ppm)?;
        self.encode_time_gauges(sample)?;
        self.encode_disk_gauges(sample)?;
        self.encode_connection_gauges(sample)?;
        self.encode_storage_gauges(sample)
    }

    fn encode_node_gauges(&mut self, sample: &Sample) -> fmt::Result {
        self.gauge("has_leader", "Whether the node knows a leader", sample.has_leader.into())?;
        self.gauge("is_leader", "Whether the node leads", sample.is_leader.into())?;
        self.gauge("voters", "Nodes that vote; 0 if the node has not joined yet", sample.voters)?;
        self.gauge("learners", "Nodes without a vote", sample.learners)?;
        self.build_info(sample.rules_supported)?;
        self.gauge("rules_version", "The active rules version", sample.rules_version.into())?;
        self.gauge(
            "rules_version_supported",
            "The newest rules version that the node supports",
            sample.rules_supported.into(),
        )?;
        self.gauge(
            "memory_resident_bytes",
            "Bytes of the process that are in memory",
            sample.resident_bytes,
        )?;
        self.gauge("open_files_max", "The limit on open files of the process", holdfast_open_files::limit())
    }

    fn encode_raft_gauges(&mut self, sample: &Sample) -> fmt::Result {
        self.gauge("term", "Raft term", sample.term)?;
        self.gauge("last_index", "Last index in the log", sample.last_index)?;
        self.gauge("committed_index", "Last index known to be committed", sample.committed_index)?;
        self.gauge("applied_index", "Last applied index", sample.applied_index)?;
        self.gauge("snapshot_index", "Last index that a snapshot covers", sample.snapshot_index)?;
        let lacks = "Whether the node lacks log entries that it had acknowledged; it has no vote then";
        self.gauge("raft_lacks_entries", lacks, sample.lacks_entries.into())?;
        let copied = "Nodes with a second process that runs with a copy of their disk";
        self.gauge("raft_copied_disks", copied, sample.copied_disks)
    }

    fn encode_book_gauges(&mut self, sample: &Sample) -> fmt::Result {
        self.gauge("revision", "Revision of the book: the number of applied commands", sample.revision)?;
        self.gauge("generation", "Active plan generation", sample.generation)?;
        self.gauge("queue_depth", "Commands that wait to be proposed", sample.queue_depth)?;
        self.gauge("entries_under_way", "Log entries under way", sample.counters.entries_under_way)?;
        self.open_reservations(&sample.open)?;
        let remembered = "Ended reservations and tombstones that the book remembers";
        self.gauge("reservations_remembered", remembered, sample.remembered)?;
        self.gauge(
            "shards_open",
            "Emergency shards whose usage has not been reported yet",
            sample.shards_open,
        )?;
        self.gauge("accounts", "Accounts of the book", sample.accounts)?;
        self.gauge("lineages_in_debt", "Lineages of budgets in debt", sample.in_debt)?;
        self.gauge("frozen", "Frozen subjects", sample.frozen)?;
        self.gauge("disputes", "Disputes that wait for an operator", sample.disputes)
    }

    fn encode_time_gauges(&mut self, sample: &Sample) -> fmt::Result {
        self.seconds(
            "usage_unknown_age",
            "Age of the oldest unknown usage",
            Some(sample.unknown_age_ms_max as i64),
        )?;
        let wait =
            "Age of the oldest event that waits for a webhook; 0 if none waits or the node does not lead";
        self.seconds("webhook_wait", wait, i64::try_from(sample.webhook_wait_ms_max).ok())?;
        self.seconds("clock_off", "The node's clock minus the nodes' time", sample.clock_off_ms)?;
        let unconfirmed =
            "How far the nodes' clocks are ahead of the ledger's time, if it does not follow them";
        self.seconds("clocks_unconfirmed", unconfirmed, i64::try_from(sample.clocks_unconfirmed_ms).ok())
    }

    fn encode_disk_gauges(&mut self, sample: &Sample) -> fmt::Result {
        if let Some(free_bytes) = sample.disk_free_bytes {
            self.gauge("disk_free_bytes", "Free bytes on the disk of the data directory", free_bytes)?;
        }
        let low = "Whether the disk may become full before the node can free log";
        self.gauge("disk_low", low, sample.disk_is_low.into())?;
        self.gauge("disk_hangs", "Whether an operation of the disk does not return", sample.disk_hangs.into())
    }

    fn encode_connection_gauges(&mut self, sample: &Sample) -> fmt::Result {
        self.gauge("tunnels_open", "Tunnels to the leader that the node carries", sample.tunnels_open)?;
        self.gauge("tls_required", "Whether every connection needs TLS", sample.requires_tls.into())?;
        self.certificates(&sample.certificates_left_s)?;
        self.gauge(
            "certificates_revoked",
            "Certificates on the revocation list",
            sample.certificates_revoked,
        )?;
        let outdated = "Whether the revocation list cannot be used or has ended";
        self.gauge("revocation_list_outdated", outdated, sample.misses_revocations.into())
    }

    fn encode_storage_gauges(&mut self, sample: &Sample) -> fmt::Result {
        self.gauge("log_segments", "Files of the log", sample.log_segments)?;
        self.gauge("usage_rows", "The number of the usage record's last row", sample.usage_rows)?;
        self.gauge(
            "usage_rows_missing",
            "Rows of the usage record that this node lacks",
            sample.usage_rows_missing,
        )?;
        self.gauge("usage_bytes", "Bytes of the usage record's segments", sample.usage_bytes)?;
        self.gauge(
            "usage_bytes_max",
            "The size at which the oldest segments are removed",
            sample.usage_bytes_max,
        )?;
        self.seconds(
            "usage_span",
            "Age of the usage record's oldest rows",
            i64::try_from(sample.usage_span_ms).ok(),
        )?;
        self.seconds(
            "usage_retention",
            "How long usage rows are kept",
            i64::try_from(sample.usage_retention_ms).ok(),
        )?;
        self.gauge("log_bytes", "Bytes of the log's files", sample.log_bytes)?;
        self.gauge("log_unsynced_bytes", "Bytes appended but not synced yet", sample.log_unsynced_bytes)?;
        self.gauge(
            "snapshot_bytes",
            "Size of the last snapshot that the node built",
            sample.counters.snapshot_bytes,
        )
    }

    fn encode_rates(&mut self, used_ppm: &BTreeMap<LimitId, u64>) -> fmt::Result {
        if used_ppm.is_empty() {
            return Ok(());
        }
        let help = "How full a shared rate or a provider's quota is";
        let mut family = self.encoder.encode_descriptor("rate_used_ratio", help, None, MetricType::Gauge)?;
        for (limit, ppm) in used_ppm {
            ConstGauge::new(*ppm as f64 / 1e6).encode(family.encode_family(&[("limit", limit.as_str())])?)?;
        }
        Ok(())
    }

    fn encode_lines(&mut self, lines: &BTreeMap<LimitId, LineFigures>) -> fmt::Result {
        if lines.is_empty() {
            return Ok(());
        }
        let mut family = self.encoder.encode_descriptor(
            "line_places",
            "Requests that wait for a limit",
            None,
            MetricType::Gauge,
        )?;
        for (limit, figures) in lines {
            ConstGauge::new(figures.places as i64)
                .encode(family.encode_family(&[("limit", limit.as_str())])?)?;
        }
        let mut family = self.encoder.encode_descriptor(
            "waits",
            "Ended waits, by limit and result",
            None,
            MetricType::Counter,
        )?;
        for (limit, figures) in lines {
            for (result, count) in
                [("admitted", figures.admitted), ("refused", figures.refused), ("lapsed", figures.lapsed)]
            {
                ConstCounter::new(count)
                    .encode(family.encode_family(&[("limit", limit.as_str()), ("result", result)])?)?;
            }
        }
        Ok(())
    }

    fn encode_counters(&mut self, sample: &Sample) -> fmt::Result {
        self.encode_lines(&sample.lines)?;
        let counters = &sample.counters;
        self.counter("leader_changes", "Changes of leader that the node saw", counters.leader_changes)?;
        // Like the counters of failures and rejections, it appears with its first event.
        if sample.unplanned_elections > 0 {
            let unplanned = "Elections that the node saw, without the first one and planned hand-overs";
            self.counter("unplanned_elections", unplanned, sample.unplanned_elections)?;
        }
        self.counter(
            "clock_faults",
            "How often the leader refused to stamp because of its clock",
            counters.clock_faults,
        )?;
        let diverged = "Nodes whose book differs from that of a majority";
        self.counter("digest_mismatches", diverged, counters.digest_mismatches)?;
        let refused = "Connections refused before they had said who they are";
        self.counter("handshakes_refused", refused, sample.handshakes_refused)?;
        self.counter("log_syncs", "Syncs of the log to disk", sample.log_syncs)?;
        self.counter(
            "usage_rows_copied",
            "Rows of the usage record that were copied from other nodes",
            sample.usage_rows_copied,
        )?;
        self.counter(
            "usage_removed_early",
            "Segments of the usage record that usage.bytes_max has removed",
            sample.usage_removed_early,
        )?;
        self.counter("history_dropped", "How often the history index was dropped", sample.history_dropped)?;
        self.counter(
            "webhook_missed_events",
            "Upper bound of the events removed before their delivery to a webhook",
            sample.webhooks_missed,
        )?;
        self.counter(
            "applied_commands",
            "Commands applied, replayed ones included",
            counters.commands_applied,
        )?;
        self.counter("applied_entries", "Log entries applied", counters.entries_applied)?;
        self.counter("applied_bytes", "Payload bytes applied", counters.bytes_applied)?;
        self.counter("snapshots_built", "Snapshots built", counters.snapshots_built)?;
        self.counter("snapshots_installed", "Snapshots installed", counters.snapshots_installed)?;
        let unlogged = "Reserves refused from applied state, without a log entry";
        self.counter("refused_unlogged", unlogged, counters.refused_unlogged)?;
        self.encode_counters_by_result(sample)
    }

    fn encode_counters_by_result(&mut self, sample: &Sample) -> fmt::Result {
        let counters = &sample.counters;
        let deliveries = "Deliveries to webhooks, by result";
        let mut family =
            self.encoder.encode_descriptor("webhook_deliveries", deliveries, None, MetricType::Counter)?;
        for (result, count) in [("delivered", sample.webhooks_delivered), ("failed", sample.webhooks_failed)]
        {
            ConstCounter::new(count).encode(family.encode_family(&[("result", result)])?)?;
        }
        let results = [
            ("ok", counters.proposals_ok),
            ("refused", counters.proposals_refused),
            ("unknown", counters.proposals_unknown),
            ("late", counters.proposals_late),
        ];
        let mut family =
            self.encoder.encode_descriptor("proposals", "Proposals, by result", None, MetricType::Counter)?;
        for (result, count) in results {
            ConstCounter::new(count).encode(family.encode_family(&[("result", result)])?)?;
        }
        Ok(())
    }

    fn encode_histograms(&mut self, counters: &CounterSnapshot) -> fmt::Result {
        self.histogram_from_micros("apply", "Applying one entry", &counters.apply_us)?;
        self.histogram_from_micros(
            "commit",
            "Time from handing an entry to Raft to its answers",
            &counters.commit_us,
        )?;
        self.histogram_from_micros("log_sync", "One sync of the log", &counters.sync_us)?;
        self.histogram_from_micros("read_barrier", "One quorum round for reads", &counters.read_us)?;
        self.histogram_from_micros("snapshot_build", "Building one snapshot", &counters.snapshot_us)?;
        self.histogram("entry_commands", "Commands of one entry", None, &counters.entry_commands, 1.0)?;
        self.histogram("entry_bytes", "Bytes of one entry", None, &counters.entry_bytes, 1.0)
    }

    fn gauge(&mut self, name: &str, help: &str, value: u64) -> fmt::Result {
        // Gauges are signed. No index reaches i64::MAX.
        let gauge = ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX));
        gauge.encode(self.encoder.encode_descriptor(name, help, None, gauge.metric_type())?)
    }

    fn seconds(&mut self, name: &str, help: &str, ms: Option<i64>) -> fmt::Result {
        let Some(ms) = ms else { return Ok(()) };
        let gauge = ConstGauge::new(ms as f64 / 1_000.0);
        gauge.encode(self.encoder.encode_descriptor(name, help, Some(&Unit::Seconds), gauge.metric_type())?)
    }

    fn counter(&mut self, name: &str, help: &str, value: u64) -> fmt::Result {
        let counter = ConstCounter::new(value);
        counter.encode(self.encoder.encode_descriptor(name, help, None, counter.metric_type())?)
    }

    fn build_info(&mut self, rules_supported: u32) -> fmt::Result {
        let help = "The program's version, and the newest rules version that it supports";
        let mut family = self.encoder.encode_descriptor("build_info", help, None, MetricType::Gauge)?;
        let supported = rules_supported.to_string();
        let labels = [("version", env!("CARGO_PKG_VERSION")), ("rules_supported", supported.as_str())];
        ConstGauge::new(1_i64).encode(family.encode_family(&labels)?)
    }

    fn open_reservations(&mut self, open: &[(State, u64)]) -> fmt::Result {
        let mut family = self.encoder.encode_descriptor(
            "reservations_open",
            "Open reservations",
            None,
            MetricType::Gauge,
        )?;
        for (state, count) in open {
            let gauge = ConstGauge::new(i64::try_from(*count).unwrap_or(i64::MAX));
            gauge.encode(family.encode_family(&[("state", state.as_str())])?)?;
        }
        Ok(())
    }

    fn certificates(&mut self, left_s: &[(&'static str, i64)]) -> fmt::Result {
        let help = "How long the certificate is still valid";
        let unit = Some(&Unit::Seconds);
        let mut family =
            self.encoder.encode_descriptor("certificate_expires", help, unit, MetricType::Gauge)?;
        for (certificate, left_s) in left_s {
            let gauge = ConstGauge::new(*left_s);
            gauge.encode(family.encode_family(&[("certificate", *certificate)])?)?;
        }
        Ok(())
    }

    fn histogram_from_micros(&mut self, name: &str, help: &str, snapshot: &HistogramSnapshot) -> fmt::Result {
        self.histogram(name, help, Some(&Unit::Seconds), snapshot, 1e-6)
    }

    fn histogram(
        &mut self,
        name: &str,
        help: &str,
        unit: Option<&Unit>,
        snapshot: &HistogramSnapshot,
        scale: f64,
    ) -> fmt::Result {
        let last = snapshot.buckets.len() - 1;
        let bound = |i: usize| if i == last { f64::INFINITY } else { (1_u64 << i) as f64 * scale };
        let buckets: Vec<(f64, u64)> =
            snapshot.buckets.iter().enumerate().map(|(i, n)| (bound(i), *n)).collect();
        let mut encoder = self.encoder.encode_descriptor(name, help, unit, MetricType::Histogram)?;
        encoder.encode_histogram::<NoLabelSet>(snapshot.sum as f64 * scale, snapshot.count, &buckets, None)
    }
}
