//! Waits for a quota before rules version 15. The ledger knows no `next_attempt` then, so the request waits after its
//! admission, and keeps its holds meanwhile.

use std::time::Instant;

use holdfast_client::admission::engine::AdmissionWaiter;

use super::history::History;
use crate::proxy::admit::RoutedRequest;
use crate::proxy::admit::quota::{QuotaHold, QuotaRequest, explain_quota_refusal};
use crate::proxy::relay::reply::ResponseSender;
use crate::proxy::wait::{Interruption, LineWait, Pause};
use crate::upstream::candidates::Candidate;

pub(super) enum LegacyWait {
    Room(Candidate, Option<Box<QuotaHold>>),
    /// The quotas of all these candidates have refused for good.
    Full,
}

/// Waits in the line of the first candidate whose quota has one. Each time that it repeats its reserve, it also tries one
/// of the other candidates.
pub(super) async fn wait_after_admission(
    routed: &mut RoutedRequest,
    history: &mut History,
    mut full: Vec<Candidate>,
    quota: &QuotaRequest,
    has_payer: bool,
    caller: &mut ResponseSender,
) -> Result<LegacyWait, Interruption> {
    let began = Instant::now();
    let Some(queued_index) = full.iter().position(|candidate| quota.may_wait_at(candidate)) else {
        return Ok(LegacyWait::Full);
    };
    let mut other_indexes = (0..full.len()).filter(|at| *at != queued_index).cycle();
    let mut line = LineWait::default();

    let chosen = loop {
        let wait = routed.waiter.as_ref().and_then(AdmissionWaiter::next_wait_option);
        let refusal = match quota.reserve(&full[queued_index], routed, wait).await {
            Ok(hold) => break Some((queued_index, hold)),
            Err(refusal) => refusal,
        };
        let Some(pause) = Pause::from_refusal(&refusal, routed.waiter.as_mut()) else {
            full[queued_index].quota_wait_ms = explain_quota_refusal(&refusal).retry_after_ms();
            history.record_full_quotas(&routed.candidates, &full, quota, &refusal, began);
            break None;
        };
        if let Some(other_index) = other_indexes.next() {
            match quota.reserve(&full[other_index], routed, None).await {
                Ok(hold) => {
                    // Tell the ledger that the request leaves the line. Otherwise it would keep capacity free for the
                    // request until its place expires.
                    let last = routed.waiter.as_ref().and_then(AdmissionWaiter::last_wait_option);
                    drop(quota.reserve(&full[queued_index], routed, last).await);
                    break Some((other_index, hold));
                }
                Err(refusal) => {
                    full[other_index].quota_wait_ms = explain_quota_refusal(&refusal).retry_after_ms()
                }
            }
        }
        line.pause(pause, routed.services(), &routed.incoming, has_payer, caller).await?;
    };
    line.end(routed.waiter.as_mut());
    if let Some(waiter) = &mut routed.waiter {
        waiter.leave_line();
    }
    let Some((chosen_index, hold)) = chosen else { return Ok(LegacyWait::Full) };
    let candidate = full.remove(chosen_index);
    routed.candidates.postpone_full(&candidate.group, full);
    Ok(LegacyWait::Room(candidate, hold))
}
