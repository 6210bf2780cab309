//! Chooses the limits of the plan. Each team limit and user limit has one default amount, which records override.

use std::collections::BTreeMap;

use holdfast_ledger::limits::{LEGS_MAX, LIMITS_PER_PLAN_MAX, PATTERNS_PER_MATCH_MAX};
use holdfast_ledger::plan::pattern_matches;
use holdfast_yaml::At;

use super::budget::{Budget, Found, Kind};
use super::facts::Facts;
use super::models::Group;
use super::notes::Notes;

/// A limit of the plan.
#[derive(Clone, Debug)]
pub struct Limit {
    /// Its id.
    pub id: String,
    /// What the limit counts, and when it resets.
    pub kind: Kind,
    /// The scope of the limit: each subject of this scope has its own balance.
    pub scope: &'static str,
    /// The patterns of the models that are limited. `None`: all models.
    pub patterns: Option<Vec<String>>,
    /// Its amount; `None`: unlimited.
    pub amount: Option<u64>,
    /// The location in LiteLLM's files. For an unlimited limit, this is the location of the first record that sets an amount.
    pub at: At,
    /// How many records set an amount for this limit.
    uses: usize,
}

/// The id prefixes of the limits that records override.
pub const OF_TENANT: &str = "tenant";
/// See [`OF_TENANT`].
pub const OF_USER: &str = "user";

/// Chooses the limits, up to the maximum number for a plan and for a request.
pub fn choose(facts: &Facts, notes: &mut Notes) -> Vec<Limit> {
    let mut limits = Vec::new();
    for common in &facts.everybody {
        for (kind, found) in &common.budget {
            let patterns = common.patterns.clone();
            if patterns.as_ref().is_some_and(|patterns| patterns.len() > PATTERNS_PER_MATCH_MAX) {
                let text = format!("is left out: a limit is for at most {PATTERNS_PER_MATCH_MAX} models");
                notes.add(&found.at, &*common.name, text);
                continue;
            }
            let mut id = format!("{}-{}", id_of(&common.name), kind.name());
            while limits.iter().any(|limit: &Limit| limit.id == id) {
                id += "-2";
            }
            limits.push(Limit::new(id, kind, "global", patterns, found));
        }
    }
    let tenants = facts.tenants.values().map(|tenant| &tenant.budget);
    limits.extend(of_records(OF_TENANT, "tenant", tenants, &facts.of_teams, &Budget::new()));
    let users = facts.tenants.values().flat_map(|tenant| tenant.users.values()).map(|user| &user.budget);
    limits.extend(of_records(OF_USER, "tenant+user", users, &facts.of_keys, &facts.of_users));
    let scopes = ("global", "global+model");
    limits.extend(of_models("model", scopes, &facts.models, |group| &group.budget));
    let scopes = ("tenant+user", "tenant+user+model");
    limits.extend(of_models("user-model", scopes, &facts.models, |group| &group.of_key));
    for limit in limits.split_off(limits.len().min(LIMITS_PER_PLAN_MAX)) {
        leave_out(&limit, &format!("a plan has at most {LIMITS_PER_PLAN_MAX} limits"), notes);
    }
    bound_legs(&mut limits, &facts.models, notes);
    limits
}

impl Limit {
    fn new(
        id: String,
        kind: &Kind,
        scope: &'static str,
        patterns: Option<Vec<String>>,
        found: &Found,
    ) -> Limit {
        let (kind, at) = (kind.clone(), found.at.clone());
        Limit { id, kind, scope, patterns, amount: found.amount, at, uses: 0 }
    }
}

/// Converts a name to a part of an id.
fn id_of(name: &str) -> String {
    let safe = |c: char| if c.is_ascii_alphanumeric() || "._-".contains(c) { c } else { '-' };
    name.chars().map(safe).take(64).collect()
}

/// A limit for each kind that a record or a default has.
fn of_records<'a>(
    name: &str,
    scope: &'static str,
    records: impl Iterator<Item = &'a Budget>,
    defaults: &'a Budget,
    others: &'a Budget,
) -> Vec<Limit> {
    let mut first: BTreeMap<&Kind, (&Found, usize)> = BTreeMap::new();
    for (kind, found) in defaults.iter().chain(others).chain(records.flatten()) {
        first.entry(kind).or_insert((found, 0)).1 += 1;
    }
    let limit = |(kind, (found, uses)): (&Kind, (&Found, usize))| {
        let amount = defaults.get(kind).and_then(|found| found.amount);
        let (id, kind, at) = (format!("{name}-{}", kind.name()), kind.clone(), found.at.clone());
        Limit { id, kind, scope, patterns: None, amount, at, uses }
    };
    first.into_iter().map(limit).collect()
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

/// Removes limits until no request exceeds the maximum number of limits, whatever its model. Limits with the fewest records are
/// removed first.
fn bound_legs(limits: &mut Vec<Limit>, models: &[Group], notes: &mut Notes) {
    loop {
        let for_all = limits.iter().filter(|limit| limit.patterns.is_none()).count();
        let for_one = |name: &str| {
            let fits = |patterns: &Vec<String>| patterns.iter().any(|pattern| pattern_matches(pattern, name));
            limits.iter().filter(|limit| limit.patterns.as_ref().is_some_and(fits)).count()
        };
        let most = models.iter().map(|group| for_one(&group.name)).max().unwrap_or_default();
        if for_all + most <= LEGS_MAX {
            return;
        }
        let general = limits.iter().enumerate().filter(|(_, limit)| limit.patterns.is_none());
        let Some(place) = general.min_by_key(|(_, limit)| limit.uses).map(|(place, _)| place) else { return };
        let limit = limits.remove(place);
        leave_out(
            &limit,
            &format!("a request can have at most {LEGS_MAX} limits, and this one is used least"),
            notes,
        );
    }
}

fn leave_out(limit: &Limit, why: &str, notes: &mut Notes) {
    notes.add(&limit.at, &*limit.id, format!("is left out: {why}"));
}
