//! The configuration of a gateway: its keys, their defaults and their checks.
//!
//! The crate `holdfast-config` loads it, as it does a node's. `docs/reference/gateway-configuration.md` says what each key means to an operator.

mod admission;
mod checks;
mod clouds;
mod connections;
mod envoy;
mod headers;
mod paths;
mod secrets;
mod summary;
mod upstreams;

use std::collections::BTreeMap;
use std::path::PathBuf;

use holdfast_client::limits::SHARD_ROUND_MS;
use holdfast_config::{Configuration, Findings, Table, Value};
use holdfast_proto::ledger::ids::RegionName;
use holdfast_proto::ledger::rules::RULES_VERSION_MAX;
use serde::{Deserialize, Serialize};

use crate::limits::{RESPONSE_PAUSE_MS, TRAFFIC_ROUND_MS};

pub use clouds::Hosting;
pub use connections::{Access, AccessMode, Ledger, Requests};
pub use envoy::{Envoy, EnvoyCount, EnvoyUnit};
pub(crate) use headers::{TRANSPORT_HEADERS, names_secret, parse_header_name, parse_header_value};
pub use holdfast_config::ConfigProblem;
pub use holdfast_identities::{IdentitySettings, IdentitySource};
pub use paths::{Method, PathRule};
pub(crate) use secrets::{ApiKey, Source};
pub use upstreams::{CompletionBound, Sdk, Upstream};
pub(crate) use upstreams::{is_azure_url, is_version, upstream_path};

/// The configuration of a gateway.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct GatewayConfig {
    /// Where callers reach it (HTTP/1.1), `IP:port`; port 0 takes a free one.
    pub listen: String,
    /// Where Envoy asks for decisions (gRPC); empty: nowhere.
    pub envoy_listen: String,
    /// The name of this gateway in operation ids; each gateway needs its own.
    pub name: String,
    /// The region that its requests are served in; empty: none.
    pub region: String,
    /// Members of the cluster, `host:port`; any one is enough.
    pub endpoints: Vec<String>,
    /// The directory of the journal. It is created if absent, and must not be shared with another gateway.
    pub data_dir: PathBuf,
    /// What is logged: a level, or a filter such as `info,holdfast_gateway=debug`.
    pub log_level: String,
    /// The form of the log's lines.
    pub log_format: holdfast_config::LogFormat,
    /// Whether the log has a line for each request.
    pub access_log: bool,
    /// The longest `Retry-After` that callers are told, ms; 0: no limit.
    pub retry_after_max_ms: u64,
    /// Origins whose web pages may call the gateway, such as `https://app.my.internal`; `*`: all.
    pub cors_origins: Vec<String>,
    /// Whether the built-in paths are forwarded too if `paths` names none of them.
    pub built_in_paths: bool,
    /// Believes the headers `X-Tenant` and `X-User` of callers without a credential. Callers without either are operators. Only
    /// for tests on one machine: requires a loopback address.
    pub dev_identity: bool,
    /// The newest rules version that the gateway supports. Tests set an older one to simulate an earlier release.
    #[serde(skip)]
    pub rules_version: u32,
    /// The interval at which the gateway checks its emergency shards, ms.
    #[serde(skip)]
    pub shard_round_ms: u64,
    /// The interval at which the gateway reports its traffic to the ledger, ms.
    #[serde(skip)]
    pub traffic_round_ms: u64,
    /// The pause before the gateway asks for a background response for the first time, ms.
    #[serde(skip)]
    pub response_pause_ms: u64,
    /// How far the gateway's clock seems to be ahead, ms. Tests set it to simulate a wrong clock.
    #[serde(skip)]
    pub clock_skew_ms: i64,
    /// Whether the ledger has made-up usage. `holdfast dev` sets it, and the console says so.
    #[serde(skip)]
    pub demo_data: bool,
    /// Whether an empty `upstreams` means that there is no provider, instead of the one of `upstream`. `holdfast up` sets it.
    #[serde(skip)]
    pub only_listed_upstreams: bool,
    /// The certificates for callers and Envoy. Empty: no TLS.
    pub tls: holdfast_tls::ServerSettings,
    /// The upstream that requests are forwarded to, if there is only one.
    pub upstream: Upstream,
    /// The upstreams that requests are forwarded to, if there are several. The first matching upstream is tried first.
    #[serde(deserialize_with = "upstreams::deserialize_upstreams")]
    pub upstreams: Vec<Upstream>,
    /// For a model's name, the models that are asked in order if no upstream serves its request.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub fallbacks: BTreeMap<String, Vec<String>>,
    /// How the gateway reaches the ledger, and how long it waits for it.
    pub ledger: Ledger,
    /// Who may use the gateway's own pages and Envoy's port.
    pub access: Access,
    /// The identity provider whose tokens are credentials.
    pub oidc: holdfast_oidc::Settings,
    /// Bounds on what callers send.
    pub requests: Requests,
    /// Which paths are forwarded, and as what.
    pub paths: Vec<PathRule>,
    /// How Envoy is answered.
    pub envoy: Envoy,
}

