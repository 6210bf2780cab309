//! Limits how many reads of the usage record run at once, and keeps one reader from blocking the others. A *turn* is
//! the permission to run one read.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use futures_util::{Stream, StreamExt, stream};
use holdfast_ledger::ids::TenantId;
use holdfast_proto::{ErrorReason, Failure};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::Answers;
use crate::limits::{USAGE_READS_AT_ONCE, USAGE_UNREAD};

/// Operators and observers together have the share of one tenant.
pub(super) fn share_owner(tenant: Option<&TenantId>) -> TenantId {
    tenant.cloned().unwrap_or_else(TenantId::platform)
}

/// Reads take turns, so that they take few cores. One read at a time is for tenants, and the others are for the platform.
pub(super) struct ReadTurns {
    platform_turns: Arc<Semaphore>,
    shared_tenant_turn: Arc<Semaphore>,
    /// Only one read of each tenant waits for `shared_tenant_turn`, so tenants alternate.
    turn_by_tenant: Mutex<HashMap<TenantId, Weak<Semaphore>>>,
}

impl ReadTurns {
    pub(super) fn new() -> ReadTurns {
        let platform_turns = Arc::new(Semaphore::new(USAGE_READS_AT_ONCE - 1));
        let shared_tenant_turn = Arc::new(Semaphore::new(1));
        ReadTurns { platform_turns, shared_tenant_turn, turn_by_tenant: Mutex::default() }
    }

    /// Waits for a turn, which lasts until the result is dropped.
    pub(super) async fn take(&self, tenant: Option<&TenantId>) -> [Option<OwnedSemaphorePermit>; 2] {
        // Nobody closes the semaphores.
        let Some(tenant) = tenant else {
            return [Arc::clone(&self.platform_turns).acquire_owned().await.ok(), None];
        };
        let tenant_turn = {
            let mut all = self.turn_by_tenant.lock();
            all.retain(|_, tenant_turn| tenant_turn.strong_count() > 0);
            let tenant_turn =
                all.get(tenant).and_then(Weak::upgrade).unwrap_or_else(|| Arc::new(Semaphore::new(1)));
            all.insert(tenant.clone(), Arc::downgrade(&tenant_turn));
            tenant_turn
        };
        [
            tenant_turn.acquire_owned().await.ok(),
            Arc::clone(&self.shared_tenant_turn).acquire_owned().await.ok(),
        ]
    }
}

/// Drops `messages` if the caller stops reading, and then ends with an error. A task does this, since a stream that nobody reads is not
/// polled.
pub(super) fn end_when_unread<T: Send + 'static>(
    messages: impl Stream<Item = Result<T, Status>> + Send + 'static,
) -> Answers<T> {
    let (sender, receiver) = mpsc::channel(1);
    let sent_all = tokio::spawn(async move {
        let mut messages = std::pin::pin!(messages.take_until(sender.closed()));
        while let Ok(Ok(permit)) = tokio::time::timeout(USAGE_UNREAD, sender.reserve()).await {
            let Some(message) = messages.next().await else { return true };
            permit.send(message);
        }
        false
    });
    let end = stream::once(sent_all).filter_map(async |sent_all| {
        let message = format!("the caller has read nothing for {USAGE_UNREAD:?}; ask again, with the last cursor if there is one");
        (!sent_all.unwrap_or(false)).then(|| Err(Failure::new(ErrorReason::Overloaded, message).to_status()))
    });
    ReceiverStream::new(receiver).chain(end).boxed()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::assert_matches;

    use futures_util::future::join_all;

    use super::*;

    #[tokio::test]
    async fn a_tenant_waits_for_one_read_of_another_and_for_none_of_the_platform() {
        let (turns, order) = (ReadTurns::new(), Mutex::new(String::new()));
        let _of_platform = (turns.take(None).await, turns.take(None).await);
        let read = async |tenant: &str| {
            let _turn = turns.take(Some(&tenant.parse().unwrap())).await;
            order.lock().push_str(tenant);
            tokio::task::yield_now().await;
        };
        join_all(["a", "a", "a", "a", "b"].map(read)).await;
        assert_eq!(*order.lock(), "abaaa");
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_that_nobody_polls_frees_its_permit_and_does_not_look_whole() {
        let (permit, freed) = tokio::sync::oneshot::channel::<()>();
        let unread = end_when_unread(stream::repeat_with(move || Ok(permit.is_closed())));
        freed.await.unwrap_err();
        assert_matches!(unread.collect::<Vec<_>>().await[..], [Ok(_), Err(_)]);
    }
}
