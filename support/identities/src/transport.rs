//! Makes the HTTP calls and reads the files that are needed to fetch one cloud credential.
//!
//! The errors of the signing library may quote a response. So they are never shown: this module notes what went wrong in its own words.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use holdfast_config::{Suspects, cut_secrets};
use holdfast_https::{Pool, SendError};
use http_body_util::{BodyExt, Full, Limited};
use hyper::{Request, Response, Uri};
use parking_lot::Mutex;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqsign_core::{Context, Error, FileRead, HttpSend, OsEnv, ProvideCredential};
use serde_json::Value;

use crate::crypto::AwsLc;
use crate::settings::IdentitySource;

/// The largest response, and the largest file.
const BYTES_MAX: usize = 1 << 20;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const ERROR_CODE_BYTES_MAX: usize = 40;

/// All but the unreserved characters of RFC 3986.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

pub(crate) const NO_CREDENTIAL: &str = "the response has no usable credential";

#[derive(Clone, Debug)]
pub(crate) struct Transport {
    source: IdentitySource,
    /// Replaces the address of each request.
    address: Option<Uri>,
    last_problem: Arc<Mutex<Option<String>>>,
}

pub(crate) fn encode(text: impl AsRef<str>) -> String {
    utf8_percent_encode(text.as_ref(), ENCODED).to_string()
}

/// A query, or the body of a form.
pub(crate) fn encode_pairs<T: AsRef<str>>(pairs: impl IntoIterator<Item = (T, T)>) -> String {
    pairs
        .into_iter()
        .map(|(name, value)| format!("{}={}", encode(name), encode(value)))
        .collect::<Vec<_>>()
        .join("&")
}

/// Whether traffic to this address stays on this machine or with its host.
fn is_local(url: &Uri) -> bool {
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    match host.parse() {
        Ok(IpAddr::V4(address)) => address.is_loopback() || address.is_link_local(),
        Ok(IpAddr::V6(address)) => address.is_loopback() || address.segments()[..2] == [0xfd00, 0xec2],
        Err(_) => host == "localhost",
    }
}

pub(crate) fn check_endpoint(endpoint: &str, source: IdentitySource) -> Result<(), &'static str> {
    let url: Uri = endpoint.parse().unwrap_or_default();
    let has_plain_host = url.authority().is_some_and(|server| !server.as_str().contains('@'));
    let scheme = if has_plain_host { url.scheme_str() } else { None };
    match scheme {
        Some("https") => Ok(()),
        Some("http") if source.is_local() || is_local(&url) => Ok(()),
        Some("http") => Err("must begin with https://, since it gets a secret"),
        _ => Err("must be a URL with http:// or https://, without a user or a password"),
    }
}

/// The text of a file with a secret. This blocks.
pub(crate) fn read_file(path: &str) -> Result<String, String> {
    // People also put the content of Google's file into the variable for its path.
    if path.contains(['{', '\n']) {
        return Err("must be the path of a file, not its content".to_owned());
    }
    let unreadable =
        |why: String| format!("the file {} cannot be read: {why}", cut_secrets(path, Suspects::Keys));
    let found = std::fs::metadata(path).map_err(|error| unreadable(error.to_string()))?;
    if !found.is_file() || !(1..=BYTES_MAX as u64).contains(&found.len()) {
        return Err(unreadable(format!("it must be a regular file of 1 to {BYTES_MAX} bytes")));
    }
    let bytes = std::fs::read(path).map_err(|error| unreadable(error.to_string()))?;
    Ok(holdfast_config::decode(bytes).map_err(unreadable)?.trim().to_owned())
}

pub(crate) async fn load_file(path: &str) -> Result<String, String> {
    let path = path.to_owned();
    tokio::task::spawn_blocking(move || read_file(&path)).await.map_err(|error| error.to_string())?
}

/// The code in an error of a token service, such as `invalid_client` or `AccessDenied`. Tokens have digits or punctuation, and codes do not.
fn find_error_code(body: &[u8]) -> Option<String> {
    let text = std::str::from_utf8(body).ok()?;
    let json: Value = serde_json::from_str(text).unwrap_or_default();
    let in_json = ["/error", "/error/status", "/error/code", "/code", "/Code"]
        .iter()
        .find_map(|path| json.pointer(path)?.as_str());
    let code = in_json.or_else(|| Some(text.split_once("<Code>")?.1.split_once("</Code>")?.0))?;
    let is_plain = code.len() < ERROR_CODE_BYTES_MAX
        && code.bytes().all(|byte| byte.is_ascii_alphabetic() || byte == b'_');
    // Microsoft's documentation explains errors by this number.
    let number =
        json["error_codes"][0].as_u64().map(|number| format!(", AADSTS{number}")).unwrap_or_default();
    is_plain.then(|| format!("{code}{number}"))
}

