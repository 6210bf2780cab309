//! Runs a request upstream and settles its usage. This module makes one attempt at one upstream. `attempts` decides whether to
//! make another.
//!
//! Steps that only some requests take are boxed. Otherwise the task of each request would have room for all of them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use axum::http::header::{CONTENT_ENCODING, CONTENT_TYPE, HeaderMap, RETRY_AFTER};
use axum::http::request::Parts;
use axum::response::Response;
use holdfast_ceiling::Permit;
use holdfast_client::core::OperationEnd;
use holdfast_client::{Amounts, TenantId};
use holdfast_https::{Pieces, PooledBody};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::Proxy;
use super::answering::{Answering, COST, Last, Part, collect};
use super::attempts::{Attempt, Outcome};
use super::background::{self, RunsAt};
use super::exchange::{Caller, Counted, stopping};
use super::models::Models;
use super::outgoing::Outgoing;
use super::request::ParsedRequest;
use super::tally::UsageTally;
use super::upstream_errors;
use crate::answer::ErrorAnswer;
use crate::limits::{ANSWER_PARTS_WAITING, REFUSAL_BYTES_MAX};
use crate::llm::{AccountError, Api, Form, ResponseState, is_error};
use crate::upstream::{Candidates, NoAnswer, Takes, Upstream, UpstreamSlot};

/// A request that runs upstream.
pub(super) struct Job {
    pub(super) proxy: Arc<Proxy>,
    pub(super) head: Parts,
    pub(super) parsed: ParsedRequest,
    pub(super) models: Models,
    pub(super) tenant: TenantId,
    /// The API of the request.
    pub(super) api: &'static Api,
    /// The digest by which the gateway recognises a repeated request.
    pub(super) fingerprint: u128,
    pub(super) body: Outgoing,
    /// True if the gateway added the request for usage data to a stream. The caller did not ask for them and must not see them.
    pub(super) hides_usage: bool,
    pub(super) answering: Answering,
    /// The memory that the body takes until it is sent.
    pub(super) memory: Option<Permit>,
    /// The upstreams that can be asked if the first one fails.
    pub(super) candidates: Candidates,
    /// Whether it does no harm if two upstreams run the request.
    pub(super) may_run_twice: bool,
    /// Whether an upstream that has failed may still work on the request.
    pub(super) may_run: bool,
    /// An estimate of the tokens that a stream has written and not reported.
    pub(super) unreported: u64,
    /// Set if the provider has answered and still works on the request.
    pub(super) background: Option<RunsAt>,
    pub(super) tally: UsageTally,
}

impl Job {
    /// Runs the request to its end, also if the caller hangs up.
    pub(super) async fn run(&mut self, counted: Counted, slot: UpstreamSlot, caller: Caller) {
        let proxy = Arc::clone(&self.proxy);
        let began = Instant::now();
        proxy.metrics.running.inc();
        let (mut ending, last) = match &counted {
            Counted::Not(_) | Counted::ByShard(_) => self.forward(slot, caller).await,
            Counted::ByLedger(running) => tokio::select! {
                ended = self.forward(slot, caller) => ended,
                never = proxy.operations.renew(running.id(), running.usage_deadline_ms()) => match never {},
            },
        };
        proxy.metrics.running.dec();
        proxy.metrics.count(last.outcome());
        if let Some(runs_at) = self.background.take() {
            proxy.replays.has_answer(self.fingerprint);
            // Write the response to the journal before the caller learns its id.
            Box::pin(background::follow(&proxy, counted, self.tally.clone(), runs_at)).await;
            return last.deliver(&self.answering, &proxy.replays, &self.tenant).await;
        }
        if !last.is_unanswered() {
            proxy.replays.has_answer(self.fingerprint);
        } else if ending.estimated
            // The provider bills each attempt that its caller abandons, so only the upstream's failures can be free.
            && !matches!(last, Last::Nobody)
            && proxy.replays.left_unanswered(
                &self.tenant,
                self.fingerprint,
                began,
                is_retry(&self.head.headers),
            )
        {
            // This request was already charged with the amounts that an earlier attempt held.
            ending = OperationEnd::guessed(self.tally.zero_tokens());
            self.tally.facts.free_attempts += 1;
        }
        if let (Last::Problem(_, problem), 0) = (&last, self.tally.facts.status) {
            self.tally.facts.status = problem.status().as_u16();
        }
        self.answering.cost = self.tally.cost_text(&ending);
        let details = self.tally.end(&proxy, &ending, last.error());
        // Settles before the last part goes to the caller, so that a quota call right after the answer includes this request.
        let quota = counted.end(&proxy, ending, details).await;
        self.answering.renew(&quota.unwrap_or_default());
        last.deliver(&self.answering, &proxy.replays, &self.tenant).await;
    }

