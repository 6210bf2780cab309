//! Keeps requests within the provider's quota. If the plan has that quota as limits of an upstream, each attempt at
//! that upstream gets its own reservation.
//!
//! The tenant's reservation cannot do this job: the upstream and the model may change after it, and a provider weighs tokens its own way.

use std::sync::Arc;

use holdfast_client::admission::engine::operations::RunningOperation;
use holdfast_client::admission::engine::policy::Policy;
use holdfast_client::admission::engine::{
    AdmissionWaiter, AdmitOptions, Execution, OutageFallback, Refusal, StartError,
};
use holdfast_client::core::OperationEnd;
use holdfast_client::usage::Details;
use holdfast_client::{Amounts, Unit};
use holdfast_proto::ledger::capacity::{ReserveOptions, UpstreamAttempt, Wait};
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::ids::RouteName;
use holdfast_proto::ledger::limits::ATTEMPT_DEADLINE_MS;
use holdfast_proto::ledger::plan::TokenWeights;
use tokio_util::task::AbortOnDropHandle;

use super::RoutedRequest;
use super::likely::TokenHold;
use super::permits::try_take_permit;
use crate::answer::ErrorAnswer;
use crate::forecast::{QuotaLimit, QuotaTarget, TokenForecast};
use crate::proxy::request::parsed::ParsedRequest;
use crate::proxy::services::Services;
use crate::proxy::services::likely_permits::LikelyPermit;
use crate::proxy::usage::tally::UsageTally;
use crate::upstream::candidates::Candidate;
use crate::upstream::{busy_error, no_slot_error};

/// What the attempts under one reservation ask of their upstreams.
pub(crate) struct QuotaRequest {
    services: Arc<Services>,
    policy: Arc<Policy>,
    /// The tenant's own request. Its tenant, user and route decide the order in a line.
    request: Request,
    route: RouteName,
    forecast: TokenForecast,
    /// Its attempt ends before its usage is known, so nothing would correct a likely amount.
    is_background: bool,
}

/// The reservation of one attempt. It is settled when it is dropped.
pub(crate) struct QuotaHold {
    services: Arc<Services>,
    running: Option<Box<RunningOperation>>,
    tokens: TokenHold,
    ending: OperationEnd,
    _renewal: AbortOnDropHandle<!>,
}

/// The limits of the plan on a candidate.
pub(super) fn limits_on(policy: &Policy, candidate: &Candidate) -> Vec<QuotaLimit> {
    find_target(candidate).list_limits(policy)
}

fn find_target(candidate: &Candidate) -> QuotaTarget<'_> {
    QuotaTarget { upstream: &candidate.upstream.config.name, model: candidate.model() }
}

/// The answer if the quotas of a candidate have refused it for good.
pub(crate) fn explain_quota_refusal(refusal: &Refusal) -> ErrorAnswer {
    match refusal {
        Refusal::Limit(failure) if let Some(rejection) = &failure.facts.rejection => {
            let why = format!("its quota {} is used up for now", rejection.limit);
            busy_error(&why, failure.facts.retry_after_ms)
        }
        _ => no_slot_error("its quota could not be reserved"),
    }
}

impl QuotaRequest {
    /// `None` if no quota counts the request.
    pub(crate) fn new(
        services: &Arc<Services>,
        policy: &Arc<Policy>,
        request: &Request,
        parsed: &ParsedRequest,
    ) -> Option<Box<QuotaRequest>> {
        let has_quotas = policy.plan().has_upstream_limits();
        if !has_quotas || parsed.body.is_none() {
            return None;
        }
        Some(Box::new(QuotaRequest {
            services: Arc::clone(services),
            policy: Arc::clone(policy),
            request: request.clone(),
            route: policy.route_for(request)?.name.clone(),
            forecast: TokenForecast::new(
                parsed,
                services.config.requests.completion_tokens,
                parsed.added_maximum,
            ),
            is_background: parsed.is_background,
        }))
    }

    /// Whether a quota counts attempts at this candidate. It does not for a tenant with its own provider key, which has
    /// its own quota at the provider.
    pub(crate) fn counts_at(&self, candidate: &Candidate) -> bool {
        !limits_on(&self.policy, candidate).is_empty() && !candidate.upstream.has_key_of(&self.request.tenant)
    }

    pub(crate) fn may_wait_at(&self, candidate: &Candidate) -> bool {
        limits_on(&self.policy, candidate).iter().any(|limit| limit.has_line)
            && !candidate.upstream.has_key_of(&self.request.tenant)
    }

    /// Takes a permit for the likely amount, if one is free and a quota of this candidate would hold that amount.
    pub(crate) fn try_take_permit(&self, candidate: &Candidate) -> Option<LikelyPermit> {
        if self.is_background || self.list_weights(candidate).is_empty() {
            return None;
        }
        try_take_permit(&self.services, &self.policy, &self.request, &self.forecast, candidate)
    }

