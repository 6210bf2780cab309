//! Keeps the reservations that this gateway has admitted on an emergency shard.
//!
//! A *key* here is the caller's idempotency key.
//!
//! The gateway finds these reservations by the id that the caller has made. When the ledger answers again, [`hand_over`] moves
//! the open reservations to the ledger. From then on, every gateway knows them.

mod hand_over;
mod reservation;

use std::collections::HashMap;
use std::sync::Arc;

use axum::response::Response;
use holdfast_ceiling::{Ceiling, Ceilings, Permit};
use holdfast_client::admission::engine::policy::Policy;
use holdfast_client::admission::engine::shards::ShardRun;
use holdfast_client::{ReservationId, TenantId};
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::ids::{IdempotencyKey, OperationId};
use holdfast_proto::ledger::limits::ID_AHEAD_MS;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::OwnedMutexGuard;

pub(crate) use self::hand_over::hand_over;
use self::reservation::ShardReservation;
use super::call::Call;
use super::problem::{from_call_error, id_in_use};
use super::repeats::has_digest;
use crate::answer::ErrorAnswer;
use crate::limits::ON_SHARDS_MAX;

/// One reservation on a shard. It is locked while a call changes it.
type Entry = Arc<tokio::sync::Mutex<ShardReservation>>;

/// All reservations that emergency shards have admitted.
pub(crate) struct ShardReservationStore {
    book: Mutex<ShardReservations>,
    /// Limits the number of stored reservations. Each of them holds one `Permit`.
    ceiling: Ceiling,
}

#[derive(Default)]
struct ShardReservations {
    by_id: HashMap<ReservationId, (Entry, Permit)>,
    /// The ids of the reservations that have an idempotency key.
    by_key: HashMap<(TenantId, IdempotencyKey), ReservationId>,
}

impl ShardReservations {
    /// The reservation with this id, else the one with this key.
    fn find(&self, id: ReservationId, key: Option<(&TenantId, &IdempotencyKey)>) -> Option<Entry> {
        if self.by_id.is_empty() {
            return None;
        }
        let of_key = || {
            let (tenant, key) = key?;
            self.by_id.get(self.by_key.get(&(tenant.clone(), key.clone()))?)
        };
        self.by_id.get(&id).or_else(of_key).map(|(entry, _)| Arc::clone(entry))
    }
}

/// A reserve that this gateway may have to decide without the ledger.
pub(super) struct ReserveRequest {
    pub(super) id: ReservationId,
    pub(super) request: Request,
    pub(super) key: Option<IdempotencyKey>,
    /// Set if the reservation is started in the same step.
    pub(super) operation: Option<OperationId>,
    /// How long the operation may run, ms. By default the route decides.
    pub(super) usage_deadline_ms: Option<u64>,
}

impl ShardReservationStore {
    pub(crate) fn new(ceilings: &Ceilings) -> ShardReservationStore {
        ShardReservationStore {
            book: Mutex::default(),
            ceiling: ceilings.add("shard_reservations", ON_SHARDS_MAX as u64),
        }
    }

    fn book(&self) -> MutexGuard<'_, ShardReservations> {
        self.book.lock()
    }

    /// Ends expired reservations, and removes those that no caller asks about any more. Returns the reservations that must be
    /// reported to the ledger.
    fn sweep(&self, now_ms: u64) -> Vec<Entry> {
        let mut book = self.book();
        let ShardReservations { by_id, by_key } = &mut *book;
        let mut to_report = Vec::new();
        by_id.retain(|_, (entry, _)| {
            // A locked entry is in use by a call, so keep it.
            let Ok(mut reservation) = entry.try_lock() else { return true };
            reservation.expire(now_ms);
            if reservation.needs_report() {
                to_report.push(Arc::clone(entry));
            }
            !reservation.is_over(now_ms)
        });
        by_key.retain(|_, id| by_id.contains_key(&*id));
        to_report
    }
}

impl Call {
    /// The reservation with this id, if a shard has admitted it and the caller may see it.
    pub(super) async fn find_on_shard(&self, id: ReservationId) -> Option<OwnedMutexGuard<ShardReservation>> {
        let entry = self.api.on_shards.book().find(id, None)?;
        let reservation = self.lock_entry(entry).await?;
        self.may_see(reservation.subject()).then_some(reservation)
    }

