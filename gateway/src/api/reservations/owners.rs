//! The owners of reservations. The gateway caches the owners of reservations that it handled recently, and asks the ledger about
//! others.

use std::sync::Arc;

use holdfast_client::admission::engine::policy::NamedRequest;
use holdfast_client::{CallError, Decided, Done, ErrorReason, Receipt, SentLabels};
use holdfast_proto::ledger::ReservationId;
use holdfast_proto::ledger::ids::{OperationId, TenantId, UserId};
use holdfast_proto::ledger::record::Subject;
use quick_cache::sync::Cache;

use super::call::Call;
use super::problem;
use crate::answer::ErrorAnswer;
use crate::identity::Caller;
use crate::limits::RESERVATIONS_KNOWN_MAX;

/// Reservations by id.
pub(crate) struct Owners(Cache<ReservationId, Ownership>);

/// The owner of a reservation, and the other data that a gateway needs for later calls on that reservation.
#[derive(Clone, Debug)]
pub(super) struct Ownership {
    pub(super) subject: Arc<Subject>,
    /// The operation that the reservation was started with. It never changes. `None` if the reservation may have been started
    /// elsewhere in the meantime.
    pub(super) operation: Option<OperationId>,
    /// `None` if another gateway made the reservation.
    pub(super) original: Option<OriginalRequest>,
}

/// The request of a reservation, and its labels.
pub(super) type OriginalRequest = Arc<(NamedRequest, SentLabels)>;

impl Owners {
    pub(crate) fn new() -> Owners {
        Owners(Cache::new(RESERVATIONS_KNOWN_MAX))
    }

    /// Whether the ledger has told this gateway about a reservation lately.
    pub(super) fn has(&self, id: ReservationId) -> bool {
        self.0.get(&id).is_some()
    }

    /// What this gateway remembers of a reservation.
    pub(super) fn get(&self, id: ReservationId) -> Option<Ownership> {
        self.0.get(&id)
    }

    /// Remembers a reservation as of its latest receipt.
    pub(super) fn note(&self, receipt: &Receipt, original: Option<OriginalRequest>) -> Ownership {
        let subject = Arc::clone(&receipt.hold.subject);
        let operation = receipt.operation.clone();
        let ownership = Ownership { subject, operation, original };
        self.0.insert(receipt.id, ownership.clone());
        ownership
    }
}

impl Call {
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
