//! The life of a forwarded request after its body has arrived. [`run`] shows all of it.
//!
//! A *round* is the request under one started reservation. It has one attempt or more, at the candidates of one group. A request
//! needs another round for a fallback, or to wait for a quota. It is charged once: for the attempt that was answered, or else for
//! one that may still run.
//!
//! The steps do not know each other. A file imports only files in later rows.
//!
//! | files | job |
//! | --- | --- |
//! | `admit`, `start`, `attempt`, `judge`, `settle`, `task` | the steps, and the task that runs them |
//! | `lists`, `sent_body`, `health` | parts of an attempt |
//! | `state` | what the steps share |
//! | `payer`, `permit` | the earlier round that pays; room in a quota, and a slot |
//! | `round` | the state of a round |
//! | `history`, `verdict` | what has happened so far; what follows a failure |
//! | `errors` | the error that the caller gets |

mod admit;
mod attempt;
mod errors;
mod health;
mod history;
mod judge;
mod lists;
mod payer;
mod permit;
mod round;
mod sent_body;
mod settle;
mod start;
mod state;
mod task;
mod verdict;

use std::sync::Arc;

use self::admit::{Admitter, ReserveOutcome};
use self::attempt::{Attempt, attempt};
use self::history::History;
use self::judge::{AfterFailure, judge};
use self::payer::Payer;
use self::round::{RoundEnd, keep_running};
use self::settle::{Settlement, give_up, settle};
use self::start::{Start, start};
use self::state::Dispatch;
use self::task::{ResponseHandle, TaskSwitch};
use super::admit::{RoutedRequest, read_request};
use super::receive::parse::RawRequest;
use super::relay::reply::ResponseSender;
use super::services::replays::{KeyGuard, ReplayDecision};
use super::state::CurrentProxy;
use super::stored::Store;
use crate::answer::ErrorAnswer;
use crate::config::PathRule;

/// Parses a request whose body has arrived, and runs it until it is admitted. It then goes on in a task of its own.
pub(super) async fn begin(
    store: &Arc<Store>,
    current: CurrentProxy,
    rule: &PathRule,
    raw: RawRequest,
) -> Result<ResponseHandle, ErrorAnswer> {
    let routed = Box::new(read_request(store, rule, raw).await?);
    let key_guard = match routed.incoming.key.map(|key| store.services.replays.begin(key)).transpose()? {
        Some(ReplayDecision::Replay(response)) => return Ok(ResponseHandle::from_replay(response)),
        Some(ReplayDecision::Run(key_guard)) => Some(key_guard),
        None => None,
    };
    task::launch(routed, |routed, caller, task| run(routed, Admitter::new(current), caller, task, key_guard))
        .await
}

/// Takes a request through its steps: admit, wait, start, attempt, judge and settle. `_key_guard` keeps its idempotency key in use.
async fn run(
    mut routed: Box<RoutedRequest>,
    mut admitter: Admitter,
    mut caller: ResponseSender,
    mut task: TaskSwitch,
    _key_guard: Option<KeyGuard>,
) {
    let dispatch =
        &mut Dispatch { routed: &mut routed, history: History::default(), payer: Payer::default() };
    loop {
        let admitted = match admitter.admit(dispatch).await {
            ReserveOutcome::Granted(admitted) => admitted,
            ReserveOutcome::Again => continue,
            ReserveOutcome::NoCandidate => break,
            ReserveOutcome::Wait(obstacle) => match admitter.wait(obstacle, dispatch, &mut caller).await {
                Ok(()) => continue,
                Err(interruption) => {
                    break dispatch.history.record_setback(interruption.into(), dispatch.routed);
                }
            },
        };
        // From here on the request holds something, so it must end in order even if the caller hangs up.
        task.detach(&admitted).await;
        let (mut round, execution, mut permit) =
            match start(dispatch.routed, &mut dispatch.history, admitted, &mut caller).await {
                Start::Running(round, execution, permit) => (round, execution, permit),
                Start::Cancelled(setback) => {
                    dispatch.history.record_setback(setback, dispatch.routed);
                    continue;
                }
            };
        let running = keep_running(dispatch.routed.services(), &execution);
        let attempts = async {
            loop {
                let failed = match attempt(dispatch, &mut round, &execution, permit, caller).await {
                    Attempt::Answered(last) => break RoundEnd::Answer(last),
                    Attempt::NotSent(last) => break RoundEnd::Failure(last),
                    Attempt::Failed(failed) => failed,
                };
                (permit, caller) = match judge(dispatch, &mut round, failed).await {
                    AfterFailure::NextAttempt(permit, caller) => (*permit, caller),
                    AfterFailure::End(end) => break end,
                };
            }
        };
        let end = tokio::select! {
            end = attempts => end,
            never = running => match never {},
        };
        caller = match settle(dispatch, round, execution, end).await {
            Settlement::Final => return,
            Settlement::PassedOn(caller) => caller,
        };
    }
    give_up(dispatch, caller).await;
}