    /// Waits until no other call changes the reservation. `None` if the ledger has it by then.
    async fn lock_entry(&self, entry: Entry) -> Option<OwnedMutexGuard<ShardReservation>> {
        let mut reservation = entry.lock_owned().await;
        reservation.expire(self.now_ms());
        (!reservation.has_moved()).then_some(reservation)
    }

    /// The ledger's time, as far as this gateway knows it.
    pub(super) fn now_ms(&self) -> u64 {
        self.api.client.ledger_ms()
    }

    /// The answer to a reserve that a shard has admitted before. `None` if none has.
    pub(super) async fn repeat_on_shard(
        &self,
        reserve: &ReserveRequest,
    ) -> Option<Result<Response, ErrorAnswer>> {
        let key = reserve.key.as_ref().map(|key| (&reserve.request.tenant, key));
        let entry = self.api.on_shards.book().find(reserve.id, key)?;
        let reservation = self.lock_entry(entry).await?;
        Some(self.begin_on_shard(reservation, reserve).await)
    }

    /// Whether the ledger would take an id as new, as far as this gateway knows. Only then may a shard admit it.
    pub(super) fn is_new_id(&self, id: ReservationId, policy: &Policy) -> bool {
        let now_ms = self.now_ms();
        let is_fresh =
            id.time_ms() <= now_ms + ID_AHEAD_MS && id.time_ms() + policy.plan().id_window_ms >= now_ms;
        is_fresh && !self.api.owners.has(id)
    }

    /// Makes a reservation of what a shard has admitted. `None` if there is no room for it, or if the ledger has it by now.
    pub(super) async fn reserve_on_shard(
        &self,
        reserve: &ReserveRequest,
        run: ShardRun,
        policy: &Policy,
    ) -> Option<Result<Response, ErrorAnswer>> {
        let reservation = self.lock_entry(self.keep_run(reserve, run.with_id(reserve.id), policy)?).await?;
        Some(self.begin_on_shard(reservation, reserve).await)
    }

    /// Stores the run as a new reservation, or returns the reservation that already has this id or key. `None` if the
    /// plan has no route for the request, the id is not new, or the store has no room.
    fn keep_run(&self, reserve: &ReserveRequest, run: ShardRun, policy: &Policy) -> Option<Entry> {
        let ReserveRequest { id, request, key, .. } = reserve;
        let now_ms = self.now_ms();
        let route = policy.route_for(request)?;
        if !self.is_new_id(*id, policy) {
            return None;
        }
        let mut book = self.api.on_shards.book();
        // A concurrent attempt of the same request may have stored its reservation first.
        if let Some(entry) = book.find(*id, key.as_ref().map(|key| (&request.tenant, key))) {
            return Some(entry);
        }
        let permit = self.api.on_shards.ceiling.take(Some(&request.tenant), 1).ok()?;
        let entry =
            Arc::new(tokio::sync::Mutex::new(ShardReservation::new(reserve, run, policy, route, now_ms)));
        book.by_id.insert(*id, (Arc::clone(&entry), permit));
        if let Some(key) = key {
            book.by_key.insert((request.tenant.clone(), key.clone()), *id);
        }
        Some(entry)
    }

    /// Starts an admitted reservation if the request says so.
    async fn begin_on_shard(
        &self,
        mut reservation: OwnedMutexGuard<ShardReservation>,
        reserve: &ReserveRequest,
    ) -> Result<Response, ErrorAnswer> {
        if !has_digest(&reserve.request, reservation.digest()) {
            return Err(id_in_use());
        }
        // If the ids differ, the reservation was found by its key. It belongs to an earlier request, so this request
        // must not start it.
        if let Some(operation) = &reserve.operation
            && reservation.id() == reserve.id
        {
            reservation
                .start(operation, reserve.usage_deadline_ms, self.now_ms())
                .await
                .map_err(from_call_error)?;
        }
        Ok(reservation.answer())
    }
}
