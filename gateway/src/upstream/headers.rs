//! Which headers and query parameters are forwarded.

use std::borrow::Cow;

use axum::http::header::{self, HeaderMap, HeaderName, HeaderValue};
use axum::http::uri::PathAndQuery;
use holdfast_proto::ledger::plan::LABELS_HEADER;
use percent_encoding::percent_decode_str;

use crate::llm::APIS;

/// Headers that are not forwarded: those of one connection (RFC 9110, 7.6.1), and those that the gateway writes itself.
const OWN_HEADERS: [HeaderName; 14] = [
    header::CONNECTION,
    header::PROXY_AUTHENTICATE,
    header::PROXY_AUTHORIZATION,
    header::TE,
    header::TRAILER,
    header::TRANSFER_ENCODING,
    header::UPGRADE,
    header::CONTENT_LENGTH,
    header::HOST,
    header::EXPECT,
    // The gateway reads answers, and cannot read compressed ones.
    header::ACCEPT_ENCODING,
    // The caller's credential is for the gateway only.
    header::AUTHORIZATION,
    header::COOKIE,
    header::SET_COOKIE,
];

/// Prefixes of headers that concern only caller and gateway, or only gateway and provider. Each API adds its own.
const PRIVATE_PREFIXES: [&str; 10] = [
    // Orders for an nginx in front of the gateway.
    "x-accel-",
    "x-tenant",
    "x-user",
    LABELS_HEADER,
    "x-holdfast-wait-",
    "x-ratelimit-",
    "ratelimit",
    "x-quota-",
    "idempotency-key",
    "x-goog-user-project",
];

/// Prefixes of the headers in which front ends and proxies say who the person is, or where.
const PERSONAL_PREFIXES: [&str; 16] = [
    "forwarded",
    "x-forwarded-",
    "x-real-ip",
    "true-client-ip",
    "remote-",
    "x-openwebui-",
    "x-auth-request-",
    "x-authentik-",
    "x-pomerium-",
    "x-webauth-",
    "cf-",
    "tailscale-",
    "x-amzn-oidc-",
    "x-goog-iap-",
    "x-ms-client-principal",
    "x-ms-token-",
];

/// Words in the names of other such headers.
const PERSONAL_WORDS: [&str; 5] = ["user", "userid", "username", "email", "groups"];

/// Prefixes of headers in which a provider gives orders about its own site. A browser would apply them to the gateway's.
const SITE_PREFIXES: [&str; 10] = [
    "strict-transport-security",
    "alt-svc",
    "clear-site-data",
    "public-key-pins",
    "expect-ct",
    "accept-ch",
    "nel",
    "report-to",
    "reporting-endpoints",
    "access-control-",
];

/// Prefixes of request headers that belong to a cloud's signature, choose a price, or can hide the usage in a response.
const CLOUD_PREFIXES: [&str; 6] = [
    "x-amz-",
    "x-amzn-bedrock-service-tier",
    "x-amzn-bedrock-performanceconfig-",
    "x-vertex-ai-",
    "x-goog-fieldmask",
    "x-ms-service-tier",
];

/// Ends of the names of headers and query parameters that carry secrets, without punctuation: `X-Api-Key`, `access_token`.
const SECRET_ENDS: [&str; 14] = [
    "key",
    "token",
    "secret",
    "password",
    "credential",
    "credentials",
    "signature",
    "sig",
    "auth",
    "authorization",
    "cookie",
    "jwt",
    "assertion",
    "oidcdata",
];

/// The headers that are forwarded, in either direction.
fn filter_forwarded(headers: &HeaderMap) -> impl Iterator<Item = (&HeaderName, &HeaderValue)> {
    // The `Connection` header lists other headers that are only for that connection.
    let listed = headers.get_all(header::CONNECTION).iter().filter_map(|value| value.to_str().ok());
    let listed: Vec<&str> = listed.flat_map(|value| value.split(',')).map(str::trim).collect();
    headers.iter().filter(move |(name, _)| {
        !OWN_HEADERS.contains(name)
            && !is_private(name.as_str())
            && !listed.iter().any(|listed| listed.eq_ignore_ascii_case(name.as_str()))
    })
}

fn is_private(name: &str) -> bool {
    let has_one_of = |prefixes: &[&str]| prefixes.iter().any(|prefix| name.starts_with(prefix));
    has_one_of(&PRIVATE_PREFIXES) || APIS.iter().any(|api| has_one_of(api.private_headers))
}

fn names_person(name: &str) -> bool {
    PERSONAL_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
        || (!name.ends_with("user-agent")
            && name.split(['-', '_']).any(|word| PERSONAL_WORDS.contains(&word)))
}

/// Whether a header of a request has the prefix of an API, and is not one of those that say how to read the request.
fn may_choose_account(name: &str) -> bool {
    let mut known = APIS.iter().map(|api| api.request_headers);
    CLOUD_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
        || known.any(|(prefix, kept)| name.strip_prefix(prefix).is_some_and(|rest| !kept.contains(&rest)))
}

/// Whether a header or a query parameter may choose the model at some upstream: `model`, `models[]`, `azureml-model-deployment`.
pub(crate) fn names_model(name: &str) -> bool {
    let is_one =
        |word: &str| ["model", "models", "deployment"].iter().any(|known| word.eq_ignore_ascii_case(known));
    let mut words = name.rsplit(|char: char| !char.is_ascii_alphabetic()).filter(|word| !word.is_empty());
    words
        .find(|word| !word.eq_ignore_ascii_case("id") && !word.eq_ignore_ascii_case("name"))
        .is_some_and(is_one)
}

