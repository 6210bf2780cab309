//! Forwarded requests: identify the caller, estimate, reserve, wait for a slot, forward, and settle.

mod answering;
mod arrival;
mod aside;
mod attempts;
mod azure;
mod background;
mod batches;
mod budget_end;
mod exchange;
mod facts;
mod failure;
mod identify;
mod job;
mod media;
mod models;
mod named;
mod outgoing;
mod path;
mod prices;
mod reading;
mod replay;
mod request;
mod reserving;
mod state;
mod stored;
mod streaming;
mod tally;
mod upstream_errors;

use std::sync::Arc;

use arrival::receive;
use axum::extract::Request;
use axum::http::header::USER_AGENT;
use axum::http::{HeaderValue, StatusCode};
use axum::response::Response;
use exchange::{Exchange, Pending};
use identify::identify;
use models::Fallback;
use reading::Arrived;
use replay::Begun;

use crate::answer::{Agent, ErrorAnswer, Style};
use crate::config::PathRule;
use crate::llm::Api;
use crate::spans;

pub(crate) use azure::make_usual;
pub(crate) use background::{adopt, resume};
pub(crate) use batches::complete_lists;
pub(crate) use path::{right_path, stored_rule};
pub(crate) use state::{CurrentProxy, Proxy};

/// Answers a request to a forwarded path.
pub(crate) async fn forward(proxy: Arc<Proxy>, rule: &PathRule, request: Request) -> Response {
    let api = rule.api().unwrap_or_else(|| Api::of_headers(request.headers()));
    let agent = request.headers().get(USER_AGENT).cloned();
    match Box::pin(handle(&proxy, rule, api, request)).await {
        Ok(response) => streaming::with_comments(response, &proxy.config.requests),
        Err(problem) => {
            proxy.metrics.count(problem.code());
            let (problem, style) =
                (problem.with_longest_wait(proxy.config.retry_after_max_ms), Style::Api(api));
            let agent = String::from_utf8_lossy(agent.as_ref().map_or(&[], HeaderValue::as_bytes));
            Agent::respond(&agent, &proxy.config.requests.status_402_for, &problem, style)
        }
    }
}

/// The seven steps of docs/guides/gateway.md. This function takes the first one, and [`begin`] the others.
async fn handle(
    proxy: &Arc<Proxy>,
    rule: &PathRule,
    api: &'static Api,
    request: Request,
) -> Result<Response, ErrorAnswer> {
    let (mut head, body) = request.into_parts();
    path::check_plain(head.uri.path())?;
    let receiving = spans::receive();
    // 1. Identify.
    let sender = identify(proxy, rule, &mut head).await?;
    let arrived = receive(proxy, rule, api, sender, (head, body)).await?;
    drop(receiving);
    let fallback = Fallback::keep(proxy, rule, &arrived);
    Ok(begin(proxy, rule, arrived).await?.response(proxy, api, fallback).await)
}

/// Admits a request whose body has arrived, and starts it.
async fn begin(proxy: &Arc<Proxy>, rule: &PathRule, arrived: Arrived) -> Result<Pending, ErrorAnswer> {
    let mut read = arrived.read(proxy, rule).await?;
    // 2. Estimate.
    read.estimate(proxy, rule)?;
    let in_progress = match read.key.map(|key| proxy.replays.begin(key)).transpose()? {
        Some(Begun::Answered(response)) => return Ok(Pending::repeated(response)),
        Some(Begun::Now(in_progress)) => Some(in_progress),
        None => None,
    };
    read.prepare_stored_work(proxy, rule).await?;
    // 3. Reserve.
    let free = read.free_slot(proxy);
    let admitted = read.reserve(proxy, rule, free.is_some()).await?;
    // 4. Degrade, 5. wait, 6. forward and 7. settle. They go on if the caller hangs up, since what runs has to be settled.
    Ok(Box::new(Exchange { proxy: Arc::clone(proxy), read, free, admitted, in_progress }).spawn())
}

/// The answer if a task of the request has ended without a result.
fn failed() -> ErrorAnswer {
    ErrorAnswer::new(
        StatusCode::INTERNAL_SERVER_ERROR,
        "internal",
        "the gateway has failed to process the request",
    )
}
