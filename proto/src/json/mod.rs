//! JSON documents that the command line, gateways and webhooks share.

mod audit;
mod changes;
mod explanation;
mod exposed;
mod operations;
mod plans;
mod receipt;
mod refusal;
mod subject;
mod webhook;
pub mod words;

use holdfast_ledger::answer::Tier;
use holdfast_ledger::plan::Level;
use holdfast_ledger::unit::Unit;
use jiff::Timestamp;
use serde_json::{Map, Value};

use crate::v1;
use crate::words::Word;

pub use audit::{Audited, audit_document, audit_problems};
pub use changes::change_text;
pub use explanation::{explained_refusal, explanation_document};
pub use exposed::{exposed_gateway, exposed_member, is_loopback};
pub use operations::{adjustment_document, dispute_document, gateway_document, shard_document};
pub use plans::{
    diff_document, findings_document, plan_head_document, plan_status_document, published_document,
    put_hidden, removal_of_amount, removal_of_label, tenant_command,
};
pub use receipt::{RECEIPT_SCHEMA, amounts_document, receipt_document, tombstone_document};
pub use refusal::refusal_members;
pub use subject::{override_document, override_in, subject_document};
pub use webhook::{webhook_document, webhook_format};

///  Adds a number under `name`. Over 2^53 it also adds the text under `name_str`, since JavaScript would round the number.
pub fn put_u64(object: &mut Map<String, Value>, name: &str, value: u64) {
    const EXACT_IN_JAVASCRIPT: u64 = 1 << 53;
    object.insert(name.to_owned(), value.into());
    if value > EXACT_IN_JAVASCRIPT {
        object.insert(format!("{name}_str"), value.to_string().into());
    }
}

/// An instant in UTC as RFC 3339, with milliseconds if they are not 0. A number out of range stays a number.
pub fn instant(at_ms: u64) -> String {
    match i64::try_from(at_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok()) {
        Some(instant) if at_ms.is_multiple_of(1_000) => format!("{instant:.0}"),
        Some(instant) => format!("{instant:.3}"),
        None => at_ms.to_string(),
    }
}

/// An event, with only the fields that its kind has.
pub fn event_document(event: &v1::Event) -> Value {
    let mut object = Map::new();
    put_u64(&mut object, "sequence", event.sequence);
    put_u64(&mut object, "revision", event.revision);
    object.insert("at".into(), instant(event.at_ms).into());
    object.insert("kind".into(), event.kind.clone().into());
    let names = [
        ("tenant", &event.tenant),
        ("user", &event.user),
        ("limit", &event.limit),
        ("route", &event.route),
        ("model", &event.model),
        ("region", &event.region),
        ("reservation", &event.reservation),
        ("adjustment", &event.adjustment),
        ("credential", &event.credential),
        ("actor", &event.actor),
        ("reason", &event.reason),
        ("amount", &event.amount),
        ("currency", &event.currency),
    ];
    for (name, value) in names {
        if let Some(value) = value {
            object.insert(name.to_owned(), value.clone().into());
        }
    }
    if let Some(unit) = Unit::of_number(event.unit) {
        object.insert("unit".into(), unit.as_str().into());
    }
    if let Some(tier) = Tier::of_number(event.tier) {
        object.insert("tier".into(), tier.as_str().into());
    }
    if let Some(start_ms) = event.epoch_start_ms {
        object.insert("epoch".into(), instant(start_ms).into());
    }
    if let Some(percent) = event.percent {
        object.insert("percent".into(), percent.into());
    }
    if let (Some(used), Some(allowed)) = (event.used, event.allowed) {
        put_u64(&mut object, "used", used);
        put_u64(&mut object, "allowed", allowed);
    }
    for (name, at_ms) in [("resets_at", event.epoch_end_ms), ("runs_out_at", event.runs_out_at_ms)] {
        object.extend(at_ms.map(|at_ms| (name.to_owned(), instant(at_ms).into())));
    }
    if let Some(generation) = event.generation {
        put_u64(&mut object, "generation", generation);
    }
    if let Some(rules_version) = event.rules_version {
        object.insert("rules_version".into(), rules_version.into());
    }
    if let Some(disputed) = &event.disputed {
        object.insert("disputed".into(), receipt::amounts_document(Some(disputed)));
    }
    if event.shadow {
        object.insert("lane".into(), "shadow".into());
    }
    if event.forced {
        object.insert("forced".into(), true.into());
    }
    if let (Some(restored), Some(first)) = (event.restored, event.first_rolled_back) {
        put_u64(&mut object, "restored", restored);
        put_u64(&mut object, "first_rolled_back", first);
    }
    put_labels(&mut object, &event.labels);
    object.insert("text".into(), event.text.clone().into());
    object.into()
}

/// Usage and remaining quota of a subject.
pub fn quota_document(tenant: &str, user: Option<&str>, quota: &v1::GetQuotaResponse) -> Map<String, Value> {
    let mut object = Map::new();
    object.insert("tenant".into(), tenant.into());
    object.insert("user".into(), user.into());
    put_u64(&mut object, "revision", quota.revision);
    put_u64(&mut object, "generation", quota.generation);
    object.insert("at".into(), instant(quota.at_ms).into());
    object.insert("limits".into(), quota.lines.iter().map(quota_line_document).collect());
    if !quota.freezes.is_empty() {
        object.insert("freezes".into(), quota.freezes.iter().map(freeze_document).collect());
    }
    object
}

