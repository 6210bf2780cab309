//! Subjects of limits, and their amounts.

use holdfast_ledger::plan::Override;
use serde_json::{Map, Value};

use super::{put_labels, put_u64};
use crate::v1;

/// The members of a subject in a JSON document.
pub fn subject_document(subject: &v1::LimitSubject) -> Map<String, Value> {
    let v1::LimitSubject { limit, tenant, user, route, model, region, labels } = subject;
    let mut object = Map::from_iter([("limit".to_owned(), limit.as_str().into())]);
    let names = [("tenant", tenant), ("user", user), ("route", route), ("model", model), ("region", region)];
    object.extend(names.map(|(key, value)| (key.to_owned(), value.clone().into())));
    put_labels(&mut object, labels);
    object
}

/// An amount of a limit: an object with `amount`, which is null for unlimited, and perhaps `burst`.
pub fn override_document(amount: Override) -> Map<String, Value> {
    let mut object = Map::from_iter([("amount".to_owned(), Value::Null)]);
    if let Override::Amount { amount, burst } = amount {
        put_u64(&mut object, "amount", amount);
        burst.into_iter().for_each(|burst| put_u64(&mut object, "burst", burst));
    }
    object
}

/// The amount in an entry of a record.
pub fn override_in(entry: &v1::LimitOverride) -> Override {
    match entry.rule {
        Some(v1::limit_override::Rule::Amount(v1::AmountOverride { amount, burst })) => {
            Override::Amount { amount, burst }
        }
        _ => Override::Unlimited,
    }
}
