//! Waits for a quota before rules version 15. The ledger knows no `next_attempt` then, so the request waits after its
//! admission, and keeps its holds meanwhile.

use std::time::Instant;

use holdfast_client::admission::engine::AdmissionWaiter;

use super::Dispatch;
use super::permit::CandidateWithQuota;
use super::waiting::LineWait;
use crate::proxy::admit::quota::{QuotaRequest, explain_quota_refusal};
use crate::proxy::admit::waiting::Pause;
use crate::proxy::relay::reply::ResponseSender;
use crate::upstream::candidates::Candidate;

impl Dispatch {
    /// Waits in the line of the first candidate whose quota has one. Each time that it asks the ledger again, it also tries one
    /// of the other candidates.
    pub(super) async fn wait_after_admission(
        &mut self,
        mut full: Vec<Candidate>,
        quota: &QuotaRequest,
        caller: &mut ResponseSender,
    ) -> Option<CandidateWithQuota> {
        let began = Instant::now();
        let queued_index = full.iter().position(|candidate| quota.may_wait_at(candidate))?;
        let mut other_indexes = (0..full.len()).filter(|at| *at != queued_index).cycle();
        let mut line_wait = None;

        let chosen = loop {
            let wait = self.routed.waiter.as_ref().and_then(AdmissionWaiter::next_wait_option);
            let refusal = match quota.reserve(&full[queued_index], &self.routed, wait).await {
                Ok(hold) => break Some((queued_index, hold)),
                Err(refusal) => refusal,
            };
            let Some(pause) = Pause::from_refusal(&refusal, self.routed.waiter.as_mut()) else {
                full[queued_index].quota_wait_ms = explain_quota_refusal(&refusal).retry_after_ms();
                self.note_full(&full, quota, &refusal, began);
                break None;
            };
            if let Some(other_index) = other_indexes.next() {
                match quota.reserve(&full[other_index], &self.routed, None).await {
                    Ok(hold) => {
                        // Tell the ledger that the request leaves the line. Otherwise it would keep capacity free for the
                        // request until its place expires.
                        let last = self.routed.waiter.as_ref().and_then(AdmissionWaiter::last_wait_option);
                        drop(quota.reserve(&full[queued_index], &self.routed, last).await);
                        break Some((other_index, hold));
                    }
                    Err(refusal) => {
                        full[other_index].quota_wait_ms = explain_quota_refusal(&refusal).retry_after_ms()
                    }
                }
            }
            self.pause(pause, &mut line_wait, Some(caller)).await?;
        };
        LineWait::end(line_wait);
        if let Some(waiter) = &mut self.routed.waiter {
            waiter.end_wait();
            waiter.leave_line();
        }
        let (chosen_index, hold) = chosen?;
        let candidate = full.remove(chosen_index);
        self.routed.candidates.postpone_full(&candidate.group, full);
        Some((candidate, hold))
    }
}
