//! Records acts on the cluster, such as adding a member. Each gets a log line, and an event if the ledger can commit
//! one.

use holdfast_ledger::Command;
use holdfast_ledger::event::Act;
use holdfast_ledger::ids::ActorName;
use openraft_rt::{AsyncRuntime, Instant};

use crate::handle::NodeHandle;
use crate::limits::raft::ACT_EVENT_WAIT;

/// Logs an act. The line has a log target outside this crate, so it is never dropped to keep the log short.
pub(crate) fn log_act(kind: &str, actor: &ActorName, what: &str) {
    tracing::info!(target: "holdfast::acts", act = kind, actor = actor.as_str(), "{what}");
}

impl<R: AsyncRuntime> NodeHandle<R> {
    /// Logs an act and proposes its event, which only the leader can do. The act does not depend on its event.
    pub(crate) async fn record_act(&self, kind: &str, actor: ActorName, what: String) {
        log_act(kind, &actor, &what);
        let act = Command::RecordAct(Box::new(Act { kind: kind.to_owned(), actor, what }));
        if let Err(error) = self.propose(&[act], R::Instant::now() + ACT_EVENT_WAIT).await {
            tracing::info!(act = kind, "this act may have no event: {error}");
        }
    }
}
