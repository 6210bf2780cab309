//! Records who has done what to the cluster, such as adding a member or taking a backup. Each act gets a log line and,
//! if possible, an event in the ledger.

use holdfast_ledger::ids::ActorName;
use holdfast_proto::v1;
use holdfast_proto::v1::backups_client::BackupsClient;

use super::{Context, access};
use crate::limits::raft::ACT_EVENT_WAIT;
use crate::membership::acts::log_act;

/// The name of a caller who has proved none, which only open access allows.
const ANONYMOUS: &str = "anonymous";

const BACKUP: &str = "BACKUP_TAKEN";

fn backup_text(node_id: u64) -> String {
    format!("node {node_id} sends a backup")
}

impl Context {
    /// The name under which an act is recorded. `said` is the name in the request, which counts only if the caller has
    /// proved no name of its own.
    pub(super) fn actor(&self, said: Option<&str>) -> Option<ActorName> {
        self.proven_name().or_else(|| said?.parse().ok()).or_else(|| ANONYMOUS.parse().ok())
    }

    /// Records what the caller of this task has done at the leader.
    pub(super) async fn record_act(&self, kind: &str, what: String) {
        if let Some(actor) = self.actor(None) {
            self.node.record_act(kind, actor, what).await;
        }
    }

    /// Only logs it. For an act that has its event already, or whose outcome is not known.
    pub(super) fn log_act(&self, kind: &str, said: Option<&str>, what: &str) {
        if let Some(actor) = self.actor(said) {
            log_act(kind, &actor, what);
        }
    }

    /// Records that this member sends a backup. Any member can, so it may have to tell the leader.
    pub(super) async fn record_own_backup(&self) {
        let Some(leader) = self.node.leader().filter(|leader| leader.node_id != self.node_id) else {
            return self.record_act(BACKUP, backup_text(self.node_id)).await;
        };
        self.log_act(BACKUP, None, &backup_text(self.node_id));
        let request = access::request_as_caller(v1::ReadPointRequest {
            cluster_id: self.cluster_id.clone(),
            actor: self.actor(None).map(|actor| actor.to_string()),
            node_id: self.node_id,
        });
        let telling = async {
            let channel = self.channel_to(&leader.client_address, ACT_EVENT_WAIT).await.ok()?;
            BackupsClient::new(channel).read_point(request).await.ok()
        };
        if !matches!(tokio::time::timeout(ACT_EVENT_WAIT, telling).await, Ok(Some(_))) {
            tracing::info!(act = BACKUP, "this act may have no event: the leader did not confirm it");
        }
    }

    /// At the leader: records the backup that another member reports, if it reports one.
    pub(super) async fn record_reported_backup(&self, report: &v1::ReadPointRequest) {
        if let Some(actor) = report.actor.as_deref().and_then(|said| self.actor(Some(said))) {
            self.node.record_act(BACKUP, actor, backup_text(report.node_id)).await;
        }
    }
}
