//! Reads saved responses of OpenAI's and Anthropic's usage and cost APIs, for `holdfast usage compare`.
//!
//! | API | an entry of `data` | its figures |
//! | --- | --- | --- |
//! | OpenAI: `/v1/organization/usage/…`, `/v1/organization/costs` | `start_time`, `results` | tokens; `amount.value` in dollars |
//! | Anthropic: `/v1/organizations/usage_report/messages`, `…/cost_report` | `starting_at`, `results` | tokens; `amount` in cents |
//! | Anthropic: `/v1/organizations/analytics/usage`, `…/cost` | `starting_at`, `group` | `usage` or `cost`, as above |

use std::collections::{BTreeMap, BTreeSet, HashSet};

use holdfast_spreadsheet::parse_scaled;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use serde_json::Value;

use super::models::{family, model_of_item};
use super::{COST_DIGITS, Item, ProviderBill};

/// The token counts that are added up. They do not overlap: OpenAI's `input_tokens` includes the cached tokens, and
/// Anthropic has no such field.
const TOKENS: [&str; 6] = [
    "/input_tokens",
    "/output_tokens",
    "/uncached_input_tokens",
    "/cache_read_input_tokens",
    "/cache_creation/ephemeral_5m_input_tokens",
    "/cache_creation/ephemeral_1h_input_tokens",
];

pub(super) const DAY_S: i64 = 86_400;

/// What is known of the pages that were read.
#[derive(Debug, Default)]
pub(super) struct Pages {
    /// The start in seconds and the JSON text of each result, to detect a page that is given twice.
    results: HashSet<(i64, String)>,
    /// The pages of each API. An API is identified by whether its results have costs, and by their field `object`.
    /// `None`: pages without results, which may belong to any API.
    series: BTreeMap<Option<(bool, String)>, Series>,
}

#[derive(Debug, Default)]
struct Series {
    /// The start and the end of each page, in seconds.
    spans: BTreeSet<(i64, i64)>,
    /// Whether some page says that another one follows.
    has_more: bool,
    /// Whether some page says that it is the last one.
    has_end: bool,
}

impl Pages {
    /// A warning for each API with a page that the files lack.
    pub(super) fn describe_missing(&self) -> impl Iterator<Item = String> {
        let empty_pages = self.series.get(&None);
        self.series.iter().filter(|(api, _)| api.is_some()).filter_map(move |(_, api_pages)| {
            let all = || [api_pages].into_iter().chain(empty_pages);
            let mut spans = BTreeSet::from_iter(all().flat_map(|series| &series.spans)).into_iter();
            let mut end_s = spans.next()?.1;
            // Go through the pages in time order. `end_s` stops at the first gap, or at the end of the last page.
            let has_hole = spans.any(|span| {
                end_s = if span.0 > end_s { return true } else { end_s.max(span.1) };
                false
            });
            let is_incomplete = has_hole || !all().any(|series| series.has_end);
            if !is_incomplete || !all().any(|series| series.has_more) { return None; }
let after = Timestamp::from_second(end_s).ok()?;
            Some(format!(
                "the statement is not whole: an answer has `has_more`, and a page is missing at {after}; name all its pages"
            ))
        })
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
            let first_new_item = bill.items.len();
            let mut span = None::<(i64, i64)>;
            // Each page counts as a separate source, so that overlaps between pages are noticed.
            bill.source.1 += 1;
            for (index, entry) in entries.iter().enumerate() {
                let (start, end) =
                    read_entry(entry, bill).map_err(|problem| format!("data[{index}] {problem}"))?;
                span = Some(span.map_or((start, end), |known| (known.0.min(start), known.1.max(end))));
            }
            let object = entries.iter().find_map(|entry| entry["results"][0]["object"].as_str());
            let api = bill
                .items
                .get(first_new_item)
                .map(|item| (item.cost.is_some(), object.unwrap_or_default().to_owned()));
            let series = bill.pages.series.entry(api).or_default();
            let has_more = page["has_more"] == true;
            series.spans.extend(span);
            (series.has_more, series.has_end) = (series.has_more || has_more, series.has_end || !has_more);
        }
    }
    Ok(())
}

/// Returns the start and the end of the entry, in seconds.
fn read_entry(entry: &Value, bill: &mut ProviderBill) -> Result<(i64, i64), String> {
    let time = |seconds: &str, text: &str| match entry[seconds].as_i64() {
        Some(seconds) => Timestamp::from_second(seconds).ok(),
        None => entry[text].as_str()?.parse().ok(),
    };
    let start = time("start_time", "starting_at").ok_or("has no time in `start_time` or `starting_at`")?;
    let midnight_s = (start.as_second().div_euclid(DAY_S) + 1) * DAY_S;
    let end_s = time("end_time", "ending_at").map_or(midnight_s, Timestamp::as_second);
    if end_s > midnight_s {
        return Err("covers more than one day; ask the API for buckets of a day".to_owned());
    }
    let day = TimeZone::UTC.to_datetime(start).date();
    bill.days.insert(day);
    for result in entry["results"].as_array().map_or(std::slice::from_ref(entry), Vec::as_slice) {
        let part = |name: &str| result.get(name).filter(|part| part.is_object());
        let group = part("group").unwrap_or(result);
        let figures = part("usage").or(part("cost")).unwrap_or(result);
        let model =
            group["model"].as_str().or(group["line_item"].as_str().map(model_of_item)).unwrap_or_default();
        let counts = TOKENS.iter().filter_map(|json_pointer| figures.pointer(json_pointer)?.as_u64());
        let (amount, currency, digits) = match &figures["amount"] {
            dollars @ Value::Object(_) => (&dollars["value"], &dollars["currency"], COST_DIGITS),
            cents => (cents, &figures["currency"], COST_DIGITS - 2),
        };
        let text = amount.as_str().map_or_else(|| amount.to_string(), str::to_owned);
        let cost =
            parse_scaled(&text, digits).ok_or_else(|| format!("has the amount {amount}, which is no number"));
        let tokens = counts.map(i128::from).reduce(|sum, count| sum + count);
        let cost = (!amount.is_null()).then_some(cost).transpose()?;
        if !bill.pages.results.insert((start.as_second(), result.to_string())) {
            return Err("was read before; name each page only once".to_owned());
        }
        bill.currencies.extend(currency.as_str().map(str::to_uppercase));
        if tokens.is_some() || cost.is_some() {
            // This name is used to detect overlaps. One day and model may have groups on several pages, so use the
            // whole group if there is one.
            let name = part("group").map_or_else(|| family(model), Value::to_string);
            bill.push(Item { day, model: model.to_owned(), tokens, cost }, start.as_second(), name);
        }
    }
    Ok((start.as_second(), end_s))
}