/// The headers of a request that go upstream: without the caller's secrets and name, and without a say in the model or the platform's account.
pub(crate) fn for_upstream(headers: &HeaderMap) -> HeaderMap {
    let public = filter_forwarded(headers).filter(|(name, _)| {
        let name = name.as_str();
        !(names_secret(name) || names_person(name) || may_choose_account(name) || names_model(name))
    });
    public.map(|(name, value)| (name.clone(), value.clone())).collect()
}

/// The headers of an answer that go to the caller, with room for the gateway's own.
pub(crate) fn for_caller(headers: &HeaderMap) -> HeaderMap {
    let mut passed = HeaderMap::with_capacity(headers.keys_len() + 9);
    for (name, value) in filter_forwarded(headers)
        .filter(|(name, _)| !SITE_PREFIXES.iter().any(|prefix| name.as_str().starts_with(prefix)))
    {
        passed.append(name, value.clone());
    }
    passed
}

/// The path and the query without the caller's secrets.
pub(crate) fn address(requested: &PathAndQuery) -> Cow<'_, str> {
    let is_secret = |pair: &&str| {
        let name = pair.split_once('=').map_or(*pair, |(name, _)| name);
        names_secret(&percent_decode_str(name).decode_utf8_lossy())
    };
    let Some(query) = requested.query().filter(|query| query.split('&').any(|pair| is_secret(&pair))) else {
        return Cow::Borrowed(requested.as_str());
    };
    let kept: Vec<&str> = query.split('&').filter(|pair| !is_secret(pair)).collect();
    let mark = if kept.is_empty() { "" } else { "?" };
    Cow::Owned(format!("{}{mark}{}", requested.path(), kept.join("&")))
}

/// Whether a header or a query parameter with this name carries a secret.
fn names_secret(name: &str) -> bool {
    let backwards =
        name.bytes().rev().filter(u8::is_ascii_alphanumeric).map(|letter| letter.to_ascii_lowercase());
    let ends_with = |end: &str| backwards.clone().take(end.len()).eq(end.bytes().rev());
    // `page_token` is a position in a list, and `metadata[key]` is a filter.
    SECRET_ENDS.into_iter().any(ends_with) && !ends_with("pagetoken") && !name.contains('[')
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn credentials_and_headers_of_the_connection_are_not_forwarded() {
        let mut headers = HeaderMap::new();
        let all = [
            ("authorization", "Bearer secret"),
            ("cookie", "a"),
            ("connection", "close, X-Once"),
            ("x-once", "1"),
            ("x-tenant", "acme"),
            ("x-holdfast-labels", "run=1"),
            ("idempotency-key", "k"),
            ("x-ratelimit-remaining-tokens", "9"),
            ("anthropic-ratelimit-tokens-remaining", "9"),
            ("anthropic-organization-id", "o"),
            ("accept-encoding", "gzip"),
            ("content-type", "application/json"),
            ("traceparent", "00-1-2-3"),
            ("tracestate", "a=1"),
            ("baggage", "key=1"),
            ("anthropic-beta", "b"),
            ("request-id", "req_1"),
        ];
        for (name, value) in all {
            headers.insert(name, value.parse().unwrap());
        }
        let passed = for_caller(&headers);
        let names: Vec<_> = passed.keys().map(HeaderName::as_str).collect();
        assert_eq!(
            names,
            ["content-type", "traceparent", "tracestate", "baggage", "anthropic-beta", "request-id"]
        );
    }

    #[test]
    fn the_provider_does_not_learn_who_the_person_is() {
        let passes = |name: &'static str| {
            let headers =
                HeaderMap::from_iter([(HeaderName::from_static(name), HeaderValue::from_static("a"))]);
            !for_upstream(&headers).is_empty()
        };
        for personal in [
            "x-openwebui-user-name",
            "x-openwebui-chat-id",
            "x-forwarded-email",
            "x-forwarded-for",
            "x-auth-request-preferred-username",
            "remote-name",
            "cf-access-authenticated-user-email",
            "x-goog-authenticated-user-id",
            "x-amzn-oidc-identity",
            "x-ms-client-principal-name",
            "tailscale-user-login",
            "x-my-chat-userid",
        ] {
            assert!(!passes(personal), "{personal}");
        }
        for other in [
            "user-agent",
            "x-ms-useragent",
            "x-goog-user-agent",
            "x-stainless-lang",
            "x-run-id",
            "session-id",
        ] {
            assert!(passes(other), "{other}");
        }
    }

    #[test]
    fn names_of_secrets_are_known() {
        for secret in [
            "api-key",
            "X-Api-Key",
            "x-goog-api-key",
            "key",
            "api_key",
            "access_token",
            "x-forwarded-access-token",
            "x-amz-security-token",
            "X-Amz-Signature",
            "x-auth-token",
            "cf-access-jwt-assertion",
            "x-original-authorization",
            "ocp-apim-subscription-key",
        ] {
            assert!(names_secret(secret), "{secret}");
        }
        for other in [
            "api-version",
            "page_token",
            "pageToken",
            "metadata[key]",
            "after",
            "content-type",
            "openai-beta",
            "x-stainless-lang",
            "",
        ] {
            assert!(!names_secret(other), "{other}");
        }
    }
}
