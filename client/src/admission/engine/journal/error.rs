//! Errors of the journal.

/// The journal cannot be used. The gateway stops, since it must not run a request that it cannot record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the journal of operations has failed: {0}")]
pub struct JournalError(pub String);

impl From<std::io::Error> for JournalError {
    fn from(error: std::io::Error) -> Self {
        JournalError(error.to_string())
    }
}
