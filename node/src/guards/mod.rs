//! Guards against faults that Raft does not expect: a disk that is full, copied or rolled back, and a book that diverges.

pub(crate) mod disk_copies;
pub(crate) mod disk_space;
pub(crate) mod divergence;
pub(crate) mod health;
pub(crate) mod rollback;
