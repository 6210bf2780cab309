//! Writes the plan, with comments that say where everything comes from.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_ledger::limits::DURATION_MS_MAX;
use holdfast_ledger::plan::pattern_of;

use super::allowance::Allowance;
use super::budget::{Budget, CURRENCY, LimitKind};
use super::inventory::{Inventory, NO_TEAM, User};
use super::limits::Limit;
use super::names::{END_USER, ORGANIZATION, TAG};
use super::rows::Level;
use crate::prices::write_word;
use crate::show::one_line;

const HEAD: &str = "\
# Every request is in the shadow lane: it is counted, and no limit refuses it. `holdfast plan status` shows who would have been
# refused, and by which limit. Then change `rollout` to a share such as 5%, and at last to enforce.
schema: admissionBudget.v1
";

const ROUTES: &str = "
routes:
  - name: all
    match: { route: \"*\" }
    settle_unknown_after: 5m
    rollout: shadow
";

/// Writes the whole document. `source`: the name of LiteLLM's file.
pub fn render_plan(source: &str, inventory: &Inventory, limits: &[Limit], prices: &str) -> String {
    let mut text =
        format!("# The limits of {}, imported by `holdfast import litellm`.\n{HEAD}", one_line(source));
    text += &format!("currency: {CURRENCY}\n{ROUTES}");
    text += prices;
    text += &render_labels(inventory, limits);
    text += &render_limits(inventory, limits);
    text += &inventory.allowed_models.write();
    text += &render_tenants(inventory, limits);
    text
}

fn render_limits(inventory: &Inventory, limits: &[Limit]) -> String {
    if limits.is_empty() {
        return "\nlimits: {} # LiteLLM's files have none\n".to_owned();
    }
    let mut text = "\nlimits:\n".to_owned();
    for limit in limits {
        let origin = match limit.amount {
            Some(_) => limit.at.to_string(),
            None => format!("for those with an amount of their own, as at {}", limit.at),
        };
        text += &format!("  {}: # {origin}\n", limit.id);
        text += &format!("    scope: {}\n    unit: {}\n", limit.scope, limit.kind.unit());
        let mut matches = Vec::new();
        if let Some(patterns) = &limit.patterns {
            let patterns: Vec<String> = patterns.iter().map(|pattern| write_word(pattern)).collect();
            matches.push(format!("model: [{}]", patterns.join(", ")));
        }
        if let Some((label, value)) = &limit.label {
            matches.push(format!("labels: {{ {label}: {} }}", write_word(&pattern_of(value))));
        }
        if !matches.is_empty() {
            text += &format!("    match: {{ {} }}\n", matches.join(", "));
        }
        text += &format!("    {}\n", limit.kind.format_rule(limit.amount, inventory.zone.as_deref()));
    }
    text
}

/// The labels that the limits use. Only those of end users come from a caller, in the headers that LiteLLM reads.
fn render_labels(inventory: &Inventory, limits: &[Limit]) -> String {
    let mut lines = BTreeMap::new();
    for (label, _) in limits.iter().filter_map(|limit| limit.label.as_ref()) {
        lines.insert(label.as_str(), "from: credential".to_owned());
    }
    if inventory.tenants.values().any(|tenant| tenant.organization.is_some())
        || limits.iter().any(|limit| limit.uses(ORGANIZATION))
    {
        lines.insert(ORGANIZATION, "from: tenant".to_owned());
    }
    let from_caller = "from: caller, header: [x-litellm-customer-id, x-litellm-end-user-id]";
    for (label, source) in [(END_USER, from_caller), (TAG, "from: credential")] {
        let kinds: Vec<&LimitKind> =
            limits.iter().filter(|limit| limit.uses(label)).map(|limit| &limit.kind).collect();
        if !kinds.is_empty() {
            let idle = idle_days(&kinds).map_or_else(String::new, |days| format!(", idle: {days}d"));
            lines.insert(label, format!("{source}{idle}"));
        }
    }
    let text: String = lines.iter().map(|(label, line)| format!("  {label}: {{ {line} }}\n")).collect();
    if text.is_empty() { text } else { format!("\nlabels:\n{text}") }
}

/// The number of idle days after which all these limits have reset, so that the ledger may forget a label's value.
/// `None` if a limit never resets, or takes too long.
fn idle_days(kinds: &[&LimitKind]) -> Option<u64> {
    let days = |kind: &&LimitKind| {
        let LimitKind::Money(every) = kind else { return Some(1) };
        let number = |unit: char| every.strip_suffix(unit)?.parse::<u64>().ok();
        match every.as_str() {
            "day" => Some(1),
            "week" => Some(7),
            "month" => Some(31),
            _ => [('d', 1), ('h', 24), ('m', 24 * 60), ('s', 24 * 3_600)]
                .into_iter()
                .find_map(|(unit, per_day)| Some(number(unit)?.div_ceil(per_day))),
        }
    };
    let longest = kinds.iter().map(days).collect::<Option<Vec<u64>>>()?.into_iter().max()?;
    // One more, since a day with a change of the clocks has 25 hours.
    Some(longest + 1).filter(|days| *days <= DURATION_MS_MAX / 86_400_000)
}

/// The records of teams. If a limit has a default amount and a listed team sets none, it gets `unlimited`, as in LiteLLM.
fn render_tenants(inventory: &Inventory, limits: &[Limit]) -> String {
    let ids: BTreeSet<&str> = limits.iter().map(|limit| limit.id.as_str()).collect();
    let defaults = Allowance::from(inventory.team_defaults.clone());
    let mut text = String::new();
    for (id, tenant) in &inventory.tenants {
        let mut own = tenant.own.clone();
        if tenant.is_listed || id == NO_TEAM {
            own.exempt_from_defaults(&defaults);
        }
        let mut amounts = render_overrides(Level::Tenant, &own.all_models, &ids);
        amounts.extend(render_overrides(Level::User, &tenant.user_defaults.all_models, &ids));
        let user = |(name, user): (&String, &User)| {
            let limits = render_overrides(Level::User, &user.own.all_models, &ids).join(", ");
            let name = write_word(name);
            (!limits.is_empty())
                .then(|| format!("      {name}: {{ limits: {{ {limits} }} }} # {}\n", user.at))
        };
        let users: String = tenant.users.iter().filter_map(user).collect();
        let mut record = String::new();
        if let Some(organization) = &tenant.organization {
            record += &format!("    labels: {{ {ORGANIZATION}: {} }}\n", write_word(organization));
        }
        if !amounts.is_empty() {
            record += "    limits:\n";
            for line in &amounts {
                record += &format!("      {line}\n");
            }
        }
        if !users.is_empty() {
            record += &format!("    users:\n{users}");
        }
        let alias =
            tenant.alias.as_ref().map_or_else(String::new, |alias| format!("{:?}, ", one_line(alias)));
        let about = if id == NO_TEAM { "keys without a team, " } else { alias.as_str() };
        let braces = if record.is_empty() { " {}" } else { "" };
        text += &format!("  {}:{braces} # {about}{}\n{record}", write_word(id), tenant.at);
    }
    if text.is_empty() { text } else { format!("\ntenants:\n{text}") }
}

/// The amounts of a record.
fn render_overrides(level: Level, budget: &Budget, ids: &BTreeSet<&str>) -> Vec<String> {
    let amounts =
        budget.iter().map(|(kind, quota)| (level.limit_id(false, kind), kind.format_amount(quota.amount)));
    amounts
        .filter(|(id, _)| ids.contains(id.as_str()))
        .map(|(id, amount)| format!("{id}: {amount}"))
        .collect()
}
