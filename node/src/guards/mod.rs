//! Guards against faults that Raft does not expect: a disk that is full, copied or rolled back, and a book that diverges.
//!
//! These modules keep the knowledge and decide. Raft and the tasks tell them what happens.

pub(crate) mod disk_copies;
pub(crate) mod disk_space;
pub(crate) mod divergence;
pub(crate) mod rollback;
