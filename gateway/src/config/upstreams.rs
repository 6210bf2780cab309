//! The configuration of upstreams: their addresses, API keys, models and timeouts, and the request fields that they
//! accept.

use std::collections::BTreeMap;
use std::path::PathBuf;

use holdfast_https::{Proxy, Trust};
use holdfast_proto::ledger::plan::{Match, pattern_matches};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};

use super::{GatewayConfig, Hosting, IdentitySettings};
use crate::llm::{Api, Dialect};

/// An upstream: `[upstream]`, or one of several `[[upstreams]]`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Upstream {
    /// Its name in metrics, in the log and in the tags of stored responses. Each of several upstreams has its own.
    pub name: String,
    /// `http://…` or `https://…`. The request path is appended to this URL. If the URL ends in a version such as `/v1`, that
    /// version replaces the `/v1` of the request.
    pub url: String,
    /// The API that this upstream supports.
    pub dialect: Dialect,
    /// Patterns of the models that this upstream serves, written as in a plan; empty: all.
    pub models: Vec<String>,
    /// For the dialect `anthropic`: patterns of the models that it also serves in OpenAI's API.
    pub models_in_openai_api: Vec<String>,
    /// If true, this upstream never gets a model that another upstream names, even if that upstream fails. `None`: true
    /// if this upstream takes all models, except for those that it names itself.
    pub other_models: Option<bool>,
    /// Model names that the operator defines, each with the model that is sent to this upstream instead. The upstream
    /// serves these names whatever `models` says.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub aliases: BTreeMap<String, String>,
    /// Its share of the conversations, among the upstreams of a model that have a weight. 0: it takes no part in the sharing.
    pub weight: u32,
    /// Environment variable with the upstream's API key; empty: none is sent. Callers' own credentials never go upstream.
    pub api_key_env: String,
    /// A file with that key, in place of the variable. The gateway follows its changes.
    pub api_key_file: PathBuf,
    /// How the gateway signs in at the upstream's cloud, in place of an API key.
    pub identity: Option<IdentitySettings>,
    /// A cloud that serves the API under its own paths.
    pub hosted: Option<Hosting>,
    /// Environment variables with API keys for the requests of single tenants, by tenant. They replace the one of `api_key_env`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub tenant_keys: BTreeMap<String, String>,
    /// Files with such keys, by tenant.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub tenant_key_files: BTreeMap<String, PathBuf>,
    /// Headers for each request, with their values. They replace a caller's headers of the same name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, String>,
    /// Such headers with a secret value, each with the environment variable that has it.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub headers_env: BTreeMap<String, String>,
    /// The same with files. The gateway follows their changes.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub headers_file: BTreeMap<String, PathBuf>,
    /// Callers' headers that pass, although the gateway would remove them.
    pub pass_headers: Vec<String>,
    /// Environment variable with a secret that all gateways of the cluster share. It marks ids of stored responses as their
    /// tenant's. Empty: the upstream's API key serves as the secret.
    pub ids_secret_env: String,
    /// A file with that secret, in place of the variable.
    pub ids_secret_file: PathBuf,
    /// A PEM file with further certificate authorities for this upstream; empty: none.
    pub ca_file: PathBuf,
    /// Whether this upstream accepts `stream_options`. `None`: the gateway detects this.
    pub stream_options: Option<bool>,
    /// The field that limits a chat completion at this upstream. `None`: the gateway detects the field.
    pub completion_bound: Option<CompletionBound>,
    /// The SDK that `url` was written for. After a 404, the gateway then tries that SDK's path once, and remembers what has worked
    /// for that resource.
    pub url_of_sdk: Option<Sdk>,
    /// Whether the cost that an answer reports is booked in place of the plan's prices. Only for a plan in USD.
    pub use_reported_cost: bool,
    /// Requests that run at the same time; others wait for their turn.
    pub slots: u32,
    /// Requests that may wait for their turn.
    pub waiting_max: u32,
    /// How long a request may wait for its turn, ms.
    pub turn_ms: u64,
    /// How long a connection may take, with its TLS handshake, ms.
    pub connect_ms: u64,
    /// How long the first byte of an answer may take, ms.
    pub first_byte_ms: u64,
    /// How long the first content of a stream may take from the start of the attempt, ms. 0: no limit.
    pub first_content_ms: u64,
    /// How long a stream without content is held back, so that another upstream can still answer, ms.
    pub hold_back_ms: u64,
    /// Whether an answer is read to its end after its caller has left, so that the reported usage is booked. `None`: if it costs a
    /// budget something, and has no remote tools.
    pub finish_abandoned_streams: Option<bool>,
    /// The longest wait before one retry here, after a failure that has cost nothing, ms. 0: no retry.
    pub retry_wait_ms_max: u64,
    /// Refusals that send a request to the next upstream: error codes, statuses, or beginnings of messages.
    pub failover_errors: Vec<String>,
    /// How long it must fail before the outage is reported, ms. 0: never.
    pub alert_after_ms: u64,
    /// How long an answer may pause, ms.
    pub pause_ms: u64,
    /// The maximum size of an answer that is not streamed, bytes.
    pub answer_bytes_max: u64,
}

