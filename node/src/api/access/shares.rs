//! Keeps one tenant from using up a node's connections, streams and queues. Each of them has a ceiling.
//! docs/reference/limits.md has the table.
//!
//! While calls need no credential, no caller is known. Then only the ceilings apply, and not the shares.

use holdfast_ceiling::{Ceiling, Ceilings, Full, Permit};
use holdfast_ledger::ids::TenantId;

use crate::api::stream::fast;
use crate::config::QueueBounds;
use crate::limits::{
    EVENT_STREAMS_MAX, TENANT_CALLS_MAX, TENANT_QUOTA_READS_MAX, TENANT_STREAMS_MAX, USAGE_READS_MAX,
    USAGE_REPORTS_MAX, USAGE_STREAMS_MAX,
};

/// The ceilings of the client port.
pub(crate) struct Shares {
    /// For the metrics.
    pub(crate) all: Ceilings,
    pub(crate) connections: Ceiling,
    pub(in crate::api) event_streams: Ceiling,
    pub(in crate::api) usage_reads: Ceiling,
    pub(in crate::api) usage_streams: Ceiling,
    pub(in crate::api) usage_reports: Ceiling,
    /// Commands from their arrival to their answer.
    commands: Ceiling,
    streams: Ceiling,
    quota_reads: Ceiling,
    calls: Ceiling,
}

impl Shares {
    pub(crate) fn new(queue: &QueueBounds) -> Shares {
        let all = Ceilings::new(queue.tenant_share_percent);
        Shares {
            connections: all.add("queue.connections_max", queue.connections_max),
            event_streams: all.add("event_streams", EVENT_STREAMS_MAX as u64),
            usage_reads: all.add("usage_reads", USAGE_READS_MAX),
            usage_streams: all.add("usage_streams", USAGE_STREAMS_MAX),
            usage_reports: all.add("usage_reports", USAGE_REPORTS_MAX),
            commands: all.add("queue.commands_max", queue.commands_max),
            streams: all.add("tenant_streams", TENANT_STREAMS_MAX),
            quota_reads: all.add("quota_reads", TENANT_QUOTA_READS_MAX),
            calls: all.add("tenant_calls", TENANT_CALLS_MAX),
            all,
        }
    }

    /// Counts a call of a tenant's key.
    pub(in crate::api) fn take_call(&self, tenant: &TenantId, path: &str) -> Result<Permit, Full> {
        let ceiling = match path {
            "/holdfast.v1.Quotas/GetQuota" => &self.quota_reads,
            _ if fast::is_stream(path) => &self.streams,
            _ => &self.calls,
        };
        ceiling.take(Some(tenant), 1)
    }

    /// Counts commands. Checks only the share: the queue itself refuses when it is full, and it does not count commands that are in
    /// the log already.
    pub(in crate::api) fn take_commands(
        &self,
        tenant: Option<&TenantId>,
        count: usize,
    ) -> Result<Permit, Full> {
        self.commands.check_share(tenant)?;
        Ok(self.commands.count(tenant, count as u64))
    }
}
