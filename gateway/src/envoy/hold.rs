//! Starts and settles Envoy's holds. Envoy carries the reservation's id from its first call to its last, so any gateway
//! can settle it.
//!
//! The journal does not have a running hold, since a restart of this gateway must not end it. If the last call never comes, the ledger
//! counts the usage as unknown.

use std::sync::Arc;

use holdfast_client::admission::engine::reports::Settlement;
use holdfast_client::{Amounts, Reservation, ReservationId, Unit};
use prost_types::value::Kind;
use prost_types::{Struct, Value};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::EnvoyState;
use super::descriptors::DescribedRequest;
use super::reports;

/// The key in descriptors and in the metadata of an answer.
pub(super) const KEY: &str = "holdfast_hold";

/// The values of [`KEY`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HoldMarker {
    /// The hits are an estimate, which must be held.
    New,
    /// The request of this reservation has ended.
    InLedger(ReservationId),
    /// The request has ended. An emergency shard has booked these tokens and micros for it.
    OnShard(u64, u64),
}

impl HoldMarker {
    /// `None` for all other text. The hits then count as they do without a hold.
    pub(super) fn read(text: &str) -> Option<HoldMarker> {
        match text.strip_prefix("shard:").and_then(|amounts| amounts.split_once(':')) {
            Some((tokens, micros)) => Some(HoldMarker::OnShard(tokens.parse().ok()?, micros.parse().ok()?)),
            None if text == "new" => Some(HoldMarker::New),
            None => text.parse().ok().map(HoldMarker::InLedger),
        }
    }

    pub(super) fn on_shard(booked: Amounts) -> HoldMarker {
        HoldMarker::OnShard(booked.get(Unit::Tokens).unwrap_or(0), booked.get(Unit::Micros).unwrap_or(0))
    }

    fn text(self) -> String {
        match self {
            HoldMarker::New => "new".to_owned(),
            HoldMarker::InLedger(id) => id.to_string(),
            HoldMarker::OnShard(tokens, micros) => format!("shard:{tokens}:{micros}"),
        }
    }

    /// What Envoy must send back.
    pub(super) fn metadata(self) -> Struct {
        Struct { fields: [(KEY.to_owned(), Value { kind: Some(Kind::StringValue(self.text())) })].into() }
    }
}

/// Starts a reservation, and waits for that as long as Envoy can. If the start fails, the hold expires and the usage becomes a report.
///
/// If this future is dropped, the hold ends as unused. That protection ends when the future completes, so the caller
/// must not await anything else before it answers Envoy.
pub(super) async fn start(
    state: &EnvoyState,
    reservation: Reservation,
    until: Instant,
    permit: impl Send + 'static,
) -> HoldMarker {
    let id = reservation.detach().id;
    let reports = Arc::clone(&state.reports);
    let operations = Arc::clone(&state.operations);
    let (report_start, started) = oneshot::channel();
    let (hand_over, handed_over) = oneshot::channel();
    state.tasks.spawn(async move {
        reports.start_hold(id).await;
        let _ = report_start.send(());
        if handed_over.await.is_err() {
            operations.cancel_envoy_hold(id).await;
        }
        drop(permit);
    });
    let _ = timeout_at(until, started).await;
    let _ = hand_over.send(());
    HoldMarker::InLedger(id)
}

/// Settles a hold, now or when the ledger answers. The work continues if Envoy stops waiting. Without a permit, the
/// settlement is queued until it is the tenant's turn.
pub(super) async fn settle(
    state: &Arc<EnvoyState>,
    id: ReservationId,
    described: DescribedRequest,
    permit: Option<impl Send + 'static>,
) {
    let shared = Arc::clone(state);
    let settled = state.tasks.spawn(async move {
        let state = &shared;
        let settlement = Settlement::from_envoy_report(id, reports::usage(&shared, &described));
        let turn = state.admission.breaker().enter(Some(&described.request.tenant));
        let can_send_now = permit.is_some() && turn.is_ok() && !state.outage.is_active();
        state.reports.settle_hold(settlement, can_send_now).await;
    });
    let _ = settled.await;
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    #[test]
    fn a_value_is_read_as_it_was_written_or_not_at_all() {
        let mut random = ChaCha8Rng::seed_from_u64(3);
        for _ in 0..1_000 {
            let id = ReservationId(random.random());
            for hold in [
                HoldMarker::New,
                HoldMarker::InLedger(id),
                HoldMarker::OnShard(random.random(), random.random()),
            ] {
                let mut text = hold.text();
                assert_eq!(HoldMarker::read(&text), Some(hold));
                text.insert(
                    random.random_range(0..=text.len()),
                    [' ', ':', '-', 'é'][random.random_range(0..4)],
                );
                assert_eq!(HoldMarker::read(&text), None, "{text}");
            }
        }
    }
}