impl Transport {
    pub(crate) fn new(source: IdentitySource) -> Self {
        Transport { source, address: None, last_problem: Arc::default() }
    }

    pub(crate) fn with_address(&self, address: Uri) -> Self {
        Transport { address: Some(address), ..self.clone() }
    }

    /// Any status but 200 is an error, also a redirect.
    pub(crate) async fn send(&self, mut request: Request<Bytes>) -> Result<Response<Bytes>, String> {
        let url = self.address.as_ref().unwrap_or(request.uri()).clone();
        let host = url.host().unwrap_or_default();
        check_endpoint(&url.to_string(), self.source)
            .map_err(|problem| format!("the address of {host} {problem}"))?;
        let mut pool = Pool::new(url.clone(), CONNECT_TIMEOUT);
        if self.source.is_local() || is_local(&url) {
            pool = pool.without_proxy();
        }
        let target = url.query().map_or(url.path().to_owned(), |query| format!("{}?{query}", url.path()));
        *request.uri_mut() = target.parse().unwrap_or_default();
        let sent = pool.send(request.map(Full::new)).await;
        let (head, body) = sent
            .map_err(|(SendError::NotSent(why) | SendError::Lost(why))| {
                format!("{host} does not answer: {why}")
            })?
            .into_parts();
        let body = Limited::new(body, BYTES_MAX).collect().await;
        let body =
            body.map_err(|error| format!("the response of {host} cannot be read: {error}"))?.to_bytes();
        if head.status != 200 {
            let code = find_error_code(&body).map(|code| format!(" ({code})")).unwrap_or_default();
            return Err(format!("{host} answers {}{code}", head.status.as_u16()));
        }
        // The library panics if a lifetime overflows its clock.
        let lifetime_s =
            serde_json::from_slice::<Value>(&body).ok().and_then(|json| json["expires_in"].as_u64());
        if lifetime_s > Some(u32::MAX.into()) {
            return Err(NO_CREDENTIAL.to_owned());
        }
        Ok(Response::from_parts(head, body))
    }

    /// Runs a provider of the library. It gets no way to run a command.
    pub(crate) async fn run<P: ProvideCredential>(&self, provider: P) -> Result<P::Credential, String> {
        let context = Context::new()
            .with_http_send(self.clone())
            .with_file_read(self.clone())
            .with_env(OsEnv)
            .with_crypto(AwsLc);
        let problem = match provider.provide_credential(&context).await {
            Ok(Some(credential)) => return Ok(credential),
            Ok(None) => NO_CREDENTIAL.to_owned(),
            Err(error) => format!("there is no usable credential ({})", error.kind()),
        };
        Err(self.last_problem.lock().take().unwrap_or(problem))
    }

    fn record_problem(&self, problem: String) -> Error {
        *self.last_problem.lock() = Some(problem.clone());
        Error::unexpected(problem)
    }
}

impl HttpSend for Transport {
    async fn http_send(&self, request: Request<Bytes>) -> reqsign_core::Result<Response<Bytes>> {
        self.send(request).await.map_err(|problem| self.record_problem(problem))
    }
}

impl FileRead for Transport {
    async fn file_read(&self, path: &str) -> reqsign_core::Result<Vec<u8>> {
        load_file(path).await.map(String::into_bytes).map_err(|problem| self.record_problem(problem))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_code_of_an_error_is_shown() {
        for (body, code) in [
            (r#"{"error":"invalid_client","error_codes":[700213]}"#, Some("invalid_client, AADSTS700213")),
            (r#"{"error":{"code":403,"status":"PERMISSION_DENIED"}}"#, Some("PERMISSION_DENIED")),
            ("<Error><Code>AccessDenied</Code><Message>secret</Message></Error>", Some("AccessDenied")),
            (r#"{"error":"eyJh.eyJz.c2ln"}"#, None),
            ("secret", None),
        ] {
            assert_eq!(find_error_code(body.as_bytes()).as_deref(), code);
        }
    }
}
