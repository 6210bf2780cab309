//! All waiting of a forwarded request: in the line of a limit that has no room, for a slot at an upstream, and before a retry.
//! Each wait ends early if the caller hangs up or the gateway stops.
//!
//! A request in a line holds nothing, and repeats its reserve. If a quota stops it, it also tries the other working candidates of
//! the same name, with the same place in line. It sends one reserve at a time, and repeats each after its own pause.

use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_client::admission::engine::{AdmissionWaiter, Refusal};
use holdfast_client::{Rejection, Slot, Turn};
use holdfast_proto::ledger::command::Request;
use tokio::sync::oneshot::Sender;
use tracing::Span;

use super::receive::free_paths::is_cancel;
use super::receive::parse::IncomingRequest;
use super::services::Services;
use crate::answer::ErrorAnswer;
use crate::limits::FULL_QUOTA_PAUSE;
use crate::spans;
use crate::upstream::Upstream;
use crate::upstream::candidates::{Candidate, Candidates};

/// With this header, a caller waits less than the plan allows.
const WAIT_HEADER: &str = "x-holdfast-wait-ms";

/// The one waiter for all waits of a request. `None` if it never waits.
pub(super) fn read_waiter(
    services: &Services,
    incoming: &IncomingRequest,
) -> Result<Option<AdmissionWaiter>, ErrorAnswer> {
    let policy = &incoming.policy;
    let longest_ms = policy.plan().limits.iter().filter_map(|limit| limit.wait_max_ms()).max();
    let Some(longest_ms) = longest_ms else { return Ok(None) };
    // A cancel must not wait for the work that it would end.
    if is_cancel(services, &incoming.head) {
        return Ok(None);
    }
    let requested_ms = match incoming.head.headers.get(WAIT_HEADER) {
        None => longest_ms,
        Some(value) => value.to_str().ok().and_then(|text| text.trim().parse().ok()).ok_or_else(|| {
            ErrorAnswer::invalid(
                "X-Holdfast-Wait-Ms must be a whole number of milliseconds; 0 means not to wait",
            )
        })?,
    };
    Ok(Some(AdmissionWaiter::new(Duration::from_millis(longest_ms.min(requested_ms)))))
}

/// Why a wait has ended early. No further candidate is tried then.
#[derive(Clone, Copy)]
pub(super) enum Interruption {
    CallerLeft,
    GatewayStops,
}

/// The time until the next reserve.
pub(crate) struct Pause {
    pub(crate) length: Duration,
    /// `None` if the ledger has not answered.
    pub(crate) rejection: Option<Rejection>,
    /// Whether the request waits for the quota of the candidate, and not for a limit of its tenant.
    pub(crate) is_by_quota: bool,
}

impl Pause {
    /// `None`: the refusal is final.
    pub(crate) fn from_refusal(refusal: &Refusal, waiter: Option<&mut AdmissionWaiter>) -> Option<Pause> {
        let length = waiter?.pause_after(refusal)?;
        let Refusal::Limit(failure) = refusal else { return Some(Pause::in_outage(length)) };
        Some(Pause { length, rejection: failure.facts.rejection.clone(), is_by_quota: failure.is_by_quota() })
    }

    pub(crate) fn in_outage(length: Duration) -> Pause {
        Pause { length, rejection: None, is_by_quota: false }
    }
}

/// One wait for room, from its first refused reserve until the request is admitted or refused for good.
#[derive(Default)]
pub(super) struct LineWait {
    /// The candidates of one name that the request tries in turn. Empty until a quota stops a reserve.
    stopped: Vec<StoppedCandidate>,
    /// Set from the first pause on.
    record: Option<Box<WaitRecord>>,
}

pub(super) struct StoppedCandidate {
    pub(super) candidate: Candidate,
    pub(super) since: Instant,
    due: Instant,
    /// The final refusal of its quota. `None` if the request stands in a line for it.
    pub(super) busy: Option<ErrorAnswer>,
}

/// When the next reserve follows.
pub(super) enum NextReserve {
    AtOnce,
    After(Pause),
    /// At once, and without these candidates, whose quotas have all refused. Fallbacks may follow.
    Without(Vec<StoppedCandidate>),
}

impl LineWait {
    /// The candidate for the next reserve. `None` if none is left.
    pub(super) fn choose_next(&self, candidates: &mut Candidates) -> Option<Candidate> {
        match self.find_due() {
            Some(due) => Some(self.find_untried(candidates).unwrap_or(&due.candidate).clone()),
            None => candidates.choose_next().cloned(),
        }
    }

    /// Call this after a refused group has been taken out of `candidates`.
    pub(super) fn plan_after_refusal(&mut self, candidates: &Candidates) -> NextReserve {
        self.stopped.retain(|stopped| candidates.iter().any(|left| left.is_same_as(&stopped.candidate)));
        self.plan_next(candidates, Instant::now(), None)
    }

    /// The quota of `candidate` is full, and the request has no position in its line.
    pub(super) fn plan_after_full_quota(
        &mut self,
        candidates: &mut Candidates,
        candidate: Candidate,
        error: ErrorAnswer,
    ) -> NextReserve {
        let now = Instant::now();
        candidates.mark_full(&candidate);
        self.record_stop(candidate, now + FULL_QUOTA_PAUSE, Some(error));
        self.plan_next(candidates, now, None)
    }

