//! Turns a case into one of coding agents: many parallel requests with long prompts and a huge maximum, under limits of that size.

use rand::RngExt;

use super::Sources;
use crate::case::features::{Feature, make_source};
use crate::case::names::Caller;
use crate::case::requests::{IDLE_TOKENS_PER_CALLER, Request};
use crate::case::setup::{Limit, LimitKind, Setup, TOTAL};

/// Two users of one tenant send half of them each.
pub const AGENTS_PER_WAVE: usize = 40;
const MAX_TOKENS: u64 = 128_000;
/// With this, the holds of a wave fill most budgets, and its real usage fills few.
const BUDGET_FACTOR: u64 = 1_000;

pub fn turn_into_agent(sources: &Sources<'_>, number: usize, request: &mut Request) {
    let mut random = make_source(sources.seed, "agent", number);
    let mut of_wave = make_source(sources.seed, "wave of agents", number / AGENTS_PER_WAVE);
    request.caller = Caller::list().swap_remove(1 + number % 2);
    if of_wave.random_bool(0.7) {
        request.gateway = of_wave.random_range(0..2);
    }
    // They all run at once.
    request.after_ms = random.random_range(0..300);
    request.delay_ms = random.random_range(500..800);
    request.max_tokens = Some(MAX_TOKENS);
    request.usage.prompt = random.random_range(2_000..=20_000);
    request.usage.cached = request.usage.prompt * 97 / 100;
    request.has_earlier_answer = sources.has(Feature::EarlierAnswers) && random.random_bool(0.9);
}

/// Scales the limits. A rate or a quota becomes just large enough to be idle.
pub fn scale_limits(setup: &mut Setup, requests: &[Request]) {
    for limit in &mut setup.limits {
        match limit.kind {
            LimitKind::Budget if limit.id == TOTAL => limit.amount *= 100,
            LimitKind::Budget => limit.amount *= BUDGET_FACTOR,
            LimitKind::Cap => limit.amount *= AGENTS_PER_WAVE as u64,
            LimitKind::Rate { .. } => {
                let amount = compute_idle_tokens(limit, requests);
                limit.amount = amount;
                limit.kind = LimitKind::Rate { per_second: amount.div_ceil(60) };
            }
        }
    }
    setup.routes.shard_factor = Some(BUDGET_FACTOR / 5);
}

fn compute_idle_tokens(limit: &Limit, requests: &[Request]) -> u64 {
    let counts = limit.counts.unwrap_or_default();
    let of_balance = |caller: &Caller| {
        let sharing = || requests.iter().filter(|request| limit.scope.joins(caller, &request.caller));
        let used: u64 = sharing().map(|request| counts.weigh(request.usage, request.max_tokens)).sum();
        let callers = sharing().filter(|request| request.wave == Some(0)).count() as u64;
        used + IDLE_TOKENS_PER_CALLER * callers.max(1)
    };
    Caller::list().iter().map(of_balance).max().unwrap_or_default()
}
