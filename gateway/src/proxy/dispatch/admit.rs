//! Asks the ledger until it admits the request for one candidate, or no candidate is left. Meanwhile the request holds nothing.
//!
//! If a quota stops an ask, the request also asks for the other working candidates of the same name, with the same place in line.
//! It sends one ask at a time, and repeats each after its own pause.

use std::sync::Arc;
use std::time::Instant;

use axum::http::StatusCode;

use super::Dispatch;
use super::waiting::LineWait;
use crate::answer::ErrorAnswer;
use crate::limits::FULL_QUOTA_PAUSE;
use crate::proxy::admit::reserve::{AdmittedRequest, GroupRequest};
use crate::proxy::admit::waiting::{Pause, RefusalOrWait};
use crate::proxy::relay::reply::ResponseSender;
use crate::upstream::candidates::{Candidate, Candidates};

/// What lasts from one ask to the next.
#[derive(Default)]
struct Asks {
    /// The request for each group that was asked for.
    estimates: Vec<GroupRequest>,
    /// The candidates of one name that the request asks for in turn. Empty until a quota stops an ask.
    stopped: Vec<StoppedCandidate>,
    wait: Option<Box<LineWait>>,
}

struct StoppedCandidate {
    candidate: Candidate,
    since: Instant,
    due: Instant,
    /// The final refusal of its quota. `None` if the request stands in a line for it.
    busy: Option<ErrorAnswer>,
}

impl Asks {
    fn choose_next(&self, candidates: &mut Candidates) -> Option<Candidate> {
        match self.find_due() {
            Some(due) => Some(self.find_unasked(candidates).unwrap_or(&due.candidate).clone()),
            None => candidates.choose_next().cloned(),
        }
    }

    fn find_due(&self) -> Option<&StoppedCandidate> {
        self.stopped.iter().min_by_key(|stopped| stopped.due)
    }

    fn find_unasked<'a>(&self, candidates: &'a Candidates) -> Option<&'a Candidate> {
        let mut of_name = candidates.list_working(self.stopped.first()?.candidate.group.rank);
        of_name.find(|other| !self.stopped.iter().any(|stopped| stopped.candidate.is_same_as(other)))
    }

    fn note_stop(&mut self, candidate: Candidate, due: Instant, busy: Option<ErrorAnswer>) {
        match self.stopped.iter_mut().find(|stopped| stopped.candidate.is_same_as(&candidate)) {
            Some(stopped) => {
                stopped.due = due;
                stopped.busy = busy;
            }
            None => self.stopped.push(StoppedCandidate { candidate, since: Instant::now(), due, busy }),
        }
    }
}

impl Dispatch {
    /// Reserves for the next candidate that the ledger admits. `None`: no candidate is left, or the request has ended while it
    /// waited.
    pub(super) async fn admit_next(
        &mut self,
        mut caller: Option<&mut ResponseSender>,
    ) -> Option<Box<AdmittedRequest>> {
        let mut asks = Asks::default();
        let hold = loop {
            let pause = match self.ask_next(&mut asks).await {
                Ok(Some(hold)) => {
                    self.error.forget_uncounted_refusal();
                    self.routed.candidates.commit_to(&hold.own.group);
                    break Some(hold);
                }
                Ok(None) => {
                    self.count_refusal();
                    break None;
                }
                Err(None) => continue,
                Err(Some(pause)) => pause,
            };
            self.routed.candidates.unassign();
            Box::pin(self.pause(pause, &mut asks.wait, caller.as_deref_mut())).await?;
        };
        LineWait::end(asks.wait);
        if let Some(waiter) = &mut self.routed.waiter {
            waiter.end_wait();
        }
        hold
    }

    /// Sends one ask. `Ok(None)`: no candidate is left. `Err`: another ask must follow, after this pause.
    async fn ask_next(&mut self, asks: &mut Asks) -> Result<Option<Box<AdmittedRequest>>, Option<Pause>> {
        let has_asked = std::mem::replace(&mut self.has_asked, true);
        if has_asked
            && self.routed.waiter.is_some()
            && !self.routed.candidates.is_empty()
            && let Some(pause) = Box::pin(self.refresh(asks)).await
        {
            return Err(Some(pause));
        }
        let Some(candidate) = asks.choose_next(&mut self.routed.candidates) else { return Ok(None) };
        match self.ask(asks, &candidate).await {
            Ok(hold) => Ok(Some(hold)),
            Err(not_admitted) => Err(Box::pin(self.follow_up(asks, candidate, not_admitted)).await),
        }
    }

