//! Estimates the tokens and the cost of a request, and reserves them in the ledger. One reservation covers a group of
//! candidates.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::http::StatusCode;
use holdfast_client::admission::engine::policy::Policy;
use holdfast_client::admission::engine::{
    AdmissionWaiter, AdmitOptions, Grant, OutageFallback, Owner, Refusal,
};
use holdfast_client::{ReservationId, Tier, Turn, Unit};
use holdfast_proto::ledger::answer::Reason;
use holdfast_proto::ledger::capacity::{ReserveOptions, WorstCase};
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::ids::LimitId;
use holdfast_proto::ledger::plan::{Limit, Price, Route};

use super::debt::admit_despite_debt;
use super::likely::TokenHold;
use super::permits::{note_overrides, try_take_permit};
use super::quota::{QuotaRequest, explain_quota_refusal, limits_on};
use super::rates::RateRequest;
use super::{RoutedRequest, shorten};
use crate::answer::ErrorAnswer;
use crate::llm::{LinkedPrompt, RequestExtras, estimator_digest, list_container_ids, satisfies_estimator};
use crate::proxy::receive::parse::IncomingRequest;
use crate::proxy::request::parsed::ParsedRequest;
use crate::proxy::services::idempotency::Key;
use crate::proxy::stored::batches;
use crate::proxy::stored::call::StoredCall;
use crate::proxy::stored::containers::fetch_container_gigabytes;
use crate::proxy::stored::sizes::find_stored_tokens;
use crate::proxy::usage::hold::find_prices;
use crate::proxy::wait::Pause;
use crate::upstream::FreeSlot;
use crate::upstream::candidates::{Candidate, Group};

/// The request as one group of candidates gets it. It has its own copy of the body, which its admission may shorten.
pub(crate) struct GroupRequest {
    pub(crate) group: Group,
    pub(crate) request: Request,
    pub(crate) parsed: ParsedRequest,
    /// `None` if no limit counts money.
    pub(crate) price: Option<Arc<Price>>,
    pub(crate) stored: Option<Box<StoredCall>>,
    /// Whether the completion's maximum was lowered to what the models of the group accept.
    pub(crate) is_lowered: bool,
    /// `None` if no rate gets an amount of its own.
    pub(crate) rates: Option<Box<RateRequest>>,
    /// Set if its size is unknown, and a budget counts it.
    pub(crate) worst_case: Option<Box<WorstCase>>,
    /// Set if the request may wait for a quota. Each reserve then names its next attempt.
    quota: Option<Box<QuotaRequest>>,
}

impl GroupRequest {
    /// What the schedulers of the upstreams need.
    pub(crate) fn make_turn(&self, policy: &Policy) -> Turn {
        Turn {
            tenant: self.request.tenant.clone(),
            weight: policy.weight(&self.request.tenant),
            priority: policy.route_for(&self.request).map_or(0, |route| route.priority),
            cost: self.parsed.estimate.total().max(1),
        }
    }
}

/// An admitted request that is not running yet.
pub(crate) struct AdmittedRequest {
    pub(crate) own: GroupRequest,
    pub(crate) grant: Grant,
    /// Set if its rates hold an amount of their own.
    pub(crate) rate_hold: Option<Box<TokenHold>>,
    /// A slot at the first upstream, if the request has got one before its admission.
    pub(crate) free: Option<FreeSlot>,
}

/// The result of a reserve that the ledger has not admitted.
pub(crate) enum RefusalOrWait {
    /// The candidates of this group must not run.
    Refused(ErrorAnswer),
    /// The quota of this candidate is full, and the request has no position in its line.
    Busy(ErrorAnswer),
    Waiting(Pause),
}

impl RefusalOrWait {
    /// Whether the cause may be what an earlier reservation of the same request still holds. Lowering that hold may then help.
    pub(crate) fn may_be_own_hold(&self) -> bool {
        match self {
            RefusalOrWait::Refused(refusal) => refusal.refusal_reason() == Some(Reason::Held),
            RefusalOrWait::Busy(_) => false,
            RefusalOrWait::Waiting(pause) => {
                pause.rejection.as_ref().is_some_and(|rejection| rejection.unit == Unit::Slots)
            }
        }
    }
}

