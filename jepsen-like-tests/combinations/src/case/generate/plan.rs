//! Chooses the limits, prices and routes. The amounts are such that the requests of a case fill some of the limits.

use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use super::{Sources, pick};
use crate::case::features::Feature;
use crate::case::names::{Caller, FAST, FRESH, Model, SMART};
use crate::case::setup::{
    Counts, Degrade, Limit, LimitKind, OnUnavailable, OutputWeight, Price, Scope, Setup, TOTAL, Unit,
};

/// What a token costs on average, over all models.
const MICROS_PER_TOKEN: u64 = 15;

pub fn add_plan(sources: &Sources<'_>, setup: &mut Setup) {
    // The smaller prices are no whole micros for a token, so costs are rounded.
    setup.prices = [
        (Model::Large, Price { input: 10_000_000, cached: 1_000_000, output: 40_000_000 }),
        (Model::Medium, Price { input: 2_500_000, cached: 250_000, output: 8_000_000 }),
        (Model::Small, Price { input: 1_100_000, cached: 110_000, output: 3_300_000 }),
    ]
    .into();
    setup.limits.push(make_limit(TOTAL, Scope::Global, Unit::Tokens, LimitKind::Budget, 1_000_000));
    add_price_keys(sources, setup);
    add_budgets(sources, setup);
    add_capacity(sources, setup);
    add_counts(sources, setup);
    add_waiting(sources, setup);
    add_routes(sources, setup);
    make_room_for_shards(sources, setup);
    if let Some(mut random) = sources.open(Feature::AllowedModels) {
        let key = pick(&mut random, &Caller::list()).key;
        setup.allowed.insert(key, pick_allowed_names(sources, &mut random));
    }
}

fn add_price_keys(sources: &Sources<'_>, setup: &mut Setup) {
    setup.has_dated_prices = sources.has(Feature::DatedPrices);
    // A program names no upstream.
    setup.has_upstream_prices = sources.has(Feature::UpstreamPrices) && !sources.has(Feature::Limiter);
    if sources.has(Feature::LinkedPrompts) {
        setup.input_max = Some(600);
    }
    if let Some(mut random) = sources.open(Feature::FinalPrices) {
        // Answers for both models name a date with another price, and only one of them pays it.
        let models = [Model::Large, Model::Medium];
        for model in models {
            setup.spelling_prices.insert(model.dated_name().to_owned(), setup.prices[&model].scale(60));
        }
        setup.final_model = Some(pick(&mut random, &models));
    }
    if let Some(mut random) = sources.open(Feature::OutputMax) {
        setup.output_max = [
            (Model::Large, 1_000),
            (Model::Medium, random.random_range(110..140)),
            (Model::Small, random.random_range(80..110)),
        ]
        .into();
        setup.states_output_max = random.random_bool(0.85);
    }
}

pub fn make_limit(id: &str, scope: Scope, unit: Unit, kind: LimitKind, amount: u64) -> Limit {
    Limit {
        id: id.to_owned(),
        scope,
        unit,
        kind,
        amount,
        model: None,
        upstream: None,
        wait_max_ms: None,
        counts: None,
        is_hard_stop: false,
    }
}

fn add_budgets(sources: &Sources<'_>, setup: &mut Setup) {
    for (feature, name, unit) in
        [(Feature::TokenBudgets, "tokens", Unit::Tokens), (Feature::MoneyBudgets, "money", Unit::Micros)]
    {
        let Some(mut random) = sources.open(feature) else { continue };
        for number in 1..=random.random_range(1..=2) {
            setup.limits.push(pick_budget(&mut random, &format!("{name}-{number}"), unit));
        }
    }
    if let Some(mut random) = sources.open(Feature::ModelLimits) {
        setup.limits.push(pick_model_limit(sources, &mut random, "model"));
    }
    // The model comes under this limit with the reload that adds its alias.
    if let Some(mut random) = sources.open_for_some(Feature::NewAliases, 0, 0.6) {
        let limit = pick_model_limit(sources, &mut random, "of-new-alias");
        setup.limits.push(Limit { model: Some(FRESH.to_owned()), ..limit });
    }
}

