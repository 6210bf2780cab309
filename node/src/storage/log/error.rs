//! Errors of opening a log.

use std::io;

/// Why a log cannot be opened. The disk may have changed only if the error is [`LogOpenError::Io`].
#[derive(Debug, thiserror::Error)]
pub enum LogOpenError {
    /// The disk failed.
    #[error("cannot open the log: {0}")]
    Io(#[from] io::Error),

    /// Data that had been synced is damaged.
    #[error(
        "{file} is damaged at byte {offset} (frame {seq}, which had been synced): {what}. Nothing was changed. \
         A node must not take part after its log lost data: restore the file from the same disk, or replace \
         this node by a new one under a new id"
    )]
    Damaged {
        /// The segment's path.
        file: String,
        /// The position in the segment, bytes.
        offset: u64,
        /// The sequence number of the frame that should be there.
        seq: u64,
        /// The problem.
        what: String,
    },

    /// A newer program wrote the log.
    #[error(
        "{file} has a frame of log format version {found} at byte {offset}; this program reads up to version \
         {supported}. Nothing was changed. Start a program at least as new as the one that wrote the file"
    )]
    NewerFormat {
        /// The segment's path.
        file: String,
        /// The position in the segment, bytes.
        offset: u64,
        /// The version found.
        found: u16,
        /// The newest version that this program reads.
        supported: u16,
    },

    /// Segments or the whole log are missing.
    #[error(
        "{what}. Nothing was changed. A node must not take part after its log lost data: restore the files from \
         the same disk, or replace this node by a new one under a new id"
    )]
    Missing {
        /// What is missing.
        what: String,
    },

    /// The frames are intact, but contradict each other.
    #[error(
        "{file}: the log contradicts itself at byte {offset}: {what}. Nothing was changed. This is a bug: keep the \
         file and report it"
    )]
    Contradiction {
        /// The segment's path.
        file: String,
        /// The position in the segment, bytes.
        offset: u64,
        /// The contradiction.
        what: String,
    },
}
