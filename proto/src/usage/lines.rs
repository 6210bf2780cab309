//! The lines of a report as JSON and as CSV. `by` has the names that the report is by.

use std::borrow::Cow;

use serde_json::{Map, Number, Value as Json, json};

use super::{ColumnType, SUMS, Value};
use crate::csv::put_text;
use crate::v1::UsageLine;

/// The sum with this name in [`SUMS`].
pub fn line_sum(line: &UsageLine, name: &str) -> i128 {
    line.sums.get(name).and_then(|digits| digits.parse().ok()).unwrap_or(0)
}

fn cost(line: &UsageLine) -> Cow<'static, str> {
    ColumnType::Money.show(Value::Number(line_sum(line, "micros")))
}

/// A sum that JavaScript would round also comes as text, under its name with `_str`. Beyond 64 bits, only the text is exact.
pub fn line_json(by: &[String], line: &UsageLine) -> Json {
    let text = |text: &String| json!((!text.is_empty()).then_some(text));
    let values: Map<_, _> = by.iter().cloned().zip(line.values.iter().map(text)).collect();
    let mut document = json!({"by": values, "currency": text(&line.currency), "cost": cost(line)});
    for name in SUMS {
        let sum = line_sum(line, name);
        let nearest = || if sum < 0 { i64::MIN.into() } else { u64::MAX.into() };
        document[name] = Json::Number(Number::from_i128(sum).unwrap_or_else(nearest));
        if sum.unsigned_abs() > 1 << 53 {
            document[format!("{name}_str")] = sum.to_string().into();
        }
    }
    document
}

/// The titles and the lines: the values of `by`, the currency, the cost and all sums.
pub fn lines_csv(by: &[String], lines: &[UsageLine]) -> Vec<u8> {
    let mut out = Vec::new();
    let mut put_line = |values: &[String], currency: Option<&String>, rest: String| {
        // Every line has its currency anyway.
        let values = by.iter().zip(values).filter(|(name, _)| *name != "currency").map(|(_, value)| value);
        for text in values.chain(currency) {
            if !text.is_empty() {
                put_text(&mut out, text);
            }
            out.push(b',');
        }
        out.extend(rest.bytes().chain(*b"\r\n"));
    };
    put_line(by, None, format!("currency,cost,{}", SUMS.join(",")));
    for line in lines {
        let sums = SUMS.map(|name| line_sum(line, name).to_string());
        put_line(&line.values, Some(&line.currency), format!("{},{}", cost(line), sums.join(",")));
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
        let line = UsageLine { values: vec!["-1".into(), "EUR".into()], currency: "EUR".into(), sums };
        let document = line_json(&by, &line);
        assert_eq!(
            (&document["cost"], &document["tokens_str"]),
            (&json!("-0.001500"), &json!("36893488147419103232"))
        );
        let csv = String::from_utf8_lossy(&lines_csv(&by, &[line])).into_owned();
        assert!(
            csv.starts_with("\"tenant\",currency,cost,") && csv.contains("\r\n\"'-1\",\"EUR\",-0.001500,"),
            "{csv}"
        );
    }
}
