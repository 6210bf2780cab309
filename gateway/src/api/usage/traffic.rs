//! The tables of `GET /api/usage` about the traffic of the last hours: answered requests by model, and refused requests
//! by tenant, limit and reason.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use holdfast_client::v1::TrafficHour;
use holdfast_proto::documents;
use holdfast_proto::json::{Counts, Instant};

use super::{Figures, Usage, UsageQuery, convert_read_error};
use crate::answer::ErrorAnswer;
use crate::api::JsonApi;

const HOUR_MS: u64 = 3_600_000;
const MODELS: [&str; 7] = ["model", "requests", "tokens", "output_tokens", "micros", "cost", "currency"];
const REFUSALS: [&str; 4] = ["tenant", "limit", "reason", "requests"];

// `..name: T` puts the fields of the document `T` into the same JSON object.
// A field `name?: T` is left out of the JSON if it is blank, such as `None`.
documents! {
    pub(in crate::api) struct Hours {
        at: Instant,
        revision: u64,
        from: Instant,
        hours: u64,
    }

    #[derive(Copy, Default)]
    pub(in crate::api) struct TrafficSums {
        requests: u64,
        tokens: u64,
        /// The part of the tokens that models have written
        output_tokens: u64,
        /// The cost in millionths of the currency
        micros: u64,
    }

    pub(in crate::api) struct ModelUsage {
        ..hours: Hours,
        ..all: TrafficSums,
        #[schemars(extend("enum" = ["models"]))]
        by: &'static str,
        currency: Option<String>,
        lines: Vec<ModelLine>,
    }

    pub(in crate::api) struct ModelLine {
        ..sums: TrafficSums,
        /// `null`: requests without a model, and models without a row of their own
        model: Option<String>,
        #[schemars(range(min = 0))]
        cost?: Option<f64>,
        currency?: Option<String>,
    }

    pub(in crate::api) struct Refusals {
        ..hours: Hours,
        #[schemars(extend("enum" = ["refusals"]))]
        by: &'static str,
        requests: u64,
        lines: Vec<RefusalLine>,
        /// Hours with traffic, the oldest first
        per_hour: Vec<RefusalHour>,
    }

    pub(in crate::api) struct RefusalLine {
        /// `null`: tenants without a row of their own
        tenant: Option<String>,
        /// `null`: a freeze, or limits without a row of their own
        limit: Option<String>,
        #[schemars(extend("enum" = ["frozen", "never fits", "debt", "held", "spent"]))]
        reason: String,
        requests: u64,
    }

    pub(in crate::api) struct RefusalHour {
        from: Instant,
        /// Refused requests by reason
        reasons: Counts,
    }
}

/// Reads the traffic of the last hours, the newest first.
async fn read(api: &JsonApi, query: &UsageQuery) -> Result<(Vec<TrafficHour>, Hours), ErrorAnswer> {
    let hour_start_ms = api.client.ledger_ms() / HOUR_MS * HOUR_MS;
    let from_ms = hour_start_ms.saturating_sub((query.hours - 1) * HOUR_MS);
    let tenant = query.tenant.as_ref().map(|tenant| tenant.as_str());
    let traffic = api.client.traffic(from_ms, tenant).await.map_err(convert_read_error)?;
    let at = Instant(traffic.at_ms);
    let from = Instant(from_ms);
    Ok((traffic.hours, Hours { at, revision: traffic.revision, from, hours: query.hours }))
}

/// The models that have cost most.
pub(super) async fn models(api: &JsonApi, query: &UsageQuery) -> Figures {
    let (traffic, hours) = read(api, query).await?;
    let mut by_model = BTreeMap::<&str, TrafficSums>::new();
    let mut all = TrafficSums::default();
    for row in traffic.iter().flat_map(|hour| &hour.answered) {
        for sums in [by_model.entry(&row.model).or_default(), &mut all] {
            sums.requests = sums.requests.saturating_add(row.requests);
            sums.tokens = sums.tokens.saturating_add(row.tokens);
            sums.output_tokens = sums.output_tokens.saturating_add(row.output_tokens);
            sums.micros = sums.micros.saturating_add(row.micros);
        }
    }
    let mut rows: Vec<_> = by_model.into_iter().collect();
    rows.sort_by_key(|(_, sums)| Reverse((sums.micros, sums.tokens, sums.requests)));
    let currency = api.admission.policy().and_then(|policy| policy.plan().currency.clone());
    let to_row = |(model, sums): (&str, TrafficSums)| {
        let cost = currency.is_some().then_some(sums.micros as f64 / 1e6);
        ModelLine { sums, model: to_optional_name(model), cost, currency: currency.clone() }
    };
    let lines = rows.into_iter().take(query.most as usize).map(to_row).collect();
    Ok((Usage::Models(ModelUsage { hours, all, by: "models", currency, lines }), MODELS.into()))
}

/// Who was refused most often, by what, and why.
pub(super) async fn refusals(api: &JsonApi, query: &UsageQuery) -> Figures {
    let (traffic, hours) = read(api, query).await?;
    let refused = traffic.iter().flat_map(|hour| &hour.refused);
    let mut rows = sum_by_key(refused.map(|row| ([&row.tenant, &row.limit, &row.reason], row.requests)));
    rows.sort_by_key(|(_, requests)| Reverse(*requests));
    let requests = rows.iter().fold(0_u64, |sum, (_, requests)| sum.saturating_add(*requests));
    let to_row = |([tenant, limit, reason], requests): ([&String; 3], u64)| RefusalLine {
        tenant: to_optional_name(tenant),
        limit: to_optional_name(limit),
        reason: reason.clone(),
        requests,
    };
    let hour = |hour: &TrafficHour| RefusalHour {
        from: Instant(hour.start_ms),
        reasons: sum_by_key(hour.refused.iter().map(|row| (&row.reason, row.requests))).into_iter().collect(),
    };
    let lines = rows.into_iter().take(query.most as usize).map(to_row).collect();
    let per_hour = traffic.iter().rev().map(hour).collect();
    Ok((Usage::Refusals(Refusals { hours, by: "refusals", requests, lines, per_hour }), REFUSALS.into()))
}

/// The sum for each key, in the order of the keys.
fn sum_by_key<K: Ord>(counts: impl Iterator<Item = (K, u64)>) -> Vec<(K, u64)> {
    let mut sums = BTreeMap::<K, u64>::new();
    for (key, count) in counts {
        let sum = sums.entry(key).or_default();
        *sum = sum.saturating_add(count);
    }
    sums.into_iter().collect()
}

/// An empty name from the ledger means either no name, or all names for which the ledger had no separate row.
fn to_optional_name(name: &str) -> Option<String> {
    (!name.is_empty()).then(|| name.to_owned())
}
