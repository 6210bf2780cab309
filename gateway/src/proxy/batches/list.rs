//! Lists of batches and files. The provider's list has those of all tenants, and does not say whose each is. So the gateway
//! remembers the last ids of each tenant, and asks the provider for these objects.

use std::collections::VecDeque;
use std::sync::Arc;

use axum::http::StatusCode;
use axum::http::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use futures_util::future::try_join_all;
use holdfast_client::core::OperationEnd;
use holdfast_client::{Amounts, TenantId};
use parking_lot::Mutex;
use quick_cache::sync::Cache;
use serde_json::{Value, json};

use super::{BatchCall, for_tenant};
use crate::answer::ErrorAnswer;
use crate::limits::{BATCH_LIST_IDS_MAX, BATCH_LISTS_MAX, BATCH_PAGE_MAX};
use crate::llm::Body;
use crate::proxy::answering::{Last, collect};
use crate::proxy::background::{get, poll_slot};
use crate::proxy::exchange::{Caller, stopping};
use crate::proxy::failure::bad_upstream;
use crate::proxy::job::Job;

/// The index of an upstream, and its id of an object.
type Object = (usize, String);

/// For each tenant and path, the objects that were made through this gateway, the newest first.
pub(in crate::proxy) struct Lists(Cache<(TenantId, &'static str), Arc<Mutex<VecDeque<Object>>>>);

impl Default for Lists {
    fn default() -> Lists {
        Lists(Cache::new(BATCH_LISTS_MAX))
    }
}

impl Lists {
    pub(in crate::proxy) fn note(
        &self,
        tenant: &TenantId,
        collection: &'static str,
        upstream: usize,
        id: &str,
    ) {
        let new = || Ok::<_, std::convert::Infallible>(Arc::default());
        let Ok(list) = self.0.get_or_insert_with(&(tenant.clone(), collection), new);
        let mut list = list.lock();
        list.push_front((upstream, id.to_owned()));
        list.truncate(BATCH_LIST_IDS_MAX);
    }
}

impl Job {
    /// Answers a request for a list.
    pub(in crate::proxy) async fn list_objects(
        &self,
        call: &BatchCall,
        mut caller: Caller,
    ) -> (OperationEnd, Last) {
        let page = tokio::select! {
            biased;
            page = self.page(call) => page,
            () = caller.closed() => return (OperationEnd::used(Amounts::NONE), Last::Nobody),
            () = self.proxy.cut.cancelled() => Err(stopping()),
        };
        let body = match page {
            Ok(page) => page.to_string().into(),
            Err(problem) => return (OperationEnd::unused(), Last::Problem(caller, problem)),
        };
        let headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static("application/json"))]);
        (OperationEnd::used(Amounts::NONE), Last::Whole { caller, status: StatusCode::OK, headers, body })
    }

    async fn page(&self, call: &BatchCall) -> Result<Value, ErrorAnswer> {
        let query = self.head.uri.query().unwrap_or_default();
        let named = |name: &str| query.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
        if named("before_id").is_some() {
            return Err(ErrorAnswer::invalid(&format!(
                "before_id is not supported; use {}",
                call.batches.cursor
            )));
        }
        let mut ids = self.proxy.stored_ids.of_batches(&self.tenant);
        // All files that the gateway remembers are for batches.
        let list = self.proxy.lists.0.get(&(self.tenant.clone(), call.collection));
        let list = list.filter(|_| named("purpose").is_none_or(|purpose| purpose == "batch"));
        let mut all = Vec::from(list.map(|list| list.lock().clone()).unwrap_or_default());
        if named("order") == Some("asc") {
            all.reverse();
        }
        if let Some(after) = named(call.batches.cursor) {
            let (own, _) = ids.find(after)?;
            all.drain(..all.iter().position(|(_, id)| id == own).map_or(all.len(), |at| at + 1));
        }
        let limit = named("limit").and_then(|limit| limit.parse().ok()).unwrap_or(BATCH_PAGE_MAX);
        let (mut pages, mut data) = (all.chunks(limit.clamp(1, BATCH_PAGE_MAX)), Vec::<Value>::new());
        // SDKs take an empty page for the end, and all objects of a page may have been deleted.
        while data.is_empty()
            && let Some(page) = pages.next()
        {
            let objects = try_join_all(page.iter().map(|object| self.object(call, object))).await?;
            for ((upstream, _), object) in page.iter().zip(objects) {
                let shown = object.map(|object| for_tenant(object, call, &mut ids, *upstream).to_bytes());
                data.extend(shown.and_then(|shown| serde_json::from_slice::<Value>(&shown).ok()));
            }
        }
        let (first, last) = (data.first().map(|one| &one["id"]), data.last().map(|one| &one["id"]));
        Ok(
            json!({"object": "list", "first_id": first, "last_id": last, "has_more": pages.len() > 0, "data": data}),
        )
    }

    /// `None` if the provider does not have it any more.
    async fn object(&self, call: &BatchCall, (upstream, id): &Object) -> Result<Option<Body>, ErrorAnswer> {
        let Some(upstream) = self.proxy.upstreams.at(*upstream) else { return Ok(None) };
        let failed = |_| bad_upstream("it did not return an object of the list");
        let _slot = poll_slot(&upstream, &self.tenant).await;
        let address = format!("{}/{id}", call.collection);
        let Some(body) = get(&upstream, &self.tenant, call.batches.api, &address).await.map_err(failed)?
        else {
            return Ok(None);
        };
        Ok(Body::parse(&collect(body, &upstream.config).await.map_err(failed)?).ok())
    }
}
