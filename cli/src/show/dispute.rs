//! Disputed usage that waits for an operator.

use holdfast_proto::json::put_labels;
use holdfast_proto::v1;
use serde_json::{Map, Value};

use super::Money;
use super::subject::limit_text;
use super::words::{epoch, instant, name, unit};
use crate::output::{grouped, put_u64};

/// As JSON.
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
    match disputed.amount.parse() {
        Ok(amount) => put_u64(&mut object, "amount", amount),
        // Does not fit in 64 bits.
        Err(_) => drop(object.insert("amount_str".into(), disputed.amount.clone().into())),
    }
    object.into()
}

/// One row for each account.
pub fn dispute_rows(dispute: &v1::Dispute, money: &Money) -> Vec<[String; 8]> {
    let row = |disputed: &v1::DisputedAmount| {
        let subject = disputed.subject.clone().unwrap_or_default();
        let money = money.of_past(&subject.limit);
        [
            dispute.id.clone(),
            instant(dispute.at_ms),
            name(&dispute.tenant),
            name(dispute.user.as_deref().unwrap_or_default()),
            name(dispute.route.as_deref().unwrap_or_default()),
            grouped(dispute.bookings),
            limit_text(&subject),
            money.sum_with_unit(disputed.unit, &disputed.amount),
        ]
    };
    dispute.amounts.iter().map(row).collect()
}
