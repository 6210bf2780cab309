//! Chooses the limits of the plan. LiteLLM stores limits with each team, user or key. A plan instead has one limit for
//! each level and kind, such as `tenant-money-month`, with a default amount that single subjects override.
//!
//! Such an override is either in a tenant's record in the plan, or it is set in the ledger afterwards.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_ledger::limits::{LIMITS_PER_PLAN_MAX, PATTERNS_PER_MATCH_MAX};
use holdfast_ledger::plan::pattern_matches;
use holdfast_yaml::At;

use super::budget::{Budget, LimitKind, Quota, Spending};
use super::inventory::{Inventory, SharedBudget};
use super::models::ModelGroup;
use super::names::sanitize;
use super::notes::Notes;
use super::rows::{Level, Row};

/// A limit of the plan.
#[derive(Clone, Debug)]
pub struct Limit {
    /// Its id.
    pub id: String,
    /// What the limit counts, and when it resets.
    pub kind: LimitKind,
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
    pub spent: Option<Spending>,
}

/// The id prefix of a model's default limits per key.
const EACH_KEY: &str = "each-key-model";

/// Chooses the limits, up to the maximum number for a plan. Removes the rows of limits that are left out.
pub fn choose(inventory: &mut Inventory, notes: &mut Notes) -> Vec<Limit> {
    let mut limits = build_level_limits(inventory);
    let (without_label, by_label): (Vec<_>, Vec<_>) =
        inventory.shared_budgets.iter().partition(|shared| shared.label.is_none());
    limits.extend(build_model_limits("model", ("global", "global+model"), &inventory.models, |group| {
        &group.budget
    }));
    let scopes = ("tenant+key", "tenant+key+model");
    limits.extend(build_model_limits(EACH_KEY, scopes, &inventory.models, |group| &group.key_defaults));
    let unshared_count = limits.len();
    for shared in without_label {
        add_shared_budget(shared, &mut limits, notes);
    }
    // Move the shared budgets that were just added to the front. If there are too many limits, those at the end are
    // dropped.
    limits.rotate_left(unshared_count);
    for shared in by_label {
        add_shared_budget(shared, &mut limits, notes);
    }
    for limit in limits.split_off(limits.len().min(LIMITS_PER_PLAN_MAX)) {
        let text = format!("is left out: a plan has at most {LIMITS_PER_PLAN_MAX} limits");
        notes.add(&limit.at, limit.id, text);
    }
    let ids: BTreeSet<&str> = limits.iter().map(|limit| limit.id.as_str()).collect();
    inventory.rows.retain(|row| ids.contains(row.limit.as_str()));
    let exemptions = build_key_exemptions(&limits, &inventory.rows);
    inventory.rows.extend(exemptions);
    limits
}

impl Limit {
    fn new(id: String, kind: &LimitKind, scope: &str, patterns: Option<Vec<String>>, quota: &Quota) -> Limit {
        let kind = kind.clone();
        let scope = scope.to_owned();
        let at = quota.at.clone();
        Limit { id, kind, scope, patterns, label: None, amount: quota.amount, at, spent: None }
    }

    /// Whether it counts by this label, or applies only with it.
    pub fn uses(&self, label: &str) -> bool {
        self.scope.split('+').any(|part| part == label)
            || self.label.as_ref().is_some_and(|(name, _)| name == label)
    }
}

fn add_shared_budget(shared: &SharedBudget, limits: &mut Vec<Limit>, notes: &mut Notes) {
    for (kind, quota) in &shared.budget {
        let patterns = shared.patterns.clone();
        if patterns.as_ref().is_some_and(|patterns| patterns.len() > PATTERNS_PER_MATCH_MAX) {
            let text = format!("is left out: a limit is for at most {PATTERNS_PER_MATCH_MAX} models");
            notes.add(&quota.at, &*shared.name, text);
            continue;
        }
        let base_id = format!("{}-{}", sanitize(&shared.name, 64), kind.name());
        let mut ids =
            std::iter::once(base_id.clone()).chain((2..).map(|number| format!("{base_id}-{number}")));
        let id = ids.find(|id| limits.iter().all(|limit| limit.id != *id)).unwrap_or_default();
        let label = shared.label.clone();
        let spent = quota.spent.clone();
        limits.push(Limit { label, spent, ..Limit::new(id, kind, "global", patterns, quota) });
    }
}

