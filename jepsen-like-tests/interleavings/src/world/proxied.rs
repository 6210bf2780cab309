//! Requests as `holdfast gateway` handles them. The client crate's `Operation` decides each step. The journal is written before
//! the start, which may come with the reserve. An emergency shard is used while the ledger does not answer.

use holdfast_client::core::{Asked, CommandCall, Next, Operation, OperationEnd, OperationStep};
use holdfast_client::{CallError, Command, Decided, Done};
use holdfast_ledger::capacity::ReserveOptions;
use holdfast_ledger::command::{Release, Request, Reserve, Sender};
use holdfast_ledger::labels::SentLabels;
use holdfast_ledger::{Amounts, OtherNames, ReservationId, Unit};

use super::actors::{Driver, Envelope, NextAction};
use super::program::{CALL_MS, operation_of};
use super::{ActualUsage, World};
use crate::found::Kind;
use crate::plans::MODELS;

/// One request of a gateway.
pub struct Proxied {
    /// The id with which the reserve was sent.
    pub requested_id: ReservationId,
    request: Request,
    /// Whether the reserve also starts the reservation. The journal is then written before the reserve.
    pub at_once: bool,
    stage: Stage,
    pub call: Option<CommandCall>,
}

/// The stage of the request.
#[derive(Debug)]
enum Stage {
    Reserving,
    /// It waits for a slot.
    Held {
        id: ReservationId,
        tokens: u64,
    },
    Operating {
        operation: Operation,
        tokens: u64,
    },
    Over(Conclusion),
}

/// What the gateway concluded about the request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Conclusion {
    /// Nothing is held, now or later.
    Refused,
    /// An earlier request with the same idempotency key has the answer.
    Repeated,
    /// The ledger did not answer. The reservation with this id may be held.
    OutOfReach {
        release: Option<ReservationId>,
    },
    /// The caller hung up before the start.
    LetGo(ReservationId),
    /// The reservation was not started. True: because the ledger did not answer.
    NotStarted(ReservationId, bool),
    Settled(ReservationId),
    NotSettled(ReservationId, OperationEnd),
}

impl Proxied {
    fn new(reserve: Reserve, at_once: bool, deadline_ms: u64) -> Proxied {
        let requested_id = reserve.id;
        let request = reserve.request.clone();
        let call = Some(CommandCall::new(Command::Reserve(reserve), deadline_ms, 0));
        Proxied { requested_id, request, at_once, stage: Stage::Reserving, call }
    }

    /// The reservation that the gateway has to end.
    pub fn reservation(&self) -> ReservationId {
        match &self.stage {
            Stage::Held { id, .. } => *id,
            Stage::Operating { operation, .. } => operation.id(),
            Stage::Reserving | Stage::Over(_) => self.requested_id,
        }
    }

    /// The gateway's journal record of the request. `None` before the operation begins.
    pub fn journal(&self) -> Option<(ReservationId, Option<OperationEnd>)> {
        match &self.stage {
            Stage::Operating { operation, .. } => Some((operation.id(), operation.journal()?)),
            Stage::Reserving if self.at_once => Some((self.requested_id, None)),
            _ => None,
        }
    }

    pub fn resume(&mut self, now_ms: u64) -> NextAction {
        let next = self.call.as_mut().map(|call| call.resume(now_ms));
        next.map_or(NextAction::Idle, |next| self.follow(next, now_ms))
    }

    pub fn follow(&mut self, next: Next, now_ms: u64) -> NextAction {
        match next {
            Next::Send => NextAction::Send,
            Next::Pause { ms } => NextAction::Pause(ms),
            Next::End(answer) => {
                self.call = None;
                self.on_answer(*answer, now_ms)
            }
        }
    }

