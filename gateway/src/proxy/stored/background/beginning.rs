//! The extra steps of a request that begins a batch or a background response. Such work goes on at the provider after
//! the request has ended. So the gateway records it in the registry, and starts a task that follows the work.

use std::sync::Arc;

use axum::http::Method;
use holdfast_client::ReservationId;
use holdfast_client::admission::engine::operations::RunningOperation;
use holdfast_client::admission::engine::{Execution, Refusal};

use super::following::WorkTask;
use super::poll::{call, poll_slot};
use super::record::Record;
use super::shared::{SharedWork, StoredWork};
use super::{WorkLocation, convert_registry_error};
use crate::answer::ErrorAnswer;
use crate::proxy::stored::call::StoredCall;
use crate::proxy::usage::tally::UsageTally;
use crate::registry::Registry;
use crate::upstream::{Upstream, headers};

impl SharedWork {
    pub(super) fn from_operation(
        running: &RunningOperation,
        tally: &UsageTally,
        upstream: &Upstream,
        location: &WorkLocation,
    ) -> SharedWork {
        let reservation = running.id();
        let usage_deadline_ms = running.usage_deadline_ms();
        SharedWork::new((reservation, running.name(), usage_deadline_ms), tally, upstream, location)
    }

    fn new(
        (reservation, operation, usage_deadline_ms): (ReservationId, &str, u64),
        tally: &UsageTally,
        upstream: &Upstream,
        location: &WorkLocation,
    ) -> SharedWork {
        let stored = StoredWork {
            operation: operation.to_owned(),
            record: Record::new(tally, &upstream.config.name, location, usage_deadline_ms).to_bytes(),
            upstream_url: upstream.config.address(""),
            ..StoredWork::default()
        };
        SharedWork {
            tenant: tally.tenant.clone(),
            reservation,
            usage_deadline_ms,
            id: location.id.clone(),
            stored,
        }
    }
}

impl StoredCall {
    /// Makes the entries that the request needs in the registry, before the provider is called.
    ///
    /// # Errors
    /// The registry has no room, or the ledger does not answer and the request may not run without it.
    pub(crate) async fn reserve_entries(
        &mut self,
        running: &RunningOperation,
        upstream: &Upstream,
        tally: &UsageTally,
    ) -> Result<(), ErrorAnswer> {
        let mut write_result = self.reserve_list_entry(running.id()).await;
        if self.is_background
            && write_result.is_ok()
            && Registry::for_own_tasks(&self.store.services.admission).is_some()
        {
            // Store the address as it is sent upstream, because the caller's own query may contain a secret.
            let address = self.uri.path_and_query().and_then(|target| headers::address(target).parse().ok());
            let location_without_id = WorkLocation {
                upstream: upstream.index,
                id: String::new(),
                address: address.unwrap_or_default(),
            };
            let shared = SharedWork::from_operation(running, tally, upstream, &location_without_id);
            if !shared.fits() {
                return Err(ErrorAnswer::invalid(
                    "the prices and the address of this request are too large for the ledger; use fewer models or a shorter query",
                ));
            }
            write_result = self.announce(&shared).await;
            self.shared = Some(Box::new(shared));
        }
        self.check_registry_write(write_result)
    }

    async fn announce(&self, shared: &SharedWork) -> Result<(), Refusal> {
        match Registry::for_tenant(&self.store.services.admission, &self.tenant)? {
            Some(registry) => shared.announce(&self.store, &registry).await,
            None => Ok(()),
        }
    }

    /// A request that may run without the ledger goes on in an outage. Its entries are written later.
    pub(crate) fn check_registry_write(&self, written: Result<(), Refusal>) -> Result<(), ErrorAnswer> {
        match written {
            Err(Refusal::Unavailable(_)) if !self.needs_ledger => Ok(()),
            written => written.map_err(convert_registry_error),
        }
    }

