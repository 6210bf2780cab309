//! Checks the limits in a plan that weigh tokens: the quotas of providers, and rates.

use holdfast_proto::ledger::plan::{Limit, PlanError, Rule, parts_overlap};
use holdfast_proto::ledger::unit::Unit;

use super::Review;

/// The prompts of a few agents whose caches have expired.
const BURST_TOKENS_LEAST: u64 = 1_000_000;

impl Review {
    /// A reservation has one amount for all its quotas or rates, so two of them cannot weigh tokens differently.
    pub(super) fn check_token_weights(&self, limit: &Limit) -> Option<PlanError> {
        let weights = limit.counts;
        let other = self.plan.limits.iter().find(|other| {
            other.id < limit.id && self.share_amount(limit, other) && other.counts != weights
        })?;
        let problem = format!(
            "counts tokens differently from {}, so both get the larger amount. Give them the same `counts`",
            other.id
        );
        Some(self.make_limit_error(limit, &[], problem))
    }

    /// A few agents fill a small burst. Their sessions then move to another upstream, which lacks their cache. Only Azure needs a small
    /// burst, since it counts in fixed windows.
    pub(super) fn check_small_burst(&self, limit: &Limit) -> Option<PlanError> {
        let Rule::Bucket { amount, burst, .. } = limit.rule else { return None };
        let least = amount.min(BURST_TOKENS_LEAST);
        let is_azure = limit.upstreams().iter().all(|name| name.to_lowercase().contains("azure"));
        if limit.unit != Unit::Tokens || burst >= least || is_azure {
            return None;
        }
        let problem = format!(
            "is only {burst} tokens. A few long requests fill it, so others wait, or lose their cache at another upstream. \
             Remove `burst`, or raise it to {least}. For Azure, keep it, and put `azure` into the upstream's name"
        );
        Some(self.make_limit_error(limit, &["bucket", "burst"], problem))
    }

    /// Whether the gateway computes one amount of tokens for both limits, for some request.
    fn share_amount(&self, one: &Limit, other: &Limit) -> bool {
        let is_token_quota = |limit: &Limit| limit.is_upstream_limit() && limit.unit == Unit::Tokens;
        let have_same_callers = if is_token_quota(one) && is_token_quota(other) {
            parts_overlap(one.upstreams(), other.upstreams())
        } else {
            // The gateway does not know all labels, so they do not keep two rates apart.
            one.is_rate()
                && other.is_rate()
                && parts_overlap(&one.matches.route, &other.matches.route)
                && parts_overlap(&one.matches.region, &other.matches.region)
                && parts_overlap(&one.audience.tenant, &other.audience.tenant)
                && parts_overlap(&one.audience.tier, &other.audience.tier)
        };
        have_same_callers && parts_overlap(&one.matches.model, &other.matches.model)
    }
}
