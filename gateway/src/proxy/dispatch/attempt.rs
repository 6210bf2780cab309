//! The step that sends a request to one candidate. It records the attempt in the metrics, in a tracing span, and in the trail.

use std::time::Instant;

use holdfast_client::Unit;
use holdfast_client::admission::engine::Execution;
use tracing::Span;

use super::health::record_health;
use super::lists::{answer_with_list, is_own_list};
use super::payer::Payer;
use super::permit::AttemptPermit;
use super::round::{FailedAttempt, Round};
use super::sent_body::fit_to_candidate;
use super::state::Dispatch;
use crate::proxy::admit::RoutedRequest;
use crate::proxy::relay::attempt::{AttemptPosition, Relay};
use crate::proxy::relay::outcome::{AttemptResult, Outcome};
use crate::proxy::relay::outgoing::{AddedFields, UpstreamBody};
use crate::proxy::relay::reply::{ReplyTail, RequestOutcome, ResponseSender};
use crate::proxy::usage::stream_charge::StreamCharge;
use crate::proxy::usage::tally::UsageTally;
use crate::spans;
use crate::upstream::candidates::Candidate;
use crate::upstream::{AcceptedFields, Upstream};

pub(super) enum Attempt {
    /// The caller has got all of the answer but this.
    Answered(ReplyTail),
    /// The request must not go to any upstream.
    NotSent(ReplyTail),
    Failed(Box<FailedAttempt>),
}

pub(super) async fn attempt(
    dispatch: &mut Dispatch<'_>,
    round: &mut Round,
    execution: &Execution,
    permit: AttemptPermit,
    mut caller: ResponseSender,
) -> Attempt {
    if permit.is_first {
        // A request that stores something at the provider first reserves its entries in the registry, where all
        // gateways can find it.
        if let (Some(stored), Execution::ByLedger(running)) = (&mut round.stored, execution)
            && let Err(error) =
                Box::pin(stored.reserve_entries(running, &permit.candidate.upstream, &round.tally)).await
        {
            return Attempt::NotSent(ReplyTail::Error(caller, error));
        }
        if is_own_list(dispatch.routed, round, &permit.candidate, &mut caller).await {
            return Attempt::Answered(
                Box::pin(answer_with_list(dispatch.routed, round, permit, caller)).await,
            );
        }
    }
    fit_to_candidate(dispatch.routed, round, &permit.candidate);
    let result = send(dispatch, round, execution, &permit.candidate, caller).await;
    permit.slot.finish(result.ending.actual.get(Unit::Tokens).unwrap_or(round.turn.cost).max(1));
    if let Some(quota) = permit.quota
        && result.was_sent()
    {
        quota.settle(&result.ending, &round.tally);
    }
    if result.outcome != Outcome::Answered {
        return Attempt::Failed(Box::new(FailedAttempt { candidate: permit.candidate, result }));
    }
    round.ending = result.ending;
    Attempt::Answered(result.last)
}

