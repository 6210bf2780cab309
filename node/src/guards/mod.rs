//! Guards against faults that Raft does not expect: a disk that is full, copied or rolled back, a book that diverges,
//! and a member whose release is too old.
//!
//! These modules only keep state and make decisions. The Raft adapter and the background tasks report to them what
//! happens.

pub(crate) mod disk_copies;
pub(crate) mod disk_space;
pub(crate) mod divergence;
pub(crate) mod floor;
pub(crate) mod rollback;
