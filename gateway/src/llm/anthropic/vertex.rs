//! Claude on Vertex AI. The model moves from the body into the path, and the version from its header into the body. Responses are
//! the same as at Anthropic.

use axum::http::HeaderMap;
use bytes::Bytes;
use serde_json::json;

use crate::llm::{Api, Body};

pub(crate) static HOSTED_API: &Api = &super::API;

const MESSAGES_PATH: &str = "/v1/messages";
pub(crate) const COUNT_PATH: &str = "/v1/messages/count_tokens";

pub(crate) const OTHER_PATH: &str = "Claude on Vertex AI takes only messages and token counts";

/// Whether the path of an upstream's URL names a project and a region.
pub(crate) fn is_location(path: &str) -> bool {
    let last_first: Vec<&str> = path.trim_end_matches('/').rsplit('/').collect();
    matches!(last_first[..], [_, "locations", project, "projects", "v1", ..] if !project.is_empty())
}

/// Whether a request for this path can have an upstream at Vertex. The gateway lists its models from the configuration.
pub(crate) fn serves(path: &str) -> bool {
    matches!(path, MESSAGES_PATH | COUNT_PATH | "/v1/models")
}

/// The body of a token count, which is free, and shows whether a model can be used.
pub(crate) fn make_probe(model: &str) -> Bytes {
    json!({"model": model, "messages": [{"role": "user", "content": "Hello"}]}).to_string().into()
}

/// Returns the path below the upstream's URL, and the new body. It shares its large values with `pieces`, so the memory
/// ceiling has already counted them.
pub(crate) fn adapt(
    path: &str,
    headers: &HeaderMap,
    pieces: &[Bytes],
) -> Result<(String, Vec<Bytes>), String> {
    let mut body = Body::from_pieces(pieces).map_err(|error| error.to_string())?;
    let model: String = body.read("model").map_err(|error| error.to_string())?.unwrap_or_default();
    // Any other character could lead to another method or project, with the gateway's credential.
    if model.is_empty() || !model.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._@-".contains(&byte))
    {
        return Err("a model at Vertex AI has only letters, digits and . _ @ - in its name".to_owned());
    }
    let version = headers.get("anthropic-version").and_then(|version| version.to_str().ok());
    body.set(
        "anthropic_version",
        &version.filter(|version| *version != "2023-06-01").unwrap_or("vertex-2023-10-16"),
    );
    let method = match path {
        COUNT_PATH => "count-tokens:rawPredict".to_owned(),
        MESSAGES_PATH => {
            body.remove("model");
            let streams = matches!(body.read("stream"), Ok(Some(true)));
            format!("{model}:{}", if streams { "streamRawPredict" } else { "rawPredict" })
        }
        _ => return Err(OTHER_PATH.to_owned()),
    };
    Ok((format!("/publishers/anthropic/models/{method}"), body.pieces()))
}
