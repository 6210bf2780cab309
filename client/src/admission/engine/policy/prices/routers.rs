//! Azure's model router passes each request to a model of its choice. Price lists have only the router's own fee, as a price for
//! input. A request pays that fee, and the price of the model that has answered.

use std::sync::Arc;

use holdfast_proto::ledger::plan::{Price, PriceBook, UnknownPrice};

use super::{ResolvedModel, sum_token_prices};

/// Whether a name is that of a router.
pub fn is_router_name(name: &str) -> bool {
    name.to_ascii_lowercase().replace('_', "-").contains("model-router")
}

/// If the price is only a router's fee, replaces it with a guess for the model that will answer. The guess is held, and it is paid if
/// that model has no price.
pub(super) fn separate_fee(book: &PriceBook, name: &str, resolved: &mut ResolvedModel) {
    let Some(fee) = resolved.price.as_deref().filter(|price| price.input > 0 && price.output == 0) else {
        return;
    };
    if resolved.is_final || !(is_router_name(name) || resolved.key.as_deref().is_some_and(is_router_name)) {
        return;
    }
    resolved.router_fee = Some(fee.input);
    let guess = match &book.unknown {
        UnknownPrice::Ceiling(price) | UnknownPrice::OfMakers(price) => Some(price),
        UnknownPrice::Refuse => {
            book.models.values().filter(|price| price.output > 0).max_by_key(|price| sum_token_prices(price))
        }
    };
    resolved.price = Some(guess.cloned().unwrap_or_else(|| Arc::new(Price::default())));
    resolved.is_guess = true;
}
