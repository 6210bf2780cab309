//! The owners of reservations. The gateway caches the owners of reservations that it handled recently, and asks the ledger about
//! others.

use std::collections::VecDeque;
use std::sync::Arc;

use holdfast_client::{Amounts, CallError, Decided, Done, ErrorReason, Receipt};
use holdfast_proto::ledger::ReservationId;
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::ids::{OperationId, TenantId, UserId};
use holdfast_proto::ledger::record::Subject;
use parking_lot::Mutex;
use quick_cache::sync::Cache;

use super::call::Call;
use super::problem;
use crate::answer::ErrorAnswer;
use crate::identity::Caller;
use crate::limits::RESERVATIONS_KNOWN_MAX;

/// Reservations by id.
pub(crate) struct Owners {
    by_id: Cache<ReservationId, Ownership>,
    ended: Mutex<EndedIds>,
}

/// The reservations that this gateway has ended, in that order. Each stays known while its id is fresh, so that no emergency shard
/// admits it again.
#[derive(Default)]
struct EndedIds(VecDeque<ReservationId>);

impl EndedIds {
    /// Returns ids from before `fresh_from_ms`. Two for each new one empty the list over time, and keep each call short.
    fn add(&mut self, id: ReservationId, fresh_from_ms: u64) -> [Option<ReservationId>; 2] {
        if self.0.len() < RESERVATIONS_KNOWN_MAX {
            self.0.push_back(id);
        }
        std::array::from_fn(|_| self.0.pop_front_if(|oldest| oldest.time_ms() < fresh_from_ms))
    }
}

/// The owner of a reservation, and the other data that a gateway needs for later calls on that reservation.
#[derive(Clone, Debug)]
pub(super) struct Ownership {
    pub(super) subject: Arc<Subject>,
    /// Only its units matter, which never change.
    pub(super) reserved: Amounts,
    /// The operation that the reservation was started with. It never changes. `None` if the reservation may have been started
    /// elsewhere in the meantime.
    pub(super) operation: Option<OperationId>,
    /// `None` if another gateway made the reservation.
    pub(super) original: Option<OriginalRequest>,
}

/// The request of a reservation, and its labels.
pub(super) type OriginalRequest = Arc<Request>;

impl Owners {
    pub(crate) fn new() -> Owners {
        Owners { by_id: Cache::new(RESERVATIONS_KNOWN_MAX), ended: Mutex::default() }
    }

    /// Whether the ledger has told this gateway about a reservation lately.
    pub(super) fn has(&self, id: ReservationId) -> bool {
        self.by_id.get(&id).is_some()
    }

    /// What this gateway remembers of a reservation.
    pub(super) fn get(&self, id: ReservationId) -> Option<Ownership> {
        self.by_id.get(&id)
    }

    /// Remembers a reservation as of its latest receipt.
    pub(super) fn note(&self, receipt: &Receipt, original: Option<OriginalRequest>) -> Ownership {
        let subject = Arc::clone(&receipt.hold.subject);
        let operation = receipt.operation.clone();
        let ownership = Ownership { subject, reserved: receipt.reserved, operation, original };
        self.by_id.insert(receipt.id, ownership.clone());
        ownership
    }
}

impl Call {
    /// Notes that the ledger has ended a reservation, and forgets the owners of some older ones.
    pub(super) fn note_end(&self, id: ReservationId) {
        let Some(policy) = self.api.admission.policy() else { return };
        let fresh_from_ms = self.now_ms().saturating_sub(policy.plan().id_window_ms);
        let old_ids = self.api.owners.ended.lock().add(id, fresh_from_ms);
        for old_id in old_ids.iter().flatten() {
            self.api.owners.by_id.remove(old_id);
        }
    }

    /// The owner of a reservation, if the caller may see the reservation.
    ///
    /// # Errors
    /// The answer is the same if there is no such reservation and if it is somebody else's.
    pub(super) async fn require_ownership(&self, id: ReservationId) -> Result<Ownership, ErrorAnswer> {
        let found = self.find(id).await?;
        found.filter(|ownership| self.may_see(&ownership.subject)).ok_or_else(problem::reservation_not_found)
    }

    /// The owner of a reservation. `None` if the ledger does not have the reservation.
    pub(super) async fn find(&self, id: ReservationId) -> Result<Option<Ownership>, ErrorAnswer> {
        if let Some(known) = self.api.owners.get(id) {
            return Ok(Some(known));
        }
        match self.ask(self.client().get(id)).await {
            Ok(Decided { done: Done::Receipt(receipt), .. }) => {
                Ok(Some(self.api.owners.note(&receipt, None)))
            }
            Ok(_) => Ok(None),
            Err(CallError::Rejected(failure)) if failure.reason == ErrorReason::NotFound => Ok(None),
            Err(error) => Err(problem::from_call_error(error)),
        }
    }

    /// Whether the caller may see and change what belongs to this subject.
    pub(super) fn may_see(&self, subject: &Subject) -> bool {
        match self.caller.as_ref() {
            Caller::Operator(_) | Caller::Gateway(_) | Caller::Observer(_) => true,
            Caller::Tenant { tenant, user, .. } => {
                *tenant == subject.tenant && (user.is_none() || *user == subject.user)
            }
        }
    }

    /// Who is charged for a request that names this tenant and user. A credential may leave out its own names.
    pub(super) fn resolve_payer(
        &self,
        tenant: Option<TenantId>,
        user: Option<UserId>,
    ) -> Result<(TenantId, Option<UserId>), ErrorAnswer> {
        let Caller::Tenant { tenant: own_tenant, user: own_user, .. } = self.caller.as_ref() else {
            return Ok((tenant.ok_or_else(|| problem::invalid("tenant is missing"))?, user));
        };
        if tenant.is_some_and(|named| named != *own_tenant) {
            return Err(problem::denied("tenant"));
        }
        match own_user {
            Some(own_user) if user.as_ref().is_some_and(|named| named != own_user) => {
                Err(problem::denied("user"))
            }
            Some(own_user) => Ok((own_tenant.clone(), Some(own_user.clone()))),
            None => Ok((own_tenant.clone(), user)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ended_reservations_are_forgotten_once_their_ids_are_old() {
        let make_id = |time_ms| ReservationId::from_parts(time_ms, 0);
        let mut ended = EndedIds::default();
        for time_ms in 1..=3 {
            assert_eq!(ended.add(make_id(time_ms), 1), [None, None]);
        }
        assert_eq!(ended.add(make_id(4), 4), [Some(make_id(1)), Some(make_id(2))]);
        assert_eq!(ended.add(make_id(5), 4), [Some(make_id(3)), None]);
    }
}
