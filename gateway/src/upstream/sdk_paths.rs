//! Supports base URLs of providers that were written for an SDK. An SDK may append another path to such a URL than the
//! gateway does, for example without `/v1`. The gateway tries its own path first, and the SDK's path after a 404.

use axum::http::header::CONTENT_TYPE;
use axum::http::request::Parts;
use axum::http::{Response, StatusCode, Uri};
use holdfast_https::{Pieces, PooledBody};
use holdfast_proto::ledger::ids::TenantId;

use super::{NoAnswer, Upstream};
use crate::config::{self, Sdk};
use crate::llm::Api;

impl Upstream {
    /// Sends a request while it is not known which form of path the upstream has for its resource.
    pub(super) async fn find_path(
        &self,
        sdk: Sdk,
        from: &Parts,
        body: Pieces,
        tenant: &TenantId,
        request_api: &Api,
    ) -> Result<Response<PooledBody>, NoAnswer> {
        let first_answer = self.send_as(None, from, body.clone(), tenant, request_api).await?;
        if first_answer.status() != StatusCode::NOT_FOUND
            || self.target(None, &from.uri) == self.target(Some(sdk), &from.uri)
        {
            if first_answer.status().is_success() && !is_page(&first_answer) {
                self.path_forms.insert(resource(&from.uri).to_owned(), None);
            }
            return Ok(first_answer);
        }
        let sdk_answer = self.send_as(Some(sdk), from, body, tenant, request_api).await?;
        // A redirect, a 404, a 405 or a web page means that the SDK's path does not exist either. Return the first 404.
        if matches!(sdk_answer.status().as_u16(), 300..400 | 404 | 405) || is_page(&sdk_answer) {
            return Ok(first_answer);
        }
        if sdk_answer.status().is_success() {
            self.path_forms.insert(resource(&from.uri).to_owned(), Some(sdk));
            tracing::info!(
                upstream = self.label(),
                resource = resource(&from.uri),
                "the upstream has this resource at the path of the SDK, which it gets from now on"
            );
        }
        Ok(sdk_answer)
    }
}

/// The segment after the version. A server may have its resources under different prefixes.
pub(super) fn resource(uri: &Uri) -> &str {
    uri.path().split('/').nth(2).unwrap_or_default()
}

/// The path at which an SDK would ask for `gateway_path`, which is a path of the gateway.
pub(super) fn path_of(sdk: Sdk, url: &Uri, gateway_path: &str) -> String {
    let default_path = config::upstream_path(url, gateway_path);
    let base_path = url.path().trim_end_matches('/');
    match (sdk, default_path[base_path.len().min(default_path.len())..].strip_prefix("/v1/")) {
        (Sdk::OpenAi, Some(rest)) => format!("{base_path}/{rest}"),
        (Sdk::Azure, Some(rest)) if !base_path.ends_with("/openai") => {
            format!("{base_path}/openai/v1/{rest}")
        }
        _ => default_path,
    }
}

/// Some servers answer every unknown path with their web page.
fn is_page(answer: &Response<PooledBody>) -> bool {
    answer.headers().get(CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"text/html"))
}
