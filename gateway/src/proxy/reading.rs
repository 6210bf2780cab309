//! The steps between the arrival of a body and its admission that take longer for a larger body.
//!
//! A large body is read on another thread, so that the small requests of this thread do not wait for it.

use std::sync::Arc;

use axum::http::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use axum::http::request::Parts;
use bytes::Bytes;
use holdfast_ceiling::Permit;
use holdfast_client::admission::parts::policy::Policy;
use holdfast_client::{Amounts, Labels, SentLabels, TenantId};
use holdfast_proto::ledger::command;
use holdfast_proto::ledger::ids::UserId;
use holdfast_proto::ledger::plan::Price;
use tracing::Span;
use xxhash_rust::xxh3::Xxh3Default;

use super::models::Models;
use super::request::{Key, ParsedRequest, fingerprint};
use super::stored::{Owner, TenantIds};
use super::{Proxy, aside, azure, budget_end, failed, media, named};
use crate::answer::ErrorAnswer;
use crate::config::PathRule;
use crate::limits::LARGE_BODY_BYTES;
use crate::llm::{Api, Form, Multipart, PathKind, add_opening};
use crate::upstream::{Target, Upstream, share};

/// Who has sent a request, by its credential.
#[derive(Clone)]
pub(super) struct Sender {
    pub(super) tenant: TenantId,
    pub(super) user: Option<UserId>,
    /// Whether the request may name its user.
    pub(super) names_users: bool,
    pub(super) of_credential: Labels,
    pub(super) owner: Option<Owner>,
}

/// A request whose body is in memory.
pub(super) struct Arrived {
    pub(super) head: Parts,
    pub(super) api: &'static Api,
    pub(super) sender: Sender,
    pub(super) ids: Option<TenantIds>,
    pub(super) bytes: Bytes,
    pub(super) upload: Option<Box<Multipart>>,
    /// It stays with the body, which is still read after its caller has hung up.
    pub(super) memory: Arc<Permit>,
    pub(super) policy: Option<Arc<Policy>>,
}

/// A request that has been read.
pub(super) struct Read {
    pub(super) head: Parts,
    pub(super) api: &'static Api,
    pub(super) parsed: ParsedRequest,
    /// It gets its amounts with the estimate.
    pub(super) request: command::Request,
    /// The price of its tokens, after the estimate. `None` if no limit counts money.
    pub(super) price: Option<Arc<Price>>,
    /// The upstreams that it may go to, in order.
    pub(super) upstreams: Vec<Arc<Upstream>>,
    pub(super) models: Models,
    pub(super) labels: SentLabels,
    pub(super) policy: Arc<Policy>,
    pub(super) key: Option<Key>,
    /// The digest by which the gateway recognises a repeated request.
    pub(super) fingerprint: u128,
    /// The digest of its conversation, if upstreams share conversations.
    pub(super) conversation: Option<u64>,
    /// The tags of the tenant's ids, if the request is about objects that the provider stores.
    pub(super) ids: Option<TenantIds>,
    /// The memory that the body takes until it is sent.
    pub(super) memory: Arc<Permit>,
}

impl Arrived {
    pub(super) async fn read(self, proxy: &Arc<Proxy>, rule: &PathRule) -> Result<Read, ErrorAnswer> {
        let bytes = self.bytes.len() + self.upload.as_ref().map_or(0, |upload| upload.bytes());
        if bytes < LARGE_BODY_BYTES {
            return self.read_here(proxy, rule);
        }
        Box::pin(self.read_elsewhere(Arc::clone(proxy), rule.clone(), bytes)).await
    }

    async fn read_elsewhere(
        self,
        proxy: Arc<Proxy>,
        rule: PathRule,
        bytes: usize,
    ) -> Result<Read, ErrorAnswer> {
        let (slot, span) = (aside::turn(&proxy, &self.sender.tenant, bytes).await?, Span::current());
        let read = move || aside::during(slot, || span.in_scope(|| self.read_here(&proxy, &rule)));
        tokio::task::spawn_blocking(read).await.map_err(|_| failed())?
    }

