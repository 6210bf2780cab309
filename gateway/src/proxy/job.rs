//! Runs a request upstream and settles its usage. This module makes one attempt at one upstream. `attempts` decides whether to
//! make another.
//!
//! Steps that only some requests take are boxed. Otherwise the task of each request would have room for all of them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use axum::http::header::{CONTENT_ENCODING, CONTENT_TYPE, HeaderMap};
use axum::http::request::Parts;
use axum::response::Response;
use holdfast_ceiling::Permit;
use holdfast_client::admission::parts::operations::RunningOperation;
use holdfast_client::admission::parts::{Execution, KeyClaim};
use holdfast_client::core::OperationEnd;
use holdfast_client::{Amounts, TenantId};
use holdfast_https::{Pieces, PooledBody};
use tokio::time::timeout;

use super::Proxy;
use super::answering::{Answering, Last};
use super::attempts::{Attempt, Outcome};
use super::background::{self, RunsAt, SharedWork};
use super::batches::ObjectEntry;
use super::exchange::{Caller, stopping};
use super::failure::{Failure, bad_upstream, broke_off};
use super::models::Models;
use super::outgoing::Outgoing;
use super::request::ParsedRequest;
use super::tally::UsageTally;
use super::upstream_errors;
use crate::answer::ErrorAnswer;
use crate::llm::{
    Api, Expected, Fault, Form, ProviderError, ResponseState, Verdict, forbidden, is_error,
    without_account_ids,
};
use crate::upstream::{Candidates, NoAnswer, Takes, Upstream, UpstreamSlot, collect};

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
    pub(super) memory: Option<Arc<Permit>>,
    /// The upstreams that can be asked if the first one fails.
    pub(super) candidates: Candidates,
    /// Whether it does no harm if two upstreams run the request.
    pub(super) may_run_twice: bool,
    /// The last upstream that may still work on an attempt that has no answer.
    pub(super) may_run_at: Option<String>,
    /// An estimate of the tokens that a stream has written and not reported.
    pub(super) unreported: u64,
    /// Set if the provider has answered and still works on the request.
    pub(super) background: Option<RunsAt>,
    /// Whether the request fails if the ledger does not answer.
    pub(super) needs_ledger: bool,
    /// The entry of a batch or a background response in the registry.
    pub(super) shared: Option<Box<SharedWork>>,
    /// The batch or file that the request has made, until the registry has it. Before that, the room that is kept for it.
    pub(super) made: Option<Box<ObjectEntry>>,
    pub(super) key_claim: KeyClaim,
    pub(super) tally: UsageTally,
}

impl Job {
    /// Runs the request to its end, also if the caller hangs up.
    pub(super) async fn run(&mut self, counted: Execution, slot: UpstreamSlot, caller: Caller) {
        let proxy = Arc::clone(&self.proxy);
        let began = Instant::now();
        proxy.metrics.running.inc();
        let (mut ending, mut last) = match &counted {
            Execution::Uncounted(_) | Execution::ByShard(_) => self.forward(slot, caller).await,
            Execution::ByLedger(running) => tokio::select! {
                ended = self.forward_with_room(running, slot, caller) => ended,
                never = counted.renew(&proxy.admission) => match never {},
            },
        };
        proxy.metrics.running.dec();
        if let Some(runs_at) = self.background.take() {
            proxy.replays.has_answer(self.fingerprint);
            match Box::pin(self.follow(counted, runs_at)).await {
                Ok(()) => Box::pin(self.add_to_list()).await,
                Err(problem) => {
                    last = last.take_caller().map_or(Last::Nobody, |caller| Last::Problem(caller, problem))
                }
            }
            proxy.metrics.count(last.outcome());
            return last.deliver(&self.answering, &proxy.replays, &self.tenant).await;
        }
        proxy.metrics.count(last.outcome());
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
        if let (Last::Problem(_, problem), 0 | 200) = (&last, self.tally.facts.status) {
            self.tally.facts.status = problem.status().as_u16();
        }
        if let (Last::Problem(_, problem), true) = (&mut last, ending == OperationEnd::unused()) {
            problem.is_unserved = problem.code().starts_with("upstream_");
        }
        self.answering.cost = self.tally.cost_text(&ending);
        self.answering.advice_on_guess.take_if(|_| !self.tally.is_by_guess(&ending));
        let details = self.tally.end(&proxy, &ending, last.error());
        std::mem::take(&mut self.key_claim).end(&ending);
        // Settles before the last part goes to the caller, so that a quota call right after the answer includes this request.
        let quota = counted.end(&proxy.admission, ending, details).await;
        self.unshare(quota.is_some() && !ending.estimated);
        self.answering.renew(&quota.unwrap_or_default());
        last.deliver(&self.answering, &proxy.replays, &self.tenant).await;
    }

