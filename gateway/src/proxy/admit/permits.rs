//! Takes a request's `LikelyPermit`. Conversations get more of them under large limits, and the smallest of a request's rates and
//! quotas decides.

use holdfast_client::admission::engine::Grant;
use holdfast_client::admission::engine::policy::{ApplicableLimit, Policy};
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::plan::{Limit, Rule};

use super::quota::limits_on;
use crate::forecast::{TokenForecast, compute_amount_per_minute};
use crate::proxy::services::Services;
use crate::proxy::services::likely_permits::{LikelyPermit, RateOverride};
use crate::upstream::candidates::Candidate;

pub(super) fn try_take_permit(
    services: &Services,
    policy: &Policy,
    request: &Request,
    forecast: &TokenForecast,
    candidate: &Candidate,
) -> Option<LikelyPermit> {
    services.likely_permits.try_take(request, forecast.conversation, |overrides| {
        let rates = policy.rates_for(request).map(|rate| {
            let applies = |known: &&RateOverride| {
                known.limit == rate.id && (known.user.is_none() || known.user == request.user)
            };
            match overrides.iter().find(applies) {
                Some(known) => known.tokens_per_minute,
                None => compute_amount_per_minute(&find_planned_rule(policy, request, rate)),
            }
        });
        let has_own_key = candidate.upstream.has_key_of(&request.tenant);
        let quotas =
            limits_on(policy, candidate).into_iter().filter(|quota| quota.weights.is_some() && !has_own_key);
        rates.chain(quotas.map(|quota| quota.amount_per_minute)).min().unwrap_or(0)
    })
}

/// Remembers the rates whose size in the ledger's answer is not the plan's, for example after `holdfast limit set`.
pub(super) fn note_overrides(services: &Services, request: &Request, grant: &Grant) {
    let policy = &grant.policy;
    let mut overrides = Vec::new();
    for ApplicableLimit { limit, line } in policy.list_applicable_limits(request, grant.quota()) {
        if !limit.is_rate() {
            continue;
        }
        let Some(burst) = line.limit else { continue };
        let Some((amount, per_ms)) = policy.rate(limit, request, burst) else { continue };
        let rule = Rule::Bucket { amount, per_ms, burst };
        if rule != find_planned_rule(policy, request, limit) {
            let user = line.user.as_ref().and(request.user.clone());
            let tokens_per_minute = compute_amount_per_minute(&rule);
            overrides.push(RateOverride { limit: limit.id.clone(), user, tokens_per_minute });
        }
    }
    services.likely_permits.note_overrides(&request.tenant, overrides);
}

fn find_planned_rule(policy: &Policy, request: &Request, limit: &Limit) -> Rule {
    policy.plan().effective_rule(limit, policy.record(&request.tenant), request.user.as_ref())
}
