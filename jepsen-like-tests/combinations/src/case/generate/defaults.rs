//! Turns a case into one with default settings, under limits that real sizes fill. Its plan may be that of `holdfast up`.

use holdfast_proto::ledger::Plan;
use rand::RngExt;

use super::Sources;
use super::plan::make_limit;
use crate::case::documents::FIRST_PLAN;
use crate::case::features::Feature;
use crate::case::names::Model;
use crate::case::setup::{DEFAULT_WAIT_MS, LimitKind, Price, Scope, Setup, TOTAL, Unit};

/// How much larger documents and budgets are than in other cases.
pub const SIZE_FACTOR: u64 = 200;
const USD: u64 = 1_000_000;

pub fn use_defaults(sources: &Sources<'_>, setup: &mut Setup) {
    setup.has_defaults = true;
    setup.input_max = setup.input_max.map(|tokens| tokens * SIZE_FACTOR);
    for limit in setup.limits.iter_mut().filter(|limit| limit.kind == LimitKind::Budget) {
        limit.amount *= if limit.id == TOTAL { SIZE_FACTOR } else { SIZE_FACTOR / 4 };
    }
    if let Some(mut random) = sources.open(Feature::FirstPlan) {
        describe_first_plan(setup, random.random_range(USD / 2..3 * USD));
    }
    for limit in setup.limits.iter_mut().filter(|limit| limit.kind == LimitKind::Budget) {
        limit.wait_max_ms = Some(DEFAULT_WAIT_MS);
    }
}

/// Only a team's budget differs from the first plan. Its unlimited budgets, and its limits that no case can fill, are left out.
fn describe_first_plan(setup: &mut Setup, team_micros: u64) {
    setup.is_first_plan = true;
    setup.limits.retain(|limit| limit.id == TOTAL);
    for (id, scope, micros) in [
        ("company-month", Scope::Global, 2_000 * USD),
        ("team-month", Scope::Tenant, team_micros),
        ("person-month", Scope::User, 100 * USD),
    ] {
        setup.limits.push(make_limit(id, scope, Unit::Micros, LimitKind::Budget, micros));
    }
    let plan = Plan::parse(FIRST_PLAN).expect("the first plan is valid");
    let prices = plan.prices.expect("the first plan has prices").models;
    setup.routes.min_tokens = plan.routes[0].min_tokens.unwrap_or(0);
    setup.input_max = Model::ALL.iter().filter_map(|model| prices[model.name()].input_max).max();
    for model in Model::ALL {
        let price = &prices[model.name()];
        setup.prices.insert(model, Price { input: price.input, cached: price.cached, output: price.output });
    }
}
