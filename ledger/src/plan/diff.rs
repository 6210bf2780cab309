//! The differences between two plans.
//!
//! Both plans are written as facts (thing, attribute, value) in the words of the document. Then the facts are compared.

use std::collections::BTreeMap;
use std::fmt;

use super::bill::write_conditions;
use crate::exact::Exact;
use crate::ids::{Quoted, is_within_id};
use crate::plan::{
    Audience, Ceilings, Label, LabelSource, Ladder, Limit, Match, ModelList, Override, Overrides, Plan,
    Price, PriceBook, Rate, Rewrite, Rollout, RolloutBy, Route, Rule, Shape, TOKENS_PER_PRICE, TenantRecord,
    TokenWeights, UnknownPrice,
};
use crate::unit::Amounts;

/// One difference between two plans.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// Where, in the words of the document: `limits.tenant-qps.amount`. If a whole thing is added or removed, this is one
    /// change with the path of the thing.
    pub path: String,
    /// The value before; `None`: added.
    pub before: Option<String>,
    /// The value after; `None`: removed.
    pub after: Option<String>,
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Change { path, before, after } = self;
        match (before, after) {
            (Some(before), Some(after)) => write!(f, "~ {path}: {before} → {after}"),
            (None, Some(after)) => write!(f, "+ {path}: {after}"),
            (Some(before), None) => write!(f, "- {path}: {before}"),
            (None, None) => write!(f, "  {path}"),
        }
    }
}

/// Attributes of one thing.
type Facts = BTreeMap<String, String>;

impl Plan {
    /// What `other` changes compared to this plan, sorted by path. Empty exactly if the plans are equal.
    pub fn diff(&self, other: &Plan) -> Vec<Change> {
        let before = self.facts(other);
        let after = other.facts(self);
        let mut changes = Vec::new();
        for (thing, old) in &before {
            match after.get(thing) {
                Some(new) => compare(thing, old, new, &mut changes),
                None => {
                    changes.push(Change { path: thing.clone(), before: Some(write_facts(old)), after: None })
                }
            }
        }
        for (thing, new) in after.iter().filter(|(thing, _)| !before.contains_key(*thing)) {
            changes.push(Change { path: thing.clone(), before: None, after: Some(write_facts(new)) });
        }
        changes.sort_by(|a, b| a.path.cmp(&b.path));
        changes
    }

    /// The facts of each thing in the plan, by the path of the thing. Leaves out the tenants that are the same in `other`,
    /// since there may be thousands.
    fn facts(&self, other: &Plan) -> BTreeMap<String, Facts> {
        let mut things = BTreeMap::new();
        // The empty path stands for the plan itself.
        things.insert(String::new(), self.top_level_facts());
        things.extend(self.prices.iter().map(|prices| ("prices".to_owned(), price_facts(prices))));
        things
            .extend(self.routes.iter().map(|route| (format!("routes.{:?}", route.name), route_facts(route))));
        things.extend(self.limits.iter().map(|limit| (format!("limits.{}", limit.id), limit_facts(limit))));
        for (name, list) in &self.allowed_models {
            things.insert(format!("allowed_models.{name}"), model_list_facts(list));
        }
        for (tier, overrides) in &self.tiers {
            let mut facts = Facts::new();
            put_overrides(&mut facts, "limits", overrides);
            put(&mut facts, "weight", self.weights.get(tier));
            things.insert(format!("tiers.{tier}"), facts);
        }
        things.extend(self.labels.iter().map(|(name, label)| (format!("labels.{name}"), label_facts(label))));
        for (tenant, record) in &self.tenants {
            if other.tenants.get(tenant) == Some(record)
                && other.tenant_labels.get(tenant) == self.tenant_labels.get(tenant)
            {
                continue;
            }
            let mut facts = record_facts(record);
            for (label, value) in self.tenant_labels.get(tenant).iter().flat_map(|labels| labels.iter()) {
                put(&mut facts, &format!("labels.{label}"), Some(Quoted(value)));
            }
            things.insert(format!("tenants.{tenant:?}"), facts);
        }
        things
    }

