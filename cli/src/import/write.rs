//! Writes the plan, with comments that say where everything comes from.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_ledger::limits::PRICES_PER_PLAN_MAX;
use holdfast_yaml::At;

use super::CURRENCY;
use super::budget::{Budget, Kind};
use super::facts::{Facts, NO_TEAM, Tenant, User};
use super::limits::{Limit, OF_TENANT, OF_USER};
use super::models::Group;
use super::notes::Notes;
use crate::prices::{Class, Line, Model, Rates, write_word};
use crate::show::one_line;

const HEAD: &str = "\
# Every request is in the shadow lane: it is counted, and nobody is refused. `holdfast plan status` shows who would have been
# refused, and by which limit. Then change `rollout` to a share such as 5%, and at last to enforce.
schema: admissionBudget.v1
";

const ROUTES: &str = "
routes:
  - name: all
    match: { route: \"*\" }
    rollout: shadow
";

/// Writes the whole document. `source`: the name of LiteLLM's file.
pub fn plan(source: &str, facts: &Facts, limits: &[Limit], notes: &mut Notes) -> String {
    let mut text =
        format!("# The limits of {}, imported by `holdfast import litellm`.\n{HEAD}", one_line(source));
    text += &format!("currency: {CURRENCY}\n{ROUTES}");
    text += &prices(facts, limits, notes);
    text += &limits_text(facts, limits);
    text += &tenants(facts, limits);
    text
}

/// The price book. A request for a model without a price would be refused, so such models get the price of the most expensive
/// model.
fn prices(facts: &Facts, limits: &[Limit], notes: &mut Notes) -> String {
    let has_money = limits.iter().any(|limit| matches!(limit.kind, Kind::Money(_)));
    let mut lines: BTreeMap<&str, (&At, &Model)> = BTreeMap::new();
    for group in &facts.models {
        for (pattern, price) in &group.prices {
            lines.entry(pattern).or_insert((&group.at, price));
        }
        let own = group.prices.get(&group.pattern);
        for (alias, price) in group.aliases.iter().filter_map(|alias| Some((alias, own?))) {
            lines.entry(alias).or_insert((&group.at, price));
        }
    }
    if lines.is_empty() && !has_money {
        return String::new();
    }
    if has_money {
        note_unpriced(&facts.models, lines.is_empty(), notes);
    }
    let left_out = lines.len().saturating_sub(PRICES_PER_PLAN_MAX);
    if let Some((pattern, (at, _))) = lines.iter().nth(PRICES_PER_PLAN_MAX) {
        let text = format!("{left_out} models have no price here: a plan has at most {PRICES_PER_PLAN_MAX}");
        notes.add(at, *pattern, text);
    }
    let mut text = "\nprices:\n".to_owned();
    text += if lines.is_empty() { "  models: {}\n" } else { "  models:\n" };
    let mut dearest = Rates::from([(Class::Input, 0), (Class::Output, 0)]);
    for (pattern, (at, model)) in lines.into_iter().take(PRICES_PER_PLAN_MAX) {
        for (class, highest) in &mut dearest {
            *highest = (*highest).max(model.rates.get(class).copied().unwrap_or_default());
        }
        text += &format!("    {}: {} # {at}\n", write_word(pattern), Line::of(model, CURRENCY).price);
    }
    let unknown = Model { rates: dearest, ..Model::default() };
    text + &format!("  unknown: {} # all other models\n", Line::of(&unknown, CURRENCY).price)
}

fn note_unpriced(models: &[Group], is_none_priced: bool, notes: &mut Notes) {
    let cost = if is_none_priced { "it costs nothing" } else { "it costs as much as the dearest model" };
    for group in models.iter().filter(|group| group.prices.is_empty()) {
        let text = format!("has no price in this file, so {cost}; give LiteLLM's price list with --prices");
        notes.add(&group.at, format!("model {}", group.name), text);
    }
}

fn limits_text(facts: &Facts, limits: &[Limit]) -> String {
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
        if let Some(patterns) = &limit.patterns {
            let patterns: Vec<String> = patterns.iter().map(|pattern| write_word(pattern)).collect();
            text += &format!("    match: {{ model: [{}] }}\n", patterns.join(", "));
        }
        text += &format!("    {}\n", limit.kind.rule(limit.amount, facts.zone.as_deref()));
    }
    text
}

/// The records of teams. If a limit has a default amount and a record sets none, the record gets `unlimited`, as in LiteLLM.
fn tenants(facts: &Facts, limits: &[Limit]) -> String {
    let ids: BTreeSet<&str> = limits.iter().map(|limit| limit.id.as_str()).collect();
    let mut text = String::new();
    let mut all: Vec<(&str, &Tenant)> =
        facts.tenants.iter().map(|(id, tenant)| (id.as_str(), tenant)).collect();
    let nobody = facts.of_users.values().next().map(|found| Tenant::new(&found.at));
    if let Some(tenant) = nobody.as_ref().filter(|_| !facts.tenants.contains_key(NO_TEAM)) {
        all.push((NO_TEAM, tenant));
    }
    for (id, tenant) in all {
        let is_teamless = id == NO_TEAM;
        let is_known = tenant.is_listed || is_teamless;
        let missing = if is_known { Some(&facts.of_teams) } else { None };
        let mut own = overrides(OF_TENANT, &tenant.budget, missing, &ids);
        let nothing = Budget::new();
        let of_users = if is_teamless { &facts.of_users } else { &nothing };
        own.extend(overrides(OF_USER, of_users, None, &ids));
        let mut defaults = facts.of_keys.clone();
        defaults.extend(of_users.clone());
        let user = |(name, user): (&String, &User)| {
            let limits = overrides(OF_USER, &user.budget, Some(&defaults), &ids);
            let limits = limits.join(", ");
            let name = write_word(name);
            (!limits.is_empty())
                .then(|| format!("      {name}: {{ limits: {{ {limits} }} }} # {}\n", user.at))
        };
        let users: String = tenant.users.iter().filter_map(user).collect();
        let alias =
            tenant.alias.as_ref().map_or_else(String::new, |alias| format!("{:?}, ", one_line(alias)));
        let about = if is_teamless { "keys without a team, " } else { alias.as_str() };
        let is_empty = own.is_empty() && users.is_empty();
        let braces = if is_empty { " {}" } else { "" };
        text += &format!("  {}:{braces} # {about}{}\n", write_word(id), tenant.at);
        if !own.is_empty() {
            text += "    limits:\n";
            own.iter().for_each(|line| text += &format!("      {line}\n"));
        }
        if !users.is_empty() {
            text += &format!("    users:\n{users}");
        }
    }
    if text.is_empty() { text } else { format!("\ntenants:\n{text}") }
}

/// The amounts of a record. `defaults`: limits that have an amount for everybody else.
fn overrides(level: &str, budget: &Budget, defaults: Option<&Budget>, ids: &BTreeSet<&str>) -> Vec<String> {
    let line = |kind: &Kind, amount: Option<u64>| {
        let id = format!("{level}-{}", kind.name());
        ids.contains(id.as_str()).then(|| format!("{id}: {}", kind.amount(amount)))
    };
    let own = budget.iter().filter_map(|(kind, found)| line(kind, found.amount));
    // LiteLLM's default cap applies to every key that has no cap of its own.
    let is_missing = |kind: &&Kind| !budget.contains_key(*kind) && **kind != Kind::Parallel;
    let others = defaults.into_iter().flat_map(Budget::keys).filter(is_missing);
    own.chain(others.filter_map(|kind| line(kind, None))).collect()
}
