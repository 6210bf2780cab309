//! Handles requests about batches and their files.
//!
//! A batch is one reservation. Making the batch holds what all its lines may cost (`lines.rs`, `hold.rs`). The gateway then follows
//! it like a background response, and settles it from its results (`results.rs`). Ids get a tag of their tenant, and a list has only
//! the tenant's own objects (`list.rs`, `registered.rs`).

mod answers;
mod hold;
mod lines;
mod list;
mod registered;
mod results;

use std::sync::Arc;

use axum::http::request::Parts;
use axum::http::{Method, StatusCode, Uri};
use bytes::Bytes;
use holdfast_client::TenantId;
use holdfast_client::admission::engine::policy::Policy;
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::plan::Price;

use self::lines::Lines;
use super::Store;
use super::background::{self, convert_registry_error, get};
use super::ids::BatchIds;
use crate::answer::{ErrorAnswer, format_for_message};
use crate::config::PathRule;
use crate::limits::HUGE_BODY_BYTES;
use crate::llm::{BatchApi, BatchRequests, Body, PathKind};
use crate::proxy::request::parsed::ParsedRequest;
use crate::proxy::services::bodies::read_body;
use crate::proxy::services::readers;
use crate::proxy::usage::batch_hold::BatchHold;
use crate::upstream::{Upstream, UpstreamAffinity};

pub(crate) use registered::complete_lists;
pub(crate) use registered::{Lists, ObjectEntry};
pub(crate) use results::BatchUsage;

/// A request to a path of batches or their files.
#[derive(Clone, Debug)]
pub(crate) struct BatchCall {
    batches: &'static BatchApi,
    /// The path of the batches, or that of the files.
    collection: &'static str,
    action: Action,
}

#[derive(Clone, Debug)]
enum Action {
    Upload,
    Create(Arc<BatchHold>),
    List,
    /// Reads or cancels the object with this id at the provider.
    Manage(String),
    Delete(String),
    Download,
}

/// Who sends a request, and what the ledger is asked for it.
pub(crate) struct AdmissionContext<'a> {
    pub(crate) store: &'a Arc<Store>,
    pub(crate) policy: &'a Arc<Policy>,
    pub(crate) request: &'a mut Request,
    /// `None` if no limit counts money.
    pub(crate) price: &'a mut Option<Arc<Price>>,
    /// Set if the request must go to other upstreams than those of its path.
    pub(crate) upstreams: &'a mut Option<Vec<Arc<Upstream>>>,
}

impl BatchCall {
    pub(crate) fn is_download(&self) -> bool {
        matches!(self.action, Action::Download)
    }

    pub(crate) fn is_list(&self) -> bool {
        matches!(self.action, Action::List)
    }

    fn makes_object(&self) -> bool {
        matches!(self.action, Action::Upload | Action::Create(_))
    }

    /// What is held, if the request makes a batch.
    pub(crate) fn hold(&self) -> Option<Arc<BatchHold>> {
        if let Action::Create(hold) = &self.action { Some(Arc::clone(hold)) } else { None }
    }
}

/// Whether a request only reads, cancels or deletes. A tenant in debt must be able to stop a batch, and to get what it has paid for.
pub(crate) fn is_free(rules: &[PathRule], head: &Parts) -> bool {
    let path = head.uri.path();
    let is_about_batches =
        |rule: &PathRule| rule.kind().and_then(PathKind::objects).is_some() && rule.covers(path);
    (head.method != Method::POST || path.ends_with("/cancel")) && rules.iter().any(is_about_batches)
}

