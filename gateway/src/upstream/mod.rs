//! The servers that requests are forwarded to. [`Upstream`] is one of them: its connections and keys, its slots, and what the
//! gateway has learned about it. [`Upstreams`] chooses among them.

mod answers;
mod breakers;
pub(crate) mod candidates;
mod clouds;
mod error_texts;
mod failure_reason;
pub(crate) mod headers;
mod health;
mod keys;
mod models;
mod opening;
mod outages;
mod quotas;
mod sdk_paths;
mod selection;
mod sharing;
mod slots;
mod unknown_operations;
mod waits;

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use axum::http::header::{self, HeaderMap, HeaderValue};
use axum::http::request::Parts;
use axum::http::uri::PathAndQuery;
use axum::http::{Request, Response, StatusCode, Uri};
use futures_util::TryFutureExt;
use futures_util::future::Either;
use holdfast_client::Scheduler;
use holdfast_https::{Pieces, Pool, PooledBody, SendError};
use holdfast_proto::ledger::ids::TenantId;
use holdfast_proto::ledger::plan::Match;
use parking_lot::{Mutex, MutexGuard};
use quick_cache::sync::Cache;

use self::answers::ListCheck;
use self::breakers::Breakers;
use self::clouds::SignIn;
use self::headers::{address, for_upstream};
use self::health::Health;
use self::keys::Keys;
pub(crate) use self::waits::WaitScope;
use self::waits::Waits;
use crate::config::{self, CompletionBound, Sdk};
use crate::limits::{
    BATCH_DOWNLOADS_MAX, RESPONSE_QUESTIONS_MAX, UPSTREAM_MODELS_LEARNED_MAX, UPSTREAM_PAUSE,
};
use crate::llm::Api;
use crate::metrics::gen_ai::provider_at;

pub(crate) use answers::{TestResult, collect};
pub(crate) use breakers::RequestKind;
pub(crate) use failure_reason::FailureReason;
pub(crate) use health::{FailureCause, Success};
pub(crate) use models::{RequestedModels, keep_allowed};
pub(crate) use outages::OutageReporter;
pub(crate) use quotas::report_unmatched_quotas;
pub(crate) use selection::{IdSigner, MODELS_PATH, Target, UpstreamAffinity, Upstreams, model_in_path};
pub(crate) use slots::{FreeSlot, busy_error, no_slot_error};
pub(crate) use unknown_operations::{counts_tokens, is_optional_call, may_lack_path};

/// An upstream that requests can be sent to.
pub(crate) struct Upstream {
    /// The number by which this process knows the upstream. It stays the same when a reload changes or reorders the upstreams.
    pub(crate) index: usize,
    pub(crate) config: config::Upstream,
    /// Decides whose turn it is if all slots are taken.
    pub(crate) scheduler: Scheduler,
    /// The provider's name in metrics, if its host is known.
    pub(crate) provider: Option<&'static str>,
    /// Permits for polls of background responses.
    pub(crate) polls: Scheduler,
    /// Permits for downloads of the results of batches.
    pub(crate) downloads: Scheduler,
    pool: Pool,
    url: Uri,
    /// The patterns of the model names that this upstream serves.
    takes: Match,
    keys: Keys,
    sign_in: Option<SignIn>,
    /// The fields that the upstream accepts for each model, if they differ from the default.
    learned: Cache<String, AcceptedFields>,
    /// Whether an answer was longer than `max_completion_tokens` allowed. There is one flag for all models, because
    /// some servers accept any model name.
    ignores_bound: AtomicBool,
    /// `None` if the gateway has only this upstream, which then gets requests even while it fails.
    breakers: Option<Mutex<Breakers>>,
    /// The recent successes and failures. They are kept when the configuration is reloaded.
    health: Arc<Mutex<Health>>,
    /// The waits that the upstream has asked for with `Retry-After`.
    waits: Waits,
    /// The number of its [`sharing::Assignment`]s.
    assigned: AtomicU32,
    /// For each resource, such as `chat`, the form of path that has worked: the gateway's own, or that of an SDK.
    path_forms: Cache<String, Option<Sdk>>,
    /// One for each tenant with its own key, and one under `None` for all others.
    list_checks: Mutex<HashMap<Option<TenantId>, ListCheck>>,
    started: Instant,
    /// The content of `ca_file`, so that a reload notices a change.
    authorities: Option<Vec<u8>>,
    /// The upstream that has replaced this one in a reload, if it has the same address.
    successor: OnceLock<Arc<Upstream>>,
}

