//! The entries of the journal, in memory.

use std::collections::BTreeMap;

use super::format::entry_bytes;
use super::{Entry, JournalError, Space};
use crate::admission::engine::limits::{JOURNAL_KEY_BYTES_MAX, JOURNAL_VALUE_BYTES_MAX};

/// One change: sets or removes an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub space: Space,
    pub key: Vec<u8>,
    /// `None` removes the entry.
    pub value: Option<Vec<u8>>,
}

impl Change {
    /// Sets an entry. Fails if the key or value is too large.
    pub fn put(space: Space, key: &[u8], value: Vec<u8>) -> Result<Change, JournalError> {
        if key.len() > JOURNAL_KEY_BYTES_MAX || value.len() > JOURNAL_VALUE_BYTES_MAX {
            let key = key.len();
            let value = value.len();
            return Err(JournalError(format!("an entry of {value} bytes with a key of {key} is too large")));
        }
        Ok(Change { space, key: key.to_vec(), value: Some(value) })
    }

    /// Removes an entry that was set before.
    pub fn forget(space: Space, key: &[u8]) -> Change {
        Change { space, key: key.to_vec(), value: None }
    }
}

/// All entries, by space and key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Entries {
    values: BTreeMap<(Space, Vec<u8>), Vec<u8>>,
    bytes: u64,
}

impl Entries {
    pub(super) fn apply(&mut self, Change { space, key, value }: Change) {
        let beside_value = entry_bytes(&key, &[]);
        let bytes = |value: Option<&Vec<u8>>| value.map_or(0, |value| beside_value + value.len() as u64);
        self.bytes += bytes(value.as_ref());
        let before = match value {
            Some(value) => self.values.insert((space, key), value),
            None => self.values.remove(&(space, key)),
        };
        self.bytes -= bytes(before.as_ref());
    }

    /// How many bytes a log with only these entries would take.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (Space, &[u8], &[u8])> {
        self.values.iter().map(|((space, key), value)| (*space, key.as_slice(), value.as_slice()))
    }

    /// Ordered by space and key.
    pub(super) fn to_vec(&self) -> Vec<Entry> {
        let entry = |(space, key, value): (Space, &[u8], &[u8])| Entry {
            space,
            key: key.to_vec(),
            value: value.to_vec(),
        };
        self.iter().map(entry).collect()
    }
}
