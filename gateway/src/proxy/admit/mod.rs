//! Chooses the models and upstreams of a request, and reserves for it.

mod debt;
mod degrade;
pub(super) mod models;
mod reserve;
mod shorten;

use std::sync::Arc;

use holdfast_client::SentLabels;
use holdfast_proto::ledger::command;
use holdfast_proto::ledger::plan::Price;
use tracing::Span;
use xxhash_rust::xxh3::Xxh3Default;

use self::models::Models;
use super::receive::free_paths::costs_nothing;
use super::receive::labels;
use super::receive::parse::{CallerRequest, RawRequest};
use super::request::parsed::ParsedRequest;
use super::services::readers;
use super::stored::Store;
use super::stored::call::StoredCall;
use crate::answer::ErrorAnswer;
use crate::config::PathRule;
use crate::limits::LARGE_BODY_BYTES;
use crate::llm::{Form, PathKind, add_opening};
use crate::upstream::{Assignment, Target, Upstream, share};

/// A request with its models and upstreams.
pub(super) struct RoutedRequest {
    pub(super) asked: CallerRequest,
    /// The price of its tokens, after the estimate. `None` if no limit counts money.
    pub(super) price: Option<Arc<Price>>,
    /// The upstreams that it may go to, in order.
    pub(super) upstreams: Vec<Arc<Upstream>>,
    pub(super) models: Models,
    /// The digest of its conversation, if upstreams share conversations.
    pub(super) conversation: Option<u64>,
    pub(crate) assignment: Option<Assignment>,
    pub(super) stored: Option<Box<StoredCall>>,
}

impl RoutedRequest {
    /// Orders its upstreams by their weights and their load.
    fn share_load(&mut self) {
        let Some(conversation) = self.conversation else { return };
        let parsed = &self.asked.parsed;
        let model = parsed.model.as_ref().map_or("", |model| model.as_str());
        self.assignment = share(&mut self.upstreams, conversation, model, parsed.estimate.total().max(1));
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
        return read_here(store, rule, raw);
    }
    Box::pin(read_elsewhere(Arc::clone(store), rule.clone(), raw, bytes)).await
}

async fn read_elsewhere(
    store: Arc<Store>,
    rule: PathRule,
    raw: RawRequest,
    bytes: usize,
) -> Result<RoutedRequest, ErrorAnswer> {
    let slot = readers::turn(&store.services, &raw.sender.tenant, bytes).await?;
    let span = Span::current();
    let read = move || readers::during(slot, || span.in_scope(|| read_here(&store, &rule, raw)));
    tokio::task::spawn_blocking(read).await.map_err(|_| ErrorAnswer::failed())?
}

fn read_here(store: &Store, rule: &PathRule, raw: RawRequest) -> Result<RoutedRequest, ErrorAnswer> {
    let services = &store.services;
    let mut asked = raw.parse(services, store, rule)?;
    let CallerRequest { head, api, parsed, request, labels, policy, ids, .. } = &mut asked;
    let home = ids.as_ref().map(|ids| ids.home).unwrap_or_default();
    let target = Target {
        api,
        path: head.uri.path(),
        form: parsed.form,
        model: parsed.model.as_ref(),
        body: &parsed.bytes,
        home,
    };
    let mut upstreams = services.upstreams.for_request(&services.config, target)?;
    let models = Models::of(policy, request, labels, parsed);
    models
        .choose(&mut head.uri, parsed, request, &mut upstreams)
        .inspect_err(|problem| services.refusal_log.refused(&request.tenant, models.said(), problem))?;
    // This comes after the choice, so that the ledger's name for the model does not depend on the conversation.
    let is_shared = services.upstreams.have_weights() && runs_anywhere(rule);
    let conversation = is_shared.then(|| conversation_of(request, labels, parsed));
    if rule.read_as() == Form::Plain && costs_nothing(services, head, rule) {
        *labels = labels::without_new_values(std::mem::take(labels), policy.plan());
    }
    let mut routed =
        RoutedRequest { asked, price: None, upstreams, models, conversation, assignment: None, stored: None };
    routed.share_load();
    Ok(routed)
}

/// Whether any upstream of its model can answer a request to this path. Batches and files belong to one upstream.
pub(super) fn runs_anywhere(rule: &PathRule) -> bool {
    rule.read_as() != Form::Plain && rule.kind().and_then(PathKind::objects).is_none()
}

/// The same number for all requests of an agent's run, or else for all that begin alike.
fn conversation_of(request: &command::Request, labels: &SentLabels, parsed: &ParsedRequest) -> u64 {
    let mut digest = Xxh3Default::new();
    digest.update(request.tenant.as_str().as_bytes());
    if let Some(run) = labels.named.get("run") {
        digest.update(run.as_bytes());
        return digest.digest();
    }
    digest.update(request.user.as_ref().map_or("", |user| user.as_str()).as_bytes());
    let has_prompt =
        parsed.upload.is_none() && parsed.body.as_ref().is_some_and(|body| add_opening(body, &mut digest));
    if has_prompt { digest.digest() } else { rand::random() }
}