/// A limit for each level and kind that a default, a record or a row has.
fn build_level_limits(inventory: &Inventory) -> Vec<Limit> {
    let mut limits = BTreeMap::new();
    // The first call for a level and kind creates the limit, so the defaults are added first. A limit without a default
    // is unlimited, and only its overrides restrict anybody.
    let mut add = |level: Level, is_by_model: bool, kind: &LimitKind, quota: &Quota, is_default: bool| {
        limits.entry((level, is_by_model, kind.clone())).or_insert_with(|| Limit {
            amount: quota.amount.filter(|_| is_default),
            ..Limit::new(level.limit_id(is_by_model, kind), kind, &level.scope(is_by_model), None, quota)
        });
    };
    let defaults = [
        (Level::Tenant, &inventory.team_defaults),
        (Level::Key, &inventory.key_defaults),
        (Level::EndUser, &inventory.end_user_defaults),
    ];
    for (level, budget) in defaults {
        for (kind, quota) in budget.iter() {
            add(level, false, kind, quota, true);
        }
    }
    for tenant in inventory.tenants.values() {
        for (kind, quota) in &tenant.own.all_models {
            add(Level::Tenant, false, kind, quota, false);
        }
        let users = tenant.users.values().flat_map(|user| &user.own.all_models);
        for (kind, quota) in tenant.user_defaults.all_models.iter().chain(users) {
            add(Level::User, false, kind, quota, false);
        }
    }
    for row in &inventory.rows {
        add(row.level, row.model.is_some(), &row.kind, &row.quota, false);
    }
    limits.into_values().collect()
}

/// In LiteLLM, a key's own limit for a model replaces the model's default limit per key. In a plan both would apply. So
/// this returns rows that make the default limit unlimited for such keys.
fn build_key_exemptions(limits: &[Limit], rows: &[Row]) -> Vec<Row> {
    let mut exemptions = Vec::new();
    for limit in limits.iter().filter(|limit| limit.id.starts_with(EACH_KEY)) {
        let fits =
            |model: &str| limit.patterns.iter().flatten().any(|pattern| pattern_matches(pattern, model));
        let replaces = |row: &&Row| {
            row.level == Level::Key && row.kind == limit.kind && row.model.as_deref().is_some_and(fits)
        };
        exemptions.extend(rows.iter().filter(replaces).map(|row| Row {
            limit: limit.id.clone(),
            model: row.model.clone().filter(|_| limit.uses("model")),
            quota: Quota { amount: None, at: row.quota.at.clone(), spent: None },
            ..row.clone()
        }));
    }
    // If a model's names share one balance, each name has produced the same row. Keep one.
    let mut known = BTreeSet::new();
    exemptions.retain(|row| {
        known.insert((row.limit.clone(), row.tenant.clone(), row.name.clone(), row.model.clone()))
    });
    exemptions
}

/// Limits of models. Models with the same amount share a limit in which each has its own balance. A model with several names, or
/// with a wildcard, has its own limit.
fn build_model_limits(
    name: &str,
    (shared_scope, per_model_scope): (&'static str, &'static str),
    groups: &[ModelGroup],
    budget: impl Fn(&ModelGroup) -> &Budget,
) -> Vec<Limit> {
    let mut limits: Vec<Limit> = Vec::new();
    let mut counts: BTreeMap<&LimitKind, usize> = BTreeMap::new();
    for group in groups {
        let has_one_name = group.aliases.is_empty() && !group.name.ends_with('*');
        let scope = if has_one_name { per_model_scope } else { shared_scope };
        for (kind, quota) in budget(group) {
            let candidates = limits.iter_mut().filter(|limit| limit.scope == scope && limit.kind == *kind);
            let mut candidates = candidates.filter(|limit| has_one_name && limit.amount == quota.amount);
            let reusable_patterns = candidates.find_map(|limit| {
                limit.patterns.as_mut().filter(|patterns| patterns.len() < PATTERNS_PER_MATCH_MAX)
            });
            if let Some(patterns) = reusable_patterns {
                patterns.push(group.pattern.clone());
                continue;
            }
            let count = counts.entry(kind).or_default();
            *count += 1;
            let number = if *count == 1 { String::new() } else { format!("-{count}") };
            let patterns = std::iter::once(&group.pattern).chain(&group.aliases).cloned().collect();
            let id = format!("{name}-{}{number}", kind.name());
            limits.push(Limit::new(id, kind, scope, Some(patterns), quota));
        }
    }
    limits
}
