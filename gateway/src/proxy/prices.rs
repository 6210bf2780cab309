//! The prices that one request may have: those of all its models, found before it runs.

use std::sync::Arc;

use axum::http::StatusCode;
use holdfast_client::admission::parts::policy::{Cost, Policy, PriceSource, ResolvedModel};
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::ids::ModelName;
use holdfast_proto::ledger::plan::{Metered, Price, TOKEN_PARTS};

use super::request::ParsedRequest;
use crate::answer::{ErrorAnswer, shown};
use crate::config::Requests;
use crate::limits::MODELS_PER_REQUEST_MAX;
use crate::llm::{Form, ModelResolver, Pricing, is_priced_option};

/// What a caller can do about a price that is missing or guessed.
const SET_PRICE: &str = "ask an operator to run `holdfast prices update`, or to add the price to the plan";

/// The same for a guess by another spelling, which no price list of the makers has.
const SET_PRICE_OF_SPELLING: &str = "if this name costs more or less than the model's usual name, ask an operator to add its price to the plan";

/// What prices a request, besides the price of its own model.
#[derive(Clone, Debug, Default)]
pub(super) struct Prices {
    /// The plan of its admission.
    pub(super) policy: Option<Arc<Policy>>,
    /// The other models that it names.
    pub(super) others: Vec<(String, Arc<Price>)>,
    /// The options and fees that count if the answer does not say otherwise.
    pub(super) assumed: Metered,
}

impl ModelResolver for Prices {
    fn resolve(&self, model: &str) -> Arc<ResolvedModel> {
        self.policy.as_ref().map(|policy| policy.resolve(model)).unwrap_or_default()
    }
}

impl Prices {
    pub(super) fn pricing<'a>(&'a self, model: &'a str, price: &'a Price) -> Pricing<'a> {
        Pricing { plan: self, model, price, others: &self.others, assumed: &self.assumed }
    }

    /// What a caller can do about the guessed price of a request's model. `None` if its price is no guess.
    pub(super) fn advise_on_guess(
        &self,
        model: Option<&ModelName>,
        price: Option<&Price>,
    ) -> Option<&'static str> {
        let model = model.map_or("", ModelName::as_str);
        self.pricing(model, price?).is_guess().then(|| match &*self.resolve(model) {
            ResolvedModel { source: PriceSource::Spelling, listed: Some(_), .. } => SET_PRICE_OF_SPELLING,
            _ => SET_PRICE,
        })
    }

    pub(super) fn currency(&self) -> Option<&str> {
        self.policy.as_ref()?.plan().currency.as_deref()
    }
}

/// Finds the prices of a request. Returns that of its own model, or `None` if no limit counts money.
///
/// # Errors
/// A limit counts money, and one of its models has no price. With `refuse_unpriced`, also if an option or a tool has none.
pub(super) fn find(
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
    super::media::fit_to_price(policy, parsed, price.as_deref())?;
    match price
        .as_deref()
        .filter(|_| settings.refuse_unpriced)
        .and_then(|price| first_unpriced(parsed, price))
    {
        Some(what) => Err(no_price(&format!("{} with this model; leave it out", shown(&what)))),
        None => Ok(price),
    }
}

/// An option or a fee that the request asks for, and that has no price.
fn first_unpriced(parsed: &ParsedRequest, price: &Price) -> Option<String> {
    let mut options =
        parsed.asked.options.iter().filter(|(option, value)| !is_priced_option(price, option, value));
    let is_priced = |name: &str| {
        TOKEN_PARTS.iter().any(|(part, _)| *part == name)
            || parsed.prices.pricing("", price).has_price_of(name)
    };
    let quantity = || parsed.asked.quantities.keys().find(|name| !is_priced(name)).cloned();
    options.next().map(|(option, value)| format!("{option}={value}")).or_else(quantity)
}

fn no_model(model: Option<&str>) -> ErrorAnswer {
    let what = model.map_or("unknown models".to_owned(), |model| format!("the model {:?}", shown(model)));
    no_price(&format!("{what}; choose another model, or {SET_PRICE}"))
}

pub(super) fn no_price(what: &str) -> ErrorAnswer {
    unknown(format!("the plan limits money, but has no price for {what}"))
}

pub(super) fn unknown(detail: String) -> ErrorAnswer {
    ErrorAnswer::new(StatusCode::BAD_REQUEST, "unknown_price", detail)
}