async fn send(
    dispatch: &mut Dispatch<'_>,
    round: &mut Round,
    execution: &Execution,
    candidate: &Candidate,
    caller: ResponseSender,
) -> AttemptResult {
    let upstream = &candidate.upstream;
    let span = spans::attempt(&upstream.config.name);
    spans::propagate(&span, &mut dispatch.routed.incoming.head.headers);
    let began = Instant::now();
    if round.group.fallback().is_some() || dispatch.history.sent > 0 {
        spans::note(|request| {
            request.record("holdfast.model", round.group.name.as_ref().map(|name| name.as_str()));
            request.record(
                "holdfast.asked_model",
                round.group.fallback().map(|_| dispatch.routed.incoming.model()),
            );
        });
    }
    let usual_completion = dispatch.routed.services().config.requests.completion_tokens;
    let stream_charge = StreamCharge::begin(&round.parsed, &round.tally, usual_completion);
    let is_free = dispatch.routed.is_free;
    let mut relay = open_relay(dispatch.routed, &dispatch.payer, round, candidate);
    let mut result = match &stream_charge {
        Some(charge) => Box::pin(send_stream(&mut relay, upstream, caller, execution, charge)).await,
        None => send_adapted(&mut relay, upstream, caller).await,
    };
    // Many working upstreams lack the free paths, and many failing ones still serve them.
    if !is_free {
        record_health(&relay, upstream, &result, began);
    }
    if !span.is_disabled() {
        describe(&relay, &span, began, result.outcome, &result.last);
    }
    let is_cut_by_gateway = relay.is_cut_by_gateway;
    // The attempt has only said that its usage is unknown.
    if result.ending.estimated && result.ending.actual.is_empty() {
        result.ending = round.tally.record_sent_request();
        // An answer that the gateway cannot read may have any size.
        if let Some(charge) = stream_charge
            && result.outcome != Outcome::Answered
        {
            result.ending.actual = charge.compute();
        }
    } else if result.ending.estimated && is_cut_by_gateway {
        // The visible output says nothing about the reasoning, so the stream pays no less than a lost one.
        let lost = stream_charge.map_or(round.tally.below_hold, |charge| charge.compute());
        round.tally.raise_estimate(&mut result.ending, lost);
    }
    if let Some(name) = upstream.label() {
        dispatch.routed.services().metrics.count_attempt(name, result.outcome.label());
    }
    dispatch.history.sent += 1;
    if result.outcome != Outcome::Answered || !dispatch.history.attempts.is_empty() {
        dispatch.history.record_attempt(candidate, result.outcome.label(), round.tally.trail.status, began);
    }
    result
}

fn open_relay<'a>(
    routed: &'a mut RoutedRequest,
    payer: &Payer,
    round: &'a mut Round,
    candidate: &'a Candidate,
) -> Relay<'a> {
    let has_next = !routed.candidates.is_empty();
    let position = AttemptPosition {
        is_spare_upstream: !candidate.is_preferred,
        is_spare_model: !routed.candidates.is_primary(&round.group),
        earlier_may_run: round.unanswered.is_some() || payer.may_still_run(),
        has_next,
        may_send_again: has_next || candidate.may_retry(),
    };
    let incoming = &mut routed.incoming;
    Relay {
        services: &routed.store.services,
        head: &incoming.head,
        parsed: &mut round.parsed,
        tenant: &round.turn.tenant,
        user: incoming.request.user.as_ref(),
        api: incoming.api,
        kind: &incoming.kind,
        candidate_model: candidate.model(),
        hides_usage: round.body.hides_usage,
        body: &mut round.body,
        original: &mut incoming.parsed,
        reply: &mut round.reply,
        memory: &mut incoming.memory,
        position,
        may_run_twice: round.may_run_twice,
        has_remote_tools: round.has_remote_tools,
        costs_budget: round.costs_budget,
        is_cut_by_gateway: false,
        unreported: 0,
        stored: round.stored.as_deref_mut(),
        tally: &mut round.tally,
    }
}

/// As [`send_adapted`]. Meanwhile the journal has what the stream pays if this gateway crashes.
async fn send_stream(
    relay: &mut Relay<'_>,
    upstream: &Upstream,
    caller: ResponseSender,
    execution: &Execution,
    charge: &StreamCharge,
) -> AttemptResult {
    let admission = &relay.services.admission;
    let write = |amounts| execution.write_provisional_end(admission, amounts);
    write(charge.compute()).await;
    tokio::select! {
        biased;
        result = send_adapted(relay, upstream, caller) => result,
        never = charge.write_each_minute(write) => match never {},
    }
}

