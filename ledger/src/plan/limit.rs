//! A limit as the plan defines it: its unit, its scope and its rule.

use std::fmt;
use std::sync::Arc;

use crate::ids::LimitId;
use crate::labels::{MODEL, REGION, ROUTE};
use crate::limits::{BUDGET_WAIT_MS, RATE_PER_MS_MAX};
use crate::plan::{Audience, Calendar, Match, Notify, TokenWeights};
use crate::unit::Unit;

/// One rule on one unit at one scope.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limit {
    /// The limit's id, unique in the plan.
    pub id: LimitId,
    /// What it counts.
    pub unit: Unit,
    /// Which attributes of a request key it.
    pub scope: Scope,
    /// Whether it counts requests, or attempts at upstreams.
    pub target: Target,
    /// Which requests it applies to. For attempts at upstreams, it names only models.
    pub matches: Match,
    /// The labels that key it too, sorted. It applies only to requests that have all of them.
    pub labels: Vec<String>,
    /// Which tenants, tiers and labels it applies to.
    pub audience: Audience,
    /// The rule without its amounts. It is the same for every subject.
    pub shape: Shape,
    /// The rule of subjects without an override. It has this `shape` or is unlimited.
    pub rule: Rule,
    /// Where the tiers DEGRADED_LIGHT and DEGRADED_HEAVY begin; `None`: no ladder.
    pub ladder: Option<Ladder>,
    /// The largest debt of a lineage of this limit. A settlement past it is booked, and freezes the route for the subject.
    /// `None`: the route's `debt_max`.
    pub overdraft_max: Option<u64>,
    /// The key `wait_max`, ms. [`Limit::wait_max_ms`] also knows the default.
    pub stated_wait_max_ms: Option<u64>,
    /// How a provider's quota or a [rate](Limit::is_rate) counts tokens.
    pub counts: TokenWeights,
}

/// What a limit is applied to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Target {
    /// The requests of tenants.
    #[default]
    Requests,
    /// The attempts at the upstreams that fit one of these patterns. The limit describes a provider's quota.
    Upstreams(Vec<String>),
}

impl Limit {
    /// Whether it describes a provider's quota. It then counts attempts at upstreams, and no request of a tenant.
    pub fn is_upstream_limit(&self) -> bool {
        matches!(self.target, Target::Upstreams(_))
    }

    /// The patterns of the upstreams whose quota it describes. Empty for other limits.
    pub fn upstreams(&self) -> &[String] {
        match &self.target {
            Target::Requests => &[],
            Target::Upstreams(patterns) => patterns,
        }
    }

    /// Whether it is a *budget*: a total of tokens or money for a period.
    pub fn is_budget(&self) -> bool {
        matches!(self.unit, Unit::Tokens | Unit::Micros) && matches!(self.shape, Shape::Period { .. })
    }

    /// Whether it is a *rate*: a bucket of tokens whose `per` is at most a minute, and that is no limit of an upstream.
    pub fn is_rate(&self) -> bool {
        self.unit == Unit::Tokens && self.shape.is_fast_bucket() && !self.is_upstream_limit()
    }

    /// How long a request may wait for it, ms. `None`: it refuses at once.
    pub fn wait_max_ms(&self) -> Option<u64> {
        match self.stated_wait_max_ms {
            Some(0) => None,
            Some(stated_ms) => Some(stated_ms),
            None => self.is_budget().then_some(BUDGET_WAIT_MS),
        }
    }

    /// The level that is shown to callers. A limit for groups of tenants counts as global. A tenant limit with labels,
    /// such as one for each API key, counts as the user level.
    pub fn level(&self) -> Level {
        match self.scope.level {
            Level::Tenant if !self.labels.is_empty() => Level::User,
            level => level,
        }
    }

    /// Its whole scope, as a plan writes it.
    pub fn scope_text(&self) -> String {
        // The labels go between the level and the rest, as in `tenant+run+model`. Before labels, `global` is left out.
        let scope = self.scope.to_string();
        let (level, others) =
            scope.split_at(Scope { level: self.scope.level, ..Scope::default() }.to_string().len());
        let level = (self.scope.level > Level::Global || self.labels.is_empty()).then_some(level);
        let words: Vec<&str> = level.into_iter().chain(self.labels.iter().map(String::as_str)).collect();
        [&words.join("+"), others].concat()
    }

