//! Notes about the parts of a price list that the import omitted or changed.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_ledger::limits::{PRICES_PER_PLAN_MAX, SURCHARGE_PERCENT_MAX};
use serde_json::{Value, json};

/// How many names a line of text shows.
const SHOWN_MAX: usize = 5;

/// Why the import omitted or changed something.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// The model is priced by the image, by the second and so on.
    NoTokenPrice,
    /// An amount is negative, too large, or not a number.
    Unreadable,
    /// The model's name is not valid in a plan.
    WrongName,
    /// The list has more models than a plan allows.
    TooMany,
    /// Providers ask different prices for the name.
    SeveralPrices,
    /// The model also has prices for things other than tokens.
    OtherPrices,
    /// A service tier changes the price of each class by a different percentage.
    ServiceTier,
    /// The surcharge of a service tier is higher than a plan allows.
    Surcharge,
    /// An amount is not a whole millionth.
    RoundedUp,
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
            Reason::ServiceTier => "service_tier",
            Reason::Surcharge => "surcharge",
            Reason::RoundedUp => "rounded_up",
        }
    }

    fn text(self) -> String {
        match self {
            Reason::NoTokenPrice => "left out: no price for tokens".into(),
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
            Reason::OtherPrices => "with other prices that a plan does not have".into(),
            Reason::ServiceTier => {
                "with a service tier that changes classes differently: the highest price was taken".into()
            }
            Reason::Surcharge => {
                format!("with a surcharge that did not fit: {SURCHARGE_PERCENT_MAX} % was taken, the most of a plan")
            }
            Reason::RoundedUp => "with an amount rounded up to a millionth".into(),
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

    /// Each note: its reason, and the detail, which may be empty.
    pub fn details(&self) -> impl Iterator<Item = (Reason, &str)> {
        self.0
            .iter()
            .flat_map(|(reason, notes)| notes.iter().map(move |(_, detail)| (*reason, detail.as_str())))
    }

    /// One line for each reason, with some examples.
    pub fn text(&self) -> String {
        let line = |(reason, notes): (&Reason, &BTreeSet<(String, String)>)| {
            let models: BTreeSet<&str> = notes.iter().map(|(model, _)| model.as_str()).collect();
            let examples: BTreeSet<&str> = match reason {
                Reason::OtherPrices => notes.iter().map(|(_, detail)| detail.as_str()).collect(),
                _ => models.clone(),
            };
            // A list may have any characters in its names.
            let shown: Vec<String> =
                examples.iter().take(SHOWN_MAX).map(|name| name.escape_debug().to_string()).collect();
            let more = if examples.len() > SHOWN_MAX { ", …" } else { "" };
            let count = if models.len() == 1 { "1 model".into() } else { format!("{} models", models.len()) };
            format!("{count} {} ({}{more})\n", reason.text(), shown.join(", "))
        };
        self.0.iter().map(line).collect()
    }

    /// All notes.
    pub fn document(&self) -> Value {
        let group = |(reason, notes): (&Reason, &BTreeSet<(String, String)>)| {
            let note = |(model, detail): &(String, String)| match detail.as_str() {
                "" => json!({"model": model}),
                _ => json!({"model": model, "detail": detail}),
            };
            let models: Vec<Value> = notes.iter().map(note).collect();
            json!({"reason": reason.code(), "text": reason.text(), "models": models})
        };
        self.0.iter().map(group).collect()
    }
}
