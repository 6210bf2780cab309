//! Estimates a request that has been read, and reserves for it.

use std::sync::Arc;

use axum::http::StatusCode;
use holdfast_client::admission::parts::policy::Policy;
use holdfast_client::admission::parts::{AdmitOptions, Grant, Owner, WithoutLedger};
use holdfast_proto::ledger::command;
use holdfast_proto::ledger::plan::Route;

use super::debt::despite_debt;
use super::{RoutedRequest, shorten};
use crate::answer::ErrorAnswer;
use crate::config::PathRule;
use crate::llm::{estimator_digest, satisfies_estimator};
use crate::proxy::receive::parse::CallerRequest;
use crate::proxy::services::Services;
use crate::proxy::services::idempotency::Key;
use crate::proxy::stored::call::StoredCall;
use crate::proxy::stored::{Store, batches};
use crate::proxy::usage::hold::find_prices;
use crate::upstream::FreeSlot;

impl RoutedRequest {
    /// Gives the request its price and its amounts.
    pub(crate) fn estimate(&mut self, services: &Services, rule: &PathRule) -> Result<(), ErrorAnswer> {
        let RoutedRequest { asked, models, price, .. } = self;
        let CallerRequest { head, parsed, request, labels, policy, .. } = asked;
        shorten::set_least(parsed, head, rule, policy, request);
        check_estimator(policy, request)?;
        *price = find_prices(policy, request, parsed, &services.config.requests).inspect_err(|problem| {
            services.refusal_log.refused(&request.tenant, models.said(), problem);
            services.traffic.unpriced(request, labels);
        })?;
        (request.amounts, request.minimum) =
            (parsed.amounts(price.as_deref()), parsed.minimum(price.as_deref()));
        Ok(())
    }

    /// See [`StoredCall::prepare`].
    pub(crate) async fn prepare_stored_work(
        &mut self,
        store: &Arc<Store>,
        rule: &PathRule,
    ) -> Result<(), ErrorAnswer> {
        let RoutedRequest { asked, price, upstreams, stored, .. } = self;
        let CallerRequest { head, api, parsed, request, labels, policy, ids, .. } = asked;
        let asking = batches::Asking { store, policy, labels, request, price, upstreams };
        *stored = StoredCall::prepare(rule, api, head, parsed, ids.as_ref(), asking).await?;
        Ok(())
    }

    /// A slot at the first upstream, if the ledger may start the request with its admission.
    pub(crate) fn free_slot(&self, services: &Services) -> Option<FreeSlot> {
        let CallerRequest { parsed, request, key, policy, labels, .. } = &self.asked;
        let keeps_model =
            |route: &Route| route.degrade.light.models.is_empty() && route.degrade.heavy.models.is_empty();
        // A key may belong to an earlier reservation.
        let may_start = key.is_none()
            // Lists of batches and files are sorted by the ids of their reservations, and the id of a spare operation is a little older.
            && !self.stored.as_deref().is_some_and(StoredCall::is_about_batches)
            // A cheaper model may have another upstream, where the request has to wait.
            && (services.upstreams.is_only_one || policy.route_for(request).is_some_and(keeps_model))
            && services.admission.expects_to_admit(request, labels);
        let model = parsed.model.as_ref().map_or("", |model| model.as_str());
        FreeSlot::at(self.upstreams.first().filter(|_| may_start)?, model, parsed.estimate.total().max(1))
    }

    /// Reserves the amounts. With `at_once`, the ledger starts the reservation too.
    pub(crate) async fn reserve(
        &mut self,
        services: &Services,
        rule: &PathRule,
        at_once: bool,
    ) -> Result<Grant, ErrorAnswer> {
        let RoutedRequest { asked, price, stored, .. } = self;
        let CallerRequest { head, parsed, request, labels, key, .. } = asked;
        let key = key.map(Key::for_admission);
        let options = AdmitOptions {
            may_start: at_once,
            owner: Owner::Process { key: key.as_ref() },
            // A batch runs too long for an emergency shard or an open route.
            without_ledger: if stored.as_deref().and_then(StoredCall::batch_hold).is_some() {
                WithoutLedger::Never
            } else {
                WithoutLedger::default()
            },
            may_pass_refusal: true,
            ..AdmitOptions::default()
        };
        let refusal = match services.admission.admit(request, labels, options).await {
            Ok(admitted) => return Ok(admitted),
            Err(refusal) => refusal,
        };
        Box::pin(despite_debt(services, (head, rule.read_as()), (request, labels), refusal))
            .await
            .inspect_err(|refusal| services.admission.count_refusal(refusal, request, labels))
            .map_err(|refusal| shorten::refused(services, refusal, request, parsed, price.as_deref()))
    }
}

/// A plan may require an estimator. Gateways with another one refuse the request.
fn check_estimator(policy: &Policy, request: &command::Request) -> Result<(), ErrorAnswer> {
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
