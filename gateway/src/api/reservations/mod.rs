//! The JSON API for reservations: programs in any language reserve before they work, and settle what they have used.
//!
//! Each handler first looks for the id on this gateway's emergency shards. Otherwise it asks the ledger, which answers
//! with a receipt or a tombstone.
//!
//! The caller makes the id of a reservation, and repeats a request without an answer under the same id, perhaps at another
//! gateway. So nothing is undone when a caller hangs up, and nothing here depends on what this gateway remembers. The exception are
//! reservations that an [emergency shard](on_shard) has admitted. docs/reference/http-api.md is the contract.

mod bodies;
mod call;
mod details;
mod fields;
mod ladder;
mod lists;
mod on_shard;
mod operations;
mod owners;
mod problem;
mod receipt;
mod repeats;
mod reports;
mod reserving;
mod values;

use std::sync::Arc;

use axum::response::Response;
use holdfast_client::core::OperationEnd;
use holdfast_client::{
    CallError, Client, Command, Decided, Details, Done, ErrorReason, State, Unit, Unknown, operation_of, v1,
};
use holdfast_proto::convert::operators::checked_reason;
use holdfast_proto::ledger::command::{Renew, Settle, Start};
use holdfast_proto::ledger::ids::{OperationId, TenantId, UserId};
use holdfast_proto::ledger::plan::Route;

use self::bodies::{Begin, Correction, Nothing, Renewal, Settlement};
pub(super) use self::call::read_whole_body;
use self::call::{Call, PathId};
use self::fields::read;
pub(crate) use self::on_shard::{ShardReservationStore, hand_over};
pub(super) use self::operations::{describe, routes};
pub(crate) use self::owners::Owners;
pub(crate) use self::problem::from_identity_error;
use self::problem::{from_call_error, invalid};
pub(super) use self::values::{Id, Name};
use holdfast_client::admission::engine::policy::Policy;
use holdfast_client::admission::engine::reports::{
    JournalOutcome, Origin, Settlement as WaitingSettlement, Unheld, UsageReport,
};

use crate::answer::ErrorAnswer;
use crate::config::{Method, PathRule};
use crate::identity::Caller;

/// Whether this rule forwards a path of this API. The gateway then forwards that path, as earlier releases did.
pub(super) fn is_taken_by(rule: &PathRule) -> bool {
    rule.path.starts_with("/v1/reservations/")
        || rule.covers("/v1/reservations/id")
        || (rule.covers("/v1/usage") && rule.allowed_methods().contains(&Method::Post))
}

/// Whether a request to the gateway's own paths is a reserve, or a list that may have some.
pub(crate) fn is_reserve(method: &axum::http::Method, path: &str) -> bool {
    (method == axum::http::Method::PUT && path.starts_with("/v1/reservations/")) || path == lists::PATH
}

impl Begin {
    fn operation(&self, id: holdfast_client::ReservationId) -> Result<OperationId, ErrorAnswer> {
        let operation = self.operation.as_ref().map_or_else(|| operation_of(id), |named| Ok(named.0.clone()));
        operation.map_err(|error| invalid(error.to_string()))
    }

    /// Refuses a deadline that the route does not allow, before anything is started.
    fn check(&self, route: Option<&Route>) -> Result<(), ErrorAnswer> {
        let Some(requested_ms) = self.usage_deadline_ms else { return Ok(()) };
        let max_ms = route.map_or(u64::MAX, |route| route.usage_deadline_ms_max);
        match requested_ms {
            0 => Err(invalid("usage_deadline_ms must be at least 1")),
            _ if requested_ms > max_ms => {
                Err(invalid(format!("usage_deadline_ms is over the route's maximum of {max_ms} ms")))
            }
            _ => Ok(()),
        }
    }

