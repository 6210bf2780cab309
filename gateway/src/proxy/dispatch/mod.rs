//! Runs a forwarded request after its body has arrived: reserves its estimate in the ledger, sends it to upstreams
//! until one answers, and settles the reservation with the real usage. The numbers in the comments are the steps in
//! docs/guides/gateway.md.
//!
//! A group of candidates has rank 0 if it is for the name that the caller has asked for, and a higher rank if it is for
//! a fallback.

mod acquire;
mod candidates;
mod errors;
mod health;
mod legacy_estimate;
mod lists;
mod payer;
mod send;
mod sent_body;
mod settle;
mod start;
mod task;
mod waiting;

use std::sync::Arc;

use holdfast_client::v1;
use holdfast_proto::ledger::answer::Reason;

use self::errors::ErrorChoice;
use self::payer::Payer;
use self::task::ResponseHandle;
use super::admit::candidates::{Candidate, Group};
use super::admit::reserve::Hold;
use super::admit::waiting::RefusalOrWait;
use super::admit::{RoutedRequest, read_request};
use super::receive::parse::RawRequest;
use super::relay::reply::Caller;
use super::services::Services;
use super::services::replays::{KeyGuard, ReplayDecision};
use super::stored::Store;
use crate::answer::ErrorAnswer;
use crate::config::PathRule;

/// A request, with what lasts from one attempt to the next.
struct Dispatch {
    services: Arc<Services>,
    routed: RoutedRequest,
    error: ErrorChoice,
    /// The reservation of an earlier model, which pays unless another model answers.
    payer: Option<Box<Payer>>,
    /// See `Trail::attempts`.
    attempts: Vec<v1::UsageAttempt>,
    /// How many attempts were sent to an upstream.
    sent: u32,
    /// Keeps the request's idempotency key in use while the request runs.
    _in_progress: Option<KeyGuard>,
}

/// Admits a request whose body has arrived, and starts its task.
pub(super) async fn begin(
    store: &Arc<Store>,
    rule: &PathRule,
    raw: RawRequest,
) -> Result<ResponseHandle, ErrorAnswer> {
    let services = Arc::clone(&store.services);
    let routed = read_request(store, rule, raw).await?;
    let in_progress = match routed.incoming.key.map(|key| services.replays.begin(key)).transpose()? {
        Some(ReplayDecision::Replay(response)) => return Ok(ResponseHandle::from_replay(response)),
        Some(ReplayDecision::Run(in_progress)) => Some(in_progress),
        None => None,
    };
    let dispatch = Box::new(Dispatch {
        services,
        routed,
        error: ErrorChoice::default(),
        payer: None,
        attempts: Vec::new(),
        sent: 0,
        _in_progress: in_progress,
    });
    if dispatch.routed.waiter.is_some() && dispatch.routed.incoming.parsed.streams {
        return Box::pin(dispatch.admit_stream()).await;
    }
    dispatch.admit_and_spawn().await
}

impl Dispatch {
    async fn admit_and_spawn(mut self: Box<Self>) -> Result<ResponseHandle, ErrorAnswer> {
        // 2. Estimate, and 3. reserve.
        match self.admit_next(None).await {
            // 4. Degrade, 5. wait, 6. forward and 7. settle. They go on if the caller hangs up, since what runs has to be settled.
            Some(hold) => Ok(self.spawn(hold)),
            None => Err(self.error.take_own_error()),
        }
    }

    /// Reserves for the next candidate that the ledger admits. `None`: no candidate is left.
    async fn admit_next(&mut self, mut caller: Option<&mut Caller>) -> Option<Box<Hold>> {
        while let Some(first) = self.routed.candidates.choose_next().cloned() {
            match self.admit(&first, caller.as_deref_mut()).await {
                Ok(hold) => return hold,
                Err(refusal) => self.skip_refused(&first.group, refusal),
            }
        }
        self.routed.count_refusal();
        None
    }

    /// Asks until the ledger admits the request or refuses it for good. `None`: the request has ended while it waited.
    async fn admit(
        &mut self,
        first: &Candidate,
        mut caller: Option<&mut Caller>,
    ) -> Result<Option<Box<Hold>>, ErrorAnswer> {
        let own = self.routed.estimate(first).await?;
        let mut waiter = self.routed.waiter.filter(|_| self.routed.incoming.policy.may_wait(&own.request));
        let mut wait = None;
        loop {
            let free = self.routed.take_free_slot(&own, first);
            let not_admitted = match self.routed.reserve(&own, free.is_some(), &mut waiter).await {
                Ok((grant, rate_hold)) => return Ok(Some(Box::new(Hold { own, grant, rate_hold, free }))),
                Err(not_admitted) => not_admitted,
            };
            drop(free);
            // This request's reservation for an earlier model may be in the way.
            if let Some(unit) = not_admitted.find_held_unit()
                && Box::pin(self.make_room(unit)).await
            {
                continue;
            }
            let pause = match not_admitted {
                RefusalOrWait::Refused(refusal) => return Err(refusal),
                RefusalOrWait::Waiting(pause) => pause,
            };
            self.routed.candidates.unassign();
            if Box::pin(self.pause(pause, &mut wait, caller.as_deref_mut())).await.is_none() {
                return Ok(None);
            }
        }
    }

    /// Leaves out candidates that must not run. A refusal alone never causes a fallback.
    fn skip_refused(&mut self, group: &Group, refusal: ErrorAnswer) {
        let candidates = &mut self.routed.candidates;
        candidates.skip(group);
        let is_frozen = refusal.refusal_reason() == Some(Reason::Frozen);
        let has_other_model = is_frozen && candidates.iter().any(|other| other.group.rank == 0);
        // A refusal of the requested name ends the request. The exceptions: only one of the name's models is frozen, or an
        // upstream has already failed.
        if group.rank == 0 && !has_other_model && !self.error.has_failure() {
            candidates.clear();
        }
        self.error.add_refusal(candidates.is_primary(group), refusal);
        self.attempts.push(v1::UsageAttempt {
            model: group.ledger_names.counted.as_ref().map(ToString::to_string).unwrap_or_default(),
            outcome: if is_frozen { "frozen" } else { "not_admitted" }.to_owned(),
            ..Default::default()
        });
    }
}
