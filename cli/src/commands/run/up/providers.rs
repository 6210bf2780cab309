//! Finds providers by the environment variables of their official SDKs.

use std::net::{SocketAddr, ToSocketAddrs, UdpSocket};

use holdfast_gateway::{Dialect, Sdk, Upstream};

use crate::failure::{Failure, Kind, Outcome};

struct Provider {
    /// The upstream's name. It is part of the ids that callers have, so it never changes.
    name: &'static str,
    key_variable: &'static str,
    url_variables: &'static [&'static str],
    /// The URL if no variable has one.
    url: Option<&'static str>,
    dialect: Dialect,
    /// Set if its SDK reads a URL differently than the gateway.
    sdk: Option<Sdk>,
}

const GEMINI: &str = "gemini";

const PROVIDERS: [Provider; 4] = [
    Provider {
        name: "openai",
        key_variable: "OPENAI_API_KEY",
        url_variables: &["OPENAI_BASE_URL", "OPENAI_API_BASE"],
        url: Some("https://api.openai.com/v1"),
        dialect: Dialect::OpenAi,
        sdk: Some(Sdk::OpenAi),
    },
    Provider {
        name: "azure",
        key_variable: "AZURE_OPENAI_API_KEY",
        url_variables: &["AZURE_OPENAI_ENDPOINT"],
        url: None,
        dialect: Dialect::OpenAi,
        sdk: Some(Sdk::Azure),
    },
    Provider {
        name: "anthropic",
        key_variable: "ANTHROPIC_API_KEY",
        url_variables: &["ANTHROPIC_BASE_URL"],
        url: Some("https://api.anthropic.com"),
        dialect: Dialect::Anthropic,
        sdk: None,
    },
    Provider {
        name: GEMINI,
        key_variable: "GEMINI_API_KEY",
        url_variables: &["GOOGLE_GEMINI_BASE_URL"],
        url: Some("https://generativelanguage.googleapis.com"),
        dialect: Dialect::OpenAi,
        sdk: None,
    },
];

/// Gemini is called through OpenAI's API too. If Gemini is configured, the other providers with that API get only these
/// models, so that no prompt goes to the wrong company.
const OPENAI_MODELS: [&str; 11] = [
    "gpt-*",
    "chat*",
    "codex-*",
    "computer-use-*",
    "daybreak-*",
    "o*",
    "ft:*",
    "text-*",
    "dall-e-*",
    "whisper-*",
    "tts-*",
];

/// Further variables of the official SDKs. `up` does not use them.
const UNUSED: [&str; 7] = [
    "ANTHROPIC_AUTH_TOKEN",
    "ANTHROPIC_CUSTOM_HEADERS",
    "AZURE_OPENAI_AD_TOKEN",
    "GOOGLE_API_KEY",
    "OPENAI_API_VERSION",
    "OPENAI_ORG_ID",
    "OPENAI_PROJECT_ID",
];

/// For somebody who has started without a provider, and may have forgotten its key.
pub const NONE_IS_SET: &str = "no provider is set, so requests for models fail. Set OPENAI_API_KEY, ANTHROPIC_API_KEY or GEMINI_API_KEY, \
    or OPENAI_BASE_URL for a server of your own (docs/start/one-server.md). To limit your own API instead, run \
    `holdfast up --plan api` on an unused directory (docs/guides/own-api.md)";

/// For somebody who limits an ordinary API, and happens to have a provider's key in the environment.
pub const SHARES_UNIT: &str = "a provider is set, but the plan is for an ordinary API: each token of a model counts as one of the plan's \
    units, and has no price. If you do not want to forward to models, unset the provider's variables";

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
}

