//! The plans that worlds use.
//!
//! Each family has a function here that returns its plans and its records. `Facts` is a plan in the harness's own
//! types.

use std::sync::{Arc, LazyLock};

use holdfast_ledger::ids::{TenantId, UserId};
use holdfast_ledger::plan::{Level, TenantRecord};
use holdfast_ledger::{Amounts, Plan, Unit};

use super::facts::{
    ANCHOR, Ceilings, DAY_MS, Emergency, Every, Limit, Override, Plan as Facts, Record, Route, Rule,
    record_document, tokens,
};
use super::labelled::{self, Company};
use super::lanes::Rollout;
use super::priced;
use super::subject::{Dimension, Subject};

/// A plan that can be published.
pub struct Publishable {
    /// The contents in the harness's types.
    pub facts: Arc<Facts>,
    /// The YAML document.
    pub document: Arc<str>,
    /// The contents as parsed by the ledger.
    pub plan: Arc<Plan>,
}

/// A tenant's record that can be set.
pub struct Settable {
    /// The contents in the harness's types.
    pub record: Record,
    /// The contents as parsed by the ledger.
    pub parsed: Arc<TenantRecord>,
}

/// Plans for one cluster, and records that are valid with all of them.
pub struct Family {
    /// The first one is published at the start.
    pub plans: Vec<Publishable>,
    /// Records for any tenant.
    pub records: Vec<Settable>,
    /// All limits of the plans, each as its first plan has it. Scope and unit are the same in all plans.
    pub limits: Vec<Limit>,
    /// For each entry of `limits`, all subjects that can have a separate balance of it.
    pub subjects: Vec<Vec<Subject>>,
    /// Whether requests name money and models.
    pub has_prices: bool,
    /// Whether requests have labels.
    pub has_labels: bool,
    /// Whether a plan has a route that is not fully enforced.
    pub has_shadow: bool,
    /// Whether the limits are so small that most requests need an operator's grant.
    pub lives_on_grants: bool,
    /// Whether operators grant and take lasting credits.
    pub sells_credits: bool,
    /// Whether a plan has emergency shards.
    pub gives_shards: bool,
}

/// The tenants of every world.
pub const TENANTS: [&str; 2] = ["acme", "bravo"];
/// The users of each tenant.
pub const USERS: [&str; 2] = ["u1", "u2"];
/// The routes of every plan.
pub const ROUTES: [&str; 2] = ["chat", "batch"];
/// The models of requests. The name of one begins with that of another.
pub const MODELS: [&str; 3] = ["large", "small", "large-2"];

/// [`TENANTS`] as ids.
pub static TENANT_IDS: LazyLock<Vec<TenantId>> =
    LazyLock::new(|| TENANTS.iter().map(|name| named(name)).collect());
/// [`USERS`] as ids.
pub static USER_IDS: LazyLock<Vec<UserId>> = LazyLock::new(|| USERS.iter().map(|name| named(name)).collect());

/// The settings that a world adds to all plans of its family.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Variant {
    /// None.
    Plain,
    /// The routes settle unknown usage after a delay, with the reserved amounts.
    Settling,
    /// The same, and the ceilings are so small that a flood reaches them.
    Small,
    /// As `Settling`, with limits on money, and limits by route and by model.
    Priced,
    /// As `Settling`, with labels and tiers.
    Labelled,
}

/// Every family, in each [`Variant`].
pub static FAMILIES: LazyLock<[Vec<Family>; 5]> = LazyLock::new(|| {
    [Variant::Plain, Variant::Settling, Variant::Small, Variant::Priced, Variant::Labelled].map(|variant| {
        let make_family = |(number, (mut plans, mut records)): (usize, (Vec<Facts>, Vec<Record>))| {
            match variant {
                Variant::Priced => priced::add_to(number, &mut plans, &mut records),
                Variant::Labelled => labelled::add_to(number, &mut plans, &mut records),
                _ => {}
            }
            Family::of((variant.apply_to(plans), records))
        };
        let plain = [three_levels(), buckets(), debts(), windows(), days(), rollouts(), emergencies()];
        let on_grants = Family { lives_on_grants: true, ..make_family((plain.len(), grants())) };
        let selling = Family {
            lives_on_grants: true,
            sells_credits: true,
            ..make_family((plain.len() + 1, subscriptions()))
        };
        plain.into_iter().enumerate().map(make_family).chain([on_grants, selling]).collect()
    })
});

