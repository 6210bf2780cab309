//! What gateways have counted: answered and refused requests, by hour. These sums are for people; no decision depends on them.
//!
//! Since rules version 10, the book adds nothing to its hours: the usage record has the requests and the refusals.

use std::collections::BTreeMap;

use crate::answer::Reason;
use crate::ids::{GatewayName, LimitId, ModelName, TenantId};
use crate::usage::Who;

/// The length of an hour, ms.
pub const TRAFFIC_HOUR_MS: u64 = 3_600_000;

/// See [`crate::Command::ReportTraffic`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReportTraffic {
    /// The gateway.
    pub gateway: GatewayName,
    /// Greater than in every earlier report of the gateway, also after a restart. So the book recognizes a repeated report.
    pub sequence: u64,
    /// The requests that it has answered since its last report.
    pub answered: Vec<(AnsweredKey, AnsweredSums)>,
    /// The number of requests that a limit or a freeze has refused since its last report.
    pub refused: Vec<(RefusedKey, u64)>,
    /// Further refusals, with who has asked.
    pub named: Vec<NamedRefusals>,
}

/// Requests of one subject that a gateway has refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedRefusals {
    /// Who has asked for what.
    pub who: Who,
    /// The limit or the ceiling that has refused them.
    pub limit: Option<LimitId>,
    /// Why a limit or a freeze has refused. `None`: the ceiling is full, or else the model has no price.
    pub reason: Option<Reason>,
    /// How many.
    pub requests: u64,
}

/// Which answered requests a row counts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AnsweredKey {
    /// Who pays; `None`: all tenants for which there was no room for a separate row.
    pub tenant: Option<TenantId>,
    /// The model that answered; `None`: requests without a model, and all models for which there was no room for a separate row.
    pub model: Option<ModelName>,
}

/// What answered requests have used. Sums saturate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AnsweredSums {
    /// The number of requests.
    pub requests: u64,
    /// All tokens.
    pub tokens: u64,
    /// The part of `tokens` that models have written.
    pub output_tokens: u64,
    /// Money, in millionths of the plan's currency.
    pub micros: u64,
}

impl AnsweredSums {
    pub(crate) fn plus(self, more: &AnsweredSums) -> AnsweredSums {
        AnsweredSums {
            requests: self.requests.saturating_add(more.requests),
            tokens: self.tokens.saturating_add(more.tokens),
            output_tokens: self.output_tokens.saturating_add(more.output_tokens),
            micros: self.micros.saturating_add(more.micros),
        }
    }
}

/// Which refused requests a row counts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RefusedKey {
    /// Who asked; `None`: all tenants for which there was no room for a separate row.
    pub tenant: Option<TenantId>,
    /// The limit that refused; `None`: a freeze, and all limits for which there was no room for a separate row.
    pub limit: Option<LimitId>,
    /// Why.
    pub reason: Reason,
}

/// What all gateways have counted in one hour of book time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TrafficHour {
    /// When it began, ms.
    pub start_ms: u64,
    /// Answered requests.
    pub answered: BTreeMap<AnsweredKey, AnsweredSums>,
    /// The number of refused requests.
    pub refused: BTreeMap<RefusedKey, u64>,
}

/// The last report of a gateway.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TrafficReporter {
    /// The gateway.
    pub gateway: GatewayName,
    /// The number of the report.
    pub sequence: u64,
    /// Book time, ms.
    pub at_ms: u64,
}