impl RoutedRequest {
    /// Computes the amounts for the group of `first`. They cover its most expensive candidate.
    pub(crate) async fn estimate(&mut self, first: &Candidate) -> Result<GroupRequest, ErrorAnswer> {
        if RequestExtras::lacks_container_size(&self.incoming.parsed.prices.assumed) {
            Box::pin(self.learn_container_size(first)).await;
        }
        if let LinkedPrompt::Answer(_) = self.incoming.parsed.linked {
            Box::pin(self.learn_stored_size(first)).await;
        }
        self.restore_address();
        let mut parsed = self.copy_for(first);
        let mut request = first.group.ledger_names.clone().give_to(self.incoming.request.clone());
        if self.is_spent(&first.group)
            && let Some(rewrite) = self.incoming.policy.find_rewrite(&request, Tier::DegradedHeavy)
            && self.change_body(&mut parsed, rewrite)?
        {
            parsed.estimate_changed_body();
        }
        let is_lowered = self.lower_to_output_max(&first.group, &mut parsed);
        let largest_size = self.find_largest_size(&first.group, &parsed);
        let store = &self.store;
        let services = &store.services;
        let IncomingRequest { head, api, policy, ids, .. } = &mut self.incoming;
        shorten::set_min_completion(&mut parsed, head, self.path_min_tokens, policy, &request);
        check_estimator(policy, &request)?;
        let mut price =
            find_prices(policy, &request, &mut parsed, &services.config.requests).inspect_err(|error| {
                services.refusal_log.log_refusal(&request.tenant, first.name(), error);
                services.traffic.count_unpriced(&request);
            })?;
        request.amounts = parsed.amounts(price.as_deref());
        request.minimum = parsed.minimum(price.as_deref());
        let worst_case = largest_size
            .filter(|_| policy.holds_worst_case(&request))
            .map(|size| Box::new(size.to_worst_case(&parsed, price.as_deref(), &parsed.prices, None)));

        let mut upstreams = None;
        let context = batches::AdmissionContext {
            store,
            policy,
            request: &mut request,
            price: &mut price,
            upstreams: &mut upstreams,
        };
        let stored =
            StoredCall::prepare(self.path_kind, api, head, &mut parsed, ids.as_ref(), context).await?;
        if let Some(upstreams) = upstreams {
            self.candidates.replace(&first.group, upstreams, None);
        }
        let rates = RateRequest::new(policy, &request, &parsed, &services.config.requests);
        let may_wait = self.waiter.as_ref().is_some_and(|waiter| waiter.next_wait_option().is_some());
        let quota = may_wait
            .then(|| QuotaRequest::new(services, policy, &request, &parsed))
            .flatten()
            .filter(|quota| {
                let mut of_name = self.candidates.iter().filter(|other| other.group.rank == first.group.rank);
                of_name.any(|other| quota.may_wait_at(other))
            });
        Ok(GroupRequest {
            group: first.group.clone(),
            request,
            parsed,
            price,
            stored,
            is_lowered,
            rates,
            worst_case,
            quota,
        })
    }

    async fn learn_container_size(&mut self, candidate: &Candidate) {
        let IncomingRequest { head, request, parsed, .. } = &mut self.incoming;
        let Some(ids) = parsed.body.as_ref().map(list_container_ids) else { return };
        if parsed.form.spec().is_stored
            && let Some(gigabytes) =
                fetch_container_gigabytes(&candidate.upstream, &request.tenant, &head.uri, ids).await
        {
            parsed.set_container_gigabytes(gigabytes);
        }
    }

    async fn learn_stored_size(&mut self, candidate: &Candidate) {
        let IncomingRequest { head, request, parsed, policy, .. } = &mut self.incoming;
        let LinkedPrompt::Answer(id) = &parsed.linked else { return };
        if !policy.holds_worst_case(&candidate.group.ledger_names.clone().give_to(request.clone())) {
            return;
        }
        let sizes = &self.store.services.stored_sizes;
        let tokens =
            find_stored_tokens(sizes, &candidate.upstream, &request.tenant, (parsed.form, &head.uri), id)
                .await;
        parsed.linked = tokens.map_or(LinkedPrompt::Unknown, LinkedPrompt::Tokens);
    }

