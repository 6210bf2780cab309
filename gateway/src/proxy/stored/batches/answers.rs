//! Processes a provider's response about a batch or a file before the caller gets it. The gateway updates the tenant's
//! list of such objects, and adds the tenant's tag to each id.
//!
//! The lists are in the registry. Each tenant may fill only its share of it.

use bytes::Bytes;
use holdfast_client::admission::engine::Refusal;
use holdfast_client::core::OperationEnd;
use holdfast_client::{Amounts, ReservationId};

use super::registered::ObjectEntry;
use super::{Action, BatchCall};
use crate::answer::ErrorAnswer;
use crate::limits::BATCH_PAGE_MAX;
use crate::llm::{BATCH_ID_FIELDS, BatchState, Body};
use crate::proxy::stored::background::{self, WorkLocation};
use crate::proxy::stored::call::StoredCall;
use crate::proxy::stored::ids::BatchIds;
use crate::proxy::usage::tally::UsageTally;
use crate::proxy::usage::trail::Mark;
use crate::registry::Registry;
use crate::upstream::Upstream;

impl StoredCall {
    /// Keeps room in the tenant's list, if the request makes a batch or a file.
    pub(crate) async fn reserve_list_entry(&mut self, reservation: ReservationId) -> Result<(), Refusal> {
        let Some(call) = self.batch.as_ref().filter(|call| call.makes_object()) else { return Ok(()) };
        let Some(registry) = Registry::for_tenant(&self.store.services.admission, &self.tenant)? else {
            return Ok(());
        };
        let tenant = &self.tenant;
        let placeholder = ObjectEntry::placeholder(call.collection, reservation);
        if let Err(refusal) = placeholder.write(&registry, tenant).await {
            let Refusal::Busy(_) = refusal else { return Err(refusal) };
            // The tenant's share may be full of objects that it has just deleted.
            let all = self.store.lists.read(Some(&registry), tenant, call.collection, |_| false).await?;
            for entry in all.iter().rev().filter(|entry| entry.object.is_deleted).take(BATCH_PAGE_MAX) {
                entry.remove(&registry, tenant).await?;
            }
            placeholder.write(&registry, tenant).await?;
        }
        self.made = Some(Box::new(placeholder));
        Ok(())
    }

    /// Adds what the request has made to the list that all gateways read. If this fails, the entry is written later.
    pub(crate) async fn add_to_list(&mut self) {
        if let (Some(entry), Ok(Some(registry))) = (
            self.made.take_if(|made| !made.is_unanswered()),
            Registry::for_tenant(&self.store.services.admission, &self.tenant),
        ) {
            drop(self.store.lists.write(&registry, &self.tenant, &entry).await);
        }
    }

    /// Reads a successful answer, and gives it the tenant's ids.
    ///
    /// # Errors
    /// As [`StoredCall::protect_output`].
    pub(crate) async fn record_batch_response(
        &mut self,
        upstream: &Upstream,
        reservation: Option<ReservationId>,
        tally: &mut UsageTally,
        body: &mut Bytes,
    ) -> Result<OperationEnd, ErrorAnswer> {
        let mut ending = OperationEnd::used(Amounts::NONE);
        let Some(call) = self.batch.take() else { return Ok(ending) };
        let object = Body::parse(body).ok();
        let id = object.as_ref().and_then(|object| object.read::<String>("id").ok().flatten());

        // A new batch or file gets an entry for the tenant's list.
        if let Some(id) = id.as_ref()
            && call.makes_object()
        {
            let unreserved =
                || ReservationId::from_parts(self.store.services.admission.ledger_ms(), rand::random());
            let creation_id = reservation.unwrap_or_else(unreserved);
            let entry = self.store.lists.note_made(tally, call.collection, creation_id, upstream, id);
            self.made = Some(Box::new(entry));
        }

        match &call.action {
            Action::Create(_) => {
                self.background = id.as_ref().and_then(|id| WorkLocation::new(upstream, &self.uri, id));
                tally.trail.provider_id = id.filter(|_| self.background.is_some()).unwrap_or_default();
                tally.trail.mark(Mark::Batch);
                // This counts only if the gateway cannot follow the batch.
                ending = tally.record_unknown_usage();
            }
            Action::Upload => self.add_to_list().await,
            Action::Delete(id) => drop(self.mark_deleted(call.collection, id, upstream).await),
            Action::Manage(id) => {
                if BatchState::read(body).is_some_and(|state| state.has_ended()) {
                    drop(background::settle_now(&self.store, &self.tenant, (upstream.index, id), None).await);
                }
                self.protect_output(upstream, body).await?;
            }
            Action::List | Action::Download => {}
        }

        // Replace the provider's ids with the tenant's.
        let mut ids = self.store.ids.for_batches(&self.tenant, self.owner);
        if let Some(object) = object {
            *body = rewrite_for_tenant(object, &call, &mut ids, upstream.index).to_bytes();
        }
        Ok(ending)
    }