    /// The model that answers, or an empty text.
    pub(super) fn model(&self) -> &str {
        self.parsed.model.as_ref().map_or("", |model| model.as_str())
    }

    /// Sends the request to an upstream once, and passes the answer on. `corrected` is set if the upstream refused an earlier
    /// body. It describes the fields that the upstream supports if it accepts this body.
    pub(super) async fn ask(
        &mut self,
        upstream: &Upstream,
        body: Pieces,
        corrected: Option<Takes>,
        mut caller: Caller,
    ) -> Attempt {
        let proxy = Arc::clone(&self.proxy);
        // Nothing was sent yet, so nothing is charged. Later, the upstream may work on the request.
        if caller.is_closed() {
            return Outcome::GivenUp.with((OperationEnd::unused(), Last::Nobody));
        }
        if proxy.cut.is_cancelled() {
            return Outcome::GivenUp.with(unused(caller, stopping()));
        }
        let began = Instant::now();
        let first_byte = Duration::from_millis(upstream.config.first_byte_ms);
        self.tally.provider = upstream.provider.unwrap_or(self.parsed.form.spec().api.name);
        self.tally.uses_reported_cost = upstream.config.use_reported_cost;
        self.tally.facts.asks(&upstream.config.name);
        let sent = tokio::select! {
            biased;
            sent = timeout(first_byte, upstream.send(&self.head, body.clone(), &self.tenant, self.api)) => sent,
            // The request may still run upstream, and its usage is unknown. The gateway can ask for a background response, but only
            // by the id in its answer.
            () = caller.closed(), if !self.parsed.is_background => {
                return Outcome::GivenUp.with((OperationEnd::guessed(Amounts::NONE), Last::Nobody));
            }
            () = proxy.cut.cancelled() => return Outcome::GivenUp.with(may_run(caller, stopping())),
        };
        let mut answer = match sent {
            Ok(Ok(answer)) => answer,
            Ok(Err(NoAnswer::NotSent(why))) => {
                tracing::warn!(upstream = upstream.label(), why, "the upstream cannot be reached");
                return Outcome::Failed("unreachable")
                    .with(unused(caller, bad_upstream("it cannot be reached")));
            }
            Ok(Err(NoAnswer::Lost(why))) => {
                tracing::warn!(upstream = upstream.label(), why, "the upstream did not answer");
                return Outcome::Failed("lost").with(may_run(caller, bad_upstream("it did not answer")));
            }
            Ok(Err(NoAnswer::Refused(why))) => {
                return Outcome::GivenUp.with(unused(caller, ErrorAnswer::invalid(&why)));
            }
            Err(_) => {
                let detail = "the upstream took too long to begin its answer; the held amount is charged until the real usage is known";
                let problem = ErrorAnswer::new(StatusCode::GATEWAY_TIMEOUT, "upstream_timeout", detail);
                return Outcome::Failed("late").with(may_run(caller, problem));
            }
        };
        proxy.metrics.first_byte_seconds.observe(began.elapsed().as_secs_f64());
        let status = answer.status();
        self.tally.facts.answered(status, answer.headers());
        if is_ours(status) {
            upstream.log_refused_key(&self.tenant, status);
        }
        if let Some(problem) = problem_of(&answer, self.may_run) {
            let problem = Box::pin(upstream_errors::explain(problem, answer, upstream)).await;
            let end = if is_lost(status) { may_run(caller, problem) } else { unused(caller, problem) };
            return Outcome::Failed(failure(status)).with(end);
        }
        self.answering.answered_by(upstream.index);
        if !status.is_success() {
            return self.whole(answer, caller, upstream, body).await;
        }
        if let Some(takes) = corrected {
            upstream.learn(self.model(), takes);
        }
        let kind = answer.headers().get(CONTENT_TYPE).map(|value| value.as_bytes());
        let is_stream = kind.is_some_and(|kind| kind.starts_with(b"text/event-stream"));
        // The id of a background response must reach the journal at once.
        if is_stream
            && self.may_fail_with_success()
            && !self.parsed.is_background
            && let Some(said) = Box::pin(upstream_errors::first_content(&mut answer)).await
            && let Some(error) = upstream_errors::about_account(status, &said, &self.head, &body)
        {
            return self.refused_for(error, status, &said, caller, upstream);
        }
        if is_stream || self.candidates.is_empty() || !self.may_run_twice {
            // The body is not sent again, so its memory is free.
            (self.body, self.memory) = (Outgoing::default(), None);
        }
        if self.relays(is_stream) {
            drop(body);
            upstream.answered();
            (self.body, self.memory) = (Outgoing::default(), None);
            Outcome::Answered.with(Box::pin(self.relay(answer, caller, upstream)).await)
        } else if is_stream {
            drop(body);
            upstream.answered();
            Outcome::Answered.with(Box::pin(self.stream(answer, caller, upstream)).await)
        } else {
            self.whole(answer, caller, upstream, body).await
        }
    }

