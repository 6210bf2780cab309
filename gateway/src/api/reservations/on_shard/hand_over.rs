//! After an outage, reports to the ledger the reservations that emergency shards have admitted.
//!
//! An id stands for one piece of work. The ledger may hold something under the same id: an answer was lost, or the caller has asked
//! another gateway before. So the work must count once:
//!
//! - An open reservation is made in the ledger, too, by its own id. Then the shard gets everything back.
//! - If the shard has counted the work, the gateway ends in the ledger what is held under the id as unused, and closes the id. So nobody
//!   can run the request again.

use std::sync::Arc;

use futures_util::future::join_all;
use holdfast_client::core::OperationEnd;
use holdfast_client::{CallError, Client, Command, Decided, Done, ErrorReason, State};
use holdfast_proto::ledger::command::{Release, Renew, Reserve, Settle};
use tokio_util::sync::CancellationToken;

use super::Entry;
use super::reservation::ShardReservation;
use crate::api::JsonApi;
use crate::api::reservations::repeats::has_digest;
use crate::limits::{HAND_OVER_DEADLINE, HAND_OVER_PAUSE, RECONCILE_AT_ONCE_MAX};

/// Runs until `stop` is cancelled. Also ends reservations whose time is over.
pub(crate) async fn hand_over(api: Arc<JsonApi>, stop: CancellationToken) {
    loop {
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            () = tokio::time::sleep(HAND_OVER_PAUSE) => {}
        }
        let entries = api.on_shards.sweep(api.client.ledger_ms());
        // Send the first reservation alone. The ledger may not answer yet, and a caller has to wait while its reservation is
        // sent.
        let mut rest = entries.as_slice();
        let mut batch_size = 1;
        while !rest.is_empty() && api.breaker.is_reachable() && !stop.is_cancelled() {
            let (batch, later) = rest.split_at(batch_size.min(rest.len()));
            let answered =
                join_all(batch.iter().map(|entry| report_to_ledger(Arc::clone(&api), Arc::clone(entry))))
                    .await;
            if answered.contains(&false) {
                break;
            }
            rest = later;
            batch_size = RECONCILE_AT_ONCE_MAX;
        }
    }
}

/// Returns false if the ledger did not answer.
async fn report_to_ledger(api: Arc<JsonApi>, entry: Entry) -> bool {
    let mut found = entry.lock_owned().await;
    found.expire(api.client.ledger_ms());
    if !found.needs_report() {
        return true;
    }
    // Send as the caller. The caller has chosen the id, and must not be able to end a gateway's own reservation with
    // the same id.
    let client = api.client.with_deadline(HAND_OVER_DEADLINE).for_caller(&found.subject().tenant);
    let result = match found.state() {
        State::Reserved | State::Started => move_to_ledger(&api, &client, &mut found).await,
        State::Settled | State::Released => close_in_ledger(&client, &found).await,
        // The caller has not ended it here, and may have continued at another gateway. So change nothing in the ledger.
        _ => Ok(()),
    };
    if let Err(error) = &result {
        tracing::debug!(id = %found.id(), %error, "a reservation of an emergency shard was not handed over yet");
        return false;
    }
    found.mark_reported();
    true
}

/// Makes an open reservation in the ledger. If a limit has no room for it, it stays with its shard.
async fn move_to_ledger(
    api: &JsonApi,
    client: &Client,
    reservation: &mut ShardReservation,
) -> Result<(), CallError> {
    let id = reservation.id();
    let request = reservation.request().clone();
    let original = Arc::new(request.clone());
    let reserve = Reserve { attempt: 0, ..Reserve::new(id, [0; 32], request) };
    let receipt = match client.reserve_by_id(reserve, reservation.operation()).await {
        Ok(Decided { done: Done::Receipt(receipt), .. }) => receipt,
        Ok(_) => return Ok(()),
        Err(error) => return ignore_refusal(error),
    };
    if matches!(receipt.state, State::Expiring | State::Expired | State::Released) {
        return Ok(());
    }
    let left_ms = reservation.expires_at_ms().saturating_sub(client.ledger_ms());
    if receipt.expires_at_ms < reservation.expires_at_ms() && left_ms > 0 {
        // The caller has asked for more time than usual. If this renewal fails, only the caller's own renewals extend the time.
        if let Err(error) = client.submit(Command::Renew(Renew::new(id, left_ms))).await {
            tracing::debug!(%id, %error, "a reservation that has moved to the ledger was not renewed");
        }
    }
    api.owners.note(&receipt, Some(original));
    reservation.leave_to_ledger();
    Ok(())
}

/// Handles a reservation that its caller has ended at this gateway. Ends any hold with the same id in the ledger, and closes the
/// id.
async fn close_in_ledger(client: &Client, reservation: &ShardReservation) -> Result<(), CallError> {
    let id = reservation.id();
    let in_ledger = match client.get(id).await {
        Ok(Decided { done: Done::Receipt(receipt), .. }) => Some(receipt),
        Ok(_) => return Ok(()),
        Err(CallError::Rejected(failure)) if failure.reason == ErrorReason::NotFound => None,
        Err(error) => return ignore_refusal(error),
    };
    // The id may be in use for another request, which must not change.
    if in_ledger.as_ref().is_some_and(|in_ledger| {
        !has_digest(reservation.request(), in_ledger.request_digest) || !in_ledger.state.is_open()
    }) {
        return Ok(());
    }
    let end = match in_ledger.and_then(|in_ledger| in_ledger.operation.clone()) {
        Some(operation) => {
            let OperationEnd { actual, estimated } = OperationEnd::unused();
            Command::Settle(Settle { estimated, ..Settle::new(id, operation, actual) })
        }
        None => Command::Release(Release::new(id)),
    };
    match client.submit(end).await {
        // A delayed reserve has started it meanwhile, so the next attempt settles it.
        Err(error) if error.failure().is_some_and(|refusal| refusal.facts.state == Some(State::Started)) => {
            Err(error)
        }
        ended => ended.map(drop).or_else(ignore_refusal),
    }
}

/// A refusal is a decision, which repeating the call does not change.
fn ignore_refusal(error: CallError) -> Result<(), CallError> {
    match error.without_access() {
        CallError::Rejected(_) | CallError::Invalid(_) => Ok(()),
        error => Err(error),
    }
}