/// An upstream for each provider that has a key or a URL. `listen` is the gateway's own address.
pub fn from_environment(listen: SocketAddr) -> Outcome<Vec<Upstream>> {
    let mut upstreams = Vec::new();
    for Provider { name, key_variable, url_variables, url, dialect, sdk } in PROVIDERS {
        let url_from_variable = url_variables.iter().find_map(|name| Some((name, variable(name)?)));
        let url_of_sdk = sdk.filter(|_| url_from_variable.is_some());
        let key = variable(key_variable)
            .filter(|key| !is_holdfast_key(key, url_from_variable.as_ref().map_or("", |(_, url)| url)));
        let api_key_env = key.map_or("", |_| key_variable).to_owned();
        // A URL from the environment enables the provider, even without a key. A key alone enables it at its default
        // URL.
        let url = match (url_from_variable, url) {
            (Some((source, url)), _) => {
                check_url(source, &url, listen)?;
                url
            }
            (None, _) if api_key_env.is_empty() => continue,
            (None, Some(url)) => url.to_owned(),
            (None, None) => {
                return Err(config_failure(
                    format!("{key_variable} is set, but {} is not", url_variables[0]),
                    "Set both, or neither.",
                ));
            }
        };
        let mut upstream =
            Upstream { name: name.to_owned(), url, dialect, api_key_env, url_of_sdk, ..Upstream::default() };
        if dialect == Dialect::Anthropic {
            upstream.models_in_openai_api = vec!["claude-*".to_owned()];
        }
        if name == GEMINI {
            upstream.url = format!("{}/v1beta/openai", upstream.url.trim_end_matches('/'));
            upstream.models = vec!["gemini-*".to_owned()];
            let others = upstreams.iter_mut().filter(|other: &&mut Upstream| other.dialect == dialect);
            for other in others {
                other.models = OPENAI_MODELS.map(String::from).into();
            }
        }
        upstreams.push(upstream);
    }
    Ok(upstreams)
}

/// Checks a provider's URL from the environment variable `source`.
fn check_url(source: &str, url: &str, listen: SocketAddr) -> Outcome {
    let is_http = |url: &hyper::Uri| matches!(url.scheme_str(), Some("http" | "https"));
    let Some(url) = url.parse::<hyper::Uri>().ok().filter(is_http) else {
        return Err(config_failure(format!("{source} is no URL"), "It must begin with https:// or http://."));
    };
    if url.query().is_some() {
        return Err(config_failure(format!("{source} has a query"), "Remove the ? and all that follows it."));
    }
    if is_own_url(&url, listen) {
        return Err(config_failure(
            format!("{source} is the address of this gateway itself"),
            "Unset it for this command, or set it to the provider's URL.",
        ));
    }
    Ok(())
}

fn config_failure(problem: String, advice: &str) -> Failure {
    Failure::new(Kind::Configuration, problem).advise(advice)
}

/// Whether a key is that of a caller of Holdfast, which no provider may get. The tokens of Hugging Face have the same prefix.
fn is_holdfast_key(key: &str, url: &str) -> bool {
    let host =
        url.parse::<hyper::Uri>().ok().and_then(|url| Some(url.host()?.to_owned())).unwrap_or_default();
    key.starts_with("hf_") && ![".huggingface.co", ".huggingface.cloud"].iter().any(|end| host.ends_with(end))
}

/// A sentence for each variable of an SDK that is set, but that these upstreams do not use. `come_from_file`: the
/// upstreams come from the configuration file, so the URL variables are ignored too.
pub fn describe_ignored_variables(upstreams: &[Upstream], come_from_file: bool) -> Vec<String> {
    let keys = PROVIDERS.iter().map(|provider| provider.key_variable);
    let urls = PROVIDERS.iter().flat_map(|provider| provider.url_variables).filter(|_| come_from_file);
    let is_used = |name: &str| {
        upstreams.iter().any(|upstream| {
            let mut others = upstream.tenant_keys.values().chain(upstream.headers_env.values());
            upstream.api_key_env == name || others.any(|key_name| key_name == name)
        })
    };
    let sentence = |name: &str| {
        if is_used(name) {
            return None;
        }
        let why = match variable(name)? {
            value if value.starts_with("hf_") => "it has a key of Holdfast, not of a provider, by its prefix",
            _ if UNUSED.contains(&name) => {
                "`holdfast up` reads only the variables in docs/start/one-server.md"
            }
            _ => "the configuration file lists the upstreams; add this provider there",
        };
        Some(format!("{name} is not used: {why}"))
    };
    keys.chain(urls.copied()).chain(UNUSED).filter_map(sentence).collect()
}

/// Whether a URL leads to `listen`. The shell of somebody who has tried the gateway as a caller has such a URL.
fn is_own_url(url: &hyper::Uri, listen: SocketAddr) -> bool {
    let port = url.port_u16().unwrap_or(if url.scheme_str() == Some("https") { 443 } else { 80 });
    // A socket binds only to an address of this machine.
    let reaches = |at: SocketAddr| {
        at.ip() == listen.ip()
            || at.ip().is_unspecified()
            || (listen.ip().is_unspecified() && UdpSocket::bind((at.ip(), 0)).is_ok())
    };
    port == listen.port()
        && format!("{}:{port}", url.host().unwrap_or_default())
            .to_socket_addrs()
            .into_iter()
            .flatten()
            .any(reaches)
}
