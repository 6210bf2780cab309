//! Logs troubles that last: a missing quorum, slow links and wrong clocks.
//!
//! If the members' clocks jump far ahead together, the ledger's time does not follow at once. The node then stores a
//! *clock note*: a file that says how far its clock is ahead, so that it still knows this after a restart.
//!
//! A trouble gets a line when it begins, one a minute while it lasts, and one when it ends. Raft's library would log every attempt to
//! reach a member.

use std::sync::Arc;
use std::time::Duration;

use openraft_rt::{AsyncRuntime, Instant};

use crate::clock::{ClockFault, format_duration};
use crate::limits::CLOCK_SLOWER;
use crate::limits::raft::{HEALTH_CLOCK_MS, HEALTH_LOG_INTERVAL, HEALTH_POLL};
use crate::raft::leadership::Leadership;
use crate::raft::peers::attendance;
use crate::raft::shared::Shared;
use crate::raft::snapshot::Offload;
use crate::storage::{Disk, clock_note};

/// What to log about a trouble now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LogAction {
    Nothing,
    /// Log that the trouble has begun or still lasts.
    Warn,
    /// Log that the trouble has ended. Applies only to a trouble that was logged before.
    End,
}

/// A trouble that may last.
struct Trouble<I> {
    since: Option<I>,
    logged: Option<I>,
}

impl<I: Instant> Trouble<I> {
    fn new() -> Self {
        Trouble { since: None, logged: None }
    }

    /// A trouble that ends within `timeout` is not logged.
    fn check(&mut self, is_present: bool, timeout: Duration) -> LogAction {
        if !is_present {
            self.since = None;
            return if self.logged.take().is_some() { LogAction::End } else { LogAction::Nothing };
        }
        let now = I::now();
        let since = *self.since.get_or_insert(now);
        let is_recent = |at: I| now.saturating_duration_since(at) < HEALTH_LOG_INTERVAL;
        if now.saturating_duration_since(since) < timeout || self.logged.is_some_and(is_recent) {
            return LogAction::Nothing;
        }
        self.logged = Some(now);
        LogAction::Warn
    }
}

/// Logs troubles, and notes on disk that this node's clock is far ahead. Runs until it is dropped.
pub(crate) async fn watch_health<R: AsyncRuntime>(
    shared: Arc<Shared<R>>,
    leadership: Leadership<R>,
    disk: Arc<dyn Disk>,
    offload: Offload,
) {
    let mut quorum = Trouble::<R::Instant>::new();
    let mut links = Trouble::<R::Instant>::new();
    let mut clocks = ClockTroubles::<R::Instant>::new();
    let mut stored_ahead_ms = clock_note::load(disk.as_ref()).unwrap_or_default();
    loop {
        R::sleep(HEALTH_POLL).await;
        let voters = shared.voters();
        if voters.is_empty() {
            continue;
        }
        check_quorum::<R>(&mut quorum, &shared, &leadership);
        check_links::<R>(&mut links, &shared);
        clocks.check::<R>(&shared, &voters);

        // Keep the note on disk up to date.
        let ahead_ms = choose_clock_note(
            stored_ahead_ms,
            shared.clock.far_ahead_ms(),
            compare_member_clocks(&shared, &voters),
        );
        if has_note_changed(stored_ahead_ms, ahead_ms) {
            stored_ahead_ms = ahead_ms;
            let disk = disk.clone();
            let write_result = offload.run::<R, _>(move || clock_note::store(disk.as_ref(), ahead_ms)).await;
            if let Err(error) = write_result {
                tracing::warn!("cannot write this node's note about its clock: {error}");
            }
        }
    }
}

/// Logs when the cluster has had no leader for a while, and when it has one again.
fn check_quorum<R: AsyncRuntime>(
    quorum: &mut Trouble<R::Instant>,
    shared: &Shared<R>,
    leadership: &Leadership<R>,
) {
    let leader = leadership.known_leader().map(|leader| leader.node_id);
    // This wait is longer than an election, and longer than the timeout after which a member counts as silent.
    match quorum.check(leader.is_err(), shared.timeouts.leader_silence * 2) {
        LogAction::Nothing => {}
        LogAction::Warn => tracing::warn!(
            node = shared.me(),
            "{}. Writes and linearizable reads wait for a leader",
            attendance(shared)
        ),
        LogAction::End => {
            tracing::info!(node = shared.me(), leader = leader.ok(), "there is a leader again")
        }
    }
}

fn check_links<R: AsyncRuntime>(links: &mut Trouble<R::Instant>, shared: &Shared<R>) {
    let problem = shared.describe_slow_links();
    match links.check(problem.is_some(), Duration::ZERO) {
        LogAction::Nothing => {}
        LogAction::Warn => tracing::warn!(node = shared.me(), "{}", problem.unwrap_or_default()),
        LogAction::End => tracing::info!(node = shared.me(), "no node answers too slowly any more"),
    }
}

/// What the members' clocks show together.
#[derive(Clone, Copy)]
enum MemberClocks {
    /// They made a step that the ledger does not follow.
    CommonStep,
    NoCommonStep,
    TooFewKnown,
}

fn compare_member_clocks<R: AsyncRuntime>(shared: &Shared<R>, voters: &[u64]) -> MemberClocks {
    let clock = &shared.clock;
    let node = shared.me();
    if clock.off_ms(node, voters).is_err() {
        return MemberClocks::TooFewKnown;
    }
    if clock.unconfirmed_ms(node, voters).is_some() {
        MemberClocks::CommonStep
    } else {
        MemberClocks::NoCommonStep
    }
}

