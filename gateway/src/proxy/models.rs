//! `GET /v1/models` with several upstreams: one list of all models that callers can use.

use std::collections::HashSet;
use std::sync::Arc;

use axum::http::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use axum::http::{Method, StatusCode, Uri};
use bytes::Bytes;
use futures_util::future::join_all;
use holdfast_client::Amounts;
use holdfast_client::core::OperationEnd;
use serde_json::Value;
use tokio::time::timeout;

use super::answering::{Last, collect};
use super::exchange::{Caller, stopping};
use super::job::{Job, bad_upstream};
use crate::limits::MODELS_TIMEOUT;
use crate::llm::Api;
use crate::upstream::{MODELS_PATH, Upstream, UpstreamSlot};

impl Job {
    /// Whether the request asks for the models of several upstreams.
    pub(super) fn lists_models(&self) -> bool {
        !self.proxy.upstreams.is_only_one
            && self.head.method == Method::GET
            && self.head.uri.path() == MODELS_PATH
    }

    /// Asks all upstreams that speak the caller's API, and joins their lists. Those that do not answer are left out.
    pub(super) async fn list_models(
        &mut self,
        first: UpstreamSlot,
        mut caller: Caller,
    ) -> (OperationEnd, Last) {
        let proxy = Arc::clone(&self.proxy);
        let UpstreamSlot { upstream, slot } = first;
        let mut upstreams = self.candidates.take_all();
        upstreams.push(upstream);
        upstreams.sort_by_key(|upstream| upstream.index);
        if let Some(all) = self.api.all_models {
            self.head.uri = Uri::from_static(all);
        }
        let lists = tokio::select! {
            biased;
            lists = join_all(upstreams.iter().map(|upstream| self.models_of(upstream))) => lists,
            () = caller.closed() => return (OperationEnd::used(Amounts::NONE), Last::Nobody),
            () = proxy.cut.cancelled() => return (OperationEnd::unused(), Last::Problem(caller, stopping())),
        };
        slot.finish(1);
        if lists.iter().all(Option::is_none) {
            let problem = bad_upstream("no list of models could be read");
            return (OperationEnd::unused(), Last::Problem(caller, problem));
        }
        let list = joined(self.api, lists.into_iter().flatten().flatten().collect());
        let json = HeaderValue::from_static("application/json");
        let headers = HeaderMap::from_iter([(CONTENT_TYPE, json)]);
        let body = Bytes::from(list.to_string());
        (OperationEnd::used(Amounts::NONE), Last::Whole { caller, status: StatusCode::OK, headers, body })
    }

    /// The models that an upstream lists and is configured to serve. `None` if the upstream returns no list.
    async fn models_of(&self, upstream: &Upstream) -> Option<Vec<Value>> {
        let asked = async {
            let answer = upstream.send(&self.head, Bytes::new(), &self.tenant, self.api).await.ok()?;
            let (head, body) = answer.into_parts();
            if head.status.is_success() { collect(body, &upstream.config).await.ok() } else { None }
        };
        let body = timeout(MODELS_TIMEOUT, asked).await.ok().flatten();
        let list = body.and_then(|body| models_in(&body));
        if list.is_none() {
            tracing::warn!(
                upstream = upstream.label(),
                "the upstream gave no list of its models; the joined list lacks them"
            );
        }
        let takes = |model: &Value| model["id"].as_str().is_some_and(|id| upstream.takes_model(id));
        Some(list?.into_iter().filter(takes).collect())
    }
}

fn models_in(body: &[u8]) -> Option<Vec<Value>> {
    match serde_json::from_slice::<Value>(body).ok()?.get_mut("data")?.take() {
        Value::Array(models) => Some(models),
        _ => None,
    }
}

/// One list in the caller's API. If several upstreams have a model, the first one describes it.
fn joined(api: &Api, mut models: Vec<Value>) -> Value {
    let mut known = HashSet::new();
    models.retain(|model| known.insert(model["id"].clone()));
    (api.models_body)(models)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::json;

    use super::*;
    use crate::llm::Dialect;

    #[test]
    fn lists_are_joined_in_the_callers_api() {
        let models = |body: &[u8]| models_in(body).unwrap();
        let mut all = models(br#"{"object":"list","data":[{"id":"a","owned_by":"x"},{"id":"b"}]}"#);
        all.extend(models(br#"{"data":[{"id":"a","owned_by":"y"},{"id":"c"}],"has_more":false}"#));
        let data = json!([{"id": "a", "owned_by": "x"}, {"id": "b"}, {"id": "c"}]);
        assert_eq!(joined(Dialect::OpenAi.apis()[0], all.clone()), json!({"object": "list", "data": data}));
        let wanted = json!({"first_id": "a", "last_id": "c", "has_more": false, "data": data});
        assert_eq!(joined(Dialect::Anthropic.apis()[0], all), wanted);
        assert_eq!(joined(Dialect::Anthropic.apis()[0], Vec::new())["first_id"], Value::Null);
        for other in [&b"<html>"[..], b"{}", br#"{"data":{}}"#, b"[]"] {
            assert_eq!(models_in(other), None);
        }
    }
}