    /// Whether an answer with a good status can be an error. Other answers may be what a caller has stored, such as a file.
    fn may_fail_with_success(&self) -> bool {
        self.parsed.form != Form::Plain
    }

    /// Ends an attempt whose answer `said` speaks of the platform's account. The caller does not read it.
    fn refused_for(
        &self,
        error: AccountError,
        status: StatusCode,
        said: &[u8],
        caller: Caller,
        upstream: &Upstream,
    ) -> Attempt {
        upstream_errors::log(status, said, upstream);
        match error {
            AccountError::Certain => {
                upstream.log_refused_key(&self.tenant, status);
                Outcome::Failed("refused").with(unused(caller, upstream_errors::of_account()))
            }
            AccountError::Likely => Outcome::Declined.with(unused(caller, upstream_errors::of_account())),
            AccountError::Echo => {
                let detail = "the upstream refused the request, with a text of the request that reads like an error of an account";
                let ending = OperationEnd::used(self.tally.zero_tokens());
                Outcome::Answered.with((ending, Last::Problem(caller, ErrorAnswer::invalid(detail))))
            }
        }
    }

    /// Reads an answer that is not a stream. `sent` is the body of the request.
    async fn whole(
        &mut self,
        answer: Response<PooledBody>,
        mut caller: Caller,
        upstream: &Upstream,
        sent: Pieces,
    ) -> Attempt {
        let proxy = Arc::clone(&self.proxy);
        let (head, body) = answer.into_parts();
        // A provider that refuses a request does not run it. It counts as a request without tokens.
        let refused = (!head.status.is_success()).then(|| OperationEnd::used(self.tally.zero_tokens()));
        let body = tokio::select! {
            biased;
            body = collect(body, &upstream.config) => body,
            () = caller.closed(), if !self.parsed.is_background => {
                let ending = refused.unwrap_or(OperationEnd::guessed(Amounts::NONE));
                return Outcome::GivenUp.with((ending, Last::Nobody));
            }
            () = proxy.cut.cancelled() => return Outcome::GivenUp.with(match refused {
                Some(refused) => (refused, Last::Problem(caller, stopping())),
                None => may_run(caller, stopping()),
            }),
        };
        let mut body = match body {
            Ok(body) => body,
            Err(why) => {
                tracing::warn!(
                    upstream = upstream.label(),
                    why,
                    "an answer of the upstream did not arrive whole"
                );
                let problem = bad_upstream("its answer broke off");
                return Outcome::Failed("broken_off").with(match refused {
                    Some(refused) => (refused, Last::Problem(caller, problem)),
                    None => may_run(caller, problem),
                });
            }
        };
        if (refused.is_some() || (self.may_fail_with_success() && body.len() <= REFUSAL_BYTES_MAX))
            && let Some(error) = upstream_errors::about_account(head.status, &body, &self.head, &sent)
        {
            return self.refused_for(error, head.status, &body, caller, upstream);
        }
        drop(sent);
        if refused.is_some() {
            upstream_errors::log(head.status, &body, upstream);
        }
        let is_forbidden = head.status == StatusCode::FORBIDDEN;
        if is_forbidden && !is_error(&body) {
            return Outcome::Failed("refused").with(unused(caller, bad_upstream("it answered 403")));
        }
        let ending = match refused {
            Some(refused) => refused,
            None if self.parsed.batch.is_some() => Box::pin(self.told_of_batch(upstream, &mut body)).await,
            None if self.parsed.form == Form::Plain => {
                Box::pin(background::told(&proxy, upstream.index, &self.head.uri, &body)).await;
                OperationEnd::used(Amounts::NONE)
            }
            None => {
                let state = if self.parsed.form.spec().is_stored { ResponseState::read(&body) } else { None };
                let running = state.filter(ResponseState::is_running);
                self.background = running.and_then(|state| RunsAt::of(upstream, &self.head.uri, &state.id));
                match &self.parsed.media {
                    Some(media) => self.tally.ending_of_media(media, &head.headers, &body),
                    None => self.tally.ending_of(&body),
                }
            }
        };
        let last = Last::Whole { caller, status: head.status, headers: head.headers, body };
        if is_forbidden {
            // Another upstream may allow the request that this upstream forbids.
            return Outcome::Declined.with((ending, last));
        }
        upstream.answered();
        Outcome::Answered.with((ending, last))
    }