    /// As [`Job::forward`]. A request that stores something at the provider first gets its room in the registry.
    async fn forward_with_room(
        &mut self,
        running: &RunningOperation,
        slot: UpstreamSlot,
        caller: Caller,
    ) -> (OperationEnd, Last) {
        if (self.parsed.is_background || self.parsed.batch.is_some())
            && let Err(problem) = Box::pin(self.take_room(running, &slot.upstream)).await
        {
            return (OperationEnd::unused(), Last::Problem(caller, problem));
        }
        self.forward(slot, caller).await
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
            return Outcome::GivenUp.unused(stopping()).tell(caller);
        }
        let began = Instant::now();
        let first_byte = Duration::from_millis(upstream.config.first_byte_ms);
        let limit = first_byte.min(self.first_content(upstream));
        self.tally.provider = upstream.provider.unwrap_or(self.parsed.form.spec().api.name);
        self.tally.uses_reported_cost = upstream.config.use_reported_cost;
        self.tally.facts.asks(&upstream.config.name);
        let sent = tokio::select! {
            biased;
            sent = timeout(limit, upstream.send(&self.head, body.clone(), &self.tenant, self.api)) => sent,
            // The request may still run upstream, and its usage is unknown.
            () = caller.closed(), if !self.outlives_caller(upstream) => {
                return Outcome::GivenUp.with((OperationEnd::guessed(Amounts::NONE), Last::Nobody));
            }
            () = proxy.cut.cancelled() => return Outcome::GivenUp.may_run(stopping()).tell(caller),
        };
        let answer = match sent {
            Ok(Ok(answer)) => answer,
            Ok(Err(NoAnswer::NotSent(why))) => {
                tracing::warn!(upstream = upstream.label(), why, "the upstream cannot be reached");
                return Outcome::Failed("unreachable")
                    .unused(bad_upstream("it cannot be reached"))
                    .tell(caller);
            }
            Ok(Err(NoAnswer::Lost(why))) => {
                tracing::warn!(upstream = upstream.label(), why, "the upstream did not answer");
                return Outcome::Failed("lost").may_run(bad_upstream("it did not answer")).tell(caller);
            }
            Ok(Err(NoAnswer::Refused(why))) => {
                return Outcome::GivenUp.unused(ErrorAnswer::invalid(&why)).tell(caller);
            }
            Err(_) if limit < first_byte => return Failure::slow().tell(caller),
            Err(_) => return Failure { outcome: Outcome::Failed("late"), ..Failure::slow() }.tell(caller),
        };
        proxy.metrics.first_byte_seconds.observe(began.elapsed().as_secs_f64());
        let status = answer.status();
        self.tally.facts.answered(status, answer.headers());
        if !matches!(Fault::of_status(status), Fault::Request | Fault::Forbidden) {
            return Box::pin(self.failure_of_status(answer, upstream)).await.tell(caller);
        }
        self.answering.answered_by(upstream.index);
        self.answering.advice_on_guess =
            self.tally.prices.advise_on_guess(self.tally.model.as_ref(), self.tally.price.as_deref());
        if !status.is_success() {
            return self.whole(answer, caller, upstream, body).await;
        }
        if let Some(takes) = corrected {
            upstream.learn(self.model(), takes);
        }
        let kind = content_type(answer.headers());
        if kind.starts_with(b"text/event-stream") {
            return Box::pin(self.stream(answer, caller, upstream, body, began)).await;
        }
        if self.relays(kind) {
            drop(body);
            return Box::pin(self.relay(answer, caller, upstream)).await;
        }
        if !self.candidates.may_follow(upstream) {
            self.free_body();
        }
        self.whole(answer, caller, upstream, body).await
    }

    /// What an answer with these headers must look like.
    pub(super) fn expected(&self, headers: &HeaderMap) -> Expected {
        match headers.contains_key(CONTENT_ENCODING) {
            true => Expected::Anything,
            false => Expected::at(self.head.uri.path(), self.parsed.form),
        }
    }

    /// Whether the request goes on if its caller leaves. The gateway can ask for a background response, but only by the id in its answer.
    pub(super) fn outlives_caller(&self, upstream: &Upstream) -> bool {
        self.parsed.is_background
            || (self.parsed.streams
                && self.parsed.media.is_none()
                && upstream.config.finish_abandoned_streams)
    }

    /// Frees the memory of a body that is not sent again.
    pub(super) fn free_body(&mut self) {
        (self.body, self.memory) = (Outgoing::default(), None);
    }

    /// Reads an answer that is not a stream. `sent` is the body of the request.
    pub(super) async fn whole(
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
        let cut_short = |outcome: Outcome, problem: ErrorAnswer| match refused {
            Some(ending) => Failure { outcome, ending, problem, retry_after: None },
            None => outcome.may_run(problem),
        };
        let body = tokio::select! {
            biased;
            body = collect(body, &upstream.config) => body,
            () = caller.closed(), if !self.parsed.is_background => {
                let ending = refused.unwrap_or(OperationEnd::guessed(Amounts::NONE));
                return Outcome::GivenUp.with((ending, Last::Nobody));
            }
            () = proxy.cut.cancelled() => return cut_short(Outcome::GivenUp, stopping()).tell(caller),
        };
        let mut body = match body {
            Ok(body) => body,
            Err(why) => {
                tracing::warn!(
                    upstream = upstream.label(),
                    why,
                    "an answer of the upstream did not arrive whole"
                );
                return cut_short(Outcome::Failed("broken_off"), broke_off()).tell(caller);
            }
        };
        let (mut refused, mut failure) = (refused, None);
        let (expected, is_forbidden) = (self.expected(&head.headers), head.status == StatusCode::FORBIDDEN);
        if refused.is_some() {
            upstream_errors::log(head.status, &body, upstream);
            failure = self.failure_of_account(head.status, &body, Some(&sent), upstream);
        } else {
            let judge = || Verdict::of_body(self.parsed.form, expected, content_type(&head.headers), &body);
            match super::aside::if_large(body.len(), judge) {
                Verdict::Answer => {}
                Verdict::Nothing => failure = Some(self.failure_without_answer(&body, upstream)),
                Verdict::Error(error) => {
                    upstream_errors::log(head.status, &error.said, upstream);
                    failure = self.failure_of_error(&error, Some(&sent), upstream);
                    refused = Some(OperationEnd::used(self.tally.zero_tokens()));
                }
            }
        }
        if let Some(failure) = failure {
            return failure.tell(caller);
        }
        drop(sent);
        if is_forbidden && !is_error(&body) {
            return Outcome::Failed("refused").unused(bad_upstream("it answered 403")).tell(caller);
        }
        let ending = match refused {
            Some(refused) => refused,
            None if self.parsed.batch.is_some() => {
                match Box::pin(self.told_of_batch(upstream, &mut body)).await {
                    Ok(ending) => ending,
                    Err(problem) => return Outcome::GivenUp.unused(problem).tell(caller),
                }
            }
            None if self.parsed.form == Form::Plain => {
                Box::pin(background::told(&proxy, &self.tenant, upstream.index, &self.head.uri, &body)).await;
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
        let is_declined = refused.is_some() && {
            let error = ProviderError::of(&body);
            // A fallback may lack a model that the caller's first upstream has.
            (head.status == StatusCode::NOT_FOUND && self.candidates.is_fallback(upstream))
                || (is_forbidden && error.fault(Some(head.status)) == Fault::Forbidden)
                || error.is_among(&upstream.config.failover_errors, head.status)
        };
        if is_forbidden {
            body = forbidden(&body, self.api);
        } else if refused.is_some() {
            body = without_account_ids(upstream_errors::without_key(body, upstream));
        }
        let last = Last::Whole { caller, status: head.status, headers: head.headers, body };
        if is_declined {
            // Another upstream may take the request that this upstream refuses.
            return Outcome::Declined("refused").with((ending, last));
        }
        upstream.answered();
        Outcome::Answered.with((ending, last))
    }
}

fn content_type(headers: &HeaderMap) -> &[u8] {
    headers.get(CONTENT_TYPE).map_or(&[], |value| value.as_bytes())
}

/// Whether an official SDK repeats a request by itself. It counts its retries in a header.
fn is_retry(headers: &HeaderMap) -> bool {
    let count =
        headers.get("x-stainless-retry-count").and_then(|value| value.to_str().ok()?.parse::<u32>().ok());
    count.is_some_and(|count| count > 0)
}
