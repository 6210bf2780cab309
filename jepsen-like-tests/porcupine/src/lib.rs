//! Checks whether a history is linearizable, with the crate `porcupine-rs` and the short model in `model.rs`.
//!
//! # Architecture invariant
//!
//! This crate uses no other crate of Holdfast, and no revision. It knows only what the callers saw, and when.

mod history;
mod model;
#[cfg(test)]
mod tests;

use std::io::BufRead;
use std::time::Duration;

use porcupine_rs::{CheckResult, check_operations_timeout};
use serde::Serialize;

/// Only reservations on this route are judged.
pub const BUDGET_ROUTE: &str = "budget";

/// The only limit of that route.
pub const BUDGET_LIMIT: &str = "budget-tokens";

/// What each tenant may use on that route.
pub const BUDGET_TOKENS: u64 = 100;

/// The search may need exponential time, so it is given up after this time for one budget.
const SEARCH_TIME_MAX: Duration = Duration::from_mins(1);

/// The result for one history.
#[derive(Debug, Default, Serialize)]
#[non_exhaustive]
pub struct Judgement {
    /// The number of judged budgets.
    pub budgets: usize,
    /// The number of judged calls.
    pub calls: usize,
    /// How many of these calls were refused by their budget.
    pub refused: usize,
    /// How many of these calls have an unknown outcome.
    pub unknown: usize,
    /// The tenants whose answers fit no order of the calls.
    pub not_linearizable: Vec<String>,
    /// The tenants whose search was given up.
    pub undecided: Vec<String>,
}

/// Searches an order of the calls on each budget.
///
/// # Errors
/// A line is malformed or is outside the model, or there is nothing to judge.
pub fn judge(history: impl BufRead) -> Result<Judgement, String> {
    let mut judgement = Judgement::default();
    for (tenant, calls) in history::read(history)? {
        judgement.budgets += 1;
        judgement.calls += calls.len();
        for call in &calls {
            match (call.op.act, call.op.answer) {
                (_, None) => judgement.unknown += 1,
                (model::Act::Reserve(_), Some(model::Reservation::Absent)) => judgement.refused += 1,
                _ => {}
            }
        }
        match check_operations_timeout(&calls, SEARCH_TIME_MAX) {
            CheckResult::Ok => {}
            CheckResult::Illegal => judgement.not_linearizable.push(tenant),
            CheckResult::Unknown => judgement.undecided.push(tenant),
        }
    }
    if judgement.calls == 0 {
        return Err(format!("the history has no answered call on the route {BUDGET_ROUTE:?}"));
    }
    Ok(judgement)
}