    fn on_answer(&mut self, answer: Result<Decided, CallError>, now_ms: u64) -> NextAction {
        if let Stage::Operating { operation, .. } = &mut self.stage {
            let step = operation.on_answer(answer);
            return self.go_on(step, now_ms);
        }
        let conclusion = match Asked::from(answer) {
            Asked::Held(Decided { done: Done::Receipt(receipt), .. }) if receipt.id == self.requested_id => {
                let tokens = receipt.reserved.get(Unit::Tokens).unwrap_or(0);
                if self.at_once {
                    let (operation, step) =
                        Operation::reserved(receipt.id, operation_of(receipt.id), receipt.state);
                    self.stage = Stage::Operating { operation, tokens };
                    return self.go_on(step, now_ms);
                }
                self.stage = Stage::Held { id: receipt.id, tokens };
                return NextAction::Idle;
            }
            Asked::Held(_) => Conclusion::Repeated,
            Asked::Refused(_) | Asked::Invalid(_) | Asked::Busy(_) => Conclusion::Refused,
            Asked::OutOfReach { release: Some(id), .. } if self.at_once => Conclusion::NotStarted(id, true),
            Asked::OutOfReach { release, .. } => Conclusion::OutOfReach { release },
        };
        self.conclude(conclusion)
    }

    fn conclude(&mut self, conclusion: Conclusion) -> NextAction {
        self.stage = Stage::Over(conclusion);
        NextAction::Over
    }

    fn go_on(&mut self, mut step: OperationStep, now_ms: u64) -> NextAction {
        let Stage::Operating { operation, .. } = &mut self.stage else { return NextAction::Idle };
        let id = operation.id();
        let conclusion = loop {
            step = match step {
                OperationStep::Write(_) => operation.written(),
                OperationStep::Submit(command) | OperationStep::WriteAndSubmit(_, command) => {
                    self.call = Some(CommandCall::new(*command, now_ms + CALL_MS[1], 0));
                    return self.resume(now_ms);
                }
                OperationStep::Run => return NextAction::Idle,
                OperationStep::NotStarted { out_of_reach, .. } => {
                    break Conclusion::NotStarted(id, out_of_reach);
                }
                OperationStep::Settled => break Conclusion::Settled(id),
                OperationStep::NotSettled(_) => match operation.journal().flatten() {
                    Some(end) => break Conclusion::NotSettled(id, end),
                    None => break Conclusion::Settled(id),
                },
            }
        };
        self.conclude(conclusion)
    }
}

/// What a gateway adds to a reserve: half of the models have another name, half of the keys count alone, and most
/// requests have `rate_tokens`. They follow from the random bits of the id, so they need no further choices.
fn choose_envelope(reserve: &Reserve, labels: SentLabels) -> Envelope {
    let bits = usize::from(reserve.id.0 as u16);
    let other_name = reserve.request.model.as_ref().and(MODELS.get(bits / 2 % (2 * MODELS.len())));
    let other_names =
        OtherNames::new(other_name).unwrap_or_else(|error| panic!("a list of the harness {error}"));
    let options = ReserveOptions {
        key_only: reserve.key.is_some() && bits.is_multiple_of(2),
        rate_tokens: (bits % 7 < 5).then_some(bits as u64 % 700),
        ..ReserveOptions::default()
    };
    Envelope { by: Some(Sender::Gateway), labels, other_names, options }
}

