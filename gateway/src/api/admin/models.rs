//! The prices of models, and the upstreams that serve them.

use std::sync::Arc;

use axum::http::{Request, Uri};
use holdfast_client::usage::{ColumnType, Value as Cell};
use holdfast_proto::documents;
use holdfast_proto::json::Decimal;
use holdfast_proto::ledger::ids::{ModelName, TenantId};
use holdfast_proto::ledger::plan::{Plan, Price, pattern_of};

use super::call::Call;
use super::fields::name;
use super::problem::{Answer, Problem};
use crate::llm::guesses_in;
use crate::upstream::{MODELS_PATH, Upstream};

documents! {
    pub(super) struct Models::of(currency: Option<String>, models: Vec<Model>) {
        currency: Option<String> = currency,
        models: Vec<Model> = models,
    }

    pub(super) struct Model::of(model: &str, key: &str, price: Option<&Price>, is_own: bool, is_guess: bool) {
        /// A name, or a pattern of the plan
        model: String = model.into(),
        /// The key for a price of its own in the plan
        key: String = key.into(),
        /// Whether the plan has that key
        own: bool = is_own,
        /// `null`: it has no price
        price: Option<TokenPrices> = price.map(TokenPrices::of),
        guessed: bool = is_guess,
        /// What else its price covers
        further: Vec<&'static str> = price.map(further).unwrap_or_default(),
    }

    /// For a million tokens. The plan may have further prices
    pub(super) struct TokenPrices::of(price: &Price)
        let money = |micros: u64| Decimal(ColumnType::Money.show(Cell::Number(micros.into())).into());
    {
        input: Decimal = money(price.input),
        output: Decimal = money(price.output),
        cached: Decimal = money(price.cached),
        cache_write: Decimal = money(price.cache_write),
    }

    pub(super) struct Upstreams::of(gateway: &str, upstreams: Vec<ShownUpstream>) {
        gateway: String = gateway.into(),
        upstreams: Vec<ShownUpstream> = upstreams,
    }

    #[schemars(rename = "Upstream")]
    pub(super) struct ShownUpstream::of(upstream: &Upstream) {
        name: String = name_of(upstream).into(),
        url: String = upstream.config.address(""),
        /// The patterns of the models that it serves. Empty: all
        models: Vec<String> = upstream.config.models.clone(),
        aliases: Vec<String> = upstream.config.aliases.keys().cloned().collect(),
        /// Whether its circuit breaker is open at this gateway
        failing: bool = upstream.is_failing(),
    }

    pub(super) struct UpstreamTest::of(models: Vec<String>, problem: Option<String>) {
        models: Vec<String> = models,
        /// `null`: it has listed its models
        problem: Option<String> = problem,
    }
}

fn further(price: &Price) -> Vec<&'static str> {
    let has_audio = (price.audio_input, price.audio_output) != (price.input, price.output);
    let has_fees = price.quantities.len() > usize::from(price.input_max().is_some());
    let has_options =
        !(price.service_tiers.is_empty() && price.factors.is_empty() && price.tables.is_empty());
    let all = [
        ("long prompts", !price.above.is_empty()),
        ("service tiers and other options", has_options),
        ("tools and other fees", has_fees),
        ("audio", has_audio),
        ("reasoning", price.reasoning != price.output),
        ("the cache for an hour", price.cache_write_hour != price.cache_write),
    ];
    all.into_iter().filter(|(_, has)| *has).map(|(what, _)| what).collect()
}

/// A single `[upstream]` has no name.
fn name_of(upstream: &Upstream) -> &str {
    upstream.label().unwrap_or("default")
}

/// The price that callers of this gateway pay for a model or an alias.
pub(super) fn price_of(call: &Call, plan: &Arc<Plan>, name: &str) -> Option<Arc<Price>> {
    let upstreams = call.api.upstreams.borrow();
    let model =
        upstreams.iter().find_map(|upstream| upstream.config.aliases.get(name)).map_or(name, String::as_str);
    // The gateway's own copy of the plan may be a moment behind.
    match call.api.admission.policy().filter(|policy| Arc::ptr_eq(&policy.shared_plan(), plan)) {
        Some(policy) => policy.price(model),
        None => plan.prices.as_ref()?.price(model).cloned(),
    }
}

pub(super) async fn list(call: &Call) -> Answer<Models> {
    let plan = call.needed_plan().await?;
    let book = plan.prices.as_ref();
    let guesses = book.map(|book| guesses_in(book, &call.api.config.requests.guessed_prices));
    let entry = |model: &str, key: &str, price: Option<&Price>| {
        let is_it = |guess: &Arc<Price>| price.is_some_and(|price| std::ptr::eq(price, &**guess));
        let is_own = book.is_some_and(|book| book.models.contains_key(key));
        Model::of(model, key, price, is_own, guesses.iter().flatten().any(is_it))
    };
    let named = call.query.iter().map(|(_, model)| name::<ModelName>("named", model));
    let named = named.collect::<Result<Vec<_>, _>>()?;
    let models = if named.is_empty() {
        book.iter().flat_map(|book| &book.models).map(|(key, price)| entry(key, key, Some(price))).collect()
    } else {
        let named = named.iter().map(ModelName::as_str);
        named.map(|model| entry(model, &pattern_of(model), price_of(call, &plan, model).as_deref())).collect()
    };
    Ok(Models::of(plan.currency.clone(), models))
}

pub(super) async fn upstreams(call: &Call) -> Answer<Upstreams> {
    let all = call.api.upstreams.borrow().iter().map(|upstream| ShownUpstream::of(upstream)).collect();
    Ok(Upstreams::of(&call.api.config.name, all))
}

/// Asks an upstream for its models, with the gateway's own key. That costs nothing.
pub(super) async fn test(call: &Call) -> Answer<UpstreamTest> {
    let is_meant = |upstream: &&Arc<Upstream>| call.part.as_deref() == Some(name_of(upstream));
    let upstream = call.api.upstreams.borrow().iter().find(is_meant).cloned();
    let upstream = upstream.ok_or_else(|| Problem::not_found("this gateway has no such upstream"))?;
    let (api, (mut head, ())) = (upstream.config.main_api(), Request::new(()).into_parts());
    head.uri = Uri::from_static(api.all_models.unwrap_or(MODELS_PATH));
    Ok(match upstream.models(&head, &TenantId::platform(), api).await {
        Ok(models) => {
            let ids = models.iter().filter_map(|model| model["id"].as_str());
            UpstreamTest::of(ids.map(|id| id.trim_start_matches("models/").to_owned()).collect(), None)
        }
        Err(problem) => UpstreamTest::of(Vec::new(), Some(problem)),
    })
}
