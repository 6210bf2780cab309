//! A node's data on disk. Only this module uses files.
//!
//! # Architecture invariants
//!
//! - Storage keeps bytes. It does not use openraft, commands or the book.
//! - The log, snapshots and the identity use files only through [`Disk`], so that the same code runs on a real disk and on
//!   a simulated one.
//! - Data survives a power loss after its completion was called with `Ok`, or after the call returned `Ok`.
//! - Storage never returns damaged data. It removes a damaged end of the log that was never synced, and fails otherwise.
//! - After the first write or sync error nothing is written or retried, and the node exits.

pub mod acknowledgements;
pub mod applied_log;
pub(crate) mod backup_note;
pub mod clock_note;
pub(crate) mod codec;
mod directory;
pub mod disk;
pub mod history;
pub mod identity;
pub mod limits;
mod lock;
pub mod log;
mod read_only;
mod real_disk;
mod secret_file;
pub mod snapshot;
mod synced_by;
mod uptime;
pub mod usage;
mod watched;

pub use directory::is_system_entry;
pub use disk::{Disk, DiskFile, DiskSpace};
pub use identity::{DiskId, Identity, IdentityError};
pub use lock::{DirectoryLock, LockError};
pub(crate) use read_only::ReadOnlyDisk;
pub(crate) use real_disk::open_to_write;
pub use real_disk::{RealDisk, open_to_read};
pub use secret_file::{read_secret, write_secret};
pub use synced_by::{SyncFile, SyncedBy};
pub use uptime::uptime;
pub(crate) use watched::{DiskWatch, Hang};
