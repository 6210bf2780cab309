//! Finds providers by the environment variables of their official SDKs.

use std::net::{SocketAddr, ToSocketAddrs, UdpSocket};

use holdfast_gateway::{Dialect, Upstream};

use crate::failure::{Failure, Kind, Outcome};

struct Provider {
    /// The upstream's name. It is part of the ids that callers have, so it never changes.
    name: &'static str,
    key_variable: &'static str,
    url_variables: &'static [&'static str],
    /// The URL if no variable has one.
    url: Option<&'static str>,
    dialect: Dialect,
}

const GEMINI: &str = "gemini";

const PROVIDERS: [Provider; 4] = [
    Provider {
        name: "openai",
        key_variable: "OPENAI_API_KEY",
        url_variables: &["OPENAI_BASE_URL", "OPENAI_API_BASE"],
        url: Some("https://api.openai.com/v1"),
        dialect: Dialect::OpenAi,
    },
    Provider {
        name: "azure",
        key_variable: "AZURE_OPENAI_API_KEY",
        url_variables: &["AZURE_OPENAI_ENDPOINT"],
        url: None,
        dialect: Dialect::OpenAi,
    },
    Provider {
        name: "anthropic",
        key_variable: "ANTHROPIC_API_KEY",
        url_variables: &["ANTHROPIC_BASE_URL"],
        url: Some("https://api.anthropic.com"),
        dialect: Dialect::Anthropic,
    },
    Provider {
        name: GEMINI,
        key_variable: "GEMINI_API_KEY",
        url_variables: &["GOOGLE_GEMINI_BASE_URL"],
        url: Some("https://generativelanguage.googleapis.com"),
        dialect: Dialect::OpenAi,
    },
];

/// Gemini shares OpenAI's API. Beside it, the others get only these models, so that no prompt goes to the wrong company.
const OPENAI_MODELS: [&str; 8] =
    ["gpt-*", "chatgpt-*", "o*", "ft:*", "text-*", "dall-e-*", "whisper-*", "tts-*"];

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
}

/// An upstream for each provider that has a key or a URL. `listen` is the gateway's own address.
pub fn from_environment(listen: SocketAddr) -> Outcome<Vec<Upstream>> {
    let wrong = |problem: String, advice: &str| Failure::new(Kind::Configuration, problem).advise(advice);
    let mut upstreams = Vec::new();
    for Provider { name, key_variable, url_variables, url, dialect } in PROVIDERS {
        let given = url_variables.iter().find_map(|name| Some((name, variable(name)?)));
        let api_key_env = variable(key_variable).map_or("", |_| key_variable).to_owned();
        let url = match (given, url) {
            (Some((source, url)), _) => match url
                .parse::<hyper::Uri>()
                .ok()
                .filter(|url| matches!(url.scheme_str(), Some("http" | "https")))
            {
                None => {
                    return Err(wrong(
                        format!("{source} is no URL"),
                        "It must begin with https:// or http://.",
                    ));
                }
                Some(url) if is_own(&url, listen) => {
                    return Err(wrong(
                        format!("{source} is the address of this gateway itself"),
                        "Unset it for this command, or set it to the provider's URL.",
                    ));
                }
                Some(_) => url,
            },
            (None, _) if api_key_env.is_empty() => continue,
            (None, Some(url)) => url.to_owned(),
            (None, None) => {
                return Err(wrong(
                    format!("{key_variable} is set, but {} is not", url_variables[0]),
                    "Set both, or neither.",
                ));
            }
        };
        let mut upstream =
            Upstream { name: name.to_owned(), url, dialect, api_key_env, ..Upstream::default() };
        if name == GEMINI {
            upstream.url = format!("{}/v1beta/openai", upstream.url.trim_end_matches('/'));
            upstream.models = vec!["gemini-*".to_owned()];
            let others = upstreams.iter_mut().filter(|other: &&mut Upstream| other.dialect == dialect);
            others.for_each(|other| other.models = OPENAI_MODELS.map(String::from).into());
        }
        upstreams.push(upstream);
    }
    let advice = "Set OPENAI_API_KEY, ANTHROPIC_API_KEY or GEMINI_API_KEY, or OPENAI_BASE_URL for a server of your own (docs/start/one-server.md).";
    if upstreams.is_empty() { Err(wrong("no provider is set".to_owned(), advice)) } else { Ok(upstreams) }
}

/// Whether a URL leads to `listen`. The shell of somebody who has tried the gateway as a caller has such a URL.
fn is_own(url: &hyper::Uri, listen: SocketAddr) -> bool {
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
