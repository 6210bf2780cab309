//! Makes sure that this node's state is recent enough for a read. A *linearizable* read waits until the node has
//! applied every acknowledged command. A *stale* read does not wait.

use holdfast_proto::{ErrorReason, Failure};
use tokio::time::Instant;

use super::{Context, deadline, failures};
use crate::limits::raft::NEWS_POLL;

impl Context {
    /// Fails if this node gets no new entries. A stream would be silent then, although the other members may go on.
    pub(super) fn check_receives_entries(&self) -> Result<(), Failure> {
        let why = match self.node.known_leader() {
            _ if self.node.inner.leadership.is_blocked_by_disk() => "its disk hangs".to_owned(),
            Err(why) => why.to_string(),
            Ok(_) => return Ok(()),
        };
        Err(Failure::new(
            ErrorReason::NoLeader,
            format!("this node cannot send news: {why}; continue at another node"),
        ))
    }

    /// Waits until [`Context::check_receives_entries`] fails for longer than a hand-over of leadership takes.
    pub(super) async fn wait_until_cut_off(&self) -> Failure {
        loop {
            let before = self.check_receives_entries();
            tokio::time::sleep(NEWS_POLL).await;
            if let Err(failure) = before.or_else(|_| self.check_receives_entries()) {
                return failure;
            }
        }
    }

    /// Waits until this node has applied every command that any member acknowledged before this call. With `stale` it
    /// does not wait: the read sees what this node has applied.
    pub(super) async fn wait_for_read_point(&self, stale: bool, at: Instant) -> Result<(), Failure> {
        if stale {
            return Ok(());
        }
        self.node.read_barrier(deadline::to_raft_instant(at)).await.map_err(failures::from_read_error)
    }
}
