//! Looks up the prices of a request's models in the plan. The gateway needs them to compute how much money to reserve.

use std::sync::Arc;

use holdfast_client::admission::engine::policy::{Cost, Policy};
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::plan::{Price, TOKEN_PARTS};

use crate::answer::{ErrorAnswer, format_for_message};
use crate::config::Requests;
use crate::limits::MODELS_PER_REQUEST_MAX;
use crate::llm::{Form, is_priced_option};
use crate::proxy::request::media;
use crate::proxy::request::parsed::ParsedRequest;
use crate::proxy::request::prices::{no_model, no_price};

/// Finds the prices of a request. Returns that of its own model, or `None` if no limit counts money.
///
/// # Errors
/// A limit counts money, and one of its models has no price. With `refuse_unpriced`, also if an option or a tool has none.
pub(crate) fn find_prices(
    policy: &Arc<Policy>,
    request: &Request,
    parsed: &mut ParsedRequest,
    settings: &Requests,
) -> Result<Option<Arc<Price>>, ErrorAnswer> {
    let price = match policy.cost(request, parsed.model.as_ref(), parsed.form != Form::Plain) {
        Cost::Uncounted => None,
        Cost::Known(price) => Some(price),
        Cost::Unknown => return Err(no_model(parsed.model.as_ref().map(|model| model.as_str()))),
    };
    if parsed.other_models.len() > MODELS_PER_REQUEST_MAX {
        let detail =
            format!("the request names more than {MODELS_PER_REQUEST_MAX} further models; name fewer");
        return Err(ErrorAnswer::invalid(&detail));
    }
    parsed.prices.policy = Some(Arc::clone(policy));
    for model in &parsed.other_models {
        match policy.price(model) {
            Some(other) => parsed.prices.others.push((model.clone(), other)),
            None if price.is_some() => return Err(no_model(Some(model))),
            None => {}
        }
    }
    media::fit_to_price(policy, parsed, price.as_deref())?;
    if settings.refuse_unpriced
        && let Some(price) = &price
        && let Some(what) = first_unpriced(parsed, price)
    {
        return Err(no_price(&format!("{} with this model; leave it out", format_for_message(&what))));
    }
    Ok(price)
}

/// An option or a fee that the request asks for, and that has no price.
fn first_unpriced(parsed: &ParsedRequest, price: &Price) -> Option<String> {
    let mut options =
        parsed.requested.options.iter().filter(|(option, value)| !is_priced_option(price, option, value));
    let is_priced = |name: &str| {
        TOKEN_PARTS.iter().any(|(part, _)| *part == name)
            || parsed.prices.pricing("", price).has_price_of(name)
    };
    let quantity = || parsed.requested.quantities.keys().find(|name| !is_priced(name)).cloned();
    options.next().map(|(option, value)| format!("{option}={value}")).or_else(quantity)
}
