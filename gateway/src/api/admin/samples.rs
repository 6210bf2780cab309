//! The schemas of rows that name a sample of `schemas.json` in place of a type. This file goes with the last such row.
//!
//! | sample | schema |
//! | --- | --- |
//! | `"Name"` | the schema with this name, here or in `openapi.json` |
//! | `"Name?"` | that, or null |
//! | `[SAMPLE]` | a list |
//! | `{"a": SAMPLE, "b?": SAMPLE}` | an object in which `b` may be absent. In a body it may be null too, and other members are refused |
//! | `{"*": SAMPLE}` | an object with any names |
//! | `{"...": "Name"}` | also the members of that schema |

use serde_json::{Map, Value, json};

use crate::api::description::{Entry, JSON, of};

/// The schemas of all samples.
pub(in crate::api) fn samples() -> Map<String, Value> {
    let own: Value = serde_json::from_str(include_str!("schemas.json")).unwrap_or_default();
    let mut schemas = Map::new();
    for (part, is_body) in [("values", None), ("bodies", Some(true)), ("answers", Some(false))] {
        for (name, sample) in own[part].as_object().into_iter().flatten() {
            let schema = is_body.map_or_else(|| sample.clone(), |is_body| schema(sample, is_body));
            schemas.insert(name.clone(), schema);
        }
    }
    schemas
}

pub(super) fn reference(name: &str) -> schemars::Schema {
    schemars::Schema::new_ref(format!("#/components/schemas/{name}"))
}

pub(super) fn answer(entry: &mut Entry<'_>, id: &str, name: &str, shape: crate::api::description::Shape) {
    match name {
        "File" => entry.answer("200", "Done", "text/csv", of::<String>).answer(
            "200",
            "Done",
            "application/x-ndjson",
            of::<Value>,
        ),
        "UsageSums" => {
            entry.answer("200", "Done", "text/csv", of::<String>).answer("200", "Done", JSON, shape)
        }
        _ => entry.answer(if id == "createKey" { "201" } else { "200" }, "Done", JSON, shape),
    };
}

fn named(name: &str) -> Value {
    json!({"$ref": format!("#/components/schemas/{name}")})
}

fn or_null(schema: Value) -> Value {
    json!({"anyOf": [schema, {"type": "null"}]})
}

fn schema(sample: &Value, is_body: bool) -> Value {
    match sample {
        Value::String(name) => {
            name.strip_suffix('?').map_or_else(|| named(name), |name| or_null(named(name)))
        }
        Value::Object(members) => object(members, is_body),
        list => json!({"type": "array", "items": schema(&list[0], is_body)}),
    }
}

fn object(members: &Map<String, Value>, is_body: bool) -> Value {
    let (mut object, mut required) = (json!({"type": "object"}), Vec::new());
    if is_body {
        object["additionalProperties"] = false.into();
    }
    for (name, sample) in members {
        let member = schema(sample, is_body);
        match (name.as_str(), name.strip_suffix('?')) {
            ("*", _) => object["additionalProperties"] = member,
            ("...", _) => object["allOf"] = json!([member]),
            (_, Some(name)) => object["properties"][name] = if is_body { or_null(member) } else { member },
            (name, None) => {
                object["properties"][name] = member;
                required.push(name);
            }
        }
    }
    object["required"] = required.into();
    object
}
