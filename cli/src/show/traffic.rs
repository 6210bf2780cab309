//! Adds up and formats the requests that gateways have counted, for `holdfast top`: the usage of each model, and the
//! refusals.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use holdfast_proto::v1;
use serde_json::Value;

use super::Money;
use super::unit_name;
use super::words::{instant, name};
use crate::output::{Rows, document, group_digits};

/// The label for traffic that has no name, or for which the ledger had no room for a separate row.
const OTHERS: &str = "(others)";

/// The sums of an answer, by model or by who was refused.
pub struct Traffic {
    /// The start of the first hour.
    from_ms: u64,
    hours: u64,
    at_ms: u64,
    revision: u64,
    /// By model; the most expensive one first, then the one with the most tokens.
    models: Vec<v1::AnsweredTraffic>,
    /// By tenant, limit and reason; the most frequent first.
    refusals: Vec<v1::RefusedTraffic>,
}

impl Traffic {
    /// Adds up the traffic of `hours` hours, starting at `from_ms`.
    pub fn from_response(answer: &v1::ListTrafficResponse, from_ms: u64, hours: u64) -> Traffic {
        let mut models: BTreeMap<&str, v1::AnsweredTraffic> = BTreeMap::new();
        let mut refusals: BTreeMap<[&str; 3], u64> = BTreeMap::new();
        for hour in &answer.hours {
            for one in &hour.answered {
                let sum = models.entry(&one.model).or_default();
                sum.requests = sum.requests.saturating_add(one.requests);
                sum.tokens = sum.tokens.saturating_add(one.tokens);
                sum.output_tokens = sum.output_tokens.saturating_add(one.output_tokens);
                sum.micros = sum.micros.saturating_add(one.micros);
            }
            for one in &hour.refused {
                let sum = refusals.entry([&one.tenant, &one.limit, &one.reason]).or_default();
                *sum = sum.saturating_add(one.requests);
            }
        }
        let model = |(model, sum): (&str, v1::AnsweredTraffic)| v1::AnsweredTraffic {
            model: model.to_owned(),
            ..sum
        };
        let mut models: Vec<_> = models.into_iter().map(model).collect();
        models.sort_by_key(|sum| Reverse((sum.micros, sum.tokens, sum.requests)));
        let refused = |([tenant, limit, reason], requests): ([&str; 3], u64)| v1::RefusedTraffic {
            tenant: tenant.to_owned(),
            limit: limit.to_owned(),
            reason: reason.to_owned(),
            requests,
        };
        let mut refusals: Vec<_> = refusals.into_iter().map(refused).collect();
        refusals.sort_by_key(|sum| Reverse(sum.requests));
        let at_ms = answer.at_ms;
        let revision = answer.revision;
        Traffic { from_ms, hours, at_ms, revision, models, refusals }
    }

    /// The models as a JSON document, at most `most`.
    pub fn models_document(&self, most: usize, money: &Money) -> Value {
        let models = self.models.iter().take(most).map(|sum| {
            let v1::AnsweredTraffic { requests, tokens, output_tokens, micros, .. } = sum;
            document! { model: name_to_json(&sum.model), requests, tokens, output_tokens, micros }
        });
        let mut document = self.document("models", models.collect());
        document["currency"] = money.plan().and_then(|plan| plan.currency.as_deref()).into();
        document
    }

    /// The refusals as a JSON document, at most `most`.
    pub fn refusals_document(&self, most: usize) -> Value {
        let refusals = self.refusals.iter().take(most).map(|sum| {
            let tenant = name_to_json(&sum.tenant);
            let limit = name_to_json(&sum.limit);
            document! { tenant, limit, reason: sum.reason, requests: sum.requests }
        });
        self.document("refusals", refusals.collect())
    }

    /// The JSON document. It uses the field names of the gateway's `GET /api/usage`.
    fn document(&self, by: &str, lines: Value) -> Value {
        let Traffic { from_ms, hours, at_ms, revision, .. } = self;
        document! { by, from: instant(*from_ms), hours, at: instant(*at_ms), revision, lines }.into()
    }

    /// The text if there are no figures. `what`: the requests that are missing.
    fn empty_text(&self, what: &str) -> String {
        format!("gateways have reported no {what} requests since {}\n", instant(self.from_ms))
    }

    /// The models as text, at most `most`.
    pub fn models_text(&self, most: usize, money: &Money) -> String {
        if self.models.is_empty() {
            return self.empty_text("answered");
        }
        let since = instant(self.from_ms);
        let micros = v1::Unit::Micros as i32;
        let mut rows = Rows::new(["model", "requests", unit_name::of_tokens(), "written", "cost"]);
        for sum in self.models.iter().take(most) {
            rows.add([
                name_or_others(&sum.model),
                group_digits(sum.requests),
                group_digits(sum.tokens),
                group_digits(sum.output_tokens),
                money.amount(micros, sum.micros),
            ]);
        }
        let sum =
            |of: fn(&v1::AnsweredTraffic) -> u64| self.models.iter().map(of).fold(0, u64::saturating_add);
        let requests = sum(|one| one.requests);
        let cost = sum(|one| one.micros);
        // Without prices in the plan, nothing has a cost.
        let cost = if cost > 0 { format!(", {}", money.with_unit(micros, cost)) } else { String::new() };
        let head = format!("since {since}: {} requests{cost}", group_digits(requests));
        format!("{head}{}\n\n{}", describe_omitted_rows(self.models.len(), most), rows.text())
    }

