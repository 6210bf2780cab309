//! Decides how a request waits for a full limit. The request asks the ledger repeatedly, and keeps a place in the
//! limit's line. This file says what each of these attempts contains, and when the next one is due.
//!
//! Every attempt is an ordinary reserve with a new id. So waiting never looks like a ledger that does not answer.

use holdfast_proto::Failure;
use holdfast_proto::ledger::ReservationId;
use holdfast_proto::ledger::capacity::Wait;

use crate::limits::WAIT_OUTAGE_PAUSE_MS;

/// The state of one waiting request.
#[derive(Clone, Copy, Debug)]
pub struct Waiter {
    ends_at_ms: u64,
    place: Option<PlaceInLine>,
}

#[derive(Clone, Copy, Debug)]
struct PlaceInLine {
    id: ReservationId,
    /// When the line will refuse the request.
    until_ms: u64,
}

impl Waiter {
    /// A request whose caller waits until this time at most.
    pub fn until(ends_at_ms: u64) -> Waiter {
        Waiter { ends_at_ms, place: None }
    }

    /// The place, once the request has one.
    pub fn place(&self) -> Option<ReservationId> {
        self.place.map(|place| place.id)
    }

    /// Notes that the reserve `id` was admitted with a next attempt. The place stays, so that this attempt can name it.
    pub fn keep_place(&mut self, id: ReservationId) {
        self.place.get_or_insert(PlaceInLine { id, until_ms: 0 });
    }

    /// Forgets the place. A further wait begins at the end of the line.
    pub fn leave_line(&mut self) {
        self.place = None;
    }

    /// Makes the next attempt the last one, which gives up the place.
    pub fn give_up(&mut self) {
        self.ends_at_ms = 0;
    }

    /// What the next reserve carries. `None`: it is one that does not wait.
    pub fn ask(&self, now_ms: u64) -> Option<Wait> {
        let wait = Wait { left_ms: self.ends_at_ms.saturating_sub(now_ms), place: self.place() };
        (wait != Wait::default()).then_some(wait)
    }

    /// The pause before the next attempt, ms. `None`: the refusal is final.
    pub fn on_refusal(&mut self, failure: &Failure, now_ms: u64) -> Option<u64> {
        let waiting = failure.waiting()?;
        let until_ms = now_ms.saturating_add(waiting.left_ms).min(self.ends_at_ms);
        self.place = Some(PlaceInLine { id: waiting.place, until_ms });
        Some(waiting.pause_ms.min(self.ends_at_ms.saturating_sub(now_ms)))
    }

    /// The pause after an attempt that the ledger has not decided, ms. `None`: the request has no place, or its time is over.
    pub fn on_outage(&self, now_ms: u64) -> Option<u64> {
        let until_ms = self.place?.until_ms;
        (now_ms < until_ms).then(|| WAIT_OUTAGE_PAUSE_MS.min(until_ms - now_ms))
    }
}
