//! Simulates callers that cheat, for example with absurd usage or floods of commands. Also simulates the operators who
//! then decide disputes and lift freezes.

use holdfast_ledger::command::{
    Command, Correct, LowerHold, Release, Renew, Report, ReportUnknown, Request, Reserve, Sender, Settle,
    Start,
};
use holdfast_ledger::dispute::{ResolveDispute, Verdict};
use holdfast_ledger::labels::SentLabels;
use holdfast_ledger::{Amounts, ReservationId, Unit};

use super::World;
use super::actors::{Driver, Envelope, LedgerCall};
use super::network::words;
use super::program::{CALL_MS, operation_of};
use crate::plans::{TENANT_IDS, named};

/// Usage that no limit of a world allows, in tokens. The small amounts leave debt that a world can repay.
const ABSURD_TOKENS: [u64; 3] = [1_798_261_032, 2_000, 9_000];

/// The same in requests.
const ABSURD_REQUESTS: [u64; 2] = [5_000_000, 20];

/// The tokens of each of many bookings on a route without `execution_max`.
const LARGE_TOKENS: u64 = 800;

/// A caller that sends commands one after the other, whatever the answers are.
pub struct Cheat {
    pub call: LedgerCall,
    /// The further commands, the next one last.
    then: Vec<Command>,
    /// Whether the next answer is lost, so that the caller repeats its command.
    pub loses_answer: bool,
}

