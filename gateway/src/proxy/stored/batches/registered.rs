//! Keeps the ids of each tenant's batches, uploads and output files in the registry. node/FORMATS.md describes the
//! entries.
//!
//! An entry waits in memory during an outage of the ledger.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_client::admission::engine::Refusal;
use holdfast_client::{ReservationId, TenantId, v1};
use parking_lot::Mutex;
use prost::Message;
use quick_cache::sync::Cache;

use crate::limits::{
    BATCH_LIST_IDS_MAX, BATCH_LIST_KEPT_MS, BATCH_LISTS_MAX, DELETED_KEPT_MS, RECONCILE_INTERVAL,
    WORK_KEPT_MS, WORK_UNANSWERED_MS,
};
use crate::proxy::stored::Store;
use crate::proxy::usage::tally::UsageTally;
use crate::registry::{Registry, key, message, value};
use crate::upstream::Upstream;

const SPACE: &str = "stored_objects";

/// The collection of output files. The others are named by their paths.
const OUTPUTS: &str = "output";

/// The value of an entry.
#[derive(Clone, PartialEq, Message)]
pub(super) struct StoredObject {
    /// The name of the upstream.
    #[prost(string, tag = "1")]
    pub(super) upstream: String,
    /// The provider's id; for an output file, that of its batch. Empty until the provider has answered.
    #[prost(string, tag = "2")]
    pub(super) id: String,
    /// A deleted object stays in its list for a short time, since a caller may continue the list after it.
    #[prost(bool, tag = "3")]
    pub(super) is_deleted: bool,
    /// The hash of its user. Absent: it is the whole tenant's.
    #[prost(uint64, optional, tag = "4")]
    pub(super) owner: Option<u64>,
}

/// An entry of a tenant.
#[derive(Clone, PartialEq)]
pub(crate) struct ObjectEntry {
    collection: &'static str,
    name: String,
    ends_at_ms: u64,
    pub(super) object: StoredObject,
}

impl ObjectEntry {
    /// `made`: the reservation of the request that makes the object. Newer objects sort first.
    fn for_list(collection: &'static str, made: ReservationId, object: StoredObject) -> ObjectEntry {
        let kept_ms = if object.id.is_empty() { WORK_UNANSWERED_MS } else { BATCH_LIST_KEPT_MS };
        // Ids grow with time, so the inverted bits put newer objects first.
        let name = format!("{collection} {:032x}", !made.0);
        ObjectEntry { collection, name, ends_at_ms: made.time_ms() + kept_ms, object }
    }

    /// Keeps room for an object that the provider has not made yet.
    pub(super) fn placeholder(collection: &'static str, made: ReservationId) -> ObjectEntry {
        ObjectEntry::for_list(collection, made, StoredObject::default())
    }

    /// Says which batch has its usage in a file.
    pub(super) fn output(store: &Store, file: &str, upstream: &Upstream, batch: &str) -> ObjectEntry {
        let name = format!("{OUTPUTS} {file}");
        let ends_at_ms = store.services.admission.ledger_ms() + WORK_KEPT_MS;
        ObjectEntry { collection: OUTPUTS, name, ends_at_ms, object: StoredObject::new(upstream, batch) }
    }

    pub(super) async fn write(&self, registry: &Registry, tenant: &TenantId) -> Result<(), Refusal> {
        let key = key(SPACE, Some(tenant), self.name.clone());
        registry.put(&key, Some(value(&self.object, self.ends_at_ms))).await
    }

    pub(crate) async fn remove(&self, registry: &Registry, tenant: &TenantId) -> Result<(), Refusal> {
        registry.put(&key(SPACE, Some(tenant), self.name.clone()), None).await
    }

    /// Whether this is a placeholder, for which the provider has not returned an id yet.
    pub(crate) fn is_unanswered(&self) -> bool {
        self.object.id.is_empty()
    }

    pub(super) fn into_deleted(self, now_ms: u64) -> ObjectEntry {
        let object = StoredObject { is_deleted: true, ..self.object };
        ObjectEntry { ends_at_ms: now_ms + DELETED_KEPT_MS, object, ..self }
    }
}

impl StoredObject {
    fn new(upstream: &Upstream, id: &str) -> StoredObject {
        StoredObject {
            upstream: upstream.config.name.clone(),
            id: id.to_owned(),
            is_deleted: false,
            owner: None,
        }
    }
}

/// Entries by name.
type UnwrittenEntries = Arc<Mutex<BTreeMap<String, ObjectEntry>>>;