fn pick_budget(random: &mut ChaCha8Rng, id: &str, unit: Unit) -> Limit {
    let (scope, tokens_min) = pick(
        random,
        &[
            (Scope::Global, 1_800),
            (Scope::Tenant, 1_200),
            (Scope::Model, 800),
            (Scope::User, 600),
            (Scope::Key, 400),
        ],
    );
    let tokens = random.random_range(tokens_min..3 * tokens_min);
    let amount = if unit == Unit::Micros { tokens * MICROS_PER_TOKEN } else { tokens };
    make_limit(id, scope, unit, LimitKind::Budget, amount)
}

pub fn pick_model_limit(sources: &Sources<'_>, random: &mut ChaCha8Rng, id: &str) -> Limit {
    let limit = if random.random_bool(0.7) {
        make_limit(id, Scope::Tenant, Unit::Tokens, LimitKind::Budget, random.random_range(500..4_000))
    } else {
        make_limit(id, Scope::Tenant, Unit::Slots, LimitKind::Cap, random.random_range(2..=4))
    };
    Limit { model: Some(sources.pick_name(random)), ..limit }
}

fn add_capacity(sources: &Sources<'_>, setup: &mut Setup) {
    let scopes = [Scope::Global, Scope::Tenant, Scope::User];
    if let Some(mut random) = sources.open(Feature::Rates) {
        let scope = pick(&mut random, &scopes);
        setup.limits.push(pick_rate(sources, &mut random, "rate", scope));
    }
    if let Some(mut random) = sources.open(Feature::Caps) {
        let scope = pick(&mut random, &scopes);
        setup.limits.push(make_limit("cap", scope, Unit::Slots, LimitKind::Cap, random.random_range(2..=5)));
    }
    for (index, upstream) in setup.upstreams.iter().enumerate() {
        let share = if index == 0 { 1.0 } else { 0.5 };
        let Some(mut random) = sources.open_for_some(Feature::Quotas, index, share) else { continue };
        let id = format!("quota-{}", upstream.name);
        let limit = if random.random_bool(0.5) || sources.has(Feature::Agents) {
            pick_rate(sources, &mut random, &id, Scope::Global)
        } else {
            make_limit(&id, Scope::Global, Unit::Slots, LimitKind::Cap, random.random_range(1..=3))
        };
        let model = random.random_bool(0.4).then(|| sources.pick_name(&mut random));
        setup.limits.push(Limit { model, upstream: Some(upstream.name.clone()), ..limit });
    }
}

fn pick_rate(sources: &Sources<'_>, random: &mut ChaCha8Rng, id: &str, scope: Scope) -> Limit {
    if random.random_bool(0.5) && !sources.has(Feature::Agents) {
        let kind = LimitKind::Rate { per_second: random.random_range(4..=10) };
        make_limit(id, scope, Unit::Requests, kind, random.random_range(2..=6))
    } else {
        let kind = LimitKind::Rate { per_second: random.random_range(400..=1_000) };
        make_limit(id, scope, Unit::Tokens, kind, random.random_range(400..=900))
    }
}

/// Lets most rates and quotas of tokens count as a provider does.
fn add_counts(sources: &Sources<'_>, setup: &mut Setup) {
    let choices = [
        Counts { cached: 0, output: OutputWeight::Factor(1) },
        Counts { cached: 0, output: OutputWeight::Factor(3) },
        Counts { cached: 1, output: OutputWeight::MaxTokens },
    ];
    for limit in setup.limits.iter_mut().filter(|limit| limit.is_token_bucket()) {
        if let Some(mut random) = sources.open_for_some(Feature::Counts, derive_item(limit), 0.85) {
            limit.counts = Some(pick(&mut random, &choices));
        }
    }
}

