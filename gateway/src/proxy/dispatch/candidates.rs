//! Asks one upstream after the other until the caller gets an answer.
//!
//! A request goes to the next upstream if one has failed and the caller has got nothing yet. It stays one reservation and one
//! operation, and is charged once: for the attempt that was answered, or else for what was held, if an attempt may still run.

use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_client::admission::parts::KeyClaim;
use holdfast_client::core::OperationEnd;
use holdfast_client::{Amounts, Unit};
use tracing::Span;

use crate::proxy::admit::models::Models;
use crate::proxy::relay::attempt::{AttemptPosition, Relay};
use crate::proxy::relay::outcome::{AttemptResult, Outcome};
use crate::proxy::relay::outgoing::{Added, UpstreamBody};
use crate::proxy::relay::reply::{Caller, ReplyTail};
use crate::proxy::usage::tally::UsageTally;
use crate::spans;
use crate::upstream::{Candidates, Takes, Upstream, UpstreamSlot};

/// Failures that an API key or its account may cause, even if the upstream itself works.
const OF_ACCOUNT: [&str; 2] = ["overloaded", "refused"];

/// A started request, with what lasts from one attempt to the next.
pub(super) struct AttemptLoop {
    pub(super) relay: Relay,
    pub(super) models: Models,
    /// The digest by which the gateway recognises a repeated request.
    pub(super) fingerprint: u128,
    /// The upstreams that can be asked if the first one fails.
    pub(super) candidates: Candidates,
    /// The last upstream that may still work on an attempt that has no answer.
    pub(super) may_run_at: Option<String>,
    pub(super) key_claim: KeyClaim,
}

impl AttemptLoop {
    /// Sends the request and passes the answer on. Returns how the operation ended, and what the caller still has to get.
    pub(super) async fn forward(
        &mut self,
        mut current: UpstreamSlot,
        mut caller: Caller,
    ) -> (OperationEnd, ReplyTail) {
        if self.lists_models() {
            return Box::pin(self.list_models(current, caller)).await;
        }
        if let Some(stored) = &self.relay.stored
            && let Some(call) = stored.batch.as_ref().filter(|call| call.is_list())
        {
            return Box::pin(self.list_objects(stored, call, caller)).await;
        }
        // The first error after which a retry may help.
        let mut passing = None;
        loop {
            let UpstreamSlot { upstream, slot } = current;
            let span = spans::attempt(&upstream.config.name);
            let span = (!span.is_disabled()).then(|| (span, Instant::now()));
            let AttemptResult { outcome, ending, mut last, retry_after } =
                self.attempt(&upstream, caller).await;
            if let Some((span, began)) = span {
                self.describe(&span, began, outcome, &last);
            }
            slot.finish(ending.actual.get(Unit::Tokens).unwrap_or(self.relay.parsed.estimate.total()).max(1));
            if let Some(name) = upstream.label() {
                self.relay.services.metrics.count_attempt(name, outcome.label());
            }
            if outcome == Outcome::Answered {
                return (ending, last);
            }
            if ending.estimated {
                self.may_run_at = Some(upstream.config.name.clone());
            }
            let may_pass = matches!(outcome, Outcome::Failed(word) if word != "refused")
                && matches!(&last, ReplyTail::Problem(_, problem) if problem.allows_retry());
            if let (true, ReplyTail::Problem(_, problem)) = (may_pass, &last) {
                passing.get_or_insert_with(|| Box::new(problem.clone()));
            }
            let next = match outcome {
                Outcome::Failed(word) => {
                    // The key or account of one tenant says nothing about the requests of others.
                    if !(OF_ACCOUNT.contains(&word) && upstream.has_key_of(&self.relay.tenant)) {
                        upstream.failed();
                        if let Some(wait) = retry_after {
                            self.candidates.keep_away(&upstream, wait, word == "overloaded");
                        }
                    }
                    let wait = (may_pass && !ending.estimated)
                        .then(|| self.candidates.retry(&upstream, retry_after));
                    self.next_slot(ending.estimated, wait.flatten(), &mut last).await
                }
                Outcome::Declined(_) => self.next_slot(ending.estimated, None, &mut last).await,
                _ => None,
            };
            let next = next.and_then(|next| Some((next, last.take_caller()?)));
            let Some((next, waiting)) = next else {
                // Without a fallback, the caller would have been told to try again. A fallback that cannot help must not take that away.
                let earlier =
                    passing.filter(|_| !may_pass && !ending.estimated && outcome != Outcome::GivenUp);
                return match earlier
                    .and_then(|problem| Some(ReplyTail::Problem(last.take_caller()?, *problem)))
                {
                    Some(last) => self.without_answer(OperationEnd::unused(), last),
                    None => self.without_answer(ending, last),
                };
            };
            self.relay.tally.trail.free_attempts += u32::from(ending.estimated);
            tracing::debug!(
                failed = upstream.label(),
                next = next.upstream.label(),
                "the request goes to the next upstream"
            );
            (current, caller) = (next, waiting);
        }
    }