/// The fields that an upstream accepts for a model.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AcceptedFields {
    pub(crate) stream_options: bool,
    pub(crate) bound: CompletionBound,
    /// Whether a request may have both `max_completion_tokens` and `max_tokens`.
    pub(crate) both_bounds: bool,
    /// Whether a chat may have `max_tokens`.
    pub(crate) older_bound: bool,
}

impl Default for AcceptedFields {
    fn default() -> Self {
        AcceptedFields {
            stream_options: true,
            bound: CompletionBound::MaxCompletionTokens,
            both_bounds: true,
            older_bound: true,
        }
    }
}

/// Why there is no answer, not even a part of one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NoAnswer {
    /// Nothing was sent: there was no connection, or no credential.
    NotSent(String),
    /// The connection broke before an answer came. The upstream may have processed the request.
    Lost(String),
    /// The request cannot be sent on.
    Refused(String),
}

impl From<SendError> for NoAnswer {
    fn from(error: SendError) -> Self {
        match error {
            SendError::NotSent(why) => NoAnswer::NotSent(why),
            SendError::Lost(why) => NoAnswer::Lost(why),
        }
    }
}

impl Upstream {
    /// Reads the API keys.
    ///
    /// # Errors
    /// What is wrong with the address or a key. The message does not contain a key.
    pub(crate) fn new(index: usize, config: &config::Upstream) -> Result<Self, String> {
        let url: Uri = config.url.parse().map_err(|error| format!("the URL: {error}"))?;
        let trust = config.trust().map_err(|problem| format!("ca_file {problem}"))?;
        Ok(Upstream {
            index,
            provider: url.host().and_then(provider_at),
            polls: Scheduler::new(RESPONSE_QUESTIONS_MAX, usize::MAX),
            downloads: Scheduler::new(BATCH_DOWNLOADS_MAX, usize::MAX),
            scheduler: Scheduler::new(config.slots as usize, config.waiting_max as usize),
            pool: Pool::trusting(url.clone(), Duration::from_millis(config.connect_ms), trust),
            url,
            takes: config.model_patterns(),
            keys: Keys::read(config)?,
            sign_in: None,
            learned: Cache::new(UPSTREAM_MODELS_LEARNED_MAX),
            ignores_bound: AtomicBool::new(false),
            assigned: AtomicU32::new(0),
            breakers: None,
            health: Arc::default(),
            waits: Waits::default(),
            path_forms: Cache::new(UPSTREAM_MODELS_LEARNED_MAX),
            list_checks: Mutex::default(),
            started: Instant::now(),
            authorities: std::fs::read(&config.ca_file).ok(),
            successor: OnceLock::new(),
            config: config.clone(),
        })
    }

    /// Adds circuit breakers. While this upstream keeps failing, requests go to other upstreams if they can.
    pub(crate) fn with_breakers(mut self) -> Self {
        self.breakers = Some(Mutex::default());
        self
    }

    /// The name for the log and for metrics. Only a single upstream may have none.
    pub(crate) fn label(&self) -> Option<&str> {
        Some(self.config.name.as_str()).filter(|name| !name.is_empty())
    }

    /// Whether this upstream serves this model.
    pub(crate) fn takes_model(&self, model: &str) -> bool {
        self.takes.takes_model(model)
    }

    /// Sends a request of a tenant. Returns as soon as the head of the answer is there. `request_api` is the API of the request.
    pub(crate) async fn send(
        &self,
        from: &Parts,
        body: Pieces,
        tenant: &TenantId,
        request_api: &Api,
    ) -> Result<Response<PooledBody>, NoAnswer> {
        // With a base URL that was written for an SDK, two forms of path are possible. Try both until one has worked
        // for this resource. From then on, use that form.
        match self.config.url_of_sdk.map(|sdk| (sdk, self.path_forms.get(sdk_paths::resource(&from.uri)))) {
            Some((sdk, None)) => Box::pin(self.find_path(sdk, from, body, tenant, request_api)).await,
            known => self.send_as(known.and_then(|(_, form)| form?), from, body, tenant, request_api).await,
        }
    }

