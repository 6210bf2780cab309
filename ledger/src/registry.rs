//! The registry: small facts that all gateways and nodes must agree on, written by compare-and-set. A *space* is the
//! namespace of one feature.
//!
//! The book does not read the values. So a feature gets replicated state by choosing the name of a space, without a new rules version.
//! Amounts never belong here: what must add up stays in the accounts.

use std::sync::Arc;

use crate::event::Act;
use crate::ids::TenantId;

/// Where an entry is. Entries are sorted by these fields.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EntryKey {
    /// The feature that owns the entry: small letters and `_`.
    pub space: Arc<str>,
    /// Whose share of the space it uses. `None`: only the whole space bounds it.
    pub tenant: Option<TenantId>,
    /// Any text but the empty one.
    pub name: Arc<str>,
}

/// What an entry has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EntryValue {
    /// A message of the space's feature.
    pub bytes: Arc<[u8]>,
    /// From this book time on the entry is absent, ms.
    pub ends_at_ms: Option<u64>,
}

/// Identifies a write, and says how long it may be repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WriteId {
    /// A random number.
    pub id: u128,
    /// From this book time on the write is refused, ms.
    pub deadline_ms: u64,
}

/// See [`crate::Command::WriteEntry`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WriteEntry {
    /// The entry.
    pub key: EntryKey,
    /// The version that it must have. `None`: it must be absent.
    pub expected: Option<u64>,
    /// `None` removes it.
    pub value: Option<EntryValue>,
    /// The id of this write. A retry must use the same one.
    pub write: WriteId,
    /// Whether an operator writes. Such a write may use the extra room for operators, and may exceed the tenant's
    /// share.
    pub by_operator: bool,
    /// The event that a change makes.
    pub event: Option<Act>,
}

/// An entry that is present.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entry {
    /// Where it is.
    pub key: EntryKey,
    /// The revision of its last write.
    pub version: u64,
    /// What it has.
    pub value: EntryValue,
}

/// See [`crate::Answer::Written`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Written {
    /// The write is done, now or before, with this revision.
    Done(u64),
    /// Nothing was changed now, since the entry has another version, or a later write has followed this one. This is the entry.
    Conflict(Option<Entry>),
    /// Nothing was changed now, since the deadline has passed.
    Late,
}

/// An entry as the book stores it. The row outlives the entry for as long as one of its writes may be repeated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EntryRow {
    /// Where it is.
    pub key: EntryKey,
    /// The revision of `last`.
    pub version: u64,
    /// `None`: it was removed.
    pub value: Option<EntryValue>,
    /// The last write.
    pub last: WriteId,
    /// The recent writes that have created the entry. Version numbers never repeat, but an entry can become absent
    /// again. So only these writes could be applied twice.
    pub creations: Vec<WriteId>,
}
