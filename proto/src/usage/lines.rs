//! Writes a usage report as JSON and as CSV. Each row has the sums of one group of bookings. The argument `by` names
//! the columns that the report is grouped by.

use std::borrow::Cow;
use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::ser::SerializeMap;
use serde_json::{Value as Json, json};

use super::sums::FIRST_CLASS;
use super::{ColumnType, SUMS, Sums, Value};
use crate::csv::put_text;
use crate::documents;
use crate::json::{Decimal, EXACT_IN_JAVASCRIPT, Members};
use crate::v1::{UsageLine, UsageReport};

/// The sum with this name in [`SUMS`].
pub fn line_sum(row: &UsageLine, name: &str) -> i128 {
    row.sums.get(name).and_then(|digits| digits.parse().ok()).unwrap_or(0)
}

fn cost(row: &UsageLine) -> Cow<'static, str> {
    ColumnType::Money.show(Value::Number(line_sum(row, "micros")))
}

documents! {
    /// A sum may be negative. Over 2^53 it is also there as text, under `NAME_str`
    pub struct SumLine::of(by: &[String], row: &UsageLine)
        let text = |text: &String| (!text.is_empty()).then(|| text.clone());
    {
        ..sums: LineSums = LineSums(SUMS.map(|name| line_sum(row, name))),
        by: BTreeMap<String, Option<String>> = by.iter().cloned().zip(row.values.iter().map(text)).collect(),
        currency: Option<String> = text(&row.currency),
        /// `micros` as a decimal number
        cost: Decimal = Decimal(cost(row).into()),
        /// The line has all values together that `most` has left out
        rest?: bool = false,
    }
}

impl SumLine {
    /// What a report has left out: a row by `limit` for each limit with adjustments.
    pub fn of_adjustments(report: &UsageReport) -> Vec<SumLine> {
        report.adjustments.iter().map(|row| SumLine::of(&["limit".to_owned()], row)).collect()
    }
}

/// A member for each of [`SUMS`]. Beyond 64 bits, only the text is exact.
#[derive(Clone, Debug, JsonSchema)]
#[schemars(extend(
    "properties" = SUMS.into_iter()
        .flat_map(|name| [(name.to_owned(), json!({"type": "integer"})), (format!("{name}_str"), json!({"type": "string"}))])
        .collect::<Json>(),
    "required" = SUMS
))]
pub struct LineSums(#[schemars(with = "BTreeMap<String, Json>")] pub Sums);

impl Members for LineSums {
    fn put_members<M: SerializeMap>(&self, object: &mut M) -> Result<(), M::Error> {
        for (name, sum) in SUMS.into_iter().zip(self.0) {
            object.serialize_entry(name, &sum.clamp(i64::MIN.into(), u64::MAX.into()))?;
            if sum.unsigned_abs() > EXACT_IN_JAVASCRIPT.into() {
                object.serialize_entry(&format!("{name}_str"), &sum.to_string())?;
            }
        }
        Ok(())
    }
}

/// The titles and the rows: the values of `by`, the currency, the cost and all sums. With a plan's `unit_name`, that is the title of
/// `tokens`, and the classes of tokens appear only if a row has some.
pub fn lines_csv(by: &[String], rows: &[UsageLine], unit_name: Option<&str>) -> Vec<u8> {
    let (totals, classes) = SUMS.split_at(FIRST_CLASS);
    let has_classes = || rows.iter().any(|row| classes.iter().any(|class| line_sum(row, class) != 0));
    let shown = if unit_name.is_none() || has_classes() { &SUMS[..] } else { totals };
    let title = |name: &&'static str| if *name == "tokens" { unit_name.unwrap_or(name) } else { name };
    let mut out = Vec::new();
    let mut put_line = |values: &[String], currency: Option<&String>, rest: String| {
        // Every row has its currency anyway.
        let values = by.iter().zip(values).filter(|(name, _)| *name != "currency").map(|(_, value)| value);
        for text in values.chain(currency) {
            if !text.is_empty() {
                put_text(&mut out, text);
            }
            out.push(b',');
        }
        out.extend(rest.bytes().chain(*b"\r\n"));
    };
    put_line(by, None, format!("currency,cost,{}", Vec::from_iter(shown.iter().map(title)).join(",")));
    for row in rows {
        let sums = Vec::from_iter(shown.iter().map(|name| line_sum(row, name).to_string()));
        put_line(&row.values, Some(&row.currency), format!("{},{}", cost(row), sums.join(",")));
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_negative_sum_is_a_number_and_a_large_one_is_exact() {
        let sums = [("micros", "-1500"), ("tokens", "36893488147419103232")];
        let sums = sums.into_iter().map(|(name, sum)| (name.to_owned(), sum.to_owned())).collect();
        let by = ["tenant".to_owned(), "currency".to_owned()];
        let row = UsageLine { values: vec!["-1".into(), "EUR".into()], currency: "EUR".into(), sums };
        let document = crate::json::value(SumLine::of(&by, &row));
        assert_eq!(
            (&document["cost"], &document["tokens_str"]),
            (&json!("-0.001500"), &json!("36893488147419103232"))
        );
        let csv = String::from_utf8_lossy(&lines_csv(&by, &[row], None)).into_owned();
        assert!(
            csv.starts_with("\"tenant\",currency,cost,") && csv.contains("\r\n\"'-1\",\"EUR\",-0.001500,"),
            "{csv}"
        );
    }
}