impl World<'_> {
    /// Lets a caller cheat in one way.
    pub fn cheat(&mut self) {
        self.cheats_left -= 1;
        // The ways are: change a gateway's reservation, repeat a report, claim absurd usage once, or claim usage just
        // below `execution_max` several times.
        match self.choices.below(8) {
            0..3 if self.cluster.tally.run_by_gateways().next().is_some() => self.meddle(),
            0..4 => self.repeat_report(),
            4..6 => {
                let request = self.draw_request();
                let used = self.draw_absurd();
                self.claim(request, used, 1);
            }
            _ => {
                let request = self.draw_request();
                let route = self.family.plans[0].facts.route(request.route.as_str());
                let most =
                    route.and_then(|route| route.execution_max.get(Unit::Tokens)).unwrap_or(LARGE_TOKENS);
                let times = 3 + self.choices.below(3);
                self.claim(request, Amounts::NONE.with(Unit::Tokens, most - 1), times);
            }
        }
    }

    /// An absurd amount of tokens.
    pub fn draw_absurd_tokens(&mut self) -> u64 {
        ABSURD_TOKENS[self.choices.index(ABSURD_TOKENS.len())]
    }

    fn draw_absurd(&mut self) -> Amounts {
        let mut used = Amounts::NONE.with(Unit::Tokens, self.draw_absurd_tokens());
        if self.choices.chance(35) {
            used.set(Unit::Requests, Some(ABSURD_REQUESTS[self.choices.index(ABSURD_REQUESTS.len())]));
        }
        used
    }

    /// Tries to change a reservation that a gateway runs. The caller knows its id and its operation from the receipt.
    fn meddle(&mut self) {
        let which = self.choices.index(self.cluster.tally.run_by_gateways().count());
        let Some((id, tenant)) = self.cluster.tally.run_by_gateways().nth(which) else { return };
        let operation = operation_of(id);
        let free = Amounts::NONE.with(Unit::Tokens, 0);
        let mut commands = vec![
            Command::Release(Release::new(id)),
            Command::Start(Start::new(id, operation.clone())),
            Command::Settle(Settle::new(id, operation.clone(), free)),
            Command::Correct(Correct::new(id, operation.clone(), free)),
            Command::Renew(Renew::new(id, 12_000)),
            Command::ReportUnknown(ReportUnknown::new(id, operation)),
        ];
        let first = self.choices.index(commands.len());
        commands.rotate_left(first);
        commands.truncate(2);
        self.send_all(
            &Envelope::new(Sender::Caller(TENANT_IDS[tenant].clone()), SentLabels::NONE),
            commands,
            false,
        );
    }

    /// Claims this usage several times: in reports, or at the end of reservations that held one token.
    fn claim(&mut self, request: Request, mut used: Amounts, times: u32) {
        used.set(Unit::Micros, request.amounts.get(Unit::Micros).and_then(|_| self.draw_price(&used)));
        let settles = self.choices.chance(35);
        let is_measured = self.choices.chance(20);
        let mut commands = Vec::new();
        for _ in 0..times {
            let id = self.cheats_id();
            if !settles {
                commands.push(report(id, Request { amounts: used, ..request.clone() }, None));
                continue;
            }
            let operation = operation_of(id);
            let estimated = self.choices.chance(40);
            commands.push(small_reserve(id, &request));
            commands.push(Command::Start(Start::new(id, operation.clone())));
            if is_measured {
                let amounts = Amounts::NONE.with(Unit::Tokens, 0).with(Unit::Slots, 0);
                commands.push(Command::LowerHold(LowerHold {
                    id,
                    operation: operation.clone(),
                    amounts,
                    on_budgets: Amounts::NONE,
                    caller: None,
                }));
            }
            commands.push(Command::Settle(Settle { estimated, ..Settle::new(id, operation.clone(), used) }));
            if estimated && self.choices.chance(60) {
                let actual = if self.choices.chance(50) {
                    self.draw_absurd()
                } else {
                    Amounts::NONE.with(Unit::Tokens, 0)
                };
                commands.push(Command::Correct(Correct::new(id, operation, actual)));
            }
        }
        let by = if is_measured { Sender::Gateway } else { Sender::Caller(request.tenant) };
        let labels = self.draw_labels();
        self.send_all(&Envelope::new(by, labels), commands, false);
    }

    /// Sends one report through several gateways: under one id or one key, and sometimes with another amount.
    fn repeat_report(&mut self) {
        let request = self.draw_request();
        let id = self.cheats_id();
        let first = self.draw_labels();
        let key = self.choices.chance(35).then_some("usage-1");
        for _ in 0..2 + self.choices.below(2) {
            let id = if key.is_some() && self.choices.chance(60) { self.cheats_id() } else { id };
            let mut request = request.clone();
            if self.choices.chance(10) {
                request.amounts.set(Unit::Tokens, Some(33));
            }
            let by = Sender::Caller(request.tenant.clone());
            let loses_answer = self.choices.chance(35);
            let labels = self.draw_labels_again(first.clone());
            self.send_all(&Envelope::new(by, labels), vec![report(id, request, key)], loses_answer);
        }
    }

    /// Makes more rows than a tenant's share of the ceilings: reservations that stay open, tombstones or reports.
    pub fn flood(&mut self) {
        self.floods_left -= 1;
        let request = self.draw_request();
        // Ways 0 to 2 send one kind of command. Way 3 mixes them.
        let way = self.choices.below(4);
        for _ in 0..9 + self.choices.below(9) {
            let id = self.cheats_id();
            let command = match if way < 3 { way } else { self.choices.below(3) } {
                0 => small_reserve(id, &request),
                1 => Command::Release(Release::new(id)),
                _ => report(id, Request { amounts: Amounts::NONE, ..request.clone() }, None),
            };
            self.send_all(
                &Envelope::new(Sender::Caller(request.tenant.clone()), SentLabels::NONE),
                vec![command],
                false,
            );
        }
    }

    /// An id that no honest request has.
    fn cheats_id(&mut self) -> ReservationId {
        self.cheats_ids += 1;
        ReservationId::from_parts(self.now_ms, 1 << 79 | u128::from(self.cheats_ids))
    }

    /// Sends the commands one after the other. With `loses_answer`, the answer to the first one is lost once.
    fn send_all(&mut self, envelope: &Envelope, commands: Vec<Command>, loses_answer: bool) {
        let then = commands.into_iter().rev().map(|command| envelope.around(command)).collect();
        self.send_next(then, loses_answer);
    }

    fn send_next(&mut self, mut then: Vec<Command>, loses_answer: bool) {
        let Some(command) = then.pop() else { return };
        self.report.counts.cheats += 1;
        self.log_step(|| format!("cheat: {}", words(&command)));
        let gateway = self.choices.index(self.routes.len());
        let mut call = LedgerCall::new(command, self.now_ms + CALL_MS[0]);
        let due = call.resume(self.now_ms);
        self.enter(gateway, Driver::Cheat(Box::new(Cheat { call, then, loses_answer })), due);
    }

    /// Continues with the next command of a cheat whose call is over.
    pub fn on_cheat(&mut self, actor_index: usize) {
        if let Driver::Cheat(cheat) = &mut self.actors[actor_index].driver {
            let then = std::mem::take(&mut cheat.then);
            self.send_next(then, false);
        }
    }

    /// Whether an operator has a dispute to decide or a freeze to lift.
    pub fn needs_verdict(&self) -> bool {
        let tally = &self.cluster.tally;
        self.verdicts_left > 0 && (tally.disputes().next().is_some() || !tally.frozen().is_empty())
    }

    /// Confirms or voids a dispute, or lifts a freeze. Another operator may have been faster.
    pub fn give_verdict(&mut self) {
        self.verdicts_left -= 1;
        let tally = &self.cluster.tally;
        let which = self.choices.index(tally.disputes().count() + usize::from(!tally.frozen().is_empty()));
        let dispute = tally.disputes().nth(which);
        if let Some((id, _)) = dispute
            && self.choices.chance(25)
        {
            // Another operator may decide on it meanwhile.
            return self.reverse(Some(id));
        }
        let command = dispute.map(|(id, bookings)| {
            let verdict = match self.choices.below(8) {
                0..4 => Verdict::Void,
                4..7 => Verdict::Confirm { bookings },
                _ => Verdict::Confirm { bookings: bookings + 1 },
            };
            let actor = named("operator");
            let reason = "for a test".to_owned();
            Command::ResolveDispute(ResolveDispute { id, verdict, actor, reason })
        });
        if let Some(command) = command.or_else(|| self.unfreeze_command()) {
            self.propose_own(command);
        }
    }
}

fn report(id: ReservationId, request: Request, key: Option<&str>) -> Command {
    Command::Report(Box::new(Report { key: key.map(named), ..Report::new(id, request) }))
}

/// A reserve of one token for the subject of a request, and of 0 micros if the request has a price.
fn small_reserve(id: ReservationId, request: &Request) -> Command {
    let mut amounts = Amounts::NONE.with(Unit::Tokens, 1);
    amounts.set(Unit::Micros, request.amounts.get(Unit::Micros).map(|_| 0));
    let request = Request { amounts, minimum: Amounts::NONE, ..request.clone() };
    let request_digest = request.digest();
    Command::Reserve(Reserve::new(id, request_digest, request))
}