/// Sends the request to one upstream. Repeats it if the upstream refuses a field that the gateway may change: nothing has
/// run then, so this is still one attempt.
async fn send_adapted(
    relay: &mut Relay<'_>,
    upstream: &Upstream,
    mut caller: ResponseSender,
) -> AttemptResult {
    // Used below to detect an upstream that ignores the limit on the completion.
    let mut lone_bound = relay.body.lone_bound();
    let mut added = relay.body.added_fields(upstream.ignores_bound());
    // Most requests have no such field.
    let has_added = added != AddedFields::default();
    let mut accepted_fields =
        if has_added { upstream.accepted_fields(relay.model()) } else { AcceptedFields::default() };
    let known_bound = accepted_fields.bound;
    let mut corrected = None;
    loop {
        let body = relay.body.for_upstream(accepted_fields, added, &upstream.config.aliases);
        if !relay.position.may_send_again && added == AddedFields::default() {
            // The body is not sent again, so its memory is freed right after sending.
            *relay.body = UpstreamBody::default();
        }
        let attempt = relay.send(upstream, body, corrected, caller).await;
        match attempt.last {
            ReplyTail::Whole { caller: waiting, status, body, .. }
                if accepted_fields.correct(&mut added, status, &body) =>
            {
                caller = waiting;
                corrected = Some(accepted_fields);
            }
            ReplyTail::Whole { caller: waiting, status, .. } if added.give_up_maximum(status) => {
                caller = waiting;
                // The next response says nothing about the name of the limit.
                accepted_fields.bound = known_bound;
                corrected = corrected.map(|_| accepted_fields);
                lone_bound = None;
                relay.reply.forget_granted();
            }
            _ => {
                if lone_bound.is_some_and(|bound| has_overrun(relay, bound)) {
                    upstream.record_ignored_bound(relay.model());
                }
                return attempt;
            }
        }
    }
}

/// Fills the span of the attempt that has just ended.
fn describe(relay: &Relay<'_>, span: &Span, began: Instant, outcome: Outcome, last: &ReplyTail) {
    let UsageTally { form, provider, trail, used, first_token, .. } = &*relay.tally;
    let non_empty = |text| Some(text).filter(|text: &&str| !text.is_empty());
    span.record("holdfast.outcome", outcome.label());
    span.record("holdfast.provider_id", non_empty(&trail.provider_id));
    span.record("http.response.status_code", (trail.status != 0).then_some(i64::from(trail.status)));
    if let Some(error) = last.error()
        && last.outcome() != RequestOutcome::HungUp
    {
        span.record("error.type", &*error).record("otel.status_code", "error");
    }
    if let Some(operation) = form.spec().operation {
        span.record("otel.name", format!("{operation} {}", relay.model()).trim_end());
        span.record("gen_ai.operation.name", operation);
    }
    span.record("gen_ai.provider.name", non_empty(provider));
    span.record("gen_ai.request.model", non_empty(relay.model()));
    span.record("gen_ai.response.model", non_empty(&trail.model));
    let first_token = first_token.map(|at| at.saturating_duration_since(began).as_secs_f64());
    span.record("gen_ai.response.time_to_first_chunk", first_token);
    if let Some((tokens, _)) = used {
        span.record("gen_ai.usage.input_tokens", i64::try_from(tokens.prompt()).ok());
        span.record("gen_ai.usage.output_tokens", i64::try_from(tokens.completion()).ok());
        let cache_writes = tokens.cache_write.saturating_add(tokens.cache_write_hour);
        for (name, count) in [
            ("gen_ai.usage.cache_read.input_tokens", tokens.cached),
            // The conventions have renamed this attribute, and tools read either name.
            ("gen_ai.usage.cache_creation.input_tokens", cache_writes),
            ("gen_ai.usage.cache_write.input_tokens", cache_writes),
            ("gen_ai.usage.reasoning.output_tokens", tokens.reasoning),
        ] {
            span.record(name, i64::try_from(count).ok().filter(|count| *count > 0));
        }
    }
}

/// Whether the completions were clearly longer than their limit: by more than 1/16 of it plus 8 tokens. What a stream
/// has not reported is only an estimate, so only half of it counts.
fn has_overrun(relay: &Relay<'_>, bound: u64) -> bool {
    let allowed_tokens = bound.saturating_mul(relay.parsed.estimate.choices);
    let reported = relay.tally.used.as_ref().map_or(0, |(tokens, _)| tokens.completion());
    reported.max(relay.unreported / 2) > allowed_tokens.saturating_add(allowed_tokens / 16).saturating_add(8)
}
