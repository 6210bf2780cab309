//! What the gateway adds to the usage record, and how callers read it over HTTP.

mod details;
mod misplaced_keys;
mod reading;
mod runs;
mod waiting;

use serde_json::{Value, json};

use crate::api::reservations::with;
use crate::cluster::eventually;
use crate::world::RunningGateway;

const TRACE_ID: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
const TRACEPARENT: (&str, &str) = ("traceparent", "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01");

const PRICED: &str = "  money: { scope: tenant, unit: micros, period: { limit: 100 EUR, every: lifetime } }
  tokens: { scope: tenant, unit: tokens, period: { limit: 100_000, every: lifetime } }
prices:
  models: { large: { input: 2 EUR, cached: 0.5 EUR, output: 10 EUR } }
";

/// Orders for 60 tokens of the prompt, 20 of them cached, and 40 of the completion. They cost 490 millionths.
fn hundred_tokens() -> Value {
    json!({"stand_in_prompt_tokens": 60, "stand_in_cached_tokens": 20, "stand_in_tokens": 40})
}

/// Waits until the record has at least so many rows of a query, and returns them, the oldest first. There must be no more.
pub async fn rows(gateway: &RunningGateway, query: &str, count: usize) -> Vec<Value> {
    let what = format!("the record has {count} rows with {query}");
    let rows = eventually(&what, async || {
        let page = gateway.get(&format!("/api/usage/rows?order=oldest&most=1000&{query}"), &[]).await;
        let page = (page.status != 503).then(|| with(200, &page))?;
        Some(page["rows"].as_array().unwrap().clone()).filter(|rows| rows.len() >= count)
    });
    let rows = rows.await;
    assert_eq!(rows.len(), count, "{rows:#?}");
    rows
}

/// A sum over all rows of a query.
async fn sum(gateway: &RunningGateway, query: &str, name: &str) -> u64 {
    let report = with(200, &gateway.get(&format!("/api/usage/report?{query}"), &[]).await);
    report["lines"].as_array().unwrap().iter().map(|line| line[name].as_u64().unwrap()).sum()
}

/// Asserts that a row has these columns. `null`: it has no value there.
#[track_caller]
fn assert_has(row: &Value, wanted: Value) {
    for (name, value) in wanted.as_object().unwrap() {
        assert_eq!(&row[name], value, "{name} in {row:#}");
    }
}
