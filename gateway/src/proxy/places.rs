//! The upstreams that a request may still go to, and its turn at the next one.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use holdfast_client::{KeptSlot, Slot, Turn};

use super::upstream::Upstream;
use super::within::within;
use crate::answer::ErrorAnswer;

/// The upstreams that were not asked yet, in order.
pub(super) struct Places {
    left: VecDeque<Arc<Upstream>>,
    turn: Turn,
}

/// An upstream with a slot for the request.
pub(super) struct UpstreamSlot {
    pub(super) upstream: Arc<Upstream>,
    pub(super) slot: Slot,
}

/// A slot that a request has taken before its admission. If the request is refused, its tenant is charged nothing.
pub(super) struct FreeSlot {
    upstream: Arc<Upstream>,
    place: KeptSlot,
}

impl FreeSlot {
    /// `None` if the request would have to wait, or if the upstream keeps failing.
    pub(super) fn at(upstream: &Arc<Upstream>) -> Option<FreeSlot> {
        if upstream.is_failing() {
            return None;
        }
        Some(FreeSlot { place: upstream.scheduler.keep_slot()?, upstream: Arc::clone(upstream) })
    }
}

impl Places {
    pub(super) fn new(upstreams: Vec<Arc<Upstream>>, turn: Turn) -> Places {
        Places { left: upstreams.into(), turn }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.left.is_empty()
    }

    /// Takes all remaining upstreams.
    pub(super) fn take_all(&mut self) -> Vec<Arc<Upstream>> {
        std::mem::take(&mut self.left).into()
    }

    /// Uses a slot that the request has already, if it is one of the next upstream.
    pub(super) fn next_with(&mut self, free: Option<FreeSlot>) -> Option<UpstreamSlot> {
        let free =
            free.filter(|free| self.left.front().is_some_and(|next| Arc::ptr_eq(next, &free.upstream)))?;
        Some(UpstreamSlot { upstream: self.left.pop_front()?, slot: free.place.start(&self.turn) })
    }

    /// Waits for a slot at the next upstream. If no slot is free in time, tries the following upstream.
    ///
    /// # Errors
    /// No upstream has a free slot, or no upstream is left.
    pub(super) async fn next(&mut self) -> Result<UpstreamSlot, ErrorAnswer> {
        let mut why = "no other one is left";
        while let Some(upstream) = self.pick() {
            let patience = Duration::from_millis(upstream.config.turn_ms);
            match within(patience, upstream.scheduler.turn(self.turn.clone())).await {
                Ok(Ok(slot)) => return Ok(UpstreamSlot { upstream, slot }),
                Ok(Err(_)) => why = "too many requests wait for it",
                Err(_) => why = "this request waited too long for its turn",
            }
        }
        Err(busy(why))
    }

    /// The next upstream. Those that fail again and again come last.
    fn pick(&mut self) -> Option<Arc<Upstream>> {
        let well =
            if self.left.len() > 1 { self.left.iter().position(|upstream| upstream.is_well()) } else { None };
        self.left.remove(well.unwrap_or(0))
    }
}

/// The answer if a request got no slot.
pub(super) fn busy(why: &str) -> ErrorAnswer {
    let detail = format!("the upstream is busy: {why}; nothing was charged");
    ErrorAnswer::new(StatusCode::SERVICE_UNAVAILABLE, "upstream_busy", detail).with_retry_after(1_000)
}
