//! The scripts, by topic. In their claims, the outcome `reserved` means a new admission, and an outcome in capitals is
//! the state in a receipt.

mod capacity;
mod debt;
mod epochs;
mod expiry;
mod generations;
mod identity;
mod keys;
mod neighbours;
mod operators;
mod rollouts;

use holdfast_ledger::Unit;
use holdfast_ledger::plan::Level;

use super::Script;
use crate::facts::{Every, Limit, Plan, Rule};
use crate::labelled::Company;
use crate::plans::{ROUTES, limit, route};

/// Every script.
pub fn all() -> Vec<Script> {
    [
        capacity::scripts(),
        identity::scripts(),
        keys::scripts(),
        expiry::scripts(),
        debt::scripts(),
        generations::scripts(),
        epochs::scripts(),
        operators::scripts(),
        rollouts::scripts(),
        neighbours::scripts(),
    ]
    .into_iter()
    .flatten()
    .collect()
}

/// A plan with these limits. Holds last 8 s plus a grace period of 0.5 s, operations 30 s, and ids are valid for 20 s.
fn plan(limits: Vec<Limit>) -> Plan {
    Plan {
        id_window_ms: 20_000,
        grace_ms: 500,
        routes: ROUTES.map(route).into(),
        limits,
        ceilings: None,
        company: Company::default(),
    }
}

/// A lifetime limit on a tenant's tokens.
fn total(amount: u64) -> Limit {
    limit("tokens", Level::Tenant, Unit::Tokens, period(amount, Every::Lifetime, 0, true))
}

/// A lifetime limit on a user's tokens.
fn user_total(amount: u64) -> Limit {
    limit("user-tokens", Level::User, Unit::Tokens, period(amount, Every::Lifetime, 0, true))
}

/// A global lifetime limit on tokens.
fn all_total(amount: u64) -> Limit {
    limit("all-tokens", Level::Global, Unit::Tokens, period(amount, Every::Lifetime, 0, true))
}

/// A limit on a tenant's tokens per minute.
fn minute(amount: u64, carry_over: u64, carry_debt: bool) -> Limit {
    limit(
        "tokens",
        Level::Tenant,
        Unit::Tokens,
        period(amount, Every::Window(60_000), carry_over, carry_debt),
    )
}

fn period(limit: u64, every: Every, carry_over: u64, carry_debt: bool) -> Rule {
    Rule::Period { limit, every, carry_over, carry_debt }
}

fn slots(cap: u64) -> Limit {
    limit("slots", Level::Tenant, Unit::Slots, Rule::Slots { limit: cap })
}

/// A rate limit on a tenant's requests: one in ten seconds, with a burst.
fn rate(burst: u64) -> Limit {
    limit("rate", Level::Tenant, Unit::Requests, Rule::Bucket { amount: 1, per_ms: 10_000, burst })
}
