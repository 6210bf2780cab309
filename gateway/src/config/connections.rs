//! The configuration sections `[ledger]`, `[access]` and `[requests]`: how the gateway reaches the ledger, who needs a
//! credential, and the limits on what callers send.

use std::path::PathBuf;

use holdfast_ceiling::limits::SHARE_PERCENT;
use holdfast_client::admission::engine::BreakerSettings;
use holdfast_client::limits::SHARDS;
use holdfast_proto::spelling::Spelling;
use holdfast_tls::ServerSettings;
use serde::{Deserialize, Serialize};

/// How the gateway reaches the ledger, and how long it waits for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Ledger {
    /// The certificate of the authority that signed the members' certificates; empty: the members have no TLS.
    pub ca: PathBuf,
    /// The certificate that the gateway shows to the members; empty: none.
    pub cert: PathBuf,
    /// The key of this certificate.
    pub key: PathBuf,
    /// The list of members' certificates that are revoked; empty: none.
    pub crl: PathBuf,
    /// How long an admission may take in all, ms.
    pub deadline_ms: u64,
    /// Admissions that may wait for the ledger; one more is refused at once.
    pub waiting_max: u32,
    /// Failures in a row after which requests stop waiting for the ledger, until it answers a probe.
    pub breaker_failures: u32,
    /// The pause between these probes, ms. Values over 1000 count as 1000.
    pub breaker_ms: u64,
    /// Emergency shards that the gateway keeps at most, for the busiest tenants; 0: none.
    pub shards: u32,
    /// The environment variable with the gateway's credential; empty: it has none.
    pub token_env: String,
    /// A file with that credential. It takes precedence over the variable.
    pub token_file: PathBuf,
}

/// Who may use the gateway's own pages and Envoy's port.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Access {
    /// Whether these pages and Envoy's port need a credential too.
    pub mode: AccessMode,
    /// Whether the names of users are put into ASCII lower case.
    pub lower_case_users: bool,
}

impl Access {
    pub(crate) fn spelling(&self) -> Spelling {
        Spelling::of(self.lower_case_users)
    }
}

/// Whether everything needs a credential.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AccessMode {
    /// Closed if the gateway has a credential for the ledger, as it must for a closed ledger. Otherwise open.
    #[default]
    Auto,
    /// `/metrics`, `/openapi.json`, `/usage` and Envoy's port need no credential.
    Open,
    /// Only `/livez`, `/readyz` and health checks need no credential.
    Closed,
}

impl Ledger {
    /// The gateway's credential.
    ///
    /// # Errors
    /// The variable or the file is missing or empty. The message does not contain the credential.
    pub(crate) fn token(&self) -> Result<Option<String>, String> {
        if self.token_file.as_os_str().is_empty() {
            read_secret_variable(&self.token_env)
        } else {
            super::Source::File(&self.token_file).read().map(Some)
        }
    }
}

/// The secret in an environment variable. `None`: the name is empty.
pub(super) fn read_secret_variable(variable: &str) -> Result<Option<String>, String> {
    if variable.is_empty() {
        return Ok(None);
    }
    match std::env::var(variable) {
        Ok(secret) if !secret.trim().is_empty() => Ok(Some(secret.trim().to_owned())),
        _ => Err(format!("the environment variable {variable} is not set")),
    }
}

impl Ledger {
    /// Whether the gateway proves its role to the ledger.
    pub(super) fn has_credential(&self) -> bool {
        !(self.token_env.is_empty()
            && self.token_file.as_os_str().is_empty()
            && self.cert.as_os_str().is_empty())
    }

    /// The certificates for calls to the members.
    pub(crate) fn tls(&self) -> ServerSettings {
        let ca = self.ca.clone();
        let cert = self.cert.clone();
        let key = self.key.clone();
        ServerSettings { ca, cert, key, crl: self.crl.clone(), ..ServerSettings::default() }
    }
}