    /// Records which unsettled batch an output file belongs to. The file has the batch's usage, so a DELETE of the file
    /// must find the batch and settle it first. Call this before a caller gets a batch.
    ///
    /// # Errors
    /// The ledger does not have the id of the file, so the caller must not learn it.
    pub(super) async fn protect_output(&self, upstream: &Upstream, batch: &[u8]) -> Result<(), ErrorAnswer> {
        let Some(BatchState { id, output_file_id: Some(file), .. }) = BatchState::read(batch) else {
            return Ok(());
        };
        let store = &self.store;
        let tenant = &self.tenant;
        let entry = ObjectEntry::output(store, &file, upstream, &id);
        let written = async {
            let registry = Registry::for_tenant(&store.services.admission, tenant)?;
            if background::is_unsettled(store, registry.as_ref(), (upstream.index, &id)).await? {
                match &registry {
                    Some(registry) => entry.write(registry, tenant).await?,
                    None => store.lists.note(tenant, entry.clone()),
                }
            }
            Ok(())
        };
        let written = written.await;
        if matches!(written, Err(Refusal::Unavailable(_))) && !self.needs_ledger {
            store.lists.note(tenant, entry);
        }
        self.check_registry_write(written)
    }

    /// Frees the entries of an object that the provider has deleted.
    async fn mark_deleted(
        &self,
        collection: &'static str,
        id: &str,
        upstream: &Upstream,
    ) -> Result<(), Refusal> {
        let store = &self.store;
        let tenant = &self.tenant;
        let Some(registry) = Registry::for_tenant(&store.services.admission, tenant)? else { return Ok(()) };
        let is_deleted_object =
            |entry: &ObjectEntry| entry.object.id == id && entry.object.upstream == upstream.config.name;
        let entries = store
            .lists
            .read(Some(&registry), tenant, collection, |all| all.iter().rev().any(is_deleted_object))
            .await?;
        match entries.into_iter().find(is_deleted_object) {
            Some(entry) => {
                entry.into_deleted(store.services.admission.ledger_ms()).write(&registry, tenant).await
            }
            None => ObjectEntry::output(store, id, upstream, "").remove(&registry, tenant).await,
        }
    }
}

/// A batch or a file as its tenant sees it.
pub(super) fn rewrite_for_tenant(
    mut object: Body,
    call: &BatchCall,
    ids: &mut BatchIds,
    upstream: usize,
) -> Body {
    for field in BATCH_ID_FIELDS {
        let id = object.read::<String>(field).ok().flatten().filter(|id| !id.is_empty());
        if let Some(tagged) = id.and_then(|id| ids.tag_id(upstream, &id)) {
            object.set(field, &tagged);
        }
    }
    // SDKs send their key to this address, so it must lead to the gateway. They put their base URL in front of a path.
    if let (Some(_), Ok(Some(id))) = (object.raw("results_url"), object.read::<String>("id")) {
        object.set("results_url", &format!("{}/{id}/results", call.batches.path));
    }
    object
}
