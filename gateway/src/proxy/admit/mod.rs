//! Admits a request before it is forwarded: chooses the models and upstreams that may answer it, and reserves its
//! estimated usage in the ledger.

mod debt;
mod degrade;
pub(super) mod likely;
pub(super) mod models;
mod output_max;
mod permits;
pub(super) mod quota;
mod rates;
mod refresh;
pub(super) mod reserve;
mod shorten;
pub(super) mod worst_case;

use std::sync::Arc;

use axum::http::Uri;
use holdfast_client::admission::engine::AdmissionWaiter;
use holdfast_proto::ledger::command;
use tracing::Span;
use xxhash_rust::xxh3::Xxh3Default;

use self::models::Models;
use super::receive::free_paths::costs_nothing;
use super::receive::labels;
use super::receive::parse::{IncomingRequest, RawRequest};
use super::request::parsed::ParsedRequest;
use super::services::likely_permits::LikelyPermit;
use super::services::{Services, readers};
use super::stored::Store;
use super::wait::read_waiter;
use crate::answer::ErrorAnswer;
use crate::config::PathRule;
use crate::limits::LARGE_BODY_BYTES;
use crate::llm::{Form, PathKind, add_opening};
use crate::upstream::Target;
use crate::upstream::candidates::{Candidates, Group, OrderKeys};

/// A request with the upstreams and models that may answer it.
pub(super) struct RoutedRequest {
    pub(super) store: Arc<Store>,
    pub(super) incoming: IncomingRequest,
    pub(super) models: Models,
    pub(super) candidates: Candidates,
    /// The groups whose money is spent. They reserve for the request as the heavy tier changes it.
    spent_groups: Vec<Group>,
    /// `None` if the request never waits.
    pub(super) waiter: Option<AdmissionWaiter>,
    /// The address before an admission has changed it. Set only for a request about batches.
    first_uri: Option<Uri>,
    /// Set while the request holds its likely amount on a rate or a quota. One permit serves for both.
    pub(super) likely_permit: Option<LikelyPermit>,
    path_kind: Option<PathKind>,
    path_min_tokens: u64,
    runs_anywhere: bool,
    /// Whether the request costs nothing, and so must not bring new values of labels.
    pub(crate) is_free: bool,
}

impl RoutedRequest {
    pub(super) fn services(&self) -> &Arc<Services> {
        &self.store.services
    }

    fn restore_address(&mut self) {
        if let Some(uri) = &self.first_uri {
            self.incoming.head.uri = uri.clone();
        }
    }
}

/// Parses a request, and chooses where it goes. A large body is read on another thread, so that small requests do not wait for it.
pub(super) async fn read_request(
    store: &Arc<Store>,
    rule: &PathRule,
    raw: RawRequest,
) -> Result<RoutedRequest, ErrorAnswer> {
    let bytes = raw.bytes.len() + raw.upload.as_ref().map_or(0, |upload| upload.bytes());
    if bytes < LARGE_BODY_BYTES {
        return read_on_this_thread(store, rule, raw);
    }
    Box::pin(read_on_other_thread(Arc::clone(store), rule.clone(), raw, bytes)).await
}

async fn read_on_other_thread(
    store: Arc<Store>,
    rule: PathRule,
    raw: RawRequest,
    bytes: usize,
) -> Result<RoutedRequest, ErrorAnswer> {
    let slot = readers::wait_for_turn(&store.services, &raw.sender.tenant, bytes).await?;
    let span = Span::current();
    let read =
        move || readers::run_in_slot(slot, || span.in_scope(|| read_on_this_thread(&store, &rule, raw)));
    tokio::task::spawn_blocking(read).await.map_err(|_| ErrorAnswer::failed())?
}

fn read_on_this_thread(
    store: &Arc<Store>,
    rule: &PathRule,
    raw: RawRequest,
) -> Result<RoutedRequest, ErrorAnswer> {
    let services = &store.services;
    let mut incoming = raw.parse(services, store, rule)?;

    let runs_anywhere = rule.runs_anywhere();
    let (models, candidates) = choose_candidates(services, &mut incoming, runs_anywhere)?;
    let is_free = rule.admission_form() == Form::Plain && costs_nothing(services, &incoming.head, rule);
    if is_free {
        incoming.request.labels =
            labels::without_new_values(std::mem::take(&mut incoming.request.labels), incoming.policy.plan());
    }
    let waiter = read_waiter(services, &incoming)?;
    let path_kind = rule.kind();
    Ok(RoutedRequest {
        store: Arc::clone(store),
        first_uri: path_kind.and_then(PathKind::objects).map(|_| incoming.head.uri.clone()),
        waiter,
        incoming,
        models,
        candidates,
        spent_groups: Vec::new(),
        likely_permit: None,
        path_kind,
        path_min_tokens: rule.min_tokens,
        runs_anywhere,
        is_free,
    })
}

/// The models that the caller may use, and the candidates in their order.
fn choose_candidates(
    services: &Services,
    incoming: &mut IncomingRequest,
    runs_anywhere: bool,
) -> Result<(Models, Candidates), ErrorAnswer> {
    // Find the upstreams that can take the request.
    let target = Target {
        api: incoming.api,
        path: incoming.head.uri.path(),
        form: incoming.parsed.form,
        model: incoming.parsed.model.as_ref(),
        body: &incoming.parsed.bytes,
        affinity: incoming.affinity(),
    };
    let upstreams = services.upstreams.for_request(&services.config, target)?;

    // List the candidates, and the keys that decide their order.
    let is_load_balanced = services.upstreams.have_weights() && runs_anywhere;
    let keys = OrderKeys {
        sealed_at: incoming.affinity().sealed_at,
        conversation: is_load_balanced.then(|| conversation_of(&incoming.request, &incoming.parsed)),
        // Another model needs another reservation, but an `Idempotency-Key` stands for only one.
        may_change_model: runs_anywhere && incoming.parsed.upload.is_none() && incoming.key.is_none(),
        tokens: incoming.parsed.estimate.total().max(1),
        kind: incoming.kind.clone(),
    };
    let models = Models::new(incoming);
    let candidates =
        models.list_candidates(services, incoming, upstreams, keys.may_change_model).inspect_err(
            |error| services.refusal_log.log_refusal(&incoming.request.tenant, incoming.model(), error),
        )?;
    let mut candidates = Candidates::new(candidates, keys);
    // The estimate of a batch changes its request, so no other group can follow a refusal.
    if !runs_anywhere && let Some(group) = candidates.choose_next().map(|first| first.group.clone()) {
        candidates.commit_to(&group);
    }
    Ok((models, candidates))
}

/// A hash that keeps a conversation at one upstream. It is the same for a tenant's requests with the same label `run`,
/// or else for a user's requests whose prompts begin alike. Without a prompt it is random.
fn conversation_of(request: &command::Request, parsed: &ParsedRequest) -> u64 {
    let mut digest = Xxh3Default::new();
    digest.update(request.tenant.as_str().as_bytes());
    if let Some(run) = request.labels.named.get("run") {
        digest.update(run.as_bytes());
        return digest.digest();
    }
    digest.update(request.user.as_ref().map_or("", |user| user.as_str()).as_bytes());
    let has_prompt =
        parsed.upload.is_none() && parsed.body.as_ref().is_some_and(|body| add_opening(body, &mut digest));
    if has_prompt { digest.digest() } else { rand::random() }
}