    /// Sends the request to one upstream. Repeats it if the upstream refuses a field that only the gateway has added: nothing has
    /// run then, so this is still one attempt.
    async fn attempt(&mut self, upstream: &Upstream, mut caller: Caller) -> AttemptResult {
        self.take_models_of(upstream);
        self.relay.position = AttemptPosition {
            is_fallback: self.candidates.is_fallback(upstream),
            earlier_may_run: self.may_run_at.is_some(),
            has_next: !self.candidates.is_empty(),
            may_send_again: self.candidates.may_follow(upstream),
        };
        let lone_bound = self.relay.body.lone_bound();
        let mut added = self.relay.body.added(upstream.ignores_bound());
        // Most requests have no such field.
        let has_added = added != Added::default();
        let mut takes = if has_added { upstream.takes_for(self.relay.model()) } else { Takes::default() };
        let mut corrected = None;
        loop {
            let body = self.relay.body.for_upstream(takes, added, &upstream.config.aliases);
            if !self.relay.position.may_send_again && added == Added::default() {
                // The body is not sent again, so its memory is freed right after sending.
                self.relay.body = UpstreamBody::default();
            }
            let attempt = self.relay.send(upstream, body, corrected, caller).await;
            match attempt.last {
                ReplyTail::Whole { caller: waiting, status, body, .. }
                    if takes.correct(&mut added, status, &body) =>
                {
                    (caller, corrected) = (waiting, Some(takes));
                }
                _ => {
                    if lone_bound.is_some_and(|bound| self.has_overrun(bound)) {
                        upstream.has_ignored_bound(self.relay.model());
                    }
                    return attempt;
                }
            }
        }
    }

    /// Takes the models that this upstream has for the request, with their prices.
    fn take_models_of(&mut self, upstream: &Upstream) {
        let Models { said, further, policy, .. } = &self.models;
        let Some(model) = said.as_deref().map(|said| upstream.config.model_for(said)) else { return };
        if model != self.relay.model() {
            self.relay.tally.price = policy.price(model).or(self.relay.tally.price.take());
            self.relay.parsed.model = model.parse().ok();
            self.relay.tally.model.clone_from(&self.relay.parsed.model);
        }
        let further = further.iter().map(|name| upstream.config.model_for(name));
        self.relay.tally.prices.others =
            further.filter_map(|model| Some((model.to_owned(), policy.price(model)?))).collect();
    }

    /// Fills the span of the attempt that has just ended.
    fn describe(&self, span: &Span, began: Instant, outcome: Outcome, last: &ReplyTail) {
        let UsageTally { form, provider, trail, used, first_token, .. } = &self.relay.tally;
        let said = |text| Some(text).filter(|text: &&str| !text.is_empty());
        span.record("holdfast.outcome", outcome.label());
        span.record("holdfast.provider_id", said(&trail.provider_id));
        span.record("http.response.status_code", (trail.status != 0).then_some(i64::from(trail.status)));
        if let Some(error) = last.error().filter(|_| last.outcome() != "hung_up") {
            span.record("error.type", &*error).record("otel.status_code", "error");
        }
        if let Some(operation) = form.spec().operation {
            span.record("otel.name", format!("{operation} {}", self.relay.model()).trim_end());
            span.record("gen_ai.operation.name", operation);
        }
        span.record("gen_ai.provider.name", said(provider));
        span.record("gen_ai.request.model", said(self.relay.model()));
        span.record("gen_ai.response.model", said(&trail.model));
        let first_token = first_token.map(|at| at.saturating_duration_since(began).as_secs_f64());
        span.record("gen_ai.response.time_to_first_chunk", first_token);
        if let Some((tokens, _)) = used {
            span.record("gen_ai.usage.input_tokens", i64::try_from(tokens.prompt()).ok());
            span.record("gen_ai.usage.output_tokens", i64::try_from(tokens.completion()).ok());
        }
    }

    /// Whether the completions were clearly longer than their limit. What a stream has not reported is only an estimate.
    fn has_overrun(&self, bound: u64) -> bool {
        let most = bound.saturating_mul(self.relay.parsed.estimate.choices);
        let reported = self.relay.tally.used.as_ref().map_or(0, |(tokens, _)| tokens.completion());
        reported.max(self.relay.unreported / 2) > most.saturating_add(most / 16).saturating_add(8)
    }

    /// Waits for a slot at the next upstream. `None` if the request must not go on, or if nobody waits for it any more.
    ///
    /// `may_run`: the upstream that has failed may still work on the request. `wait`: the time before a retry.
    async fn next_slot(
        &mut self,
        may_run: bool,
        wait: Option<Duration>,
        last: &mut ReplyTail,
    ) -> Option<UpstreamSlot> {
        if self.candidates.is_empty() || (may_run && !self.relay.may_run_twice) {
            return None;
        }
        let (services, _span) = (Arc::clone(&self.relay.services), spans::wait());
        let next = async {
            if let Some(wait) = wait {
                Box::pin(tokio::time::sleep(wait)).await;
            }
            self.candidates.next().await
        };
        tokio::select! {
            biased;
            () = last.hung_up() => None,
            () = services.cut.cancelled() => None,
            slot = next => slot.ok(),
        }
    }

    /// The end of a request that no upstream has answered.
    fn without_answer(&mut self, ending: OperationEnd, last: ReplyTail) -> (OperationEnd, ReplyTail) {
        let Some(upstream) = self.may_run_at.take() else { return (ending, last) };
        // The hold pays for one attempt: the last one, or else an earlier one that may still run.
        self.relay.tally.trail.free_attempts -= u32::from(!ending.estimated);
        self.relay.tally.trail.upstream = upstream;
        let last = match last {
            ReplyTail::Problem(caller, problem) => {
                ReplyTail::Problem(caller, problem.with_should_retry(false))
            }
            last => last,
        };
        (OperationEnd::guessed(Amounts::NONE), last)
    }
}