    /// The parsed request with the models of a group. The original stays, since the request may have to reserve again.
    pub(super) fn copy_for(&self, first: &Candidate) -> ParsedRequest {
        let mut parsed = self.incoming.parsed.clone();
        if first.name() != self.incoming.model() {
            parsed.set_model(first.name());
        }
        if first.model() != self.incoming.model() {
            parsed.model = first.model().parse().ok();
        }
        let mut others = BTreeSet::new();
        for candidate in self.candidates.in_group(&first.group) {
            parsed.prices.upstreams.push(candidate.upstream.config.name.clone());
            others.extend(Some(candidate.model()).filter(|model| *model != first.model()));
            others.extend(self.models.further.iter().map(|name| candidate.upstream.config.model_for(name)));
        }
        parsed.other_models = others.into_iter().map(str::to_owned).collect();
        parsed
    }

    /// Whether the request takes its slot at the first upstream before its admission. It then holds nothing while it waits for that slot.
    ///
    /// A request that will probably be refused asks the ledger first. So does one that stands in a line, or it would lose its place.
    pub(crate) fn takes_slot_first(&self, group_request: &GroupRequest, first: &Candidate) -> bool {
        let IncomingRequest { kind, .. } = &self.incoming;
        !self.waiter.as_ref().is_some_and(AdmissionWaiter::has_waited)
            && self.store.services.admission.expects_to_admit(&group_request.request)
            && first.upstream.is_ready_for(kind, first.model(), group_request.parsed.estimate.total().max(1))
    }

    /// Whether one call of the ledger can both reserve and start a request that has its slot.
    pub(crate) fn may_start_at_once(&self, group_request: &GroupRequest, first: &Candidate) -> bool {
        let services = &self.store.services;
        let IncomingRequest { key, policy, .. } = &self.incoming;
        let keeps_model =
            |route: &Route| route.degrade.light.models.is_empty() && route.degrade.heavy.models.is_empty();
        // An idempotency key may belong to an earlier reservation.
        key.is_none()
            // Lists of batches and files are sorted by the ids of their reservations. A start in one call uses an id
            // that was prepared in advance, which is a little older.
            && !group_request.stored.as_deref().is_some_and(StoredCall::is_about_batches)
            // A cheaper model may have another upstream, where the request has to wait.
            && (services.upstreams.is_only_one || policy.route_for(&group_request.request).is_some_and(keeps_model))
            // It may have to wait for the quota of the provider.
            && limits_on(policy, first).is_empty()
    }