    /// Sends a request with the path and headers that `sdk` would use. `None` selects the gateway's own form.
    async fn send_as(
        &self,
        sdk: Option<Sdk>,
        from: &Parts,
        body: Pieces,
        tenant: &TenantId,
        request_api: &Api,
    ) -> Result<Response<PooledBody>, NoAnswer> {
        let sending = {
            let mut request = Request::new(body);
            (*request.method_mut(), *request.uri_mut()) = (from.method.clone(), self.target(sdk, &from.uri)?);
            *request.headers_mut() = for_upstream(&from.headers, &self.config.pass_headers);
            self.keys.add_headers(request.headers_mut());
            self.identify(sdk, request.headers_mut(), tenant, request_api);
            if self.sign_in.is_some() || self.config.hosted.is_some() {
                Either::Left(Box::pin(self.send_to_cloud(request, from.uri.path(), tenant)))
            } else {
                Either::Right(Box::pin(self.pool.send_pieces(request)).err_into())
            }
        };
        let mut response = sending.await?;
        self.remove_secret_headers(response.headers_mut(), tenant);
        if is_optional_call(from) {
            return Ok(Box::pin(unknown_operations::correct_status(response)).await);
        }
        Ok(response)
    }

    /// Adds the headers that authenticate this platform to the upstream.
    fn identify(&self, sdk: Option<Sdk>, headers: &mut HeaderMap, tenant: &TenantId, request_api: &Api) {
        let api = if self.config.speaks(request_api) { request_api } else { self.config.main_api() };
        if let Some((name, version)) = api.version_header {
            headers.entry(name).or_insert(HeaderValue::from_static(version));
        }
        let Some(key) = self.keys.for_tenant(tenant) else { return };
        if let Some(name) = self.keys.find_subscription_header() {
            headers.insert(name, key.plain);
            return;
        }
        if self.config.hosted.is_some() {
            headers.insert(header::AUTHORIZATION, key.bearer);
            return;
        }
        if let Some(name) = api.key_header {
            headers.insert(name, key.plain.clone());
        }
        // Servers that speak several APIs, such as vLLM, may read only a bearer token. The owner of an API gets only the header that
        // it documents.
        let is_owner = self.url.host().is_some_and(|host| host.ends_with(api.domain));
        if api.key_header.is_none() || (self.config.dialect.apis().len() > 1 && !is_owner) {
            // Azure takes API keys in this header on all paths, and as a bearer only below `/openai/v1`.
            if (sdk == Some(Sdk::Azure) || config::is_azure_url(&self.url)) && !key.is_token() {
                headers.insert("api-key", key.plain);
            } else {
                headers.insert(header::AUTHORIZATION, key.bearer);
            }
        }
    }

    /// Logs that the upstream does not accept the API key of a request.
    pub(crate) fn log_refused_key(&self, tenant: &TenantId, status: StatusCode) {
        let upstream = self.label();
        if self.has_key_of(tenant) {
            let tenant = tenant.as_str();
            tracing::error!(
                upstream,
                tenant,
                %status,
                "the upstream refuses this tenant's key in `tenant_keys`, or its account has no money left"
            );
        } else {
            tracing::error!(
                upstream,
                %status,
                "the upstream refuses this gateway's own credential, or its account has no money left"
            );
        }
    }

    /// The fields that the upstream accepts for a model, as configured or as learned so far.
    pub(crate) fn accepted_fields(&self, model: &str) -> AcceptedFields {
        let learned = self.learned.get(model).unwrap_or_default();
        AcceptedFields {
            stream_options: self.config.stream_options.unwrap_or(learned.stream_options),
            bound: self.config.completion_bound.unwrap_or(learned.bound),
            ..learned
        }
    }

