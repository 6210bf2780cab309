//! Runs the attempts of a started request, and settles it.

use std::sync::Arc;
use std::time::Instant;

use axum::http::header::HeaderMap;
use holdfast_client::admission::parts::Execution;
use holdfast_client::admission::parts::operations::RunningOperation;
use holdfast_client::core::OperationEnd;

use super::candidates::AttemptLoop;
use crate::proxy::relay::reply::{Caller, Last};
use crate::upstream::UpstreamSlot;

impl AttemptLoop {
    /// Runs the request to its end, also if the caller hangs up.
    pub(super) async fn run(&mut self, counted: Execution, slot: UpstreamSlot, caller: Caller) {
        let services = Arc::clone(&self.job.services);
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
        if let Some(stored) = &mut self.job.stored
            && let Some(runs_at) = stored.background.take()
        {
            services.replays.has_answer(self.fingerprint);
            match Box::pin(stored.follow(counted, runs_at, &self.job.tally)).await {
                Ok(()) => Box::pin(stored.add_to_list()).await,
                Err(problem) => {
                    last = last.take_caller().map_or(Last::Nobody, |caller| Last::Problem(caller, problem))
                }
            }
            services.metrics.count(last.outcome());
            return last.deliver(&self.job.answering, &services.replays, &self.job.tenant).await;
        }
        services.metrics.count(last.outcome());
        if !last.is_unanswered() {
            services.replays.has_answer(self.fingerprint);
        } else if ending.estimated
            // The provider bills each attempt that its caller abandons, so only the upstream's failures can be free.
            && !matches!(last, Last::Nobody)
            && services.replays.left_unanswered(
                &self.job.tenant,
                self.fingerprint,
                began,
                is_retry(&self.job.head.headers),
            )
        {
            // This request was already charged with the amounts that an earlier attempt held.
            ending = OperationEnd::guessed(self.job.tally.zero_tokens());
            self.job.tally.facts.free_attempts += 1;
        }
        if let (Last::Problem(_, problem), 0 | 200) = (&last, self.job.tally.facts.status) {
            self.job.tally.facts.status = problem.status().as_u16();
        }
        if let (Last::Problem(_, problem), true) = (&mut last, ending == OperationEnd::unused()) {
            problem.is_unserved = problem.code().starts_with("upstream_");
        }
        self.job.answering.cost = self.job.tally.cost_text(&ending);
        self.job.answering.advice_on_guess.take_if(|_| !self.job.tally.is_by_guess(&ending));
        let details = self.job.tally.end(&services, &ending, last.error());
        std::mem::take(&mut self.key_claim).end(&ending);
        // Settles before the last part goes to the caller, so that a quota call right after the answer includes this request.
        let quota = counted.end(&services.admission, ending, details).await;
        if let Some(stored) = &mut self.job.stored {
            stored.unshare(quota.is_some() && !ending.estimated);
        }
        self.job.answering.renew(&quota.unwrap_or_default());
        last.deliver(&self.job.answering, &services.replays, &self.job.tenant).await;
    }

    /// As [`AttemptLoop::forward`]. A request that stores something at the provider first gets its room in the registry.
    async fn forward_with_room(
        &mut self,
        running: &RunningOperation,
        slot: UpstreamSlot,
        caller: Caller,
    ) -> (OperationEnd, Last) {
        if let Some(stored) = &mut self.job.stored
            && let Err(problem) = Box::pin(stored.take_room(running, &slot.upstream, &self.job.tally)).await
        {
            return (OperationEnd::unused(), Last::Problem(caller, problem));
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
