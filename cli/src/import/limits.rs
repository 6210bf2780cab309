//! Chooses the limits of the plan. Each level has one limit of each kind, with a default amount that records and rows override.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_ledger::limits::{LIMITS_PER_PLAN_MAX, PATTERNS_PER_MATCH_MAX};
use holdfast_ledger::plan::pattern_matches;
use holdfast_yaml::At;

use super::budget::{Budget, Found, Kind};
use super::facts::{Common, Facts};
use super::models::Group;
use super::names::dashed;
use super::notes::Notes;
use super::rows::{Level, Row};
use super::spent::Spent;

/// A limit of the plan.
#[derive(Clone, Debug)]
pub struct Limit {
    /// Its id.
    pub id: String,
    /// What the limit counts, and when it resets.
    pub kind: Kind,
    /// The scope of the limit: each subject of this scope has its own balance.
    pub scope: String,
    /// The patterns of the models that are limited. `None`: all models.
    pub patterns: Option<Vec<String>>,
    /// The label that a request must have, with its value.
    pub label: Option<(String, String)>,
    /// Its amount; `None`: unlimited.
    pub amount: Option<u64>,
    /// The location in LiteLLM's files. For an unlimited limit, this is the location of the first record that sets an amount.
    pub at: At,
    /// What is used of it, if it has only one balance.
    pub spent: Option<Spent>,
}

/// How the ids of limits begin that a model has for each key.
const EACH_KEY: &str = "each-key-model";

/// Chooses the limits, up to the maximum number for a plan. Removes the rows of limits that are left out.
pub fn choose(facts: &mut Facts, notes: &mut Notes) -> Vec<Limit> {
    let mut limits = of_levels(facts);
    let (for_all, by_label): (Vec<_>, Vec<_>) =
        facts.everybody.iter().partition(|common| common.label.is_none());
    limits.extend(of_models("model", ("global", "global+model"), &facts.models, |group| &group.budget));
    let scopes = ("tenant+key", "tenant+key+model");
    limits.extend(of_models(EACH_KEY, scopes, &facts.models, |group| &group.of_key));
    let levels = limits.len();
    for_all.into_iter().for_each(|common| add_common(common, &mut limits, notes));
    // The limits of the whole proxy come first.
    limits.rotate_left(levels);
    by_label.into_iter().for_each(|common| add_common(common, &mut limits, notes));
    for limit in limits.split_off(limits.len().min(LIMITS_PER_PLAN_MAX)) {
        let text = format!("is left out: a plan has at most {LIMITS_PER_PLAN_MAX} limits");
        notes.add(&limit.at, limit.id, text);
    }
    let ids: BTreeSet<&str> = limits.iter().map(|limit| limit.id.as_str()).collect();
    facts.rows.retain(|row| ids.contains(row.limit.as_str()));
    let lifted = lifted_for_keys(&limits, &facts.rows);
    facts.rows.extend(lifted);
    limits
}

impl Limit {
    fn new(id: String, kind: &Kind, scope: &str, patterns: Option<Vec<String>>, found: &Found) -> Limit {
        let (kind, scope, at) = (kind.clone(), scope.to_owned(), found.at.clone());
        Limit { id, kind, scope, patterns, label: None, amount: found.amount, at, spent: None }
    }

    /// Whether it counts by this label, or applies only with it.
    pub fn uses(&self, label: &str) -> bool {
        self.scope.split('+').any(|part| part == label)
            || self.label.as_ref().is_some_and(|(name, _)| name == label)
    }
}

fn add_common(common: &Common, limits: &mut Vec<Limit>, notes: &mut Notes) {
    for (kind, found) in &common.budget {
        let patterns = common.patterns.clone();
        if patterns.as_ref().is_some_and(|patterns| patterns.len() > PATTERNS_PER_MATCH_MAX) {
            let text = format!("is left out: a limit is for at most {PATTERNS_PER_MATCH_MAX} models");
            notes.add(&found.at, &*common.name, text);
            continue;
        }
        let wanted = format!("{}-{}", dashed(&common.name, 64), kind.name());
        let mut ids = std::iter::once(wanted.clone()).chain((2..).map(|number| format!("{wanted}-{number}")));
        let id = ids.find(|id| limits.iter().all(|limit| limit.id != *id)).unwrap_or_default();
        let (label, spent) = (common.label.clone(), found.spent.clone());
        limits.push(Limit { label, spent, ..Limit::new(id, kind, "global", patterns, found) });
    }
}