/// Finds out what a request does, gives it the provider's ids and its upstream, and computes the hold of a new batch.
///
/// # Errors
/// The request names an object of another tenant, or a line of its batch could not run as a request of its own.
pub(crate) async fn prepare(
    (batches, collection): (&'static BatchApi, &'static str),
    head: &mut Parts,
    parsed: &mut ParsedRequest,
    mut context: AdmissionContext<'_>,
) -> Result<BatchCall, ErrorAnswer> {
    let store = context.store;
    let is_batch = collection == batches.path;
    let tenant = &context.request.tenant.clone();
    let ids = store.ids.for_batches(tenant, parsed.owner);
    let path = head.uri.path().to_owned();
    let segments: Vec<&str> = path.get(collection.len()..).unwrap_or_default().split('/').skip(1).collect();

    // `segments` is the path after the collection. `is_batch` is false for the collection of files.
    let action = match (head.method.as_str(), &segments[..], is_batch) {
        ("POST", [], false) => {
            readers::run_in_turns(
                &store.services,
                tenant,
                HUGE_BODY_BYTES,
                upload(batches, parsed, &mut context),
            )
            .await?
        }
        ("POST", [], true) => {
            readers::run_in_turns(
                &store.services,
                tenant,
                HUGE_BODY_BYTES,
                create(batches, &ids, parsed, &mut context),
            )
            .await?
        }
        ("GET", [], _) => Action::List,
        // A request about one object goes to the upstream that stores it.
        ("GET" | "DELETE", [id], _)
        | ("POST", [id, "cancel"], true)
        | ("GET", [id, "content" | "results"], _) => {
            let (provider_id, upstream_index) = ids.find(id)?;
            // The ids in the answer stay those of the object's owner, whoever asks.
            parsed.owner = ids.owner_of(id);
            *context.upstreams = Some(Vec::from_iter(store.services.upstreams.find_by_index(upstream_index)));
            head.uri = replace_id_in_uri(&head.uri, id, provider_id)?;

            if head.method == Method::DELETE {
                // A batch must be settled before its results are deleted. They are deleted either with the batch, or as
                // its output file.
                let batch = if is_batch {
                    Some(provider_id.to_owned())
                } else {
                    store.lists.batch_of(store, tenant, provider_id).await.map_err(convert_registry_error)?
                };
                if let Some(batch) = batch {
                    background::settle_before_delete(store, tenant, (upstream_index, &batch)).await?;
                }
                Action::Delete(provider_id.to_owned())
            } else if segments.len() == 2 && head.method == Method::GET {
                Action::Download
            } else {
                Action::Manage(provider_id.to_owned())
            }
        }
        _ => {
            let detail =
                format!("this gateway does not forward {} {}", head.method, format_for_message(&path));
            return Err(ErrorAnswer::new(StatusCode::NOT_FOUND, "not_found", detail));
        }
    };
    Ok(BatchCall { batches, collection, action })
}

fn replace_id_in_uri(uri: &Uri, id: &str, provider_id: &str) -> Result<Uri, ErrorAnswer> {
    let address = uri.path_and_query().map_or("", |address| address.as_str()).replacen(id, provider_id, 1);
    address.parse::<Uri>().map_err(|error| ErrorAnswer::invalid(&error.to_string()))
}

/// Chooses the upstream that serves the models of an uploaded file. Rewrites the lines with the model names and ids
/// that this upstream knows.
async fn upload(
    batches: &'static BatchApi,
    parsed: &mut ParsedRequest,
    context: &mut AdmissionContext<'_>,
) -> Result<Action, ErrorAnswer> {
    let not_multipart = || ErrorAnswer::invalid("send the file in a multipart/form-data body");
    let mut upload = parsed.upload.take().ok_or_else(not_multipart)?;
    if Body::parse(&parsed.bytes)?.read::<String>("purpose")?.as_deref() != Some("batch") {
        return Err(ErrorAnswer::invalid("purpose must be batch; this gateway takes no other files"));
    }
    let [file] = upload.files("file").cloned().collect::<Vec<_>>().try_into().map_err(|_| not_multipart())?;
    let mut lines = Lines::from_file(context.store, batches, &file)?;
    // A file may have hundreds of megabytes, so each copy is freed as soon as the next one is made.
    upload.set_file("file", &Bytes::new());
    drop(file);
    let upstream = lines.claim(&context.request.tenant, parsed.owner).await?;
    lines.rename_models(&upstream).await?;
    upload.set_file("file", &lines.join([b"", b"\n", b"\n"]).into());
    parsed.bytes = upload.write(&parsed.bytes);
    *context.upstreams = Some(vec![upstream]);
    Ok(Action::Upload)
}

