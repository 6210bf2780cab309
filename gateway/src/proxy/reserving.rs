//! Estimates a request that has been read, and reserves for it.

use std::sync::Arc;

use axum::http::{Method, StatusCode};
use holdfast_client::admission::parts::policy::Policy;
use holdfast_client::admission::parts::{AdmitOptions, Grant, Owner, WithoutLedger};
use holdfast_proto::ledger::command;
use holdfast_proto::ledger::plan::Route;

use super::reading::Read;
use super::request::Key;
use super::{Proxy, background, batches, budget_end, prices};
use crate::answer::ErrorAnswer;
use crate::config::PathRule;
use crate::llm::{PathKind, estimator_digest, satisfies_estimator};
use crate::upstream::FreeSlot;

impl Read {
    /// Gives the request its price and its amounts.
    pub(super) fn estimate(&mut self, proxy: &Proxy, rule: &PathRule) -> Result<(), ErrorAnswer> {
        let Read { head, parsed, request, models, labels, policy, price, .. } = self;
        budget_end::set_least(parsed, head, rule, policy, request);
        check_estimator(policy, request)?;
        *price = prices::find(policy, request, parsed, &proxy.config.requests).inspect_err(|problem| {
            proxy.notices.refused(&request.tenant, models.said(), problem);
            proxy.traffic.unpriced(request, labels);
        })?;
        (request.amounts, request.minimum) =
            (parsed.amounts(price.as_deref()), parsed.minimum(price.as_deref()));
        Ok(())
    }

    /// Does what batches, files and background responses need before their admission. A batch gets the amounts of its lines here.
    pub(super) async fn prepare_stored_work(
        &mut self,
        proxy: &Arc<Proxy>,
        rule: &PathRule,
    ) -> Result<(), ErrorAnswer> {
        let Read { head, parsed, request, labels, policy, price, upstreams, ids, .. } = self;
        if let Some(objects) = rule.kind().and_then(PathKind::objects) {
            let asking = batches::Asking { proxy, policy, labels, request, price, upstreams };
            Box::pin(batches::prepare(objects, head, parsed, asking)).await?;
        }
        if let Some(response) =
            ids.as_ref().and_then(|ids| ids.response()).filter(|_| head.method == Method::DELETE)
        {
            Box::pin(background::before_delete(proxy, &request.tenant, response)).await?;
        }
        if parsed.is_background {
            proxy.background.check_capacity(&request.tenant).map_err(ErrorAnswer::gateway_busy)?;
        }
        Ok(())
    }

    /// A slot at the first upstream, if the ledger may start the request with its admission.
    pub(super) fn free_slot(&self, proxy: &Proxy) -> Option<FreeSlot> {
        let Read { parsed, request, .. } = self;
        let keeps_model =
            |route: &Route| route.degrade.light.models.is_empty() && route.degrade.heavy.models.is_empty();
        // A key may belong to an earlier reservation.
        let may_start = self.key.is_none()
            // Lists of batches and files are sorted by the ids of their reservations, and the id of a spare operation is a little older.
            && parsed.batch.is_none()
            // A cheaper model may have another upstream, where the request has to wait.
            && (proxy.upstreams.is_only_one || self.policy.route_for(request).is_some_and(keeps_model))
            && proxy.admission.expects_to_admit(request, &self.labels);
        let model = parsed.model.as_ref().map_or("", |model| model.as_str());
        FreeSlot::at(self.upstreams.first().filter(|_| may_start)?, model, parsed.estimate.total().max(1))
    }

    /// Reserves the amounts. With `at_once`, the ledger starts the reservation too.
    pub(super) async fn reserve(
        &mut self,
        proxy: &Proxy,
        rule: &PathRule,
        at_once: bool,
    ) -> Result<Grant, ErrorAnswer> {
        let Read { head, parsed, request, labels, price, key, .. } = self;
        let key = key.map(Key::for_admission);
        let options = AdmitOptions {
            may_start: at_once,
            owner: Owner::Process { key: key.as_ref() },
            // A batch runs too long for an emergency shard or an open route.
            without_ledger: if parsed.starts_batch() {
                WithoutLedger::Never
            } else {
                WithoutLedger::default()
            },
            may_pass_refusal: true,
            ..AdmitOptions::default()
        };
        let refusal = match proxy.admission.admit(request, labels, options).await {
            Ok(admitted) => return Ok(admitted),
            Err(refusal) => refusal,
        };
        Box::pin(budget_end::despite_debt(proxy, (head, rule.read_as()), (request, labels), refusal))
            .await
            .inspect_err(|refusal| proxy.admission.count_refusal(refusal, request, labels))
            .map_err(|refusal| budget_end::refused(proxy, refusal, request, parsed, price.as_deref()))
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
