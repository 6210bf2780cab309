//! Makes the admin API's part of `/openapi.json` from the table of operations and from `schemas.json`.
//!
//! That file has `parameters` and `values` in OpenAPI's own form. Its `bodies` and `answers` are written as samples:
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

use super::operations::{OPERATIONS, Operation, SELECTION};

const SCHEMAS: &str = include_str!("schemas.json");

/// Adds the admin API to the description of the other paths.
pub(in crate::api) fn described(others: &str) -> String {
    let [mut document, own] =
        [others, SCHEMAS].map(|text| serde_json::from_str::<Value>(text).unwrap_or_default());
    let schemas = &mut document["components"]["schemas"];
    for (part, is_body) in [("values", None), ("bodies", Some(true)), ("answers", Some(false))] {
        for (name, sample) in own[part].as_object().into_iter().flatten() {
            schemas[name] = is_body.map_or_else(|| sample.clone(), |is_body| schema(sample, is_body));
        }
    }
    let problem = json!({"application/problem+json": {"schema": named("Problem")}});
    document["components"]["responses"]["AdminProblem"] = json!({"description": "A problem. Unless its `code` is `outcome_unknown`, nothing was changed", "content": problem});
    for operation in OPERATIONS {
        document["paths"][operation.path()][operation.method().to_lowercase()] =
            describe(operation, &own["parameters"]);
    }
    document.to_string()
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

fn describe(operation: &Operation, known: &Value) -> Value {
    let parameter = |place: &str, (name, kind): (&str, &str)| {
        let mut parameter = known[kind].clone();
        (parameter["name"], parameter["in"]) = (name.into(), place.into());
        if place == "path" {
            parameter["required"] = true.into();
        }
        parameter
    };
    let of_selection = ["from", "until", "month", "zone", "where"]
        .map(|name| (name, name))
        .into_iter()
        .chain([("tenant", "column")]);
    let query = operation
        .parameters()
        .flat_map(|one| if one.0 == SELECTION { of_selection.clone().collect() } else { vec![one] });
    let conditions = ["If-Match", "If-None-Match"].into_iter().filter(|_| operation.is_conditional);
    let parameters = (operation
        .variable()
        .into_iter()
        .map(|name| parameter("path", (name, if name == "id" { "path" } else { name }))))
    .chain(query.map(|one| parameter("query", one)))
    .chain(conditions.map(|name| parameter("header", (name, name))));
    let (json, text) = (|name| json!({"schema": named(name)}), json!({"schema": named("Text")}));
    let content = match operation.answer {
        "File" => json!({"text/csv": text, "application/x-ndjson": {}}),
        "UsageSums" => json!({"application/json": json("UsageSums"), "text/csv": text}),
        answer => json!({"application/json": json(answer)}),
    };
    let (status, problem) = (
        if operation.id == "createKey" { "201" } else { "200" },
        json!({"$ref": "#/components/responses/AdminProblem"}),
    );
    let mut described = json!({
        "operationId": operation.id,
        "tags": ["admin"],
        "summary": operation.summary,
        "description": operation.rule().map(|rule| format!("For the roles: {rule}.")),
        "parameters": parameters.collect::<Value>(),
        "responses": {status: {"description": "Done", "content": content}, "4XX": problem, "5XX": problem},
    });
    if !operation.body.is_empty() {
        described["requestBody"] =
            json!({"required": true, "content": {"application/json": json(operation.body)}});
    }
    described
}
