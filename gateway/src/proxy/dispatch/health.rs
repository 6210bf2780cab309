//! Decides what an attempt says about the health of its upstream.
//!
//! This counts more failures than the circuit breaker does. A caller who provokes one of them can cause an alert, but cannot move
//! other tenants' requests.

use std::time::Instant;

use crate::llm::is_error;
use crate::proxy::relay::attempt::Relay;
use crate::proxy::relay::outcome::{AttemptResult, Outcome};
use crate::proxy::relay::reply::{ReplyTail, RequestOutcome};
use crate::upstream::{FailureCause, FailureReason, Success, Upstream};

pub(super) fn record_health(relay: &Relay<'_>, upstream: &Upstream, result: &AttemptResult, began: Instant) {
    let now = Instant::now();
    // 0 if the upstream has sent no status.
    let status = relay.tally.trail.status;
    let has_own_key = upstream.has_key_of(relay.tenant);
    let runs_model = relay.parsed.runs_model();
    let latency = relay.tally.first_token.unwrap_or(now).saturating_duration_since(began);
    // A whole response shows that the upstream works, even if its caller has left.
    let reply = if matches!(result.last, ReplyTail::Whole { .. }) {
        RequestOutcome::Done
    } else {
        result.last.outcome()
    };
    // The first value is how the attempt has ended at the upstream, the second how the reply to the caller ends. An arm
    // that gives a reason counts as a failure.
    let reason = match (result.outcome, reply) {
        // A problem with one tenant's own key or account says nothing about the upstream.
        (Outcome::Failed(reason), _) if has_own_key && reason.is_of_account() => return,
        (Outcome::Failed(_), _) if status == 0 && upstream.lacks_credential(relay.tenant) => {
            FailureReason::NoCredential
        }
        _ if status == 404 && is_wrong_url(relay, &result.last) => FailureReason::Error,
        (Outcome::Failed(reason) | Outcome::Declined(reason @ FailureReason::Late), _) => reason,
        (Outcome::Declined(reason), _) if status == 403 && !has_own_key => reason,
        (_, RequestOutcome::HungUp) if relay.has_hung(upstream, began) => FailureReason::Late,
        (Outcome::Answered, RequestOutcome::BrokenOff) => FailureReason::BrokenOff,
        (Outcome::Answered, RequestOutcome::Done) if (200..300).contains(&status) => {
            return upstream.health().record_success(now, Success { latency, has_own_key, runs_model });
        }
        // A server may reject wrong requests although it cannot serve right ones.
        _ => return,
    };
    upstream.health().record_failure(now, FailureCause { reason, status, runs_model });
}

/// Whether a 404 says that the path of chats is missing. A provider's error about a model does not.
fn is_wrong_url(relay: &Relay<'_>, last: &ReplyTail) -> bool {
    let ReplyTail::Whole { body, .. } = last else { return false };
    let mentions_model = body.windows(5).any(|word| word.eq_ignore_ascii_case(b"model"));
    relay.head.uri.path() == relay.api.chat_path && !is_error(body) && !mentions_model
}
