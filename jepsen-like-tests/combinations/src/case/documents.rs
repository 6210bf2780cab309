//! Writes a setup as the plan and the configuration that the product reads.

use std::path::Path;

use holdfast_gateway::{Dialect, GatewayConfig};
use serde_json::{Value, json};

use super::names::{Model, REQUEST_LABEL};
use super::setup::{
    COMPLETION_TOKENS, DEFAULT_WAIT_MS, Limit, LimitKind, OnUnavailable, OutputWeight, Price, Setup, TOTAL,
    Upstream,
};

/// The period of all budgets. It is counted from 1970.
pub const BUDGET_DAYS: u64 = 366;

pub const FIRST_PLAN: &str = include_str!("../../../../scripts/plans/up.yaml");

impl Setup {
    pub fn list_routes(&self) -> &'static [&'static str] {
        if self.routes.large_tokens_max.is_some() { &["large", "all"] } else { &["all"] }
    }

    /// The plan as YAML, with one line for each route, limit and price.
    pub fn write_plan(&self) -> String {
        if self.is_first_plan {
            return self.write_first_plan();
        }
        let mut lines = vec![
            "schema: admissionBudget.v1".to_owned(),
            "currency: USD".to_owned(),
            "expiring_grace: 100ms".to_owned(),
            format!("labels: {{ {REQUEST_LABEL}: {{ from: caller }} }}"),
            "routes:".to_owned(),
        ];
        lines.extend(self.list_routes().iter().map(|name| format!("  - {}", self.describe_route(name))));
        lines.push("limits:".to_owned());
        lines.extend(self.limits.iter().map(|limit| format!("  {}: {}", limit.id, describe_limit(limit))));

        // A cloud's spelling has a price only in a plan that also prices unknown models.
        lines.push("prices:\n  unknown: { input: 1 USD, output: 1 USD }\n  models:".to_owned());
        for (model, price) in &self.prices {
            lines.push(self.write_price_entry(model.name(), *price));
        }
        for (spelling, price) in &self.spelling_prices {
            lines.push(self.write_price_entry(spelling, *price));
        }
        if !self.allowed.is_empty() {
            lines.push("allowed_models:".to_owned());
        }
        for (key, names) in &self.allowed {
            lines.push(format!("  {key}: {}", json!({"match": {"labels": {"key": key}}, "models": names})));
        }
        if self.has_unit_name {
            for line in &mut lines {
                *line = line
                    .replace(r#""unit":"tokens""#, r#""unit":"credits""#)
                    .replace(r#""tokens":"#, r#""credits":"#);
            }
            lines.push("unit_name: credits\nrefusal_advice: buy more".to_owned());
        }
        lines.join("\n") + "\n"
    }

    /// The first plan with the team's budget, and with what the oracle needs: its label, its total, and periods that do not end.
    fn write_first_plan(&self) -> String {
        let mut plan = FIRST_PLAN
            .replace("\nlabels:\n", &format!("\nlabels:\n  {REQUEST_LABEL}: {{ from: caller }}\n"))
            .replace("every: month", &format!("every: {BUDGET_DAYS}d"));
        for limit in &self.limits {
            plan = match limit.id.as_str() {
                TOTAL => {
                    plan.replace("\nlimits:\n", &format!("\nlimits:\n  {TOTAL}: {}\n", describe_limit(limit)))
                }
                "team-month" => plan.replace("limit: 500 USD", &format!("limit: {}", limit.amount)),
                _ => plan,
            };
        }
        plan
    }

    fn write_price_entry(&self, name: &str, price: Price) -> String {
        let mut entry = json!(price);
        if self.has_upstream_prices {
            let when =
                self.upstreams.iter().map(|upstream| (format!("upstream={}", upstream.name), json!(price)));
            entry = json!(price.scale(300));
            entry["when"] = Value::from_iter(when);
        }
        if self.has_dated_prices {
            let mut ended = json!(price.scale(700));
            ended["from"] = json!({"2020-01-01": entry, "9000-01-01": price.scale(10)});
            entry = ended;
        }
        if self.final_model.is_some_and(|model| model.name() == name) {
            entry["final"] = true.into();
        }
        if let Some(input_max) = self.input_max {
            entry["input_max"] = input_max.into();
        }
        if let Some(output_max) = self.find_stated_max(name) {
            entry["output_max"] = output_max.into();
        }
        format!("    {name:?}: {entry}")
    }

    fn describe_route(&self, name: &str) -> Value {
        let routes = &self.routes;
        let mut route =
            json!({"name": name, "match": {"route": "*"}, "on_unavailable": routes.on_unavailable});
        route["hold_ttl"] = routes.hold_ttl_ms.into();
        if name == "large" {
            route["match"]["model"] = Model::Large.name().into();
            route["reservation_max"] = json!({"tokens": routes.large_tokens_max});
        }
        if routes.on_unavailable == OnUnavailable::Shard {
            let tokens = 3_000 * routes.shard_factor.unwrap_or(1);
            route["emergency"] = json!({
                "per_gateway_max": {"requests": 20, "tokens": tokens},
                "total_max": {"requests": 40, "tokens": 2 * tokens},
            });
        }
        if routes.is_dry_run {
            route["rollout"] = "shadow".into();
        }
        if routes.min_tokens > 0 {
            route["min_tokens"] = routes.min_tokens.into();
        }
        if let Some(degrade) = &routes.degrade {
            route["degrade"]["light"]["model"][Model::Large.name()] = degrade.cheaper.name().into();
            if let Some(max_tokens) = degrade.max_tokens {
                route["degrade"]["light"]["max_tokens"] = max_tokens.into();
            }
        }
        route
    }

    /// The settings that both gateways share. `find_url` gives the address of an upstream.
    pub fn write_config(&self, key_file: &Path, find_url: impl Fn(&str) -> String) -> GatewayConfig {
        let describe = |upstream: &Upstream| holdfast_gateway::Upstream {
            name: upstream.name.clone(),
            url: find_url(&upstream.name),
            dialect: Dialect::Both,
            models: upstream.models.iter().flat_map(|model| model.spellings()).map(str::to_owned).collect(),
            aliases: upstream.list_aliases().map(|(alias, name)| (alias.to_owned(), name.into())).collect(),
            weight: upstream.weight,
            api_key_file: key_file.to_owned(),
            headers_file: [("x-subscription".to_owned(), key_file.to_owned())].into(),
            first_byte_ms: self.first_byte_ms,
            finish_abandoned_streams: upstream.finishes_abandoned_streams,
            retry_wait_ms_max: if upstream.retries { 1_000 } else { 0 },
            ..holdfast_gateway::Upstream::default()
        };
        let mut config = GatewayConfig {
            upstreams: self.upstreams.iter().map(describe).collect(),
            fallbacks: self.fallbacks.clone(),
            shard_round_ms: 200,
            ..GatewayConfig::default()
        };
        config.ledger.deadline_ms = self.ledger_deadline_ms;
        if self.has_defaults {
            // Beside the address and the keys, only the ledger's deadline is set. A busy machine would miss the usual one.
            let holdfast_gateway::Upstream { name, url, dialect, api_key_file, headers_file, .. } =
                describe(&self.upstreams[0]);
            let upstream = holdfast_gateway::Upstream {
                name,
                url,
                dialect,
                api_key_file,
                headers_file,
                ..Default::default()
            };
            return GatewayConfig {
                upstreams: vec![upstream],
                ledger: config.ledger,
                ..GatewayConfig::default()
            };
        }
        config.ledger.breaker_failures = 2;
        config.requests.completion_tokens = COMPLETION_TOKENS;
        config
    }
}

fn describe_limit(limit: &Limit) -> Value {
    let mut entry = json!({"scope": limit.scope, "unit": limit.unit});
    match limit.kind {
        LimitKind::Budget => {
            entry["period"] = json!({"limit": limit.amount, "every": format!("{BUDGET_DAYS}d")})
        }
        LimitKind::Rate { per_second } => {
            entry["bucket"] = json!({"amount": per_second, "burst": limit.amount})
        }
        LimitKind::Cap => entry["concurrency"] = limit.amount.into(),
    }
    if limit.is_hard_stop {
        entry["ladder"] = "none".into();
    }
    if let Some(model) = &limit.model {
        entry["match"]["model"] = model.as_str().into();
    }
    if let Some(upstream) = &limit.upstream {
        entry["match"]["upstream"] = upstream.as_str().into();
    }
    match (limit.wait_max_ms, limit.kind) {
        (Some(DEFAULT_WAIT_MS), LimitKind::Budget) => {}
        (None, LimitKind::Budget) => entry["wait_max"] = 0.into(),
        (Some(wait_max_ms), _) => entry["wait_max"] = wait_max_ms.into(),
        (None, _) => {}
    }
    if let Some(counts) = limit.counts {
        let output = match counts.output {
            OutputWeight::Factor(factor) => json!(factor),
            OutputWeight::MaxTokens => json!("max_tokens"),
        };
        entry["counts"] = json!({"cached": counts.cached, "output": output});
    }
    entry
}
