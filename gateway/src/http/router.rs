//! Leads each request to its entry point: forwarded paths to the proxy, the gateway's own to the JSON API.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::header::{ACCEPT, UPGRADE};
use axum::http::{self, StatusCode};
use axum::response::Response;
use axum::routing::{MethodFilter, on};
use axum::{Router, middleware};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tower::Service;

use super::access::{self, Guard};
use super::cors;
use crate::answer::{ErrorAnswer, Style, format_for_message};
use crate::api::{self, JsonApi};
use crate::config::{GatewayConfig, Method, PathRule};
use crate::identity::Credentials;
use crate::identity::site::Site;
use crate::proxy::{self, CurrentProxy};

/// Finds the handler of each request.
pub(crate) struct Paths {
    proxy: CurrentProxy,
    /// Rules for `POST` on one exact path. Nearly all requests have one, and skip the router with its allocations. Through the router,
    /// a gateway takes 4 % more CPU time in `holdfast bench --dev --http`.
    direct: Vec<Arc<PathRule>>,
    router: Router,
    /// Set if callers need no credential: the site, and the origins whose pages may call it.
    local_site: Option<(Site, Vec<String>)>,
}

impl Paths {
    pub(crate) fn new(
        config: &GatewayConfig,
        credentials: Arc<Credentials>,
        proxy: CurrentProxy,
        api: Arc<JsonApi>,
    ) -> Paths {
        // With CORS, no request may skip the router, because the router adds the CORS headers.
        let rules = if config.cors_origins.is_empty() { config.forwarded() } else { Vec::new() };
        let direct = rules
            .into_iter()
            .filter(|rule| !rule.path.ends_with("/*") && rule.allowed_methods().contains(&Method::Post));
        let router = router(config, credentials, proxy.clone(), api);
        let local_site =
            config.dev_identity.then(|| (Site::from_config(config), config.cors_origins.clone()));
        Paths { direct: direct.map(Arc::new).collect(), router, proxy, local_site }
    }

    pub(super) fn answer(&self, request: Request) -> BoxFuture<'static, Response> {
        if let Some((site, cors_origins)) = &self.local_site
            && let Err(error) = site.check_local(&request, cors_origins)
        {
            return std::future::ready(error.respond(Style::Both)).boxed();
        }
        let rule = self.direct.iter().find(|rule| rule.path == request.uri().path());
        match rule {
            Some(rule) if request.method() == http::Method::POST => {
                let proxy = self.proxy.clone();
                let rule = Arc::clone(rule);
                async move { proxy::forward(proxy, &rule, request).await }.boxed()
            }
            _ => self.router.clone().call(request).map(|Ok(response)| response).boxed(),
        }
    }
}

/// The routes of all paths, forwarded ones included.
fn router(
    config: &GatewayConfig,
    credentials: Arc<Credentials>,
    proxy: CurrentProxy,
    api: Arc<JsonApi>,
) -> Router {
    let rules = config.forwarded();
    let guard = Guard {
        is_open: config.is_open(),
        credentials,
        admission: Arc::clone(&api.admission),
        site: Arc::new(Site::from_config(config)),
    };
    let guarded = api::routes(&rules).route_layer(middleware::from_fn_with_state(guard, access::check));
    let mut router = guarded.merge(api::probes()).merge(api::console(&rules)).with_state(api);
    for rule in &rules {
        router = router.route(&pattern(rule), make_forwarding_route(rule.clone()));
    }
    let rules: Arc<[PathRule]> = rules.into();
    router = router.method_not_allowed_fallback(refuse_method);

    let inner_router: Router = router.clone().with_state(proxy.clone());
    // Other spellings of a path, such as Azure's, are rewritten to the usual path and routed again. This happens in the
    // fallback, so configured paths take precedence, even if they have the prefix of Azure's paths.
    router = router.fallback(move |State(proxy): State<CurrentProxy>, mut request: Request| async move {
        let requested_path = request.uri().path().to_owned();
        let is_usual = proxy::rewrite_to_usual_path(&mut request, &rules);
        let path = request.uri().path();
        if let Some(rule) = proxy::stored_rule(request.method(), path, &rules) {
            return proxy::forward(proxy, &rule, request).await;
        }
        if is_usual && rules.iter().any(|rule| rule.covers(path)) {
            let mut inner_router = inner_router;
            let Ok(response) = inner_router.call(request).await;
            return response;
        }
        answer_unknown_path(&requested_path, request.headers(), &rules)
    });

    if !config.cors_origins.is_empty() {
        let origins: Arc<[String]> = config.cors_origins.as_slice().into();
        router = router.layer(middleware::from_fn_with_state(origins, cors::apply_cors));
    }
    router.with_state(proxy)
}

/// The response to a method that the path does not take.
async fn refuse_method(method: http::Method, headers: http::HeaderMap) -> Response {
    if headers.get(UPGRADE).is_some_and(|to| to.as_bytes().eq_ignore_ascii_case(b"websocket")) {
        // After this status, Codex goes on with HTTP at once. After others, it tries again for seconds.
        let detail = "this gateway does not forward WebSockets; send the request with POST";
        return ErrorAnswer::new(StatusCode::UPGRADE_REQUIRED, "no_websockets", detail).respond(Style::Both);
    }
    let detail =
        format!("this path does not take {method}; the header Allow lists the methods that it takes");
    let error = ErrorAnswer::new(StatusCode::METHOD_NOT_ALLOWED, "method_not_allowed", detail);
    error.respond(Style::Both)
}

/// Leads a browser from `/` to the console. Any other request gets an error, which may suggest the right path.
fn answer_unknown_path(requested_path: &str, headers: &http::HeaderMap, rules: &[PathRule]) -> Response {
    let accepted = headers.get(ACCEPT).and_then(|kinds| kinds.to_str().ok());
    if requested_path == "/" && accepted.is_some_and(|kinds| kinds.contains("text/html")) {
        return api::lead_to_console(rules);
    }
    let suggested_path = proxy::right_path(requested_path, rules);
    ErrorAnswer::no_path(&format_for_message(requested_path), suggested_path.as_deref()).respond(Style::Both)
}

fn pattern(rule: &PathRule) -> String {
    match rule.path.strip_suffix("/*") {
        Some(stem) => format!("{stem}/{{*rest}}"),
        None => rule.path.clone(),
    }
}

fn make_forwarding_route(rule: PathRule) -> axum::routing::MethodRouter<CurrentProxy> {
    let methods = methods(&rule);
    let rule = Arc::new(rule);
    let forward = move |State(proxy): State<CurrentProxy>, request: Request| async move {
        proxy::forward(proxy, &rule, request).await
    };
    on(methods, forward)
}

/// Only these methods are forwarded. The upstream sees the platform's own key, so a `DELETE` of any caller would succeed there.
fn methods(rule: &PathRule) -> MethodFilter {
    let filter = |method: &Method| match method {
        Method::Get => MethodFilter::GET,
        Method::Post => MethodFilter::POST,
        Method::Put => MethodFilter::PUT,
        Method::Patch => MethodFilter::PATCH,
        Method::Delete => MethodFilter::DELETE,
    };
    // A rule allows at least one method.
    rule.allowed_methods().iter().map(filter).reduce(MethodFilter::or).unwrap_or(MethodFilter::GET)
}
