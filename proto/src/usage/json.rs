//! Writes a row of the usage record as a JSON object, and describes that object in a JSON schema.

use schemars::JsonSchema;
use serde::Serialize;
use serde::ser::SerializeMap;
use serde_json::{Map, Value as Json, json};

use super::{COLUMNS, ColumnType, Value};
use crate::json::words::unit;
use crate::json::{Members, instant, put_labels, put_u64};
use crate::v1;

/// A number beyond 64 bits becomes text.
fn number(number: i128) -> Json {
    serde_json::Number::from_i128(number).map_or_else(|| number.to_string().into(), Json::Number)
}

/// The columns of the usage record that have a value
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[schemars(extend("properties" = schemas_of_members(), "required" = ["number", "kind"]))]
pub struct UsageRow(#[schemars(with = "Map<String, Json>")] Json);

/// The schema of each member that [`put_row_json`] writes.
fn schemas_of_members() -> Json {
    let typed = |kind: &str| json!({"type": kind});
    let object = |members: Json| json!({"type": "object", "properties": members});
    let by_name = |kind: &str| json!({"type": "object", "additionalProperties": typed(kind)});
    let list = |item: Json| json!({"type": "array", "items": item});
    // A difference of two amounts may be below -2^63, and is text then.
    let signed = || json!({"type": ["integer", "string"]});
    let account = |mut members: Json| {
        for name in ["limit", "tenant", "user", "route", "model", "region", "unit", "epoch_start"] {
            members[name] = typed("string");
        }
        members["labels"] = by_name("string");
        members["generation"] = typed("integer");
        object(members)
    };
    let price = json!({"type": ["string", "null"]});
    let items = list(object(
        json!({"name": typed("string"), "quantity": typed("integer"), "price_per_million": price}),
    ));
    let factors = list(object(json!({"name": typed("string"), "percent": typed("integer")})));

    // The members that are not columns.
    let mut members = json!({
        "micros": signed(),
        "prices": object(json!({"tokens": items, "fees": items, "factors": factors})),
        "legs": list(account(json!({"change": signed(), "balance": typed("integer"), "balance_str": typed("string")}))),
        "disputed": by_name("integer"),
        "statement": account(json!({"columns": typed("object")})),
    });

    // One member for each column.
    for column in COLUMNS {
        members[column.name] = match (column.kind, column.name) {
            (ColumnType::Number, "number") => json!({"type": "integer", "minimum": 0, "maximum": u64::MAX}),
            (ColumnType::Number, "requests" | "tokens" | "adjusted") => signed(),
            (ColumnType::Number, _) => typed("integer"),
            (ColumnType::Json, "labels") => by_name("string"),
            (ColumnType::Json, "fees") => by_name("integer"),
            (ColumnType::Json, "attempts") => list(object(json!({
                "upstream": typed("string"),
                "model": typed("string"),
                "outcome": typed("string"),
                "status": typed("integer"),
                "duration_ms": typed("integer"),
            }))),
            (ColumnType::Json, _) => typed("object"),
            (ColumnType::Text | ColumnType::Time | ColumnType::Money, _) => typed("string"),
        };
    }
    members
}

impl UsageRow {
    /// Makes the document.
    pub fn of(row: &v1::UsageRow) -> Self {
        UsageRow(row_json(row))
    }
}

impl Members for UsageRow {
    fn put_members<M: SerializeMap>(&self, object: &mut M) -> Result<(), M::Error> {
        self.0
            .as_object()
            .into_iter()
            .flatten()
            .try_for_each(|(name, value)| object.serialize_entry(name, value))
    }
}

/// All columns that have a value in the row, and `prices`, `legs`, `disputed` and `statement` if it has them.
pub fn row_json(row: &v1::UsageRow) -> Json {
    let mut text = Vec::new();
    put_row_json(&mut text, row);
    serde_json::from_slice(&text).unwrap_or_default()
}

/// Appends the text of [`row_json`], with the columns in their order. An export does this for every row, so it builds no tree.
pub fn put_row_json(out: &mut Vec<u8>, row: &v1::UsageRow) {
    let start = out.len();
    put_columns(out, row);
    if let Some(details) =
        row.details.as_ref().filter(|details| !(details.tokens.is_empty() && details.fees.is_empty()))
    {
        put_prices(begin_member(out, "prices"), details);
    }
    if !row.legs.is_empty() {
        put(begin_member(out, "legs"), &row.legs.iter().map(leg_to_json).collect());
    }
    if let Some(disputed) = &row.disputed {
        put(
            begin_member(out, "disputed"),
            &disputed.amounts.iter().map(|entry| (unit(entry.unit), entry.amount)).collect(),
        );
    }
    if let Some(statement) = &row.statement {
        put(begin_member(out, "statement"), &statement_to_json(statement));
    }
    close_object(out, start);
}

/// Appends a member for each column that has a value. Money is written twice: in micros, and as text.
fn put_columns(out: &mut Vec<u8>, row: &v1::UsageRow) {
    for column in COLUMNS {
        match (column.value(row), column.kind) {
            (Value::None, _) => {}
            (Value::Text(text), ColumnType::Json) => {
                begin_member(out, column.name).extend_from_slice(text.as_bytes())
            }
            (Value::Number(value), ColumnType::Number) => put(begin_member(out, column.name), &number(value)),
            (value, kind) => {
                if let (Value::Number(micros), ColumnType::Money) = (&value, kind) {
                    put(begin_member(out, "micros"), &number(*micros));
                }
                put_text(begin_member(out, column.name), &kind.show(value));
            }
        }
    }
}

fn statement_to_json(statement: &v1::HistoryStatement) -> Json {
    let mut members = account_to_json(
        statement.subject.as_ref(),
        statement.unit,
        statement.epoch_start_ms.unwrap_or(0),
        statement.generation,
    );
    members.insert("columns".into(), statement.columns.clone().into_iter().collect());
    members.into()
}

/// Begins a member with a comma. Its name needs no escapes.
fn begin_member<'a>(out: &'a mut Vec<u8>, name: &str) -> &'a mut Vec<u8> {
    out.extend_from_slice(b",\"");
    out.extend_from_slice(name.as_bytes());
    out.extend_from_slice(b"\":");
    out
}