    /// Sets the usage deadline of a reservation that has just been started.
    async fn extend(&self, client: &Client, decided: Decided) -> Result<Decided, CallError> {
        let Done::Receipt(receipt) = &decided.done else { return Ok(decided) };
        let current_ms = receipt.started_at_ms.map_or(0, |at_ms| receipt.expires_at_ms.saturating_sub(at_ms));
        let Some(extend_ms) = self.usage_deadline_ms.filter(|requested_ms| *requested_ms > current_ms) else {
            return Ok(decided);
        };
        if receipt.state != State::Started {
            return Ok(decided);
        }
        match client.submit(Command::Renew(Renew::new(receipt.id, extend_ms))).await {
            // The plan has changed meanwhile. The receipt says how long the operation may run.
            Err(CallError::Rejected(_) | CallError::Invalid(_)) => Ok(decided),
            // The start has succeeded, so the error must not promise that nothing was done.
            Err(CallError::Unavailable(failure)) => {
                let unknown = Unknown { command: None, attempts: 1, why: failure.to_string() };
                Err(CallError::Unknown(Box::new(unknown)))
            }
            renewed => renewed,
        }
    }
}

/// `GET /v1/reservations/{id}`
async fn show(PathId(id): PathId, call: Call) -> Result<Response, ErrorAnswer> {
    if let Some(shard_reservation) = call.find_on_shard(id).await {
        return Ok(shard_reservation.answer());
    }
    let mut decided = call.ask(call.client().get(id)).await.map_err(from_call_error)?;
    let Done::Receipt(receipt) = &decided.done else { return Err(problem::reservation_not_found()) };
    let subject = Arc::clone(&receipt.hold.subject);
    if !call.may_see(&subject) {
        return Err(problem::reservation_not_found());
    }
    decided.quota = call.quota(&subject.tenant, subject.user.as_ref(), id).await.map_err(from_call_error)?;
    Ok(call.answer(&decided))
}

/// `POST /v1/reservations/{id}/start`
async fn start(PathId(id): PathId, call: Call) -> Result<Response, ErrorAnswer> {
    call.check_not_frozen()?;
    let begin: Begin = read(&call.body)?;
    let operation = begin.operation(id)?;
    if let Some(mut shard_reservation) = call.find_on_shard(id).await {
        shard_reservation
            .start(&operation, begin.usage_deadline_ms, call.now_ms())
            .await
            .map_err(from_call_error)?;
        return Ok(shard_reservation.answer());
    }
    let owner = call.require_ownership(id).await?;
    if begin.usage_deadline_ms.is_some() {
        let policy = call.policy().await?;
        begin.check(policy.plan().route(&owner.subject.route))?;
    }
    let client = call.client();
    let started = async {
        let decided = client.submit(Command::Start(Start::new(id, operation))).await?;
        begin.extend(&client, decided).await
    };
    let decided = call.ask(started).await.map_err(from_call_error)?;
    call.cache_owner(&decided, owner.original);
    Ok(call.answer(&decided))
}

/// Settlements that wait for the ledger are queued by tenant. Gateways and operators have no tenant, so they use this
/// name.
const PLATFORM: &str = "(platform)";

/// `POST /v1/reservations/{id}/settle`
async fn settle(PathId(id): PathId, call: Call) -> Result<Response, ErrorAnswer> {
    let Settlement { used, estimated, details } = read(&call.body)?;
    let actual = used.0;
    let estimated = estimated.unwrap_or(false);
    let details = call.details(details, &used.0)?;
    if let Some(mut shard_reservation) = call.find_on_shard(id).await {
        // A separate task, so that the work continues if the caller hangs up.
        let settled = call.api.tasks.clone().spawn(async move {
            let settled =
                shard_reservation.settle(&call.api.reports, actual, estimated, details, call.now_ms());
            settled.await.map_err(from_call_error)?;
            Ok(shard_reservation.answer())
        });
        return settled.await.unwrap_or_else(|error| Err(problem::unknown_outcome(&error.to_string())));
    }
    let outage_error =
        match settle_in_ledger(&call, id, OperationEnd { actual, estimated }, details.clone()).await {
            Err(error) if problem::is_outage(&error) => error,
            decided => return decided,
        };
    Err(settle_after_outage(&call, id, OperationEnd { actual, estimated }, details, outage_error).await)
}