/// A freeze. Without `actor`, the ledger did it, since a settlement exceeded `limit` beyond what the plan allows.
pub fn freeze_document(freeze: &v1::FreezeInForce) -> Value {
    let mut object = Map::new();
    let v1::FreezeInForce { scope, at_ms, actor, reason, limit, reservation, unit, used } = freeze;
    if *used > 0 {
        put_u64(&mut object, "used", *used);
        object.insert("unit".into(), words::unit(*unit).into());
    }
    object.insert("at".into(), instant(*at_ms).into());
    put_labels(&mut object, scope.as_ref().map_or(&[], |scope| &scope.labels));
    let of_scope = |part: fn(&v1::FreezeScope) -> Option<&String>| scope.as_ref().and_then(part);
    let names = [
        ("tenant", of_scope(|scope| Some(&scope.tenant))),
        ("user", of_scope(|scope| scope.user.as_ref())),
        ("route", of_scope(|scope| Some(&scope.route))),
        ("model", of_scope(|scope| scope.model.as_ref())),
        ("region", of_scope(|scope| scope.region.as_ref())),
        ("actor", actor.as_ref()),
        ("reason", Some(reason).filter(|reason| !reason.is_empty())),
        ("limit", limit.as_ref()),
        ("reservation", reservation.as_ref()),
    ];
    for (name, value) in names {
        if let Some(value) = value {
            object.insert(name.to_owned(), value.clone().into());
        }
    }
    object.into()
}

/// A boost that runs.
fn boost_document(boost: &v1::RunningBoost) -> Value {
    let mut object = Map::new();
    object.insert("id".into(), boost.id.clone().into());
    put_u64(&mut object, "amount", boost.amount);
    object.insert("until".into(), instant(boost.until_ms).into());
    object.into()
}

/// A subject's balance of one limit.
pub fn quota_line_document(line: &v1::QuotaLine) -> Value {
    let mut object = Map::new();
    let mut put = |name: &str, value: Value| drop(object.insert(name.to_owned(), value));
    put("id", line.limit_id.clone().into());
    put("level", Level::of_number(line.level).map(Level::as_str).into());
    put("unit", Unit::of_number(line.unit).map(Unit::as_str).into());
    put("ratio", (line.ratio_ppm as f64 / 1e6).into());
    put("tier", Tier::of_number(line.tier).map(Tier::as_str).into());
    put("suspended", line.suspended.into());
    put("frozen", line.frozen.into());
    put("lane", lane(line.shadow).into());
    put("reset_at", line.reset_at_ms.map(instant).into());
    put("epoch", line.epoch_start_ms.map_or_else(|| "continuous".to_owned(), instant).into());
    for (name, value) in [("route", &line.route), ("model", &line.model), ("region", &line.region)] {
        if let Some(value) = value {
            put(name, value.clone().into());
        }
    }
    for (name, value) in [
        ("used", Some(line.used)),
        ("held", Some(line.held)),
        ("limit", line.limit),
        ("remaining", line.remaining),
        ("debt", Some(line.debt)),
        ("disputed", Some(line.disputed)),
        ("generation", Some(line.generation)),
    ] {
        match value {
            Some(value) => put_u64(&mut object, name, value),
            None => drop(object.insert(name.to_owned(), Value::Null)),
        }
    }
    put_labels(&mut object, &line.labels);
    if !line.boosts.is_empty() {
        object.insert("boosts".into(), line.boosts.iter().map(boost_document).collect());
    }
    object.into()
}

/// The name of the lane.
pub fn lane(shadow: bool) -> &'static str {
    if shadow { "shadow" } else { "enforced" }
}

/// Adds the member `labels`, an object with the value of each label. Adds nothing if there is no label.
pub fn put_labels(object: &mut Map<String, Value>, labels: &[v1::Label]) {
    if !labels.is_empty() {
        object.insert("labels".into(), labels_document(labels));
    }
}

/// An object with the value of each label.
pub fn labels_document(labels: &[v1::Label]) -> Value {
    labels.iter().map(|label| (label.name.clone(), label.value.clone())).collect()
}

/// Puts a decimal number: as a number if it fits in 64 bits, else as text under its name with `_str`.
pub fn put_wide(object: &mut Map<String, Value>, name: &str, amount: &str) {
    match amount.parse() {
        Ok(amount) => put_u64(object, name, amount),
        Err(_) => drop(object.insert(format!("{name}_str"), amount.into())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_values_exist_as_text_too() {
        let mut object = Map::new();
        put_u64(&mut object, "small", 1 << 53);
        put_u64(&mut object, "large", (1 << 53) + 1);
        assert!(object.get("small_str").is_none());
        assert_eq!(object.get("large_str"), Some(&Value::from("9007199254740993")));
    }
}