/// Completes the object that begins at `start`, by replacing the comma before its first member with `{`. It must have
/// at least one member.
fn close_object(out: &mut Vec<u8>, start: usize) {
    out[start] = b'{';
    out.push(b'}');
}

fn put(out: &mut Vec<u8>, value: &Json) {
    // Writing to a `Vec` cannot fail.
    serde_json::to_writer(out, value).ok();
}

fn put_text(out: &mut Vec<u8>, text: &str) {
    serde_json::to_writer(out, text).ok();
}

fn put_objects<T>(out: &mut Vec<u8>, items: &[T], put_members: impl Fn(&mut Vec<u8>, &T)) {
    out.push(b'[');
    for (at, item) in items.iter().enumerate() {
        out.extend((at > 0).then_some(b','));
        let start = out.len();
        put_members(out, item);
        close_object(out, start);
    }
    out.push(b']');
}

fn put_prices(out: &mut Vec<u8>, details: &v1::UsageDetails) {
    let item = |out: &mut Vec<u8>, item: &v1::UsageItem| {
        put_text(begin_member(out, "name"), &item.name);
        put(begin_member(out, "quantity"), &item.quantity.into());
        let price = item.price.map(|price| ColumnType::Money.show(Value::Number(price.into())));
        put(begin_member(out, "price_per_million"), &price.into());
    };
    let start = out.len();
    put_objects(begin_member(out, "tokens"), &details.tokens, item);
    put_objects(begin_member(out, "fees"), &details.fees, item);
    put_objects(begin_member(out, "factors"), &details.factors, |out, factor| {
        put_text(begin_member(out, "name"), &factor.name);
        put(begin_member(out, "percent"), &factor.percent.into());
    });
    close_object(out, start);
}

fn account_to_json(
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

fn leg_to_json(leg: &v1::UsageLeg) -> Json {
    let mut object = account_to_json(leg.subject.as_ref(), leg.unit, leg.epoch_start_ms, leg.generation);
    let change = i128::from(leg.used) + i128::from(leg.to_shard)
        - i128::from(leg.returned)
        - i128::from(leg.from_shard);
    object.insert("change".into(), number(change));
    put_u64(&mut object, "balance", leg.balance);
    if leg.withheld() > 0 {
        put_u64(&mut object, "withheld", leg.withheld());
    }
    object.into()
}
