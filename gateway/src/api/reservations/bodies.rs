//! The request bodies of the reservations API. [`read`](super::fields::read) parses them.

use holdfast_proto::ledger::ids::{
    IdempotencyKey, ModelName, OperationId, RegionName, RouteName, TenantId, UserId,
};
use schemars::JsonSchema;
use serde::Deserialize;

use super::details::{Details, deserialize_details};
use super::values::{Amounts, Id, Name, ReservationId, Stated};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewReservation {
    /// What the request does, as the plan's routes match it
    pub(super) route: Name<RouteName>,
    /// What to hold. `requests` and `slots` are 1 by default
    pub(super) amounts: Amounts,
    /// By default that of the credential. An operator has to name one
    pub(super) tenant: Option<Name<TenantId>>,
    /// By default that of the credential
    pub(super) user: Option<Name<UserId>>,
    /// The model that serves the request
    pub(super) model: Option<Name<ModelName>>,
    /// The region that serves the request
    pub(super) region: Option<Name<RegionName>>,
    /// Labels that the plan declares with `from: caller`. A gateway or an operator may also state `key` and other labels of credentials
    pub(super) labels: Option<Stated>,
    /// As `labels`, but those that the plan does not take from this caller have no effect
    pub(super) optional_labels: Option<Stated>,
    /// The least that is enough, for units of which less than `amounts` may be granted
    pub(super) minimum: Option<Amounts>,
    /// How long the amounts are held if the reservation is not started. By default the route decides
    #[schemars(range(min = 1))]
    pub(super) hold_ttl_ms: Option<u64>,
    /// The tenant's own name for the request: repeated under another id, it gets the first reservation
    pub(super) key: Option<Id<IdempotencyKey>>,
    /// How much longer the caller would wait for limits with `wait_max`. The answer still comes at once: see `place` in the refusal
    pub(super) wait_ms: Option<u64>,
    /// The `place` of the last refusal, if the request is waiting
    pub(super) place: Option<String>,
    /// Also starts the reservation
    pub(super) start: Option<Begin>,
}

/// How a reservation is started
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename = "Start")]
pub(super) struct Begin {
    /// A name for the operation. By default the id of the reservation
    pub(super) operation: Option<Id<OperationId>>,
    /// How long the operation may run at least, before it is renewed or settled. By default the route decides
    #[schemars(range(min = 1))]
    pub(super) usage_deadline_ms: Option<u64>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Settlement {
    pub(super) used: Amounts,
    /// The usage was not reported. Units that are not named count as used in full, and the settlement can be corrected once
    pub(super) estimated: Option<bool>,
    #[serde(default, deserialize_with = "deserialize_details")]
    pub(super) details: Option<Details>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Correction {
    pub(super) used: Amounts,
    /// For the log of the gateway
    #[schemars(length(min = 1, max = 256))]
    pub(super) reason: Option<String>,
    #[serde(default, deserialize_with = "deserialize_details")]
    pub(super) details: Option<Details>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Renewal {
    /// How long from now on the hold lasts, or the operation may run. By default as long as the route gives at first
    #[schemars(range(min = 1))]
    pub(super) hold_ttl_ms: Option<u64>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Nothing {}

/// What was used already. Fields that `NewReservation` has too mean the same
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct UsageReport {
    pub(super) id: ReservationId,
    pub(super) route: Name<RouteName>,
    pub(super) used: Amounts,
    pub(super) tenant: Option<Name<TenantId>>,
    pub(super) user: Option<Name<UserId>>,
    pub(super) model: Option<Name<ModelName>>,
    pub(super) region: Option<Name<RegionName>>,
    pub(super) labels: Option<Stated>,
    pub(super) optional_labels: Option<Stated>,
    #[serde(default, deserialize_with = "deserialize_details")]
    pub(super) details: Option<Details>,
    pub(super) key: Option<Id<IdempotencyKey>>,
}
