//! Stores the [registry](crate::registry). This file reads entries, limits the bytes of each space and tenant, and
//! removes rows that have expired.
//!
//! A row stores an entry with the ids of its recent writes. It outlives the entry until the deadlines of these writes
//! have passed, so that a repeated write is recognized.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_128;

use crate::answer::Refusal;
use crate::book::Book;
use crate::book::store::bytes::RowBytes;
use crate::exact::Exact;
use crate::ids::TenantId;
use crate::limits::{
    REGISTRY_FORGOTTEN_PER_ENTRY, REGISTRY_OPERATOR_BYTES, REGISTRY_ROW_BYTES, REGISTRY_SPACE_BYTES,
    REGISTRY_SPACES_MAX,
};
use crate::registry::{Entry, EntryKey, EntryRow, WriteId};

/// Derived from the rows.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct RegistryIndex {
    /// When rows may be forgotten.
    due: BTreeSet<(u64, EntryKey)>,
    /// The used bytes by space and tenant. The key `None` has the total of the space.
    bytes: BTreeMap<Arc<str>, BTreeMap<Option<TenantId>, usize>>,
}

impl RegistryIndex {
    fn add(&mut self, row: &EntryRow) {
        self.due.extend(row.forget_timer());
        self.count(&row.key, |bytes| bytes.increase(row.bytes()));
    }

    fn remove(&mut self, row: &EntryRow) {
        if let Some(due) = row.forget_timer() {
            self.due.remove(&due);
        }
        self.count(&row.key, |bytes| bytes.decrease(row.bytes()));
    }

    fn count(&mut self, key: &EntryKey, change: impl Fn(&mut usize)) {
        let space = self.bytes.entry(Arc::clone(&key.space)).or_default();
        for owner in key.tenant.iter().cloned().map(Some).chain([None]) {
            let bytes = space.entry(owner.clone()).or_default();
            change(bytes);
            if *bytes == 0 {
                space.remove(&owner);
            }
        }
        if space.is_empty() {
            self.bytes.remove(&key.space);
        }
    }

    pub(crate) fn next_ms(&self) -> Option<u64> {
        self.due.first().map(|(due_ms, _)| *due_ms)
    }

    pub(crate) fn fullest_space_bytes(&self) -> usize {
        self.bytes.values().filter_map(|space| space.get(&None)).copied().max().unwrap_or(0)
    }
}

impl Book {
    /// An entry of the registry. `now_ms` counts if it is later than the book's clock.
    pub fn entry(&self, key: &EntryKey, now_ms: u64) -> Option<Entry> {
        self.registry.get(key)?.to_entry_at(now_ms.max(self.header.clock_ms))
    }

    /// The entries after a key in its space, and the key to go on from. An empty name is before all names. Looks at `most` rows, so the
    /// page is shorter where entries have just ended.
    pub fn entries_after(
        &self,
        after: &EntryKey,
        all_tenants: bool,
        most: usize,
        now_ms: u64,
    ) -> (Vec<Entry>, Option<EntryKey>) {
        let is_wanted =
            |row: &&EntryRow| row.key.space == after.space && (all_tenants || row.key.tenant == after.tenant);
        let mut rows = self.registry.iter_after(Some(after)).map(|(_, row)| row).take_while(is_wanted);
        let page: Vec<&EntryRow> = rows.by_ref().take(most.max(1)).collect();
        let next = rows.next().and(page.last()).map(|last| last.key.clone());
        (page.iter().filter_map(|row| row.to_entry_at(now_ms.max(self.header.clock_ms))).collect(), next)
    }

    /// Refuses a new row if there are too many spaces, if its space is full, or if its tenant has used its share.
    /// Operators get extra room, and no share applies to them.
    pub(crate) fn check_registry_room(&self, key: &EntryKey, by_operator: bool) -> Result<(), Refusal> {
        let ceiling = "registry";
        let spaces = &self.derived.registry.bytes;
        let Some(space) = spaces.get(&key.space) else {
            return if spaces.len() < REGISTRY_SPACES_MAX {
                Ok(())
            } else {
                Err(Refusal::Overloaded { ceiling })
            };
        };
        let [space_bytes, tenant_bytes] =
            [&None, &key.tenant].map(|owner| space.get(owner).copied().unwrap_or(0));
        if space_bytes >= REGISTRY_SPACE_BYTES.plus(if by_operator { REGISTRY_OPERATOR_BYTES } else { 0 }) {
            return Err(Refusal::Overloaded { ceiling });
        }
        if key.tenant.is_some()
            && !by_operator
            && let Some(share) = self.tenant_share(space_bytes, REGISTRY_SPACE_BYTES)
            && tenant_bytes >= share
        {
            return Err(Refusal::OverShare { ceiling });
        }
        Ok(())
    }

    pub(crate) fn put_entry(&mut self, row: EntryRow) {
        self.take_entry(&row.key);
        self.small_sum = self.small_sum.wrapping_add(row.hash());
        self.derived.registry.add(&row);
        self.registry.insert(row.key.clone(), row);
    }

    fn take_entry(&mut self, key: &EntryKey) {
        if let Some(row) = self.registry.remove(key) {
            self.small_sum = self.small_sum.wrapping_sub(row.hash());
            self.derived.registry.remove(&row);
        }
    }

    pub(crate) fn forget_entries(&mut self, now_ms: u64) {
        for _ in 0..REGISTRY_FORGOTTEN_PER_ENTRY {
            let Some((_, key)) =
                self.derived.registry.due.first().filter(|(due_ms, _)| *due_ms <= now_ms).cloned()
            else {
                return;
            };
            self.take_entry(&key);
        }
    }

    pub(crate) fn is_registry_index_right(&self) -> bool {
        let mut fresh = RegistryIndex::default();
        for row in self.registry.values() {
            fresh.add(row);
        }
        fresh == self.derived.registry
    }
}

impl EntryRow {
    fn to_entry_at(&self, now_ms: u64) -> Option<Entry> {
        let value =
            self.value.clone().filter(|value| value.ends_at_ms.is_none_or(|end_ms| now_ms < end_ms))?;
        Some(Entry { key: self.key.clone(), version: self.version, value })
    }

    /// When the row may be removed, with its key. `None`: its entry never ends.
    fn forget_timer(&self) -> Option<(u64, EntryKey)> {
        let end_ms = self.value.as_ref().map_or(Some(0), |value| value.ends_at_ms)?;
        Some((
            self.creations.iter().chain([&self.last]).map(|write| write.deadline_ms).fold(end_ms, u64::max),
            self.key.clone(),
        ))
    }

    fn bytes(&self) -> usize {
        REGISTRY_ROW_BYTES
            .plus(self.key.name.len())
            .plus(self.value.as_ref().map_or(0, |value| value.bytes.len()))
    }

    pub(crate) fn hash(&self) -> u128 {
        let EntryRow { key: EntryKey { space, tenant, name }, version, value, last, creations } = self;
        let mut out = RowBytes::default();
        out.put_u8(82);
        out.put_text(space);
        out.put_optional_text(tenant.as_ref().map(TenantId::as_str));
        out.put_text(name);
        out.put_u64(*version);
        out.put_u8(value.is_some().into());
        if let Some(value) = value {
            out.put_u128(xxh3_128(&value.bytes));
            out.put_option(value.ends_at_ms);
        }
        for WriteId { id, deadline_ms } in creations.iter().chain([last]) {
            out.put_u128(*id);
            out.put_u64(*deadline_ms);
        }
        xxh3_128(out.as_slice())
    }
}
