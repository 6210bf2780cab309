//! Two background tasks that help to detect a disk that was put back to an older copy. One asks the other voters which
//! log entries each member has acknowledged. The other stores this knowledge on disk. [`crate::guards::rollback`]
//! explains the mechanism.

use std::sync::Arc;

use futures_util::future::join_all;
use openraft_rt::{AsyncRuntime, Instant};

use crate::limits::raft::{
    ACKNOWLEDGEMENTS_POLL, ACKNOWLEDGEMENTS_SAVE_INTERVAL, ROLLBACK_CHECK_PAUSE_MAX, ROLLBACK_CHECK_PAUSE_MIN,
};
use crate::peers::transport::Transport;
use crate::raft::peers::identify;
use crate::raft::shared::Shared;
use crate::raft::snapshot::Offload;
use crate::raft::types::{Member, NodeId, RaftStoredMembership};
use crate::raft::wire;
use crate::storage::disk::is_full;
use crate::storage::{Disk, acknowledgements};

/// Asks all other voters in parallel for the acknowledgements that they know. Retries until each voter has answered. Their own
/// requests carry the same data, so an election rarely waits for a second round. `at_start` is the membership in this node's log.
pub(crate) async fn ask_voters<R: AsyncRuntime>(
    shared: Arc<Shared<R>>,
    transport: Arc<dyn Transport>,
    at_start: Arc<RaftStoredMembership>,
) {
    let mut pause = ROLLBACK_CHECK_PAUSE_MIN;
    loop {
        // Raft shows an empty membership until it runs.
        let current_membership = shared.membership().filter(|membership| membership.log_id().is_some());
        let membership = current_membership.unwrap_or_else(|| at_start.clone());
        let mut calls = Vec::new();
        for (id, member) in membership.nodes().filter(|(id, _)| !shared.rollback.has_reported(**id)) {
            if membership.voter_ids().any(|voter| voter == *id) {
                calls.push(ask_voter(shared.clone(), transport.clone(), *id, member.clone()));
            }
        }
        if calls.is_empty() {
            return;
        }
        join_all(calls).await;
        R::sleep(pause).await;
        pause = (pause * 2).min(ROLLBACK_CHECK_PAUSE_MAX);
    }
}

async fn ask_voter<R: AsyncRuntime>(
    shared: Arc<Shared<R>>,
    transport: Arc<dyn Transport>,
    id: NodeId,
    member: Member,
) {
    // The voter may have moved.
    let address = shared.peer_address(id).unwrap_or(member.peer_address);
    match identify(&shared, transport.as_ref(), id, &address).await {
        Ok(answer) => match wire::decode_identity(answer.identity) {
            Ok(identity) if identity.node_id == id && identity.disk_id == member.disk_id => {
                shared.note_acknowledgements(id, &answer.acknowledged);
            }
            _ => tracing::debug!("another node than {id} answers at {address}"),
        },
        Err(error) => tracing::debug!("waiting for node {id} to report known acknowledgements: {error}"),
    }
}

/// Writes what this node knows to its disk: at once after a change of leader, otherwise at most once per
/// [`ACKNOWLEDGEMENTS_SAVE_INTERVAL`].
pub(crate) async fn save_acknowledgements<R: AsyncRuntime>(
    shared: Arc<Shared<R>>,
    disk: Arc<dyn Disk>,
    offload: Offload,
) {
    let mut saved_at = R::Instant::now();
    loop {
        R::sleep(ACKNOWLEDGEMENTS_POLL).await;
        let is_due = R::Instant::now().saturating_duration_since(saved_at) >= ACKNOWLEDGEMENTS_SAVE_INTERVAL;
        let Some(unsaved) = shared.rollback.take_unsaved(is_due) else { continue };
        saved_at = R::Instant::now();
        let disk = disk.clone();
        if let Err(error) = offload.run::<R, _>(move || acknowledgements::save(disk.as_ref(), &unsaved)).await
        {
            if is_full(error.kind()) {
                shared.disk_usage.note_full();
            }
            shared.fail(format!(
                "cannot store what the nodes have acknowledged: {error}. Repair the disk or make room, then start the \
                 node again"
            ));
            return;
        }
        if let Some(membership) = shared.membership().filter(|membership| membership.log_id().is_some()) {
            shared.rollback.retain_members(|node| membership.get_node(&node).is_some());
        }
    }
}