    fn list_weights(&self, candidate: &Candidate) -> Vec<TokenWeights> {
        limits_on(&self.policy, candidate).iter().filter_map(|limit| limit.weights).collect()
    }

    /// With a permit, the attempt holds only its likely amount. `None` if the ledger cannot take the upstream's name.
    pub(super) fn describe_attempt(
        &self,
        candidate: &Candidate,
        has_permit: bool,
    ) -> Option<UpstreamAttempt> {
        let tokens = self.forecast.compute_hold(&self.list_weights(candidate), has_permit);
        find_target(candidate).describe_attempt(&self.policy, &self.route, tokens)
    }

    pub(crate) fn explain_refusal(&self, refusal: &Refusal) -> ErrorAnswer {
        explain_quota_refusal(refusal).with_uncounted_refusal(refusal.clone(), &self.request)
    }

    /// Asks the ledger once for room in the provider's quota. Returns `None` if the attempt runs uncounted, because the
    /// ledger has admitted the request and is now unreachable.
    pub(crate) async fn reserve(
        &self,
        candidate: &Candidate,
        routed: &RoutedRequest,
        wait: Option<Wait>,
    ) -> Result<Option<Box<QuotaHold>>, Refusal> {
        let Some(attempt) = self.describe_attempt(candidate, routed.likely_permit.is_some()) else {
            return Ok(None);
        };
        let waiter = routed.waiter.as_ref();
        match self.reserve_and_start(candidate, &attempt, wait, waiter).await {
            // `Invalid` can mean that a new plan has just removed the route.
            Err(Refusal::Unavailable(_) | Refusal::Invalid(_))
                if !waiter.is_some_and(AdmissionWaiter::has_waited) =>
            {
                Ok(None)
            }
            answer => answer,
        }
    }

    async fn reserve_and_start(
        &self,
        candidate: &Candidate,
        attempt: &UpstreamAttempt,
        wait: Option<Wait>,
        waiter: Option<&AdmissionWaiter>,
    ) -> Result<Option<Box<QuotaHold>>, Refusal> {
        let request = attempt.to_request(&self.request);

        // Reserve the tokens, and start the reservation.
        let reserve = Arc::new(ReserveOptions { wait, ..attempt.to_options() });
        let options = AdmitOptions {
            may_start: true,
            without_ledger: OutageFallback::Never,
            may_pass_refusal: true,
            reserve: Some(&reserve),
            waiter,
            ..AdmitOptions::default()
        };
        let admission = &self.services.admission;
        let grant = admission.admit(&request, options).await?;
        let held_tokens = grant.reserved().and_then(|held| held.get(Unit::Tokens)).unwrap_or(attempt.tokens);
        // The ledger gives slots back soon after the last renewal, so that a lost gateway does not block the provider.
        let has_short_deadline = limits_on(&grant.policy, candidate).iter().any(|limit| limit.counts_slots);
        let running = match admission.begin(grant, &self.request, "").await {
            Ok((Execution::ByLedger(running), _)) => running,
            Err(StartError::Refused(refusal)) if waiter.is_some_and(AdmissionWaiter::has_waited) => {
                return Err(refusal);
            }
            // The quota has had room all the same.
            _ => return Ok(None),
        };
        Ok(Some(Box::new(QuotaHold {
            services: Arc::clone(&self.services),
            _renewal: self
                .services
                .spawn_renewal(&running, has_short_deadline.then_some(ATTEMPT_DEADLINE_MS)),
            running: Some(running),
            tokens: self.forecast.make_hold(
                self.list_weights(candidate),
                held_tokens,
                self.policy.route_for(&self.request),
            ),
            ending: OperationEnd::unused(),
        })))
    }
}

impl QuotaHold {
    /// Settles an attempt that has reached the provider. `ending`: what the tenant pays for it.
    pub(crate) fn settle(mut self, ending: &OperationEnd, tally: &UsageTally) {
        // A failure such as a 429 is free for the tenant, but the provider may have counted it. A request that the provider
        // rejects books no tokens, or invalid requests could drain the quota for free.
        let used =
            if *ending == OperationEnd::unused() { None } else { self.tokens.compute_used(ending, tally) };
        let tokens = used.unwrap_or(self.tokens.held_tokens());
        self.ending = OperationEnd::used(Amounts::NONE.with(Unit::Tokens, tokens));
    }
}

impl Drop for QuotaHold {
    fn drop(&mut self) {
        // Without a runtime, the journal keeps the operation for the next start.
        let Some((running, runtime)) = self.running.take().zip(tokio::runtime::Handle::try_current().ok())
        else {
            return;
        };
        let operations = Arc::clone(&self.services.operations);
        let ending = self.ending;
        self.services
            .tasks
            .spawn_on(async move { operations.end(running, ending, Details::NONE).await }, &runtime);
    }
}