impl Default for GatewayConfig {
    fn default() -> Self {
        GatewayConfig {
            listen: "127.0.0.1:8080".into(),
            envoy_listen: String::new(),
            name: "gateway".into(),
            region: String::new(),
            endpoints: vec!["127.0.0.1:7401".into()],
            data_dir: "holdfast-gateway".into(),
            log_level: "info".into(),
            log_format: holdfast_config::LogFormat::Text,
            access_log: false,
            retry_after_max_ms: 0,
            cors_origins: Vec::new(),
            built_in_paths: true,
            dev_identity: false,
            rules_version: RULES_VERSION_MAX,
            shard_round_ms: SHARD_ROUND_MS,
            traffic_round_ms: TRAFFIC_ROUND_MS,
            response_pause_ms: RESPONSE_PAUSE_MS,
            clock_skew_ms: 0,
            demo_data: false,
            only_listed_upstreams: false,
            tls: holdfast_tls::ServerSettings::default(),
            upstream: Upstream::default(),
            upstreams: Vec::new(),
            fallbacks: BTreeMap::new(),
            ledger: Ledger::default(),
            access: Access::default(),
            oidc: holdfast_oidc::Settings::default(),
            requests: Requests::default(),
            paths: paths::built_in_paths(),
            envoy: Envoy::default(),
        }
    }
}

impl GatewayConfig {
    /// The region that serves the requests. In a checked configuration only an empty region fails to parse: no region.
    pub(crate) fn region_name(&self) -> Option<RegionName> {
        self.region.parse().ok()
    }

    /// The console's secret at the identity provider, if it has one.
    pub(crate) fn client_secret(&self) -> Result<Option<String>, ConfigProblem> {
        let secret = connections::read_secret_variable(&self.oidc.client_secret_env);
        secret.map_err(|problem| ConfigProblem::new("oidc.client_secret_env", problem))
    }
}

impl Configuration for GatewayConfig {
    const ENV_PREFIX: &'static str = "HOLDFAST_GATEWAY_";

    fn sample() -> Self {
        let mut sample =
            GatewayConfig { oidc: holdfast_oidc::Settings::sample(), ..GatewayConfig::default() };
        for rule in &mut sample.paths {
            rule.methods = vec![Method::Get];
        }
        sample.requests.guessed_prices = vec!["claude-*".into()];
        sample.requests.front_keys = vec!["front".into()];
        sample.requests.shared_files = vec!["file-*".into()];
        sample.cors_origins = vec!["https://app.my.internal".into()];
        let key = "usage".into();
        let value = "tokens".into();
        sample.envoy.counts = vec![EnvoyCount { key, value, unit: EnvoyUnit::Tokens, reported: true }];
        let upstream = Upstream {
            models: vec!["gpt-*".into()],
            models_in_openai_api: vec!["claude-*".into()],
            aliases: BTreeMap::from([("*".into(), "gpt-5.2".into())]),
            tenant_keys: BTreeMap::from([("*".into(), "ACME_OPENAI_KEY".into())]),
            tenant_key_files: BTreeMap::from([("*".into(), "acme.key".into())]),
            headers: BTreeMap::from([("*".into(), "platform".into())]),
            headers_env: BTreeMap::from([("*".into(), "APIM_KEY".into())]),
            headers_file: BTreeMap::from([("*".into(), "apim.key".into())]),
            pass_headers: vec!["x-ms-service-tier".into()],
            failover_errors: vec!["context_length_exceeded".into()],
            identity: Some(IdentitySettings::new(IdentitySource::AwsContainer)),
            hosted: Some(Hosting::Vertex),
            other_models: Some(true),
            stream_options: Some(true),
            finish_abandoned_streams: Some(true),
            completion_bound: Some(CompletionBound::MaxTokens),
            url_of_sdk: Some(Sdk::OpenAi),
            ..Upstream::default()
        };
        sample.upstreams = vec![upstream.clone()];
        sample.upstream = upstream;
        sample.fallbacks = BTreeMap::from([("*".into(), vec!["gpt-5.2".into()])]);
        sample
    }

    fn to_table(&self) -> Table {
        holdfast_config::to_table(self)
    }

    fn from_value(table: Value) -> Result<Self, String> {
        holdfast_config::from_value(table)
    }

    fn summary(&self) -> Vec<String> {
        self.forwarded()
            .iter()
            .map(|rule| self.describe_destination(rule))
            .chain(self.describe_identities())
            .collect()
    }

    fn check(&self, findings: &mut Findings) {
        self.check_entry_points(findings);
        self.check_tls(findings);
        self.check_names(findings);
        self.check_envoy(findings);
        self.check_upstreams(findings);
        self.check_fallbacks(findings);
        self.check_numbers(findings);
        self.check_paths(findings);
        self.oidc.check(findings);
        self.oidc.check_spelling(self.access.spelling(), findings);
    }

    fn notes(&self) -> Vec<String> {
        self.notes_on_network()
            .into_iter()
            .chain(self.note_on_missing_api())
            .chain(self.notes_on_charges())
            .collect()
    }
}

impl GatewayConfig {
    /// All problems of the values. Empty if there are none.
    pub fn validate(&self) -> Vec<ConfigProblem> {
        holdfast_config::validate(self)
    }
}
