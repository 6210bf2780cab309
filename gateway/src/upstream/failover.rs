//! The upstreams that a request may still go to, and its turn at the next one.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use holdfast_client::{KeptSlot, Slot, Turn};
use holdfast_proto::ledger::ids::ModelName;

use super::{Assignment, Upstream};
use crate::answer::ErrorAnswer;
use crate::lazy_timeout::lazy_timeout;
use crate::limits::RETRY_WAIT_MS;

/// The upstreams that were not asked yet, in order.
pub(crate) struct Candidates {
    left: VecDeque<Arc<Upstream>>,
    /// The index of the preferred one.
    first: Option<usize>,
    turn: Turn,
    model: Option<ModelName>,
    /// The indexes of the upstreams that have had their retry.
    retried: Vec<usize>,
    /// Set if upstreams share the load. It moves with the request.
    assignment: Option<Assignment>,
}

/// An upstream with a slot for the request.
pub(crate) struct UpstreamSlot {
    pub(crate) upstream: Arc<Upstream>,
    pub(crate) slot: Slot,
}

/// A slot that a request has taken before its admission. If the request is refused, its tenant is charged nothing.
pub(crate) struct FreeSlot {
    upstream: Arc<Upstream>,
    slot: KeptSlot,
}

impl FreeSlot {
    /// `None` if the request would have to wait, or if the upstream keeps failing or has asked such requests to wait.
    pub(crate) fn at(upstream: &Arc<Upstream>, model: &str, tokens: u64) -> Option<FreeSlot> {
        if upstream.is_resting(model, tokens, Instant::now()) {
            return None;
        }
        Some(FreeSlot { slot: upstream.scheduler.keep_slot()?, upstream: Arc::clone(upstream) })
    }
}

impl Candidates {
    pub(crate) fn new(
        upstreams: Vec<Arc<Upstream>>,
        turn: Turn,
        model: Option<ModelName>,
        assignment: Option<Assignment>,
    ) -> Candidates {
        Candidates {
            first: upstreams.first().map(|first| first.index),
            left: upstreams.into(),
            turn,
            model,
            retried: Vec::new(),
            assignment,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.left.is_empty()
    }

    /// Whether the request has an upstream that it prefers to this one.
    pub(crate) fn is_fallback(&self, upstream: &Upstream) -> bool {
        self.first != Some(upstream.index)
    }

    /// Whether the request may be sent again after its attempt at this upstream.
    pub(crate) fn may_follow(&self, upstream: &Upstream) -> bool {
        !self.is_empty() || self.may_retry(upstream)
    }

    fn may_retry(&self, upstream: &Upstream) -> bool {
        upstream.config.retry_wait_ms_max > 0 && !self.retried.contains(&upstream.index)
    }

    /// Puts an upstream first again, if it has a retry left and the wait fits. Returns the wait. `asked`: its `Retry-After`.
    pub(crate) fn retry(&mut self, upstream: &Arc<Upstream>, asked: Option<Duration>) -> Option<Duration> {
        let most = Duration::from_millis(upstream.config.retry_wait_ms_max);
        let wait =
            asked.unwrap_or_else(|| Duration::from_millis(rand::random_range(RETRY_WAIT_MS)).min(most));
        (self.may_retry(upstream) && wait <= most && !upstream.is_failing()).then(|| {
            self.retried.push(upstream.index);
            self.left.push_front(Arc::clone(upstream));
            wait
        })
    }

    /// Keeps requests like this one away from an upstream. `is_rate_limit`: the size of the request may be the reason.
    pub(crate) fn keep_away(&self, upstream: &Upstream, wait: Duration, is_rate_limit: bool) {
        upstream.waits.add(
            self.model(),
            if is_rate_limit { self.turn.cost } else { 0 },
            wait,
            Instant::now(),
        );
    }

    fn model(&self) -> &str {
        self.model.as_ref().map_or("", ModelName::as_str)
    }

    /// Takes all remaining upstreams.
    pub(crate) fn take_all(&mut self) -> Vec<Arc<Upstream>> {
        std::mem::take(&mut self.left).into()
    }

    /// Uses a slot that the request has already, if it is one of the next upstream.
    pub(crate) fn next_with(&mut self, free: Option<FreeSlot>) -> Option<UpstreamSlot> {
        let free =
            free.filter(|free| self.left.front().is_some_and(|next| Arc::ptr_eq(next, &free.upstream)))?;
        Some(UpstreamSlot { upstream: self.left.pop_front()?, slot: free.slot.start(&self.turn) })
    }

    /// Waits for a slot at the next upstream. If no slot is free in time, tries the following upstream.
    ///
    /// # Errors
    /// No upstream has a free slot, or no upstream is left.
    pub(crate) async fn next(&mut self) -> Result<UpstreamSlot, ErrorAnswer> {
        let mut why = "no other one is left";
        while let Some(upstream) = self.pick() {
            self.assignment = self.assignment.take().map(|_| Assignment::new(&upstream));
            let turn_timeout = Duration::from_millis(upstream.config.turn_ms);
            match lazy_timeout(turn_timeout, upstream.scheduler.turn(self.turn.clone())).await {
                Ok(Ok(slot)) => return Ok(UpstreamSlot { upstream, slot }),
                Ok(Err(_)) => why = "too many requests wait for it",
                Err(_) => why = "this request waited too long for its turn",
            }
        }
        Err(busy(why))
    }

    /// The next upstream. Those that fail again and again, or have asked for a wait, come last.
    fn pick(&mut self) -> Option<Arc<Upstream>> {
        let is_ready = |upstream: &Arc<Upstream>| {
            !upstream.waits.holds(self.model(), self.turn.cost, Instant::now()) && upstream.is_well()
        };
        let well = if self.left.len() > 1 { self.left.iter().position(is_ready) } else { None };
        self.left.remove(well.unwrap_or(0))
    }
}

/// The answer if a request got no slot.
pub(crate) fn busy(why: &str) -> ErrorAnswer {
    let detail = format!("the upstream is busy: {why}; nothing was charged");
    let mut busy =
        ErrorAnswer::new(StatusCode::SERVICE_UNAVAILABLE, "upstream_busy", detail).with_retry_after(1_000);
    busy.is_unserved = true;
    busy
}