impl Variant {
    /// The families with these settings.
    pub fn families(self) -> &'static [Family] {
        &FAMILIES[self as usize]
    }

    fn apply_to(self, mut plans: Vec<Facts>) -> Vec<Facts> {
        if self == Variant::Plain {
            return plans;
        }
        for (at, plan) in plans.iter_mut().enumerate() {
            // The first route settles unknown usage after its slots have returned, and the second route before that.
            plan.routes[0].settle_unknown_after_ms = Some(45_000);
            plan.routes[1].settle_unknown_after_ms = Some(4_000);
            let (tenant_share_percent, reservations) = [(25, 20), (60, 16), (10, 32)][at % 3];
            plan.ceilings = (self == Variant::Small).then_some(Ceilings {
                tenant_share_percent,
                open_reservations: 16,
                reservations,
            });
        }
        plans
    }
}

/// Parses a name of the harness, which is valid.
pub fn named<T: std::str::FromStr>(name: &str) -> T {
    match name.parse() {
        Ok(parsed) => parsed,
        Err(_) => panic!("the harness's name {name:?} is invalid"),
    }
}

impl Family {
    /// The family of these plans and records. The records are parsed with the first plan.
    pub fn of((plans, records): (Vec<Facts>, Vec<Record>)) -> Family {
        let plans: Vec<_> = plans.into_iter().map(publishable).collect();
        let mut limits: Vec<Limit> = Vec::new();
        for limit in plans.iter().flat_map(|plan| &plan.facts.limits) {
            if !limits.iter().any(|known| known.id == limit.id) {
                limits.push(*limit);
            }
        }
        let subjects = limits.iter().map(|limit| Subject::all_of(limit.scope)).collect();
        let has_prices = limits.iter().any(|limit| limit.unit == Unit::Micros);
        let records = records.into_iter().map(|record| settable(record, &plans[0].plan)).collect();
        let routes = || plans.iter().flat_map(|plan| &plan.facts.routes);
        let has_shadow = routes().any(|route| route.rollout != Rollout::Everybody);
        let gives_shards = routes().any(|route| route.emergency.is_some());
        Family {
            has_labels: !plans[0].facts.company.labels.is_empty(),
            plans,
            records,
            limits,
            subjects,
            has_prices,
            has_shadow,
            lives_on_grants: false,
            sells_credits: false,
            gives_shards,
        }
    }
}

/// Parses a plan, which is valid.
pub fn publishable(facts: Facts) -> Publishable {
    let document = facts.document();
    let plan = Plan::parse(&document).unwrap_or_else(|errors| panic!("{errors:?} in\n{document}"));
    Publishable { facts: Arc::new(facts), document: document.into(), plan: Arc::new(plan) }
}

/// Parses a record, which is valid.
pub fn settable(record: Record, plan: &Plan) -> Settable {
    let document = record_document(&record);
    let parsed =
        TenantRecord::parse(&document, plan).unwrap_or_else(|errors| panic!("{errors:?} in\n{document}"));
    Settable { record, parsed: Arc::new(parsed) }
}

/// A route with holds of 8 s and operations of 30 s.
pub(crate) fn route(name: &'static str) -> Route {
    Route {
        name,
        hold_ttl_ms: 8_000,
        usage_deadline_ms: 30_000,
        settle_unknown_after_ms: None,
        tokens_max: None,
        execution_max: Amounts::NONE,
        debt_max: Amounts::NONE,
        rollout: Rollout::Everybody,
        emergency: None,
    }
}

fn plan(limits: Vec<Limit>) -> Facts {
    let batch = Route { hold_ttl_ms: 20_000, usage_deadline_ms: 6_000, ..route(ROUTES[1]) };
    Facts {
        id_window_ms: 20_000,
        grace_ms: 500,
        routes: vec![route(ROUTES[0]), batch],
        limits,
        ceilings: None,
        company: Company::default(),
    }
}

