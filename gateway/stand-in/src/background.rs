//! The mock provider's responses with `background: true`. The mock answers at once, and the stored response then grows
//! at the speed that the test has set.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use serde_json::Value;
use tokio::time::Instant;

use super::limits::REQUESTS_KEPT;
use super::request::ModelRequest;
use super::responses;

/// The last background responses. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Background {
    last: Arc<Mutex<VecDeque<BackgroundResponse>>>,
}

#[derive(Debug)]
struct BackgroundResponse {
    id: String,
    request: ModelRequest,
    began: Instant,
    /// How many text tokens the response had when it was cancelled.
    cancelled: Option<u64>,
    is_deleted: bool,
}

/// What the stand-in knows of an id.
#[derive(Clone, Debug, PartialEq)]
pub enum Found {
    /// This response.
    Response(Value),
    /// It was deleted.
    Deleted,
    /// The id does not belong to a background response.
    Other,
}

impl Background {
    /// Begins a response. Returns its first state.
    pub fn begin(&self, request: &ModelRequest) -> Value {
        let mut last = self.lock();
        if last.len() == REQUESTS_KEPT {
            last.pop_front();
        }
        let id = responses::id(request);
        let request = request.clone();
        let queued = responses::unfinished(&request, "queued");
        last.push_back(BackgroundResponse {
            id,
            request,
            began: Instant::now(),
            cancelled: None,
            is_deleted: false,
        });
        queued
    }

    /// The state of a response now.
    pub fn find(&self, id: &str) -> Found {
        self.update(id, |_| ())
    }

    /// Cancels a response, unless it has ended.
    pub fn cancel(&self, id: &str) -> Found {
        self.update(id, |running| {
            if !running.has_ended() {
                running.cancelled = Some(running.written_tokens());
            }
        })
    }

    /// Whether a response was cancelled.
    pub(crate) fn is_cancelled(&self, id: &str) -> bool {
        self.lock()
            .iter()
            .rev()
            .find(|running| running.id == id)
            .is_some_and(|running| running.cancelled.is_some())
    }

    /// Deletes a response. Returns its last state.
    pub fn delete(&self, id: &str) -> Found {
        let found = self.find(id);
        self.update(id, |running| running.is_deleted = true);
        found
    }

    fn update(&self, id: &str, change: impl FnOnce(&mut BackgroundResponse)) -> Found {
        let mut last = self.lock();
        // The same request has the same id, and the newest one counts.
        let Some(running) = last.iter_mut().rev().find(|running| running.id == id) else {
            return Found::Other;
        };
        change(running);
        if running.is_deleted { Found::Deleted } else { Found::Response(running.document()) }
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<BackgroundResponse>> {
        self.last.lock()
    }
}

impl BackgroundResponse {
    /// How many text tokens the response has.
    fn written_tokens(&self) -> u64 {
        let pause_ns = self.request.orders.pause.as_nanos();
        let all = self.request.text_tokens();
        let written = self.began.elapsed().as_nanos().checked_div(pause_ns);
        written.map_or(all, |written| u64::try_from(written).unwrap_or(u64::MAX).min(all))
    }

    fn has_ended(&self) -> bool {
        self.cancelled.is_some() || self.written_tokens() == self.request.text_tokens()
    }

    fn document(&self) -> Value {
        match self.cancelled {
            Some(written) => responses::cancelled(&self.request, written),
            None if self.has_ended() => responses::ended(&self.request),
            None => responses::unfinished(&self.request, "in_progress"),
        }
    }
}
