//! Answers the requests for lists that the gateway makes itself. `GET /v1/models` gets one list of the models and
//! aliases of all upstreams that the caller may use. Lists of batches and files are answered here too.

use std::collections::HashSet;
use std::sync::Arc;

use axum::http::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use axum::http::{Method, StatusCode, Uri};
use bytes::Bytes;
use futures_util::future::join_all;
use holdfast_client::Amounts;
use holdfast_client::admission::engine::policy::Cost;
use holdfast_client::core::OperationEnd;
use holdfast_proto::ledger::command::Request;
use serde_json::Value;

use super::permit::AttemptPermit;
use super::round::Round;
use crate::answer::ErrorAnswer;
use crate::llm::Api;
use crate::proxy::admit::RoutedRequest;
use crate::proxy::relay::reply::{ReplyTail, ResponseSender};
use crate::proxy::stored::batches::BatchCall;
use crate::proxy::stored::call::StoredCall;
use crate::upstream::candidates::Candidate;
use crate::upstream::{MODELS_PATH, Upstream, model_in_path};

impl Round {
    fn object_list(&self) -> Option<(&StoredCall, &BatchCall)> {
        let stored = self.stored.as_deref()?;
        Some((stored, stored.batch.as_ref().filter(|call| call.is_list())?))
    }
}

/// Whether the gateway itself makes the response, which is a list.
pub(super) async fn is_own_list(
    routed: &RoutedRequest,
    round: &Round,
    first: &Candidate,
    caller: &mut ResponseSender,
) -> bool {
    if lists_models(routed) || round.object_list().is_some() {
        return true;
    }
    let head = &routed.incoming.head;
    let Some(model) = model_in_path(head.uri.path()) else { return false };
    head.method == Method::GET && Box::pin(is_unlisted(routed, &model, first, caller)).await
}

/// Whether some candidate has this model only in its configuration.
async fn is_unlisted(
    routed: &RoutedRequest,
    model: &str,
    first: &Candidate,
    caller: &mut ResponseSender,
) -> bool {
    let incoming = &routed.incoming;
    let candidates = routed.candidates.iter().chain([first]);
    let checks =
        candidates.map(|one| one.upstream.has_unlisted_model(model, &incoming.request.tenant, incoming.api));
    tokio::select! {
        found = join_all(checks) => found.contains(&true),
        () = caller.closed() => false,
    }
}

pub(super) async fn answer_with_list(
    routed: &mut RoutedRequest,
    round: &mut Round,
    permit: AttemptPermit,
    caller: ResponseSender,
) -> ReplyTail {
    let (ending, last) = match round.object_list() {
        Some((stored, call)) => list_objects(routed, stored, call, caller).await,
        None => list_models(routed, permit, caller).await,
    };
    round.ending = ending;
    last
}

/// Whether the request asks for a list that no single upstream has, or for an alias.
fn lists_models(routed: &RoutedRequest) -> bool {
    let upstreams = &routed.services().upstreams;
    let path = routed.incoming.head.uri.path();
    let needs_gateway_list = || {
        !upstreams.is_only_one
            || upstreams.have_aliases()
            || routed.services().config.upstream.hosted.is_some()
            || !routed.models.allowed.is_all()
            || lacks_price(routed, "")
    };
    routed.incoming.head.method == Method::GET
        && model_in_path(path)
            .map_or_else(|| path == MODELS_PATH && needs_gateway_list(), |id| upstreams.is_alias(&id))
}

/// Whether the caller would be refused a provider's model because it has no price. An empty name stands for unknown models.
fn lacks_price(routed: &RoutedRequest, model: &str) -> bool {
    let route = if model.contains("embed") { "embeddings" } else { "chat.generate" };
    let Ok(route) = route.parse() else { return false };
    let policy = &routed.incoming.policy;
    let other_names = policy.list_other_names(model, &[model]);
    let request =
        Request { route, model: model.parse().ok(), other_names, ..routed.incoming.request.clone() };
    policy.cost(&request, request.model.as_ref(), true) == Cost::Unknown
}

/// Asks all upstreams that speak the caller's API, and joins their lists. Those that do not answer are left out.
async fn list_models(
    routed: &mut RoutedRequest,
    first: AttemptPermit,
    mut caller: ResponseSender,
) -> (OperationEnd, ReplyTail) {
    let services = Arc::clone(routed.services());
    let AttemptPermit { candidate, slot, .. } = first;
    let candidates = routed.candidates.take_all().into_iter().chain([candidate]);
    let mut upstreams = Vec::from_iter(candidates.map(|candidate| candidate.upstream));
    upstreams.sort_by_key(|upstream| services.upstreams.position(upstream));

    // Fetch the whole lists, even if the caller asks for one model.
    let requested_model = model_in_path(routed.incoming.head.uri.path());
    if let Some(list_path) = routed.incoming.api.all_models.or(requested_model.as_ref().map(|_| MODELS_PATH))
    {
        routed.incoming.head.uri = Uri::from_static(list_path);
    }
    let lists = tokio::select! {
        biased;
        lists = join_all(upstreams.iter().map(|upstream| models_of(routed, upstream))) => lists,
        () = caller.closed() => return (OperationEnd::used(Amounts::NONE), ReplyTail::Nobody),
        () = services.cut.cancelled() => return (OperationEnd::unused(), ReplyTail::Error(caller, ErrorAnswer::stopping())),
    };
    slot.finish(1);

    // Keep the models that are offered, and that the caller has asked for.
    let has_list = lists.iter().any(Option::is_some);
    let lists = upstreams.iter().zip(lists);
    let mut models: Vec<Value> = lists
        .flat_map(|(upstream, list)| list_offered_models(routed, upstream, list.unwrap_or_default()))
        .collect();
    models.retain(|model| {
        requested_model.as_ref().is_none_or(|requested_model| model["id"] == requested_model.as_str())
    });
    if models.is_empty() && (!has_list || requested_model.is_some()) {
        let error = ErrorAnswer::bad_upstream("no list of models could be read");
        return (OperationEnd::unused(), ReplyTail::Error(caller, error));
    }

    // Answer with the one model, or with the joined list.
    let list = if requested_model.is_some() {
        models.swap_remove(0)
    } else {
        join_model_lists(routed.incoming.api, models)
    };
    let json = HeaderValue::from_static("application/json");
    let headers = HeaderMap::from_iter([(CONTENT_TYPE, json)]);
    let body = Bytes::from(list.to_string());
    (OperationEnd::used(Amounts::NONE), ReplyTail::Whole { caller, status: StatusCode::OK, headers, body })
}