/// Sends a settlement to the ledger.
async fn settle_in_ledger(
    call: &Call,
    id: holdfast_client::ReservationId,
    OperationEnd { mut actual, estimated }: OperationEnd,
    mut details: Details,
) -> Result<Response, ErrorAnswer> {
    let owner = call.require_ownership(id).await?;
    let unheld = Unheld::split_off(&owner.reserved, &mut actual, &mut details);
    let client = call.client();
    let settled = match owner.operation {
        Some(operation) => {
            let settle = Settle { estimated, details, ..Settle::new(id, operation, actual) };
            call.ask(client.submit(Command::Settle(settle))).await
        }
        None => call.ask(client.settle_by_id(id, actual, estimated, &details)).await,
    };
    let decided = settled.map_err(from_call_error)?;
    call.note_end(id);
    call.report_unheld(&decided, owner.original, unheld).await?;
    Ok(call.answer(&decided))
}

/// Keeps a settlement in the journal on disk, to be sent when the ledger answers again. Returns the answer for the caller, which
/// is `outage` if the settlement cannot be kept.
async fn settle_after_outage(
    call: &Call,
    id: holdfast_client::ReservationId,
    OperationEnd { actual, estimated }: OperationEnd,
    details: Details,
    outage: ErrorAnswer,
) -> ErrorAnswer {
    let (tenant, user, is_of_platform) = match &*call.caller {
        Caller::Tenant { tenant, user, .. } => (Ok(tenant.clone()), user.clone(), false),
        _ => (PLATFORM.parse(), None, true),
    };
    let Ok(tenant) = tenant else { return outage };
    let api = Arc::clone(&call.api);
    let cached_owner = api.owners.get(id);
    // An id that this gateway has never seen may be on another gateway's shard. The settlement is kept, but the caller
    // gets no promise that it will be booked.
    let is_tentative = cached_owner.is_none() && api.reports.may_be_on_other_shard(id);
    let original =
        cached_owner.and_then(|owner| owner.original).map(|original| Box::new(call.as_report(original)));
    let waiting = WaitingSettlement {
        id,
        tenant,
        user,
        is_of_platform,
        actual,
        estimated,
        details,
        report: None,
        original,
        is_tentative,
    };
    // A separate task, so that the work continues if the caller hangs up.
    match call.api.tasks.spawn(async move { api.reports.settle_later(waiting).await }).await {
        Ok(JournalOutcome::Promised) => problem::settlement_in_journal(),
        Ok(JournalOutcome::Tentative) => problem::maybe_on_other_shard(),
        Ok(JournalOutcome::Refused) | Err(_) => outage,
    }
}

/// `POST /v1/reservations/{id}/release`
async fn release(PathId(id): PathId, call: Call) -> Result<Response, ErrorAnswer> {
    read::<Nothing>(&call.body)?;
    if let Some(mut shard_reservation) = call.find_on_shard(id).await {
        shard_reservation.release(call.now_ms()).map_err(from_call_error)?;
        return Ok(shard_reservation.answer());
    }
    let owner = call.find(id).await?;
    let client = call.client();
    if owner.is_some_and(|owner| !call.may_see(&owner.subject)) {
        // Answer as for an unknown id, since this caller cannot reserve under this id. The ledger changes nothing.
        let revision = call.ask(client.get(id)).await.map_err(from_call_error)?.revision;
        return Ok(call.answer(&Decided {
            revision,
            digest: None,
            done: Done::Tombstone(id),
            quota: Vec::new(),
        }));
    }
    let decided = call.ask(client.release(id)).await.map_err(from_call_error)?;
    call.note_end(id);
    Ok(call.answer(&decided))
}

/// `POST /v1/reservations/{id}/renew`
async fn renew(PathId(id): PathId, call: Call) -> Result<Response, ErrorAnswer> {
    let requested_ms = read::<Renewal>(&call.body)?.hold_ttl_ms;
    if let Some(mut shard_reservation) = call.find_on_shard(id).await {
        shard_reservation.renew(requested_ms, call.now_ms()).map_err(from_call_error)?;
        return Ok(shard_reservation.answer());
    }
    let owner = call.require_ownership(id).await?;
    let client = call.client();
    let extend_ms = match requested_ms {
        Some(requested_ms) => requested_ms,
        None => {
            let is_held = match call.ask(client.get(id)).await.map_err(from_call_error)?.done {
                Done::Receipt(receipt) => receipt.state == State::Reserved,
                Done::Tombstone(_) => return Err(problem::reservation_not_found()),
            };
            let policy = call.policy().await?;
            let route = policy.plan().route(&owner.subject.route);
            let default_ms =
                route.map(|route| if is_held { route.hold_ttl_ms } else { route.usage_deadline_ms });
            default_ms
                .ok_or_else(|| invalid("hold_ttl_ms is missing: the active plan no longer has this route"))?
        }
    };
    let renewed = call.ask(client.submit(Command::Renew(Renew::new(id, extend_ms)))).await;
    Ok(call.answer(&renewed.map_err(from_call_error)?))
}

