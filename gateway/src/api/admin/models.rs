//! Handlers of the admin API that list models with their prices, and that list and test upstreams.

use std::sync::Arc;

use holdfast_client::admission::engine::policy::{Policy, PriceSource, is_free};
use holdfast_client::usage::{ColumnType, Value as Cell};
use holdfast_proto::documents;
use holdfast_proto::json::{Decimal, Instant};
use holdfast_proto::ledger::ids::ModelName;
use holdfast_proto::ledger::plan::{Price, pattern_of};

use super::call::Call;
use super::fields::name;
use super::problem::{Answer, Problem};
use crate::upstream::{TestResult, Upstream};

// `struct Name::of(arguments)` also generates the constructor `of`, which sets each field to the expression after its `=`.
// A `let` before the braces is a local variable of the constructor.
documents! {
    pub(super) struct Model {
        /// A name, or a pattern of the plan
        model: String,
        /// The key of the plan under which its price is set. A dated name shares the key of its plain name
        key: String,
        /// Whether the plan has that key
        own: bool,
        /// The key of the plan that its price comes from. `null`: it has the price of unknown models, or none
        priced_as: Option<String>,
        /// `null`: it has no price
        price: Option<TokenPrices>,
        guessed: bool,
        /// What else its price covers
        further: Vec<&'static str>,
    }
}

documents! {
    pub(super) struct Models::of(currency: Option<String>, models: Vec<Model>) {
        currency: Option<String> = currency,
        models: Vec<Model> = models,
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
    pub(super) struct ShownUpstream::of(upstream: &Upstream)
        let health = upstream.health().summarize(std::time::Instant::now());
    {
        name: String = name_of(upstream).into(),
        url: String = upstream.config.address(""),
        /// The patterns of the models that it serves. Empty: all
        models: Vec<String> = upstream.config.models.clone(),
        /// Whether it leaves the models that other upstreams name to them
        other_models: bool = upstream.config.takes_only_other_models(),
        aliases: Vec<String> = upstream.config.aliases.keys().cloned().collect(),
        /// Whether a model has opened one of its circuit breakers at this gateway, and no model has answered since
        failing: bool = upstream.is_shown_as_failing(),
        /// The attempts of this gateway in the last 15 minutes, at most the last 1000
        attempts: u64 = health.attempts,
        /// Those that have failed by the upstream's fault
        failures: u64 = health.failures,
        /// The median time until a whole answer, or until the first content of a stream
        latency_ms_p50: Option<u64> = health.latency_ms_p50,
        latency_ms_p95: Option<u64> = health.latency_ms_p95,
        /// Why the last attempt or test at this gateway has failed. `null`: it has not
        problem: Option<String> = health.problem,
        /// The beginning of an outage that any gateway has reported
        down_since: Option<Instant> = health.down_since_ms.map(Instant),
    }

    pub(super) struct UpstreamTest::of(models: Vec<String>, problem: Option<String>, empty_chat: Option<String>) {
        models: Vec<String> = models,
        /// `null`: it has listed its models, or has refused an empty chat as invalid
        problem: Option<String> = problem,
        /// What an upstream without a list of models has said to an empty chat
        empty_chat: Option<String> = empty_chat,
    }
}

fn list_further_prices(price: &Price) -> Vec<&'static str> {
    let has_audio = (price.audio_input, price.audio_output) != (price.input, price.output);
    let has_fees = !price.quantities.is_empty();
    let has_options =
        !(price.service_tiers.is_empty() && price.factors.is_empty() && price.tables.is_empty());
    let all = [
        ("long prompts", !price.above.is_empty()),
        ("service tiers and other options", has_options),
        ("tools and other fees", has_fees),
        ("audio", has_audio),
        ("later dates", !price.later.is_empty()),
        ("reasoning", price.reasoning != price.output),
        ("the cache for an hour", price.cache_write_hour != price.cache_write),
    ];
    all.into_iter().filter(|(_, has)| *has).map(|(what, _)| what).collect()
}

/// A single `[upstream]` has no name.
fn name_of(upstream: &Upstream) -> &str {
    upstream.label().unwrap_or("default")
}

/// What callers of this gateway pay for a model or an alias.
fn describe_name(policy: &Policy, name: &str) -> Model {
    let (model, resolved) = policy.resolve_for_hold(name);
    // Choose the key of `prices.models` under which an edit changes what this name costs. If the model behind an alias
    // has its own price, that must be the model's key, since a price for the alias would not apply.
    let key = match (resolved.source, &resolved.key) {
        (PriceSource::Entry | PriceSource::Undated, Some(key)) => key.clone(),
        (PriceSource::Pattern, _) => pattern_of(model).into_owned(),
        _ => pattern_of(name).into_owned(),
    };
    let price = resolved.price.as_deref();
    Model {
        model: name.to_owned(),
        own: policy.plan().prices.as_ref().is_some_and(|book| book.models.contains_key(&key)),
        key,
        price: price.map(TokenPrices::of),
        guessed: resolved.is_guess,
        further: price.map(list_further_prices).unwrap_or_default(),
        priced_as: resolved.key,
    }
}

fn describe_entry(policy: &Policy, key: &str, price: &Price) -> Model {
    // The key is a plain name, without wildcards or escapes.
    if pattern_of(key) == key {
        return describe_name(policy, key);
    }
    Model {
        model: key.to_owned(),
        key: key.to_owned(),
        own: true,
        priced_as: Some(key.to_owned()),
        price: Some(TokenPrices::of(price)),
        guessed: policy.is_guessed(key) && !is_free(price),
        further: list_further_prices(price),
    }
}

pub(super) async fn list(call: &Call) -> Answer<Models> {
    let plan = call.require_plan().await?;
    let policy = call.policy_for(&plan);
    let named = call.query.iter().map(|(_, model)| name::<ModelName>("named", model));
    let named = named.collect::<Result<Vec<_>, _>>()?;
    let models = if named.is_empty() {
        let entries = policy.prices().into_iter().flat_map(|book| &book.models);
        entries.map(|(key, price)| describe_entry(&policy, key, price)).collect()
    } else {
        named.iter().map(|model| describe_name(&policy, model.as_str())).collect()
    };
    Ok(Models::of(plan.currency.clone(), models))
}

pub(super) async fn upstreams(call: &Call) -> Answer<Upstreams> {
    let all = call.api.upstreams.borrow().iter().map(|upstream| ShownUpstream::of(upstream)).collect();
    Ok(Upstreams::of(&call.api.config.name, all))
}

pub(super) async fn test(call: &Call) -> Answer<UpstreamTest> {
    let has_requested_name = |upstream: &&Arc<Upstream>| call.part.as_deref() == Some(name_of(upstream));
    let upstream = call.api.upstreams.borrow().iter().find(has_requested_name).cloned();
    let upstream = upstream.ok_or_else(|| Problem::not_found("this gateway has no such upstream"))?;
    let listed = upstream.test().await.map_err(|error| error.problem);
    upstream.health().test_problem = listed.as_ref().err().cloned();
    Ok(match listed {
        Ok(TestResult::Models(models)) => {
            let ids = models.iter().filter_map(|model| model["id"].as_str());
            UpstreamTest::of(ids.map(|id| id.trim_start_matches("models/").to_owned()).collect(), None, None)
        }
        Ok(TestResult::RefusedChat(reason)) => UpstreamTest::of(Vec::new(), None, Some(reason)),
        Err(problem) => UpstreamTest::of(Vec::new(), Some(problem), None),
    })
}
