//! Validates the gateway's configuration. Each check adds its problems to one list, so that an operator sees all of
//! them at once.

use std::net::SocketAddr;

use axum::http::HeaderName;
use holdfast_client::admission::engine::operation_id;
use holdfast_client::limits::SHARDS_MAX;
use holdfast_config::Findings;
use holdfast_oidc::KEY_PREFIX;
use holdfast_proto::ledger::ReservationId;
use holdfast_proto::ledger::ids::{CredentialId, ModelName, OperationId, RegionName, RouteName, TenantId};
use serde_json::Value;
use tracing::level_filters::LevelFilter;

use super::paths::wrong_path;
use super::upstreams::wrong_pattern;
use super::{AccessMode, ApiKey, Envoy, GatewayConfig, Requests, Upstream};

impl GatewayConfig {
    pub(super) fn check_entry_points(&self, findings: &mut Findings) {
        for (key, listen) in [("listen", &self.listen), ("envoy_listen", &self.envoy_listen)] {
            if key == "envoy_listen" && listen.is_empty() {
                continue;
            }
            match listen.parse::<SocketAddr>() {
                Err(_) => {
                    let problem =
                        format!("is {listen:?}; must be an IP address with a port, such as 127.0.0.1:8080");
                    findings.say(key, problem);
                }
                Ok(address) if self.dev_identity && !address.ip().is_loopback() => {
                    let problem = format!(
                        "is {listen}; dev_identity requires a loopback address, such as 127.0.0.1:8080"
                    );
                    findings.say(key, problem);
                }
                Ok(_) => {}
            }
        }
        // No default is safe: an open port lets strangers book usage, and Envoy admits all requests if a closed one refuses it.
        if !self.envoy_listen.is_empty() && self.access.mode == AccessMode::Auto {
            findings.say(
                "access.mode",
                "must be written, since envoy_listen is set. Write access.mode = \"closed\" if Envoy sends a gateway's credential \
                 (docs/operate/access.md#envoy), or \"open\" to let everybody who reaches that port book usage",
            );
        }
        for (at, origin) in self.cors_origins.iter().enumerate().filter(|(_, origin)| !is_origin(origin)) {
            let problem = format!("is {origin:?}; must be an origin such as https://app.my.internal, or *");
            findings.say(&format!("cors_origins[{at}]"), problem);
        }
    }

    /// Whether the gateway's pages and Envoy's port need no credential.
    pub fn is_open(&self) -> bool {
        match self.access.mode {
            AccessMode::Auto => !self.ledger.has_credential(),
            mode => mode == AccessMode::Open,
        }
    }

    /// Whether access is open, and a port listens on another address than loopback.
    pub(crate) fn is_exposed(&self) -> bool {
        let mut addresses =
            [&self.listen, &self.envoy_listen].into_iter().flat_map(|at| at.parse::<SocketAddr>());
        self.is_open() && addresses.any(|at| !at.ip().to_canonical().is_loopback())
    }

    pub(super) fn check_tls(&self, findings: &mut Findings) {
        for (key, problem) in self.tls.problems(false) {
            findings.say(&format!("tls.{key}"), problem);
        }
        for (key, problem) in self.ledger.tls().problems_of_caller() {
            findings.say(&format!("ledger.{key}"), problem);
        }
    }

    pub(super) fn check_names(&self, findings: &mut Findings) {
        if let Err(error) = self.name.parse::<OperationId>() {
            findings.say("name", error.to_string());
        } else if let Err(error) = operation_id(&self.name, ReservationId(0)) {
            findings.say("name", format!("makes an operation id that {error}"));
        }
        if !self.region.is_empty()
            && let Err(error) = self.region.parse::<RegionName>()
        {
            findings.say("region", error.to_string());
        }
        if let Some(problem) = wrong_log_level(&self.log_level) {
            findings.say("log_level", problem);
        }
        let user_header = &self.requests.user_header;
        if user_header.parse::<HeaderName>().is_err() {
            let problem =
                format!("is {user_header:?}; must be the name of a header, such as x-holdfast-user");
            findings.say("requests.user_header", problem);
        }
        self.check_front_keys(findings);
        self.check_ledger_access(findings);
    }