    /// Gives the ledger what any gateway needs to settle the work. Call this before the caller learns the provider's id.
    /// `is_streaming`: the caller reads a stream that has not ended.
    ///
    /// # Errors
    /// The ledger has not stored the entry. The caller must not learn the id then, so the work is cancelled.
    pub(crate) async fn share(
        &mut self,
        location: &WorkLocation,
        tally: &UsageTally,
        is_streaming: bool,
    ) -> Result<(), ErrorAnswer> {
        let store = Arc::clone(&self.store);
        let (Some(shared), Some(upstream), Some(registry)) = (
            self.shared.as_deref_mut().filter(|shared| shared.lacks_id()),
            store.services.upstreams.find_by_index(location.upstream),
            Registry::for_own_tasks(&store.services.admission),
        ) else {
            return Ok(());
        };
        let reservation_details =
            (shared.reservation, shared.stored.operation.as_str(), shared.usage_deadline_ms);
        *shared = SharedWork::new(reservation_details, tally, &upstream, location);
        shared.stored.open_streams = is_streaming.into();
        if !self.needs_ledger && !store.services.admission.breaker().is_reachable() {
            return Ok(());
        }
        let claimed = shared.claim(&store, &registry).await.map(drop);
        let Err(error) = self.check_registry_write(claimed) else { return Ok(()) };
        tracing::warn!(
            upstream = upstream.label(),
            response = location.id,
            "the ledger has not stored this batch or background response, so the gateway cancels it; what has run is charged"
        );
        let _slot = poll_slot(&upstream, &self.tenant).await;
        drop(call(&upstream, &self.tenant, self.api, Method::POST, &location.cancel_address()).await);
        Err(error)
    }

    /// Begins to follow the work. Returns when it is in the journal and in the registry.
    ///
    /// # Errors
    /// As [`StoredCall::share`]. The gateway follows the work all the same.
    pub(crate) async fn follow(
        &mut self,
        mut counted: Execution,
        location: WorkLocation,
        tally: &UsageTally,
    ) -> Result<(), ErrorAnswer> {
        let store = Arc::clone(&self.store);
        let mut shared = None;
        if let (Execution::ByLedger(running), Some(upstream)) =
            (&mut counted, store.services.upstreams.find_by_index(location.upstream))
        {
            let work = shared.insert(SharedWork::from_operation(running, tally, &upstream, &location));
            if let Err(error) =
                store.services.operations.mark_as_background(running, work.stored.record.clone()).await
            {
                let id = running.id();
                tracing::error!(%id, %error, "this background response cannot be written to the journal");
            }
        }
        // Write the entry before the task starts. Otherwise the task might settle the work and remove the entry before
        // it is complete.
        let stored = store.services.cut.run_until_cancelled(self.share(&location, tally, false)).await;
        WorkTask { counted: Some(counted), shared, tally: tally.clone(), location, ended: None }
            .spawn(&store, false);
        stored
            .unwrap_or_else(|| Err(ErrorAnswer::stopping()))
            .map_err(|cause| ErrorAnswer::unstored_work(&cause))
    }

    /// Removes the entry of work that has ended with its request. `is_exact`: the ledger has confirmed its real usage. Otherwise an
    /// entry with the provider's id stays, so that a gateway adopts it and asks the provider.
    pub(crate) fn unshare(&mut self, is_exact: bool) {
        let shared = self.shared.take().filter(|shared| is_exact || shared.lacks_id());
        let placeholder = self.made.take_if(|made| made.is_unanswered());
        let Some(registry) = (shared.is_some() || placeholder.is_some())
            .then(|| Registry::for_own_tasks(&self.store.services.admission))
            .flatten()
        else {
            return;
        };
        let tenant = self.tenant.clone();
        self.store.services.tasks.spawn(async move {
            if let Some(shared) = shared {
                drop(shared.remove(&registry).await);
            }
            if let Some(placeholder) = placeholder {
                drop(placeholder.remove(&registry, &tenant).await);
            }
        });
    }
}
