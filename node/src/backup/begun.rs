//! Before a node restores a backup, checks whether the restored cluster exists already. A second restore would begin a
//! second cluster with the same id, and both would give out the same capacity.

use super::error::BackupError;
use crate::asking::identify_others;
use crate::config::NodeConfig;
use crate::limits::raft::PEER_CALL_TIMEOUT;
use crate::peers::grpc::GrpcTransport;
use crate::storage::{Identity, RealDisk};

/// Why this node need not restore a backup, if every node of `members` asks this before each start. `None`: it has to.
///
/// # Errors
/// The data directory has the data of another cluster or node, or the certificates cannot be used.
pub fn why_not_needed(config: &NodeConfig) -> Result<Option<String>, BackupError> {
    let NodeConfig { cluster_id, node_id, data_dir, members, .. } = config;
    if data_dir.exists() {
        let found = Identity::load_expected(&RealDisk::new(data_dir)?, cluster_id, *node_id);
        let refused = |error| BackupError::Refused(format!("data directory {}: {error}", data_dir.display()));
        if found.map_err(refused)?.is_some() {
            return Ok(Some(format!("{} belongs to cluster {cluster_id:?} already", data_dir.display())));
        }
    }
    match members.iter().map(|member| member.id).min().filter(|first| first != node_id) {
        Some(first) => Ok(Some(format!("node {first} begins the cluster, and this node is added to it"))),
        None => find_running_member(config),
    }
}

/// Says which other node of `members` answers that it is a member of the configured cluster.
pub(super) fn find_running_member(config: &NodeConfig) -> Result<Option<String>, BackupError> {
    if config.members.iter().all(|member| member.id == config.node_id) {
        return Ok(None);
    }
    let certificates = crate::config::tls::read_certificates(config).map_err(BackupError::Refused)?;
    let answers = identify_others(config, &GrpcTransport::new(certificates), PEER_CALL_TIMEOUT)?;
    Ok(answers.iter().find(|(_, answer)| !answer.members.is_empty()).map(|(member, _)| {
        format!(
            "cluster {:?} runs already: node {} at {} is in the cluster",
            config.cluster_id, member.id, member.peer
        )
    }))
}
