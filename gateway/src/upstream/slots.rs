//! Limits how many requests this gateway runs at one upstream at the same time. Each request needs a slot, and waits if
//! all slots are taken.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use holdfast_client::{KeptSlot, Slot, Turn};

use super::{RequestKind, Upstream};
use crate::answer::ErrorAnswer;
use crate::lazy_timeout::lazy_timeout;
use crate::limits::BUSY_WAIT_MS_MIN;

/// A slot that a request has taken before its admission.
pub(crate) struct FreeSlot {
    upstream: Arc<Upstream>,
    slot: EarlySlot,
}

enum EarlySlot {
    /// It was free. If the request is refused, its tenant is charged nothing.
    Kept(KeptSlot),
    /// The request has waited for its turn.
    Awaited(Slot),
}

impl FreeSlot {
    /// `None` if the request would have to wait.
    pub(crate) fn try_take(upstream: &Arc<Upstream>) -> Option<FreeSlot> {
        Some(FreeSlot {
            slot: EarlySlot::Kept(upstream.scheduler.keep_slot()?),
            upstream: Arc::clone(upstream),
        })
    }

    pub(crate) fn from_turn(upstream: &Arc<Upstream>, slot: Slot) -> FreeSlot {
        FreeSlot { slot: EarlySlot::Awaited(slot), upstream: Arc::clone(upstream) }
    }

    pub(crate) fn is_at(&self, upstream: &Arc<Upstream>) -> bool {
        Arc::ptr_eq(upstream, &self.upstream)
    }

    pub(crate) fn start(self, turn: &Turn) -> Slot {
        match self.slot {
            EarlySlot::Kept(kept) => kept.start(turn),
            EarlySlot::Awaited(slot) => slot,
        }
    }
}

impl Upstream {
    /// False if it keeps failing, or has asked such requests to wait.
    pub(crate) fn is_ready_for(&self, kind: &RequestKind, model: &str, tokens: u64) -> bool {
        !self.has_open_breaker(kind, model)
            && !self.waits.applies_to(model, &kind.path, tokens, Instant::now())
    }

    pub(crate) async fn wait_for_slot(&self, turn: &Turn) -> Result<Slot, ErrorAnswer> {
        match lazy_timeout(Duration::from_millis(self.config.turn_ms), self.scheduler.turn(turn.clone()))
            .await
        {
            Ok(Ok(slot)) => Ok(slot),
            Ok(Err(_)) => Err(no_slot_error("too many requests wait for it")),
            Err(_) => Err(no_slot_error("this request waited too long for its turn")),
        }
    }
}

/// The answer if a request got no slot.
pub(crate) fn no_slot_error(why: &str) -> ErrorAnswer {
    busy_error(why, Some(0))
}

/// The answer if an upstream has no room. `wait_ms` is the time until it has, or `None` if waiting does not help.
pub(crate) fn busy_error(why: &str, wait_ms: Option<u64>) -> ErrorAnswer {
    let detail = format!("the upstream is busy: {why}; nothing was charged");
    let error = ErrorAnswer::new(StatusCode::SERVICE_UNAVAILABLE, "upstream_busy", detail);
    match wait_ms {
        Some(wait_ms) => error.with_retry_after(wait_ms.max(BUSY_WAIT_MS_MIN)),
        None => error,
    }
}