/// The field that limits the completion of a chat. OpenAI's newer models take only the second one, many other providers only the
/// first one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs)]
pub enum CompletionBound {
    MaxTokens,
    MaxCompletionTokens,
}

/// An SDK that reads a base URL without a version differently than the gateway does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Sdk {
    /// OpenAI's adds no `/v1`.
    OpenAi,
    /// OpenAI's client for Azure adds `/openai`, and sends the key as `api-key`.
    Azure,
}

const OPENAI: &str = "api.openai.com";

/// How the names of a maker's models begin, and the host of its service, which has no model of another maker.
const MAKERS: [(&str, &str); 3] =
    [("gpt-", OPENAI), ("claude-", "api.anthropic.com"), ("gemini-", "generativelanguage.googleapis.com")];

impl Default for Upstream {
    fn default() -> Self {
        Upstream {
            name: String::new(),
            url: "http://127.0.0.1:9000".into(),
            dialect: Dialect::default(),
            models: Vec::new(),
            models_in_openai_api: Vec::new(),
            other_models: None,
            aliases: BTreeMap::new(),
            weight: 0,
            api_key_env: String::new(),
            api_key_file: PathBuf::new(),
            identity: None,
            hosted: None,
            tenant_keys: BTreeMap::new(),
            tenant_key_files: BTreeMap::new(),
            headers: BTreeMap::new(),
            headers_env: BTreeMap::new(),
            headers_file: BTreeMap::new(),
            pass_headers: Vec::new(),
            ids_secret_env: String::new(),
            ids_secret_file: PathBuf::new(),
            ca_file: PathBuf::new(),
            stream_options: None,
            completion_bound: None,
            url_of_sdk: None,
            use_reported_cost: false,
            slots: 256,
            waiting_max: 4_096,
            turn_ms: 30_000,
            connect_ms: 5_000,
            // Models think silently, before an answer and in the middle of a stream.
            first_byte_ms: 600_000,
            first_content_ms: 0,
            hold_back_ms: crate::limits::OPENING_TIMEOUT.as_millis() as u64,
            finish_abandoned_streams: None,
            retry_wait_ms_max: 0,
            failover_errors: Vec::new(),
            alert_after_ms: 60_000,
            pause_ms: 600_000,
            answer_bytes_max: 64 << 20,
        }
    }
}

impl CompletionBound {
    /// The name of the field.
    pub(crate) fn field(self) -> &'static str {
        match self {
            CompletionBound::MaxTokens => "max_tokens",
            CompletionBound::MaxCompletionTokens => "max_completion_tokens",
        }
    }
}

impl Upstream {
    /// Whether this upstream supports an API.
    pub(crate) fn speaks(&self, api: &Api) -> bool {
        self.dialect.apis().contains(&api) || !self.models_in_openai_api.is_empty()
    }

    /// Whether it has all of an API. It may speak another one for some models, and stores nothing in that one.
    pub(crate) fn has_whole_api(&self, api: &Api) -> bool {
        self.dialect.apis().contains(&api)
    }

