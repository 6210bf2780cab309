//! What [`Variant::Labelled`](crate::plans::Variant::Labelled) adds to the plans of every family: labels from all three sources,
//! limits that are keyed by them or match them, and tiers.
//!
//! The family's number and the plan's index (`at`) select the settings, so that many combinations occur.

use std::fmt::Write as _;

use holdfast_ledger::Unit;
use holdfast_ledger::plan::Level;

use crate::facts::{Every, Limit, Override, Plan, Record, Rule, record_document};
use crate::plans::{TENANTS, bucket, limit, period};
use crate::subject::Dimension::{self, Centre, Department, Key, Model, Project, Run, Tenant, Tier, User};

/// The tiers. The first is the default, and has no amounts.
pub const TIERS: [&str; 2] = ["basic", "gold"];

/// The requests that the limit `picked-tokens` applies to, in one plan after the other.
const PICKED: [&[(Dimension, &str)]; 6] = [
    &[(Department, "eng*")],
    &[(Tier, "gold")],
    &[(Run, "r1*")],
    &[(Tenant, "ac*"), (Key, "k1")],
    &[(Tier, "basic"), (Project, "*")],
    &[(Tenant, "bravo")],
];

/// A label of a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Label {
    /// Which one.
    pub name: Dimension,
    /// Whether a request must have it.
    pub required: bool,
    /// The only value that it may have. `None`: any.
    pub only: Option<&'static str>,
    /// The time without use after which the ledger forgets a value, ms.
    pub idle_ms: Option<u64>,
    /// Most live values of a tenant. `None`: the default, which no world reaches.
    pub values_max: Option<usize>,
}

/// The labels and tiers of a plan.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Company {
    /// The declared labels. If there are none, the plan has no tiers and no departments either.
    pub labels: Vec<Label>,
    /// The department of each tenant.
    pub departments: [Option<&'static str>; TENANTS.len()],
    /// Whether the plan's record of each tenant has the tier `gold`.
    pub is_gold: [bool; TENANTS.len()],
    /// The amounts of that tier.
    pub gold: Record,
}

impl Company {
    /// The declaration of a label.
    pub fn label(&self, name: Dimension) -> Option<&Label> {
        self.labels.iter().find(|label| label.name == name)
    }

    /// Whether the plan's list for a label, if it has one, has the value.
    pub fn allows(&self, name: Dimension, value: &str) -> bool {
        self.label(name).and_then(|label| label.only).is_none_or(|only| only == value)
    }

    /// Its part of the YAML document.
    pub fn document(&self) -> String {
        if self.labels.is_empty() {
            return String::new();
        }
        let mut text = String::from("labels:\n");
        for Label { name, required, only, idle_ms, values_max } in &self.labels {
            let keys = [
                name.source().map(|source| format!("from: {}", source.as_str())),
                required.then(|| "required: true".to_owned()),
                only.map(|value| format!("values: [{value}]")),
                idle_ms.map(|idle_ms| format!("idle: {idle_ms}ms")),
                values_max.map(|most| format!("values_max: {most}")),
            ];
            let keys: Vec<_> = keys.into_iter().flatten().collect();
            let _ = writeln!(text, "  {}: {{ {} }}", name.as_str(), keys.join(", "));
        }
        text.push_str("defaults: { tier: basic }\ntiers:\n  basic: {}\n  gold:\n");
        for line in record_document(&self.gold).lines() {
            let _ = writeln!(text, "    {line}");
        }
        text.push_str("tenants:\n");
        for (at, tenant) in TENANTS.iter().enumerate() {
            let _ = writeln!(text, "  {tenant}:\n    tier: {}", TIERS[usize::from(self.is_gold[at])]);
            if let Some(department) = self.departments[at] {
                let _ = writeln!(text, "    labels: {{ department: {department} }}");
            }
        }
        text
    }
}

