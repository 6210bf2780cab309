//! Forwarded requests: identify the caller, estimate, reserve, wait for a slot, forward, and settle.

mod answering;
mod arrival;
mod aside;
mod attempts;
mod azure;
mod background;
mod batch_hold;
mod batches;
mod bodies;
mod budget_end;
mod debt;
mod dispatch;
mod exchange;
mod facts;
mod failure;
mod hold;
mod idempotency;
mod identify;
mod job;
mod media;
mod media_usage;
mod models;
mod named;
mod outcome;
mod outgoing;
mod owner;
mod path;
mod prices;
mod reading;
mod replay;
mod request;
mod reserving;
mod routing;
mod services;
mod settle;
mod state;
mod store;
mod stored;
mod stored_call;
mod streaming;
mod tally;
mod upstream_errors;

use std::sync::Arc;

use axum::extract::Request;
use axum::http::HeaderValue;
use axum::http::header::USER_AGENT;
use axum::response::Response;

use self::arrival::receive;
use self::dispatch::begin;
use self::identify::identify;
use self::models::fallback::Fallback;
use crate::answer::{Agent, ErrorAnswer, Style};
use crate::config::PathRule;
use crate::llm::Api;
use crate::spans;

pub(crate) use azure::make_usual;
pub(crate) use background::{adopt, resume};
pub(crate) use batches::complete_lists;
pub(crate) use path::{right_path, stored_rule};
pub(crate) use services::Services;
pub(crate) use state::{CurrentProxy, Proxy};

/// Answers a request to a forwarded path.
pub(crate) async fn forward(proxy: Arc<Proxy>, rule: &PathRule, request: Request) -> Response {
    let api = rule.api().unwrap_or_else(|| Api::of_headers(request.headers()));
    let agent = request.headers().get(USER_AGENT).cloned();
    match Box::pin(handle(&proxy, rule, api, request)).await {
        Ok(response) => streaming::with_comments(response, &proxy.services.config.requests),
        Err(problem) => {
            proxy.services.metrics.count(problem.code());
            let (problem, style) =
                (problem.with_longest_wait(proxy.services.config.retry_after_max_ms), Style::Api(api));
            let agent = String::from_utf8_lossy(agent.as_ref().map_or(&[], HeaderValue::as_bytes));
            Agent::respond(&agent, &proxy.services.config.requests.status_402_for, &problem, style)
        }
    }
}

/// The seven steps of docs/guides/gateway.md. This function takes the first one, and [`begin`] the others.
async fn handle(
    Proxy { services, store }: &Proxy,
    rule: &PathRule,
    api: &'static Api,
    request: Request,
) -> Result<Response, ErrorAnswer> {
    let (mut head, body) = request.into_parts();
    path::check_plain(head.uri.path())?;
    let receiving = spans::receive();
    // 1. Identify.
    let sender = identify(services, rule, &mut head).await?;
    let arrived = receive(services, store, rule, api, sender, (head, body)).await?;
    drop(receiving);
    let fallback = Fallback::keep(store, rule, &arrived);
    Ok(begin(store, rule, arrived).await?.response(services, api, fallback).await)
}
