//! Notes about the parts of a price list that the import omitted or changed.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_ledger::limits::{FACTOR_PERCENT_MAX, PRICES_PER_PLAN_MAX};
use serde_json::{Value, json};

/// How many names a line of text shows.
const SHOWN_MAX: usize = 5;

/// Why the import omitted or changed something.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// The model has no price, or only for what the gateway does not count.
    NoTokenPrice,
    /// An amount is negative, too large, or not a number.
    Unreadable,
    /// The model's name is not valid in a plan.
    WrongName,
    /// The list has more models than a plan allows.
    TooMany,
    /// Providers ask different prices for the name.
    SeveralPrices,
    /// The model costs nothing.
    Free,
    /// The model also has a price that is unknown, or for what the gateway does not count.
    OtherPrices,
    /// The model has a price that says the same as another one.
    SameCost,
    /// The ending of a field is unknown, and was taken as the name of a service tier.
    GuessedTier,
    /// The model costs more at the provider's address in a region.
    Regions,
    /// The list has one price for all cache writes.
    NoLongCache,
    /// The list has no fee for a search with this model, so it got its maker's most frequent one.
    UsualSearchFee,
    /// A factor is no whole percentage, or higher than a plan allows.
    Surcharge,
    /// An amount is not a whole millionth.
    RoundedUp,
    /// The plan has amounts for options or long prompts that the list lacks.
    NotListed,
}

impl Reason {
    fn code(self) -> &'static str {
        match self {
            Reason::NoTokenPrice => "no_token_price",
            Reason::Unreadable => "unreadable",
            Reason::WrongName => "wrong_name",
            Reason::TooMany => "too_many",
            Reason::SeveralPrices => "several_prices",
            Reason::OtherPrices => "other_prices",
            Reason::Free => "free",
            Reason::SameCost => "same_cost",
            Reason::GuessedTier => "guessed_tier",
            Reason::Regions => "regions",
            Reason::NoLongCache => "no_long_cache",
            Reason::UsualSearchFee => "usual_search_fee",
            Reason::Surcharge => "surcharge",
            Reason::RoundedUp => "rounded_up",
            Reason::NotListed => "not_listed",
        }
    }

    /// Whether its details are the names of fields.
    fn has_fields(self) -> bool {
        matches!(self, Reason::NoTokenPrice | Reason::OtherPrices | Reason::SameCost | Reason::GuessedTier)
    }

    /// Whether it is about the price of an entry that could be imported.
    fn is_about_price(self) -> bool {
        matches!(
            self,
            Reason::SameCost
                | Reason::NoLongCache
                | Reason::UsualSearchFee
                | Reason::Surcharge
                | Reason::RoundedUp
        )
    }

    fn text(self) -> String {
        match self {
            Reason::NoTokenPrice => "left out: no price for what the gateway counts".into(),
            Reason::Unreadable => "with an amount that cannot be read".into(),
            Reason::WrongName => "left out: a plan cannot have the name".into(),
            Reason::TooMany => format!(
                "left out: a plan has at most {PRICES_PER_PLAN_MAX}; choose some with --provider or --model"
            ),
            Reason::SeveralPrices => {
                "with different prices at different providers: the maker's or the most frequent one was taken; \
                 choose with --provider"
                    .into()
            }
            Reason::Free => "with the price 0: no budget of money limits them".into(),
            Reason::OtherPrices => "with further prices that are left out".into(),
            Reason::SameCost => "with the same cost in a second unit, which is left out".into(),
            Reason::GuessedTier => "with an unknown field that was taken as the price of a service tier".into(),
            Reason::Regions => {
                "with a higher price at the provider's address in a region: if you use one, name it with --region".into()
            }
            Reason::NoLongCache => {
                "with one price for all cache writes: those for an hour or longer may cost more, as LiteLLM's list says".into()
            }
            Reason::UsualSearchFee => "without a fee for a search: the maker's usual fee was taken".into(),
            Reason::Surcharge => {
                format!("with a factor that was changed: a plan has whole percentages up to {FACTOR_PERCENT_MAX} %")
            }
            Reason::RoundedUp => "with an amount rounded up to a millionth".into(),
            Reason::NotListed => "with amounts under `when` or `above` that the list lacks: they stay, so check that they still apply".into(),
        }
    }
}

/// Notes by reason: models, each with a detail, which may be empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Notes(BTreeMap<Reason, BTreeSet<(String, String)>>);

impl Notes {
    /// Adds a note about a model.
    pub fn add(&mut self, reason: Reason, model: &str, detail: &str) {
        self.0.entry(reason).or_default().insert((model.to_owned(), detail.to_owned()));
    }

    /// Removes the notes about details of prices that were not taken. `keys`: the entries that were taken.
    pub(super) fn forget_others(&mut self, keys: &BTreeSet<&str>) {
        self.0.retain(|reason, notes| {
            notes.retain(|(model, _)| !reason.is_about_price() || keys.contains(model.as_str()));
            !notes.is_empty()
        });
    }

    /// Each note about a model: its reason, and the detail, which may be empty.
    pub fn list_for_model<'a>(&'a self, model: &'a str) -> impl Iterator<Item = (Reason, &'a str)> {
        self.0.iter().flat_map(move |(reason, notes)| {
            let own =
                notes.range((model.to_owned(), String::new())..).take_while(move |(name, _)| name == model);
            own.map(move |(_, detail)| (*reason, detail.as_str()))
        })
    }

    /// One line for each reason, with some examples. Below it is a line for each field, with the number of its models.
    pub fn text(&self) -> String {
        let count = |count: usize| if count == 1 { "1 model".into() } else { format!("{count} models") };
        let mut text = String::new();
        for (reason, notes) in &self.0 {
            let models: BTreeSet<&str> = notes.iter().map(|(model, _)| model.as_str()).collect();
            // A list may have any characters in its names.
            let shown: Vec<String> =
                models.iter().take(SHOWN_MAX).map(|name| name.escape_debug().to_string()).collect();
            let more = if models.len() > SHOWN_MAX { ", …" } else { "" };
            text += &format!("{} {} ({}{more})\n", count(models.len()), reason.text(), shown.join(", "));
            for (field, models) in fields(*reason, notes) {
                text += &format!("  {}: {}\n", field.escape_debug(), count(models));
            }
        }
        text
    }

    /// All notes.
    pub fn document(&self) -> Value {
        let group = |(reason, notes): (&Reason, &BTreeSet<(String, String)>)| {
            let note = |(model, detail): &(String, String)| match detail.as_str() {
                "" => json!({"model": model}),
                _ => json!({"model": model, "detail": detail}),
            };
            let models: Vec<Value> = notes.iter().map(note).collect();
            json!({"reason": reason.code(), "text": reason.text(), "models": models, "fields": fields(*reason, notes)})
        };
        self.0.iter().map(group).collect()
    }
}

/// The fields that some notes name, each with the number of its models.
fn fields(reason: Reason, notes: &BTreeSet<(String, String)>) -> BTreeMap<&str, usize> {
    let mut counts = BTreeMap::new();
    for (_, field) in notes.iter().filter(|(_, field)| reason.has_fields() && !field.is_empty()) {
        *counts.entry(field.as_str()).or_default() += 1;
    }
    counts
}
