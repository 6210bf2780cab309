//! Saved answers of the usage and cost APIs.
//!
//! | API | an entry of `data` | its figures |
//! | --- | --- | --- |
//! | OpenAI: `/v1/organization/usage/…`, `/v1/organization/costs` | `start_time`, `results` | tokens; `amount.value` in dollars |
//! | Anthropic: `/v1/organizations/usage_report/messages`, `…/cost_report` | `starting_at`, `results` | tokens; `amount` in cents |
//! | Anthropic: `/v1/organizations/analytics/usage`, `…/cost` | `starting_at`, `group` | `usage` or `cost`, as above |

use std::collections::{BTreeMap, HashSet};

use jiff::Timestamp;
use jiff::tz::TimeZone;
use serde_json::Value;

use super::cells::scaled;
use super::{COST_DIGITS, Item, ProviderBill, model_of_item};

/// No token is in two of these. OpenAI's `input_tokens` has the cached ones; Anthropic has no such member.
const TOKENS: [&str; 6] = [
    "/input_tokens",
    "/output_tokens",
    "/uncached_input_tokens",
    "/cache_read_input_tokens",
    "/cache_creation/ephemeral_5m_input_tokens",
    "/cache_creation/ephemeral_1h_input_tokens",
];

const DAY_S: i64 = 86_400;

/// What is known of the pages that were read.
#[derive(Debug, Default)]
pub(super) struct Pages {
    /// Each result with its time.
    results: HashSet<(i64, String)>,
    /// Whether a last page was read: of costs (true), and of usage (false).
    has_end: BTreeMap<bool, bool>,
}

impl Pages {
    pub(super) fn is_one_missing(&self) -> bool {
        self.has_end.values().any(|has_end| !has_end)
    }
}

/// Reads one answer, several in a row, or a list of them.
pub(super) fn read(text: &str, bill: &mut ProviderBill) -> Result<(), String> {
    bill.is_in_utc = true;
    for document in serde_json::Deserializer::from_str(text).into_iter::<Value>() {
        let document = document.map_err(|error| format!("it is not JSON: {error}"))?;
        for page in document.as_array().map_or(std::slice::from_ref(&document), Vec::as_slice) {
            let entries = page["data"]
                .as_array()
                .ok_or("it has no list `data`, so it is no answer of a usage or cost API")?;
            let first = bill.items.len();
            for (place, entry) in entries.iter().enumerate() {
                read_entry(entry, bill).map_err(|problem| format!("data[{place}] {problem}"))?;
            }
            if let Some(item) = bill.items.get(first) {
                *bill.pages.has_end.entry(item.cost.is_some()).or_default() |= page["has_more"] != true;
            }
        }
    }
    Ok(())
}

fn read_entry(entry: &Value, bill: &mut ProviderBill) -> Result<(), String> {
    let time = |seconds: &str, text: &str| match entry[seconds].as_i64() {
        Some(seconds) => Timestamp::from_second(seconds).ok(),
        None => entry[text].as_str()?.parse().ok(),
    };
    let start = time("start_time", "starting_at").ok_or("has no time in `start_time` or `starting_at`")?;
    let end = time("end_time", "ending_at").unwrap_or(start);
    if end.as_second() > (start.as_second().div_euclid(DAY_S) + 1) * DAY_S {
        return Err("covers more than one day; ask the API for buckets of a day".to_owned());
    }
    let day = TimeZone::UTC.to_datetime(start).date();
    bill.days.insert(day);
    for result in entry["results"].as_array().map_or(std::slice::from_ref(entry), Vec::as_slice) {
        let part = |name: &str| result.get(name).filter(|part| part.is_object());
        let (group, figures) =
            (part("group").unwrap_or(result), part("usage").or(part("cost")).unwrap_or(result));
        let model =
            group["model"].as_str().or(group["line_item"].as_str().map(model_of_item)).unwrap_or_default();
        let counts = TOKENS.iter().filter_map(|place| figures.pointer(place)?.as_u64());
        let (amount, currency, digits) = match &figures["amount"] {
            dollars @ Value::Object(_) => (&dollars["value"], &dollars["currency"], COST_DIGITS),
            cents => (cents, &figures["currency"], COST_DIGITS - 2),
        };
        let text = amount.as_str().map_or_else(|| amount.to_string(), str::to_owned);
        let cost =
            scaled(&text, digits).ok_or_else(|| format!("has the amount {amount}, which is no number"));
        let (tokens, cost) = (
            counts.map(i128::from).reduce(|sum, count| sum + count),
            (!amount.is_null()).then_some(cost).transpose()?,
        );
        if !bill.pages.results.insert((start.as_second(), result.to_string())) {
            return Err("was read before; name each page only once".to_owned());
        }
        bill.currencies.extend(currency.as_str().map(str::to_uppercase));
        if tokens.is_some() || cost.is_some() {
            bill.items.push(Item { day, model: model.to_owned(), tokens, cost });
        }
    }
    Ok(())
}
