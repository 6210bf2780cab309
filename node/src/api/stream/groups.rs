//! Splits the commands of one stream message into groups. Each group is proposed to Raft as a whole, so its commands
//! have similar deadlines and fit into one log entry.

use std::ops::RangeInclusive;
use std::time::Duration;

use holdfast_ledger::ids::OperationId;
use holdfast_ledger::{Answer, Command};
use holdfast_proto::fast::{Detail, Head};
use holdfast_proto::v1;
use tokio::time::Instant;

use super::quotas::QuotaRequest;
use crate::api::Context;
use crate::api::access::OriginalId;
use crate::limits::DEADLINE_GROUP_FRACTION;
use crate::metrics::Kind;

/// What is needed to answer one command.
pub(super) struct PendingAnswer {
    pub(super) correlation: u64,
    pub(crate) kind: Kind,
    pub(super) detail: Detail,
    pub(super) want_digest: bool,
    quota: Option<QuotaRequest>,
    /// For a reserve: the operation to start it with, until [`starts`](super::starts) has decided about it.
    pub(crate) start: Option<OperationId>,
    /// Whether the start is the next command in the log entry.
    pub(super) is_started: bool,
    /// The id that the caller has sent, if the node has replaced it to hide another tenant's reservation.
    pub(crate) hidden: Option<OriginalId>,
}

pub(super) struct CommandGroup {
    pub(crate) deadline: Instant,
    /// The deadlines of the commands that may join.
    near: RangeInclusive<Instant>,
    /// Whether the book will probably refuse these commands. The node then checks them first, and refuses them without
    /// a log entry.
    pub(super) suspect: bool,
    pub(crate) commands: Vec<Command>,
    pub(super) pending_answers: Vec<PendingAnswer>,
    /// The [`Command::cost`] that further commands may have together.
    room: usize,
}

impl PendingAnswer {
    /// The quotas that the caller asked for, after the book's answer.
    pub(crate) fn quotas(&self, cx: &Context, answer: &Answer) -> Vec<v1::QuotaLine> {
        self.quota.as_ref().map_or(Vec::new(), |wanted| wanted.read(cx, answer))
    }
}

impl CommandGroup {
    fn new(deadline: Instant, suspect: bool, room: usize) -> Self {
        CommandGroup {
            deadline,
            near: deadline..=deadline,
            suspect,
            commands: Vec::new(),
            pending_answers: Vec::new(),
            room,
        }
    }

    /// Whether later commands must go into another group.
    pub(super) fn is_full(&self) -> bool {
        self.room == 0
    }

    #[inline]
    pub(crate) fn add(&mut self, head: Head, command: Command, hidden: Option<OriginalId>) {
        let Head { correlation, deadline_ms: _, want, start, by } = head;
        self.pending_answers.push(PendingAnswer {
            correlation,
            kind: Kind::of(&command),
            detail: Detail::of(want, &command),
            want_digest: want.digest,
            quota: want.quota.then(|| QuotaRequest::for_command(&command)),
            start,
            is_started: false,
            hidden,
        });
        self.room = self.room.saturating_sub(command.cost());
        self.commands.push_mut(command).set_sender(by.as_ref());
    }

    /// Separates the commands that the applied book may refuse, so that the others need not wait for that check.
    pub(crate) fn split(self, cx: &Context) -> impl Iterator<Item = CommandGroup> + use<> {
        let suspect_indexes = cx.node.suspects(&self.commands);
        let deadline = self.deadline;
        let no_suspects = suspect_indexes.is_empty();
        let mut others = CommandGroup::new(deadline, false, 0);
        let mut suspects = CommandGroup::new(deadline, true, 0);
        if no_suspects {
            others = self;
        } else {
            for (index, (command, pending)) in self.commands.into_iter().zip(self.pending_answers).enumerate()
            {
                let group =
                    if suspect_indexes.binary_search(&index).is_ok() { &mut suspects } else { &mut others };
                group.commands.push(command);
                group.pending_answers.push(pending);
            }
        }
        [others, suspects].into_iter().filter(|group| !group.commands.is_empty())
    }
}

/// The group for a command with the deadline `at`. The deadline of a group is that of its earliest command. A group is full
/// when its commands cost `cost_max`.
pub(super) fn group_for(
    groups: &mut Vec<CommandGroup>,
    now: Instant,
    at: Instant,
    cost_max: usize,
) -> &mut CommandGroup {
    let found = groups.iter().position(|group| !group.is_full() && group.near.contains(&at));
    let index = found.unwrap_or_else(|| {
        groups.push(CommandGroup::new(at, false, cost_max));
        groups.len() - 1
    });
    let group = &mut groups[index];
    if found.is_none() || at < group.deadline {
        group.deadline = at;
        group.near = find_near_deadlines(now, at);
    }
    group
}

/// Two deadlines are near if they differ by at most a fraction of the shorter remaining time, plus about 1 ms.
fn find_near_deadlines(now: Instant, at: Instant) -> RangeInclusive<Instant> {
    let left = at.saturating_duration_since(now);
    let rounding = Duration::from_millis(1);
    let earliest = at - (left / (DEADLINE_GROUP_FRACTION + 1) + rounding).min(left);
    earliest..=at + left / DEADLINE_GROUP_FRACTION + rounding
}

#[cfg(test)]
mod tests {
    use holdfast_ledger::ReservationId;
    use holdfast_ledger::command::{Release, Start};

    use super::*;

    const COST_MAX: usize = 100;

    #[test]
    fn near_deadlines_go_together_under_the_earliest() {
        let now = Instant::now();
        let ms = |ms| now + Duration::from_millis(ms);
        let mut groups = Vec::new();
        for at in [100, 101, 99, 5_000, 5_100, 20] {
            group_for(&mut groups, now, ms(at), COST_MAX);
        }
        let deadlines: Vec<_> = groups.iter().map(|group| group.deadline).collect();
        assert_eq!(deadlines, [ms(99), ms(5_000), ms(20)]);
    }

    #[test]
    fn a_large_message_fills_one_group_after_the_other() {
        let (now, mut groups) = (Instant::now(), Vec::new());
        let id = ReservationId(1);
        let start = Command::Start(Start::new(id, "op".parse().expect("an id")));
        let pairs = std::iter::repeat_n([start, Command::Release(Release::new(id))], COST_MAX + 1);
        for command in pairs.flatten() {
            group_for(&mut groups, now, now, COST_MAX).add(Head::default(), command, None);
        }
        let sizes: Vec<_> = groups.iter().map(|group| group.commands.len()).collect();
        assert_eq!(sizes, [2 * COST_MAX, 2]);
    }

    #[test]
    fn a_group_never_drifts_past_its_commands_deadlines() {
        let now = Instant::now();
        let mut groups = Vec::new();
        // A long chain of slightly later deadlines must not pull the last one into the first group.
        for left in 100..400_u64 {
            let at = now + Duration::from_millis(left);
            let group = group_for(&mut groups, now, at, COST_MAX);
            assert!(group.deadline <= at);
            assert!(at - group.deadline <= Duration::from_millis(left / 8 + 2));
        }
        assert!(groups.len() > 5, "{}", groups.len());
    }
}
