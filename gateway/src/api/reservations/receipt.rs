//! The body of a successful response of the reservations API: a receipt or a tombstone.

use std::collections::BTreeMap;

use holdfast_client::v1;
use holdfast_proto::json::{Limit, Receipt, Tombstone};
use schemars::{JsonSchema, Schema};
use serde::Serialize;
use serde_json::json;

use super::ladder::Degrade;

/// The receipt of a reservation. A tombstone has only the required members
#[derive(Default, Serialize, JsonSchema)]
#[schemars(rename = "Receipt", transform = with_shared_members)]
pub(super) struct Answered {
    #[serde(flatten)]
    pub(super) tombstone: Option<Tombstone>,
    #[serde(flatten)]
    pub(super) receipt: Option<Receipt>,
    /// A report is booked, but the ledger has no receipt under its id: the id was released before
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) charged: bool,
    /// Set if an emergency shard has admitted the reservation, since the ledger did not answer
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "OfShard")]
    pub(super) holdfast: Option<OfShard>,
    /// With `?quota=true`: what the subject has used and has left
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Vec<Limit>")]
    pub(super) quota: Option<Vec<Limit>>,
    /// For a reserve with `?quota=true`: the quota headers to send with the response to the work
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "BTreeMap<String, String>")]
    pub(super) headers: Option<BTreeMap<String, String>>,
    /// For a reserve with `?quota=true` in a degraded tier: how the plan makes a request to a model cheaper
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Degrade")]
    pub(super) degrade: Option<Degrade>,
}

#[derive(Serialize, JsonSchema)]
#[schemars(inline)]
pub(super) struct OfShard {
    pub(super) shard: String,
}

impl Answered {
    pub(super) fn from_receipt(revision: u64, receipt: &v1::Receipt) -> Answered {
        Answered { receipt: Some(Receipt::of(revision, receipt)), ..Answered::default() }
    }
}

/// An answer is a receipt or a tombstone, so it always has what both have.
fn with_shared_members(schema: &mut Schema) {
    schema.insert("required".into(), json!(["schema", "id", "state", "revision"]));
    schema.ensure_object()["properties"]["id"] = json!({"$ref": "#/components/schemas/ReservationId"});
}