    fn top_level_facts(&self) -> Facts {
        let mut facts = Facts::new();
        put(&mut facts, "currency", self.currency.as_ref());
        put(&mut facts, "unit_name", self.wording.unit_name.as_ref());
        put(&mut facts, "refusal_advice", self.wording.refusal_advice.as_ref());
        put(&mut facts, "id_window", Some(format!("{} ms", self.id_window_ms)));
        put(&mut facts, "expiring_grace", Some(format!("{} ms", self.expiring_grace_ms)));
        put(&mut facts, "events_kept", Some(format!("{} ms", self.events_kept_ms)));
        put(&mut facts, "statements_kept", Some(format!("{} ms", self.statements_kept_ms)));
        let Ceilings { tenant_share_percent, open_reservations, reservations, accounts } = self.ceilings;
        put(&mut facts, "ceilings.tenant_share", Some(format!("{tenant_share_percent}%")));
        put(&mut facts, "ceilings.open_reservations", Some(open_reservations));
        put(&mut facts, "ceilings.reservations", Some(reservations));
        put(&mut facts, "ceilings.accounts", Some(accounts));
        put(&mut facts, "defaults.tier", self.default_tier.as_ref());
        let order: Vec<_> = self.routes.iter().map(|route| format!("{:?}", route.name)).collect();
        put(&mut facts, "routes", Some(order.join(", ")));
        put_overrides(&mut facts, "defaults.user.limits", &self.default_user);
        facts
    }
}

fn compare(thing: &str, old: &Facts, new: &Facts, changes: &mut Vec<Change>) {
    let keys = old.keys().chain(new.keys().filter(|key| !old.contains_key(*key)));
    for key in keys.filter(|key| old.get(*key) != new.get(*key)) {
        let path = if thing.is_empty() { key.clone() } else { format!("{thing}.{key}") };
        changes.push(Change { path, before: old.get(key).cloned(), after: new.get(key).cloned() });
    }
}

fn write_facts(facts: &Facts) -> String {
    let written: Vec<_> = facts.iter().map(|(key, value)| format!("{key}: {value}")).collect();
    if written.is_empty() { "{}".to_owned() } else { written.join(", ") }
}

fn put(facts: &mut Facts, key: &str, value: Option<impl fmt::Display>) {
    if let Some(value) = value {
        facts.insert(key.to_owned(), value.to_string());
    }
}

fn put_overrides(facts: &mut Facts, path: &str, overrides: &Overrides) {
    for (limit, limit_override) in overrides {
        let value = match limit_override {
            Override::Unlimited => "unlimited".to_owned(),
            Override::Amount { amount, burst: None } => amount.to_string(),
            Override::Amount { amount, burst: Some(burst) } => format!("{amount}, burst {burst}"),
        };
        facts.insert(format!("{path}.{limit}"), value);
    }
}

fn record_facts(record: &TenantRecord) -> Facts {
    let TenantRecord { tier, overrides, users, anchor } = record;
    let mut facts = Facts::new();
    put(&mut facts, "tier", tier.as_ref());
    put(&mut facts, "anchor", anchor.as_ref());
    put_overrides(&mut facts, "limits", overrides);
    for (user, overrides) in users {
        if overrides.is_empty() {
            put(&mut facts, &format!("users.{user:?}"), Some("{}"));
        }
        put_overrides(&mut facts, &format!("users.{user:?}.limits"), overrides);
    }
    facts
}

/// Formats a pattern for a list. Like the `Debug` form of names, adds quotes if the end of the pattern would be unclear.
fn show_pattern(pattern: &str) -> String {
    if is_within_id(pattern.trim_suffix('*')) { pattern.to_owned() } else { Quoted(pattern).to_string() }
}

fn put_match(facts: &mut Facts, matches: &Match) {
    let Match { route, model, region } = matches;
    for (key, patterns) in [("match.route", route), ("match.model", model), ("match.region", region)] {
        put_patterns(facts, key, patterns);
    }
}

fn put_audience(facts: &mut Facts, audience: &Audience) {
    put_patterns(facts, "match.tenant", &audience.tenant);
    put_patterns(facts, "match.tier", &audience.tier);
    for (label, patterns) in &audience.labels {
        put_patterns(facts, &format!("match.labels.{label}"), patterns);
    }
}

fn put_patterns(facts: &mut Facts, key: &str, patterns: &[String]) {
    let patterns: Vec<_> = patterns.iter().map(|pattern| show_pattern(pattern)).collect();
    put(facts, key, (!patterns.is_empty()).then(|| patterns.join(", ")));
}