/// What to note about this node's clock, which is ahead by `ahead_ms`. If only this node's clock is wrong, no note is stored.
/// Somebody may correct the clock while all members are stopped. The note would then hold back the ledger's time although the
/// clocks are right.
fn choose_clock_note(noted: Option<u64>, ahead_ms: Option<u64>, clocks: MemberClocks) -> Option<u64> {
    match clocks {
        MemberClocks::CommonStep => ahead_ms,
        // While a cluster stops, its members see fewer and fewer clocks. They keep their notes.
        MemberClocks::TooFewKnown if noted.is_some() => ahead_ms,
        MemberClocks::TooFewKnown | MemberClocks::NoCommonStep => None,
    }
}

fn has_note_changed(noted: Option<u64>, ahead_ms: Option<u64>) -> bool {
    match (noted, ahead_ms) {
        (Some(noted), Some(ahead_ms)) => noted.abs_diff(ahead_ms) > HEALTH_CLOCK_MS,
        (noted, ahead_ms) => noted.is_some() != ahead_ms.is_some(),
    }
}

/// The troubles with clocks.
struct ClockTroubles<I> {
    /// This node's clock alone is wrong.
    local_clock: Trouble<I>,
    /// The members' clocks made a step ahead that the ledger does not follow.
    step: Trouble<I>,
    /// The members' clocks are behind the ledger's time.
    behind: Trouble<I>,
}

impl<I: Instant> ClockTroubles<I> {
    fn new() -> Self {
        ClockTroubles { local_clock: Trouble::new(), step: Trouble::new(), behind: Trouble::new() }
    }

    fn check<R: AsyncRuntime>(&mut self, shared: &Shared<R>, voters: &[u64]) {
        let clock = &shared.clock;
        let node = shared.me();

        // Have the members' clocks jumped ahead of the ledger's time?
        let step_ms = clock.unconfirmed_ms(node, voters);
        match self.step.check(step_ms.is_some(), Duration::ZERO) {
            LogAction::Nothing => {}
            LogAction::Warn => tracing::warn!(
                node,
                "the nodes' clocks are {} ahead of the ledger's time, which does not follow such a step at once. If the \
                 clocks are right, run `holdfast clock accept`. If not, correct their time source",
                format_duration(step_ms.unwrap_or_default())
            ),
            LogAction::End => tracing::info!(node, "the nodes' clocks agree with the ledger's time again"),
        }

        // If not, is this node's clock alone wrong?
        let off_ms = clock.off_ms(node, voters).ok();
        let off_ms = off_ms.filter(|by_ms| step_ms.is_none() && clock.is_beyond(*by_ms));
        match self.local_clock.check(off_ms.is_some(), Duration::ZERO) {
            LogAction::Nothing => {}
            LogAction::Warn => {
                let fault = ClockFault::Off { node_id: node, by_ms: off_ms.unwrap_or_default() };
                tracing::warn!(node, "{fault}");
            }
            LogAction::End => tracing::info!(node, "this node's clock agrees with the nodes' time again"),
        }

        // Are the members' clocks behind the ledger's time?
        let clocks_ms = clock.clocks_ms(node, voters);
        let behind_ms = clocks_ms.map_or(0, |clocks_ms| clock.now_ms().saturating_sub(clocks_ms));
        match self.behind.check(behind_ms > HEALTH_CLOCK_MS, Duration::ZERO) {
            LogAction::Nothing => {}
            LogAction::Warn => tracing::warn!(
                node,
                "the nodes' clocks are {} behind the ledger's time, which never goes back. It runs {} % slower until they \
                 agree. If the clocks are wrong, correct their time source",
                format_duration(behind_ms),
                100 / CLOCK_SLOWER
            ),
            LogAction::End => tracing::info!(node, "the ledger's time agrees with the nodes' clocks again"),
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_sim_runtime::SimRuntime;

    use super::*;

    #[test]
    fn a_line_when_it_begins_and_one_a_minute() {
        SimRuntime::with_seed(1).block_on(async {
            let mut trouble = Trouble::<<SimRuntime as AsyncRuntime>::Instant>::new();
            let timeout = Duration::from_secs(2);
            let mut logged = Vec::new();
            for second in 0..=600 {
                // A short trouble before the long one.
                let due = trouble.check(second != 1, timeout);
                if due != LogAction::Nothing {
                    logged.push((second, due));
                }
                SimRuntime::sleep(Duration::from_secs(1)).await;
            }
            let expected: Vec<_> = (0..10).map(|minute| (4 + 60 * minute, LogAction::Warn)).collect();
            assert_eq!(logged, expected);
            assert_eq!(trouble.check(false, timeout), LogAction::End);
            assert_eq!(trouble.check(false, timeout), LogAction::Nothing);
        });
    }

    #[test]
    fn only_a_step_of_most_clocks_is_noted() {
        let ahead_ms = Some(28_800_000);
        assert_eq!(choose_clock_note(None, ahead_ms, MemberClocks::CommonStep), ahead_ms);
        assert_eq!(choose_clock_note(ahead_ms, ahead_ms, MemberClocks::NoCommonStep), None);
        assert_eq!(choose_clock_note(None, ahead_ms, MemberClocks::TooFewKnown), None);
        assert_eq!(choose_clock_note(ahead_ms, ahead_ms, MemberClocks::TooFewKnown), ahead_ms);
        assert_eq!(choose_clock_note(ahead_ms, None, MemberClocks::CommonStep), None);
    }

    #[test]
    fn only_news_is_written() {
        assert!(has_note_changed(None, Some(28_800_000)) && has_note_changed(Some(28_800_000), None));
        assert!(has_note_changed(Some(28_800_000), Some(7_200_000)));
        assert!(!has_note_changed(None, None) && !has_note_changed(Some(28_800_000), Some(28_800_300)));
    }
}
