//! Adjustments, disputes, emergency shards and gateways.

use serde_json::{Map, Value, json};

use super::words::{epoch, shard_state, unit};
use super::{amounts_document, instant, put_labels, put_u64, put_wide};
use crate::v1;
use crate::v1::adjustment_kind::Kind;

/// The receipt of an adjustment.
pub fn adjustment_document(revision: u64, adjustment: &v1::Adjustment) -> Value {
    let request = adjustment.request.clone().unwrap_or_default();
    let subject = request.subject.unwrap_or_default();
    let mut object = Map::new();
    for (name, value) in [
        ("id", json!(request.id)),
        ("limit", json!(subject.limit)),
        ("tenant", json!(subject.tenant)),
        ("user", json!(subject.user)),
        ("route", json!(subject.route)),
        ("model", json!(subject.model)),
        ("region", json!(subject.region)),
        ("unit", unit(adjustment.unit).into()),
        ("epoch", epoch(adjustment.epoch_start_ms).into()),
        ("what", what_document(request.what.as_ref())),
        ("actor", json!(request.actor)),
        ("reason", json!(request.reason)),
        ("before", standing_document(adjustment.before.as_ref())),
        ("after", standing_document(adjustment.after.as_ref())),
    ] {
        object.insert(name.to_owned(), value);
    }
    put_labels(&mut object, &subject.labels);
    put_u64(&mut object, "revision", revision);
    put_u64(&mut object, "booked_revision", adjustment.revision);
    put_u64(&mut object, "generation", adjustment.generation);
    put_u64(&mut object, "at_ms", adjustment.at_ms);
    object.into()
}

fn what_document(what: Option<&v1::AdjustmentKind>) -> Value {
    let mut object = Map::new();
    match what.and_then(|what| what.kind.as_ref()) {
        Some(Kind::Grant(amount)) => put_u64(&mut object, "grant", *amount),
        Some(Kind::Take(amount)) => put_u64(&mut object, "take", *amount),
        Some(Kind::Charge(amount)) => put_u64(&mut object, "charge", *amount),
        Some(Kind::Correct(amount)) => put_u64(&mut object, "correct", *amount),
        Some(Kind::SetUsed(used)) => put_u64(&mut object, "set_used", *used),
        Some(Kind::Boost(boost)) => {
            put_u64(&mut object, "boost", boost.amount);
            object.insert("until".into(), instant(boost.until_ms).into());
        }
        Some(Kind::EndBoost(boost)) => drop(object.insert("end_boost".into(), json!(boost))),
        None => {}
    }
    object.into()
}

fn standing_document(standing: Option<&v1::Standing>) -> Value {
    let Some(standing) = standing else { return Value::Null };
    let mut object = Map::new();
    for (name, value) in [
        ("used", Some(standing.used)),
        ("held", Some(standing.held)),
        ("limit", standing.limit),
        ("remaining", standing.remaining),
        ("debt", Some(standing.debt)),
    ] {
        match value {
            Some(value) => put_u64(&mut object, name, value),
            None => drop(object.insert(name.to_owned(), Value::Null)),
        }
    }
    object.into()
}

/// Disputed usage that waits for an operator.
pub fn dispute_document(dispute: &v1::Dispute) -> Value {
    let mut object = Map::new();
    object.insert("id".into(), dispute.id.clone().into());
    object.insert("tenant".into(), dispute.tenant.clone().into());
    object.insert("user".into(), dispute.user.clone().into());
    object.insert("route".into(), dispute.route.clone().into());
    object.insert("at".into(), instant(dispute.at_ms).into());
    put_u64(&mut object, "bookings", dispute.bookings);
    object.insert("amounts".into(), dispute.amounts.iter().map(amount_document).collect());
    object.into()
}

fn amount_document(disputed: &v1::DisputedAmount) -> Value {
    let v1::LimitSubject { limit, tenant, route, model, region, labels, .. } =
        disputed.subject.clone().unwrap_or_default();
    let mut object = Map::new();
    object.insert("limit".into(), limit.into());
    for (key, value) in [("tenant", tenant), ("route", route), ("model", model), ("region", region)] {
        object.insert(key.into(), value.into());
    }
    put_labels(&mut object, &labels);
    object.insert("unit".into(), unit(disputed.unit).into());
    object.insert("epoch".into(), epoch(disputed.epoch_start_ms).into());
    put_wide(&mut object, "amount", &disputed.amount);
    object.into()
}

/// The name of the schema of shards in JSON.
const SHARD_SCHEMA: &str = "emergencyShard.v1";

/// An emergency shard.
pub fn shard_document(shard: &v1::ShardEntry) -> Value {
    let subject = shard.subject.clone().unwrap_or_default();
    let mut object = Map::new();
    object.insert("schema".into(), SHARD_SCHEMA.into());
    object.insert("id".into(), shard.id.clone().into());
    object.insert("holder".into(), shard.holder.clone().into());
    object.insert("limiter".into(), shard.limiter.into());
    put_u64(&mut object, "boot_epoch", shard.boot_epoch);
    object.insert("tenant".into(), subject.tenant.into());
    object.insert("route".into(), subject.route.into());
    object.insert("model".into(), subject.model.into());
    object.insert("region".into(), subject.region.into());
    object.insert("state".into(), shard_state(shard.state).into());
    for (name, amounts) in [
        ("amounts", &shard.amounts),
        ("spent", &shard.spent),
        ("unknown", &shard.unknown),
        ("back", &shard.back),
    ] {
        object.insert(name.into(), amounts_document(amounts.as_ref()));
    }
    object.insert("issued_at".into(), instant(shard.issued_at_ms).into());
    object.insert("expires_at".into(), instant(shard.expires_at_ms).into());
    object.insert("lost_at".into(), instant(shard.lost_at_ms).into());
    object.insert("ended_at".into(), shard.ended_at_ms.map(instant).into());
    object.into()
}

/// The registration of a gateway.
pub fn gateway_document(gateway: &v1::GatewayEntry) -> Value {
    let mut object = Map::new();
    object.insert("name".into(), gateway.name.clone().into());
    put_u64(&mut object, "boot_epoch", gateway.boot_epoch);
    object.insert("registered_at".into(), instant(gateway.registered_at_ms).into());
    object.into()
}
