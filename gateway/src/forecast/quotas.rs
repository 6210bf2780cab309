//! Finds the quotas that count an attempt at an upstream, and describes the attempt for the ledger.

use holdfast_client::admission::engine::policy::Policy;
use holdfast_client::{Unit, v1};
use holdfast_proto::convert::commands::encode_attempt;
use holdfast_proto::ledger::OtherNames;
use holdfast_proto::ledger::capacity::UpstreamAttempt;
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::ids::RouteName;
use holdfast_proto::ledger::plan::TokenWeights;

use super::{TokenForecast, compute_amount_per_minute};

/// An upstream, and the provider's name of a model.
#[derive(Clone, Copy)]
pub(crate) struct QuotaTarget<'a> {
    pub(crate) upstream: &'a str,
    pub(crate) model: &'a str,
}

/// What the gateway needs to know of a limit on a target.
pub(crate) struct QuotaLimit {
    /// `None` if the limit does not count tokens.
    pub(crate) weights: Option<TokenWeights>,
    pub(crate) amount_per_minute: u64,
    pub(crate) has_line: bool,
    pub(crate) counts_slots: bool,
}

impl QuotaTarget<'_> {
    /// The name under which quotas count the model. It is the listed name, unless a limit fits only the provider's spelling.
    /// Otherwise a caller could get a new balance by adding a date to the name.
    fn find_counted_model(self, policy: &Policy) -> String {
        let fits_all_limits = |listed: &String| {
            let mut matching_limits =
                policy.plan().upstream_limits(self.upstream, Some(self.model), OtherNames::none());
            matching_limits.all(|limit| limit.matches.takes_model(listed))
        };
        policy.listed_name(self.model).filter(fits_all_limits).unwrap_or_else(|| self.model.to_owned())
    }

    pub(crate) fn list_limits(self, policy: &Policy) -> Vec<QuotaLimit> {
        if !policy.plan().has_upstream_limits() {
            return Vec::new();
        }
        let model = self.find_counted_model(policy);
        let other_names = policy.list_other_names(&model, &[self.model]);
        let limits = policy.plan().upstream_limits(self.upstream, Some(&model), &other_names);
        limits
            .map(|limit| QuotaLimit {
                weights: (limit.unit == Unit::Tokens).then_some(limit.counts),
                amount_per_minute: compute_amount_per_minute(&limit.rule),
                has_line: limit.wait_max_ms().is_some(),
                counts_slots: limit.unit == Unit::Slots,
            })
            .collect()
    }

    /// `None` if the ledger cannot take the upstream's name.
    pub(crate) fn describe_attempt(
        self,
        policy: &Policy,
        route: &RouteName,
        tokens: u64,
    ) -> Option<UpstreamAttempt> {
        let counted = self.find_counted_model(policy);
        let model = counted.parse().ok();
        let other_names =
            if model.is_some() { policy.list_other_names(&counted, &[self.model]) } else { OtherNames::NONE };
        Some(UpstreamAttempt {
            upstream: self.upstream.parse().ok()?,
            route: route.clone(),
            model,
            other_names,
            tokens,
        })
    }

    /// The attempt of a request that is only explained.
    pub(crate) fn predict_attempt(
        self,
        policy: &Policy,
        request: &Request,
        forecast: Option<TokenForecast>,
    ) -> Option<v1::UpstreamAttempt> {
        let weights = Vec::from_iter(self.list_limits(policy).iter().filter_map(|limit| limit.weights));
        let tokens = forecast.map_or(1, |forecast| forecast.compute_hold(&weights, true));
        self.describe_attempt(policy, &policy.route_for(request)?.name, tokens).as_ref().map(encode_attempt)
    }
}