    fn check_front_keys(&self, findings: &mut Findings) {
        for (at, name) in self.requests.front_keys.iter().enumerate() {
            // The value is not shown, since it may be the secret.
            let problem = match name.parse::<CredentialId>() {
                _ if name.starts_with("hf_") => "looks like a secret; must be the name of a key".to_owned(),
                _ if name.starts_with(KEY_PREFIX) => {
                    format!("begins with {KEY_PREFIX}, so members could make this key; choose another name")
                }
                Err(error) => format!("must be the name of a key, but {error}"),
                Ok(_) => continue,
            };
            findings.say(&format!("requests.front_keys[{at}]"), problem);
        }
    }

    fn check_ledger_access(&self, findings: &mut Findings) {
        if let Err(problem) = self.ledger.token() {
            let has_file = !self.ledger.token_file.as_os_str().is_empty();
            findings.say(if has_file { "ledger.token_file" } else { "ledger.token_env" }, problem);
        }
        if self.endpoints.is_empty() {
            findings.say("endpoints", "is empty; must have the address of at least one node");
        }
        for (at, endpoint) in self.endpoints.iter().enumerate().filter(|(_, endpoint)| !is_endpoint(endpoint))
        {
            let problem = format!("is {endpoint:?}; must be HOST:PORT, such as 127.0.0.1:7401");
            findings.say(&format!("endpoints[{at}]"), problem);
        }
    }

    pub(super) fn check_envoy(&self, findings: &mut Findings) {
        let Envoy { tenant, user, route, model, default_route, request_id, counts, .. } = &self.envoy;
        if let Err(error) = default_route.parse::<RouteName>() {
            findings.say("envoy.default_route", error.to_string());
        }
        if !self.envoy.default_tenant.is_empty()
            && let Err(error) = self.envoy.default_tenant.parse::<TenantId>()
        {
            findings.say("envoy.default_tenant", error.to_string());
        }
        // If two of these keys were equal, a user could be read as a tenant.
        let keys = [
            ("envoy.tenant", tenant),
            ("envoy.user", user),
            ("envoy.route", route),
            ("envoy.model", model),
            ("envoy.request_id", request_id),
        ];
        for (at, (key, name)) in keys.iter().enumerate() {
            let earlier =
                keys[..at].iter().find(|(earlier, other)| other == name && findings.is_usable(earlier));
            if let Some((earlier, _)) = earlier {
                findings.say(key, format!("is {name:?}, the same as {earlier}; each needs its own"));
            }
        }
        for (at, _) in counts.iter().enumerate().filter(|(_, rule)| rule.key.is_empty()) {
            findings
                .say(&format!("envoy.counts[{at}].key"), "is empty; must be the key of a descriptor's entry");
        }
    }

    pub(super) fn check_upstreams(&self, findings: &mut Findings) {
        for (key, upstream) in self.used_upstreams() {
            upstream.check(&key, findings);
        }
        for (at, upstream) in self.upstreams.iter().enumerate() {
            let key = format!("upstreams[{at}].name");
            if upstream.name.is_empty() {
                findings.say(&key, "is empty; must be a name, such as openai");
                continue;
            }
            let same = self.upstreams[..at].iter().position(|earlier| earlier.name == upstream.name);
            if let Some(same) = same.filter(|same| findings.is_usable(&format!("upstreams[{same}].name"))) {
                let problem =
                    format!("is {:?}, the same as upstreams[{same}].name; each needs its own", upstream.name);
                findings.say(&key, problem);
            }
        }
        if let (false, Some(key)) = (self.upstreams.is_empty(), changed_key(&self.upstream)) {
            findings.say(
                &format!("upstream.{key}"),
                "cannot be set beside upstreams; make it another entry of upstreams, or remove it",
            );
        }
    }

    pub(super) fn check_fallbacks(&self, findings: &mut Findings) {
        let apis_of = |name: &str| {
            let upstreams = self.used_upstreams().into_iter().map(|(_, upstream)| upstream);
            let serving =
                upstreams.filter(|upstream| upstream.models.is_empty() || upstream.lists_model(name));
            Vec::from_iter(serving.flat_map(|upstream| upstream.dialect.apis()))
        };
        let wrong_name = |name: &str| match name.parse::<ModelName>() {
            Err(error) => Some(format!("{name:?}, a model whose name {error}")),
            Ok(_) if name.contains('*') => {
                Some(format!("the pattern {name:?}; write the whole name of a model"))
            }
            Ok(_) => apis_of(name)
                .is_empty()
                .then(|| format!("{name:?}, which no upstream serves; add it to an upstream's models")),
        };
        for (model, fallbacks) in &self.fallbacks {
            let wrong_fallback = |fallback: &String| {
                let has_common_api = apis_of(fallback).iter().any(|api| apis_of(model).contains(api));
                wrong_name(fallback)
                    .or_else(|| (fallback == model).then(|| "the model itself; use retry_wait_ms_max for a retry".to_owned()))
                    .or_else(|| (!has_common_api).then(|| format!("{fallback:?}, whose upstreams have another API; the gateway does not translate")))
            };
            if let Some(problem) = wrong_name(model).or_else(|| fallbacks.iter().find_map(wrong_fallback)) {
                findings.say(&format!("fallbacks.{model}"), format!("names {problem}"));
            }
        }
    }