/// For each tenant and collection, the entries that the ledger does not have yet.
pub(crate) struct Lists(Cache<(TenantId, &'static str), UnwrittenEntries>);

impl Default for Lists {
    fn default() -> Lists {
        Lists(Cache::new(BATCH_LISTS_MAX))
    }
}

impl Lists {
    /// Notes a new batch or upload.
    pub(crate) fn note_made(
        &self,
        tally: &UsageTally,
        collection: &'static str,
        made: ReservationId,
        upstream: &Upstream,
        id: &str,
    ) -> ObjectEntry {
        let object =
            StoredObject { owner: tally.owner.map(|owner| owner.0), ..StoredObject::new(upstream, id) };
        let entry = ObjectEntry::for_list(collection, made, object);
        self.note(&tally.tenant, entry.clone());
        entry
    }

    pub(super) fn note(&self, tenant: &TenantId, entry: ObjectEntry) {
        let new = || Ok::<_, !>(Arc::default());
        let Ok(waiting) = self.0.get_or_insert_with(&(tenant.clone(), entry.collection), new);
        let mut waiting = waiting.lock();
        if waiting.len() >= BATCH_LIST_IDS_MAX && !waiting.contains_key(&entry.name) {
            waiting.pop_last();
        }
        waiting.insert(entry.name.clone(), entry);
    }

    fn list_unwritten(&self, tenant: &TenantId, collection: &'static str) -> Vec<ObjectEntry> {
        let waiting = self.0.get(&(tenant.clone(), collection));
        waiting.map(|waiting| waiting.lock().values().cloned().collect()).unwrap_or_default()
    }

    /// Gives the ledger an entry that waits.
    pub(super) async fn write(
        &self,
        registry: &Registry,
        tenant: &TenantId,
        entry: &ObjectEntry,
    ) -> Result<(), Refusal> {
        entry.write(registry, tenant).await?;
        if let Some(waiting) = self.0.get(&(tenant.clone(), entry.collection)) {
            waiting.lock().remove(&entry.name);
        }
        Ok(())
    }

    async fn write_all(
        &self,
        registry: &Registry,
        tenant: &TenantId,
        collection: &'static str,
    ) -> Result<(), Refusal> {
        for entry in self.list_unwritten(tenant, collection) {
            self.write(registry, tenant, &entry).await?;
        }
        Ok(())
    }

    /// A tenant's list, the newest object first. Reads on until `is_enough` accepts what it has.
    pub(super) async fn read(
        &self,
        registry: Option<&Registry>,
        tenant: &TenantId,
        collection: &'static str,
        mut is_enough: impl FnMut(&[ObjectEntry]) -> bool,
    ) -> Result<Vec<ObjectEntry>, Refusal> {
        let Some(registry) = registry else { return Ok(self.list_unwritten(tenant, collection)) };
        self.write_all(registry, tenant, collection).await?;
        let prefix = format!("{collection} ");
        let mut all = Vec::new();
        let mut after = Some(key(SPACE, Some(tenant), prefix.clone()));
        let listed = |entry: &v1::RegistryEntry| {
            let name =
                entry.key.as_ref().map(|key| key.name.clone()).filter(|name| name.starts_with(&prefix))?;
            let object = message::<StoredObject>(entry).filter(|object| !object.id.is_empty())?;
            Some(ObjectEntry { collection, name, ends_at_ms: entry.value.as_ref()?.ends_at_ms?, object })
        };
        while let Some(from) = after {
            let page = registry.page(from, false, 0).await?;
            all.extend(page.entries.iter().filter_map(listed));
            after = page.next.filter(|next| next.name.starts_with(&prefix) && !is_enough(&all));
        }
        Ok(all)
    }

    /// The provider's id of the batch whose usage is in a file. `None`: it is no output, or its batch was settled before a caller
    /// learned its id.
    pub(super) async fn batch_of(
        &self,
        store: &Store,
        tenant: &TenantId,
        file: &str,
    ) -> Result<Option<String>, Refusal> {
        let name = format!("{OUTPUTS} {file}");
        if let Some(entry) = self.list_unwritten(tenant, OUTPUTS).into_iter().find(|entry| entry.name == name)
        {
            return Ok(Some(entry.object.id));
        }
        let Some(registry) = Registry::for_tenant(&store.services.admission, tenant)? else {
            return Ok(None);
        };
        let entry = registry.get(&key(SPACE, Some(tenant), name)).await?;
        Ok(entry.as_ref().and_then(message::<StoredObject>).map(|object| object.id))
    }
}

/// Gives the ledger the entries that wait, until the future is dropped.
pub(crate) async fn complete_lists(current: impl Fn() -> Arc<Store>) {
    let admission = Arc::clone(&current().services.admission);
    let lists = Arc::clone(&current().lists);
    loop {
        Registry::wait_until_available(&admission).await;
        let waiting = lists.0.iter().filter(|(_, waiting)| !waiting.lock().is_empty());
        for (tenant, collection) in Vec::from_iter(waiting.map(|(key, _)| key)) {
            if let Some(registry) = Registry::for_own_tasks(&admission)
                && admission.breaker().is_reachable()
            {
                drop(lists.write_all(&registry, &tenant, collection).await);
            }
        }
        tokio::time::sleep(RECONCILE_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_bytes_do_not_change_by_accident() {
        let object = StoredObject { upstream: "u".into(), id: "i".into(), is_deleted: true, owner: Some(5) };
        assert_eq!(object.encode_to_vec(), b"\x0a\x01u\x12\x01i\x18\x01\x20\x05");
        let entry = ObjectEntry::for_list("/v1/files", ReservationId::from_parts(1, 2), object);
        assert_eq!(entry.name, "/v1/files fffffffffffefffffffffffffffffffd");
    }
}