/// Adds labels and their limits to the plans and records of the family with this number.
pub fn add_to(family: usize, plans: &mut [Plan], records: &mut [Record]) {
    for (at, plan) in plans.iter_mut().enumerate() {
        plan.company = company(family, at);
        let is_scope_declared =
            |limit: &Limit| !limit.scope.contains(&Centre) || plan.company.label(Centre).is_some();
        plan.limits.extend(limits(family, at).into_iter().filter(is_scope_declared));
        plan.routes[0].execution_max.set(Unit::Micros, [Some(2_000), None][(family + at) % 2]);
        plan.routes[1].debt_max.set(Unit::Micros, Some(100));
    }
    records[0].push(("run-money", Override::Amount(900, None)));
}

fn company(family: usize, at: usize) -> Company {
    let label = |name| Label { name, required: false, only: None, idle_ms: None, values_max: None };
    let turn = family + at;
    // Some values are idle before the ledger has forgotten their reservations, and others later.
    let idle_ms = Some([2_000, 30_000, 28_000, 50_000][family % 4]);
    let mut labels = vec![
        Label { required: turn % 8 == 5, ..label(Department) },
        // With both, new values would displace others, which the tally cannot predict. The ledger's model checks that.
        if family % 3 == 2 {
            Label { values_max: [Some(2), Some(1), None][turn % 3], ..label(Run) }
        } else {
            Label { idle_ms, ..label(Run) }
        },
        Label {
            only: (turn % 4 == 3).then_some("atlas"),
            idle_ms: idle_ms.filter(|_| family > 3),
            values_max: (turn % 5 == 1).then_some(1),
            ..label(Project)
        },
    ];
    if turn % 8 != 7 {
        labels.push(Label {
            required: turn % 4 == 2,
            only: turn.is_multiple_of(4).then_some("cc-1"),
            ..label(Centre)
        });
    }
    let first = Some("engineering");
    let second = Some("sales");
    Company {
        labels,
        departments: [[first, first], [second, first], [first, None], [second, second]][turn % 4],
        is_gold: [turn % 3 == 1, turn.is_multiple_of(2)],
        gold: vec![("run-money", Override::Amount(3_000, None))],
    }
}

/// The limits that are added to one plan: three that every family has, and three from `keyed`. No limit is keyed by two
/// labels whose values can expire.
fn limits(family: usize, at: usize) -> Vec<Limit> {
    let of = |id, scope, unit, rule| Limit { scope, ..limit(id, Level::Tenant, unit, rule) };
    let total = |amounts: [u64; 3], every| period(amounts[at % 3], every);
    let short = Every::Window(20_000);
    let long = Every::Window(120_000);
    let carrying = Rule::Period { limit: 700, every: short, carry_over: 200, carry_debt: true };
    let keyed = [
        of("run-flow", &[Tenant, Model, Run], Unit::Tokens, bucket(5, 1_000, [700, 500, 900][at % 3])),
        of("key-tokens", &[Tenant, Key], Unit::Tokens, total([700, 500, 900], long)),
        of("all-model-money", &[Department, Model], Unit::Micros, total([2_400, 3_000, 1_800], long)),
        of("project-tokens", &[Tenant, Project], Unit::Tokens, carrying),
        of("key-run-slots", &[Tenant, Key, Run], Unit::Slots, Rule::Slots { limit: 1 }),
        of("user-run-tokens", &[Tenant, User, Run], Unit::Tokens, total([600, 900, 600], short)),
        of("centre-tokens", &[Tenant, Centre], Unit::Tokens, total([700, 700, 1_000], long)),
        of("key-project-money", &[Tenant, Key, Project], Unit::Micros, total([1_800, 1_200, 1_800], long)),
    ];
    let mut limits = vec![
        Limit {
            overdraft_max: [Some(200), None][family % 2],
            ..of(
                "group-tokens",
                &[Department],
                Unit::Tokens,
                total([1_100, 800, 2_000], Every::Window(60_000)),
            )
        },
        of("run-money", &[Tenant, Run], Unit::Micros, total([1_500, 2_100, 1_200], Every::Lifetime)),
        Limit {
            matches: PICKED[(family + at) % PICKED.len()],
            ..of("picked-tokens", &[Tenant], Unit::Tokens, total([700, 700, 500], short))
        },
    ];
    limits.extend([0, 1, 3].map(|step| keyed[(family + step) % keyed.len()]));
    limits
}