    pub(super) fn check_numbers(&self, findings: &mut Findings) {
        for (key, _) in self.list_positive_settings().into_iter().filter(|(_, value)| *value == 0) {
            findings.say(key, "is 0; must be at least 1");
        }
        let shards = self.ledger.shards;
        if shards as usize > SHARDS_MAX {
            findings.say("ledger.shards", format!("is {shards}; must be at most {SHARDS_MAX}"));
        }
        let Requests { body_bytes_max, bodies_bytes_max, tenant_share_percent, .. } = self.requests;
        if !(1..=100).contains(&tenant_share_percent) {
            findings
                .say("requests.tenant_share_percent", format!("is {tenant_share_percent}; must be 1 to 100"));
        }
        if bodies_bytes_max < body_bytes_max && findings.is_usable("requests.body_bytes_max") {
            let problem = format!(
                "is {bodies_bytes_max}; must be at least requests.body_bytes_max, {body_bytes_max}: one body must fit"
            );
            findings.say("requests.bodies_bytes_max", problem);
        }
        let Requests { upload_bytes_max, uploads_bytes_max, .. } = self.requests;
        if uploads_bytes_max < upload_bytes_max && findings.is_usable("requests.upload_bytes_max") {
            let problem = format!(
                "is {uploads_bytes_max}; must be at least requests.upload_bytes_max, {upload_bytes_max}: one upload must fit"
            );
            findings.say("requests.uploads_bytes_max", problem);
        }
    }

    pub(super) fn check_paths(&self, findings: &mut Findings) {
        for (at, rule) in self.paths.iter().enumerate() {
            let key = format!("paths[{at}].path");
            if let Some(problem) = wrong_path(&rule.path) {
                findings.say(&key, problem);
            }
            let earlier = self.paths[..at].iter().position(|earlier| earlier.path == rule.path);
            if let Some(earlier) = earlier.filter(|at| findings.is_usable(&format!("paths[{at}].path"))) {
                findings
                    .say(&key, format!("is {:?}, the same as paths[{earlier}].path; keep one", rule.path));
            }
            if let Err(error) = rule.route.parse::<RouteName>() {
                findings.say(&format!("paths[{at}].route"), error.to_string());
            }
        }
    }

    fn list_positive_settings(&self) -> [(&'static str, u64); 12] {
        let GatewayConfig { ledger, requests, envoy, .. } = self;
        [
            ("ledger.deadline_ms", ledger.deadline_ms),
            ("ledger.waiting_max", ledger.waiting_max.into()),
            ("ledger.breaker_failures", ledger.breaker_failures.into()),
            ("ledger.breaker_ms", ledger.breaker_ms),
            ("requests.body_bytes_max", requests.body_bytes_max),
            ("requests.header_bytes_max", requests.header_bytes_max),
            ("requests.arrival_ms", requests.arrival_ms),
            ("requests.idle_ms", requests.idle_ms),
            ("requests.connections_max", requests.connections_max.into()),
            ("requests.unread_ms", requests.unread_ms),
            ("requests.completion_tokens", requests.completion_tokens),
            ("envoy.deadline_ms", envoy.deadline_ms),
        ]
    }
}

impl Upstream {
    /// `key` is the configuration key of the upstream, for example `upstreams[1]`.
    fn check(&self, key: &str, findings: &mut Findings) {
        let mut say = |name: &str, problem: String| findings.say(&format!("{key}.{name}"), problem);
        let is_name_character = |char: char| char.is_ascii_alphanumeric() || matches!(char, '-' | '_' | '.');
        if !self.name.chars().all(is_name_character) {
            say("name", format!("is {:?}; must have only letters, digits, -, _ and .", self.name));
        }
        if let Some(problem) = self.wrong_url() {
            say("url", problem);
        } else if let Err(problem) = self.proxy() {
            say("url", format!("cannot be reached: {problem}"));
        }
        if let Err(problem) = self.trust() {
            say("ca_file", problem);
        }
        for (at, pattern) in self.models.iter().enumerate() {
            if let Some(problem) = wrong_pattern(pattern) {
                say(&format!("models[{at}]"), problem);
            }
        }
        if self.failover_errors.iter().any(|error| error.trim().is_empty()) {
            say(
                "failover_errors",
                "has an empty entry; each must be a code, a status, or the beginning of a message".to_owned(),
            );
        }
        self.check_aliases(&mut say);
        self.check_cloud(&mut say);
        self.check_secrets(&mut say);
        self.check_headers(&mut say);
        self.check_positive_settings(&mut say);
    }

