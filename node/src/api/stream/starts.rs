//! Lets a caller reserve capacity and start the reservation with one command. The node puts a `Start` command right
//! after the `Reserve` command in the same log entry, and merges the two answers into one.
//!
//! A start names only an id. If its reserve is refused because the id belongs to another request, the start would change the
//! reservation of that request. So the leader proposes both together only if the id is new.

use holdfast_ledger::command::Start;
use holdfast_ledger::{Answer, Command, ReservationId};
use tokio::time::Instant;

use super::groups::PendingAnswer;
use crate::api::{Context, deadline};
use crate::limits::raft::ENTRY_COMMANDS_MAX;
use crate::metrics::{Kind, Metrics};
use crate::propose::ProposeError;
use crate::replica::AppliedCommands;

/// Proposes the commands of a group, with the starts that its reserves ask for. If an id may be in use, or if there is no room for
/// the starts, proposes the commands alone. Then the callers see the state RESERVED and start their reservations themselves.
pub(crate) async fn propose(
    cx: &Context,
    commands: Vec<Command>,
    pending_answers: &mut [PendingAnswer],
    at: Instant,
) -> Result<AppliedCommands, ProposeError> {
    if pending_answers.iter().all(|pending| pending.start.is_none()) {
        return cx.node.propose(&commands, deadline::to_raft_instant(at)).await;
    }
    let (commands, new_ids) = add(commands, pending_answers);
    match cx.node.propose_new(&commands, new_ids, deadline::to_raft_instant(at)).await {
        Err(ProposeError::NotNew | ProposeError::Overloaded) => {}
        outcome => return outcome,
    }
    let commands = remove(commands, pending_answers);
    cx.node.propose(&commands, deadline::to_raft_instant(at)).await
}

/// Adds the starts, as many as fit into one log entry. Also returns the ids of their reserves.
fn add(commands: Vec<Command>, pending_answers: &mut [PendingAnswer]) -> (Vec<Command>, Vec<ReservationId>) {
    let mut room = ENTRY_COMMANDS_MAX.saturating_sub(commands.len());
    let mut all = Vec::with_capacity(commands.len() * 2);
    let mut new_ids = Vec::new();
    for (command, pending) in commands.into_iter().zip(pending_answers) {
        let id = command.reservation();
        all.push(command);
        if room > 0
            && let (Some(id), Some(operation)) = (id, pending.start.take())
        {
            all.push(Command::Start(Start::new(id, operation)));
            new_ids.push(id);
            pending.is_started = true;
            room -= 1;
        }
    }
    (all, new_ids)
}

/// Removes the starts that [`add`] has added.
fn remove(all: Vec<Command>, pending_answers: &mut [PendingAnswer]) -> Vec<Command> {
    let mut all = all.into_iter();
    let mut commands = Vec::with_capacity(pending_answers.len());
    for pending in pending_answers {
        commands.extend(all.next());
        if std::mem::take(&mut pending.is_started) {
            drop(all.next());
        }
    }
    commands
}

/// The answer for a reserve and its start, with the revision.
pub(super) fn merge(reserved: (Answer, u64), started: (Answer, u64), metrics: &Metrics) -> (Answer, u64) {
    if !matches!(reserved.0, Answer::Reservation(_)) {
        return reserved;
    }
    metrics.count_answer(Kind::START, &started.0);
    match started.0 {
        Answer::Reservation(_) => started,
        _ => reserved,
    }
}
