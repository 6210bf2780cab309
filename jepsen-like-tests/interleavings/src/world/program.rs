//! Simulates the applications that use reservations: they start and end them, lose them, and repeat commands.
//!
//! An actor's `life` is the client's state machine for one reservation. `drawn` is a random number below 100 that
//! selects the action. An id is added to `shared` if several callers use it, so that the conclusion of one caller is
//! not checked.

use holdfast_client::Command;
use holdfast_client::core::{CommandCall, End, Stage};
use holdfast_client::limits::CALL_DEADLINE;
use holdfast_ledger::command::{Release, Settle, Start};
use holdfast_ledger::ids::OperationId;
use holdfast_ledger::{Amounts, ReservationId, Unit};

use super::actors::{Driver, Envelope, of_call, of_life, reservation_of};
use super::network::words;
use super::{ActualUsage, World};
use crate::plans::named;

/// The deadline of a call, ms: of a patient gateway, and of an impatient one.
pub const CALL_MS: [u64; 2] = [CALL_DEADLINE.as_millis() as u64, 3_000];

impl World<'_> {
    /// Lets the program of a waiting request do something.
    pub fn act(&mut self, index: usize) {
        let drawn = self.choices.below(100);
        if matches!(self.actors[index].driver, Driver::Proxied(_)) {
            return self.act_on_proxied(index, drawn);
        }
        let Some(life) = self.actors[index].idle_life() else { return };
        match life.stage() {
            Stage::Held => self.begin_work(index, drawn),
            Stage::Running => self.end_work(index, drawn),
            _ => {}
        }
    }

    /// Usually puts a held reservation into the queue for a slot. Otherwise abandons, renews or forgets it.
    fn begin_work(&mut self, index: usize, drawn: u32) {
        if drawn < 70 && self.wait_for_turn(index) {
            return;
        }
        let gateway = self.actors[index].gateway;
        let now_ms = self.now_ms;
        let Some(life) = self.actors[index].idle_life() else { return };
        match drawn {
            0..85 => {
                let step = life.abandon(now_ms);
                let next_action = of_life(life, step);
                self.follow(index, next_action);
            }
            85..93 => {
                let renew = life.held().map(|hold| hold.renew(12_000));
                if let Some(renew) = renew {
                    self.call(gateway, renew, 0);
                }
                if self.healed {
                    self.actors[index].is_gone = true;
                }
            }
            _ => self.lose(index),
        }
    }

    /// Ends the work of a running request in one of several ways.
    fn end_work(&mut self, index: usize, drawn: u32) {
        let Some(life) = self.actors[index].life() else { return };
        let held = life.held().and_then(|hold| hold.receipt().reserved.get(Unit::Tokens)).unwrap_or(0);
        let id = reservation_of(life);
        let tokens = self.draw_usage(held);
        let actual = Amounts::NONE.with(Unit::Tokens, tokens);
        let actual = self.with_cost(id, if held == 0 { Amounts::NONE } else { actual });
        self.truths.push(ActualUsage { id, tokens: if held == 0 { 0 } else { tokens } });
        if (90..93).contains(&drawn) {
            return self.lose(index);
        }
        if (72..80).contains(&drawn) {
            self.settle_by_estimate(index, id, actual);
            return self.lose(index);
        }
        if drawn >= 93 {
            self.settle_as_second_caller(id, held);
        }
        let now_ms = self.now_ms;
        let Some(life) = self.actors[index].idle_life() else { return };
        let step = match drawn {
            80..90 => life.report_unknown(now_ms),
            _ => life.settle(actual, now_ms),
        };
        match step {
            Ok(step) => {
                let next_action = of_life(life, step);
                self.follow(index, next_action);
            }
            // Another caller has started the reservation with this id and has to end it.
            Err(_) => self.lose(index),
        }
    }

    /// The executor does not know the whole usage. It settles by an estimate and may correct it later.
    fn settle_by_estimate(&mut self, index: usize, id: ReservationId, actual: Amounts) {
        self.report.counts.estimates += 1;
        let known = if self.choices.chance(30) { actual } else { Amounts::NONE };
        let settle = Settle { estimated: true, ..Settle::new(id, operation_of(id), known) };
        self.call(self.actors[index].gateway, Command::Settle(settle), 0);
    }

    /// The executor reports the usage itself, sometimes with another amount than the gateway. `held` is in tokens.
    fn settle_as_second_caller(&mut self, id: ReservationId, held: u64) {
        self.shared.push(id);
        let other = Amounts::NONE.with(Unit::Tokens, self.draw_usage(held));
        let settle = Settle::new(
            id,
            operation_of(id),
            self.with_cost(id, if held == 0 { Amounts::NONE } else { other }),
        );
        let gateway = self.choices.index(self.routes.len());
        self.call(gateway, Command::Settle(settle), 0);
    }

    /// Draws the real usage in tokens: usually at most `held`, but sometimes more.
    pub fn draw_usage(&mut self, held: u64) -> u64 {
        if self.has_cheats && self.choices.chance(10) {
            return self.draw_absurd_tokens();
        }
        match self.choices.below(12) {
            part @ 0..8 => held * u64::from(8 - part) / 8,
            8 => 0,
            9 => held + 50,
            10 => held + 300,
            _ => held + 700,
        }
    }

    /// The gateway forgets a request. Its hold expires, or an operator resolves its usage.
    fn lose(&mut self, index: usize) {
        let gateway = self.actors[index].gateway;
        let id = self.actors[index].reservation();
        self.log_step(|| format!("gateway {gateway} loses sight of {id:?}"));
        self.actors[index].is_gone = true;
        self.give_slot_back(index);
    }

    /// Starts a single call. `attempts` is the number of earlier attempts with this command.
    pub fn call(&mut self, gateway: usize, command: Command, attempts: u32) {
        self.call_as(Envelope::default(), gateway, command, attempts);
    }

    fn call_as(&mut self, envelope: Envelope, gateway: usize, command: Command, attempts: u32) {
        let mut call = CommandCall::new(command, self.now_ms + CALL_MS[0], attempts);
        let due = of_call(call.resume(self.now_ms));
        self.enter_as(envelope, gateway, Driver::Call(Box::new(call)), due);
    }

    /// Sends an earlier command again, sometimes with other content and sometimes much later.
    pub fn repeat_late(&mut self) {
        self.late_left -= 1;
        if self.sent.is_empty() {
            return;
        }
        self.report.counts.late += 1;
        let which = self.choices.index(self.sent.len());
        let (mut command, mut envelope) = self.sent[which].clone();

        // In half of the cases, keep the id but change the content or the kind of the command.
        let changes_content = self.choices.chance(50);
        let mut attempts = 0;
        match &mut command {
            Command::Reserve(reserve) => {
                attempts = reserve.attempt;
                envelope.labels = self.draw_labels_again(envelope.labels);
                self.shared.push(reserve.id);
                if changes_content && self.choices.chance(50) {
                    command = Command::Release(Release::new(reserve.id));
                } else if changes_content {
                    reserve.request.amounts.set(Unit::Tokens, Some(77));
                    reserve.request_digest = reserve.request.digest();
                }
            }
            Command::Start(start) => {
                self.shared.push(start.id);
                if changes_content {
                    start.operation = named("another-operation");
                }
            }
            Command::Settle(settle) => {
                self.shared.push(settle.id);
                if changes_content {
                    settle.actual = Amounts::NONE.with(Unit::Tokens, 33);
                }
            }
            Command::Release(Release { id, .. }) => {
                let id = *id;
                self.shared.push(id);
                if changes_content {
                    command = Command::Start(Start::new(id, operation_of(id)));
                }
            }
            _ => {}
        }
        let gateway = self.choices.index(self.routes.len());
        self.log_step(|| format!("late: {}", words(&command)));
        self.call_as(envelope, gateway, command, attempts);
    }

    /// Publishes the first plan before any request arrives.
    pub fn publish_first(&mut self) {
        let command = self.publish_command(0);
        self.propose_own(command);
        self.cluster.propose(0, 1, self.now_ms);
        self.cluster.commit();
        self.cluster.apply(0);
        if self.family.gives_shards {
            self.add_shard_key();
        }
    }

    /// Records that an actor is done.
    pub fn on_over(&mut self, index: usize) {
        self.give_slot_back(index);
        self.on_shard_call(index);
        self.on_proxied(index);
        self.on_cheat(index);
        match self.actors[index].life().map(|life| life.stage()) {
            Some(Stage::Over(End::Settled)) => self.report.counts.settled += 1,
            Some(Stage::Over(End::Refused(_))) => self.report.counts.refused += 1,
            _ => {}
        }
    }
}

/// The operation id with which a request starts its reservation.
pub fn operation_of(id: ReservationId) -> OperationId {
    named(&format!("op-{:x}", id.0 as u64))
}
