//! The features that a seed turns on or off, and their random sources.

use std::collections::BTreeSet;
use std::fmt;

use clap::ValueEnum;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};

/// Without any feature, a case has plain chats at one upstream, and a limit that refuses none of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Feature {
    // The plan.
    TokenBudgets,
    MoneyBudgets,
    ModelLimits,
    Rates,
    Caps,
    Waiting,
    Quotas,
    Degrading,
    Shortening,
    ReservationMax,
    AllowedModels,
    DryRun,
    Shards,
    OpenRoutes,
    FinalPrices,
    DatedPrices,
    UpstreamPrices,
    OutputMax,
    Counts,
    UnitName,
    FirstPlan,
    // The configuration.
    Defaults,
    Upstreams,
    Weights,
    Aliases,
    Fallbacks,
    Spellings,
    SpelledAliases,
    Retries,
    // The callers.
    Messages,
    Responses,
    Streams,
    Background,
    NoMaximum,
    LinkedPrompts,
    LargeMaximum,
    IdempotencyKeys,
    HangUps,
    HttpApi,
    Limiter,
    Job,
    EarlierAnswers,
    Agents,
    // The providers.
    CachedPrompts,
    ProviderErrors,
    LostAnswers,
    MissingUsage,
    ModelDown,
    // The acts.
    Freezes,
    ModelFreezes,
    Removals,
    Amounts,
    Refunds,
    PriceChanges,
    PlanChanges,
    Reloads,
    NewPrices,
    NewAliases,
    // The faults.
    CutOff,
    Outage,
    KilledLeader,
    KilledGateway,
}

/// Groups of features that meet in the product's code. With dozens of features, chance alone brings few of one group together.
const THEMES: [&[Feature]; 4] = {
    use Feature::*;
    [
        &[
            Aliases,
            Spellings,
            Upstreams,
            ModelLimits,
            ModelFreezes,
            AllowedModels,
            ReservationMax,
            LargeMaximum,
            Degrading,
            MoneyBudgets,
            PlanChanges,
            PriceChanges,
            IdempotencyKeys,
            SpelledAliases,
            NewPrices,
            NewAliases,
            FinalPrices,
            DatedPrices,
            UpstreamPrices,
            ProviderErrors,
        ],
        &[
            Waiting,
            Job,
            Caps,
            Quotas,
            TokenBudgets,
            IdempotencyKeys,
            ProviderErrors,
            Removals,
            PlanChanges,
            Upstreams,
            Reloads,
            KilledLeader,
            Rates,
            Counts,
            EarlierAnswers,
            CachedPrompts,
            LargeMaximum,
        ],
        &[
            Fallbacks,
            ModelDown,
            LostAnswers,
            Caps,
            TokenBudgets,
            MoneyBudgets,
            Degrading,
            Shortening,
            LargeMaximum,
            Streams,
            HangUps,
            OutputMax,
            NoMaximum,
            LinkedPrompts,
        ],
        &[
            Shards,
            OpenRoutes,
            CutOff,
            Outage,
            KilledGateway,
            Waiting,
            Job,
            Quotas,
            Fallbacks,
            ModelDown,
            HttpApi,
            Limiter,
            IdempotencyKeys,
        ],
    ]
};
/// The themes of seeds with coding agents. In the first, nothing fails, so the oracle can tell that a limit is idle.
const AGENT_THEMES: [&[Feature]; 2] = {
    use Feature::*;
    [
        &[
            Rates,
            Quotas,
            Counts,
            Waiting,
            EarlierAnswers,
            Streams,
            Messages,
            Upstreams,
            MoneyBudgets,
            Degrading,
        ],
        &[
            Streams,
            LostAnswers,
            HangUps,
            KilledGateway,
            Fallbacks,
            MoneyBudgets,
            Shortening,
            Shards,
            CutOff,
            Responses,
            EarlierAnswers,
        ],
    ]
};
/// The theme of seeds whose gateways have default settings, and whose answers and documents have real sizes.
const DEFAULTS_THEME: &[Feature] = {
    use Feature::*;
    &[
        FirstPlan,
        MoneyBudgets,
        TokenBudgets,
        NoMaximum,
        LinkedPrompts,
        HangUps,
        Streams,
        Messages,
        Responses,
        Job,
    ]
};
/// The share of the other seeds that have default settings.
const DEFAULTS_SEEDS: f64 = 0.25;
/// The share of the seeds that have coding agents.
const AGENT_SEEDS: f64 = 0.2;
/// The chance of a feature in its seed's theme.
const THEME_DENSITY: f64 = 0.7;

impl Feature {
    /// The features of a seed. Most seeds have a theme and few other features, so that one refusal does not hide all others.
    pub fn choose(seed: u64) -> BTreeSet<Feature> {
        let mut random = make_source(seed, "has agents", 0);
        if random.random_bool(AGENT_SEEDS) {
            let theme = AGENT_THEMES[random.random_range(0..AGENT_THEMES.len())];
            let features = theme.iter().copied().filter(|_| random.random_bool(THEME_DENSITY));
            return features.chain([Feature::Agents]).collect();
        }
        let mut random = make_source(seed, "has defaults", 0);
        if random.random_bool(DEFAULTS_SEEDS) {
            let features = DEFAULTS_THEME.iter().copied().filter(|_| random.random_bool(THEME_DENSITY));
            return features.chain([Feature::Defaults]).collect();
        }
        let mut random = make_source(seed, "theme", 0);
        let theme = THEMES.get(random.random_range(0..=THEMES.len())).copied().unwrap_or_default();
        let density: f64 = random.random_range(if theme.is_empty() { 0.4..0.8 } else { 0.05..0.4 });
        let is_on = |feature: &Feature| {
            let chance = if theme.contains(feature) { THEME_DENSITY } else { density * feature.frequency() };
            make_source(seed, &format!("has {feature}"), 0).random_bool(chance)
        };
        Feature::value_variants().iter().copied().filter(is_on).collect()
    }

    /// Below 1 for a feature under which the oracle can judge less. Agents and defaults have themes of their own.
    fn frequency(self) -> f64 {
        match self {
            Feature::Agents | Feature::Defaults | Feature::FirstPlan => 0.0,
            Feature::DryRun => 0.2,
            Feature::CutOff | Feature::Outage | Feature::KilledLeader | Feature::KilledGateway => 0.4,
            Feature::Shards | Feature::OpenRoutes | Feature::NoMaximum => 0.7,
            _ => 1.0,
        }
    }
}

impl fmt::Display for Feature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_possible_value().map_or(Ok(()), |value| f.write_str(value.get_name()))
    }
}

/// The random source for one purpose. It depends on nothing but its arguments, so a new feature changes no other choice.
pub fn make_source(seed: u64, purpose: &str, item: usize) -> ChaCha8Rng {
    let mut key = [0; 32];
    key[..8].copy_from_slice(&seed.to_le_bytes());
    for (byte, letter) in key[8..].iter_mut().zip(purpose.bytes()) {
        *byte = letter;
    }
    let mut source = ChaCha8Rng::from_seed(key);
    source.set_stream(item as u64);
    source
}