fn label_facts(label: &Label) -> Facts {
    let Label { source, headers, required, values, idle_ms, values_max } = label;
    let mut facts = Facts::new();
    put(&mut facts, "from", Some(source.as_str()));
    put(&mut facts, "header", (!headers.is_empty()).then(|| headers.join(", ")));
    put(&mut facts, "required", required.then_some(true));
    let values: Vec<_> = values.iter().map(|value| Quoted(value).to_string()).collect();
    put(&mut facts, "values", (!values.is_empty()).then(|| values.join(", ")));
    put(&mut facts, "idle", idle_ms.map(|ms| format!("{ms} ms")));
    put(&mut facts, "values_max", (*source != LabelSource::Tenant).then_some(values_max));
    facts
}

fn model_list_facts(list: &ModelList) -> Facts {
    let ModelList { audience, users, models } = list;
    let mut facts = Facts::new();
    put_audience(&mut facts, audience);
    put_patterns(&mut facts, "match.user", users);
    put_patterns(&mut facts, "models", models);
    facts
}

fn put_amounts(facts: &mut Facts, path: &str, amounts: &Amounts) {
    for (unit, amount) in amounts.iter() {
        put(facts, &format!("{path}.{unit}"), Some(amount));
    }
}

fn route_facts(route: &Route) -> Facts {
    let mut facts = Facts::new();
    put_match(&mut facts, &route.matches);
    put(&mut facts, "estimator", route.estimator_digest.as_ref());
    put_amounts(&mut facts, "reservation_max", &route.reservation_max);
    put_amounts(&mut facts, "debt_max", &route.debt_max);
    put_amounts(&mut facts, "execution_max", &route.execution_max);
    for (key, ms) in [
        ("hold_ttl", route.hold_ttl_ms),
        ("hold_ttl_max", route.hold_ttl_ms_max),
        ("usage_deadline", route.usage_deadline_ms),
        ("usage_deadline_max", route.usage_deadline_ms_max),
        ("correction_window", route.correction_window_ms),
    ] {
        put(&mut facts, key, Some(format!("{ms} ms")));
    }
    put(
        &mut facts,
        "settle_unknown_after",
        route.settle_unknown_after_ms.map(|ms| match ms {
            super::route::NEVER_MS => "never".to_owned(),
            ms => format!("{ms} ms"),
        }),
    );
    put(&mut facts, "priority", Some(route.priority));
    let rollout = match route.rollout {
        Rollout::Shadow => "shadow".to_owned(),
        Rollout::Percent { percent, by: RolloutBy::Tenant } => format!("{percent}%"),
        Rollout::Percent { percent, by: RolloutBy::User } => format!("{percent}% by user"),
        Rollout::Enforce => "enforce".to_owned(),
    };
    put(&mut facts, "rollout", Some(rollout));
    put_rewrite(&mut facts, "degrade.light", &route.degrade.light);
    put_rewrite(&mut facts, "degrade.heavy", &route.degrade.heavy);
    put(&mut facts, "min_tokens", route.min_tokens);
    put(&mut facts, "on_unavailable", Some(route.on_unavailable.as_str()));
    if let Some(emergency) = &route.emergency {
        put_amounts(&mut facts, "emergency.per_gateway_max", &emergency.per_gateway_max);
        put_amounts(&mut facts, "emergency.total_max", &emergency.total_max);
        put_amounts(&mut facts, "emergency.per_user_max", &emergency.per_user_max);
        put(&mut facts, "emergency.ttl", Some(format!("{} ms", emergency.ttl_ms)));
        put(&mut facts, "emergency.share", Some(format!("{}%", emergency.share_percent)));
    }
    facts
}

fn put_rewrite(facts: &mut Facts, path: &str, rewrite: &Rewrite) {
    let Rewrite { models, max_tokens, without } = rewrite;
    let models: Vec<_> = models.iter().map(|(from, to)| format!("{} → {to:?}", show_pattern(from))).collect();
    put(facts, &format!("{path}.model"), (!models.is_empty()).then(|| models.join(", ")));
    put(facts, &format!("{path}.max_tokens"), *max_tokens);
    put(facts, &format!("{path}.without"), (!without.is_empty()).then(|| without.join(", ")));
}

