//! The building blocks of the exhaustive tests. A *script* has a plan, four clients with three steps each, and claims
//! about the outcomes. It is run in every possible order of its steps.
//!
//! A script's steps select the plans and records of its family by index. In the functions that make steps, `number`
//! selects the id: steps with the same number are about the same reservation.

use std::sync::Arc;

use holdfast_ledger::adjust::Adjust;
pub(super) use holdfast_ledger::adjust::Adjustment;
use holdfast_ledger::command::{
    Command, Correct, Freeze, PublishPlan, Release, Renew, Report, ReportUnknown, Request, Reserve,
    ResolveUnknown, RollBack, Sender, SetTenant, Settle, Start, Unfreeze,
};
use holdfast_ledger::dispute::{ResolveDispute, Verdict};
use holdfast_ledger::ids::AdjustmentId;
use holdfast_ledger::record::{FreezeScope, Lane, LineageKey};
use holdfast_ledger::{Amounts, ReservationId, Unit};

use super::Outcomes;
use crate::facts::{Plan, Record};
use crate::plans::{Family, TENANT_IDS, USER_IDS, named};

/// The start time of every script, ms. It is the start of a minute.
pub(super) const BEGIN_MS: u64 = 1_800_000_000_000;

/// A claim about the outcomes, with its text.
pub(super) type Claim = (&'static str, fn(&Outcomes) -> bool);

/// A plan, steps for four clients, and claims about their outcomes.
pub struct Script {
    /// Its name, unique.
    pub name: &'static str,
    pub(super) family: &'static Family,
    pub(super) clients: Vec<Vec<Step>>,
    /// Claims that must hold in every order of the steps.
    pub(super) always: Vec<Claim>,
    /// Claims that must hold in at least one order.
    pub(super) sometimes: Vec<Claim>,
}

/// A step: some time passes, then a command is applied.
#[derive(Clone)]
pub(super) struct Step {
    pub(super) wait_ms: u64,
    pub(super) act: Act,
}

#[derive(Clone)]
pub(super) enum Act {
    Command(Box<Command>),
    /// Publishes a plan of the family, with an expected generation.
    Publish(usize, Option<u64>),
    /// Sets a record of the family for a tenant, or removes it.
    SetTenant(usize, Option<usize>),
}

impl Script {
    /// A script with these plans, of which the first is active, and these records.
    pub(super) fn new(name: &'static str, plans: Vec<Plan>, records: Vec<Record>) -> Script {
        // Leaked, since scripts are few and exist until the program ends.
        let family = Box::leak(Box::new(Family::of((plans, records))));
        Script { name, family, clients: Vec::new(), always: Vec::new(), sometimes: Vec::new() }
    }

    pub(super) fn client(mut self, steps: [Step; 3]) -> Script {
        self.clients.push(steps.into());
        self
    }

    pub(super) fn always(mut self, words: &'static str, claim: fn(&Outcomes) -> bool) -> Script {
        self.always.push((words, claim));
        self
    }

    pub(super) fn sometimes(mut self, words: &'static str, claim: fn(&Outcomes) -> bool) -> Script {
        self.sometimes.push((words, claim));
        self
    }
}

impl Step {
    /// The step's command.
    pub(super) fn command(&self, family: &Family) -> Command {
        match &self.act {
            Act::Command(command) => command.as_ref().clone(),
            Act::Publish(which, expected_generation) => {
                let publishable = &family.plans[*which];
                Command::PublishPlan(PublishPlan {
                    expected_generation: *expected_generation,
                    document: Arc::clone(&publishable.document),
                    plan: Arc::clone(&publishable.plan),
                    actor: named("operator"),
                    force: true,
                })
            }
            Act::SetTenant(tenant, which) => Command::SetTenant(SetTenant {
                tenant: TENANT_IDS[*tenant].clone(),
                record: which.map(|which| Arc::clone(&family.records[which].parsed)),
                expected_generation: None,
                actor: named("operator"),
            }),
        }
    }

    /// The same step after a wait in ms.
    pub(super) fn after(self, wait_ms: u64) -> Step {
        Step { wait_ms, ..self }
    }

    /// The same step from a gateway that runs the request itself.
    pub(super) fn by_gateway(self) -> Step {
        self.with_sender(&Sender::Gateway)
    }

    /// The same step from a caller.
    pub(super) fn by_caller(self, Requester(tenant, _): Requester) -> Step {
        self.with_sender(&Sender::Caller(TENANT_IDS[tenant].clone()))
    }

    fn with_sender(self, sender: &Sender) -> Step {
        let Act::Command(command) = self.act else { return self };
        Step { act: Act::Command(Box::new(command.sent_by(Some(sender)))), ..self }
    }
}

fn step(command: Command) -> Step {
    Step { wait_ms: 0, act: Act::Command(Box::new(command)) }
}

/// The id with a number, created at the start of the script.
pub(super) fn id(number: u8) -> ReservationId {
    ReservationId::from_parts(BEGIN_MS, u128::from(number))
}

fn tokens(amount: u64) -> Amounts {
    if amount == 0 { Amounts::NONE } else { Amounts::NONE.with(Unit::Tokens, amount) }
}

/// The subject of a request: the index of a tenant, and optionally of its user.
#[derive(Clone, Copy)]
pub(super) struct Requester(pub(super) usize, pub(super) Option<usize>);

/// The first tenant.
pub(super) const ACME: Requester = Requester(0, None);
/// Its users.
pub(super) const U1: Requester = Requester(0, Some(0));
pub(super) const U2: Requester = Requester(0, Some(1));
/// The other tenant.
pub(super) const BRAVO: Requester = Requester(1, None);

/// Reserves tokens (none if 0) with an id.
pub(super) fn reserve(number: u8, who: Requester, amount: u64) -> Step {
    reserve_id(id(number), who, amount)
}

/// The same with any id.
pub(super) fn reserve_id(id: ReservationId, Requester(tenant, user): Requester, amount: u64) -> Step {
    reserve_request(id, request(tenant, user, amount))
}

fn reserve_request(id: ReservationId, request: Request) -> Step {
    let request_digest = request.digest();
    step(Command::Reserve(Reserve::new(id, request_digest, request)))
}

fn request(tenant: usize, user: Option<usize>, amount: u64) -> Request {
    Request {
        tenant: TENANT_IDS[tenant].clone(),
        user: user.map(|user| USER_IDS[user].clone()),
        route: named("chat"),
        model: None,
        region: None,
        other_names: Default::default(),
        labels: Default::default(),
        amounts: tokens(amount),
        minimum: Amounts::NONE,
        hold_ttl_ms: None,
    }
}

/// Reserves up to an amount, but at least `least`.
pub(super) fn reserve_up_to(number: u8, Requester(tenant, user): Requester, amount: u64, least: u64) -> Step {
    let mut request = request(tenant, user, amount);
    request.minimum = tokens(least);
    reserve_request(id(number), request)
}

/// Reserves tokens with an id and an idempotency key.
pub(super) fn reserve_keyed(number: u8, key: &str, Requester(tenant, user): Requester, amount: u64) -> Step {
    let request = request(tenant, user, amount);
    let request_digest = request.digest();
    let id = id(number);
    let key = Some(named(key));
    step(Command::Reserve(Reserve { key, ..Reserve::new(id, request_digest, request) }))
}

/// Starts the reservation with the operation `op`.
pub(super) fn start(number: u8, op: &str) -> Step {
    start_id(id(number), op)
}

/// The same with any id.
pub(super) fn start_id(id: ReservationId, op: &str) -> Step {
    step(Command::Start(Start::new(id, named(op))))
}

/// Settles with the usage of `op`.
pub(super) fn settle(number: u8, op: &str, used: u64) -> Step {
    settle_id(id(number), op, used)
}

/// The same with any id.
pub(super) fn settle_id(id: ReservationId, op: &str, used: u64) -> Step {
    step(Command::Settle(Settle::new(id, named(op), tokens(used))))
}

/// Reserves, starts and settles with one id and the operation `op`. Usage over the held amount may cause debt.
pub(super) fn lifecycle(number: u8, who: Requester, held: u64, used: u64) -> [Step; 3] {
    [reserve(number, who, held), start(number, "op"), settle(number, "op", used)]
}

/// Settles with an estimate: the held amount.
pub(super) fn settle_estimated(number: u8, op: &str) -> Step {
    let actual = Amounts::NONE;
    let operation = named(op);
    step(Command::Settle(Settle { estimated: true, ..Settle::new(id(number), operation, actual) }))
}

/// Corrects an estimate.
pub(super) fn correct(number: u8, op: &str, used: u64) -> Step {
    let actual = Amounts::NONE.with(Unit::Tokens, used);
    step(Command::Correct(Correct::new(id(number), named(op), actual)))
}

/// An operator resolves unknown usage.
pub(super) fn resolve(number: u8, used: u64) -> Step {
    let actual = Amounts::NONE.with(Unit::Tokens, used);
    let actor = named("operator");
    let reason = "for a test".to_owned();
    step(Command::ResolveUnknown(ResolveUnknown { id: id(number), actual, actor, reason }))
}

/// Reports tokens that were used without a reservation.
pub(super) fn report(number: u8, Requester(tenant, user): Requester, used: u64) -> Step {
    step(Command::Report(Box::new(Report::new(id(number), request(tenant, user, used)))))
}

/// An operator confirms a dispute of one booking.
pub(super) fn confirm(number: u8) -> Step {
    decide(number, Verdict::Confirm { bookings: 1 })
}

/// An operator voids a dispute.
pub(super) fn void(number: u8) -> Step {
    decide(number, Verdict::Void)
}

fn decide(number: u8, verdict: Verdict) -> Step {
    let actor = named("operator");
    let reason = "for a test".to_owned();
    step(Command::ResolveDispute(ResolveDispute { id: id(number), verdict, actor, reason }))
}

/// The route `chat` of a subject.
fn chat_scope(Requester(tenant, user): Requester) -> FreezeScope {
    let user = user.map(|user| USER_IDS[user].clone());
    FreezeScope::of_route(TENANT_IDS[tenant].clone(), user, named("chat"))
}

/// Freezes the route `chat`.
pub(super) fn freeze(who: Requester) -> Step {
    step(Command::Freeze(Freeze {
        scope: chat_scope(who),
        actor: named("operator"),
        reason: "for a test".to_owned(),
        labels: Default::default(),
    }))
}

/// Adjusts the tenant's limit `tokens`.
pub(super) fn adjust(number: u8, what: Adjustment) -> Step {
    let lineage = LineageKey {
        limit: named("tokens"),
        tenant: Some(TENANT_IDS[ACME.0].clone()),
        user: None,
        route: None,
        model: None,
        region: None,
        lane: Lane::Enforced,
    };
    step(Command::Adjust(Box::new(Adjust {
        id: AdjustmentId::from_parts(BEGIN_MS, u128::from(number)),
        lineage: Arc::new(lineage),
        epoch_start_ms: None,
        what,
        actor: named("operator"),
        reason: "for a test".to_owned(),
        labels: Default::default(),
    })))
}

/// Rolls back to the plan of an earlier generation.
pub(super) fn roll_back(to: u64) -> Step {
    step(Command::RollBack(RollBack { to, expected_generation: None, actor: named("operator") }))
}

/// Releases.
pub(super) fn release(number: u8) -> Step {
    release_id(id(number))
}

/// The same with any id.
pub(super) fn release_id(id: ReservationId) -> Step {
    step(Command::Release(Release::new(id)))
}

/// Renews for `extend_ms` from then on.
pub(super) fn renew(number: u8, extend_ms: u64) -> Step {
    step(Command::Renew(Renew::new(id(number), extend_ms)))
}

/// Reports that the usage of `op` is unknown.
pub(super) fn unknown(number: u8, op: &str) -> Step {
    step(Command::ReportUnknown(ReportUnknown::new(id(number), named(op))))
}

/// Publishes a plan of the script.
pub(super) fn publish(which: usize) -> Step {
    Step { wait_ms: 0, act: Act::Publish(which, None) }
}

/// Publishes a plan of the script if the given generation is active.
pub(super) fn publish_over(which: usize, generation: u64) -> Step {
    Step { wait_ms: 0, act: Act::Publish(which, Some(generation)) }
}

/// Sets a record of the script for a tenant.
pub(super) fn set_tenant(tenant: usize, which: Option<usize>) -> Step {
    Step { wait_ms: 0, act: Act::SetTenant(tenant, which) }
}

/// Lifts a freeze on the route `chat`.
pub(super) fn unfreeze(who: Requester) -> Step {
    step(Command::Unfreeze(Unfreeze {
        scope: chat_scope(who),
        actor: named("operator"),
        reason: "for a test".to_owned(),
        labels: Default::default(),
    }))
}

/// Applies a tick, which lets due timers run.
pub(super) fn tick() -> Step {
    step(Command::Tick)
}
