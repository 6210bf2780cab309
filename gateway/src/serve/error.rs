//! Errors of a gateway as a whole.

use holdfast_client::admission::engine::journal;

use crate::config::ConfigProblem;

/// Why a gateway did not start, or why it ended.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// The configuration is wrong.
    #[error("the configuration is wrong: {}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))]
    Config(Vec<ConfigProblem>),
    /// The gateway cannot listen on an address.
    #[error("cannot listen on {address}: {error}")]
    Listen {
        /// The address.
        address: String,
        /// The error of the operating system.
        error: std::io::Error,
    },
    /// The journal cannot be used.
    #[error(transparent)]
    Journal(#[from] JournalError),
}

impl ServeError {
    pub(super) fn from_journal_error(error: journal::JournalError) -> ServeError {
        ServeError::Journal(JournalError(error.0))
    }
}

/// The journal cannot be used. The gateway stops, since it must not run a request that it cannot record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the journal of operations has failed: {0}")]
pub struct JournalError(String);

impl From<sled::Error> for JournalError {
    fn from(error: sled::Error) -> Self {
        JournalError(error.to_string())
    }
}

impl From<std::io::Error> for JournalError {
    fn from(error: std::io::Error) -> Self {
        JournalError(error.to_string())
    }
}
