//! What [`Variant::Priced`](crate::plans::Variant::Priced) adds to the plans of every family: limits on money, and limits by route
//! and by model.
//!
//! The family's number and the plan's index select the amounts, so that many combinations occur.

use holdfast_ledger::Unit;
use holdfast_ledger::plan::Level;

use crate::facts::{Every, Limit, Override, Plan, Record};
use crate::plans::{ROUTES, bucket, limit, period};
use crate::subject::Dimension::{self, Model, Route, Tenant, User};

/// The usual price of a token, micros.
pub const MICROS_PER_TOKEN: u64 = 3;

/// The requests that the limit `chosen-money` applies to, in one plan after the other. Holds outlive such a change.
const CHOSEN: [&[(Dimension, &str)]; 3] =
    [&[(Model, "large*")], &[(Model, "large")], &[(Route, ROUTES[0]), (Model, "*")]];

/// Adds the limits to the plans and records of the family with this number.
pub fn add_to(family: usize, plans: &mut [Plan], records: &mut [Record]) {
    for (at, plan) in plans.iter_mut().enumerate() {
        add_limits(plan, family, at);
        plan.routes[0].execution_max.set(Unit::Micros, [Some(2_400), None, None][(family + at) % 3]);
        plan.routes[0].debt_max.set(Unit::Micros, [None, Some(100), None][(family + at) % 3]);
        plan.routes[1].debt_max.set(Unit::Micros, Some(0));
    }
    // A tenant without money still gets what costs nothing.
    for (record, micros) in records.iter_mut().zip([0, 1_500]) {
        record.push(("tenant-money", Override::Amount(micros, None)));
    }
}

/// `at` is the index of the plan in its family. It selects one amount from each list of three.
fn add_limits(plan: &mut Plan, family: usize, at: usize) {
    let money =
        |id, micros: [u64; 3], every| limit(id, Level::Tenant, Unit::Micros, period(micros[at % 3], every));
    let short = Every::Window(20_000);
    let long = Every::Window(60_000);
    plan.limits.extend([
        money("tenant-money", [4_000, 2_500, 6_000], long),
        Limit { matches: CHOSEN[(family + at) % 3], ..money("chosen-money", [2_400, 2_400, 1_500], short) },
    ]);
    let flow = limit("model-flow", Level::Tenant, Unit::Tokens, bucket(40, 1_000, [900, 600, 900][at % 3]));
    let rate = limit("route-rate", Level::Tenant, Unit::Requests, bucket(2, 1_000, 4));
    let keyed: [(&[Dimension], Limit); 6] = [
        (&[Model], money("all-model-money", [3_000, 5_000, 2_000], long)),
        (&[Tenant, Model], money("model-money", [2_100, 3_000, 1_200], Every::Lifetime)),
        (&[Tenant, Route], money("route-money", [3_000, 1_800, 3_000], short)),
        (&[Tenant, User, Model], money("user-model-money", [1_800, 1_800, 2_700], short)),
        (&[Tenant, Route], rate),
        (&[Tenant, Route, Model], flow),
    ];
    // Each family has three of them, so that the narrowest limit of a breach is not always the same.
    for (scope, limit) in [0, 1, 3].map(|step| keyed[(family + step) % keyed.len()]) {
        plan.limits.push(Limit { scope, ..limit });
    }
}