    fn read_here(self, proxy: &Proxy, rule: &PathRule) -> Result<Read, ErrorAnswer> {
        let Arrived { mut head, api, sender, mut ids, bytes, upload, memory, policy } = self;
        let Sender { tenant, user, names_users, of_credential, owner } = sender;
        let bytes = azure::with_model(&head, bytes);
        let named = policy.as_ref().map(|policy| named::labels(&head.headers, policy.plan())).transpose()?;
        let labels = SentLabels { named: named.unwrap_or_default(), of_credential };
        let body = media::parse(rule, &bytes)?;
        if upload.is_none() && (body.is_some() || is_json_of_curl(&head.headers, &bytes)) {
            head.headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        }
        let user = match user {
            None if names_users => {
                named::user(&head.headers, &proxy.config.requests.user_header, rule.read_as(), body.as_ref())?
            }
            own => own,
        };
        let user = proxy.config.access.spelling().optional(user);
        // It may have a person's address, which the provider need not know.
        if let Some(header) = &proxy.user_header {
            head.headers.remove(header);
        }
        let user_name = user.as_ref().map_or("", |user| user.as_str());
        let whose = [tenant.as_str(), user_name, rule.path.as_str()];
        let key = Key::read(&head, &whose, &labels, &bytes)?;
        let fingerprint = fingerprint(&head, &whose, &labels, &bytes);
        let mut parsed =
            media::read(rule, &head.headers, (bytes, body, upload), proxy.config.requests.completion_tokens)?;
        parsed.owner = owner;
        crate::spans::note(|span| {
            span.record("holdfast.user", user.as_ref().map(UserId::as_str));
            span.record("holdfast.model", parsed.model.as_ref().map(|model| model.as_str()));
        });
        proxy.stored_ids.claim(
            &mut ids,
            (&tenant, api),
            &mut parsed,
            budget_end::counts_tokens(head.uri.path()),
        )?;
        let home = ids.as_ref().map(|ids| ids.home).unwrap_or_default();
        let target = Target {
            api,
            path: head.uri.path(),
            form: parsed.form,
            model: parsed.model.as_ref(),
            body: &parsed.bytes,
            home,
        };
        let mut upstreams = proxy.upstreams.for_request(&proxy.config, target)?;
        let policy = policy
            .ok_or_else(|| ErrorAnswer::ledger_unavailable(&proxy.admission.breaker().why_no_plan()))?;
        let route = rule.route.parse().map_err(|error| ErrorAnswer::invalid(&format!("route {error}")))?;
        let mut request = command::Request {
            tenant: tenant.clone(),
            user,
            route,
            model: parsed.model.clone(),
            region: proxy.region.clone(),
            amounts: Amounts::NONE,
            minimum: Amounts::NONE,
            hold_ttl_ms: None,
        };
        let models = Models::of(&policy, &request, &labels, &parsed);
        let note = |problem: &ErrorAnswer| proxy.notices.refused(&tenant, models.said(), problem);
        models.choose(&mut head.uri, &mut parsed, &mut request, &mut upstreams).inspect_err(note)?;
        // This comes after the choice, so that the ledger's name for the model does not depend on the conversation.
        let is_shared = proxy.upstreams.have_weights() && runs_anywhere(rule);
        let conversation = is_shared.then(|| conversation_of(&request, &labels, &parsed));
        conversation.inspect(|conversation| share(&mut upstreams, *conversation));
        let is_free = rule.read_as() == Form::Plain && budget_end::costs_nothing(proxy, &head, rule);
        let labels = if is_free { named::without_new_values(labels, policy.plan()) } else { labels };
        Ok(Read {
            conversation,
            head,
            api,
            price: None,
            parsed,
            request,
            upstreams,
            models,
            labels,
            policy,
            key,
            fingerprint,
            ids,
            memory,
        })
    }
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

/// Whether a JSON object says that it is a form, as with `curl -d`. Providers would refuse it.
fn is_json_of_curl(headers: &HeaderMap, body: &[u8]) -> bool {
    headers.get(CONTENT_TYPE).is_some_and(|kind| kind == "application/x-www-form-urlencoded")
        && body.trim_ascii_start().starts_with(b"{")
}
