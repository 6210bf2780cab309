//! The models of the big makers, and what a maker charges with all of them: the fees of its own tools, and discounts. A price gets
//! those that it does not state itself. docs/reference/costs.md has the same table, with its sources.

use std::sync::Arc;

use holdfast_proto::ledger::plan::{Conditions, Price, Rate, TOKENS_PER_PRICE};

use super::{NameForms, is_free};
use crate::admission::engine::policy::{Biller, ModelSettings};

/// The currency of the fees.
const DOLLARS: &str = "USD";

struct Maker {
    models: &'static [&'static str],
    /// Millionths of a dollar for one of each quantity.
    fees: &'static [(&'static str, u64)],
    /// The percentage of the token prices that a request pays if an option has a value.
    factors: &'static [(&'static str, &'static str, u32)],
}

const MAKERS: [Maker; 4] = [
    Maker {
        models: &[
            "gpt-*",
            "o1*",
            "o3*",
            "o4*",
            "o5*",
            "ft:gpt-*",
            "ft:o4*",
            "chat-latest*",
            "chatgpt-*",
            "codex-*",
            "computer-use-*",
            "daybreak-*",
        ],
        fees: &[
            ("web_search_requests", 10_000),
            ("file_search_requests", 2_500),
            ("code_execution_requests", 30_000),
        ],
        factors: &[("completion_window", "2h", 70), ("completion_window", "8h", 60)],
    },
    Maker {
        models: &["claude-*"],
        // Anthropic bills a container by the hour, but no response reports the time. This is the minimum of five minutes.
        fees: &[("web_search_requests", 10_000), ("code_execution_requests", 4_167)],
        factors: &[],
    },
    Maker { models: &["gemini-*"], fees: &[], factors: &[] },
    Maker { models: &["grok-*"], fees: &[], factors: &[] },
];

/// Anybody can serve OpenAI's open models.
const OPEN_MODELS: &str = "gpt-oss";

/// OpenAI's search models have fees of their own.
const SEARCH_MODELS: &str = "-search-";

/// Whether a model without a price may get the guess for a maker's models. An empty name stands for a model that the request does
/// not name.
pub(super) fn may_guess(settings: &ModelSettings, name: &str) -> bool {
    let is_open = name.to_ascii_lowercase().contains(OPEN_MODELS);
    name.is_empty()
        || find_maker(name).is_some()
        || settings.is_served_only_by(name, |biller| {
            biller == Biller::ReportsCost || (biller == Biller::Maker && !is_open)
        })
}

/// The price with the terms of the model's maker. `names`: the names of the model.
pub(super) fn add_terms(price: Arc<Price>, names: &[&str], currency: &str) -> Arc<Price> {
    let has_usual_fees = |name: &&&str| !name.to_ascii_lowercase().contains(SEARCH_MODELS);
    let Some(maker) =
        names.iter().filter(has_usual_fees).find_map(|name| find_maker(name)).filter(|_| !is_free(&price))
    else {
        return price;
    };
    let mut price = Arc::unwrap_or_clone(price);
    for (quantity, fee) in maker.fees {
        if currency == DOLLARS && !price.names(quantity) {
            let rate = Rate { per_million: fee * TOKENS_PER_PRICE, is_fixed: true };
            price.quantities.insert((*quantity).to_owned(), rate);
        }
    }
    for (option, value, percent) in maker.factors {
        if !price.knows(option, value) {
            price.factors.insert(Conditions::from([((*option).to_owned(), (*value).to_owned())]), *percent);
        }
    }
    Arc::new(price)
}

fn find_maker(name: &str) -> Option<&'static Maker> {
    if name.to_ascii_lowercase().contains(OPEN_MODELS) {
        return None;
    }
    let forms = NameForms::new(name);
    MAKERS.iter().find(|maker| maker.models.iter().any(|pattern| forms.fits(pattern)))
}
