//! A request of a [`Limiter`](super::Limiter): its checks before the admission, and its prices.

use std::sync::{Arc, Weak};
use std::time::Duration;

use holdfast_proto::figures::add_cost;
use holdfast_proto::ledger::command;
use holdfast_proto::ledger::ids::ModelName;

use super::engine::RequestKey;
use super::engine::policy::{Cost, Policy};
use super::engine::reports::{LostUsage, Reports};
use super::engine::tools::misplaced_keys::check_model_is_no_key;
use super::state::LimiterState;
use crate::metering::{Bookkeeper, LATE_USAGE, Terms, UsageToBook};
use crate::{Amounts, CallError, ErrorReason, Failure, FieldError, Request, Unit, Usage};

/// A request whose names are checked.
pub(super) struct CheckedRequest {
    pub(super) request: command::Request,
    pub(super) key: Option<RequestKey>,
    /// The model as the program has named it. The ledger may count it under another name.
    pub(super) model: Option<ModelName>,
    /// The number of input tokens, if the program has used [`Request::estimate`]. The limiter then computes the cost
    /// from the plan's prices.
    priced_input: Option<u64>,
    pub(super) wait: Duration,
}

/// An admitted request, with the plan of its admission.
pub(super) struct RequestContext {
    pub(super) checked: CheckedRequest,
    pub(super) policy: Arc<Policy>,
    /// Weak, so that a forgotten meter does not keep the journal open.
    pub(super) reports: Weak<Reports>,
}

impl CheckedRequest {
    pub(super) fn new(stated: &Request) -> Result<CheckedRequest, FieldError> {
        if stated.has_id() {
            return Err(FieldError::new("id", "is chosen by the limiter; use an idempotency key instead"));
        }
        let request = stated.check()?;
        if let Some(model) = &request.model {
            check_model_is_no_key(model.as_str())?;
        }
        Ok(CheckedRequest {
            model: request.model.clone(),
            request,
            key: stated.key(),
            priced_input: stated.priced_input,
            wait: stated.wait,
        })
    }
}

impl LimiterState {
    /// Makes the checks that the ledger cannot make, and adds the money of an estimate.
    pub(super) fn prepare(&self, checked: &mut CheckedRequest, policy: &Policy) -> Result<(), CallError> {
        let CheckedRequest { request, model, priced_input, .. } = checked;
        if let Some(model) = model.as_ref().map(ModelName::as_str)
            && let Some((list, _)) = policy.allowed_models(request).find_refusing_list(model, model)
        {
            let why = format!("the model {model} is not in the caller's list {list} of allowed models");
            return Err(CallError::Rejected(Failure::new(ErrorReason::Denied, why)));
        }
        if let Some(input) = *priced_input {
            policy
                .rename_model(request)
                .map_err(|ambiguous| FieldError::new("model", ambiguous.to_string()))?;
            match policy.cost(request, model.as_ref(), true) {
                Cost::Known(price) => _ = add_cost(request, Some(&price), input),
                Cost::Unknown if request.amounts.get(Unit::Micros).is_none() => {
                    self.accounting.traffic.count_unpriced(request);
                    let name = model.as_ref().map_or("a request without a model".to_owned(), |model| {
                        format!("{:?}", model.as_str())
                    });
                    let problem = format!(
                        "the plan limits money, but has no price for {name}; choose another model, or ask an operator to add the price"
                    );
                    return Err(FieldError::new("model", problem).into());
                }
                Cost::Unknown | Cost::Uncounted => {}
            }
        } else {
            policy.add_other_names(request);
        }
        self.check_estimator(request, policy)
    }

    /// A route may require a certain way to estimate usage, identified by a digest. Fails if this program has another
    /// one, and only warns if it states none.
    fn check_estimator(&self, request: &command::Request, policy: &Policy) -> Result<(), CallError> {
        let Some(required) = policy.route_for(request).and_then(|route| route.estimator_digest.as_deref())
        else {
            return Ok(());
        };
        match self.estimator.as_deref() {
            Some(configured) if configured != required => {
                let why =
                    format!("the plan requires the estimator {required}, but this gateway has {configured}");
                return Err(CallError::Unavailable(
                    Failure::new(ErrorReason::Unsupported, why).with_metadata("estimator", required),
                ));
            }
            Some(_) => {}
            None => {
                if let Some(requests) = self.log_throttle.note_problem("estimator") {
                    tracing::warn!(
                        requests,
                        required,
                        "the plan requires an estimator, but this program states none; set `LimiterOptions::estimator`"
                    );
                }
            }
        }
        Ok(())
    }
}

impl Bookkeeper for RequestContext {
    fn price(&self, terms: &Terms, usage: &Usage) -> UsageToBook {
        let requested = self.checked.model.as_ref().map_or("", ModelName::as_str);
        let mut to_book = usage.to_usage_to_book(&terms.reserved, |answered, used| {
            Some((self.policy.bill(requested, answered, usage.upstream(), used)?, self.policy.generation()))
        });
        if !to_book.end.estimated {
            to_book.end.actual = to_book.end.actual.with_proportional_money(&terms.reserved);
        }
        to_book
    }

    fn note_lost(&self, terms: &Terms, used: Amounts) {
        let Some(reports) = self.reports.upgrade() else { return };
        let CheckedRequest { request, .. } = &self.checked;
        let id = terms.id.map(|id| id.to_string());
        reports.note_lost(LostUsage { used, id, tenant: None, request: Some(request) }, LATE_USAGE);
    }
}
