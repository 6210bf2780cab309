//! One request with the arithmetic of its price.

use serde_json::{Value, json};

use super::{cost_of, row_json};
use crate::json::words::fraction;
use crate::v1;

/// A quantity times the price of a million, which is in millionths, has so many digits after the point.
pub const PRODUCT_DIGITS: u32 = 12;

/// How the sender of a row came to its cost.
#[derive(Debug)]
#[non_exhaustive]
pub struct Arithmetic<'a> {
    /// What the sender has told.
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
        let details = row.details.as_ref()?;
        let product = |item: &v1::UsageItem| Some(u128::from(item.quantity) * u128::from(item.price?));
        let lines: Vec<_> =
            details.tokens.iter().chain(&details.fees).map(|item| (item, product(item))).collect();
        let cost = cost_of(details);
        // A fee without a price adds nothing.
        let sum = cost.and(lines.iter().filter_map(|(_, amount)| *amount).try_fold(0, u128::checked_add));
        (!lines.is_empty()).then_some(Arithmetic { details, lines, sum, cost })
    }

    fn document(&self) -> Value {
        let plain = |parts: u128, digits| fraction(parts, digits).replace(' ', "");
        let line = |(item, amount): &(&v1::UsageItem, Option<u128>)| {
            json!({
                "name": item.name,
                "quantity": item.quantity,
                "per_million": item.price.map(|price| plain(price.into(), 6)),
                "amount": amount.map(|amount| plain(amount, PRODUCT_DIGITS)),
            })
        };
        let factor = |factor: &v1::UsageFactor| json!({"name": factor.name, "percent": factor.percent});
        json!({
            "lines": self.lines.iter().map(line).collect::<Vec<_>>(),
            "sum": self.sum.map(|sum| plain(sum, PRODUCT_DIGITS)),
            "factors": self.details.factors.iter().map(factor).collect::<Vec<_>>(),
            "cost": self.cost.map(|cost| plain(cost.into(), 6)),
        })
    }
}

/// `rows` are those of one request, oldest first.
pub fn request_document(rows: &[v1::UsageRow]) -> Value {
    let document = |row| {
        let mut document = row_json(row);
        if let Some(arithmetic) = Arithmetic::of(row) {
            document["arithmetic"] = arithmetic.document();
        }
        document
    };
    json!({"id": rows.first().map(|row| &row.id), "rows": rows.iter().map(document).collect::<Vec<_>>()})
}
