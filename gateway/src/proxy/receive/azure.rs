//! The paths of clients for Azure OpenAI, such as `AzureOpenAI` of OpenAI's SDKs. Behind `/openai`, they send the usual paths in
//! three forms:
//!
//! | Azure's path | stands for |
//! | --- | --- |
//! | `/openai/deployments/NAME/chat/completions` | `/v1/chat/completions` with the model `NAME` |
//! | `/openai/v1/chat/completions` | `/v1/chat/completions` |
//! | `/openai/responses` | `/v1/responses` |
//!
//! The gateway rewrites such a request before it reads anything else of it. So routes, limits, prices, the ids of stored objects
//! and all digests are those of the usual path.

use axum::extract::Request;
use axum::http::Uri;
use axum::http::request::Parts;
use bytes::Bytes;
use percent_encoding::percent_decode_str;

use super::path::{find_creating_rule, is_plain};
use crate::config::PathRule;
use crate::llm::Body;

/// The maximum number of segments of a deployment's name. At Azure it has one, but models of other providers have names such as
/// `org/model`.
const NAME_SEGMENTS_MAX: usize = 8;

/// The deployment that the path of a request has named. As at Azure, it decides which model answers, whatever the body says.
#[derive(Clone)]
struct Deployment(String);

/// Rewrites a request for one of Azure's paths to the forwarded path that it stands for. Returns whether it has done so.
pub(crate) fn rewrite_to_usual_path(request: &mut Request, rules: &[PathRule]) -> bool {
    let Some((path, deployment)) = usual_path(request.uri().path(), rules) else { return false };
    let query = without_version(request.uri().query().unwrap_or_default());
    let Ok(usual) = format!("{path}{query}").parse::<Uri>() else { return false };
    *request.uri_mut() = usual;
    if let Some(deployment) = deployment {
        request.extensions_mut().insert(deployment);
    }
    true
}

/// Whether the gateway forwards this path of Azure's.
pub(super) fn is_forwarded(path: &str, rules: &[PathRule]) -> bool {
    usual_path(path, rules).is_some()
}

/// The deployment in a path that is forwarded as it is.
pub(crate) fn deployment_in(path: &str) -> Option<String> {
    let path = percent_decode_str(path).decode_utf8_lossy();
    Some(path.split_once("/openai/deployments/")?.1.split('/').next()?.to_owned())
}

/// The body of a request with its deployment as the model. A body that is not a JSON object, such as an upload, stays as it is.
pub(super) fn with_model(head: &Parts, bytes: Bytes) -> Bytes {
    let Some(Deployment(name)) = head.extensions.get() else { return bytes };
    let Ok(mut body) = Body::from_bytes(bytes.clone()) else { return bytes };
    if body.read::<String>("model").is_ok_and(|model| model.as_ref() == Some(name)) {
        return bytes;
    }
    body.set("model", name);
    body.to_bytes()
}

/// The forwarded path that one of Azure's paths stands for, with the deployment that it names.
fn usual_path(azure_path: &str, rules: &[PathRule]) -> Option<(String, Option<Deployment>)> {
    let rest = azure_path.strip_prefix("/openai/")?;
    if !is_plain(azure_path) {
        return None;
    }
    let has_rule =
        |path: &str| rules.iter().any(|rule| rule.covers(path)) || find_creating_rule(path, rules).is_some();
    let Some(named) = rest.strip_prefix("deployments/") else {
        let path = format!("/v1/{}", rest.trim_prefix("v1/"));
        return has_rule(&path).then_some((path, None));
    };
    named.match_indices('/').take(NAME_SEGMENTS_MAX).find_map(|(end, _)| {
        let path = format!("/v1{}", &named[end..]);
        let name = percent_decode_str(&named[..end]).decode_utf8_lossy().into_owned();
        has_rule(&path).then_some((path, Some(Deployment(name))))
    })
}

/// A query with its `?` and without Azure's `api-version`, since the upstream has a version of its own.
fn without_version(query: &str) -> String {
    let is_version = |pair: &str| pair.split('=').next() == Some("api-version");
    let kept: Vec<&str> = query.split('&').filter(|pair| !pair.is_empty() && !is_version(pair)).collect();
    if kept.is_empty() { String::new() } else { format!("?{}", kept.join("&")) }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use axum::body::Body as Anything;

    use super::*;
    use crate::config::GatewayConfig;

    /// The address and the body of a request, as the gateway reads them.
    fn read(azure_path: &str, body: &'static str) -> Option<(String, String)> {
        let mut request = axum::http::Request::post(azure_path).body(Anything::empty()).unwrap();
        let is_azures = rewrite_to_usual_path(&mut request, &GatewayConfig::default().forwarded());
        let (head, _) = request.into_parts();
        let body = with_model(&head, Bytes::from_static(body.as_bytes()));
        is_azures.then(|| (head.uri.to_string(), String::from_utf8(body.to_vec()).unwrap()))
    }

    #[test]
    fn azures_paths_stand_for_the_usual_ones() {
        let address = |azure_path: &str| read(azure_path, "").map(|(address, _)| address);
        for (azure_path, usual) in [
            ("/openai/deployments/large/chat/completions?api-version=2024-10-21", "/v1/chat/completions"),
            ("/openai/deployments/large/completions", "/v1/completions"),
            ("/openai/deployments/large/embeddings?a=1&api-version=x&&b", "/v1/embeddings?a=1&b"),
            ("/openai/v1/chat/completions?api-version=preview", "/v1/chat/completions"),
            ("/openai/responses?api-version=2025-03-01-preview", "/v1/responses"),
            ("/openai/models?", "/v1/models"),
            ("/openai/v1/models/large?xapi-version=1", "/v1/models/large?xapi-version=1"),
        ] {
            assert_eq!(address(azure_path).as_deref(), Some(usual), "{azure_path}");
        }
        for other in [
            "/v1/chat/completions",
            "/openai",
            "/openai/",
            "/openai/v1",
            "/openai/videos",
            "/openai/deployments",
            "/openai/deployments/large",
            "/openai/deployments/chat/completions/",
            "/openai/deployments//chat/completions",
            "/openai/deployments/../chat/completions",
            "/openai/deployments/%2e%2e/chat/completions",
            "/openai/v1/models/../files",
            "/openai/v1/v1/chat/completions",
            "/OpenAI/v1/chat/completions",
        ] {
            assert_eq!(address(other), None, "{other}");
        }
        assert_eq!(address(&format!("/openai/deployments{}", "/a".repeat(10_000))), None);
    }

    #[test]
    fn the_deployment_is_the_model() {
        let body =
            |name: &str, body| read(&format!("/openai/deployments/{name}/chat/completions"), body).unwrap().1;
        assert_eq!(body("large", r#"{"user":"u"}"#), r#"{"model":"large","user":"u"}"#);
        assert_eq!(body("large", r#"{"model":"gpt-4o"}"#), r#"{"model":"large"}"#);
        assert_eq!(body("large", r#"{"model":7}"#), r#"{"model":"large"}"#);
        assert_eq!(body("org/model", "{}"), r#"{"model":"org/model"}"#);
        assert_eq!(body("org%2Fmodel%201", "{}"), r#"{"model":"org/model 1"}"#);
        // A body that already names the model stays as it is. So its digest is the same as on the usual path.
        for same in [r#"{"user": "u", "model": "large"}"#, "--boundary", ""] {
            assert_eq!(body("large", same), same);
        }
        let (_, unnamed) = read("/openai/v1/chat/completions", r#"{"model": "gpt-4o"}"#).unwrap();
        assert_eq!(unnamed, r#"{"model": "gpt-4o"}"#);
    }
}