    /// Reserves the amounts once, so that the request can go to `candidate`. With `at_once`, the ledger starts the reservation
    /// too. `has_payer`: the reservation for an earlier model is still open. Also returns what the rates hold.
    pub(crate) async fn reserve(
        &mut self,
        group_request: &GroupRequest,
        candidate: &Candidate,
        at_once: bool,
        has_payer: bool,
    ) -> Result<(Grant, Option<Box<TokenHold>>), RefusalOrWait> {
        let services = &self.store.services;
        let GroupRequest { request, parsed, stored, rates, worst_case, quota, .. } = group_request;
        let quota = quota.as_ref().filter(|quota| quota.counts_at(candidate));
        // A permit is kept only if the ledger admits the request, so waiting requests use none up.
        let permit = self.likely_permit.take().or_else(|| match rates {
            Some(rates) => {
                try_take_permit(services, &self.incoming.policy, request, &rates.forecast, candidate)
            }
            None => quota?.try_take_permit(candidate),
        });
        let rate_amount = rates.as_ref().map(|rates| rates.compute_amount(permit.is_some()));
        let next_attempt = quota.and_then(|quota| quota.describe_attempt(candidate, permit.is_some()));
        let has_next_attempt = next_attempt.is_some();

        let IncomingRequest { head, key, policy, .. } = &self.incoming;
        let key = key.map(Key::for_admission);
        let reserve = ReserveOptions {
            // A request with a place names it in every reserve, so that its admission frees its positions in other lines.
            wait: self
                .waiter
                .as_ref()
                .and_then(AdmissionWaiter::next_wait_option)
                .filter(|wait| wait.place.is_some() || has_next_attempt || policy.may_wait(request)),
            next_attempt: next_attempt.map(Box::new),
            full_rate: !request.minimum.is_empty(),
            // The key has a digest of the content, which no new price or limit changes.
            key_only: key.is_some(),
            rate_tokens: rate_amount.map(|amount| amount.tokens),
            worst_case: worst_case.as_deref().map(|case| {
                let waited_for = self.waiter.as_ref().and_then(AdmissionWaiter::waited_for);
                Box::new(WorstCase { has_waited: is_budget(waited_for, policy), ..*case })
            }),
            ..ReserveOptions::default()
        }
        .into_shared();
        let is_batch = stored.as_deref().and_then(StoredCall::batch_hold).is_some();
        let options = AdmitOptions {
            reserve: reserve.as_ref(),
            may_start: at_once,
            owner: Owner::Process { key: key.as_ref() },
            // A batch runs too long to be admitted without the ledger, whether on an emergency shard or uncounted.
            without_ledger: if is_batch { OutageFallback::Never } else { OutageFallback::default() },
            may_shorten_on_shard: true,
            may_pass_refusal: true,
            waiter: self.waiter.as_ref(),
            ..AdmitOptions::default()
        };

        let refusal = match services.admission.admit(request, options).await {
            Ok(grant) => {
                let requested = rates.as_ref().zip(rate_amount);
                let rate_hold =
                    requested.and_then(|(rates, amount)| rates.find_hold(request, &grant, amount));
                if rate_hold.is_some() {
                    note_overrides(services, request, &grant);
                }
                self.likely_permit = permit.filter(|_| rate_hold.is_some() || has_next_attempt);
                self.note_admission(candidate, grant.backing.id().filter(|_| has_next_attempt));
                return Ok((grant, rate_hold));
            }
            Err(refusal) => refusal,
        };

        // A refused request may still wait for room, or be admitted despite a debt.
        drop(permit);
        // A budget does not refill, so the request could wait for its own hold.
        let may_block_itself = has_payer && is_budget(find_refusing_limit(&refusal), policy);
        if !may_block_itself && let Some(pause) = Pause::from_refusal(&refusal, self.waiter.as_mut()) {
            return Err(RefusalOrWait::Waiting(pause));
        }
        if matches!(&refusal, Refusal::Limit(failure) if failure.is_by_quota()) {
            let error = explain_quota_refusal(&refusal).with_uncounted_refusal(refusal, request);
            return Err(RefusalOrWait::Busy(error));
        }
        Box::pin(admit_despite_debt(services, (head, parsed.form), request, refusal))
            .await
            .map(|grant| (grant, None))
            .map_err(|refusal| {
                shorten::explain_refusal(services, refusal.clone(), group_request, rate_amount)
                    .with_uncounted_refusal(refusal, request)
            })
            .map_err(RefusalOrWait::Refused)
    }

    /// `with_next_attempt` is the id of the reservation, if the quotas of `candidate` have set its amounts aside.
    fn note_admission(&mut self, candidate: &Candidate, with_next_attempt: Option<ReservationId>) {
        let Some(waiter) = &mut self.waiter else { return };
        match with_next_attempt {
            Some(id) => waiter.keep_place(id),
            None => waiter.leave_line(),
        }
        if let Some(admitted) = self.candidates.find_mut(candidate) {
            admitted.is_called = true;
        }
    }
}

/// A plan may require an estimator. Gateways with another one refuse the request.
fn check_estimator(policy: &Policy, request: &Request) -> Result<(), ErrorAnswer> {
    let wanted = policy.route_for(request).and_then(|route| route.estimator_digest.as_ref());
    match wanted.filter(|wanted| !satisfies_estimator(wanted)) {
        None => Ok(()),
        Some(wanted) => {
            let detail = format!(
                "the plan requires the estimator {wanted}, but this gateway has {}",
                estimator_digest()
            );
            Err(ErrorAnswer::new(StatusCode::SERVICE_UNAVAILABLE, "other_estimator", detail))
        }
    }
}

fn find_refusing_limit(refusal: &Refusal) -> Option<&LimitId> {
    let Refusal::Limit(failure) = refusal else { return None };
    Some(&failure.facts.rejection.as_ref()?.limit)
}

fn is_budget(limit: Option<&LimitId>, policy: &Policy) -> bool {
    limit.and_then(|id| policy.plan().limit(id)).is_some_and(Limit::is_budget)
}
