//! Errors of snapshots.

use std::io;

/// Why a snapshot cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The disk failed.
    #[error("cannot read or write a snapshot: {0}")]
    Io(#[from] io::Error),
    /// The snapshot is damaged.
    #[error(
        "{file} is damaged at byte {offset}: {what}. Nothing was changed. An older snapshot cannot replace it, because the \
         log between them was deleted: restore the file, or replace this node by a new one under a new id"
    )]
    Damaged {
        /// The snapshot's path.
        file: String,
        /// The position in the file, bytes.
        offset: u64,
        /// The problem.
        what: String,
    },
    /// A newer program wrote the snapshot.
    #[error(
        "{file} has snapshot format version {found}; this program reads up to version {supported}. Nothing was changed. \
         Start a program at least as new as the one that wrote the file"
    )]
    NewerFormat {
        /// The snapshot's path.
        file: String,
        /// The version found.
        found: u16,
        /// The newest version that this program reads.
        supported: u16,
    },
    /// The data to write is too large for the format, or the received data differs from the announced file.
    #[error("invalid snapshot: {what}")]
    Invalid {
        /// The problem.
        what: String,
    },
}

impl From<SnapshotError> for io::Error {
    /// Keeps the kind of the disk's error, which tells a full disk from a broken one.
    fn from(error: SnapshotError) -> Self {
        let kind = match &error {
            SnapshotError::Io(error) => error.kind(),
            _ => io::ErrorKind::Other,
        };
        io::Error::new(kind, error)
    }
}

impl SnapshotError {
    pub(super) fn invalid(what: impl Into<String>) -> Self {
        Self::Invalid { what: what.into() }
    }
}