/// A limit on all requests, keyed by its level only, without its own maximum of debt.
pub(crate) fn limit(id: &'static str, level: Level, unit: Unit, rule: Rule) -> Limit {
    let scope: &[Dimension] = match level {
        Level::Global => &[],
        Level::Tenant => &[Dimension::Tenant],
        Level::User => &[Dimension::Tenant, Dimension::User],
    };
    Limit { id, scope, matches: &[], unit, rule, overdraft_max: None }
}

pub(crate) fn bucket(amount: u64, per_ms: u64, burst: u64) -> Rule {
    Rule::Bucket { amount, per_ms, burst }
}

pub(crate) fn period(limit: u64, every: Every) -> Rule {
    Rule::Period { limit, every, carry_over: 0, carry_debt: true }
}

fn slots(limit: u64) -> Rule {
    Rule::Slots { limit }
}

/// The simple case: a global total, a total for each tenant, slots, and a rate for each user.
fn three_levels() -> (Vec<Facts>, Vec<Record>) {
    let make_plan = |global, tenant, cap, rate| {
        plan(vec![
            limit("all-tokens", Level::Global, Unit::Tokens, period(global, Every::Lifetime)),
            limit("tenant-tokens", Level::Tenant, Unit::Tokens, period(tenant, Every::Window(60_000))),
            limit("tenant-slots", Level::Tenant, Unit::Slots, slots(cap)),
            limit("user-rate", Level::User, Unit::Requests, bucket(rate, 1_000, rate)),
        ])
    };
    let plans = vec![
        make_plan(2_500, 1_000, 3, 3),
        make_plan(1_200, 1_500, 2, 3),
        make_plan(2_500, 600, 3, 1),
        make_plan(3_000, 1_000, 1, 3),
    ];
    let records = vec![
        vec![("tenant-tokens", Override::Amount(400, None)), ("tenant-slots", Override::Amount(1, None))],
        vec![("tenant-tokens", Override::Unlimited), ("user-rate", Override::Amount(2, Some(4)))],
        vec![("tenant-slots", Override::Unlimited)],
    ];
    (plans, records)
}

/// Token rates with fractions on two levels.
fn buckets() -> (Vec<Facts>, Vec<Record>) {
    let make_plan = |amount, per_ms, burst, rate| {
        plan(vec![
            limit("all-rate", Level::Global, Unit::Requests, bucket(rate, 1_000, 6)),
            limit("tenant-flow", Level::Tenant, Unit::Tokens, bucket(amount, per_ms, burst)),
            limit("user-flow", Level::User, Unit::Tokens, bucket(7, 30, 500)),
        ])
    };
    let plans = vec![
        make_plan(100, 1_000, 900, 5),
        make_plan(333, 1_001, 600, 5),
        make_plan(100, 1_000, 900, 2),
        make_plan(50, 700, 1_200, 7),
    ];
    let records = vec![
        vec![("tenant-flow", Override::Amount(10, Some(700)))],
        vec![("tenant-flow", Override::Unlimited), ("user-flow", Override::Amount(1, Some(300)))],
        vec![("user-flow", Override::Unlimited)],
    ];
    (plans, records)
}

/// Small lifetime totals, with breaches: executions over their cap, and debt over its maximum.
fn debts() -> (Vec<Facts>, Vec<Record>) {
    let make_plan = |tenant, user, overdraft_max, execution, debt| {
        let mut facts = plan(vec![
            limit("all-slots", Level::Global, Unit::Slots, slots(4)),
            Limit {
                overdraft_max,
                ..limit("tenant-tokens", Level::Tenant, Unit::Tokens, period(tenant, Every::Lifetime))
            },
            limit("user-tokens", Level::User, Unit::Tokens, period(user, Every::Window(30_000))),
        ]);
        facts.routes[0].execution_max = tokens(execution);
        facts.routes[1].debt_max = tokens(debt);
        facts.routes[0].tokens_max = Some(550);
        facts
    };
    let plans = vec![
        make_plan(1_500, 800, Some(200), Some(800), Some(50)),
        make_plan(900, 800, None, Some(800), Some(50)),
        make_plan(2_500, 500, Some(100), None, Some(0)),
        make_plan(1_500, 1_000, Some(200), Some(600), None),
    ];
    let records = vec![
        vec![("tenant-tokens", Override::Amount(700, None))],
        vec![("tenant-tokens", Override::Amount(4_000, None)), ("user-tokens", Override::Amount(300, None))],
        vec![("user-tokens", Override::Unlimited)],
    ];
    (plans, records)
}