    /// Passes a stream on while it arrives.
    async fn stream(
        &mut self,
        answer: Response<PooledBody>,
        caller: Caller,
        upstream: &Upstream,
    ) -> (OperationEnd, Last) {
        let (head, body) = answer.into_parts();
        let is_encoded = head.headers.contains_key(CONTENT_ENCODING);
        let (parts, waiting) = mpsc::channel::<Part>(ANSWER_PARTS_WAITING);
        let response = self.answering.streamed(head.status, &head.headers, waiting);
        let is_background = self.parsed.is_background;
        if caller.send(Ok(response)).is_err() && !is_background {
            return (OperationEnd::guessed(Amounts::NONE), Last::Nobody);
        }
        let proxy = Arc::clone(&self.proxy);
        let hides_usage = self.hides_usage;
        let passing =
            self.answering.pass_on(body, &parts, hides_usage, is_background, &upstream.config, &proxy);
        let passed = passing.await;
        self.tally.first_token = passed.first_token;
        self.unreported = passed.seen.completion_estimate();
        let mut ending = match self.parsed.form {
            // The request reserved no tokens, so the ledger would refuse token usage.
            Form::Plain => {
                Box::pin(background::told_by_stream(&proxy, upstream.index, &self.head.uri, &passed.seen))
                    .await;
                OperationEnd::used(Amounts::NONE)
            }
            _ => {
                let is_unread = passed.is_whole && (is_encoded || passed.seen.has_unread);
                self.tally.ending_of_stream(&passed.seen, is_unread)
            }
        };
        if is_background && !passed.seen.is_over {
            let id = passed.seen.response.as_deref();
            self.background = id.and_then(|id| RunsAt::of(upstream, &self.head.uri, id));
            if self.background.is_none() && !passed.is_whole {
                // The provider may still work on the response, and the gateway cannot poll it.
                ending = self.tally.unknown();
            }
        }
        // A comment, which readers of events skip. It has no empty line of its own: some SDKs would make an event of that.
        let rest = match self.tally.cost_text(&ending).filter(|_| !is_encoded && self.background.is_none()) {
            Some(cost) => [format!(": {COST}: {cost}\n").as_bytes(), &passed.rest].concat().into(),
            None => passed.rest,
        };
        match passed.cut_after.filter(|_| !is_encoded) {
            Some(before) => (ending, Last::cut(parts, &rest, (self.api, self.parsed.form), &before)),
            None => (ending, Last::Stream { parts, rest, is_whole: passed.is_whole }),
        }
    }
}

