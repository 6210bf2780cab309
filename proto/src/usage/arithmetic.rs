//! Shows how the cost of one request was calculated, from its rows in the usage record: each quantity times its price,
//! the sum, and the factors such as a discount.

use super::{UsageRow, cost_of};
use crate::json::words::fraction;
use crate::json::{Bare, Decimal};
use crate::{documents, v1};

/// The number of decimal places in `quantity * price`. A price is in millionths of the currency (6 places), and is for
/// a million units (6 more).
pub const PRODUCT_DIGITS: u32 = 12;

/// How the sender of a row came to its cost.
#[derive(Debug)]
#[non_exhaustive]
pub struct Arithmetic<'a> {
    /// The tokens, prices and factors that the gateway or caller sent with the usage.
    pub details: &'a v1::UsageDetails,
    /// Tokens and fees, each with its amount if its price is known.
    pub lines: Vec<(&'a v1::UsageItem, Option<u128>)>,
    /// The sum of the amounts.
    pub sum: Option<u128>,
    /// The sum times the factors, in millionths.
    pub cost: Option<u64>,
}

impl<'a> Arithmetic<'a> {
    /// `None`: the row names neither tokens nor fees.
    pub fn of(row: &'a v1::UsageRow) -> Option<Arithmetic<'a>> {
        if super::is_reversal(row) {
            return None;
        }
        let details = row.details.as_ref()?;
        let product = |item: &v1::UsageItem| Some(u128::from(item.quantity) * u128::from(item.price?));
        let lines: Vec<_> =
            details.tokens.iter().chain(&details.fees).map(|item| (item, product(item))).collect();
        let cost = cost_of(details);
        // A fee without a price adds nothing.
        let sum = cost.and(lines.iter().filter_map(|(_, amount)| *amount).try_fold(0, u128::checked_add));
        (!lines.is_empty()).then_some(Arithmetic { details, lines, sum, cost })
    }
}

fn decimal(parts: u128, digits: u32) -> Decimal {
    Decimal(fraction(parts, digits).replace(' ', ""))
}

documents! {
    /// The rows of one request, oldest first
    pub struct RequestRows::of(rows: &[v1::UsageRow]) {
        #[schemars(with = "String")]
        id: Option<String> = rows.first().map(|row| row.id.clone()),
        rows: Vec<RequestRow> = rows.iter().map(RequestRow::of).collect(),
    }

    pub struct RequestRow::of(row: &v1::UsageRow) {
        ..columns: UsageRow = UsageRow::of(row),
        arithmetic?: Option<Calculation> = Arithmetic::of(row).as_ref().map(Calculation::of),
    }

    /// How the sender of a row came to its cost
    pub struct Calculation::of(arithmetic: &Arithmetic) {
        lines: Vec<PricedItem> = arithmetic.lines.iter().map(|(item, amount)| PricedItem::of(item, *amount)).collect(),
        sum: Option<Decimal> = arithmetic.sum.map(|sum| decimal(sum, PRODUCT_DIGITS)),
        factors: Vec<Factor> = arithmetic.details.factors.iter().map(Factor::of).collect(),
        cost: Option<Decimal> = arithmetic.cost.map(|cost| decimal(cost.into(), 6)),
    }

    pub struct PricedItem::of(item: &v1::UsageItem, amount: Option<u128>) {
        name: String = item.name.clone(),
        quantity: Bare = Bare(item.quantity),
        per_million: Option<Decimal> = item.price.map(|price| decimal(price.into(), 6)),
        amount: Option<Decimal> = amount.map(|amount| decimal(amount, PRODUCT_DIGITS)),
    }

    pub struct Factor::of(factor: &v1::UsageFactor) {
        name: String = factor.name.clone(),
        percent: u64 = factor.percent.into(),
    }
}