/// A choice for a limit goes by its id, so that it does not depend on which other limits exist.
fn derive_item(limit: &Limit) -> usize {
    limit.id.bytes().map(usize::from).sum()
}

/// Lets requests wait for most rates and caps, and for some budgets. If none of them has a line then, it adds a cap with one.
fn add_waiting(sources: &Sources<'_>, setup: &mut Setup) {
    let Some(mut random) = sources.open(Feature::Waiting) else { return };
    let wait_max_ms = pick(&mut random, &[700, 2_500, 4_000]);
    let own_cap = make_limit("line", Scope::Tenant, Unit::Slots, LimitKind::Cap, random.random_range(1..=3));
    for limit in &mut setup.limits {
        let share = if limit.kind == LimitKind::Budget { 0.3 } else { 0.85 };
        if sources.open_for_some(Feature::Waiting, derive_item(limit), share).is_some() {
            limit.wait_max_ms = Some(wait_max_ms);
        }
    }
    if !setup.limits.iter().any(|limit| limit.kind != LimitKind::Budget && limit.wait_max_ms.is_some()) {
        setup.limits.push(Limit { wait_max_ms: Some(wait_max_ms), ..own_cap });
    }
}

fn add_routes(sources: &Sources<'_>, setup: &mut Setup) {
    let routes = &mut setup.routes;
    routes.is_dry_run = sources.has(Feature::DryRun);
    // Only its TTL ends a hold that a killed gateway had not started.
    routes.hold_ttl_ms = if sources.has(Feature::KilledGateway) { 4_000 } else { 60_000 };
    if sources.has(Feature::Shards) {
        routes.on_unavailable = OnUnavailable::Shard;
    }
    // The routes have one setting, so with both features each gets half of the seeds.
    if let Some(mut random) = sources.open(Feature::OpenRoutes)
        && (random.random_bool(0.5) || !sources.has(Feature::Shards))
    {
        routes.on_unavailable = OnUnavailable::Open;
    }
    if let Some(mut random) = sources.open(Feature::Degrading) {
        let cheaper = pick(&mut random, &[Model::Medium, Model::Small]);
        routes.degrade = Some(Degrade { cheaper, max_tokens: random.random_bool(0.5).then_some(24) });
        if let Some(money) = setup.limits.iter().find(|limit| limit.unit == Unit::Micros)
            && random.random_bool(0.4)
        {
            setup.limits.push(Limit { id: "hard-stop".to_owned(), is_hard_stop: true, ..money.clone() });
        }
    }
    if let Some(mut random) = sources.open(Feature::Shortening) {
        routes.min_tokens = random.random_range(16..=30);
    }
    if let Some(mut random) = sources.open(Feature::ReservationMax) {
        routes.large_tokens_max = Some(random.random_range(150..=240));
    }
}

/// Shards get a quarter of what a limit has left, which is too little for a request unless the limit is wide.
fn make_room_for_shards(sources: &Sources<'_>, setup: &mut Setup) {
    if setup.routes.on_unavailable != OnUnavailable::Shard
        || sources.open_for_some(Feature::Shards, 0, 0.7).is_none()
    {
        return;
    }
    for limit in &mut setup.limits {
        if limit.upstream.is_none() && !limit.scope.is_below_tenant() {
            limit.amount *= 6;
        }
    }
}

pub fn pick_allowed_names(sources: &Sources<'_>, random: &mut ChaCha8Rng) -> Vec<String> {
    let [large, medium, small] = Model::ALL.map(Model::name);
    let (smart, fast) = if sources.has(Feature::Aliases) { (SMART, FAST) } else { (large, medium) };
    let names =
        pick(random, &[[medium, small], [medium, small], [large, small], [smart, fast], [fast, small]]);
    names.map(str::to_owned).into()
}