    /// Brings the request up to date, or ends it if a new one would be refused. Returns a pause if that cannot be checked now.
    async fn refresh(&mut self, asks: &mut Asks) -> Option<Pause> {
        let proxy = self.current.get();
        match self.routed.refresh(&proxy.store, &self.attempts).await {
            Ok(false) => return None,
            Ok(true) => self.services = Arc::clone(&proxy.services),
            Err(error) => {
                let waiter =
                    self.routed.waiter.as_mut().filter(|_| error.status() == StatusCode::SERVICE_UNAVAILABLE);
                if let Some(length) = waiter.and_then(|waiter| waiter.pause_in_outage()) {
                    return Some(Pause::in_outage(length));
                }
                self.routed.candidates.clear();
                self.error.add_refusal(true, error);
            }
        }
        asks.estimates.clear();
        asks.stopped.clear();
        None
    }

    async fn ask(
        &mut self,
        asks: &mut Asks,
        candidate: &Candidate,
    ) -> Result<Box<AdmittedRequest>, RefusalOrWait> {
        let own = match asks.estimates.iter().position(|own| own.group == candidate.group) {
            Some(at) => asks.estimates.swap_remove(at),
            None => self.routed.estimate(candidate).await.map_err(RefusalOrWait::Refused)?,
        };
        let free = self.routed.take_free_slot(&own, candidate);
        match self.routed.reserve(&own, candidate, free.is_some()).await {
            Ok((grant, rate_hold)) => Ok(Box::new(AdmittedRequest { own, grant, rate_hold, free })),
            Err(not_admitted) => {
                asks.estimates.push(own);
                Err(not_admitted)
            }
        }
    }

    /// Notes why an ask was not admitted. Returns the pause before the next one.
    async fn follow_up(
        &mut self,
        asks: &mut Asks,
        candidate: Candidate,
        not_admitted: RefusalOrWait,
    ) -> Option<Pause> {
        // This request's reservation for an earlier model may be in the way.
        if let Some(unit) = not_admitted.find_held_unit()
            && self.make_room(unit).await
        {
            return None;
        }
        let now = Instant::now();
        let mut rejection = None;
        match not_admitted {
            RefusalOrWait::Refused(refusal) => {
                self.skip_refused(&candidate.group, refusal);
                let left = &self.routed.candidates;
                asks.stopped.retain(|stopped| left.iter().any(|other| other.is_same_as(&stopped.candidate)));
            }
            RefusalOrWait::Busy(error) => {
                self.mark_full(&candidate);
                asks.note_stop(candidate, now + FULL_QUOTA_PAUSE, Some(error));
            }
            RefusalOrWait::Waiting(pause) if asks.stopped.is_empty() && !pause.is_by_quota => {
                return Some(pause);
            }
            RefusalOrWait::Waiting(pause) => {
                if pause.is_by_quota {
                    self.mark_full(&candidate);
                }
                rejection = pause.rejection;
                asks.note_stop(candidate, now + pause.length, None);
            }
        }

        if asks.find_unasked(&self.routed.candidates).is_some() {
            return None;
        }
        if asks.stopped.iter().all(|stopped| stopped.busy.is_some()) {
            self.drop_busy(asks);
        }
        let length = asks.find_due()?.due.saturating_duration_since(now);
        Some(Pause { length, rejection, is_by_quota: true })
    }

    fn mark_full(&mut self, candidate: &Candidate) {
        if let Some(full) = self.routed.candidates.find_mut(candidate) {
            full.was_full = true;
        }
    }

    /// Gives up the candidates whose quotas have all refused. Fallbacks may follow.
    fn drop_busy(&mut self, asks: &mut Asks) {
        for StoppedCandidate { candidate, since, busy, .. } in asks.stopped.drain(..) {
            self.routed.candidates.remove(&candidate);
            if let Some(error) = busy {
                self.note_busy(&candidate, error, since);
            }
        }
    }
}
