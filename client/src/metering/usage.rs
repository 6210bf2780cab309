//! The usage of a request, as a handler states it.

use std::collections::BTreeMap;

use holdfast_proto::ledger::plan::{Bill, Metered, Price, TokenClasses};
use holdfast_proto::usage::billed;

use super::UsageToBook;
use crate::core::OperationEnd;
use crate::{Amounts, Unit, v1};

/// What a request has used in total. Pass it to [`Meter::record`](crate::Meter::record).
///
/// ```
/// // A prompt of 1 200 tokens, of which the provider had cached 1 000, and a completion of 80 tokens.
/// let usage = holdfast_client::Usage::new("large", 1_200, 80).class("cached", 1_000);
/// ```
#[derive(Clone, Debug, PartialEq)]
#[must_use]
pub struct Usage {
    measure: Measure,
    details: Option<Box<v1::UsageDetails>>,
    is_estimated: bool,
}

#[derive(Clone, Debug, PartialEq)]
enum Measure {
    Amounts(Amounts),
    Tokens { model: String, input: u64, output: u64, classes: BTreeMap<String, u64> },
    Unknown,
}

impl Usage {
    /// All tokens of the prompt, and all of the completion. `model` is the name in the provider's response.
    ///
    /// A `Limiter` books their price too. If the plan does not know this model, the price is that of the request's model.
    pub fn new(model: &str, input: u64, output: u64) -> Usage {
        Usage::from_measure(Measure::Tokens {
            model: model.to_owned(),
            input,
            output,
            classes: BTreeMap::new(),
        })
    }

    /// The work may still run elsewhere, and nobody knows what it uses. The hold stays, with its slot, until a receipt, the route's
    /// `settle_unknown_after` or an operator ends it.
    ///
    /// If a `Limiter` restarts first, or has admitted the request from an emergency shard, the hold counts as used.
    pub fn unknown() -> Usage {
        Usage::from_measure(Measure::Unknown)
    }

    fn from_measure(measure: Measure) -> Usage {
        Usage { measure, details: None, is_estimated: false }
    }

    /// Says how many of the tokens in [`Usage::new`] have another price.
    ///
    /// - `cached`, `cache_write`, `cache_write_hour` and `audio_input` are parts of the input.
    /// - `reasoning` and `audio_output` are parts of the output.
    /// - Any other name is a further quantity in the model's price. If the price lacks it, the usage record shows it as unpriced.
    pub fn class(mut self, name: &str, tokens: u64) -> Usage {
        if let Measure::Tokens { classes, .. } = &mut self.measure {
            classes.insert(name.to_owned(), tokens);
        }
        self
    }

    /// Adds facts for the usage record, such as the upstream and the provider's id of the request. The model, tokens and prices of
    /// [`Usage::new`] replace those in `details`. A price may depend on the upstream.
    pub fn details(mut self, details: v1::UsageDetails) -> Usage {
        self.details = Some(Box::new(details));
        self
    }

    /// Marks the usage as an estimate, which can be corrected once. Units that it does not state count as they were held.
    pub fn estimated(mut self) -> Usage {
        self.is_estimated = true;
        self
    }

    /// The upstream that the details name. Empty if they name none.
    #[cfg(feature = "admission")]
    pub(crate) fn upstream(&self) -> &str {
        self.details.as_ref().map_or("", |details| &details.upstream)
    }

    /// What to book. `bill` prices the tokens of a model, if it can, and names the generation of its plan.
    pub(crate) fn to_usage_to_book(
        &self,
        reserved: &Amounts,
        bill: impl FnOnce(&str, &Metered) -> Option<(Bill, u64)>,
    ) -> UsageToBook {
        let stated = self.details.as_deref().cloned().unwrap_or_default();
        let (model, metered) = match &self.measure {
            Measure::Unknown => {
                return UsageToBook { details: stated, is_unknown: true, ..UsageToBook::as_held() };
            }
            Measure::Amounts(amounts) => {
                let end = OperationEnd { estimated: self.is_estimated, ..OperationEnd::used(*amounts) };
                return UsageToBook { end, details: stated, is_unknown: false };
            }
            Measure::Tokens { model, input, output, classes } => {
                (model, split_tokens(*input, *output, classes))
            }
        };
        let priced = bill(model, &metered);
        let holds_money = reserved.get(Unit::Micros).is_some();
        let mut actual = Amounts::NONE.with(Unit::Tokens, metered.tokens.total());
        if holds_money {
            actual.set(Unit::Micros, priced.as_ref().map(|(bill, _)| bill.cost()));
        }
        let end = OperationEnd { actual, estimated: self.is_estimated || (holds_money && priced.is_none()) };
        let (bill, price_generation) = priced.unwrap_or_else(|| (list_without_prices(&metered), 0));
        let v1::UsageDetails { tokens, fees, factors, .. } = billed(&bill);
        let details =
            v1::UsageDetails { model: model.clone(), tokens, fees, factors, price_generation, ..stated };
        UsageToBook { end, details, is_unknown: false }
    }
}

/// Amounts that the handler has computed itself.
impl From<Amounts> for Usage {
    fn from(amounts: Amounts) -> Usage {
        Usage::from_measure(Measure::Amounts(amounts))
    }
}

/// Moves the tokens of each class out of the input or the output.
fn split_tokens(input: u64, output: u64, classes: &BTreeMap<String, u64>) -> Metered {
    let mut metered = Metered::of(TokenClasses { input, output, ..TokenClasses::default() });
    for (name, count) in classes.iter().filter(|(_, count)| **count > 0) {
        let tokens = &mut metered.tokens;
        let (whole, part) = match name.as_str() {
            "cached" => (&mut tokens.input, &mut tokens.cached),
            "cache_write" => (&mut tokens.input, &mut tokens.cache_write),
            "cache_write_hour" => (&mut tokens.input, &mut tokens.cache_write_hour),
            "audio_input" => (&mut tokens.input, &mut tokens.audio_input),
            "reasoning" => (&mut tokens.output, &mut tokens.reasoning),
            "audio_output" => (&mut tokens.output, &mut tokens.audio_output),
            "input" | "output" => continue,
            _ => {
                metered.quantities.insert(name.clone(), *count);
                continue;
            }
        };
        *whole = whole.saturating_sub(*count);
        *part = *count;
    }
    metered
}

fn list_without_prices(metered: &Metered) -> Bill {
    let mut bill = Price::default().bill(metered);
    for item in &mut bill.items {
        item.price = None;
    }
    bill
}
