//! Warnings of commands that have succeeded.

pub use holdfast_review::unknown_tenant;
use serde::Serialize;
use serde_json::{Map, Value};

use crate::failure::Outcome;
use crate::output::document;
use crate::settings::Settings;

/// Shows a result. Its warnings are a member of the JSON document, or follow the text on standard error.
pub fn show(
    settings: &Settings,
    document: impl Serialize,
    warnings: &[String],
    text: impl FnOnce() -> String,
) -> Outcome {
    settings.output.show(&add_to_document(document, warnings), text)?;
    write(settings, warnings);
    Ok(())
}

/// A JSON document with the warnings, if there are any.
pub fn add_to_document(result: impl Serialize, warnings: &[String]) -> Map<String, Value> {
    document! { ..result, warnings?: Vec::from_iter(warnings.iter().map(|problem| document! { problem })) }
}

/// Writes the warnings to standard error, unless the output is JSON.
pub fn write(settings: &Settings, warnings: &[String]) {
    if !settings.output.is_json() {
        for warning in warnings {
            eprintln!("warning: {warning}");
        }
    }
}
