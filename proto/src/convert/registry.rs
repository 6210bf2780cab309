//! Converts the registry's command and rows between the ledger and messages.
//!
//! The *registry* is a key-value store with versioned entries that gateways keep in the ledger.

use holdfast_ledger::registry::{Entry, EntryKey, EntryRow, EntryValue, WriteEntry, WriteId};

use crate::table::convert;
use crate::v1;

impl From<&Entry> for v1::RegistryEntry {
    fn from(entry: &Entry) -> Self {
        v1::RegistryEntry {
            key: Some((&entry.key).into()),
            version: entry.version,
            value: Some((&entry.value).into()),
        }
    }
}

convert! {
    EntryKey <=> EntryKey { space, tenant, name }
    EntryValue <=> EntryValue { bytes, ends_at_ms }
    WriteId <=> WriteId { id, deadline_ms }
    WriteEntry <=> LogWriteEntry { key, expected, value, write, by_operator, event }
    WriteEntry <=> WriteEntryRequest { key, expected, value, write; decode { by_operator: false, event: None } }
    EntryRow <=> StoredEntry { key, version, value, last, creations }
}