/// Short epochs: unused amounts and debts that carry over, debt that is forgiven, and a limit that is removed and added again.
fn windows() -> (Vec<Facts>, Vec<Record>) {
    let make_plan = |amount, carry_over, carry_debt, user: Option<u64>| {
        let every = Every::Window(10_000);
        let tenant = Rule::Period { limit: amount, every, carry_over, carry_debt };
        let mut limits = vec![limit("tenant-tokens", Level::Tenant, Unit::Tokens, tenant)];
        if let Some(user) = user {
            limits.push(limit("user-tokens", Level::User, Unit::Tokens, period(user, Every::Window(15_000))));
            limits.push(limit("user-rate", Level::User, Unit::Requests, bucket(1, 2_000, 3)));
        }
        plan(limits)
    };
    let plans = vec![
        make_plan(700, 300, true, Some(600)),
        make_plan(700, 300, true, None),
        make_plan(500, 900, false, Some(600)),
        make_plan(1_000, 0, true, Some(400)),
    ];
    let records = vec![
        vec![("tenant-tokens", Override::Amount(300, None))],
        vec![("tenant-tokens", Override::Unlimited)],
        vec![("tenant-tokens", Override::Amount(0, None))],
    ];
    (plans, records)
}

/// Daily epochs, whose bounds are sent in log entries.
fn days() -> (Vec<Facts>, Vec<Record>) {
    let make_plan = |global, tenant, carry_over| {
        plan(vec![
            limit("all-tokens", Level::Global, Unit::Tokens, period(global, Every::Day)),
            limit(
                "tenant-tokens",
                Level::Tenant,
                Unit::Tokens,
                Rule::Period { limit: tenant, every: Every::Day, carry_over, carry_debt: true },
            ),
            limit("tenant-slots", Level::Tenant, Unit::Slots, slots(2)),
        ])
    };
    let plans = vec![make_plan(2_000, 1_000, 400), make_plan(1_500, 1_400, 400), make_plan(2_000, 800, 0)];
    let records = vec![
        vec![("tenant-tokens", Override::Amount(500, None))],
        vec![("tenant-slots", Override::Amount(4, None))],
    ];
    (plans, records)
}

/// All kinds of limits, on routes that change between shadow, partly enforced and fully enforced. With breaches, which freeze only
/// in the enforced lane.
fn rollouts() -> (Vec<Facts>, Vec<Record>) {
    let make_plan = |tenant, chat, batch| {
        let mut facts = plan(vec![
            limit("all-tokens", Level::Global, Unit::Tokens, period(2_500, Every::Window(60_000))),
            limit("tenant-tokens", Level::Tenant, Unit::Tokens, period(tenant, Every::Window(30_000))),
            limit("tenant-slots", Level::Tenant, Unit::Slots, slots(2)),
            limit("user-rate", Level::User, Unit::Requests, bucket(2, 1_000, 3)),
        ]);
        facts.routes[0].rollout = chat;
        facts.routes[0].execution_max = tokens(Some(900));
        facts.routes[1].rollout = batch;
        facts.routes[1].debt_max = tokens(Some(100));
        facts.routes[1].tokens_max = Some(550);
        facts
    };
    let plans = vec![
        make_plan(1_000, Rollout::Users(40), Rollout::Everybody),
        make_plan(1_000, Rollout::Nobody, Rollout::Tenants(60)),
        make_plan(1_000, Rollout::Everybody, Rollout::Nobody),
        make_plan(700, Rollout::Tenants(40), Rollout::Users(20)),
    ];
    let records = vec![
        vec![("tenant-tokens", Override::Amount(500, None))],
        vec![("tenant-slots", Override::Amount(1, None)), ("user-rate", Override::Unlimited)],
    ];
    (plans, records)
}

