//! The admin API: `/api/me` and all paths below `/api/admin/`. docs/reference/admin-api.md explains it.
//!
//! [`operations`] has one row for each operation. The router, the check of parameters and the OpenAPI description come from it.
//!
//! # Architecture invariants
//!
//! - A handler reads and changes the ledger with the caller's credential ([`Call::client`]), so the node decides about the reach.
//!   The gateway's own credential reads only the plan and the rules version.
//! - Every refusal but `outcome_unknown` has changed nothing.

mod balances;
mod call;
mod changes;
mod cluster;
mod condition;
mod decisions;
mod effect;
mod errors;
mod explain;
mod fields;
mod key_file;
mod keys;
mod me;
mod models;
mod operations;
mod people;
mod plans;
mod problem;
mod reply;
mod standing;
mod tenants;
mod usage;
mod webhooks;

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::header::{CACHE_CONTROL, HeaderValue, X_CONTENT_TYPE_OPTIONS};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, on};

use self::call::Call;
pub(super) use self::operations::describe;
use self::operations::{OPERATIONS, Operation};
use self::problem::Answer;
use super::JsonApi;
use crate::answer::ErrorAnswer;

pub(super) fn routes() -> Router<Arc<JsonApi>> {
    OPERATIONS.iter().fold(Router::new(), |router, operation| {
        let method = match operation.method() {
            "GET" => MethodFilter::GET,
            "PUT" => MethodFilter::PUT,
            "PATCH" => MethodFilter::PATCH,
            "DELETE" => MethodFilter::DELETE,
            _ => MethodFilter::POST,
        };
        router.route(operation.path(), on(method, move |State(api), request| answer(api, operation, request)))
    })
}

async fn answer(api: Arc<JsonApi>, operation: &'static Operation, request: Request) -> Response {
    let mut response = run(api, operation, request)
        .await
        .unwrap_or_else(|problem| ErrorAnswer::from(problem).into_response());
    // Answers have secrets and the names of people.
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

async fn run(api: Arc<JsonApi>, operation: &'static Operation, request: Request) -> Answer {
    let call = Call::read(api, operation, request).await?;
    (operation.handler)(&call).await
}
