//! Settings of a plan document that [`Plan`] has no field for: waiting for a limit, the quotas of upstreams, the
//! wording, and two keys of a price. They have their own types, because a new field in `Plan` would break other programs that
//! construct one.

use std::collections::BTreeMap;
use std::fmt;

use super::matching::part_matches;
use super::other_names::OtherNames;
use super::{CLASSES, Limit, Plan, Shape, TokenClasses, Wording};
use crate::ids::LimitId;
use crate::limits::{BUDGET_WAIT_MS, RATE_PER_MS_MAX};
use crate::unit::Unit;

/// What a document says beyond its [`Plan`]. See [`PlanExtension::read`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PlanExtension {
    /// The limits that have one of these keys.
    pub limits: BTreeMap<LimitId, LimitExtension>,
    /// The keys of `prices.models` whose price has one of these keys.
    pub prices: BTreeMap<String, PriceExtension>,
    /// The words for messages.
    pub wording: Wording,
}

/// What a document says beyond a [`Price`](super::Price).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PriceExtension {
    /// Whether a request for exactly this name pays this price, whichever model its response names.
    pub is_final: bool,
    /// The largest maximum of a completion that the model accepts, tokens.
    pub output_max: Option<u64>,
}

/// What a document says beyond a [`Limit`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LimitExtension {
    /// The key `wait_max`, ms. [`PlanExtension::wait_max_ms`] also knows the default.
    pub wait_max_ms: Option<u64>,
    /// Patterns for the upstreams whose quota the limit describes. Empty for other limits.
    pub upstreams: Vec<String>,
    /// How these upstreams count tokens, or how a [rate](Limit::is_rate) does.
    pub counts: TokenWeights,
}

/// How a provider counts tokens against its quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TokenWeights {
    /// The weight of each of [`CLASSES`].
    pub by_class: [u64; CLASSES.len()],
    /// Whether the provider counts the request's `max_tokens` instead of the real length of the completion.
    pub counts_max_tokens: bool,
}

impl Default for TokenWeights {
    fn default() -> Self {
        TokenWeights { by_class: [1; CLASSES.len()], counts_max_tokens: false }
    }
}

impl TokenWeights {
    /// The amount for a request that has used these tokens.
    pub fn weigh(&self, used: TokenClasses, max_tokens: u64) -> u64 {
        let unused = if self.counts_max_tokens { max_tokens.saturating_sub(used.completion()) } else { 0 };
        let weighted =
            used.counts().into_iter().zip(self.by_class).map(|(count, weight)| count.saturating_mul(weight));
        weighted.fold(unused, u64::saturating_add)
    }

    /// The weights to use when reserving: each is at most 1. Few responses reach their `max_tokens`, so a larger weight
    /// would leave most of the quota idle.
    #[must_use]
    pub fn at_most_one(self) -> TokenWeights {
        TokenWeights { by_class: self.by_class.map(|weight| weight.min(1)), ..self }
    }
}

impl fmt::Display for TokenWeights {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let unusual = CLASSES.iter().zip(self.by_class).filter(|(_, weight)| *weight != 1);
        let mut parts = Vec::from_iter(unusual.map(|(class, weight)| format!("{class}: {weight}")));
        parts.extend(self.counts_max_tokens.then(|| "output: max_tokens".to_owned()));
        write!(f, "{{ {} }}", parts.join(", "))
    }
}

impl PlanExtension {
    /// How long a request may wait for a limit, ms. `None`: the limit refuses at once.
    pub fn wait_max_ms(&self, plan: &Plan, limit: &LimitId) -> Option<u64> {
        match self.limits.get(limit).and_then(|extension| extension.wait_max_ms) {
            Some(0) => None,
            Some(stated_ms) => Some(stated_ms),
            None => plan.limit(limit)?.is_budget().then_some(BUDGET_WAIT_MS),
        }
    }

    /// The limits on a provider's model at an upstream, by id.
    pub fn upstream_limits<'a>(
        &'a self,
        plan: &'a Plan,
        upstream: &'a str,
        model: Option<&'a str>,
    ) -> impl Iterator<Item = (&'a Limit, &'a LimitExtension)> + Clone {
        self.upstream_limits_named(plan, upstream, model, OtherNames::none())
    }

    /// As [`PlanExtension::upstream_limits`], for a model with other names.
    pub fn upstream_limits_named<'a>(
        &'a self,
        plan: &'a Plan,
        upstream: &'a str,
        model: Option<&'a str>,
        other_names: &'a OtherNames,
    ) -> impl Iterator<Item = (&'a Limit, &'a LimitExtension)> + Clone {
        let at_upstream = self.limits.iter().filter(move |(_, extension)| {
            !extension.upstreams.is_empty() && part_matches(&extension.upstreams, Some(upstream))
        });
        at_upstream
            .filter_map(|(id, extension)| Some((plan.limit(id)?, extension)))
            .filter(move |(limit, _)| limit.matches.takes_any_name(model, other_names))
    }
}

/// The route pattern of an upstream's limit. It fits no name, so code that knows only the [`Plan`] applies the limit to no request.
pub(super) const NO_ROUTE: &str = "";

impl Limit {
    /// Whether it describes a provider's quota. It then counts attempts at upstreams, and no request of a tenant.
    pub fn is_upstream_limit(&self) -> bool {
        self.matches.route == [NO_ROUTE]
    }

    /// Whether it is a *budget*: a total of tokens or money for a period.
    pub fn is_budget(&self) -> bool {
        matches!(self.unit, Unit::Tokens | Unit::Micros) && matches!(self.shape, Shape::Period { .. })
    }

    /// Whether it is a *rate*: a bucket of tokens whose `per` is at most a minute, and that is no limit of an upstream.
    pub fn is_rate(&self) -> bool {
        self.unit == Unit::Tokens && self.shape.is_fast_bucket() && !self.is_upstream_limit()
    }
}

impl Shape {
    /// Whether it is a bucket whose `per` is short enough for a rate.
    pub(super) fn is_fast_bucket(&self) -> bool {
        matches!(self, Shape::Bucket { per_ms } if *per_ms <= RATE_PER_MS_MAX)
    }
}
