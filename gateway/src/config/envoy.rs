//! The configuration section `[envoy]`, for the gateway's role as Envoy's rate limit service. The settings say what the
//! keys of Envoy's descriptors mean.

use holdfast_proto::ledger::Unit;
use serde::{Deserialize, Serialize};

/// The keys of Envoy's descriptors, and how long an answer may take.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Envoy {
    /// The key of the tenant.
    pub tenant: String,
    /// The key of the user.
    pub user: String,
    /// The key of the route.
    pub route: String,
    /// The key of the model.
    pub model: String,
    /// The route of requests whose descriptors name none.
    pub default_route: String,
    /// The tenant of requests whose descriptors name none. Empty: such requests are invalid.
    pub default_tenant: String,
    /// Whether descriptors may state `key` and the other labels of credentials, since Envoy has checked the caller's credential.
    pub credential_labels: bool,
    /// How long an admission may take, ms. It must be less than Envoy waits (20 ms by default), because Envoy lets a request
    /// through when it gives up.
    pub deadline_ms: u64,
    /// The key of the request's id, by which the gateway recognises a repeated report.
    pub request_id: String,
    /// Allows requests that name nobody or are invalid. They are not counted.
    pub allow_invalid: bool,
    /// Answers with an error, not with a refusal, if neither the ledger nor the plan admits a request in time. Envoy's
    /// `failure_mode_deny` then decides.
    pub error_if_unavailable: bool,
    /// Rules for the units that descriptors count. A descriptor without a matching rule counts requests.
    pub counts: Vec<EnvoyCount>,
}

/// A rule that sets the unit which matching descriptors count.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EnvoyCount {
    /// The key of an entry. The rule applies to all descriptors with this entry.
    pub key: String,
    /// The value of the entry; empty: any.
    #[serde(default)]
    pub value: String,
    /// The unit of their hits.
    pub unit: EnvoyUnit,
    /// Whether Envoy reports the hits after the answer. Then they are always booked, as debt if need be.
    #[serde(default = "reported_by_default")]
    pub reported: bool,
}

fn reported_by_default() -> bool {
    true
}

/// The unit of a descriptor's hits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[allow(missing_docs)]
pub enum EnvoyUnit {
    Requests,
    Tokens,
    Micros,
}

impl From<EnvoyUnit> for Unit {
    fn from(unit: EnvoyUnit) -> Unit {
        match unit {
            EnvoyUnit::Requests => Unit::Requests,
            EnvoyUnit::Tokens => Unit::Tokens,
            EnvoyUnit::Micros => Unit::Micros,
        }
    }
}

impl Default for Envoy {
    fn default() -> Self {
        Envoy {
            tenant: "tenant".into(),
            user: "user".into(),
            route: "route".into(),
            model: "model".into(),
            default_route: "http".into(),
            default_tenant: String::new(),
            credential_labels: false,
            deadline_ms: 15,
            request_id: "request_id".into(),
            allow_invalid: false,
            error_if_unavailable: false,
            counts: Vec::new(),
        }
    }
}
