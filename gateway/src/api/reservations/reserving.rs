//! `PUT /v1/reservations/{id}`: reserves, and starts the reservation if the request says so.

use std::time::Instant;

use axum::response::Response;
use holdfast_client::admission::parts::Refusal;
use holdfast_client::{CallError, Done, ErrorReason, Failure, SentLabels};
use holdfast_proto::json::{self, object};
use holdfast_proto::ledger::answer::Reason;
use holdfast_proto::ledger::command::{Request, Reserve};
use holdfast_proto::ledger::ids::{ModelName, RegionName, RouteName, TenantId, UserId};

use super::bodies::NewReservation;
use super::call::{Call, InPath};
use super::fields::read;
use super::ladder;
use super::on_shard::ReserveRequest;
use super::problem::{invalid, of_call, of_model, taken};
use super::values::{Amounts, Name, Stated};
use crate::answer::{ErrorAnswer, check_model, wait_ms};
use crate::api::labels;

/// Reserves under the id in the path.
pub(super) async fn reserve(InPath(id): InPath, call: Call) -> Result<Response, ErrorAnswer> {
    let body: NewReservation = read(&call.body)?;
    let mut request =
        call.request(body.tenant, body.user, body.route, body.model, body.region, body.amounts)?;
    (request.minimum, request.hold_ttl_ms) = (body.minimum.unwrap_or_default().0, body.hold_ttl_ms);
    let (key, begin) = (call.key(body.key.map(|key| key.0))?, body.start);
    if let Some(begin) = begin.as_ref().filter(|begin| begin.usage_deadline_ms.is_some()) {
        begin.check(call.policy().await?.route_for(&request))?;
    }
    let operation = begin.as_ref().map(|begin| begin.operation(id)).transpose()?;
    let usage_deadline_ms = begin.as_ref().and_then(|begin| begin.usage_deadline_ms);
    let labels = call.labels(body.labels, body.optional_labels).await?;
    let said = request.model.clone();
    if request.model.is_some() {
        check_model(&*call.policy().await?, &mut request, &labels).map_err(of_model)?;
    }
    let asked = ReserveRequest { id, request, labels, key, operation, usage_deadline_ms };
    if let Some(answer) = call.repeat_on_shard(&asked).await {
        return answer;
    }

    // The headers of a refusal say what is left of the caller's quotas.
    let client = call.client().with_quotas().with_labels(asked.labels.clone());
    let (request, key) = (asked.request.clone(), asked.key.clone());
    let reserve = Reserve { id, attempt: 0, request, request_digest: [0; 32], key };
    let mut is_decided = false;
    let reserving = async {
        let decided = client.reserve_by_id(reserve, asked.operation.as_ref()).await?;
        is_decided = true;
        match &begin {
            Some(begin) => begin.extend(&client, decided).await,
            None => Ok(decided),
        }
    };
    let began = Instant::now();
    let reserved = call.ask(reserving).await;
    call.api.metrics.admission.admission_seconds.observe(began.elapsed().as_secs_f64());
    match reserved {
        Ok(decided) => {
            // The gateway keeps emergency shards for its busiest tenants.
            if let Some(policy) = call.api.admission.policy() {
                call.api.shards.reserved(&asked.request, &decided, &policy);
            }
            let mut document = call.document(&decided);
            if let (true, Some(policy), Done::Receipt(receipt)) =
                (call.wants_quota, call.api.admission.policy(), &decided.done)
            {
                document.headers =
                    Some(ladder::headers(&asked.request, &decided.quota, receipt.tier, &policy));
                document.degrade = ladder::degrade(&asked, said.as_ref(), receipt.tier, &policy);
            }
            call.note(&decided, asked.request.model);
            Ok(call.answer_with(document, &decided.quota))
        }
        Err(CallError::Rejected(failure)) if failure.facts.rejection.is_some() => {
            Err(call.refused_by_limit(failure, &asked.request, &asked.labels))
        }
        Err(CallError::Rejected(failure)) if failure.reason == ErrorReason::Conflict => Err(taken()),
        Err(error) => {
            let on_shard = match !is_decided && is_out_of_reach(&error) {
                true => call.reserve_on_shard(&asked).await,
                false => None,
            };
            on_shard.unwrap_or_else(|| Err(of_call(error)))
        }
    }
}

/// Whether the ledger did not decide in time. A busy ledger is not out of reach.
fn is_out_of_reach(error: &CallError) -> bool {
    match error {
        CallError::Unavailable(failure) => failure.reason != ErrorReason::Overloaded,
        CallError::Unknown(_) => true,
        CallError::Rejected(_) | CallError::Invalid(_) => false,
    }
}

impl Call {
    /// The request that these fields describe.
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
        let (tenant, user) = self.charged(tenant.map(|name| name.0), user)?;
        let (model, region, minimum) =
            (model.map(|name| name.0), region.map(|name| name.0), Amounts::default().0);
        Ok(Request { tenant, user, route, model, region, amounts, minimum, hold_ttl_ms: None })
    }

    /// The labels in these fields, and those of the caller's key.
    pub(super) async fn labels(
        &self,
        stated: Option<Stated>,
        optional: Option<Stated>,
    ) -> Result<SentLabels, ErrorAnswer> {
        let (stated, optional) = (stated.unwrap_or_default().0, optional.unwrap_or_default().0);
        let needs_plan = !optional.is_empty() || (!stated.is_empty() && self.caller.tenant().is_none());
        let policy = if needs_plan { Some(self.policy().await?) } else { None };
        let stated = match &policy {
            Some(policy) if !optional.is_empty() => {
                labels::with_optional(&self.caller, &stated, &optional, policy).map_err(invalid)?
            }
            _ => stated,
        };
        Ok(labels::sent_by(&self.caller, stated, policy.as_deref()))
    }

    /// The answer to a request that a limit or a freeze has refused.
    fn refused_by_limit(&self, failure: Failure, request: &Request, labels: &SentLabels) -> ErrorAnswer {
        let api = &self.api;
        let (policy, most_ms) = (api.admission.policy(), api.config.retry_after_max_ms);
        if let Some(rejection) = &failure.facts.rejection {
            api.traffic.refused(request, labels, rejection);
            if let Some(policy) = &policy {
                api.shards.refused(request, rejection, policy);
            }
        }
        let retry_after_ms = wait_ms(&failure, request, policy.as_deref())
            .map(|ms| if most_ms > 0 { ms.min(most_ms) } else { ms });
        // A freeze names a limit that has not refused.
        let refused_by = failure.facts.rejection.as_ref().filter(|no| no.reason != Reason::Frozen);
        let remaining = policy.as_ref().zip(refused_by).and_then(|(policy, no)| {
            let mut counting = policy.counting(request, &failure.facts.quota);
            counting.find(|counted| counted.limit.id == no.limit)?.line.remaining
        });
        let members = object(json::Refusal::of(&failure, retry_after_ms, remaining));
        ErrorAnswer::of_refusal(Refusal::Limit(failure), request, policy)
            .with_longest_wait(most_ms)
            .with_members(members)
    }
}
