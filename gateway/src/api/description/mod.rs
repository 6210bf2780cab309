//! Makes `/openapi.json`. Operations are rows of tables, and schemars derives the schemas from the types of bodies and answers.
//!
//! The doc comment of such a type or field is its description. A schema has the name of its type.

mod forwarded;
mod own;
mod parameters;

use schemars::generate::SchemaSettings;
use schemars::transform::RecursiveTransform;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::{Value, json};

/// Gives the schema of a type, such as `SchemaGenerator::subschema_for::<T>`.
pub(super) type Shape = fn(&mut SchemaGenerator) -> Schema;

/// The ids of reservations in the examples.
pub(super) const EXAMPLE_IDS: [&str; 2] = ["01ARZ3NDEKTSV4RRFFQ69G5FAV", "01ARZ3NDEKTSV4RRFFQ69G5FAW"];

pub(super) const JSON: &str = "application/json";
pub(super) const PROBLEM: &str = "application/problem+json";

/// The description, while operations are added.
pub(super) struct Description {
    paths: Value,
    /// A field that is an `Option` may be absent in a body, but is always in an answer. So there are two generators.
    bodies: SchemaGenerator,
    answers: SchemaGenerator,
}

/// An operation, while its parts are added.
pub(super) struct Entry<'a> {
    operation: &'a mut Value,
    bodies: &'a mut SchemaGenerator,
    answers: &'a mut SchemaGenerator,
}

/// The OpenAPI description of all paths.
pub fn document() -> Value {
    let mut settings = SchemaSettings::draft2020_12().with_transform(RecursiveTransform(bound_numbers));
    settings.definitions_path = "/components/schemas".into();
    let bodies = settings.clone().for_deserialize().into();
    let answers = settings.for_serialize().into();
    let mut all = Description { paths: Value::Null, bodies, answers };
    for describe in
        [own::describe, super::reservations::describe, forwarded::describe, super::admin::describe]
    {
        describe(&mut all);
    }
    let mut schemas = all.answers.take_definitions(true);
    for (name, of_body) in all.bodies.take_definitions(true) {
        debug_assert!(schemas.get(&name).is_none_or(|other| *other == of_body), "{name} names two schemas");
        schemas.insert(name, of_body);
    }
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Holdfast gateway",
            "version": "1",
            "description": "The gateway's own paths, the API for reservations, and the paths of OpenAI's and Anthropic's interfaces that it \
                            forwards. Errors are `application/problem+json`, or the provider's error object on forwarded paths. Over 2^53 an amount \
                            is also there as text, under `NAME_str`.",
            "license": {"name": "Apache-2.0", "identifier": "Apache-2.0"},
        },
        "security": [{"key": []}],
        "paths": all.paths,
        "components": {"schemas": schemas, "securitySchemes": {"key": {"type": "http", "scheme": "bearer"}}},
    })
}

/// OpenAPI has no formats for Rust's numbers, so validators would accept a number that is too large.
fn bound_numbers(schema: &mut Schema) {
    let maximum = match schema.remove("format").as_ref().and_then(Value::as_str) {
        Some("uint64" | "uint") => u64::MAX,
        Some("uint32") => u32::MAX.into(),
        _ => return,
    };
    schema.ensure_object().entry("maximum").or_insert(maximum.into());
}

impl Description {
    /// Adds an operation. `route`: its method and its path.
    pub(super) fn add(&mut self, id: &str, route: &str, summary: &str) -> Entry<'_> {
        let (method, path) = route.split_once(' ').unwrap_or_default();
        let operation = &mut self.paths[path][method.to_lowercase()];
        *operation = json!({"operationId": id, "summary": summary, "parameters": []});
        Entry { operation, bodies: &mut self.bodies, answers: &mut self.answers }
    }
}

impl Entry<'_> {
    /// Sets a member of OpenAPI's operation object.
    pub(super) fn set(&mut self, member: &str, value: impl Into<Value>) -> &mut Self {
        self.set_at("", member, value)
    }

    /// Sets a member of an object in it, which a JSON pointer names.
    pub(super) fn set_at(&mut self, pointer: &str, member: &str, value: impl Into<Value>) -> &mut Self {
        if let Some(object) = self.operation.pointer_mut(pointer) {
            object[member] = value.into();
        }
        self
    }

    /// Adds parameters of the `path`, the `query` or the `header`. [`parameters`] says how `words` names them.
    pub(super) fn parameters(&mut self, location: &str, words: &str) -> &mut Self {
        if let Value::Array(all) = &mut self.operation["parameters"] {
            all.extend(parameters::describe(location, words));
        }
        self
    }

    pub(super) fn body(&mut self, shape: Shape) -> &mut Self {
        let content = json!({JSON: {"schema": shape(self.bodies)}});
        self.set("requestBody", json!({"required": true, "content": content}))
    }

    /// Adds an answer, or a further media type of it.
    pub(super) fn answer(&mut self, status: &str, meaning: &str, media: &str, shape: Shape) -> &mut Self {
        let answer = &mut self.operation["responses"][status];
        answer["description"] = meaning.into();
        let schema = shape(self.answers);
        answer["content"][media] = if schema == true { json!({}) } else { json!({"schema": schema}) };
        self
    }

    /// Adds answers of one type, each with its status and its meaning.
    pub(super) fn answers(&mut self, all: &[(&str, &str)], media: &str, shape: Shape) -> &mut Self {
        all.iter().fold(self, |entry, (status, meaning)| entry.answer(status, meaning, media, shape))
    }

    /// Adds the answer 200 as JSON and as CSV.
    pub(super) fn table(&mut self, meaning: &str, shape: Shape) -> &mut Self {
        self.answer("200", meaning, JSON, shape).answer("200", meaning, "text/csv", schema_of::<String>)
    }

    pub(super) fn header(&mut self, status: &str, name: &str, schema: &Value, meaning: &str) -> &mut Self {
        self.operation["responses"][status]["headers"][name] =
            json!({"description": meaning, "schema": schema});
        self
    }
}

/// The schema of a type.
pub(super) fn schema_of<T: JsonSchema>(generator: &mut SchemaGenerator) -> Schema {
    generator.subschema_for::<T>()
}