impl World<'_> {
    /// Gives a request to a gateway.
    pub fn proxy(&mut self, gateway: usize, reserve: Reserve, labels: SentLabels) {
        let deadline_ms = self.now_ms + CALL_MS[self.choices.index(2)];
        let at_once = reserve.key.is_none() && !self.shared.contains(&reserve.id) && self.choices.chance(50);
        let envelope = choose_envelope(&reserve, labels);
        let mut proxied = Proxied::new(reserve, at_once, deadline_ms);
        let due = proxied.resume(self.now_ms);
        self.enter_as(envelope, gateway, Driver::Proxied(Box::new(proxied)), due);
    }

    /// Continues the request: it gets its slot, its caller hangs up, or the upstream answers. `drawn` is a random
    /// number below 100.
    pub fn act_on_proxied(&mut self, index: usize, drawn: u32) {
        let now_ms = self.now_ms;
        let Driver::Proxied(proxied) = &mut self.actors[index].driver else { return };
        let next_action = match &mut proxied.stage {
            Stage::Held { id, .. } if drawn < 15 => {
                let id = *id;
                proxied.conclude(Conclusion::LetGo(id))
            }
            Stage::Held { id, tokens } => {
                let (operation, step) = Operation::begin(*id, operation_of(*id));
                proxied.stage = Stage::Operating { operation, tokens: *tokens };
                proxied.go_on(step, now_ms)
            }
            Stage::Operating { operation, tokens } => {
                let id = operation.id();
                let held = *tokens;
                let used = if held == 0 { 0 } else { self.draw_usage(held) };
                self.truths.push(ActualUsage { id, tokens: used });
                let actual = if held == 0 { Amounts::NONE } else { Amounts::NONE.with(Unit::Tokens, used) };
                let end = match drawn {
                    0..15 => {
                        self.report.counts.estimates += 1;
                        OperationEnd::guessed(Amounts::NONE)
                    }
                    _ => OperationEnd::used(self.with_cost(id, actual)),
                };
                let Driver::Proxied(proxied) = &mut self.actors[index].driver else { return };
                let Stage::Operating { operation, .. } = &mut proxied.stage else { return };
                let step = operation.end(end);
                proxied.go_on(step, now_ms)
            }
            Stage::Reserving | Stage::Over(_) => return,
        };
        self.follow(index, next_action);
    }

    /// What the gateway does after the request has ended, or if it runs without the ledger.
    pub fn on_proxied(&mut self, index: usize) {
        let gateway = self.actors[index].gateway;
        let Driver::Proxied(proxied) = &self.actors[index].driver else { return };
        let Stage::Over(conclusion) = &proxied.stage else { return };
        let conclusion = conclusion.clone();
        let request = proxied.request.clone();
        let release = |id| Command::Release(Release::new(id));
        match conclusion {
            Conclusion::OutOfReach { release: id } => {
                if let Some(id) = id {
                    self.call(gateway, release(id), 0);
                }
                self.run_without_ledger(gateway, &request);
            }
            Conclusion::LetGo(id) => self.call(gateway, release(id), 0),
            Conclusion::NotStarted(id, out_of_reach) => {
                self.truths.push(ActualUsage { id, tokens: 0 });
                self.reconcile(gateway, id, Some(OperationEnd::unused()));
                if out_of_reach {
                    self.run_without_ledger(gateway, &request);
                }
            }
            Conclusion::NotSettled(id, end) => self.reconcile(gateway, id, Some(end)),
            Conclusion::Settled(_) => self.report.counts.settled += 1,
            Conclusion::Refused => self.report.counts.refused += 1,
            Conclusion::Repeated => {}
        }
    }

    /// Checks that the gateway's conclusion matches the book, unless another caller used the same id.
    pub fn judge_proxied(&mut self, index: usize) {
        let Driver::Proxied(proxied) = &self.actors[index].driver else { return };
        let Stage::Over(conclusion) = &proxied.stage else { return };
        let tally = &self.cluster.tally;
        // The id, and whether its reservation was used.
        let (id, has_used) = match conclusion {
            Conclusion::Refused | Conclusion::OutOfReach { .. } => (proxied.requested_id, false),
            Conclusion::LetGo(id) | Conclusion::NotStarted(id, _) => (*id, false),
            Conclusion::Settled(id) | Conclusion::NotSettled(id, _) => (*id, true),
            Conclusion::Repeated => return,
        };
        let spent = tally.spent(id);
        let is_consistent = if has_used {
            spent.is_some()
        } else if tally.stands_as_held(id) {
            // The gateway lost its journal, or was cut off until the ledger had forgotten the reservation.
            true
        } else {
            spent.is_none_or(|spent| {
                [Unit::Tokens, Unit::Micros].iter().all(|unit| spent.get(*unit).unwrap_or(0) == 0)
            })
        };
        if !is_consistent && !self.shared.contains(&id) {
            let detail = format!("{id}: its gateway concluded {conclusion:?}, the book has {spent:?}");
            self.report_violation(Kind::Told, detail);
        }
    }
}
