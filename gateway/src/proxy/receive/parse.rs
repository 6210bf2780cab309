//! Parses a request whose body has arrived: its user, labels, model and ids.

use std::sync::Arc;

use axum::http::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use axum::http::request::Parts;
use bytes::Bytes;
use holdfast_ceiling::Permit;
use holdfast_client::admission::engine::policy::Policy;
use holdfast_client::{Amounts, Labels, SentLabels, TenantId};
use holdfast_proto::ledger::command;
use holdfast_proto::ledger::ids::UserId;

use super::{azure, labels};
use crate::answer::ErrorAnswer;
use crate::config::PathRule;
use crate::identity::Identity;
use crate::llm::{Api, LinkedPrompt, Multipart, vertex};
use crate::proxy::request::media;
use crate::proxy::request::owner::Owner;
use crate::proxy::request::parsed::ParsedRequest;
use crate::proxy::services::Services;
use crate::proxy::services::idempotency::{Key, fingerprint};
use crate::proxy::stored::Store;
use crate::proxy::stored::ids::TenantIds;
use crate::upstream::{RequestKind, UpstreamAffinity, counts_tokens};

/// Who has sent a request, by its credential.
pub(crate) struct Sender {
    pub(crate) tenant: TenantId,
    pub(crate) user: Option<UserId>,
    /// Whether the request may name its user.
    pub(super) names_users: bool,
    pub(crate) of_credential: Labels,
    pub(crate) owner: Option<Owner>,
    pub(super) identity: Identity,
}

/// A request whose body is in memory.
pub(crate) struct RawRequest {
    pub(crate) head: Parts,
    pub(crate) api: &'static Api,
    pub(crate) sender: Sender,
    pub(crate) ids: Option<TenantIds>,
    pub(crate) bytes: Bytes,
    pub(crate) upload: Option<Box<Multipart>>,
    /// The permit for the body's memory. It stays with the body, because parsing goes on after the caller has hung up.
    pub(crate) memory: Permit,
    pub(crate) policy: Option<Arc<Policy>>,
}

/// A request that has been read.
pub(crate) struct IncomingRequest {
    pub(crate) head: Parts,
    pub(crate) api: &'static Api,
    pub(crate) kind: RequestKind,
    pub(crate) parsed: ParsedRequest,
    /// The request for the ledger, with the model that the caller has named. Its amounts are not set yet.
    pub(crate) request: command::Request,
    /// The holder of the credential, which may be a front proxy.
    pub(super) identity: Identity,
    pub(crate) policy: Arc<Policy>,
    pub(crate) key: Option<Key>,
    /// The digest by which the gateway recognises a repeated request.
    pub(crate) fingerprint: u128,
    /// Adds and checks the signatures that mark ids as this tenant's. Set if the request is about objects that the
    /// provider stores.
    pub(crate) ids: Option<TenantIds>,
    /// The memory that the body takes until it is sent.
    pub(crate) memory: Option<Permit>,
}

impl IncomingRequest {
    /// The name that the caller has asked for, or an empty text.
    pub(crate) fn model(&self) -> &str {
        self.request.model.as_ref().map_or("", |model| model.as_str())
    }

    /// What ties the request to certain upstreams, such as a stored object that only one of them has.
    pub(crate) fn affinity(&self) -> UpstreamAffinity {
        let affinity = self.ids.as_ref().map(|ids| ids.affinity).unwrap_or_default();
        UpstreamAffinity { fits_hosted: vertex::serves(self.head.uri.path()), ..affinity }
    }
}

impl RawRequest {
    pub(crate) fn parse(
        self,
        services: &Services,
        store: &Store,
        rule: &PathRule,
    ) -> Result<IncomingRequest, ErrorAnswer> {
        let RawRequest { mut head, api, sender, mut ids, bytes, upload, memory, policy } = self;
        let Sender { tenant, user, names_users, of_credential, owner, identity } = sender;

        // Read the labels and the JSON body.
        let bytes = azure::with_model(&head, bytes);
        let named = policy.as_ref().map(|policy| labels::labels(&head.headers, policy.plan())).transpose()?;
        let labels = SentLabels { named: named.unwrap_or_default(), of_credential };
        let body = media::parse(rule, &bytes)?;
        if upload.is_none() && (body.is_some() || is_json_of_curl(&head.headers, &bytes)) {
            head.headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        }

        // Find the user. The credential's user comes before one that the request names.
        let user = match user {
            None if names_users => labels::user(
                &head.headers,
                &services.config.requests.user_header,
                rule.admission_form(),
                body.as_ref(),
            )?,
            credential_user => credential_user,
        };
        let user = services.config.access.spelling().optional(user);
        // The user header may have a person's e-mail address, which the provider need not know.
        if let Some(header) = &services.user_header {
            head.headers.remove(header);
        }

        // Compute the values by which a repeated request is recognised.
        let user_name = user.as_ref().map_or("", |user| user.as_str());
        let caller_and_path = [tenant.as_str(), user_name, rule.path.as_str()];
        let key = Key::read(&head, &caller_and_path, &labels, &bytes)?;
        let fingerprint = fingerprint(&head, &caller_and_path, &labels, &bytes);

        // Read what the body asks of the model.
        let mut parsed = media::read(
            rule,
            &head.headers,
            (bytes, body, upload),
            services.config.requests.completion_tokens,
        )?;
        parsed.owner = owner;
        crate::spans::note(|span| {
            span.record("holdfast.user", user.as_ref().map(UserId::as_str));
            span.record("holdfast.model", parsed.model.as_ref().map(|model| model.as_str()));
        });
        // Check that the ids of stored objects belong to the caller, and replace them with the provider's ids.
        store.ids.claim(&mut ids, (&tenant, api), &mut parsed, counts_tokens(head.uri.path()))?;
        if let (Some(body), None) = (&parsed.body, &parsed.media) {
            parsed.linked = LinkedPrompt::from_body(parsed.form, body);
        }

        // Make the request for the ledger.
        let policy = policy.ok_or_else(|| {
            ErrorAnswer::ledger_unavailable(&services.admission.breaker().explain_missing_plan())
        })?;
        let route = rule.route.parse().map_err(|error| ErrorAnswer::invalid(&format!("route {error}")))?;
        let request = command::Request {
            tenant,
            user,
            route,
            model: parsed.model.clone(),
            region: services.region.clone(),
            labels,
            other_names: Default::default(),
            amounts: Amounts::NONE,
            minimum: Amounts::NONE,
            hold_ttl_ms: None,
        };
        Ok(IncomingRequest {
            head,
            api,
            kind: RequestKind {
                tenant: request.tenant.clone(),
                path: rule.path.as_str().into(),
                runs_model: parsed.runs_model(),
            },
            parsed,
            request,
            identity,
            policy,
            key,
            fingerprint,
            ids,
            memory: Some(memory),
        })
    }
}

/// Whether a JSON object says that it is a form, as with `curl -d`. Providers would refuse it.
fn is_json_of_curl(headers: &HeaderMap, body: &[u8]) -> bool {
    headers.get(CONTENT_TYPE).is_some_and(|kind| kind == "application/x-www-form-urlencoded")
        && body.trim_ascii_start().starts_with(b"{")
}
