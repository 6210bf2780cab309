//! How the console signs in and out: by the identity provider ([`flow`]), with a key, or by a [`link`]. `identity::site` has the cookies.

mod exchange;
mod flow;
mod link;

use std::sync::Arc;
use std::time::Duration;

use axum::extract::rejection::BytesRejection;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::header::{CACHE_CONTROL, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::middleware::map_response;
use axum::response::Response;
use axum::routing::{get, post};
use axum::{Json, Router};
use bytes::Bytes;
use holdfast_oidc::limits::TOKEN_BYTES_MAX;
use holdfast_oidc::{TokenError, is_token, user_of_session};
use serde_json::{Value, json};

use super::JsonApi;
use crate::answer::ErrorAnswer;
use crate::identity::site::{CONSOLE, Site};
use crate::limits::KEY_SESSION_LIFE;

pub(super) fn routes() -> Router<Arc<JsonApi>> {
    Router::new()
        .route("/console/config", get(describe))
        .route("/console/sign-in", get(flow::begin))
        .route(flow::CALLBACK, get(flow::finish))
        .route("/console/session", post(sign_in).layer(DefaultBodyLimit::max(2 * TOKEN_BYTES_MAX)))
        .route("/console/sign-out", post(sign_out))
        .route_layer(map_response(keep_private))
}

/// Forbids caching and referrers, because these responses contain credentials, and their URLs contain authorization
/// codes.
async fn keep_private(mut response: Response) -> Response {
    let headers =
        [(CACHE_CONTROL, "no-store"), (REFERRER_POLICY, "no-referrer"), (X_CONTENT_TYPE_OPTIONS, "nosniff")];
    response.headers_mut().extend(headers.map(|(name, value)| (name, HeaderValue::from_static(value))));
    response
}

/// Which ways to sign in there are.
async fn describe(State(api): State<Arc<JsonApi>>) -> Json<Value> {
    let provider = flow::verifier(&api).is_some();
    let config = &api.config;
    Json(json!({ "provider": provider, "key": true, "dev": config.dev_identity, "demo": config.demo_data }))
}

/// Begins a session. The body has either `link`, the secret of a one-time link, or `key`, which is an API key or
/// a token of the identity provider.
async fn sign_in(
    State(api): State<Arc<JsonApi>>,
    request: HeaderMap,
    body: Result<Bytes, BytesRejection>,
) -> Result<(StatusCode, HeaderMap), ErrorAnswer> {
    let site = Site::from_config(&api.config);
    site.check_console(&request)?;
    // The parser's own error could repeat the key.
    let body: Value = body.ok().and_then(|body| serde_json::from_slice(&body).ok()).unwrap_or_default();

    // Sign in with a one-time link.
    if let Some(secret) = body["link"].as_str() {
        let visitor = api.credentials.visitor_by_secret(secret).await?;
        return Ok(begin_session(
            &site,
            &request,
            &link::redeem(&visitor, &api.client).await?,
            KEY_SESSION_LIFE,
        ));
    }

    // Sign in with an API key or a token. `verifier` is set only for a token.
    let key = body["key"]
        .as_str()
        .ok_or_else(|| ErrorAnswer::invalid(r#"the body must be like {"key": "hf_…"}"#))?
        .trim();
    let verifier = api.credentials.tokens.as_deref().filter(|_| is_token(key));
    if let Some(verifier) = verifier
        && matches!(verifier.verify(key).await, Err(TokenError::NoAccess))
    {
        // This sign-in will fail. Still send the token, so that the ledger learns that the person has lost their teams.
        drop(exchange::exchange_token(&api, verifier, key, "").await);
    }
    api.credentials.visitor_by_secret(key).await?;
    let (secret, life) = match verifier {
        Some(verifier) => exchange::exchange_token(&api, verifier, key, "")
            .await
            .map_err(|failed| ErrorAnswer::unauthenticated(&failed.1))?,
        None => (key.to_owned(), KEY_SESSION_LIFE),
    };
    Ok(begin_session(&site, &request, &secret, life))
}

fn begin_session(site: &Site, request: &HeaderMap, secret: &str, life: Duration) -> (StatusCode, HeaderMap) {
    let mut answer = HeaderMap::new();
    if let Ok(mut key) = HeaderValue::try_from(site.begin_session(request, secret, life, &mut answer)) {
        key.set_sensitive(true);
        answer.insert(CONSOLE, key);
    }
    (StatusCode::NO_CONTENT, answer)
}

async fn sign_out(
    State(api): State<Arc<JsonApi>>,
    request: HeaderMap,
) -> Result<(StatusCode, HeaderMap), ErrorAnswer> {
    let site = Site::from_config(&api.config);
    let mut answer = HeaderMap::new();
    site.check_console(&request)?;
    match site.session(&request) {
        Some(secret) if user_of_session(&secret).is_some() => exchange::end(&api, &secret).await,
        Some(secret) => _ = link::end(&api, &secret).await,
        None => {}
    }
    site.end_session(&request, &mut answer);
    Ok((StatusCode::NO_CONTENT, answer))
}
