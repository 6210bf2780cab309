//! How rows are kept in memory: tables that snapshots share, their indexes, and their hashes.

pub(super) mod bytes;
pub(super) mod cells;
pub(super) mod counted;
pub(super) mod derived;
pub(super) mod entry;
mod free_indexes;
pub(super) mod hashing;
mod id_index;
pub(super) mod index;
pub(super) mod index_hash;
pub(super) mod prefetch;
pub(super) mod shared_map;
mod sparse;
pub(super) mod table;
