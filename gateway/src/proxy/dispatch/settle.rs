//! Runs the attempts of a started request, and settles it.

use std::sync::Arc;
use std::time::Instant;

use axum::http::header::HeaderMap;
use holdfast_client::admission::parts::Execution;
use holdfast_client::admission::parts::operations::RunningOperation;
use holdfast_client::core::OperationEnd;

use super::candidates::AttemptLoop;
use crate::proxy::relay::reply::{Caller, ReplyTail};
use crate::upstream::UpstreamSlot;

impl AttemptLoop {
    /// Runs the request to its end, also if the caller hangs up.
    pub(super) async fn run(&mut self, counted: Execution, slot: UpstreamSlot, caller: Caller) {
        let services = Arc::clone(&self.relay.services);
        let began = Instant::now();
        services.metrics.running.inc();
        let (mut ending, mut last) = match &counted {
            Execution::Uncounted(_) | Execution::ByShard(_) => self.forward(slot, caller).await,
            Execution::ByLedger(running) => tokio::select! {
                ended = self.forward_with_room(running, slot, caller) => ended,
                never = counted.renew(&services.admission) => match never {},
            },
        };
        services.metrics.running.dec();
        if let Some(stored) = &mut self.relay.stored
            && let Some(location) = stored.background.take()
        {
            services.replays.has_answer(self.fingerprint);
            match Box::pin(stored.follow(counted, location, &self.relay.tally)).await {
                Ok(()) => Box::pin(stored.add_to_list()).await,
                Err(problem) => {
                    last = last
                        .take_caller()
                        .map_or(ReplyTail::Nobody, |caller| ReplyTail::Problem(caller, problem))
                }
            }
            services.metrics.count(last.outcome());
            return last.deliver(&self.relay.reply, &services.replays, &self.relay.tenant).await;
        }
        services.metrics.count(last.outcome());
        if !last.is_unanswered() {
            services.replays.has_answer(self.fingerprint);
        } else if ending.estimated
            // The provider bills each attempt that its caller abandons, so only the upstream's failures can be free.
            && !matches!(last, ReplyTail::Nobody)
            && services.replays.left_unanswered(
                &self.relay.tenant,
                self.fingerprint,
                began,
                is_retry(&self.relay.head.headers),
            )
        {
            // This request was already charged with the amounts that an earlier attempt held.
            ending = OperationEnd::guessed(self.relay.tally.zero_tokens());
            self.relay.tally.trail.free_attempts += 1;
        }
        if let (ReplyTail::Problem(_, problem), 0 | 200) = (&last, self.relay.tally.trail.status) {
            self.relay.tally.trail.status = problem.status().as_u16();
        }
        if let (ReplyTail::Problem(_, problem), true) = (&mut last, ending == OperationEnd::unused()) {
            problem.is_unserved = problem.code().starts_with("upstream_");
        }
        self.relay.reply.cost = self.relay.tally.cost_text(&ending);
        self.relay.reply.advice_on_guess.take_if(|_| !self.relay.tally.is_by_guess(&ending));
        let details = self.relay.tally.end(&services, &ending, last.error());
        std::mem::take(&mut self.key_claim).end(&ending);
        // Settles before the last part goes to the caller, so that a quota call right after the answer includes this request.
        let quota = counted.end(&services.admission, ending, details).await;
        if let Some(stored) = &mut self.relay.stored {
            stored.unshare(quota.is_some() && !ending.estimated);
        }
        self.relay.reply.renew(&quota.unwrap_or_default());
        last.deliver(&self.relay.reply, &services.replays, &self.relay.tenant).await;
    }

    /// As [`AttemptLoop::forward`]. A request that stores something at the provider first gets its room in the registry.
    async fn forward_with_room(
        &mut self,
        running: &RunningOperation,
        slot: UpstreamSlot,
        caller: Caller,
    ) -> (OperationEnd, ReplyTail) {
        if let Some(stored) = &mut self.relay.stored
            && let Err(problem) = Box::pin(stored.take_room(running, &slot.upstream, &self.relay.tally)).await
        {
            return (OperationEnd::unused(), ReplyTail::Problem(caller, problem));
        }
        self.forward(slot, caller).await
    }
}

/// Whether an official SDK repeats a request by itself. It counts its retries in a header.
fn is_retry(headers: &HeaderMap) -> bool {
    let count =
        headers.get("x-stainless-retry-count").and_then(|value| value.to_str().ok()?.parse::<u32>().ok());
    count.is_some_and(|count| count > 0)
}
