//! A row as a JSON object.

use serde_json::{Map, Value as Json, json};

use super::{COLUMNS, ColumnType, Value};
use crate::json::words::unit;
use crate::json::{instant, put_labels, put_u64};
use crate::v1;

/// A number beyond 64 bits becomes text.
fn number(number: i128) -> Json {
    serde_json::Number::from_i128(number).map_or_else(|| number.to_string().into(), Json::Number)
}

/// All columns that have a value in the row, and `prices`, `legs`, `disputed` and `statement` if it has them.
pub fn row_json(row: &v1::UsageRow) -> Json {
    let mut object = Map::new();
    for column in COLUMNS {
        let value = match (column.value(row), column.kind) {
            (Value::None, _) => continue,
            (Value::Text(text), ColumnType::Json) => serde_json::from_str(&text).unwrap_or_default(),
            (Value::Number(value), ColumnType::Number) => number(value),
            (value, kind) => {
                if let (Value::Number(micros), ColumnType::Money) = (&value, kind) {
                    object.insert("micros".into(), number(*micros));
                }
                kind.show(value).into()
            }
        };
        object.insert(column.name.into(), value);
    }
    if let Some(details) =
        row.details.as_ref().filter(|details| !(details.tokens.is_empty() && details.fees.is_empty()))
    {
        object.insert("prices".into(), prices(details));
    }
    if !row.legs.is_empty() {
        object.insert("legs".into(), row.legs.iter().map(leg).collect());
    }
    if let Some(disputed) = &row.disputed {
        object.insert(
            "disputed".into(),
            disputed.amounts.iter().map(|of| (unit(of.unit), of.amount)).collect(),
        );
    }
    if let Some(statement) = &row.statement {
        let mut members = account(
            statement.subject.as_ref(),
            statement.unit,
            statement.epoch_start_ms.unwrap_or(0),
            statement.generation,
        );
        members.insert("columns".into(), statement.columns.clone().into_iter().collect());
        object.insert("statement".into(), members.into());
    }
    object.into()
}

fn prices(details: &v1::UsageDetails) -> Json {
    let item = |item: &v1::UsageItem| {
        let price = item.price.map(|price| ColumnType::Money.show(Value::Number(price.into())));
        json!({"name": item.name, "quantity": item.quantity, "price_per_million": price})
    };
    let factor = |factor: &v1::UsageFactor| json!({"name": factor.name, "percent": factor.percent});
    json!({
        "tokens": Json::from_iter(details.tokens.iter().map(item)),
        "fees": Json::from_iter(details.fees.iter().map(item)),
        "factors": Json::from_iter(details.factors.iter().map(factor)),
    })
}

fn account(
    subject: Option<&v1::LimitSubject>,
    of_unit: i32,
    epoch_start_ms: u64,
    generation: u64,
) -> Map<String, Json> {
    let mut object = Map::new();
    if let Some(v1::LimitSubject { limit, tenant, user, route, model, region, labels }) = subject {
        object.insert("limit".into(), limit.as_str().into());
        for (name, value) in
            [("tenant", tenant), ("user", user), ("route", route), ("model", model), ("region", region)]
        {
            object.extend(value.as_deref().map(|value| (name.into(), value.into())));
        }
        put_labels(&mut object, labels);
    }
    object.insert("unit".into(), unit(of_unit).into());
    object.insert("epoch_start".into(), instant(epoch_start_ms).into());
    object.insert("generation".into(), generation.into());
    object
}

fn leg(leg: &v1::UsageLeg) -> Json {
    let mut object = account(leg.subject.as_ref(), leg.unit, leg.epoch_start_ms, leg.generation);
    let change = i128::from(leg.used) + i128::from(leg.to_shard)
        - i128::from(leg.returned)
        - i128::from(leg.from_shard);
    object.insert("change".into(), number(change));
    put_u64(&mut object, "balance", leg.balance);
    object.into()
}
