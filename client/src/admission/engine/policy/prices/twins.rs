//! Twins: dated entries of a price book that only repeat the price of their *plain entry*, the same name without the
//! date.
//!
//! Providers answer a request for `gpt-5.4` as `gpt-5.4-2026-03-05`, and public price lists have both names. An operator edits only
//! one of them. So a twin has no price of its own, and follows its plain entry.

use std::sync::LazyLock;

use holdfast_proto::ledger::plan::{Plan, Price, PriceBook};

use super::forms::strip_date;

/// The pairs of plain and dated entries in the first plan of release 0.6.0. If the two entries of a pair differ in a
/// plan, a comparison with these prices shows which one was edited.
static SHIPPED_PAIRS: LazyLock<PriceBook> = LazyLock::new(|| {
    let plan = Plan::parse(include_str!("pairs-0.6.0.yaml"));
    plan.ok().and_then(|plan| plan.prices).unwrap_or_default()
});

/// The key of the plain entry, if the entry `key` is a twin.
///
/// A twin equals its plain entry, or is still as release 0.6.0 shipped it while its plain entry has changed. An entry beside the
/// pattern `key*` is no twin, since that pattern says that the date has its own price. Neither is an entry with `final`.
pub fn find_plain_entry<'a>(book: &PriceBook, key: &'a str) -> Option<&'a str> {
    let plain = strip_date(key)?;
    let dated_price = book.models.get(key)?;
    let plain_price = book.models.get(plain)?;
    let is_left_over = || {
        let shipped = &SHIPPED_PAIRS.models;
        shipped.get(key).is_some_and(|price| is_repeated(price, dated_price))
            && shipped.get(plain).is_some_and(|price| !is_repeated(price, plain_price))
    };
    let is_twin = (is_repeated(dated_price, plain_price) || is_left_over()) && !dated_price.is_final;
    (is_twin && !book.models.contains_key(&format!("{key}*"))).then_some(plain)
}

/// A twin may have its own `output_max`.
fn is_repeated(one: &Price, other: &Price) -> bool {
    one.charges_as(other) && one.input_max == other.input_max
}
