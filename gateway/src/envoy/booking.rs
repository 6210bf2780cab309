//! Books a request from Envoy after it was admitted. Usually the reservation is settled at once. If Envoy has asked for
//! a hold, the reservation stays open, and Envoy gets its id to settle it later.
//!
//! While the ledger is unreachable, a request may be admitted on an emergency shard.

use std::sync::Arc;

use holdfast_ceiling::Permit;
use holdfast_client::Reservation;
use holdfast_client::admission::engine::link::outage::Outage;
use holdfast_client::admission::engine::shards::{ShardRun, ShardStartError};
use holdfast_client::admission::engine::{Backing, Grant, operation_id};
use holdfast_client::core::OperationEnd;
use holdfast_client::usage::Details;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::EnvoyState;
use super::answer::build_admission;
use super::api::service::ratelimit::v3::RateLimitResponse;
use super::descriptors::DescribedRequest;
use super::hold::{self, HoldMarker};
use super::service::DecisionError;

/// Books an admitted request or starts its hold, and returns the response. `until` is the time until which Envoy waits.
pub(super) async fn accept(
    state: &EnvoyState,
    grant: Grant,
    described: &DescribedRequest,
    until: Instant,
    permit: Permit,
) -> Result<RateLimitResponse, DecisionError> {
    let mut answer = build_admission(described, &grant);
    match grant.backing {
        Backing::Reserved(reservation) if described.hold.is_some() => {
            answer.dynamic_metadata = Some(hold::start(state, *reservation, until, permit).await.metadata());
            return Ok(answer);
        }
        Backing::Reserved(reservation) => book(state, *reservation, described, permit)?,
        Backing::AtOnce(at_once) => {
            let booking =
                at_once.operation.book(at_once.answer.state, described.used, described.details.clone());
            state.tasks.spawn(async move {
                booking.await;
                drop(permit);
            });
        }
        // Dropping a run returns its amounts to the shard.
        Backing::Shard(..) if described.is_question() => return Ok(answer),
        Backing::Shard(_, outage) if Instant::now() >= until => {
            return Err(DecisionError::Unavailable(outage));
        }
        Backing::Shard(run, _) => {
            spend(state, *run, described, until, permit).await?;
            answer.dynamic_metadata = described.hold.map(|_| HoldMarker::on_shard(described.used).metadata());
        }
        Backing::Uncounted | Backing::Booked | Backing::CallerOwned(_) => {
            note_uncounted(state, described);
            return Ok(answer);
        }
    }
    Ok(answer)
}

/// Adds a request that no limit has counted to the usage record. Skips questions, the estimates
/// of holds, and reported usage, which gets its row when it is booked.
pub(super) fn note_uncounted(state: &EnvoyState, described: &DescribedRequest) {
    if !described.is_question() && described.reported.is_empty() && described.hold.is_none() {
        state.runs.record_finished_run(&described.request, described.used, &described.details);
    }
}

/// Settles the reservation in the background. Envoy does not wait for this. If Envoy has only asked whether a request
/// could be admitted, the reservation is released instead.
fn book(
    state: &EnvoyState,
    mut reservation: Reservation,
    described: &DescribedRequest,
    permit: Permit,
) -> Result<(), DecisionError> {
    let used = (!described.is_question()).then_some(described.used);
    let details = described.details.clone();
    // On an error, dropping the reservation releases it.
    let operation = operation_id(&state.config.name, reservation.id())
        .map_err(|error| DecisionError::Unavailable(Outage::other(format!("the operation id {error}"))))?;
    let operations = Arc::clone(&state.operations);
    state.tasks.spawn(async move {
        match used {
            Some(used) => operations.book(reservation, operation, used, details).await,
            // If this fails, dropping the reservation releases it later.
            None => {
                let _ = reservation.release().await;
            }
        }
        drop(permit);
    });
    Ok(())
}

/// Books an admission on its emergency shard. Returns when the journal has it. If the disk takes longer than Envoy waits, the
/// request is refused, and the shard gets everything back.
async fn spend(
    state: &EnvoyState,
    mut run: ShardRun,
    described: &DescribedRequest,
    until: Instant,
    permit: Permit,
) -> Result<(), DecisionError> {
    let used = described.used;
    let details = described.details.clone();
    let (result_sender, mut started) = oneshot::channel();
    state.tasks.spawn(async move {
        match run.start(None).await {
            Ok(()) => match result_sender.send(Ok(())) {
                Ok(()) => run.end(OperationEnd::used(used), &details),
                // Nobody waits for the result any more, so this request is not admitted.
                Err(_) => run.end(OperationEnd::unused(), &Details::NONE),
            },
            Err(why) => drop(result_sender.send(Err(why))),
        }
        drop(permit);
    });
    let started = match timeout_at(until, &mut started).await {
        Ok(started) => started.ok(),
        Err(_) => {
            // From here on the task knows that nobody waits, unless it has answered just now.
            started.close();
            started.try_recv().ok()
        }
    };
    let why = match started {
        Some(Ok(())) => return Ok(()),
        Some(Err(ShardStartError::Shard(why))) => why,
        Some(Err(ShardStartError::Journal(error))) => error.to_string(),
        None => "the disk of the journal is slower than Envoy waits; raise `envoy.deadline_ms`".to_owned(),
    };
    Err(DecisionError::Unavailable(Outage::other(why)))
}
