//! Paths that the gateway answers itself: quotas, usage, operators' corrections, health checks, metrics and the API description.

mod csv;
mod page;
mod probes;
mod quota;
mod reservations;
mod set_quota;
mod usage;

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{self, StatusCode};
use axum::middleware;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, get, on, post};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use holdfast_proto::ledger::ReservationId;
use tower::Service;

use crate::answer::{ErrorAnswer, Style, shown};
use crate::app::App;
use crate::config::{Method, PathRule};
use crate::http::{access, cors};
use crate::proxy;

pub(crate) use reservations::{OnShards, Owners, hand_over, of_identity};

/// The OpenAPI description of these paths.
const OPENAPI: &str = include_str!("openapi.json");

/// The ids of reservations in its examples.
const EXAMPLE_IDS: [&str; 2] = ["01ARZ3NDEKTSV4RRFFQ69G5FAV", "01ARZ3NDEKTSV4RRFFQ69G5FAW"];

/// Finds the handler of each request.
pub(crate) struct Paths {
    app: Arc<App>,
    /// Rules for `POST` on one exact path. Nearly all requests have one, and skip the router with its allocations.
    direct: Vec<Arc<PathRule>>,
    router: Router,
}

impl Paths {
    pub(crate) fn new(app: Arc<App>) -> Paths {
        // The router adds the headers for other origins.
        let rules = app.config.forwarded().into_iter().filter(|_| app.config.cors_origins.is_empty());
        let direct =
            rules.filter(|rule| !rule.path.ends_with("/*") && rule.allowed().contains(&Method::Post));
        Paths { direct: direct.map(Arc::new).collect(), router: router(Arc::clone(&app)), app }
    }

    pub(crate) fn answer(&self, request: Request) -> BoxFuture<'static, Response> {
        let rule = self.direct.iter().find(|rule| rule.path == request.uri().path());
        match rule.filter(|_| request.method() == http::Method::POST) {
            Some(rule) => {
                let (app, rule) = (Arc::clone(&self.app), Arc::clone(rule));
                async move { proxy::forward(app, &rule, request).await }.boxed()
            }
            None => self.router.clone().call(request).map(|Ok(response)| response).boxed(),
        }
    }
}

/// The routes of all paths, forwarded ones included.
fn router(app: Arc<App>) -> Router {
    let mut own = Router::new()
        .route("/api/quota/{tenant}", get(quota::get))
        .route("/api/usage", get(usage::get))
        .route("/usage", get(page::get))
        .route("/admin/quota/set", post(set_quota::post))
        .route("/metrics", get(probes::metrics))
        .route("/openapi.json", get(describe));
    let rules = app.config.forwarded();
    match rules.iter().find(|rule| reservations::is_taken_by(rule)) {
        None => own = own.merge(reservations::routes()),
        Some(rule) => tracing::warn!(
            path = rule.path,
            "the configuration forwards a path of the JSON API for reservations, so this gateway does not have that API"
        ),
    }
    let mut router = own
        .route_layer(middleware::from_fn_with_state(Arc::clone(&app), access::check))
        .route("/livez", get(probes::live))
        .route("/readyz", get(probes::ready));
    for rule in &rules {
        router = router.route(&pattern(rule), forwarded(rule.clone()));
    }
    let rules: Arc<[PathRule]> = rules.into();
    router = router.method_not_allowed_fallback(|method: http::Method| async move {
        let detail =
            format!("this path does not take {method}; the header Allow lists the methods that it takes");
        let problem = ErrorAnswer::new(StatusCode::METHOD_NOT_ALLOWED, "method_not_allowed", detail);
        problem.respond(Style::Both)
    });
    let usual: Router = router.clone().with_state(Arc::clone(&app));
    // Configured paths take precedence, even if they have the prefix of Azure's paths.
    router = router.fallback(move |State(app): State<Arc<App>>, mut request: Request| async move {
        let asked = request.uri().path().to_owned();
        let is_usual = proxy::make_usual(&mut request, &rules);
        let path = request.uri().path();
        if let Some(rule) = proxy::stored_rule(request.method(), path, &rules) {
            return proxy::forward(app, &rule, request).await;
        }
        if is_usual && rules.iter().any(|rule| rule.covers(path)) {
            let mut usual = usual;
            let Ok(response) = usual.call(request).await;
            return response;
        }
        let right = proxy::right_path(&asked, &rules);
        ErrorAnswer::no_path(&shown(&asked), right.as_deref()).respond(Style::Both)
    });
    if !app.config.cors_origins.is_empty() {
        router = router.layer(middleware::from_fn_with_state(Arc::clone(&app), cors::share));
    }
    router.with_state(app)
}

/// The ledger refuses old ids, so the examples get new ones: they work as they are.
async fn describe(State(app): State<Arc<App>>) -> Response {
    let described = EXAMPLE_IDS.iter().fold(OPENAPI.to_owned(), |text, example| {
        text.replace(*example, &ReservationId::from_parts(app.client.ledger_ms(), rand::random()).to_string())
    });
    ([(CONTENT_TYPE, "application/json")], described).into_response()
}

fn pattern(rule: &PathRule) -> String {
    match rule.path.strip_suffix("/*") {
        Some(stem) => format!("{stem}/{{*rest}}"),
        None => rule.path.clone(),
    }
}

fn forwarded(rule: PathRule) -> axum::routing::MethodRouter<Arc<App>> {
    let methods = methods(&rule);
    let rule = Arc::new(rule);
    let forward = move |State(app): State<Arc<App>>, request: Request| async move {
        proxy::forward(app, &rule, request).await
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
    rule.allowed().iter().map(filter).reduce(MethodFilter::or).unwrap_or(MethodFilter::GET)
}

fn respond(problem: ErrorAnswer) -> Response {
    problem.respond(Style::Problem)
}

/// Lets handlers use `?`.
impl IntoResponse for ErrorAnswer {
    fn into_response(self) -> Response {
        respond(self)
    }
}