    /// The refusals as text, at most `most`.
    pub fn refusals_text(&self, most: usize) -> String {
        if self.refusals.is_empty() {
            return self.empty_text("refused");
        }
        let since = instant(self.from_ms);
        let mut rows = Rows::new(["tenant", "limit", "reason", "requests"]);
        for sum in self.refusals.iter().take(most) {
            // No limit causes a freeze, or the lack of a price.
            let has_none = sum.reason == "frozen" || sum.reason.starts_with(holdfast_proto::usage::NO_PRICE);
            let limit =
                if has_none && sum.limit.is_empty() { String::new() } else { name_or_others(&sum.limit) };
            rows.add([name_or_others(&sum.tenant), limit, sum.reason.clone(), group_digits(sum.requests)]);
        }
        let requests = self.refusals.iter().map(|sum| sum.requests).fold(0, u64::saturating_add);
        let plural = if requests == 1 { "" } else { "s" };
        let head = format!("since {since}: {} refused request{plural}", group_digits(requests));
        format!("{head}{}\n\n{}", describe_omitted_rows(self.refusals.len(), most), rows.text())
    }
}

/// Converts a name to JSON. An empty name becomes null.
fn name_to_json(text: &str) -> Value {
    if text.is_empty() { Value::Null } else { text.into() }
}

fn name_or_others(text: &str) -> String {
    if text.is_empty() { OTHERS.to_owned() } else { name(text) }
}

/// Says how many rows are left out.
fn describe_omitted_rows(rows: usize, most: usize) -> String {
    if rows > most { format!(", the first {most} of {rows} rows") } else { String::new() }
}

#[cfg(test)]
mod tests {

    use super::*;

    fn answer() -> v1::ListTrafficResponse {
        let answered = |tenant: &str, model: &str, requests: u64, micros: u64| v1::AnsweredTraffic {
            tenant: tenant.into(),
            model: model.into(),
            requests,
            tokens: 100 * requests,
            output_tokens: 10 * requests,
            micros,
        };
        let refused = |limit: &str, reason: &str, requests: u64| v1::RefusedTraffic {
            tenant: "acme".into(),
            limit: limit.into(),
            reason: reason.into(),
            requests,
        };
        let hours = vec![
            v1::TrafficHour {
                start_ms: 3_600_000,
                answered: vec![answered("acme", "large", 2, 50), answered("beta", "", 9, 0)],
                refused: vec![refused("qps", "spent", 3), refused("", "frozen", 4)],
            },
            v1::TrafficHour {
                start_ms: 0,
                answered: vec![answered("beta", "large", 1, 10), answered("acme", "@cf/small", 5, 7)],
                refused: vec![refused("qps", "spent", 2), refused("", "spent", 1)],
            },
        ];
        v1::ListTrafficResponse { revision: 1, at_ms: 4_000_000, hours }
    }

    #[test]
    fn models_are_added_up_over_tenants_and_hours() {
        let traffic = Traffic::from_response(&answer(), 0, 2);
        assert_eq!(
            traffic.models_text(2, &Money::default()),
            "since 1970-01-01T00:00:00Z: 17 requests, 67 micros, the first 2 of 3 rows\n\n\
             MODEL        REQUESTS  TOKENS  WRITTEN  COST\n\
             large               3     300       30    60\n\
             \"@cf/small\"         5     500       50     7\n"
        );
        let document = traffic.models_document(3, &Money::default());
        assert_eq!(
            (&document["lines"][0]["micros"], &document["lines"][2]["model"]),
            (&60.into(), &Value::Null)
        );
    }

    #[test]
    fn refusals_name_tenant_limit_and_reason() {
        let traffic = Traffic::from_response(&answer(), 0, 2);
        assert_eq!(
            traffic.refusals_text(9),
            "since 1970-01-01T00:00:00Z: 10 refused requests\n\n\
             TENANT  LIMIT     REASON  REQUESTS\n\
             acme    qps       spent          5\n\
             acme              frozen         4\n\
             acme    (others)  spent          1\n"
        );
        assert_eq!(traffic.refusals_document(1)["lines"].as_array().map(Vec::len), Some(1));
        let none = Traffic::from_response(&v1::ListTrafficResponse::default(), 0, 24);
        assert!(none.refusals_text(9).contains("no refused requests"));
    }
}