    /// Whether the API is no obstacle for a model that it serves.
    pub(crate) fn speaks_for(&self, api: &Api, name: &str) -> bool {
        let model = self.model_for(name);
        self.has_whole_api(api)
            || self.models_in_openai_api.iter().any(|pattern| pattern_matches(pattern, model))
    }

    /// Whether it is a maker's own service, and the model is another maker's. Such a prompt must not leave for that company, unless
    /// `models` names it.
    pub(crate) fn is_foreign_model(&self, model: &str) -> bool {
        let name = model.rsplit('/').next().unwrap_or(model).to_ascii_lowercase();
        let Some((_, maker)) = MAKERS.iter().find(|(beginning, _)| name.starts_with(beginning)) else {
            return false;
        };
        let Ok(url) = self.url.parse::<hyper::Uri>() else { return false };
        let host = url.host().unwrap_or_default().to_ascii_lowercase();
        let is_azure_openai =
            self.dialect == Dialect::default() && (self.url_of_sdk == Some(Sdk::Azure) || is_azure_url(&url));
        let own_maker = if is_azure_openai {
            Some(OPENAI)
        } else {
            MAKERS.iter().map(|(_, known)| *known).find(|known| *known == host)
        };
        own_maker.is_some_and(|own| own != *maker)
            && !self.named_patterns().any(|pattern| pattern_matches(pattern, model))
    }

    /// The first API that it supports.
    pub(crate) fn main_api(&self) -> &'static Api {
        self.dialect.apis()[0]
    }

    /// Whether it stores responses, which later requests name by their ids.
    pub(crate) fn stores_responses(&self) -> bool {
        self.dialect.apis().iter().any(|api| api.stores_responses)
    }

    /// The patterns of its models.
    pub(crate) fn model_patterns(&self) -> Match {
        Match { model: self.models.clone(), ..Match::default() }
    }

    /// Whether `aliases` or `models` has this name. An empty list takes all models, but names none.
    pub(crate) fn lists_model(&self, name: &str) -> bool {
        self.aliases.contains_key(name) || self.models.iter().any(|pattern| pattern_matches(pattern, name))
    }

    /// See `other_models`.
    pub(crate) fn takes_only_other_models(&self) -> bool {
        self.other_models.unwrap_or_else(|| self.takes_all_models())
    }

    /// Whether it leaves a model to another upstream. Of two that both have `other_models`, the longer pattern gets the model.
    ///
    /// Case and `:latest` do not matter here, so that a small difference in a name sends no prompt to an outside provider.
    pub(crate) fn yields_to(&self, other: &Upstream, model: &str) -> bool {
        if !self.takes_only_other_models() {
            return false;
        }
        let simplify = |name: &str| name.trim_suffix(":latest").to_ascii_lowercase();
        let model = simplify(model);
        let longest_pattern = |upstream: &Upstream| {
            let fitting =
                upstream.named_patterns().filter(|pattern| pattern_matches(&simplify(pattern), &model));
            fitting.map(str::len).max()
        };
        if self.other_models.is_none() && longest_pattern(self).is_some() {
            return false;
        }
        if other.aliases.keys().any(|alias| simplify(alias) == model) {
            return true;
        }
        if other.other_models == Some(true) {
            return longest_pattern(other) > longest_pattern(self);
        }
        let is_behind_alias = || other.aliases.values().any(|real| simplify(real) == model);
        longest_pattern(other).is_some() || (!other.takes_only_other_models() && is_behind_alias())
    }

    /// Its patterns, except the one for all models.
    fn named_patterns(&self) -> impl Iterator<Item = &str> {
        self.models.iter().map(String::as_str).filter(|pattern| *pattern != "*")
    }

    fn takes_all_models(&self) -> bool {
        self.models.is_empty() || self.models.iter().any(|pattern| pattern == "*")
    }

    /// The model that it gets for a name.
    pub(crate) fn model_for<'a>(&'a self, name: &'a str) -> &'a str {
        self.aliases.get(name).map_or(name, String::as_str)
    }

    /// The address to which requests for a path are sent, as text for people. Without a user and password in the URL.
    pub(crate) fn address(&self, path: &str) -> String {
        let Ok(url) = self.url.parse::<hyper::Uri>() else { return path.to_owned() };
        let port = url.port_u16().map(|port| format!(":{port}")).unwrap_or_default();
        let scheme = url.scheme_str().unwrap_or_default();
        let host = url.host().unwrap_or_default();
        format!("{scheme}://{host}{port}{}", upstream_path(&url, path))
    }

    /// What is wrong with its address.
    pub(super) fn wrong_url(&self) -> Option<String> {
        let url = &self.url;
        // The message must not repeat a query, which may have a key.
        if url.contains('?') {
            return Some("has a query; remove the ? and all that follows it".to_owned());
        }
        let is_url = url
            .parse::<hyper::Uri>()
            .is_ok_and(|uri| matches!(uri.scheme_str(), Some("http" | "https")) && uri.host().is_some());
        if !is_url {
            return Some(format!("is {url:?}; must be a URL such as https://api.my.internal"));
        }
        let end = self.main_api().chat_path.trim_start_matches("/v1");
        let base = url.trim_end_matches('/').strip_suffix(end)?;
        Some(format!("is {url:?}; must be {base:?}, since the request path is appended to this URL"))
    }

    /// The certificate authorities that its certificate may come from.
    ///
    /// # Errors
    /// `ca_file` cannot be used.
    pub(crate) fn trust(&self) -> Result<Trust, String> {
        if self.ca_file.as_os_str().is_empty() {
            Ok(Trust::default())
        } else {
            Trust::with_file(&self.ca_file)
        }
    }

    /// The proxy that the environment names for it.
    ///
    /// # Errors
    /// The variable has no usable URL. The message does not contain its value.
    pub(super) fn proxy(&self) -> Result<Option<Proxy>, String> {
        self.url.parse().map_or(Ok(None), |url| Proxy::of(&url))
    }
}