/// Bounds on what callers send.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Requests {
    /// Largest body, bytes.
    pub body_bytes_max: u64,
    /// The maximum total size of request bodies that are not forwarded yet, bytes. Further bodies wait before they are read.
    pub bodies_bytes_max: u64,
    /// Largest body of an upload, bytes: a recording, pictures, a batch or its file.
    pub upload_bytes_max: u64,
    /// As `bodies_bytes_max`, for uploads that are larger than `body_bytes_max`. Further uploads are refused.
    pub uploads_bytes_max: u64,
    /// Largest request line and headers together, bytes.
    pub header_bytes_max: u64,
    /// How long headers, and then the body, may take to arrive, ms.
    pub arrival_ms: u64,
    /// How long a connection may wait for its next request, ms.
    pub idle_ms: u64,
    /// Connections at the same time; others wait to be accepted.
    pub connections_max: u32,
    /// How long a caller may leave its stream unread, ms. Then the gateway cuts the stream, because others wait for the upstream.
    pub unread_ms: u64,
    /// The silence after which a stream gets a comment line, so that no proxy cuts it, ms. 0: never.
    pub keep_alive_ms: u64,
    /// How long the caller of a stream may get no headers, ms. Then it gets the status 200 and keep-alives, and a later error is an
    /// event. 0: no limit.
    pub stream_head_ms: u64,
    /// Whether streams may have comment lines: keep-alives, the cost, and those of the provider.
    pub stream_comments: bool,
    /// Tokens that are held for a completion if the request names no bound.
    pub completion_tokens: u64,
    /// How long `holdfast gateway` says "not ready" and still accepts requests after SIGTERM, ms.
    pub not_ready_ms: u64,
    /// How long running requests may continue when the gateway stops, ms. Then their streams are cut and settled.
    pub drain_ms: u64,
    /// A tenant's share of each ceiling of the gateway, percent. It binds while more than half of the ceiling is used. 100: no shares.
    pub tenant_share_percent: u64,
    /// The header in which a key that may name users names the user of a forwarded request.
    pub user_header: String,
    /// Whether what a request stores at a provider belongs to the user in that header. For a user's own key or token, it always does.
    pub user_header_owns_ids: bool,
    /// The names of keys whose holders have authenticated the caller, and name it in `X-Tenant` and `X-User`.
    pub front_keys: Vec<String>,
    /// Whether a request is refused if it asks for a tier, a speed, a region or a tool that its price does not name. Otherwise it runs,
    /// and what has no price is counted and marked.
    pub refuse_unpriced: bool,
    /// The entries of the plan's `prices.models` that are guesses, like its price for unknown models. Their requests are marked.
    pub guessed_prices: Vec<String>,
    /// The providers' ids of files, vector stores, skills and stored prompts that any tenant may name in a request. `*` stands for any text.
    pub shared_files: Vec<String>,
    /// The `User-Agent` of callers that repeat every 429. If waiting does not help, they get 402. `*` stands for any text.
    pub status_402_for: Vec<String>,
}

impl Default for Ledger {
    fn default() -> Self {
        let BreakerSettings { deadline_ms, waiting_max, breaker_failures, breaker_ms } =
            BreakerSettings::default();
        Ledger {
            ca: PathBuf::new(),
            cert: PathBuf::new(),
            key: PathBuf::new(),
            crl: PathBuf::new(),
            deadline_ms,
            waiting_max,
            breaker_failures,
            breaker_ms,
            shards: SHARDS as u32,
            token_env: String::new(),
            token_file: PathBuf::new(),
        }
    }
}

impl Default for Requests {
    fn default() -> Self {
        Requests {
            body_bytes_max: 16 << 20,
            bodies_bytes_max: 512 << 20,
            upload_bytes_max: 256 << 20,
            uploads_bytes_max: 512 << 20,
            header_bytes_max: 64 << 10,
            arrival_ms: 30_000,
            // Longer than the usual load balancers, which keep idle connections for 60 to 75 s.
            idle_ms: 120_000,
            connections_max: 8_192,
            unread_ms: 30_000,
            keep_alive_ms: 15_000,
            // Proxies and load balancers usually wait for 60 s.
            stream_head_ms: 45_000,
            stream_comments: true,
            completion_tokens: 4_096,
            not_ready_ms: 5_000,
            drain_ms: 30_000,
            tenant_share_percent: SHARE_PERCENT,
            user_header: "x-holdfast-user".into(),
            user_header_owns_ids: true,
            front_keys: Vec::new(),
            refuse_unpriced: true,
            guessed_prices: Vec::new(),
            shared_files: Vec::new(),
            // With Anthropic's API, Qwen Code sends Claude Code's name with its own version.
            status_402_for: ["opencode/*", "QwenCode/*", "claude-cli/0.*"].map(String::from).into(),
        }
    }
}
