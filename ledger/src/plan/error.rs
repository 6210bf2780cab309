//! Errors in documents.

/// One error in a document, with its location.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {path}: {problem}")]
pub struct PlanError {
    /// Line in the document, from 1.
    pub line: usize,
    /// Where in the document's structure, for example `limits[2].unit`; `document` for the whole.
    pub path: String,
    /// What is wrong, and what to write instead.
    pub problem: String,
}