/// All kinds of limits with emergency shards. The bounds of the shards differ between the plans.
fn emergencies() -> (Vec<Facts>, Vec<Record>) {
    let make_plan = |tenant, share, gateway_tokens, all_tokens| {
        let total =
            Rule::Period { limit: tenant, every: Every::Window(30_000), carry_over: 300, carry_debt: true };
        let mut facts = plan(vec![
            limit("all-tokens", Level::Global, Unit::Tokens, period(4_000, Every::Window(60_000))),
            limit("tenant-tokens", Level::Tenant, Unit::Tokens, total),
            limit("tenant-slots", Level::Tenant, Unit::Slots, slots(8)),
            limit("tenant-rate", Level::Tenant, Unit::Requests, bucket(4, 1_000, 12)),
            limit("user-tokens", Level::User, Unit::Tokens, period(800, Every::Window(30_000))),
        ]);
        facts.routes[0].emergency = Some(Emergency { share, ttl_ms: 20_000, gateway_tokens, all_tokens });
        facts
    };
    let mut shards_on_batch = make_plan(1_500, 1, 1, 1);
    shards_on_batch.routes[0].emergency = None;
    shards_on_batch.routes[1].emergency =
        Some(Emergency { share: 40, ttl_ms: 12_000, gateway_tokens: 500, all_tokens: 500 });
    let plans = vec![
        make_plan(1_500, 50, 600, 900),
        make_plan(1_500, 25, 300, 400),
        make_plan(900, 50, 600, 900),
        make_plan(2_500, 90, 1_500, 2_000),
        shards_on_batch,
    ];
    let records = vec![
        vec![("tenant-tokens", Override::Amount(700, None))],
        vec![("tenant-tokens", Override::Unlimited), ("tenant-slots", Override::Amount(3, None))],
        vec![("tenant-rate", Override::Unlimited)],
    ];
    (plans, records)
}

/// Small totals with short epochs, so that most requests need a grant or a boost.
fn grants() -> (Vec<Facts>, Vec<Record>) {
    let make_plan = |tenant, length_ms, carry_over, rate_ms| {
        let every = Every::Window(length_ms);
        let tenant = Rule::Period { limit: tenant, every, carry_over, carry_debt: true };
        plan(vec![
            limit("all-tokens", Level::Global, Unit::Tokens, period(5_000, Every::Lifetime)),
            limit("tenant-tokens", Level::Tenant, Unit::Tokens, tenant),
            limit("user-rate", Level::User, Unit::Requests, bucket(1, rate_ms, 1)),
        ])
    };
    let plans = vec![
        make_plan(100, 5_000, 0, 3_000),
        make_plan(150, 10_000, 200, 4_000),
        make_plan(300, 5_000, 0, 7_000),
    ];
    let records = vec![
        vec![("tenant-tokens", Override::Amount(50, None))],
        vec![("user-rate", Override::Amount(1, Some(2)))],
    ];
    (plans, records)
}

/// Small allowances, lasting credits and anchors, on the routes with emergency shards.
fn subscriptions() -> (Vec<Facts>, Vec<Record>) {
    let routes = emergencies().0[0].routes.clone();
    let make_plan = |tenant, every, carry_over| {
        let tenant = Rule::Period { limit: tenant, every, carry_over, carry_debt: true };
        let limits = vec![
            limit("all-tokens", Level::Global, Unit::Tokens, period(50_000, Every::Lifetime)),
            limit("tenant-tokens", Level::Tenant, Unit::Tokens, tenant),
        ];
        Facts { routes: routes.clone(), ..plan(limits) }
    };
    let plans = vec![
        make_plan(100, Every::Month(0), 0),
        make_plan(150, Every::Window(10_000), 200),
        make_plan(2_000, Every::Month(0), 50),
        make_plan(100, Every::Window(5_000), 0),
    ];
    // Worlds begin 45 s before the end of the 15th.
    let anchor = |before_ms| (ANCHOR, Override::Amount(15 * DAY_MS - before_ms, None));
    let records = vec![
        vec![("tenant-tokens", Override::Amount(50, None)), anchor(38_000)],
        vec![("tenant-tokens", Override::Amount(3_000, None)), anchor(10_000)],
        vec![("tenant-tokens", Override::Unlimited)],
    ];
    (plans, records)
}

/// The unit of a limit by its id, which is the same in all plans here.
pub fn unit_of_limit(id: &str) -> Unit {
    let mut limits = [Variant::Priced, Variant::Labelled]
        .into_iter()
        .flat_map(Variant::families)
        .flat_map(|family| &family.limits);
    limits.find(|limit| limit.id == id).map_or(Unit::Requests, |limit| limit.unit)
}
