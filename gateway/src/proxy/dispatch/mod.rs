//! Takes a request from its body to its settlement.

mod candidates;
mod errors;
mod lists;
mod payer;
mod send;
mod settle;
mod start;
mod task;

use std::sync::Arc;

use holdfast_client::v1;
use holdfast_proto::ledger::answer::Reason;

use self::errors::ErrorChoice;
use self::payer::Payer;
use self::task::ResponseHandle;
use super::admit::candidates::{Candidate, Group};
use super::admit::reserve::Hold;
use super::admit::{RoutedRequest, read_request};
use super::receive::parse::RawRequest;
use super::services::Services;
use super::services::replays::{Begun, InProgress};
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
    /// Keeps the key of the request in use while it runs.
    _in_progress: Option<InProgress>,
}

/// Admits a request whose body has arrived, and starts its task.
pub(super) async fn begin(
    store: &Arc<Store>,
    rule: &PathRule,
    raw: RawRequest,
) -> Result<ResponseHandle, ErrorAnswer> {
    let services = Arc::clone(&store.services);
    let routed = read_request(store, rule, raw).await?;
    let in_progress = match routed.asked.key.map(|key| services.replays.begin(key)).transpose()? {
        Some(Begun::Answered(response)) => return Ok(ResponseHandle::repeated(response)),
        Some(Begun::Now(in_progress)) => Some(in_progress),
        None => None,
    };
    let mut dispatch = Box::new(Dispatch {
        services,
        routed,
        error: ErrorChoice::default(),
        payer: None,
        attempts: Vec::new(),
        sent: 0,
        _in_progress: in_progress,
    });
    // 2. Estimate, and 3. reserve.
    match dispatch.admit_next().await {
        // 4. Degrade, 5. wait, 6. forward and 7. settle. They go on if the caller hangs up, since what runs has to be settled.
        Some(hold) => Ok(dispatch.spawn(hold)),
        None => Err(dispatch.error.take_problem()),
    }
}

impl Dispatch {
    /// Reserves for the next candidate that the ledger admits. `None`: no candidate is left.
    async fn admit_next(&mut self) -> Option<Box<Hold>> {
        while let Some(first) = self.routed.candidates.choose_next().cloned() {
            match self.admit(&first).await {
                Ok(hold) => return Some(hold),
                Err(refusal) => self.skip_refused(&first.group, refusal),
            }
        }
        self.routed.count_refusal();
        None
    }

    async fn admit(&mut self, first: &Candidate) -> Result<Box<Hold>, ErrorAnswer> {
        let own = self.routed.estimate(first).await?;
        loop {
            let free = self.routed.take_free_slot(&own, first);
            let refusal = match self.routed.reserve(&own, free.is_some()).await {
                Ok(grant) => return Ok(Box::new(Hold { own, grant, free })),
                Err(refusal) => refusal,
            };
            drop(free);
            // The request's own earlier reservation may be in the way.
            if refusal.refusal_reason() != Some(Reason::Held) || !Box::pin(self.settle_payer_early()).await {
                return Err(refusal);
            }
        }
    }

    /// Leaves out candidates that must not run. A refusal alone never causes a fallback.
    fn skip_refused(&mut self, group: &Group, refusal: ErrorAnswer) {
        let candidates = &mut self.routed.candidates;
        candidates.skip(group);
        let is_frozen = refusal.refusal_reason() == Some(Reason::Frozen);
        let has_other_model = is_frozen && candidates.iter().any(|other| other.group.rank == 0);
        if group.rank == 0 && !has_other_model && !self.error.has_failure() {
            candidates.clear();
        }
        self.error.add_refusal(candidates.is_primary(group), refusal);
        self.attempts.push(v1::UsageAttempt {
            model: group.counted.as_ref().map(ToString::to_string).unwrap_or_default(),
            outcome: if is_frozen { "frozen" } else { "not_admitted" }.to_owned(),
            ..Default::default()
        });
    }
}
