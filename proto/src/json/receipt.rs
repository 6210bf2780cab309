//! The receipt of a reservation.

use holdfast_ledger::ids::ReservationId;
use serde_json::{Map, Value, json};

use super::words::{bytes_hex, epoch, level, reason, state, tier, undecided, unit};
use super::{instant, lane, put_labels, put_u64};
use crate::v1;

/// The name of the schema of receipts.
pub const RECEIPT_SCHEMA: &str = "limitReservation.v1";

/// The receipt of a reservation, as of a revision.
pub fn receipt_document(revision: u64, receipt: &v1::Receipt) -> Value {
    let mut object = Map::new();
    let mut text = |name: &str, value: Value| drop(object.insert(name.to_owned(), value));
    text("schema", RECEIPT_SCHEMA.into());
    text("id", receipt.id.clone().into());
    text("state", state(receipt.state).into());
    text("tenant", receipt.tenant.clone().into());
    text("user", receipt.user.clone().into());
    text("route", receipt.route.clone().into());
    text("tier", tier(receipt.tier).into());
    text("operation", receipt.operation.clone().into());
    text("request_digest", bytes_hex(&receipt.request_digest).into());
    text("reserved", amounts_document(receipt.reserved.as_ref()));
    text("actual", receipt.actual.as_ref().map_or(Value::Null, |actual| amounts_document(Some(actual))));
    text("debt", amounts_document(receipt.debt.as_ref()));
    let extras = receipt.extras.clone().unwrap_or_default();
    // Only units of which less was granted than requested.
    text("asked", amounts_document(extras.asked.as_ref()));
    text("idempotency_key", extras.idempotency_key.into());
    text("estimated", extras.estimated.into());
    text("resolved_by", extras.resolved_by.clone().into());
    text("correction", extras.correction.as_ref().map_or(Value::Null, correction_document));
    text("by_gateway", extras.by_gateway.into());
    text("reported", extras.reported.into());
    text("slots_returned", extras.slots_returned.into());
    text("settled_as_held", extras.settled_as_held.into());
    let (global, tenant) = (extras.disputed_global.as_ref(), extras.disputed_tenant.as_ref());
    let disputed = global
        .or(tenant)
        .map(|_| json!({"global": amounts_document(global), "tenant": amounts_document(tenant)}));
    text("disputed", disputed.into());
    text("lane", lane(receipt.shadow.is_some()).into());
    text("shadow", receipt.shadow.as_ref().map_or(Value::Null, shadow_document));
    text("legs", receipt.legs.iter().map(leg_document).collect());
    put_labels(&mut object, &receipt.labels);
    for (name, value) in [
        ("revision", Some(revision)),
        ("generation", Some(receipt.generation)),
        ("reserved_at_ms", Some(receipt.reserved_at_ms)),
        ("reserved_revision", Some(receipt.reserved_revision)),
        ("expires_at_ms", Some(receipt.expires_at_ms)),
        ("started_at_ms", receipt.started_at_ms),
        ("ended_at_ms", receipt.ended_at_ms),
        ("ended_revision", receipt.ended_revision),
    ] {
        match value {
            Some(value) => put_u64(&mut object, name, value),
            None => drop(object.insert(name.to_owned(), Value::Null)),
        }
    }
    object.into()
}

/// An id that was released before anything was reserved under it.
pub fn tombstone_document(revision: u64, id: ReservationId) -> Value {
    json!({"schema": RECEIPT_SCHEMA, "id": id.to_string(), "state": "RELEASED", "tombstone": true, "revision": revision})
}

/// The shadow lane's decision, with its tier, limit or cause.
fn shadow_document(decision: &v1::ShadowDecision) -> Value {
    use v1::shadow_decision::Decision;
    match &decision.decision {
        Some(Decision::Admitted(found)) => json!({"decision": "admitted", "tier": tier(*found)}),
        Some(Decision::Rejected(rejection)) => json!({
            "decision": "rejected",
            "reason": reason(rejection.reason),
            "limit": rejection.limit,
            "level": level(rejection.level),
            "unit": unit(rejection.unit),
            "retry_after_ms": rejection.retry_after_ms,
        }),
        Some(Decision::Undecided(why)) => json!({"decision": "undecided", "why": undecided(*why)}),
        None => Value::Null,
    }
}

/// An object with the amount of each unit.
pub fn amounts_document(amounts: Option<&v1::Amounts>) -> Value {
    let mut object = Map::new();
    for part in amounts.into_iter().flat_map(|amounts| &amounts.amounts) {
        put_u64(&mut object, &unit(part.unit), part.amount);
    }
    object.into()
}

fn correction_document(correction: &v1::Correction) -> Value {
    let mut object = Map::new();
    put_u64(&mut object, "at_ms", correction.at_ms);
    put_u64(&mut object, "revision", correction.revision);
    object.insert("actual".into(), amounts_document(correction.actual.as_ref()));
    object.insert("debt".into(), amounts_document(correction.debt.as_ref()));
    object.into()
}

fn leg_document(leg: &v1::Leg) -> Value {
    let mut object = Map::new();
    object.insert("limit".into(), leg.limit.clone().into());
    object.insert("level".into(), level(leg.level).into());
    object.insert("unit".into(), unit(leg.unit).into());
    put_u64(&mut object, "amount", leg.amount);
    put_u64(&mut object, "generation", leg.generation);
    object.insert("epoch".into(), epoch(leg.epoch_start_ms).into());
    object.insert("reset_at".into(), leg.epoch_end_ms.map(instant).into());
    object.into()
}