    /// Whether it is keyed by more than tenant and user.
    pub(crate) fn has_dimensions(&self) -> bool {
        self.scope.route || self.scope.model || self.scope.region || !self.labels.is_empty()
    }

    /// Whether it is keyed by one of the dimensions of a lineage.
    #[inline]
    pub(crate) fn is_keyed_by(&self, name: &str) -> bool {
        match name {
            ROUTE => self.scope.route,
            MODEL => self.scope.model,
            REGION => self.scope.region,
            _ => self.labels.iter().any(|label| label == name),
        }
    }
}

/// Which request attributes key a limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Scope {
    /// global, tenant or tenant + user.
    pub level: Level,
    /// Keyed by the plan's route too.
    pub route: bool,
    /// Keyed by the request's model too.
    pub model: bool,
    /// Keyed by the request's region too.
    pub region: bool,
}

/// The three levels, in the order in which they are reported.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Level {
    /// All requests together.
    #[default]
    Global,
    /// Each tenant.
    Tenant,
    /// Each user of each tenant.
    User,
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.level {
            Level::Global => "global",
            Level::Tenant => "tenant",
            Level::User => "tenant+user",
        })?;
        for (keyed, word) in [(self.route, "+route"), (self.model, "+model"), (self.region, "+region")] {
            if keyed {
                f.write_str(word)?;
            }
        }
        Ok(())
    }
}

impl Level {
    /// The word used in plans, on the wire and in output.
    pub fn as_str(self) -> &'static str {
        match self {
            Level::Global => "global",
            Level::Tenant => "tenant",
            Level::User => "user",
        }
    }
}

/// A rule without its amounts: the part that no override changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Shape {
    /// A token bucket.
    Bucket {
        /// Milliseconds in which the amount accrues; at least 1.
        per_ms: u64,
    },
    /// A total per period.
    Period {
        /// The epochs.
        calendar: Arc<Calendar>,
        /// Most unused units carried into the next epoch.
        carry_over: u64,
        /// Whether debt outlives the epoch (the default).
        carry_debt: bool,
    },
    /// A cap on what is held at the same time.
    Concurrency,
}

impl Shape {
    /// Whether it is a bucket whose `per` is short enough for a rate.
    pub(super) fn is_fast_bucket(&self) -> bool {
        matches!(self, Shape::Bucket { per_ms } if *per_ms <= RATE_PER_MS_MAX)
    }
}

/// The capacity of a limit, and how it is replenished.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Rule {
    /// A token bucket: refills `amount` every `per_ms`, holds at most `burst`.
    Bucket {
        /// Units refilled per `per_ms`.
        amount: u64,
        /// Milliseconds in which `amount` accrues; at least 1.
        per_ms: u64,
        /// Most units held; at least 1 unless the amount is 0.
        burst: u64,
    },
    /// A total per period.
    Period {
        /// Units per epoch. 0 admits nothing.
        limit: u64,
        /// The epochs.
        calendar: Arc<Calendar>,
        /// Most unused units carried into the next epoch.
        carry_over: u64,
        /// Whether debt outlives the epoch (the default).
        carry_debt: bool,
    },
    /// At most this many at the same time.
    Concurrency {
        /// Units held at the same time. 0 admits nothing.
        limit: u64,
    },
    /// Counted, never refused; shown as null.
    Unlimited {
        /// The epochs that usage is counted in; `None` = the single epoch `continuous` (buckets and concurrency).
        calendar: Option<Arc<Calendar>>,
    },
}

/// Thresholds of the ratio of used to given, in percent (docs/concepts/ledger.md, "Tiers and refusals").
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ladder {
    /// From here on the tier is DEGRADED_LIGHT, with one alert event; default 80.
    pub alert_percent: u8,
    /// From here on the tier is DEGRADED_HEAVY; default 95.
    pub degrade_percent: u8,
    /// Further events, which change no tier; default none.
    pub notify: Notify,
}

impl Default for Ladder {
    fn default() -> Self {
        Ladder { alert_percent: 80, degrade_percent: 95, notify: Notify::default() }
    }
}
