//! The extra state of a request that creates or uses an object which the provider stores, such as a batch, a file or a
//! background response.

use std::sync::Arc;

use axum::http::request::Parts;
use axum::http::{Method, Uri};
use bytes::Bytes;
use holdfast_client::core::OperationEnd;
use holdfast_client::{Amounts, ReservationId, TenantId};

use super::Store;
use super::background::{self, SharedWork, WorkLocation};
use super::batches::{self, AdmissionContext, BatchCall, ObjectEntry};
use super::ids::TenantIds;
use crate::answer::ErrorAnswer;
use crate::llm::{Api, Form, PathKind, ResponseState, Seen};
use crate::proxy::request::owner::Owner;
use crate::proxy::request::parsed::ParsedRequest;
use crate::proxy::usage::batch_hold::BatchHold;
use crate::proxy::usage::tally::UsageTally;
use crate::upstream::Upstream;

/// What such a request needs while it runs. A chat has none.
pub(crate) struct StoredCall {
    pub(crate) store: Arc<Store>,
    pub(crate) tenant: TenantId,
    pub(crate) owner: Option<Owner>,
    pub(crate) api: &'static Api,
    pub(crate) method: Method,
    /// The address that the upstream gets.
    pub(crate) uri: Uri,
    pub(crate) is_background: bool,
    /// Set if the request is about batches or their files.
    pub(crate) batch: Option<BatchCall>,
    /// Whether the request fails if the ledger does not answer.
    pub(crate) needs_ledger: bool,
    /// Set if the provider has answered and still works on the request.
    pub(crate) background: Option<WorkLocation>,
    /// The entry of a batch or a background response in the registry.
    pub(super) shared: Option<Box<SharedWork>>,
    /// The batch or file that the request has made, until the registry has it. Before that, the room that is kept for it.
    pub(super) made: Option<Box<ObjectEntry>>,
}

impl StoredCall {
    /// Does what such a request needs before its admission. A batch gets the amounts of its lines here. `None` for other requests.
    pub(crate) async fn prepare(
        kind: Option<PathKind>,
        api: &'static Api,
        head: &mut Parts,
        parsed: &mut ParsedRequest,
        ids: Option<&TenantIds>,
        context: AdmissionContext<'_>,
    ) -> Result<Option<Box<StoredCall>>, ErrorAnswer> {
        if parsed.form != Form::Plain && !parsed.form.spec().is_stored {
            return Ok(None);
        }
        let store = context.store;
        let tenant = context.request.tenant.clone();
        let batch = match kind.and_then(PathKind::objects) {
            Some(objects) => Some(Box::pin(batches::prepare(objects, head, parsed, context)).await?),
            None => None,
        };
        if let Some(response) = ids.and_then(TenantIds::response)
            && head.method == Method::DELETE
        {
            Box::pin(background::settle_before_delete(store, &tenant, response)).await?;
        }
        if parsed.is_background {
            store.background.check_capacity(&tenant).map_err(ErrorAnswer::gateway_busy)?;
        }
        Ok(Some(Box::new(StoredCall {
            store: Arc::clone(store),
            tenant,
            owner: parsed.owner,
            api,
            method: head.method.clone(),
            uri: head.uri.clone(),
            is_background: parsed.is_background,
            needs_ledger: batch.is_some() && parsed.is_background,
            batch,
            background: None,
            shared: None,
            made: None,
        })))
    }

    pub(crate) fn is_about_batches(&self) -> bool {
        self.batch.is_some()
    }

    /// What is held, if the request makes a batch.
    pub(crate) fn batch_hold(&self) -> Option<Arc<BatchHold>> {
        self.batch.as_ref()?.hold()
    }

    pub(crate) fn is_download(&self) -> bool {
        self.batch.as_ref().is_some_and(BatchCall::is_download)
    }

    /// Whether the registry waits for the provider's id of the work.
    pub(crate) fn lacks_id(&self) -> bool {
        self.shared.as_ref().is_some_and(|shared| shared.lacks_id())
    }

    /// Reads a successful response that is not a stream. Returns what the request costs, or `None` if the usage in the
    /// response decides that.
    pub(crate) async fn record_response(
        &mut self,
        form: Form,
        upstream: &Upstream,
        reservation: Option<ReservationId>,
        tally: &mut UsageTally,
        body: &mut Bytes,
    ) -> Result<Option<OperationEnd>, ErrorAnswer> {
        if self.is_about_batches() {
            return self.record_batch_response(upstream, reservation, tally, body).await.map(Some);
        }
        if form == Form::Plain {
            background::settle_if_ended(&self.store, &self.tenant, upstream.index, &self.uri, body).await;
            return Ok(Some(OperationEnd::used(Amounts::NONE)));
        }
        let running = ResponseState::read(body).filter(ResponseState::is_running);
        self.background = running.and_then(|state| WorkLocation::new(upstream, &self.uri, &state.id));
        Ok(None)
    }

    /// Reads what a stream has said.
    pub(crate) async fn record_stream(&mut self, form: Form, upstream: &Upstream, seen: &Seen) {
        if form == Form::Plain {
            background::settle_if_stream_ended(&self.store, &self.tenant, upstream.index, &self.uri, seen)
                .await;
        }
        if self.is_background && !seen.is_over {
            self.background =
                seen.response.as_deref().and_then(|id| WorkLocation::new(upstream, &self.uri, id));
        }
    }
}
