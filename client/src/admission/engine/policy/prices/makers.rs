//! What a maker charges with all its models: the fees of its own tools, and discounts. A price gets those that it does not state
//! itself. docs/reference/costs.md has the same table, with its sources.

use std::sync::Arc;

use holdfast_proto::ledger::plan::{Conditions, Price, Rate, TOKENS_PER_PRICE};

use super::{NameForms, is_free};

/// The currency of the fees.
const DOLLARS: &str = "USD";

struct Maker {
    models: &'static [&'static str],
    /// Millionths of a dollar for one of each quantity.
    fees: &'static [(&'static str, u64)],
    /// The percentage of the token prices that a request pays if an option has a value.
    factors: &'static [(&'static str, &'static str, u32)],
}

const MAKERS: [Maker; 2] = [
    Maker {
        models: &[
            "gpt-*",
            "o1*",
            "o3*",
            "o4*",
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
];

/// Others serve OpenAI's open models, and its search models have fees of their own.
const EXCEPTIONS: [&str; 2] = ["gpt-oss", "-search-"];

/// The price with the terms of the model's maker. `names`: the names of the model.
pub(super) fn add_terms(price: Arc<Price>, names: &[&str], currency: &str) -> Arc<Price> {
    let Some(maker) = names.iter().find_map(|name| find_maker(name)).filter(|_| !is_free(&price)) else {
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
    let lower_case = name.to_ascii_lowercase();
    if EXCEPTIONS.iter().any(|part| lower_case.contains(part)) {
        return None;
    }
    let forms = NameForms::new(name);
    MAKERS.iter().find(|maker| maker.models.iter().any(|pattern| forms.fits(pattern)))
}