impl GatewayConfig {
    /// Whether the table `upstream` counts.
    pub(crate) fn uses_single_upstream(&self) -> bool {
        self.upstreams.is_empty() && !self.only_listed_upstreams
    }

    /// The upstreams that are in use, each with its key: those of `upstreams`, or the one of `upstream`.
    pub(crate) fn used_upstreams(&self) -> Vec<(String, &Upstream)> {
        if self.uses_single_upstream() {
            return vec![("upstream".to_owned(), &self.upstream)];
        }
        let key = |(at, upstream): (usize, _)| (format!("upstreams[{at}]"), upstream);
        self.upstreams.iter().enumerate().map(key).collect()
    }

    /// Notes on what the environment does to the connections: proxies, and certificate authorities that cannot be read.
    pub(super) fn notes_on_network(&self) -> Vec<String> {
        let upstreams = self.used_upstreams();
        let proxied = upstreams.iter().filter_map(|(key, upstream)| {
            let proxy = upstream.proxy().ok()??;
            Some(format!("{key}.url is reached through the proxy {proxy}; to reach it directly, add its host to NO_PROXY"))
        });
        let has_tls = upstreams.iter().any(|(_, upstream)| upstream.url.starts_with("https:"));
        let unread = if has_tls { Trust::problems_of_system() } else { &[] };
        let unread = unread.iter().map(|problem| {
            format!(
                "some certificate authorities cannot be read; check SSL_CERT_FILE and SSL_CERT_DIR: {problem}"
            )
        });
        proxied.chain(unread).collect()
    }
}

/// Reads `upstreams`. Each needs a name and an address. Its other keys have the defaults of `upstream`.
pub(super) fn deserialize_upstreams<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<Upstream>, D::Error> {
    let read =
        |fields: Map<String, Value>| match ["name", "url"].iter().find(|key| !fields.contains_key(**key)) {
            Some(key) => Err(D::Error::custom(format!("missing field `{key}`"))),
            None => serde_json::from_value(Value::Object(fields)).map_err(D::Error::custom),
        };
    Vec::<Map<String, Value>>::deserialize(from)?.into_iter().map(read).collect()
}

