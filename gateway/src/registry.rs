//! Reads and writes the registry. Gateways use it to tell each other about batches, background responses and outages of
//! providers.

use std::sync::Arc;

use holdfast_ceiling::Permit;
use holdfast_client::admission::engine::{Admission, Refusal};
use holdfast_client::{CallError, Client, TenantId, v1};
use prost::Message;

use crate::limits::{END_DEADLINE, REGISTRY_WRITE_MS};

/// Calls to the registry.
#[derive(Clone)]
pub(crate) struct Registry {
    client: Client,
    /// Set if a caller waits for the calls.
    _permit: Option<Arc<Permit>>,
}

/// The key of an entry.
pub(crate) fn key(space: &str, tenant: Option<&TenantId>, name: String) -> v1::EntryKey {
    v1::EntryKey { space: space.to_owned(), tenant: tenant.map(ToString::to_string), name }
}

/// A value that ends at a time of the ledger.
pub(crate) fn value(message: &impl Message, ends_at_ms: u64) -> v1::EntryValue {
    v1::EntryValue { bytes: message.encode_to_vec().into(), ends_at_ms: Some(ends_at_ms) }
}

/// The message in an entry. `None` if it is not of this type.
pub(crate) fn message<M: Message + Default>(entry: &v1::RegistryEntry) -> Option<M> {
    M::decode(&entry.value.as_ref()?.bytes[..]).ok()
}

impl Registry {
    /// The registry for the gateway's own tasks. These calls outlast an election. `None` without a policy.
    pub(crate) fn for_own_tasks(admission: &Admission) -> Option<Registry> {
        let client = admission.client().with_deadline(admission.breaker().deadline.max(END_DEADLINE));
        admission.policy().map(|_| Registry { client, _permit: None })
    }

    /// The registry for a caller's request, with the bounds of an admission. `None` without a policy.
    ///
    /// # Errors
    /// The ledger did not answer lately, or too many requests wait for it.
    pub(crate) fn for_tenant(admission: &Admission, tenant: &TenantId) -> Result<Option<Registry>, Refusal> {
        if Registry::for_own_tasks(admission).is_none() {
            return Ok(None);
        }
        let permit = admission.breaker().enter(Some(tenant))?;
        let client = admission.client().with_deadline(admission.breaker().deadline);
        Ok(Some(Registry { client, _permit: Some(Arc::new(permit)) }))
    }

    /// Waits until the gateway has a policy.
    pub(crate) async fn wait_until_available(admission: &Admission) {
        if admission.watch_policy().wait_for(Option::is_some).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    fn refusal(&self, error: CallError) -> Refusal {
        Refusal::from_undecided_call(&self.client, error)
    }

    pub(crate) async fn get(&self, key: &v1::EntryKey) -> Result<Option<v1::RegistryEntry>, Refusal> {
        self.client.entry(key.clone()).await.map_err(|error| self.refusal(error))
    }

    /// The entries that follow a key. `entries_max`: 0 is the ledger's maximum.
    pub(crate) async fn page(
        &self,
        after: v1::EntryKey,
        all_tenants: bool,
        entries_max: u32,
    ) -> Result<v1::ListEntriesResponse, Refusal> {
        let request = v1::ListEntriesRequest { after: Some(after), all_tenants, entries_max };
        self.client.entries(request).await.map_err(|error| self.refusal(error))
    }

    /// Sets or removes an entry, if it has the expected version. The inner error is the entry if it has another version.
    pub(crate) async fn swap(
        &self,
        key: &v1::EntryKey,
        expected: Option<u64>,
        value: Option<v1::EntryValue>,
    ) -> Result<Result<(), Option<v1::RegistryEntry>>, Refusal> {
        let id = rand::random::<[u8; 16]>().to_vec().into();
        let write = Some(v1::WriteId { id, deadline_ms: self.client.ledger_ms() + REGISTRY_WRITE_MS });
        let request = v1::WriteEntryRequest { key: Some(key.clone()), expected, value, write };
        let answer = self.client.write_entry(request).await.map_err(|error| self.refusal(error))?;
        Ok(answer.version.map(drop).ok_or(answer.conflict))
    }

    /// Sets or removes an entry, whatever it has now.
    pub(crate) async fn put(&self, key: &v1::EntryKey, value: Option<v1::EntryValue>) -> Result<(), Refusal> {
        let mut expected = None;
        while let Err(entry) = self.swap(key, expected, value.clone()).await? {
            if entry.as_ref().and_then(|entry| entry.value.as_ref()) == value.as_ref() {
                break;
            }
            expected = entry.map(|entry| entry.version);
        }
        Ok(())
    }
}
