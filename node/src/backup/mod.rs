//! Backups of the whole ledger. A node can send a backup to a caller, or write backups on a schedule. A backup can also
//! be made from the data directory of a stopped node. Restoring a backup begins a new cluster.
//!
//! A backup file is a head and a snapshot of the book in the format of the node's own snapshots. The blocks of the usage record may
//! follow, or lie in files beside it. Layout: node/FORMATS.md.
//!
//! # Architecture invariants
//!
//! - The book is frozen only until the member has written it to its disk, and never waits for a caller.
//! - A backup with the usage record has every row from the first one that is kept to the last one of its book, or marks it as a gap.
//! - A file is read to its end before anything is done with its content.
//! - A node removes only its own backups, and only after it has checked a newer one.
//! - A restored cluster has another cluster id than the backup, and continues nothing of the old cluster.

mod begun;
mod error;
mod file;
mod folder;
mod head;
mod past;
mod restore;
mod row_files;
mod rows;
mod send;
mod sum_files;
mod survivor;

pub use begun::why_not_needed;
pub use error::BackupError;
pub use file::{Contents, inspect, verify, verify_with_gaps};
pub(crate) use folder::Folder;
pub use folder::newest_in;
pub use head::encode_head;
pub(crate) use head::make_head;
pub use past::Past;
pub use restore::restore;
pub(crate) use row_files::RowFiles;
pub(crate) use send::{BackupSender, Backups};
pub use survivor::{Progress, Salvaged, save_stopped};
