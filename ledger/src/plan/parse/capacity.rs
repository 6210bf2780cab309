//! The keys `wait_max` and `counts` of a limit, and the rules for a limit with `match.upstream`.
//!
//! A limit with `match.upstream` describes a provider's quota. `counts` gives the weight of each class of tokens in
//! that quota, or in a rate. `wait_max` lets requests wait for a full limit.

use super::reader::{Fields, PlanNode, Problems};
use super::scalars::{read_duration_ms, read_integer};
use crate::limits::{TOKEN_WEIGHT_MAX, WAIT_MS_MAX};
use crate::plan::{CLASSES, Limit, Scope, Shape, Target, TokenWeights};
use crate::rules::{PROVIDER_QUOTAS, RATE_TOKENS, WAITING, ZERO_WAITS};
use crate::unit::Unit;

pub(super) fn read_wait_max_ms(fields: &Fields<'_>, problems: &mut Problems) -> Option<u64> {
    let wait_max = fields.get_since(problems, "wait_max", WAITING);
    let wait_max_ms = wait_max.and_then(|node| read_duration_ms(node, problems, 0, WAIT_MS_MAX));
    if wait_max_ms == Some(0) {
        fields.get_since(problems, "wait_max", ZERO_WAITS);
    }
    wait_max_ms
}

pub(super) fn read_counts(
    fields: &Fields<'_>,
    problems: &mut Problems,
    target: &Target,
    unit: Option<Unit>,
    shape: Option<&Shape>,
) -> TokenWeights {
    let is_quota = matches!(target, Target::Upstreams(_));
    let counts_since = if is_quota { PROVIDER_QUOTAS } else { RATE_TOKENS };
    let counts = fields.get_since(problems, "counts", counts_since).map(|node| {
        let is_quota_or_rate = is_quota || shape.is_none_or(Shape::is_fast_bucket);
        if !is_quota_or_rate || unit.is_some_and(|unit| unit != Unit::Tokens) {
            node.complain(
                problems,
                "applies only to a limit on tokens with match.upstream, or to a bucket of tokens whose per is at most 1m",
            );
        }
        read_weights(node, problems)
    });
    counts.unwrap_or_default()
}

fn read_weights(node: &PlanNode<'_>, problems: &mut Problems) -> TokenWeights {
    let fields = node.fields(problems, &CLASSES);
    let mut weights = TokenWeights::default();
    // Reasoning tokens have the weight of `output` by default. That class comes earlier in `CLASSES`.
    let mut output_weight = 1;
    for (class, weight) in CLASSES.into_iter().zip(&mut weights.by_class) {
        let Some(node) = fields.get(class) else {
            *weight = if class == "reasoning" { output_weight } else { 1 };
            continue;
        };
        let wanted = if class == "output" { "a whole number, or max_tokens" } else { "a whole number" };
        match node.scalar(problems, wanted) {
            Some(("max_tokens", _)) if class == "output" => weights.counts_max_tokens = true,
            Some((text, _)) if text.starts_with(char::is_alphabetic) => {
                node.complain(problems, format!("must be {wanted}"))
            }
            Some(_) => *weight = read_integer(node, problems, 0, TOKEN_WEIGHT_MAX).unwrap_or(1),
            None => {}
        }
        if class == "output" {
            output_weight = *weight;
        }
    }
    weights
}

/// Reports what the limit of an upstream cannot have.
pub(super) fn check_upstream_limit(fields: &Fields<'_>, problems: &mut Problems, limit: &Limit) {
    let is_global = Scope { model: false, ..limit.scope } == Scope::default() && limit.labels.is_empty();
    let is_period = matches!(limit.shape, Shape::Period { .. });
    for (key, is_wrong, problem) in [
        ("scope", !is_global, "must be global or global+model"),
        ("unit", limit.unit == Unit::Micros, "must be requests, tokens or slots"),
        ("period", is_period, "must be replaced by bucket or concurrency"),
        ("ladder", limit.ladder.is_some(), "must be left out"),
        ("overdraft_max", true, "must be left out"),
    ] {
        if is_wrong && let Some(node) = fields.get(key) {
            node.complain(problems, format!("{problem}, since the limit has match.upstream"));
        }
    }
}