/// What is wrong with a pattern of models. A plan has the same patterns.
pub(super) fn wrong_pattern(pattern: &str) -> Option<String> {
    let name = pattern.replace(r"\\", "").replace(r"\*", "");
    let stem = name.trim_suffix('*');
    let is_wrong = pattern.is_empty() || pattern.trim() != pattern || stem.contains(['*', '\\']);
    is_wrong.then(|| {
        format!("is {pattern:?}; must be a model, or the beginning of its name and *, such as gpt-*; for a * in the name, write \\*")
    })
}

/// Whether an upstream is Azure OpenAI, by the host in its URL.
pub(crate) fn is_azure_url(url: &hyper::Uri) -> bool {
    const ENDS: [&str; 5] = [
        ".openai.azure.com",
        ".openai.azure.us",
        ".cognitiveservices.azure.com",
        ".services.ai.azure.com",
        ".api.cognitive.microsoft.com",
    ];
    url.host().is_some_and(|host| ENDS.iter().any(|end| host.ends_with(end)))
}

/// The path of a request at the upstream. `url` is the upstream's URL. `request_path` is the path that the gateway received.
///
/// Providers document a base URL for clients, such as `…/v1` or `…/v1beta/openai`. Clients of the gateway send `/v1` instead. So
/// with such a base URL, the gateway drops the `/v1` of the request.
pub(crate) fn upstream_path(url: &hyper::Uri, request_path: &str) -> String {
    let base_path = match url.path().trim_end_matches('/') {
        // Azure shows its endpoints without a path, but serves `/v1` only below `/openai`.
        "" if is_azure_url(url) && request_path.starts_with("/v1/") => "/openai",
        base_path => base_path,
    };
    let mut segments = base_path.split('/');
    let last = segments.next_back().unwrap_or_default();
    let has_version =
        is_version(last) || (matches!(last, "openai" | "openapi" | "compat") && segments.any(is_version));
    let strip_first_segment = |first: &str| {
        let rest = request_path.strip_prefix('/')?.strip_prefix(first)?;
        (rest.is_empty() || rest.starts_with(['/', '?'])).then_some(rest)
    };
    // Cohere's path names its version, and servers that copy it have it beside `/v1`.
    if request_path.starts_with("/v2/rerank") && last == "v1" {
        return [base_path.trim_end_matches("/v1"), request_path].concat();
    }
    let rest =
        if has_version { strip_first_segment("v1").or_else(|| strip_first_segment(last)) } else { None };
    [base_path, rest.unwrap_or(request_path)].concat()
}

/// Whether a segment of a path is a version, such as `v1` or `v1beta`.
pub(crate) fn is_version(segment: &str) -> bool {
    let number = segment.strip_prefix('v').unwrap_or_default();
    number.starts_with(|first: char| first.is_ascii_digit())
        && number.chars().all(|char| char.is_ascii_alphanumeric() || char == '.')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_makers_service_gets_no_model_of_another_maker() {
        for (url, model, is_foreign) in [
            ("https://api.openai.com/v1", "claude-opus-5", true),
            ("https://api.openai.com/v1", "anthropic/claude-opus-5", true),
            ("https://api.openai.com/v1", "gpt-5", false),
            ("https://api.openai.com/v1", "o3", false),
            ("https://own.openai.azure.com/openai/v1", "gemini-2.5-pro", true),
            ("https://api.anthropic.com", "gpt-5", true),
            ("https://api.anthropic.com", "claude-opus-5", false),
            ("https://openrouter.ai/api/v1", "claude-opus-5", false),
        ] {
            // `import litellm` writes this pattern for a wildcard.
            for models in [vec![], vec!["*".to_owned()]] {
                let upstream = Upstream { url: url.into(), models, ..Upstream::default() };
                assert_eq!(upstream.is_foreign_model(model), is_foreign, "{url}: {model}");
            }
        }
    }

    #[test]
    fn a_star_stands_only_at_the_end_of_a_pattern() {
        for right in ["gpt-4o", "gpt-*", "*", "@cf/meta/*", r"a\*b", r"a\\*", "ft:gpt-4o:acme::x"] {
            assert_eq!(wrong_pattern(right), None, "{right}");
        }
        for wrong in ["", "gpt-*-mini", "**", r"a\b", r"a\", " gpt-*"] {
            assert!(wrong_pattern(wrong).is_some(), "{wrong}");
        }
    }
}
