//! Bedrock may answer a path that it does not have with status 200 and an error in the body. For lists of models and token
//! counts, which many providers lack, that is an ordinary 404.

use axum::http::request::Parts;
use axum::http::{Method, Response, StatusCode};
use holdfast_https::PooledBody;
use serde_json::Value;

use super::MODELS_PATH;

/// The error is shorter than this.
const ERROR_BYTES_MAX: usize = 256;

/// Whether a path takes the body of a request for a model, and only counts its tokens.
pub(crate) fn counts_tokens(path: &str) -> bool {
    path.ends_with("/messages/count_tokens") || path.ends_with("/responses/input_tokens")
}

/// Whether a request is about models or counts tokens.
pub(crate) fn is_optional_call(head: &Parts) -> bool {
    let path = head.uri.path();
    let is_about_models =
        path.strip_prefix(MODELS_PATH).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
    (is_about_models && head.method == Method::GET) || counts_tokens(path)
}

/// Whether a status can mean that the upstream lacks such a path, or that the credential is only for chats.
pub(crate) fn may_lack_path(status: u16) -> bool {
    matches!(status, 403..=405 | 501)
}

pub(super) async fn correct_status(mut response: Response<PooledBody>) -> Response<PooledBody> {
    if response.status() != StatusCode::OK {
        return response;
    }
    let mut beginning = Vec::new();
    while let Some(bytes) = response.body_mut().peek().await {
        if beginning.len() + bytes.len() > ERROR_BYTES_MAX {
            return response;
        }
        beginning.extend_from_slice(&bytes);
    }
    let document: Value = serde_json::from_slice(&beginning).unwrap_or_default();
    let kind = document["Output"]["__type"].as_str().or(document["__type"].as_str());
    if kind.is_some_and(|kind| kind.ends_with("UnknownOperationException")) {
        *response.status_mut() = StatusCode::NOT_FOUND;
    }
    response
}
