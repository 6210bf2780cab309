//! The price book: what a model's tokens and other quantities cost. `bill.rs` has the arithmetic.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::matching::{pattern_matches, pattern_of};
use super::{Metered, UtcTime};
use crate::exact::Exact;
use crate::unit::saturate;

/// The number of tokens that a price is for.
pub const TOKENS_PER_PRICE: u64 = 1_000_000;

/// The names of the classes of tokens.
pub const CLASSES: [&str; 8] = [
    "input",
    "output",
    "cached",
    "reasoning",
    "cache_write",
    "cache_write_hour",
    "audio_input",
    "audio_output",
];

/// The values that options of a request must have, by option.
pub type Conditions = BTreeMap<String, String>;

/// The price of a quantity that is no class of tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rate {
    /// What a million cost.
    pub per_million: u64,
    /// Whether factors leave it alone. Providers do not change the fee for a search with the service tier.
    pub is_fixed: bool,
}

/// What a million tokens of each class cost, in millionths of the plan's currency.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Price {
    /// The price of prompt tokens.
    pub input: u64,
    /// The price of completion tokens.
    pub output: u64,
    /// The price of prompt tokens that the provider had cached.
    pub cached: u64,
    /// The price of reasoning tokens in the completion.
    pub reasoning: u64,
    /// The price of prompt tokens that the provider wrote to its cache.
    pub cache_write: u64,
    /// The price of prompt tokens that the provider wrote to its cache for an hour.
    pub cache_write_hour: u64,
    /// The price of audio tokens in the prompt.
    pub audio_input: u64,
    /// The price of audio tokens in the completion.
    pub audio_output: u64,
    /// Prices of requests whose prompt has more tokens than the key. They have no `above` and no `service_tiers` of their own.
    pub above: BTreeMap<u64, Price>,
    /// What service tiers cost, in percent of the price. Others cost 100.
    pub service_tiers: BTreeMap<String, u32>,
    /// The prices of other quantities, by name. Those that a price in `above` or `tables` does not name stay the same.
    pub quantities: BTreeMap<String, Rate>,
    /// What requests with certain options cost, in percent of the price.
    pub factors: BTreeMap<Conditions, u32>,
    /// Prices of requests with certain options. They have no factors and no tables of their own.
    pub tables: BTreeMap<Conditions, Price>,
    /// Whole prices that replace this one, by their beginning. They have no later prices of their own. Bills ignore them, so take the
    /// price from [`PriceBook::at`].
    pub later: BTreeMap<UtcTime, Price>,
    /// The model's maximum of input tokens. Like the next two fields, it is set only in an entry itself, not in the prices within it.
    pub input_max: Option<u64>,
    /// The largest maximum of a completion that the model accepts, tokens.
    pub output_max: Option<u64>,
    /// Whether a request for exactly this name pays this price, whichever model its response names.
    pub is_final: bool,
}

/// How many tokens of each class an operation used, each token in one class.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TokenClasses {
    /// Prompt tokens that are in no other class.
    pub input: u64,
    /// Completion tokens that are in no other class.
    pub output: u64,
    /// Cached prompt tokens.
    pub cached: u64,
    /// Reasoning tokens in the completion.
    pub reasoning: u64,
    /// Prompt tokens written to the provider's cache.
    pub cache_write: u64,
    /// Prompt tokens written to the provider's cache for an hour.
    pub cache_write_hour: u64,
    /// Audio tokens in the prompt.
    pub audio_input: u64,
    /// Audio tokens in the completion.
    pub audio_output: u64,
}

impl TokenClasses {
    /// The counts in the order of [`CLASSES`].
    pub fn counts(self) -> [u64; 8] {
        let TokenClasses {
            input,
            output,
            cached,
            reasoning,
            cache_write,
            cache_write_hour,
            audio_input,
            audio_output,
        } = self;
        [input, output, cached, reasoning, cache_write, cache_write_hour, audio_input, audio_output]
    }

    /// All tokens, at most `u64::MAX`.
    pub fn total(self) -> u64 {
        self.prompt().saturating_add(self.completion())
    }

    /// The tokens of the prompt, at most `u64::MAX`.
    pub fn prompt(self) -> u64 {
        let TokenClasses { input, cached, cache_write, cache_write_hour, audio_input, .. } = self;
        [cached, cache_write, cache_write_hour, audio_input].into_iter().fold(input, u64::saturating_add)
    }