async fn create(
    batches: &'static BatchApi,
    ids: &BatchIds,
    parsed: &mut ParsedRequest,
    context: &mut AdmissionContext<'_>,
) -> Result<Action, ErrorAnswer> {
    let store = context.store;
    let tenant = context.request.tenant.clone();
    if parsed.upload.is_some() {
        return Err(ErrorAnswer::invalid("send the batch as a JSON object"));
    }
    let mut body = Body::from_bytes(std::mem::take(&mut parsed.bytes))?;
    let (hold, upstream) = match batches.requests {
        BatchRequests::Inline => {
            let mut lines =
                Lines::from_list(store, batches, &body.shared_text("requests").cloned().unwrap_or_default())?;
            let upstream = lines.claim(&tenant, parsed.owner).await?;
            let hold = BatchHold::from_lines(&lines, &upstream, parsed, context).await?;
            lines.rename_models(&upstream).await?;
            let list = String::from_utf8(lines.join([b"[", b",", b"]"])).unwrap_or_default();
            if !body.set_raw("requests", list) {
                return Err(ErrorAnswer::invalid("requests must be a list of JSON objects"));
            }
            (hold, upstream)
        }
        BatchRequests::InFile(files) => {
            let id = body.read::<String>("input_file_id")?;
            let id = id.ok_or_else(|| ErrorAnswer::invalid("input_file_id is missing"))?;
            let (provider_id, upstream_index) = ids.find(&id)?;
            let upstream = store
                .services
                .upstreams
                .find_by_index(upstream_index)
                .ok_or_else(|| ErrorAnswer::bad_upstream("it is not configured"))?;
            // Another gateway may have taken the upload, so the lines come from the provider.
            let file =
                fetch(&upstream, &tenant, batches, &format!("{files}/{provider_id}/content"), &id).await?;
            let (file, _memory) = read_body(&store.services, &tenant, file, true).await?;
            let mut lines = Lines::from_file(store, batches, &file)?;
            lines.collect_models().await?;
            lines.check_endpoint(&body.read::<String>("endpoint")?.unwrap_or_default())?;
            body.set("input_file_id", &provider_id);
            (BatchHold::from_lines(&lines, &upstream, parsed, context).await?, upstream)
        }
    };
    parsed.bytes = body.to_bytes();
    parsed.is_background = true;
    *context.upstreams = Some(vec![upstream]);
    Ok(Action::Create(Arc::new(hold)))
}

async fn fetch(
    upstream: &Upstream,
    tenant: &TenantId,
    batches: &BatchApi,
    address: &str,
    id: &str,
) -> Result<axum::body::Body, ErrorAnswer> {
    let _slot = background::poll_slot(upstream, tenant).await;
    match get(upstream, tenant, batches.api, address).await {
        Ok(Some(body)) => Ok(axum::body::Body::new(body)),
        Ok(None) => {
            let detail = format!("File with id '{}' not found.", format_for_message(id));
            Err(ErrorAnswer::new(StatusCode::NOT_FOUND, "not_found", detail))
        }
        Err(why) => {
            tracing::warn!(
                upstream = upstream.label(),
                why,
                "the upstream does not return the file of a new batch"
            );
            Err(ErrorAnswer::bad_upstream("it did not return the file of the batch"))
        }
    }
}

/// The upstreams that take all these models, in order.
fn upstreams_for<'a>(
    store: &Store,
    batches: &BatchApi,
    models: impl Iterator<Item = &'a String>,
    affinity: UpstreamAffinity,
) -> Result<Vec<Arc<Upstream>>, ErrorAnswer> {
    let mut common: Option<Vec<Arc<Upstream>>> = None;
    for model in models {
        let taking = store.services.upstreams.for_model(batches.api, model, affinity)?;
        let takes = |upstream: &Arc<Upstream>| taking.iter().any(|other| other.index == upstream.index);
        common.get_or_insert_with(|| taking.clone()).retain(takes);
    }
    Ok(common.unwrap_or_default())
}