    /// Remembers the fields that the upstream accepted for a model, after it refused other fields.
    pub(crate) fn learn(&self, model: &str, accepted: AcceptedFields) {
        let AcceptedFields { stream_options, bound, .. } = accepted;
        let bound = bound.field();
        tracing::info!(
            upstream = self.label(),
            model,
            stream_options,
            bound,
            "the gateway has found out what the upstream takes"
        );
        self.learned.insert(model.to_owned(), accepted);
    }

    /// Whether requests need their limit in `max_tokens` too.
    pub(crate) fn ignores_bound(&self) -> bool {
        self.ignores_bound.load(Ordering::Relaxed)
    }

    /// Records that a completion was longer than `max_completion_tokens` allowed.
    pub(crate) fn record_ignored_bound(&self, model: &str) {
        if self.config.completion_bound == Some(CompletionBound::MaxCompletionTokens) {
            return;
        }
        if let Some(learned) = self.learned.get(model).filter(|learned| !learned.both_bounds) {
            self.learned.insert(model.to_owned(), AcceptedFields { both_bounds: true, ..learned });
        }
        if !self.ignores_bound.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                upstream = self.label(),
                model,
                "the upstream has ignored `max_completion_tokens`, and gets `max_tokens` too from now on; set \
                 `completion_bound = \"max_tokens\"` so that this does not happen after each start"
            );
        }
    }

    /// Call this before a request is sent. If the circuit breaker is ready for a trial request, this request becomes
    /// the trial. All other requests still prefer other upstreams.
    pub(crate) fn claim_trial(&self, kind: &RequestKind, model: &str) {
        if let Some(mut breakers) = self.breakers() {
            breakers.claim_trial(kind, model, self.now_ms());
        }
    }

    /// Whether a model keeps failing at this upstream, and none answers. One tenant can cause that, so it must move no request.
    pub(crate) fn is_shown_as_failing(&self) -> bool {
        self.breakers().is_some_and(|breakers| breakers.is_failing)
    }

    /// Whether such requests keep failing at this upstream.
    pub(crate) fn has_open_breaker(&self, kind: &RequestKind, model: &str) -> bool {
        self.breakers().is_some_and(|mut breakers| breakers.is_open(kind, model))
    }

    /// Whether such requests keep failing, and no trial is due.
    pub(crate) fn has_blocking_breaker(&self, kind: &RequestKind, model: &str) -> bool {
        self.breakers().is_some_and(|mut breakers| breakers.would_block(kind, model, self.now_ms()))
    }

    /// Whether a request should prefer other upstreams. This is so if the circuit breaker would block it, or if the
    /// upstream has asked requests of this model and size to wait.
    pub(crate) fn is_resting(&self, kind: &RequestKind, model: &str, tokens: u64) -> bool {
        self.has_blocking_breaker(kind, model)
            || self.waits.applies_to(model, &kind.path, tokens, Instant::now())
    }

    /// Keeps requests for a model away.
    pub(crate) fn pause_model(&self, model: &str, scope: WaitScope, wait: Duration) {
        self.waits.add(model, scope, wait, Instant::now());
    }

    /// Records that this upstream has answered, for the circuit breaker.
    pub(crate) fn record_answer(&self, kind: &RequestKind, model: &str) {
        if self.breakers().is_some_and(|mut breakers| breakers.record_answer(kind, model, self.now_ms())) {
            tracing::info!(
                upstream = self.label(),
                path = kind.path.as_str(),
                model,
                "the upstream answers again"
            );
        }
    }

    /// Records that this upstream has failed.
    pub(crate) fn record_failure(&self, kind: &RequestKind, model: &str, reason: FailureReason) {
        if self
            .breakers()
            .is_some_and(|mut breakers| breakers.record_failure(kind, model, reason, self.now_ms()))
        {
            let seconds = UPSTREAM_PAUSE.as_secs();
            tracing::warn!(
                upstream = self.label(),
                path = kind.path.as_str(),
                model,
                tenant = kind.tenant.as_str(),
                seconds,
                "the upstream fails again and again; for some seconds it gets such requests only if no other one is left"
            );
        }
    }

    pub(crate) fn health(&self) -> MutexGuard<'_, Health> {
        self.health.lock()
    }

    fn breakers(&self) -> Option<MutexGuard<'_, Breakers>> {
        self.breakers.as_ref().map(Mutex::lock)
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// The path and the query at the upstream.
    fn target(&self, sdk: Option<Sdk>, request_uri: &Uri) -> Result<Uri, NoAnswer> {
        self.check_google_parameters(request_uri)?;
        let rest = request_uri.path_and_query().map_or(Cow::Borrowed("/"), address);
        let path = PathAndQuery::try_from(match sdk {
            None => config::upstream_path(&self.url, &rest),
            Some(sdk) => sdk_paths::path_of(sdk, &self.url, &rest),
        });
        path.map(Uri::from).map_err(|error| NoAnswer::Refused(error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::collections::BTreeMap;

    use super::*;
    use crate::llm::{DEFAULT_API, Dialect};

    fn upstream(url: &str) -> Upstream {
        Upstream::new(0, &config::Upstream { url: url.into(), ..Default::default() }).unwrap()
    }

    /// The whole address that a request goes to.
    fn uri(url: &str, requested: &str) -> String {
        let upstream = upstream(url);
        let (url, target) = (&upstream.url, upstream.target(None, &requested.parse().unwrap()).unwrap());
        format!("{}://{}{target}", url.scheme().unwrap(), url.authority().unwrap())
    }

    #[test]
    fn the_path_is_put_behind_the_address() {
        assert_eq!(uri("http://a:1", "/v1/x?y=1"), "http://a:1/v1/x?y=1");
        assert_eq!(uri("https://a/base/", "/v1/x"), "https://a/base/v1/x");
        assert_eq!(uri("https://a/base/", "/v1/x?key=1"), "https://a/base/v1/x");
        assert_eq!(uri("http://a:1", "/v1/x?a=%20&ap%69-key=1&&b"), "http://a:1/v1/x?a=%20&&b");
    }

    #[test]
    fn the_base_urls_of_providers_work() {
        let chat = |base: &str| uri(base, "/v1/chat/completions?a=/v1");
        for (base, wanted) in [
            ("https://api.openai.com", "https://api.openai.com/v1/chat/completions"),
            ("https://api.openai.com/v1", "https://api.openai.com/v1/chat/completions"),
            ("https://api.openai.com/v1/", "https://api.openai.com/v1/chat/completions"),
            ("https://a/v1beta/openai", "https://a/v1beta/openai/chat/completions"),
            ("https://a/v1beta/openai/", "https://a/v1beta/openai/chat/completions"),
            (
                "https://a/v1/projects/p/endpoints/openapi",
                "https://a/v1/projects/p/endpoints/openapi/chat/completions",
            ),
            ("https://a/api/paas/v4", "https://a/api/paas/v4/chat/completions"),
            (
                "https://a.openai.azure.com/openai/v1/",
                "https://a.openai.azure.com/openai/v1/chat/completions",
            ),
            ("https://a.openai.azure.com/openai", "https://a.openai.azure.com/openai/v1/chat/completions"),
            ("https://a.openai.azure.com", "https://a.openai.azure.com/openai/v1/chat/completions"),
            // If the URL has no version, the version comes from the request path.
            ("https://a/openai", "https://a/openai/v1/chat/completions"),
            ("https://a/vision", "https://a/vision/v1/chat/completions"),
        ] {
            assert_eq!(chat(base), format!("{wanted}?a=/v1"), "{base}");
        }
        let path = |base: &str, requested| config::upstream_path(&base.parse().unwrap(), requested);
        assert_eq!(path("/v1", "/v1"), "/v1");
        assert_eq!(path("/v1", "/v1x/y"), "/v1/v1x/y");
        assert_eq!(path("/v1", "/rerank"), "/v1/rerank");
        assert_eq!(path("/a/v1", "/v2/rerank"), "/a/v2/rerank");
        assert_eq!(path("/v1beta", "/v1beta/models"), "/v1beta/models");
        let older = "/openai/deployments/x/chat/completions?api-version=1";
        assert_eq!(path("https://a.openai.azure.com/", older), older);
    }

    #[test]
    fn a_key_goes_where_the_api_wants_it() {
        let at = |url: &str, dialect, tenant: &str, requested: Dialect| {
            // Any variable that is set can stand for a key.
            let tenant_keys = BTreeMap::from([("acme".to_owned(), "HOME".to_owned())]);
            let (url, api_key_env) = (url.to_owned(), "PATH".to_owned());
            let config = config::Upstream { url, dialect, tenant_keys, api_key_env, ..Default::default() };
            let mut headers = HeaderMap::new();
            Upstream::new(0, &config).unwrap().identify(
                None,
                &mut headers,
                &tenant.parse().unwrap(),
                requested.apis()[0],
            );
            let text = |name: &str| headers.get(name).map(|value| value.to_str().unwrap().to_owned());
            (text("authorization"), text("x-api-key"), text("anthropic-version"))
        };
        let with = |dialect, tenant: &str, requested| at("http://10.0.0.7:8000", dialect, tenant, requested);
        let (own, shared) = (std::env::var("HOME").unwrap(), std::env::var("PATH").unwrap());
        let version = Some("2023-06-01".to_owned());
        let bearer = |key: &str| (Some(format!("Bearer {key}")), None, None);
        assert_eq!(with(Dialect::OpenAi, "beta", Dialect::OpenAi), bearer(&shared));
        assert_eq!(with(Dialect::Both, "acme", Dialect::OpenAi), bearer(&own));
        // If there is only one upstream, any request may go to it.
        assert_eq!(with(Dialect::OpenAi, "beta", Dialect::Anthropic), bearer(&shared));
        // vLLM reads only the `Authorization` header, on all paths.
        let both = (Some(format!("Bearer {own}")), Some(own.clone()), version.clone());
        assert_eq!(with(Dialect::Both, "acme", Dialect::Anthropic), both);
        let alone = |key: &str| (None, Some(key.to_owned()), version.clone());
        assert_eq!(with(Dialect::Anthropic, "beta", Dialect::Anthropic), alone(&shared));
        let anthropics = at("https://api.anthropic.com", Dialect::Both, "acme", Dialect::Anthropic);
        assert_eq!(anthropics, alone(&own));
    }

    #[test]
    fn azure_gets_api_keys_in_its_own_header_and_tokens_as_a_bearer() {
        let sent = |url: &str, key: &str| {
            let mut upstream = upstream(url);
            let (bearer, plain) = (format!("Bearer {key}").parse().unwrap(), key.parse().unwrap());
            upstream.keys.shared = Some(keys::Key::new(config::ApiKey { bearer, plain }));
            let mut headers = HeaderMap::new();
            upstream.identify(None, &mut headers, &"acme".parse().unwrap(), DEFAULT_API);
            let (name, value) = headers.iter().next().unwrap();
            (headers.len(), format!("{name}: {}", value.to_str().unwrap()))
        };
        for url in ["https://a.openai.azure.com/openai/v1", "https://a.services.ai.azure.com/openai/v1"] {
            assert_eq!(sent(url, "5f7c"), (1, "api-key: 5f7c".to_owned()));
            assert_eq!(sent(url, "eyJ0.eyJh.c2ln"), (1, "authorization: Bearer eyJ0.eyJh.c2ln".to_owned()));
        }
        assert_eq!(
            sent("https://openai.azure.com.example", "5f7c"),
            (1, "authorization: Bearer 5f7c".to_owned())
        );
    }

    #[test]
    fn no_key_of_any_tenant_is_shown() {
        let tenant_keys = BTreeMap::from([("acme".to_owned(), "HOME".to_owned())]);
        let config = config::Upstream { tenant_keys, api_key_env: "PATH".into(), ..Default::default() };
        let (own, shared) = (std::env::var("HOME").unwrap(), std::env::var("PATH").unwrap());
        let shown =
            Upstream::new(0, &config).unwrap().without_key(&format!("wrong key {own}, or {shared}!"), 1);
        assert_eq!(shown, "wrong key …, or …!");
    }
}