    /// The tokens of the completion, at most `u64::MAX`.
    pub fn completion(self) -> u64 {
        self.output.saturating_add(self.reasoning).saturating_add(self.audio_output)
    }
}

/// What happens to a model that the price book does not name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum UnknownPrice {
    /// Its requests are refused if a limit counts money.
    #[default]
    Refuse,
    /// It has this price.
    Ceiling(Arc<Price>),
    /// It has this price if it is a model of a big maker. Only a gateway can tell that. Other models are refused.
    OfMakers(Arc<Price>),
}

/// Prices by model. It is part of a plan and changes with its generation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PriceBook {
    /// By pattern on the model's name.
    pub models: BTreeMap<String, Arc<Price>>,
    /// The price of all other models.
    pub unknown: UnknownPrice,
}

impl PriceBook {
    /// The book that is in force at a time. Its prices keep only the later prices that have not begun.
    #[must_use]
    pub fn at(&self, unix_ms: u64) -> PriceBook {
        let mut book = self.clone();
        for price in book.models.values_mut() {
            let has_begun = |(from, _): &(UtcTime, Price)| from.unix_ms() <= unix_ms;
            let (mut begun, later): (BTreeMap<_, _>, _) =
                price.later.clone().into_iter().partition(has_begun);
            if let Some((_, current)) = begun.pop_last() {
                let Price { input_max, output_max, is_final, .. } = **price;
                *price = Arc::new(Price { later, input_max, output_max, is_final, ..current });
            }
        }
        book
    }

    /// The times at which a price changes.
    pub fn list_changes(&self) -> BTreeSet<UtcTime> {
        self.models.values().flat_map(|price| price.later.keys().copied()).collect()
    }

    /// The price of a model: that of its own name, else that of the longest pattern that fits, else the one for unknown models.
    /// `None`: it has no price and must be refused.
    pub fn price(&self, model: &str) -> Option<&Arc<Price>> {
        if let Some(price) = self.models.get(&*pattern_of(model)) {
            return Some(price);
        }
        let fits = self.models.iter().filter(|(pattern, _)| pattern_matches(pattern, model));
        let known = fits.max_by_key(|(pattern, _)| pattern.len()).map(|(_, price)| price);
        known.or(match &self.unknown {
            UnknownPrice::Refuse => None,
            UnknownPrice::Ceiling(price) | UnknownPrice::OfMakers(price) => Some(price),
        })
    }
}

impl Price {
    /// What an operation costs, rounded up to a whole millionth, at most `u64::MAX`. `service_tier`: the one that the provider
    /// names in its answer.
    pub fn cost(&self, tokens: TokenClasses, service_tier: Option<&str>) -> u64 {
        let used = Metered::of(tokens);
        self.bill(&service_tier.into_iter().fold(used, |used, tier| used.with_option("service_tier", tier)))
            .cost()
    }

    /// Whether every request costs the same at both prices.
    pub fn charges_as(&self, other: &Price) -> bool {
        self.classes() == other.classes()
            && self.above == other.above
            && self.service_tiers == other.service_tiers
            && self.quantities == other.quantities
            && self.factors == other.factors
            && self.tables == other.tables
            && self.later == other.later
    }

    /// The prices of tokens in the order of [`CLASSES`].
    pub fn classes(&self) -> [u64; 8] {
        let Price {
            input,
            output,
            cached,
            reasoning,
            cache_write,
            cache_write_hour,
            audio_input,
            audio_output,
            ..
        } = *self;
        [input, output, cached, reasoning, cache_write, cache_write_hour, audio_input, audio_output]
    }
}

