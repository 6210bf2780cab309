//! The prices that one request may have: those of all its models, found before it runs.

use std::ops::Range;
use std::sync::Arc;

use axum::http::StatusCode;
use holdfast_client::admission::engine::policy::{Policy, PriceSource, ResolvedModel};
use holdfast_proto::ledger::ids::ModelName;
use holdfast_proto::ledger::plan::{Metered, Price};

use crate::answer::{ErrorAnswer, format_for_message};
use crate::llm::{ModelResolver, Pricing};

/// What a caller can do about a price that is missing or guessed.
const SET_PRICE: &str = "ask an operator to run `holdfast prices update`, or `holdfast prices set` for a model that no public list has";

/// The same for a guess by another spelling, which no price list of the makers has.
const SET_PRICE_OF_SPELLING: &str = "if this name costs more or less than the model's usual name, ask an operator to add its price to the plan";

/// What prices a request, besides the price of its own model.
#[derive(Clone, Debug, Default)]
pub(crate) struct Prices {
    /// The plan of its admission.
    pub(crate) policy: Option<Arc<Policy>>,
    /// Whether the price of its own model has `final`.
    pub(crate) is_final: bool,
    /// The other models that it names.
    pub(crate) others: Vec<(String, Arc<Price>)>,
    /// The options and fees that count if the answer does not say otherwise.
    pub(crate) assumed: Metered,
    /// The upstreams that may answer. Once the request is sent, the one that has got it.
    pub(crate) upstreams: Vec<String>,
}

impl ModelResolver for Prices {
    fn resolve(&self, model: &str) -> Arc<ResolvedModel> {
        self.policy.as_ref().map(|policy| policy.resolve(model)).unwrap_or_default()
    }
}

impl Prices {
    pub(crate) fn pricing<'a>(&'a self, model: &'a str, price: &'a Price) -> Pricing<'a> {
        Pricing {
            plan: self,
            model,
            price,
            is_final: self.is_final,
            others: &self.others,
            assumed: &self.assumed,
            upstreams: &self.upstreams,
        }
    }

    /// What a caller can do about the guessed price of a request's model. `None` if its price is no guess.
    pub(crate) fn advise_on_guess(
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

    /// Whether a model of the request gets another price at one of these sizes of the prompt. `own` is the price of its own model.
    pub(crate) fn has_threshold_in(&self, own: &Price, tokens: Range<u64>) -> bool {
        let models = std::iter::once(own).chain(self.others.iter().map(|(_, price)| &**price));
        let mut tables = models.flat_map(|price| std::iter::once(price).chain(price.tables.values()));
        tables.any(|table| table.above.range(tokens.clone()).next().is_some())
    }

    /// `own` and these prices, without those that begin above so many tokens of the prompt.
    pub(crate) fn remove_thresholds_from(&self, own: &Price, tokens: u64) -> (Price, Prices) {
        let lower = |price: &Price| {
            let mut price = price.clone();
            price.above.retain(|threshold, _| *threshold < tokens);
            for table in price.tables.values_mut() {
                table.above.retain(|threshold, _| *threshold < tokens);
            }
            price
        };
        let others = self.others.iter().map(|(model, price)| (model.clone(), Arc::new(lower(price))));
        (lower(own), Prices { others: others.collect(), ..self.clone() })
    }

    pub(crate) fn currency(&self) -> Option<&str> {
        self.policy.as_ref()?.plan().currency.as_deref()
    }
}

pub(crate) fn no_model(model: Option<&str>) -> ErrorAnswer {
    let what = model
        .map_or("unknown models".to_owned(), |model| format!("the model {:?}", format_for_message(model)));
    no_price(&format!("{what}; choose another model, or {SET_PRICE}"))
}

pub(crate) fn no_price(what: &str) -> ErrorAnswer {
    missing_price_error(format!("the plan limits money, but has no price for {what}"))
}

pub(crate) fn missing_price_error(detail: String) -> ErrorAnswer {
    ErrorAnswer::new(StatusCode::BAD_REQUEST, "unknown_price", detail)
}
