//! Extra fields in the response to a reservation, for a caller that is itself a gateway. They say which quota headers
//! to send to its client, and how to degrade the request.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::http::HeaderMap;
use holdfast_client::admission::engine::policy::Policy;
use holdfast_client::{Tier, v1};
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::ids::ModelName;
use schemars::JsonSchema;
use serde::Serialize;

use super::on_shard::ReserveRequest;
use crate::answer::RemainingQuota;

#[derive(Serialize, JsonSchema)]
#[schemars(inline)]
pub(super) struct Degrade {
    /// The model to ask instead. Null: the model stays
    model: Option<String>,
    /// The most tokens of each completion
    max_tokens: Option<u64>,
    /// Fields to remove from the request
    without: Vec<String>,
}

pub(super) fn headers(
    request: &Request,
    rows: &[v1::QuotaLine],
    tier: Tier,
    policy: &Arc<Policy>,
) -> BTreeMap<String, String> {
    let mut headers = HeaderMap::new();
    RemainingQuota::from_admission(rows, tier, request, policy).write(&mut headers);
    headers
        .iter()
        .filter_map(|(name, value)| Some((name.to_string(), value.to_str().ok()?.to_owned())))
        .collect()
}

/// `requested_model`: the model as the caller has named it. `None` if the plan changes nothing in this tier.
pub(super) fn degrade(
    reserve: &ReserveRequest,
    requested_model: Option<&ModelName>,
    tier: Tier,
    policy: &Policy,
) -> Option<Degrade> {
    let changes = policy.degrade(&reserve.request, requested_model, tier);
    (changes != Default::default()).then_some(Degrade {
        model: changes.model,
        max_tokens: changes.max_tokens,
        without: changes.without,
    })
}