    /// The request may reserve for `candidate` again after `pause`.
    pub(super) fn plan_after_pause(
        &mut self,
        candidates: &mut Candidates,
        candidate: Candidate,
        pause: Pause,
    ) -> NextReserve {
        if pause.is_by_quota {
            candidates.mark_full(&candidate);
        } else if self.stopped.is_empty() {
            return NextReserve::After(pause);
        }
        let now = Instant::now();
        self.record_stop(candidate, now + pause.length, None);
        self.plan_next(candidates, now, pause.rejection)
    }

    /// Call this if the request has got a new list of candidates.
    pub(super) fn forget_candidates(&mut self) {
        self.stopped.clear();
    }

    /// Waits until it is time for the next reserve. `has_cost`: the request is charged for an earlier attempt, so it does not count
    /// as refused if it leaves the line.
    pub(super) async fn pause<T>(
        &mut self,
        pause: Pause,
        services: &Arc<Services>,
        incoming: &IncomingRequest,
        has_cost: bool,
        caller: &mut Sender<T>,
    ) -> Result<(), Interruption> {
        let record = self.record.get_or_insert_with(|| {
            Box::new(WaitRecord {
                services: Arc::clone(services),
                began: Instant::now(),
                request: incoming.request.clone(),
                rejection: None,
                _span: spans::wait_for_limit(pause.rejection.as_ref().map(|no| no.limit.as_str())),
            })
        });
        record.rejection = pause.rejection.or(record.rejection.take()).filter(|_| !has_cost);
        let interruption = tokio::select! {
            biased;
            () = caller.closed() => Interruption::CallerLeft,
            () = services.draining.cancelled() => Interruption::GatewayStops,
            () = tokio::time::sleep(pause.length) => return Ok(()),
        };
        self.record = None;
        Err(interruption)
    }

    /// The request is admitted, or refused for good.
    pub(super) fn end(&mut self, waiter: Option<&mut AdmissionWaiter>) {
        self.stopped.clear();
        if let Some(mut record) = self.record.take() {
            record.rejection = None;
        }
        if let Some(waiter) = waiter {
            waiter.end_wait();
        }
    }

    fn plan_next(
        &mut self,
        candidates: &Candidates,
        now: Instant,
        rejection: Option<Rejection>,
    ) -> NextReserve {
        match self.find_due() {
            None => NextReserve::AtOnce,
            Some(_) if self.find_untried(candidates).is_some() => NextReserve::AtOnce,
            Some(_) if self.stopped.iter().all(|stopped| stopped.busy.is_some()) => {
                NextReserve::Without(std::mem::take(&mut self.stopped))
            }
            Some(next) => {
                let length = next.due.saturating_duration_since(now);
                NextReserve::After(Pause { length, rejection, is_by_quota: true })
            }
        }
    }

    fn find_due(&self) -> Option<&StoppedCandidate> {
        self.stopped.iter().min_by_key(|stopped| stopped.due)
    }

    fn find_untried<'a>(&self, candidates: &'a Candidates) -> Option<&'a Candidate> {
        let mut of_name = candidates.list_working(self.stopped.first()?.candidate.group.rank);
        of_name.find(|other| !self.stopped.iter().any(|stopped| stopped.candidate.is_same_as(other)))
    }

    fn record_stop(&mut self, candidate: Candidate, due: Instant, busy: Option<ErrorAnswer>) {
        match self.stopped.iter_mut().find(|stopped| stopped.candidate.is_same_as(&candidate)) {
            Some(stopped) => {
                stopped.due = due;
                stopped.busy = busy;
            }
            None => self.stopped.push(StoppedCandidate { candidate, since: Instant::now(), due, busy }),
        }
    }
}

/// The time in one line, for the metrics and a span. If it is dropped with a rejection, the request has left the line without
/// an answer. That counts as a refusal by its limit, or no report would show it.
struct WaitRecord {
    services: Arc<Services>,
    began: Instant,
    request: Request,
    rejection: Option<Rejection>,
    _span: Span,
}

impl Drop for WaitRecord {
    fn drop(&mut self) {
        self.services.metrics.wait_seconds.observe(self.began.elapsed().as_secs_f64());
        if let Some(rejection) = &self.rejection {
            self.services.admission.count_refusal(&Refusal::Limit(rejection.into()), &self.request);
        }
    }
}

/// The end of a wait for a slot.
pub(super) struct SlotWait {
    pub(super) slot: Result<Slot, ErrorAnswer>,
    /// Zero if the scheduler has answered at once.
    pub(super) waited: Duration,
}

/// Waits until it is the request's turn at an upstream.
pub(super) async fn wait_for_slot<T>(
    upstream: &Upstream,
    turn: &Turn,
    services: &Services,
    caller: &mut Sender<T>,
) -> Result<SlotWait, Interruption> {
    let began = Instant::now();
    let mut has_waited = false;
    let mut waiting = Box::pin(upstream.wait_for_slot(turn));
    let watched = std::future::poll_fn(|context| {
        let poll = waiting.as_mut().poll(context);
        has_waited |= poll.is_pending();
        poll
    });
    let slot = wait_for(watched, services, caller).await?;
    Ok(SlotWait { slot, waited: if has_waited { began.elapsed() } else { Duration::ZERO } })
}

/// Lets an admitted request wait for an event. Unlike a wait in a line, this goes on while the gateway drains.
pub(super) async fn wait_for<E, T>(
    event: impl Future<Output = E>,
    services: &Services,
    caller: &mut Sender<T>,
) -> Result<E, Interruption> {
    let _span = spans::wait();
    tokio::select! {
        biased;
        () = caller.closed() => Err(Interruption::CallerLeft),
        () = services.cut.cancelled() => Err(Interruption::GatewayStops),
        result = event => Ok(result),
    }
}