/// Answers a request for a list of batches or files.
async fn list_objects(
    routed: &RoutedRequest,
    stored: &StoredCall,
    call: &BatchCall,
    mut caller: ResponseSender,
) -> (OperationEnd, ReplyTail) {
    let page = tokio::select! {
        biased;
        page = stored.page(call) => page,
        () = caller.closed() => return (OperationEnd::used(Amounts::NONE), ReplyTail::Nobody),
        () = routed.services().cut.cancelled() => Err(ErrorAnswer::stopping()),
    };
    let body = match page {
        Ok(page) => page.to_string().into(),
        Err(error) => return (OperationEnd::unused(), ReplyTail::Error(caller, error)),
    };
    let headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static("application/json"))]);
    (OperationEnd::used(Amounts::NONE), ReplyTail::Whole { caller, status: StatusCode::OK, headers, body })
}

/// The models that an upstream lists. `None` if the upstream returns no list.
async fn models_of(routed: &RoutedRequest, upstream: &Upstream) -> Option<Vec<Value>> {
    let report = |why: &String| {
        let upstream = upstream.label();
        tracing::warn!(upstream, why, "the upstream gave no list of its models; the joined list lacks them");
    };
    upstream
        .models(&routed.incoming.head, &routed.incoming.request.tenant, routed.incoming.api)
        .await
        .map_err(|error| error.problem)
        .inspect_err(report)
        .ok()
}

/// What the caller may name at an upstream that lists these models. An alias is described as its model is.
fn list_offered_models(routed: &RoutedRequest, upstream: &Upstream, mut listed: Vec<Value>) -> Vec<Value> {
    let config = &upstream.config;
    // Google lists `models/NAME`, but callers, patterns and prices say `NAME`.
    for model in &mut listed {
        let id = model["id"].as_str().filter(|id| !routed.services().upstreams.serves(upstream, id));
        if let Some(name) = id.and_then(|id| id.strip_prefix("models/")) {
            model["id"] = name.into();
        }
    }
    let describe = |(alias, model): (&String, &String)| {
        let known = listed.iter().find(|listed| listed["id"] == model.as_str());
        let mut described = known.cloned().unwrap_or_else(routed.incoming.api.unlisted_model);
        described["id"] = alias.as_str().into();
        if let Some(shown) = described.get_mut("display_name") {
            *shown = alias.as_str().into();
        }
        described
    };
    let aliases: Vec<Value> = config.aliases.iter().map(describe).collect();
    listed.retain(|model| model["id"].as_str().is_some_and(|id| !config.aliases.contains_key(id)));
    let is_offered = |id: &str| {
        routed.services().upstreams.serves(upstream, id)
            && config.speaks_for(routed.incoming.api, id)
            && routed.models.allowed.find_refusing_list(id, config.model_for(id)).is_none()
            && !lacks_price(routed, config.model_for(id))
    };
    aliases.into_iter().chain(listed).filter(|model| model["id"].as_str().is_some_and(is_offered)).collect()
}

/// One list in the caller's API. If several upstreams have a model, the first one describes it.
fn join_model_lists(api: &Api, mut models: Vec<Value>) -> Value {
    let mut known = HashSet::new();
    models.retain(|model| known.insert(model["id"].clone()));
    (api.models_body)(models)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::llm::Dialect;

    #[test]
    fn lists_are_joined_in_the_callers_api() {
        let owned = |owner: &str| json!({"id": "a", "owned_by": owner});
        let all = vec![owned("x"), json!({"id": "b"}), owned("y"), json!({"id": "c"})];
        let data = json!([{"id": "a", "owned_by": "x"}, {"id": "b"}, {"id": "c"}]);
        assert_eq!(
            join_model_lists(Dialect::OpenAi.apis()[0], all.clone()),
            json!({"object": "list", "data": data})
        );
        let wanted = json!({"first_id": "a", "last_id": "c", "has_more": false, "data": data});
        assert_eq!(join_model_lists(Dialect::Anthropic.apis()[0], all), wanted);
        assert_eq!(join_model_lists(Dialect::Anthropic.apis()[0], Vec::new())["first_id"], Value::Null);
    }
}
