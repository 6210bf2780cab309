//! The `Clocks` service. If the clocks of the cluster's members jump far ahead, the ledger's time does not follow them
//! at once. With this service an operator confirms that the new time is right.

use std::sync::Arc;

use holdfast_ledger::Command;
use holdfast_proto::json::instant;
use holdfast_proto::{Failure, FieldError, v1};
use tonic::{Request, Response, Status};

use crate::api::{Context, deadline, failures};
use crate::clock::format_duration;
use crate::limits::CLOCK_CONFIRM_MS_MAX;

pub(crate) struct ClocksService {
    pub(crate) cx: Arc<Context>,
}

#[tonic::async_trait]
impl v1::clocks_server::Clocks for ClocksService {
    async fn accept(
        &self,
        request: Request<v1::AcceptClocksRequest>,
    ) -> Result<Response<v1::AcceptClocksResponse>, Status> {
        self.cx.answer(self.follow_clocks(request).await)
    }
}

impl ClocksService {
    async fn follow_clocks(
        &self,
        request: Request<v1::AcceptClocksRequest>,
    ) -> Result<v1::AcceptClocksResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        // Only the leader decides what the ledger follows.
        self.cx.wait_for_read_point(false, at).await?;
        let node = &self.cx.node;
        let clocks_ms = node.clocks_ms().map_err(failures::from_clock_fault)?;
        check(clocks_ms, request.get_ref().clock_ms)?;
        let before_ms = node.now_ms();
        node.accept_clocks(clocks_ms);
        // With this entry, the book has the new time on a quorum.
        self.cx.propose_all(&[Command::Tick], at).await?;
        let ledger_ms = node.now_ms();
        // Time also passes without a step.
        let moved_ms = clocks_ms.saturating_sub(before_ms).min(ledger_ms.saturating_sub(before_ms));
        let what = format!(
            "the ledger's time follows the nodes' clocks, by a step of {}",
            format_duration(moved_ms)
        );
        self.cx.record_act("CLOCKS_ACCEPTED", what).await;
        Ok(v1::AcceptClocksResponse { ledger_ms, clocks_ms, moved_ms })
    }
}

/// Checks that the members' clocks show the time that the operator's machine shows.
fn check(clocks_ms: u64, confirmed_ms: u64) -> Result<(), FieldError> {
    let by_ms = clocks_ms.abs_diff(confirmed_ms);
    if by_ms <= CLOCK_CONFIRM_MS_MAX {
        return Ok(());
    }
    let problem = format!(
        "is {}, but the nodes' clocks show {}, a difference of {}; set the clock that is wrong, then try again",
        instant(confirmed_ms),
        instant(clocks_ms),
        format_duration(by_ms)
    );
    Err(FieldError::new("clock_ms", problem))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn only_the_time_that_the_operator_sees_is_confirmed() {
        let now_ms = 1_796_083_200_000;
        assert_eq!(check(now_ms, now_ms + CLOCK_CONFIRM_MS_MAX), Ok(()));
        let wrong = check(now_ms + 28_800_000, now_ms).unwrap_err().to_string();
        for word in ["2026-12-01T00:00:00Z", "2026-12-01T08:00:00Z", "8 h"] {
            assert!(wrong.contains(word), "{wrong}");
        }
    }
}
