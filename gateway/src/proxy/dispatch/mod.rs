//! Runs a forwarded request after its body has arrived: reserves its estimate in the ledger, sends it to upstreams
//! until one answers, and settles the reservation with the real usage. The numbers in the comments are the steps in
//! docs/guides/gateway.md.
//!
//! A group of candidates has rank 0 if it is for the name that the caller has asked for, and a higher rank if it is for
//! a fallback.

mod admit;
mod attempt;
mod errors;
mod health;
mod judge;
mod legacy_estimate;
mod legacy_quota;
mod lists;
mod payer;
mod permit;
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
use super::admit::{RoutedRequest, read_request};
use super::receive::parse::RawRequest;
use super::services::Services;
use super::services::replays::{KeyGuard, ReplayDecision};
use super::state::CurrentProxy;
use super::stored::Store;
use crate::answer::ErrorAnswer;
use crate::config::PathRule;
use crate::upstream::candidates::Group;

/// A request, with what lasts from one attempt to the next.
struct Dispatch {
    services: Arc<Services>,
    /// A request that waits follows the reloads of the configuration.
    current: CurrentProxy,
    routed: RoutedRequest,
    error: ErrorChoice,
    /// The reservation of an earlier model, which pays unless another model answers.
    payer: Option<Box<Payer>>,
    /// See `Trail::attempts`.
    attempts: Vec<v1::UsageAttempt>,
    /// How many attempts were sent to an upstream.
    sent: u32,
    /// Whether the ledger was asked for the request before.
    has_asked: bool,
    /// How often the request has given up a reservation to wait for quotas.
    waits_again: u32,
    /// How long the request has waited for a slot of this gateway while no reservation of it ran, ms.
    slot_wait_ms: u64,
    /// Keeps the request's idempotency key in use while the request runs.
    _in_progress: Option<KeyGuard>,
}

/// Admits a request whose body has arrived, and starts its task.
pub(super) async fn begin(
    store: &Arc<Store>,
    current: CurrentProxy,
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
        current,
        routed,
        error: ErrorChoice::default(),
        payer: None,
        attempts: Vec::new(),
        sent: 0,
        has_asked: false,
        waits_again: 0,
        slot_wait_ms: 0,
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

    /// Call this when no candidate is left. If a refusal has ended the request, the reports on traffic count it. With a
    /// payer, the request counts as that row's failure instead.
    fn count_refusal(&mut self) {
        if let Some(ask) = self.error.take_uncounted_refusal().filter(|_| self.payer.is_none()) {
            self.services.admission.count_refusal(&ask.refusal, &ask.request, &self.routed.incoming.labels);
        }
    }

    /// Leaves out candidates that must not run, and notes why.
    fn skip_refused(&mut self, group: &Group, refusal: ErrorAnswer) {
        let candidates = &mut self.routed.candidates;
        let is_frozen = refusal.refusal_reason() == Some(Reason::Frozen);
        if self.error.has_failure() {
            candidates.skip(group);
        } else {
            candidates.skip_refused(group, is_frozen);
        }
        self.error.add_refusal(candidates.is_primary(group), refusal);
        self.attempts.push(v1::UsageAttempt {
            model: group.ledger_names.counted.as_ref().map(ToString::to_string).unwrap_or_default(),
            outcome: if is_frozen { "frozen" } else { "not_admitted" }.to_owned(),
            ..Default::default()
        });
    }
}