/// A limit for each level and kind that a default, a record or a row has.
fn of_levels(facts: &Facts) -> Vec<Limit> {
    let mut limits = BTreeMap::new();
    let mut add = |level: Level, is_by_model: bool, kind: &Kind, found: &Found, is_default: bool| {
        limits.entry((level, is_by_model, kind.clone())).or_insert_with(|| Limit {
            amount: found.amount.filter(|_| is_default),
            ..Limit::new(level.limit(is_by_model, kind), kind, &level.scope(is_by_model), None, found)
        });
    };
    let defaults = [
        (Level::Tenant, &facts.of_teams),
        (Level::Key, &facts.of_keys),
        (Level::EndUser, &facts.of_end_users),
    ];
    for (level, budget) in defaults {
        budget.iter().for_each(|(kind, found)| add(level, false, kind, found, true));
    }
    for tenant in facts.tenants.values() {
        tenant.own.all.iter().for_each(|(kind, found)| add(Level::Tenant, false, kind, found, false));
        let users = tenant.users.values().flat_map(|user| &user.own.all);
        tenant
            .of_users
            .all
            .iter()
            .chain(users)
            .for_each(|(kind, found)| add(Level::User, false, kind, found, false));
    }
    facts.rows.iter().for_each(|row| add(row.level, row.model.is_some(), &row.kind, &row.found, false));
    limits.into_values().collect()
}

/// A key's own limit for a model replaces the one that the model has for each key.
fn lifted_for_keys(limits: &[Limit], rows: &[Row]) -> Vec<Row> {
    let mut lifted = Vec::new();
    for limit in limits.iter().filter(|limit| limit.id.starts_with(EACH_KEY)) {
        let fits =
            |model: &str| limit.patterns.iter().flatten().any(|pattern| pattern_matches(pattern, model));
        let replaces = |row: &&Row| {
            row.level == Level::Key && row.kind == limit.kind && row.model.as_deref().is_some_and(fits)
        };
        lifted.extend(rows.iter().filter(replaces).map(|row| Row {
            limit: limit.id.clone(),
            model: row.model.clone().filter(|_| limit.uses("model")),
            found: Found { amount: None, at: row.found.at.clone(), spent: None },
            ..row.clone()
        }));
    }
    // A limit for all names of a model has one row for them.
    let mut known = BTreeSet::new();
    lifted.retain(|row| {
        known.insert((row.limit.clone(), row.tenant.clone(), row.name.clone(), row.model.clone()))
    });
    lifted
}

/// Limits of models. Models with the same amount share a limit in which each has its own balance. A model with several names, or
/// with a wildcard, has its own limit.
fn of_models(
    name: &str,
    (whole, each): (&'static str, &'static str),
    groups: &[Group],
    budget: impl Fn(&Group) -> &Budget,
) -> Vec<Limit> {
    let mut limits: Vec<Limit> = Vec::new();
    let mut counts: BTreeMap<&Kind, usize> = BTreeMap::new();
    for group in groups {
        let is_one = group.aliases.is_empty() && !group.name.ends_with('*');
        let scope = if is_one { each } else { whole };
        for (kind, found) in budget(group) {
            let same = limits.iter_mut().filter(|limit| limit.scope == scope && limit.kind == *kind);
            let mut same = same.filter(|limit| is_one && limit.amount == found.amount);
            let shared = same.find_map(|limit| {
                limit.patterns.as_mut().filter(|patterns| patterns.len() < PATTERNS_PER_MATCH_MAX)
            });
            if let Some(patterns) = shared {
                patterns.push(group.pattern.clone());
                continue;
            }
            let count = counts.entry(kind).or_default();
            *count += 1;
            let number = if *count == 1 { String::new() } else { format!("-{count}") };
            let patterns = std::iter::once(&group.pattern).chain(&group.aliases).cloned().collect();
            let id = format!("{name}-{}{number}", kind.name());
            limits.push(Limit::new(id, kind, scope, Some(patterns), found));
        }
    }
    limits
}