    fn check_aliases(&self, mut say: impl FnMut(&str, String)) {
        for (alias, model) in &self.aliases {
            let name = format!("aliases.{alias}");
            if let Err(error) = alias.parse::<ModelName>() {
                say(&name, format!("is an alias whose name {error}"));
            } else if let Err(error) = model.parse::<ModelName>() {
                say(&name, error.to_string());
            } else if alias.ends_with('*') || model.ends_with('*') {
                say(&name, "has a pattern; an alias and its model are whole names".to_owned());
            }
        }
    }

    fn check_secrets(&self, mut say: impl FnMut(&str, String)) {
        for (variable, file) in self.doubled_secrets() {
            say(&file, format!("cannot be set beside {variable}; keep one of them"));
        }
        if let (Some(source), Err(problem)) = (self.api_key_source(), self.api_key()) {
            say(source.key("api_key_env", "api_key_file"), problem);
        }
        for (tenant, source) in self.tenant_key_sources() {
            let name = format!("{}.{tenant}", source.key("tenant_keys", "tenant_key_files"));
            if let Err(error) = tenant.parse::<TenantId>() {
                say(&name, format!("is for a tenant whose name {error}"));
            } else if let Err(problem) = ApiKey::read(source) {
                say(&name, problem);
            }
        }
        if let (Some(source), Err(problem)) = (self.ids_secret_source(), self.ids_secret()) {
            say(source.key("ids_secret_env", "ids_secret_file"), problem);
        }
    }

    fn check_positive_settings(&self, mut say: impl FnMut(&str, String)) {
        for (name, value) in [
            ("slots", u64::from(self.slots)),
            ("turn_ms", self.turn_ms),
            ("connect_ms", self.connect_ms),
            ("first_byte_ms", self.first_byte_ms),
            ("pause_ms", self.pause_ms),
            ("answer_bytes_max", self.answer_bytes_max),
        ] {
            if value == 0 {
                say(name, "is 0; must be at least 1".to_owned());
            }
        }
    }
}

/// A key of an upstream that does not have its default.
fn changed_key(upstream: &Upstream) -> Option<String> {
    let to_json = |upstream: &Upstream| serde_json::to_value(upstream).unwrap_or_default();
    let configured = to_json(upstream);
    let default = to_json(&Upstream::default());
    let Value::Object(configured) = configured else { return None };
    configured.into_iter().find(|(key, value)| default.get(key) != Some(value)).map(|(key, _)| key)
}

/// The problem that the logger would have with this filter. It accepts a single word as a level or as a module.
fn wrong_log_level(filter: &str) -> Option<String> {
    let directives = filter.split(',').filter(|directive| !directive.contains(['[', '{']));
    let mut levels = directives.filter_map(|directive| directive.trim().split_once('='));
    let (module, level) =
        levels.find(|(_, level)| !level.is_empty() && level.parse::<LevelFilter>().is_err())?;
    Some(format!("has \"{module}={level}\"; the level must be off, error, warn, info, debug or trace"))
}

/// Whether the client crate accepts this endpoint.
fn is_endpoint(text: &str) -> bool {
    let address = text.trim_prefix("http://").trim_end_matches('/');
    let parts = address.rsplit_once(':').filter(|_| !address.contains("://"));
    parts.is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
}

/// Whether a browser could send this in `Origin`: a scheme and a host, without a path.
fn is_origin(text: &str) -> bool {
    let is_host = |host: &str| !host.is_empty() && !host.contains(['/', '?', '#', '@', '*', ' ', ',']);
    let has_host = text.split_once("://").is_some_and(|(scheme, host)| !scheme.is_empty() && is_host(host));
    text == "*" || (has_host && text.parse::<hyper::Uri>().is_ok())
}
