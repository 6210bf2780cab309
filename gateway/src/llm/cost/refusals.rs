//! Anthropic reports the prompt of a model that refuses before any output, but for some categories of refusal it bills nothing.

use serde::Deserialize;
use serde_json::Value;

/// A refusal without a category is free too. A category that is new is taken as billed.
const FREE_CATEGORIES: [&str; 3] = ["cyber", "cryptanalysis", "general_harms"];

/// The refusals in one response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Refusals {
    has_free: bool,
    has_billed: bool,
    /// Whether the last model has refused too.
    is_final: bool,
    /// Whether the last usage has no output. The first one of a stream may count a token that never comes.
    pub(super) lacks_output: bool,
}

/// The `stop_details` of a message, or the `trigger` of a block `fallback`.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(in crate::llm) struct Cause {
    #[serde(rename = "type")]
    kind: Value,
    category: Value,
}

impl Refusals {
    /// Notes why a model has left the request to the next one.
    pub(super) fn note_fallback(&mut self, cause: &Cause) {
        let has_free_category =
            cause.category.is_null() || FREE_CATEGORIES.iter().any(|free| cause.category == *free);
        if cause.kind == "refusal" && has_free_category {
            self.has_free = true;
        } else {
            self.has_billed = true;
        }
    }

    /// Notes why the response has ended.
    pub(super) fn note_end(&mut self, cause: &Cause) {
        if cause.kind == "refusal" {
            self.is_final = true;
            self.note_fallback(cause);
        }
    }

    /// Whether an attempt without output is free.
    pub(super) fn frees_attempts(self) -> bool {
        self.has_free && !self.has_billed
    }

    /// Whether the work of the last model is free.
    pub(super) fn frees_answer(self) -> bool {
        self.is_final && self.lacks_output && self.frees_attempts()
    }
}
