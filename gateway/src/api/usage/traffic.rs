//! The last hours: answered requests by model, and refused ones by tenant, limit and reason.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use holdfast_client::v1::{ListTrafficResponse, TrafficHour};
use holdfast_proto::figures::why_no_traffic;
use holdfast_proto::json::{instant, put_u64};
use serde_json::{Map, Value};

use super::subjects::heading;
use super::{Usage, UsageQuery, of_read};
use crate::answer::ErrorAnswer;
use crate::api::JsonApi;

const HOUR_MS: u64 = 3_600_000;
const MODELS: [&str; 7] = ["model", "requests", "tokens", "output_tokens", "micros", "cost", "currency"];
const REFUSALS: [&str; 4] = ["tenant", "limit", "reason", "requests"];

/// Sums of answered requests.
#[derive(Clone, Copy, Debug, Default)]
struct TrafficSums {
    requests: u64,
    tokens: u64,
    output_tokens: u64,
    micros: u64,
}

impl TrafficSums {
    fn add(&mut self, other: TrafficSums) {
        self.requests = self.requests.saturating_add(other.requests);
        self.tokens = self.tokens.saturating_add(other.tokens);
        self.output_tokens = self.output_tokens.saturating_add(other.output_tokens);
        self.micros = self.micros.saturating_add(other.micros);
    }

    fn put(self, object: &mut Map<String, Value>) {
        put_u64(object, "requests", self.requests);
        put_u64(object, "tokens", self.tokens);
        put_u64(object, "output_tokens", self.output_tokens);
        put_u64(object, "micros", self.micros);
    }
}

/// Reads the traffic of the last hours. Also returns the start of the first one.
async fn read(api: &JsonApi, asked: &UsageQuery) -> Result<(ListTrafficResponse, u64), ErrorAnswer> {
    let running_ms = api.client.ledger_ms() / HOUR_MS * HOUR_MS;
    let from_ms = running_ms.saturating_sub((asked.hours - 1) * HOUR_MS);
    let tenant = asked.tenant.as_ref().map(|tenant| tenant.as_str());
    let traffic = api.client.traffic(from_ms, tenant).await.map_err(of_read)?;
    Ok((traffic, from_ms))
}

async fn about(
    api: &JsonApi,
    by: &str,
    asked: &UsageQuery,
    traffic: &ListTrafficResponse,
    from_ms: u64,
) -> Map<String, Value> {
    let mut about = heading(by, traffic.revision, traffic.at_ms);
    about.insert("from".into(), instant(from_ms).into());
    if traffic.hours.is_empty()
        && let Ok(status) = api.client.upgrade_status().await
        && let Some(why) = why_no_traffic(&status)
    {
        about.insert("note".into(), why.into());
    }
    put_u64(&mut about, "hours", asked.hours);
    about
}

/// The models that have cost most.
pub(super) async fn models(api: &JsonApi, asked: &UsageQuery) -> Result<Usage, ErrorAnswer> {
    let (traffic, from_ms) = read(api, asked).await?;
    let (mut by_model, mut all) = (BTreeMap::<&str, TrafficSums>::new(), TrafficSums::default());
    for row in traffic.hours.iter().flat_map(|hour| &hour.answered) {
        let sums = TrafficSums {
            requests: row.requests,
            tokens: row.tokens,
            output_tokens: row.output_tokens,
            micros: row.micros,
        };
        by_model.entry(&row.model).or_default().add(sums);
        all.add(sums);
    }
    let mut rows: Vec<_> = by_model.into_iter().collect();
    rows.sort_by_key(|(_, sums)| Reverse((sums.micros, sums.tokens, sums.requests)));
    let currency = api.admission.policy().and_then(|policy| policy.plan().currency.clone());
    let line = |(model, sums): (&str, TrafficSums)| {
        let mut line = Map::new();
        line.insert("model".into(), named(model));
        sums.put(&mut line);
        if let Some(currency) = &currency {
            line.insert("cost".into(), (sums.micros as f64 / 1e6).into());
            line.insert("currency".into(), currency.as_str().into());
        }
        line
    };
    let lines = rows.into_iter().take(asked.most as usize).map(line).collect();
    let mut about = about(api, "models", asked, &traffic, from_ms).await;
    about.insert("currency".into(), currency.into());
    all.put(&mut about);
    Ok(Usage { lines, about, columns: MODELS.into() })
}

/// Who was refused most often, by what, and why.
pub(super) async fn refusals(api: &JsonApi, asked: &UsageQuery) -> Result<Usage, ErrorAnswer> {
    let (traffic, from_ms) = read(api, asked).await?;
    let mut rows = BTreeMap::<[&str; 3], u64>::new();
    for row in traffic.hours.iter().flat_map(|hour| &hour.refused) {
        let sum = rows.entry([&row.tenant, &row.limit, &row.reason]).or_default();
        *sum = sum.saturating_add(row.requests);
    }
    let mut rows: Vec<_> = rows.into_iter().collect();
    rows.sort_by_key(|(_, requests)| Reverse(*requests));
    let line = |([tenant, limit, reason], requests): ([&str; 3], u64)| {
        let mut line = Map::new();
        line.insert("tenant".into(), named(tenant));
        line.insert("limit".into(), named(limit));
        line.insert("reason".into(), reason.into());
        put_u64(&mut line, "requests", requests);
        line
    };
    let all = rows.iter().fold(0_u64, |sum, (_, requests)| sum.saturating_add(*requests));
    let lines = rows.into_iter().take(asked.most as usize).map(line).collect();
    let mut about = about(api, "refusals", asked, &traffic, from_ms).await;
    put_u64(&mut about, "requests", all);
    // The newest hour comes first.
    about.insert("per_hour".into(), traffic.hours.iter().rev().map(hour).collect());
    Ok(Usage { lines, about, columns: REFUSALS.into() })
}

/// The refusals of one hour, by reason.
fn hour(hour: &TrafficHour) -> Value {
    let mut reasons = BTreeMap::<&str, u64>::new();
    for row in &hour.refused {
        let sum = reasons.entry(&row.reason).or_default();
        *sum = sum.saturating_add(row.requests);
    }
    let mut document = Map::new();
    document.insert("from".into(), instant(hour.start_ms).into());
    let mut counts = Map::new();
    for (reason, requests) in reasons {
        put_u64(&mut counts, reason, requests);
    }
    document.insert("reasons".into(), counts.into());
    document.into()
}

/// An empty name from the ledger means either no name, or all names for which the ledger had no separate row.
fn named(name: &str) -> Value {
    if name.is_empty() { Value::Null } else { name.into() }
}