/// Scales the price `part` by the ratio of `after` to `before`. Rounds up.
pub(super) fn scale_price(part: u64, before: u64, after: u64) -> u64 {
    if part == before {
        return after;
    }
    match before {
        0 => part,
        _ => saturate(u128::from(part).times(u128::from(after)).div_ceil(before.into())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn price(input: u64) -> Price {
        Price {
            input,
            output: 4 * input,
            cached: input / 2,
            reasoning: 8 * input,
            cache_write: 2 * input,
            cache_write_hour: 3 * input,
            audio_input: 5 * input,
            audio_output: 6 * input,
            ..Price::default()
        }
    }

    #[test]
    fn the_name_goes_before_the_longest_pattern_before_what_is_unknown() {
        let models = [("large", 10), ("large-*", 20), ("large-x*", 30), ("large-xl", 40)];
        let models = models.map(|(name, input)| (name.to_owned(), Arc::new(price(input)))).into();
        let mut book = PriceBook { models, unknown: UnknownPrice::Refuse };
        let input = |book: &PriceBook, model| book.price(model).map(|price| price.input);
        assert_eq!(input(&book, "large"), Some(10));
        assert_eq!(input(&book, "large-a"), Some(20));
        assert_eq!(input(&book, "large-xs"), Some(30));
        assert_eq!(input(&book, "large-xl"), Some(40));
        assert_eq!(input(&book, "larger"), None);
        book.unknown = UnknownPrice::Ceiling(Arc::new(price(1_000)));
        assert_eq!(input(&book, "larger"), Some(1_000));
    }

    #[test]
    fn costs_are_rounded_up_and_never_wrap() {
        let tokens = |input, output, cached, reasoning| TokenClasses {
            input,
            output,
            cached,
            reasoning,
            ..TokenClasses::default()
        };
        // A price of 2 000 000 per million tokens is 2 per token.
        assert_eq!(price(2_000_000).cost(tokens(3, 5, 2, 1), None), 3 * 2 + 5 * 8 + 2 + 16);
        assert_eq!(price(2).cost(tokens(1, 0, 0, 0), None), 1);
        assert_eq!(price(2).cost(TokenClasses::default(), None), 0);
        assert_eq!(Price::default().cost(tokens(u64::MAX, u64::MAX, 0, 0), None), 0);

        let most = u64::MAX;
        let all = TokenClasses {
            input: most,
            output: most,
            cached: most,
            reasoning: most,
            cache_write: most,
            cache_write_hour: most,
            audio_input: most,
            audio_output: most,
        };
        let mut dear = Price {
            input: most,
            output: most,
            cached: most,
            reasoning: most,
            cache_write: most,
            cache_write_hour: most,
            audio_input: most,
            audio_output: most,
            ..Price::default()
        };
        dear.service_tiers =
            [("free".to_owned(), 0), ("flex".to_owned(), 1), ("priority".to_owned(), 1_000)].into();
        assert_eq!(all.total(), most);
        for (tier, cost) in [(None, most), (Some("flex"), most), (Some("priority"), most), (Some("free"), 0)]
        {
            assert_eq!(dear.cost(all, tier), cost, "{tier:?}");
            let one = TokenClasses { output: most, ..TokenClasses::default() };
            assert_eq!(dear.cost(one, tier), cost, "{tier:?}");
        }
    }

    #[test]
    fn tokens_written_to_the_cache_have_their_own_price() {
        let written =
            Price { input: 2_500_000, output: 10_000_000, cache_write: 3_125_000, ..Price::default() };
        let tokens = TokenClasses { input: 1_000, cache_write: 9_000, output: 20, ..TokenClasses::default() };
        assert_eq!((tokens.total(), written.cost(tokens, None)), (10_020, 30_825));
        let each = TokenClasses {
            cache_write: 1,
            cache_write_hour: 10,
            audio_input: 100,
            audio_output: 1_000,
            ..TokenClasses::default()
        };
        assert_eq!(price(1_000_000).cost(each, None), 2 + 30 + 500 + 6_000);
    }

    #[test]
    fn a_long_prompt_has_another_price_for_the_whole_request() {
        let mut tiered = price(1_000_000);
        tiered.above = [(200, price(2_000_000)), (500, price(10_000_000))].into();
        let cost = |input, cached| {
            tiered.cost(TokenClasses { input, cached, output: 1, ..TokenClasses::default() }, None)
        };
        assert_eq!(cost(200, 0), 200 + 4);
        assert_eq!(cost(201, 0), 2 * 201 + 8);
        // All classes of the prompt count.
        assert_eq!(cost(100, 101), 2 * 100 + 101 + 8);
        assert_eq!(cost(500, 0), 2 * 500 + 8);
        assert_eq!(cost(501, 0), 10 * 501 + 40);
    }

    #[test]
    fn a_service_tier_costs_its_share() {
        let mut price = price(1_000_000);
        price.service_tiers = [("flex".to_owned(), 50), ("priority".to_owned(), 175)].into();
        let tokens = TokenClasses { input: 3, ..TokenClasses::default() };
        let cost = |tier| price.cost(tokens, tier);
        assert_eq!((cost(None), cost(Some("default"))), (3, 3));
        assert_eq!((cost(Some("flex")), cost(Some("priority"))), (2, 6), "rounded up");
    }
}
