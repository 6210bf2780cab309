//! The settings for the headers that an upstream gets: its own ones, and those of callers that the operator lets pass. No
//! message here contains a value.

use std::collections::BTreeMap;

use axum::http::header::{self, HeaderName, HeaderValue};

use super::{ApiKey, Source, Upstream, is_azure_url};
use crate::llm::Api;

/// The headers of one connection (RFC 9110, 7.6.1), and those that the gateway writes for each message.
pub(crate) const TRANSPORT_HEADERS: [HeaderName; 11] = [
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
];

const SIGNATURE_HEADERS: [&str; 3] = ["x-amz-date", "x-amz-content-sha256", "x-amz-security-token"];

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

/// Whether a header or a query parameter with this name carries a secret.
pub(crate) fn names_secret(name: &str) -> bool {
    let backwards =
        name.bytes().rev().filter(u8::is_ascii_alphanumeric).map(|letter| letter.to_ascii_lowercase());
    let ends_with = |end: &str| backwards.clone().take(end.len()).eq(end.bytes().rev());
    // `page_token` is a position in a list, and `metadata[key]` is a filter.
    SECRET_ENDS.into_iter().any(ends_with) && !ends_with("pagetoken") && !name.contains('[')
}

/// A header that a setting may name.
pub(crate) fn parse_header_name(text: &str) -> Result<HeaderName, String> {
    let name =
        HeaderName::try_from(text).map_err(|_| "must be the name of a header, without a colon or spaces")?;
    if text.contains('*') {
        return Err("has a pattern; write the whole name of a header".to_owned());
    }
    let describes_body = name == header::CONTENT_TYPE || name == header::CONTENT_ENCODING;
    if describes_body || TRANSPORT_HEADERS.contains(&name) || SIGNATURE_HEADERS.contains(&name.as_str()) {
        return Err("is a header that the gateway handles itself; remove it".to_owned());
    }
    Ok(name)
}

pub(crate) fn parse_header_value(text: &str) -> Result<HeaderValue, String> {
    let value =
        HeaderValue::try_from(text.trim()).ok().filter(|value| !value.is_empty() && value.to_str().is_ok());
    value.ok_or_else(|| "must be one line of ASCII characters, and not empty".to_owned())
}

impl Upstream {
    /// The headers with a secret value, and where each value is.
    pub(crate) fn header_sources(&self) -> impl Iterator<Item = (&String, Source<'_>)> {
        let variables = self.headers_env.iter().map(|(name, variable)| (name, Source::Variable(variable)));
        variables.chain(self.headers_file.iter().map(|(name, path)| (name, Source::File(path))))
    }

    /// Whether the identity or the API key is sent in this header.
    fn has_credential_in(&self, name: &HeaderName) -> bool {
        let is_azure = self.url.parse().is_ok_and(|url| is_azure_url(&url));
        let find_key_header = |api: &Api| match api.key_header {
            Some(of_api) if self.hosted.is_none() => of_api,
            None if is_azure => "api-key",
            _ => "authorization",
        };
        (self.identity.is_some() && name == header::AUTHORIZATION)
            || (self.api_key_source().is_some()
                && self.dialect.apis().iter().any(|api| name == find_key_header(api)))
    }

    /// Calls `say` with the key and the text of each problem.
    pub(super) fn check_headers(&self, mut say: impl FnMut(&str, String)) {
        let mut keys_by_header = BTreeMap::new();
        let mut check = |key: String, name: &str, other_problem: Option<String>| {
            let problem =
                match (parse_header_name(name), keys_by_header.insert(name.to_lowercase(), key.clone())) {
                    (Err(problem), _) => Some(problem),
                    (_, Some(earlier)) => Some(format!("is the same header as {earlier}; keep one of them")),
                    (Ok(name), _) if self.has_credential_in(&name) => Some(
                        "is the header of the upstream's API key or identity; keep one of them".to_owned(),
                    ),
                    _ => other_problem,
                };
            if let Some(problem) = problem {
                say(&key, problem);
            }
        };
        for (name, value) in &self.headers {
            let secret = names_secret(name)
                .then(|| "has the name of a secret; move it to headers_env or headers_file".to_owned());
            let variable = value
                .contains("${")
                .then(|| "names a variable, which is not expanded; use headers_env".to_owned());
            check(format!("headers.{name}"), name, secret.or(variable).or(parse_header_value(value).err()));
        }
        for (name, source) in self.header_sources() {
            let value = ApiKey::read(source).and_then(|secret| {
                parse_header_value(secret.plain.to_str().unwrap_or_default())
                    .map_err(|problem| format!("{source} {problem}"))
            });
            check(format!("{}.{name}", source.key("headers_env", "headers_file")), name, value.err());
        }
        for (at, name) in self.pass_headers.iter().enumerate() {
            let secret = names_secret(name)
                .then(|| "has the name of a secret, and callers' secrets never pass; remove it".to_owned());
            check(format!("pass_headers[{at}]"), name, secret);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
