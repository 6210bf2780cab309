//! `PUT /v1/reservations/{id}`: reserves, and starts the reservation if the request says so.
//!
//! Usually the ledger decides. While it is unreachable, the gateway may admit a new id on an emergency shard.

use std::sync::Arc;

use axum::response::Response;
use holdfast_client::admission::engine::link::outage::Outage;
use holdfast_client::admission::engine::{
    AdmitOptions, Backing, CallerReserve, Grant, OutageFallback, Owner, Refusal,
};
use holdfast_client::{Done, Failure, SentLabels};
use holdfast_proto::json::{self, object};
use holdfast_proto::ledger::answer::Reason;
use holdfast_proto::ledger::capacity::{ReserveOptions, Wait};
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::ids::{ModelName, RegionName, RouteName, TenantId, UserId};

use super::bodies::NewReservation;
use super::call::{Call, PathId};
use super::fields::read;
use super::ladder;
use super::on_shard::ReserveRequest;
use super::problem::{from_call_error, from_failure, from_model_error, from_outage, id_in_use, invalid};
use super::repeats::list_renamed;
use super::values::{Amounts, Name, Stated};
use crate::answer::{ErrorAnswer, check_model, refuse_key_as_model, wait_ms};
use crate::api::labels;

/// Reserves under the id in the path.
pub(super) async fn reserve(PathId(id): PathId, call: Call) -> Result<Response, ErrorAnswer> {
    // Read and check the request.
    let body: NewReservation = read(&call.body)?;
    let mut request =
        call.request(body.tenant, body.user, body.route, body.model, body.region, body.amounts)?;
    if let Some(model) = &request.model {
        refuse_key_as_model(model.as_str()).map_err(from_model_error)?;
    }
    request.minimum = body.minimum.unwrap_or_default().0;
    request.hold_ttl_ms = body.hold_ttl_ms;
    let key = call.key(body.key.map(|key| key.0))?;
    let begin = body.start;
    let operation = begin.as_ref().map(|begin| begin.operation(id)).transpose()?;
    let usage_deadline_ms = begin.as_ref().and_then(|begin| begin.usage_deadline_ms);
    request.labels = call.labels(body.labels, body.optional_labels).await?;
    // Keep the caller's name of the model, because `check_model` may replace it in the request.
    let requested_model = request.model.clone();
    if request.model.is_some() {
        check_model(&*call.policy().await?, &mut request).map_err(from_model_error)?;
    }
    if let Some(begin) = begin.as_ref().filter(|begin| begin.usage_deadline_ms.is_some()) {
        begin.check(call.policy().await?.route_for(&request))?;
    }
    let reserve_request = ReserveRequest { id, request, key, operation, usage_deadline_ms };

    // If a shard has already admitted this request, answer from there.
    if let Some(answer) = call.repeat_on_shard(&reserve_request).await {
        return answer;
    }

    // Ask for admission. Only a decision of the ledger reaches the code after the `match`.
    let policy = call.policy().await?;
    let caller = CallerReserve {
        client: call.client(),
        id,
        key: reserve_request.key.as_ref(),
        operation: reserve_request.operation.as_ref(),
    };
    let wait = parse_wait(body.wait_ms, body.place)?;
    let needs_money = policy.needs_money(&reserve_request.request);
    let reserve = ReserveOptions { wait, needs_money, ..ReserveOptions::default() }.into_shared();
    let options = AdmitOptions {
        reserve: reserve.as_ref(),
        owner: Owner::Caller(&caller),
        without_ledger: if call.is_new_id(id, &policy) {
            OutageFallback::OnShard
        } else {
            OutageFallback::Never
        },
        ..AdmitOptions::default()
    };
    let admitted = match call.api.admission.admit(&reserve_request.request, options).await {
        Err(conflict @ Refusal::Repeated(_)) => {
            Box::pin(call.repeat_renamed(&reserve_request, &caller)).await.unwrap_or(Err(conflict))
        }
        admitted => admitted,
    };
    let mut decided = match admitted.map(|grant| grant.backing) {
        Ok(Backing::CallerOwned(decided)) => *decided,
        Ok(Backing::Shard(run, outage)) => {
            return call
                .reserve_on_shard(&reserve_request, *run, &policy)
                .await
                .unwrap_or_else(|| Err(from_outage(&outage)));
        }
        Ok(_) => return Err(from_outage(&Outage::other("the admission has made no receipt"))),
        // A concurrent attempt of the same request may have taken the rest of the shard. Then its reservation is the
        // answer.
        Err(Refusal::Unavailable(outage)) => {
            return call.repeat_on_shard(&reserve_request).await.unwrap_or_else(|| Err(from_outage(&outage)));
        }
        Err(Refusal::Limit(failure)) => return Err(call.refused_by_limit(failure, &reserve_request.request)),
        Err(Refusal::Repeated(_)) => return Err(id_in_use()),
        Err(Refusal::Invalid(failure)) => return Err(from_failure(&failure)),
        Err(Refusal::Busy(failure)) => return Err(ErrorAnswer::limiter_busy(&failure)),
    };

    // The ledger has reserved. Remember the owner, and extend the usage deadline if the caller wants that.
    call.cache_owner(&decided, Some(Arc::new(reserve_request.request.clone())));
    if let Some(begin) = &begin {
        decided = begin.extend(&caller.client, decided).await.map_err(from_call_error)?;
    }

    // Build the response.
    let mut document = call.document(&decided);
    if let (true, Done::Receipt(receipt)) = (call.wants_quota, &decided.done) {
        document.headers =
            Some(ladder::headers(&reserve_request.request, &decided.quota, receipt.tier, &policy));
        document.degrade = ladder::degrade(&reserve_request, requested_model.as_ref(), receipt.tier, &policy);
    }
    Ok(call.answer_with(document, &decided.quota))
}

