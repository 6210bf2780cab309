//! Converts the registry's command and rows between the ledger and stored messages.

use holdfast_ledger::registry::{EntryKey, EntryRow, EntryValue, WriteEntry, WriteId};

use crate::table::convert;

convert! {
    EntryKey <=> EntryKey { space, tenant, name }
    EntryValue <=> EntryValue { bytes, ends_at_ms }
    WriteId <=> WriteId { id, deadline_ms }
    WriteEntry <=> LogWriteEntry { key, expected, value, write, by_operator, event }
    EntryRow <=> StoredEntry { key, version, value, last, creations }
}
