//! Finds the size of a stored answer that a request continues. Without it, each turn of a short chat would hold the model's longest
//! prompt.

use axum::http::Uri;
use holdfast_client::TenantId;
use tokio::time::timeout;

use super::background::{WorkLocation, get, poll_slot};
use crate::large_work::run_blocking_if_large;
use crate::limits::STORED_SIZE_TIMEOUT;
use crate::llm::{Form, read_answer};
use crate::proxy::services::stored_sizes::{AnswerKey, StoredSizes};
use crate::upstream::{Upstream, collect};

/// The tokens of the answer and of its prompt, as this gateway remembers them or the provider tells them. `requested` is the
/// address of the request.
pub(crate) async fn find_stored_tokens(
    sizes: &StoredSizes,
    upstream: &Upstream,
    tenant: &TenantId,
    (form, requested): (Form, &Uri),
    id: &str,
) -> Option<u64> {
    let key = AnswerKey::new(tenant, id);
    if let Some(tokens) = sizes.get(key) {
        return Some(tokens);
    }
    if !form.spec().is_stored {
        return None;
    }
    let collection: Uri = requested.path_and_query()?.as_str().replacen("/compact", "", 1).parse().ok()?;
    let address = WorkLocation::new(upstream, &collection, id)?.address.to_string();
    let fetch = async {
        let _slot = poll_slot(upstream, tenant).await?;
        let body = get(upstream, tenant, form.spec().api, &address).await.ok()??;
        collect(body, &upstream.config).await.ok()
    };
    let body = timeout(STORED_SIZE_TIMEOUT, fetch).await.ok()??;
    let usage = run_blocking_if_large(body.len(), || read_answer(form, &body)).usage?;
    sizes.remember(key, usage.total);
    sizes.get(key)
}
