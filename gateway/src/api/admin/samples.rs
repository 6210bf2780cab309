//! The answers whose schemas are in `openapi.json`.

use serde_json::Value;

use crate::api::description::{Entry, JSON, of};

pub(super) fn reference(name: &str) -> schemars::Schema {
    schemars::Schema::new_ref(format!("#/components/schemas/{name}"))
}

pub(super) fn answer(entry: &mut Entry<'_>, name: &str, shape: crate::api::description::Shape) {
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
        _ => entry.answer("200", "Done", JSON, shape),
    };
}