/// Whether an official SDK repeats a request by itself. It counts its retries in a header.
fn is_retry(headers: &HeaderMap) -> bool {
    let count =
        headers.get("x-stainless-retry-count").and_then(|value| value.to_str().ok()?.parse::<u32>().ok());
    count.is_some_and(|count| count > 0)
}

/// Ends a request that may still run upstream. The held amounts are charged. A retry would run and cost a second time, so the
/// answer tells SDKs not to retry automatically.
fn may_run(caller: Caller, problem: ErrorAnswer) -> (OperationEnd, Last) {
    (OperationEnd::guessed(Amounts::NONE), Last::Problem(caller, problem.with_should_retry(false)))
}

/// The end of a request that has used nothing.
fn unused(caller: Caller, problem: ErrorAnswer) -> (OperationEnd, Last) {
    (OperationEnd::unused(), Last::Problem(caller, problem))
}

/// Whether a proxy on the way has answered that it does not wait any longer, or that it lost the connection. The provider may
/// still work on the request. 499 is nginx's, 520 and 524 are Cloudflare's, 598 and 599 those of other proxies.
fn is_lost(status: StatusCode) -> bool {
    matches!(status.as_u16(), 499 | 504 | 520 | 524 | 598 | 599)
}

/// Whether the upstream rejects the gateway itself, because its credential is invalid or its account has no money.
fn is_ours(status: StatusCode) -> bool {
    matches!(
        status,
        StatusCode::UNAUTHORIZED | StatusCode::PAYMENT_REQUIRED | StatusCode::PROXY_AUTHENTICATION_REQUIRED
    )
}

/// Whether the caller gets an error of the gateway instead of the upstream's answer.
fn is_problem(status: StatusCode) -> bool {
    is_ours(status) || status == StatusCode::REQUEST_TIMEOUT || status.is_server_error() || is_lost(status)
}

/// The label of a failure in metrics.
fn failure(status: StatusCode) -> &'static str {
    match status {
        StatusCode::TOO_MANY_REQUESTS => "overloaded",
        _ if is_ours(status) => "refused",
        _ if is_lost(status) => "lost",
        _ => "error",
    }
}

/// Errors of the upstream that the caller did not cause. They used nothing, unless the request [is lost](is_lost). `may_run`:
/// another upstream may still work on it.
fn problem_of(answer: &Response<PooledBody>, may_run: bool) -> Option<ErrorAnswer> {
    let status = answer.status();
    if status == StatusCode::TOO_MANY_REQUESTS {
        let cost = if may_run { "" } else { ", and nothing was charged" };
        let detail = format!("the upstream is over its own limits; yours have nothing to do with it{cost}");
        let problem = ErrorAnswer::new(StatusCode::SERVICE_UNAVAILABLE, "upstream_overloaded", detail);
        let seconds =
            answer.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse::<u64>().ok());
        return Some(problem.with_retry_after(seconds.unwrap_or(1).saturating_mul(1_000)));
    }
    is_problem(status).then(|| bad_upstream(&format!("it answered {}", status.as_u16())))
}

pub(super) fn bad_upstream(what: &str) -> ErrorAnswer {
    ErrorAnswer::new(StatusCode::BAD_GATEWAY, "upstream_failed", format!("the upstream failed: {what}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn case_112_who_sees_a_status_of_the_upstream_and_what_it_costs() {
        let answer = |status: u16| {
            let status = StatusCode::from_u16(status).unwrap_or_default();
            (is_lost(status), is_problem(status))
        };
        for lost in [499, 504, 520, 524, 598, 599] {
            assert_eq!(answer(lost), (true, true), "{lost}");
        }
        for failed in [401, 402, 407, 408, 500, 501, 502, 503, 521, 522, 523, 525, 526, 529, 530] {
            assert_eq!(answer(failed), (false, true), "{failed}");
        }
        // `whole` looks at the body of a 403.
        for passed in [200, 206, 302, 400, 403, 404, 405, 409, 413, 415, 422, 424, 451] {
            assert_eq!(answer(passed), (false, false), "{passed}");
        }
    }
}