fn price_facts(prices: &PriceBook) -> Facts {
    let PriceBook { models, unknown } = prices;
    let mut facts = Facts::new();
    for (model, price) in models {
        facts.insert(format!("models.{}", show_pattern(model)), write_price(price));
    }
    let unknown = match unknown {
        UnknownPrice::Refuse => "refuse".to_owned(),
        UnknownPrice::Ceiling(price) => write_price(price),
        UnknownPrice::OfMakers(price) => write_price(price) + ", only makers",
    };
    put(&mut facts, "unknown", Some(unknown));
    facts
}

/// Leaves out the later classes if they have their default.
fn write_price(price: &Price) -> String {
    let Price { input, output, cached, reasoning, cache_write, .. } = price;
    let mut text = format!("input {input}, output {output}, cached {cached}, reasoning {reasoning}");
    for (class, price, default) in [
        ("cache_write", cache_write, input),
        ("cache_write_hour", &price.cache_write_hour, cache_write),
        ("audio_input", &price.audio_input, input),
        ("audio_output", &price.audio_output, output),
    ] {
        if price != default {
            text.push_str(&format!(", {class} {price}"));
        }
    }
    for (name, Rate { per_million, is_fixed }) in &price.quantities {
        let part = if *is_fixed {
            format!(", each of {name} {}", per_million.divided_by(TOKENS_PER_PRICE))
        } else {
            format!(", {name} {per_million}")
        };
        text.push_str(&part);
    }
    for (tokens, price) in &price.above {
        text.push_str(&format!(", above {tokens} tokens ({})", write_price(price)));
    }
    for (tier, percent) in &price.service_tiers {
        text.push_str(&format!(", {tier} at {percent}%"));
    }
    for (conditions, percent) in &price.factors {
        text.push_str(&format!(", {} at {percent}%", write_conditions(conditions)));
    }
    for (conditions, table) in &price.tables {
        text.push_str(&format!(", when {} ({})", write_conditions(conditions), write_price(table)));
    }
    for (from, later) in &price.later {
        text.push_str(&format!(", from {from} ({})", write_price(later)));
    }
    for (key, tokens) in [("input_max", price.input_max), ("output_max", price.output_max)] {
        text.extend(tokens.map(|tokens| format!(", {key} {tokens}")));
    }
    if price.is_final {
        text.push_str(", final");
    }
    text
}

fn limit_facts(limit: &Limit) -> Facts {
    let mut facts = Facts::new();
    put(&mut facts, "unit", Some(limit.unit));
    put(&mut facts, "scope", Some(limit.scope_text()));
    put_match(&mut facts, &limit.matches);
    put_patterns(&mut facts, "match.upstream", limit.upstreams());
    put_audience(&mut facts, &limit.audience);
    match &limit.shape {
        Shape::Bucket { per_ms } => put(&mut facts, "bucket.per", Some(format!("{per_ms} ms"))),
        Shape::Period { calendar, carry_over, carry_debt } => {
            put(&mut facts, "period.every", Some(calendar));
            put(&mut facts, "period.carry_over", Some(carry_over));
            put(&mut facts, "period.carry_debt", Some(carry_debt));
        }
        Shape::Concurrency => put(&mut facts, "concurrency", Some("slots")),
    }
    match &limit.rule {
        Rule::Bucket { amount, burst, .. } => {
            put(&mut facts, "amount", Some(amount));
            put(&mut facts, "burst", Some(burst));
        }
        Rule::Period { limit, .. } | Rule::Concurrency { limit } => put(&mut facts, "amount", Some(limit)),
        Rule::Unlimited { .. } => put(&mut facts, "amount", Some("unlimited")),
    }
    let ladder = limit.ladder.map(|Ladder { alert_percent, degrade_percent, notify }| {
        let notify = if notify.is_empty() { String::new() } else { format!(", notify {notify}") };
        format!("alert {alert_percent}%, degrade {degrade_percent}%{notify}")
    });
    put(&mut facts, "ladder", Some(ladder.as_deref().unwrap_or("none")));
    put(&mut facts, "overdraft_max", limit.overdraft_max);
    put(&mut facts, "wait_max", limit.stated_wait_max_ms.map(|ms| format!("{ms} ms")));
    put(&mut facts, "counts", Some(limit.counts).filter(|counts| *counts != TokenWeights::default()));
    facts
}