/// Reads how the caller waits for a limit. `None`: it does not wait. A waiting caller sends back the `place` from its last
/// refusal, to keep its place in the line.
fn parse_wait(wait_ms: Option<u64>, place: Option<String>) -> Result<Option<Wait>, ErrorAnswer> {
    let place = place
        .map(|place| place.parse())
        .transpose()
        .map_err(|_| invalid("place must be the place of an earlier refusal"))?;
    let wait = Some(Wait { left_ms: wait_ms.unwrap_or(0), place }).filter(|wait| *wait != Wait::default());
    Ok(wait)
}

impl Call {
    /// The request that these fields describe. It has no labels yet.
    pub(super) fn request(
        &self,
        tenant: Option<Name<TenantId>>,
        user: Option<Name<UserId>>,
        Name(route): Name<RouteName>,
        model: Option<Name<ModelName>>,
        region: Option<Name<RegionName>>,
        Amounts(amounts): Amounts,
    ) -> Result<Request, ErrorAnswer> {
        self.check_not_frozen()?;
        let user = self.api.config.access.spelling().optional(user.map(|name| name.0));
        let (tenant, user) = self.resolve_payer(tenant.map(|name| name.0), user)?;
        let model = model.map(|name| name.0);
        let region = region.map(|name| name.0);
        let minimum = Amounts::default().0;
        Ok(Request {
            tenant,
            user,
            route,
            model,
            other_names: Default::default(),
            region,
            labels: SentLabels::NONE,
            amounts,
            minimum,
            hold_ttl_ms: None,
        })
    }

    /// Combines the labels in the request body with the labels of the caller's API key.
    pub(super) async fn labels(
        &self,
        stated: Option<Stated>,
        optional: Option<Stated>,
    ) -> Result<SentLabels, ErrorAnswer> {
        let stated = stated.unwrap_or_default().0;
        let optional = optional.unwrap_or_default().0;
        let needs_plan = !optional.is_empty() || (!stated.is_empty() && self.caller.tenant().is_none());
        let policy = if needs_plan { Some(self.policy().await?) } else { None };
        let stated = match &policy {
            Some(policy) if !optional.is_empty() => {
                labels::with_optional(&self.caller, &stated, &optional, policy).map_err(invalid)?
            }
            _ => stated,
        };
        Ok(labels::combine_for_caller(&self.caller, stated, policy.as_deref()))
    }

    /// Repeats a reserve whose id or key is in use, under the other names of its model. `None` if another request uses it.
    async fn repeat_renamed(
        &self,
        reserve: &ReserveRequest,
        caller: &CallerReserve<'_>,
    ) -> Option<Result<Grant, Refusal>> {
        for renamed in list_renamed(&reserve.request) {
            let options = AdmitOptions {
                owner: Owner::Caller(caller),
                without_ledger: OutageFallback::Never,
                ..AdmitOptions::default()
            };
            match self.api.admission.admit(&renamed, options).await {
                Err(Refusal::Repeated(_)) => {}
                admitted => return Some(admitted),
            }
        }
        None
    }

    /// The answer to a request that a limit or a freeze has refused.
    fn refused_by_limit(&self, failure: Failure, request: &Request) -> ErrorAnswer {
        let api = &self.api;
        let policy = api.admission.policy();
        let retry_after_max_ms = api.config.retry_after_max_ms;
        let retry_after_ms = wait_ms(&failure, request, policy.as_deref())
            .map(|ms| if retry_after_max_ms > 0 { ms.min(retry_after_max_ms) } else { ms });
        // A refusal by a freeze also names a limit. That limit has not refused, so its remaining amount is not shown.
        let refused_by =
            failure.facts.rejection.as_ref().filter(|rejection| rejection.reason != Reason::Frozen);
        let remaining = policy.as_ref().zip(refused_by).and_then(|(policy, rejection)| {
            let mut applicable_limits = policy.list_applicable_limits(request, &failure.facts.quota);
            applicable_limits.find(|counted| counted.limit.id == rejection.limit)?.line.remaining
        });
        let mut members = object(json::Refusal::of(&failure, retry_after_ms, remaining));
        members.insert("customer_detail".to_owned(), failure.describe_for_customer().into());
        ErrorAnswer::from_refusal(Refusal::Limit(failure), request, policy)
            .with_longest_wait(retry_after_max_ms)
            .with_members(members)
    }
}