/// `POST /v1/reservations/{id}/correct`
async fn correct(PathId(id): PathId, call: Call) -> Result<Response, ErrorAnswer> {
    let Correction { mut used, reason, details } = read(&call.body)?;
    let mut details = call.details(details, &used.0)?;
    let reason = reason.as_deref().map(checked_reason).transpose();
    let reason = reason.map_err(|error| invalid(error.to_string()))?;
    if let Some(shard_reservation) = call.find_on_shard(id).await {
        return Err(from_call_error(shard_reservation.not_correctable()));
    }
    let owner = call.require_ownership(id).await?;
    let client = call.client();
    let mut corrected = call.ask(client.correct_by_id(id, used.0, &details)).await;
    // The ledger refuses a unit that neither the reservation nor its estimate had. That unit follows as a report.
    let mut unheld = None;
    if corrected.as_ref().is_err_and(|error| error.reason() == Some(ErrorReason::Invalid)) {
        let money = used.0.get(Unit::Micros).filter(|_| owner.reserved.get(Unit::Micros).is_some());
        unheld = Unheld::split_off(&owner.reserved, &mut used.0, &mut details);
        used.0.set(Unit::Micros, money);
        corrected = call.ask(client.correct_by_id(id, used.0, &details)).await;
    }
    let decided = corrected.map_err(from_call_error)?;
    if let Done::Receipt(receipt) = &decided.done {
        unheld = unheld.or_else(|| Unheld::for_unused(receipt, &used.0));
    }
    call.report_unheld(&decided, owner.original, unheld).await?;
    tracing::debug!(%id, reason, "a caller has corrected its settlement");
    Ok(call.answer(&decided))
}

impl Call {
    /// The active plan.
    async fn policy(&self) -> Result<Arc<Policy>, ErrorAnswer> {
        let policy = self.api.admission.wait_for_policy().await;
        policy.ok_or_else(|| problem::from_outage(&self.api.breaker.explain_missing_plan()))
    }

    /// The quota rows of a tenant and a user for one of their reservations, if the caller wants them.
    async fn quota(
        &self,
        tenant: &TenantId,
        user: Option<&UserId>,
        id: holdfast_client::ReservationId,
    ) -> Result<Vec<v1::QuotaLine>, CallError> {
        if !self.wants_quota {
            return Ok(Vec::new());
        }
        let user = user.map(|user| user.as_str());
        Ok(self.ask(self.client().quota_of_reservation(tenant.as_str(), user, id)).await?.lines)
    }

    /// The request of a reservation, in the form that the journal keeps.
    fn as_report(&self, original: owners::OriginalRequest) -> UsageReport {
        let request = Arc::unwrap_or_clone(original);
        self.api.reports.new_report(request, None, Origin::CallerOverrun, Details::NONE)
    }

    /// Books the units that a reservation has not held, after the ledger has taken the rest.
    async fn report_unheld(
        &self,
        decided: &Decided,
        original: Option<owners::OriginalRequest>,
        unheld: Option<Unheld>,
    ) -> Result<(), ErrorAnswer> {
        let (Done::Receipt(receipt), Some(unheld)) = (&decided.done, unheld) else { return Ok(()) };
        let original = original.map(|original| self.as_report(original));
        let is_booked = self
            .api
            .reports
            .report_unheld(receipt, original.as_ref(), unheld)
            .await
            .map_err(from_call_error)?;
        is_booked.ok_or_else(|| problem::unknown_outcome("the units that were not held are not booked yet"))
    }

    /// Caches the owner of the reservation in an answer.
    fn cache_owner(&self, decided: &Decided, original: Option<owners::OriginalRequest>) {
        if let Done::Receipt(receipt) = &decided.done {
            self.api.owners.note(receipt, original);
        }
    }
}
