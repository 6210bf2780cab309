//! Collects the evidence of a run after faults and load have ended.

use std::time::{Duration, Instant};

use holdfast_client::Client;
use holdfast_ledger::Unit;

use super::cluster::{Cluster, tail_of};
use super::nemesis::TIMEOUT;
use super::node_setup::NodeSetup;
use super::record::records;
use crate::applied::{NodeApplied, read_applied_log};
use crate::evidence::{Evidence, FinalUsage, NodeAudit};
use crate::history::Operation;
use crate::workload::limit_names;

/// Last lines of a log in an [`Excerpt`], and most warnings and errors before them.
const EXCERPT_LINES: usize = 30;

/// Collects audits, quotas, usage records, applied entries and log messages of all nodes.
pub(crate) async fn collect(
    cluster: &Cluster,
    client: &Client,
    tenants: &[String],
    operations: Vec<Operation>,
    mut mishaps: Vec<String>,
) -> Evidence {
    let audits = match final_audits(cluster).await {
        Ok(audits) => audits,
        Err(problem) => {
            mishaps.push(problem);
            Vec::new()
        }
    };
    let usage = read_final_usage(client, tenants, &mut mishaps).await;
    // A cluster that also runs an earlier release has no usage record. Read the rows before the applied logs, so that
    // the logs have every entry that made a row.
    let records = if cluster.beside.is_some() { Ok(Vec::new()) } else { records(cluster).await };
    let records = records.unwrap_or_else(|error| {
        mishaps.push(format!("the usage record cannot be read: {error}"));
        Vec::new()
    });
    let applied = read_node_logs(cluster, &mut mishaps);
    let leaders = cluster.leaders_seen().to_vec();
    Evidence { operations, applied, leaders, audits, usage, records, mishaps, ..Evidence::default() }
}

/// Reads the token usage of each tenant. Adds failed reads to `mishaps`.
async fn read_final_usage(client: &Client, tenants: &[String], mishaps: &mut Vec<String>) -> Vec<FinalUsage> {
    let mut usage = Vec::new();
    for tenant in tenants {
        match client.quota(tenant, None).await {
            Ok(quota) => usage.extend(
                quota.lines.iter().filter(|balance| balance.limit_id == limit_names::TENANT_TOKENS).map(
                    |balance| FinalUsage {
                        tenant: tenant.clone(),
                        limit: balance.limit_id.clone(),
                        unit: Unit::Tokens.to_string(),
                        used: balance.used,
                        disputed: balance.disputed,
                        held: balance.held,
                    },
                ),
            ),
            Err(error) => mishaps.push(format!("the quota of {tenant} cannot be read: {error}")),
        }
    }
    usage
}

/// Reads the entries that each node has applied. Adds failed reads and logged panics to `mishaps`.
fn read_node_logs(cluster: &Cluster, mishaps: &mut Vec<String>) -> Vec<NodeApplied> {
    let mut applied = Vec::new();
    for setup in cluster.all_nodes() {
        let node = setup.id;
        match read_applied_log(&setup.applied()) {
            Ok(entries) => applied.push(NodeApplied { node, entries }),
            Err(error) => mishaps.push(error.to_string()),
        }
        let messages = tail_of(&setup.log(), usize::MAX);
        if let Some(line) = messages.lines().find(|line| line.contains("panicked at")) {
            mishaps.push(format!("node {node} panicked: {line}"));
        }
    }
    applied
}

/// The end of a node's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Excerpt {
    /// The node.
    pub node: u64,
    /// Its last lines, and the last warnings and errors before them.
    pub lines: String,
}

/// Lines of each node's log that may explain a violation.
pub(super) fn excerpts(cluster: &Cluster) -> Vec<Excerpt> {
    let excerpt = |setup: &NodeSetup| {
        let text = tail_of(&setup.log(), usize::MAX);
        Excerpt { node: setup.id, lines: select_relevant_lines(&text) }
    };
    cluster.all_nodes().map(excerpt).collect()
}

fn select_relevant_lines(log: &str) -> String {
    let lines: Vec<&str> = log.lines().collect();
    let (earlier, end) = lines.split_at(lines.len().saturating_sub(EXCERPT_LINES));
    let is_bad = |line: &&&str| ["WARN", "ERROR", "panicked"].iter().any(|word| line.contains(word));
    let mut bad: Vec<&str> = earlier.iter().rev().filter(is_bad).take(EXCERPT_LINES).copied().collect();
    bad.reverse();
    bad.extend(end);
    bad.join("\n")
}

/// A client with long timeouts, because the audit of a large ledger takes longer than a usual attempt may.
pub(super) fn patient_client(cluster: &Cluster) -> Result<Client, String> {
    let patient = Client::builder(cluster.endpoints()).deadline(TIMEOUT).attempt_timeout(TIMEOUT);
    let patient = cluster.admin_key.iter().fold(patient, |builder, key| builder.token(key));
    patient.connect_lazy().map_err(|error| error.to_string())
}

/// Audits all nodes repeatedly, until each has reached the highest revision of the first complete round. The revisions
/// may still differ: after a long run, the leader keeps proposing ticks for a whole `id_window`, to remove ended
/// reservations.
async fn final_audits(cluster: &Cluster) -> Result<Vec<NodeAudit>, String> {
    let began = Instant::now();
    let client = patient_client(cluster)?;
    let mut revision_min = None;
    loop {
        let mut audits = Vec::new();
        let mut problem = None;
        for node in cluster.ids() {
            match client.at(cluster.endpoint(node)).with_stale_reads().audit().await {
                Ok(audit) => audits.push(NodeAudit {
                    node,
                    revision: audit.revision,
                    digest: hex::encode(&audit.digest),
                    violations: audit
                        .violations
                        .iter()
                        .map(|violation| format!("{}: {}", violation.invariant, violation.text))
                        .collect(),
                }),
                Err(error) => problem = Some(format!("node {node} cannot be audited: {error}")),
            }
        }
        if problem.is_none() {
            let revisions = audits.iter().map(|audit| audit.revision);
            if revisions.clone().min() >= *revision_min.get_or_insert(revisions.max()) {
                return Ok(audits);
            }
        }
        if began.elapsed() > TIMEOUT {
            let revisions: Vec<_> = audits.iter().map(|audit| (audit.node, audit.revision)).collect();
            return Err(problem
                .unwrap_or_else(|| format!("a node did not catch up; the revisions are {revisions:?}")));
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_excerpt_has_the_end_of_the_log_and_earlier_warnings() {
        let usual = "INFO all is well\n".repeat(50);
        let lines = select_relevant_lines(&format!("WARN first\n{usual}ERROR second\n{usual}the end"));
        assert!(lines.starts_with("WARN first\nERROR second\nINFO") && lines.ends_with("the end"), "{lines}");
        assert_eq!(lines.lines().count(), 2 + EXCERPT_LINES);
    }
}
