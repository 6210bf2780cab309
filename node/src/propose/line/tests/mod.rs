//! Callers wait in front of a real book, on a clock of the test.
#![allow(clippy::unwrap_used)]

mod gateway_loop;
mod quotas;
mod reads;
mod shares;
mod waits;

use std::assert_matches;
use std::sync::Arc;

use holdfast_ledger::capacity::{ReserveOptions, UpstreamAttempt, Wait, Waiting};
use holdfast_ledger::command::{
    EntryHeader, Freeze, PublishPlan, Release, Request, Reserve, Sender, Settle, Start,
};
use holdfast_ledger::record::FreezeScope;
use holdfast_ledger::rules::RULES_FLOOR;
use holdfast_ledger::{Amounts, OtherNames, Plan, ReservationId, Unit};

use super::*;

const START_MS: u64 = 1_800_000_000_000;
const RATE: &str = "rate: { scope: global, unit: tokens, bucket: { amount: 1000, per: 1s }, wait_max: 10m }";
const SLOT: &str = "slot: { scope: global, unit: slots, concurrency: { limit: 1 }, wait_max: 10m }";
/// Two upstreams with lines, one without, and a budget that is never reached.
const QUOTAS: &str = "\
    east: { scope: global, match: { upstream: east }, unit: tokens, bucket: { amount: 1000, per: 1s }, wait_max: 10m }, \
    west: { scope: global, match: { upstream: west }, unit: tokens, bucket: { amount: 1000, per: 1s }, wait_max: 10m }, \
    plain: { scope: global, match: { upstream: plain }, unit: tokens, bucket: { amount: 1000, per: 1s } }, \
    ample: { scope: tenant, unit: tokens, period: { limit: 1000000000, every: lifetime } }";

struct Leader {
    book: Book,
    lines: Lines,
    now_ms: u64,
    ids: u128,
}

#[derive(Clone, Copy)]
struct Caller {
    tenant: &'static str,
    user: Option<&'static str>,
    model: Option<&'static str>,
    key: Option<&'static str>,
    tokens: u64,
    /// If set, a gateway sends the reserve.
    rate_tokens: Option<u64>,
    wait: Option<Wait>,
    kind: ReserveKind,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ReserveKind {
    OfProgram,
    OfGateway,
    /// A gateway's reserve whose next attempt is at this upstream.
    BeforeAttempt(&'static str),
    /// The reserve of an attempt at this upstream.
    OfAttempt(&'static str),
}

fn caller(tenant: &'static str, tokens: u64, left_ms: u64) -> Caller {
    Caller {
        tenant,
        user: None,
        model: None,
        key: None,
        tokens,
        rate_tokens: None,
        wait: (left_ms > 0).then_some(Wait { left_ms, place: None }),
        kind: ReserveKind::OfProgram,
    }
}

#[track_caller]
fn expect_id(answer: Answer) -> ReservationId {
    let Answer::Reservation(receipt) = answer else { panic!("not admitted: {answer:?}") };
    receipt.id
}

#[track_caller]
fn expect_line(answer: Answer) -> LineRefusal {
    let Answer::Refused(Refusal::InLine(line)) = answer else { panic!("no line has refused: {answer:?}") };
    *line
}

fn is_final_refusal(answer: &Answer) -> bool {
    matches!(answer, Answer::Refused(refusal) if refusal.rejection().is_some()) && waiting(answer).is_none()
}

fn waiting(answer: &Answer) -> Option<Waiting> {
    if let Answer::Refused(Refusal::InLine(line)) = answer { line.waiting } else { None }
}

impl Leader {
    fn new(limits: &str) -> Leader {
        let document = format!(
            "schema: admissionBudget.v1\nroutes: [{{ name: chat, hold_ttl: 10m }}]\nlimits: {{ {limits} }}\ntiers: {{ gold: {{ weight: 3 }}, prod: {{ weight: 9 }} }}\ntenants: {{ gold: {{ tier: gold }}, prod: {{ tier: prod }} }}"
        );
        let plan = Arc::new(Plan::parse(&document).unwrap());
        let mut leader = Leader { book: Book::new(), lines: Lines::default(), now_ms: START_MS, ids: 0 };
        let actor = "ops".parse().unwrap();
        leader.apply(&Command::PublishPlan(PublishPlan {
            expected_generation: None,
            force: false,
            document: document.into(),
            plan,
            actor,
        }));
        leader
    }

    fn hand_over(&mut self) {
        self.lines = Lines::default();
        self.lines.note_election(self.now_ms);
    }

    fn apply(&mut self, command: &Command) -> Answer {
        let header = EntryHeader {
            index: self.book.revision() + 1,
            term: 1,
            stamp_ms: self.now_ms,
            epoch_bounds: Vec::new(),
            rules_version: Some(RULES_FLOOR),
        };
        let commands = std::slice::from_ref(command);
        let mut answers = self.book.apply_entry(&header, commands);
        if self.lines.need_answers(commands, &answers) {
            self.lines.note_answers(&self.book, commands, &mut answers, self.book.revision(), self.now_ms);
        }
        answers.remove(0)
    }

    fn command(&mut self, caller: &Caller) -> Command {
        let mut request = Request {
            tenant: caller.tenant.parse().unwrap(),
            user: caller.user.map(|user| user.parse().unwrap()),
            route: "chat".parse().unwrap(),
            model: caller.model.map(|model| model.parse().unwrap()),
            region: None,
            other_names: Default::default(),
            labels: Default::default(),
            amounts: Amounts::NONE.with(Unit::Tokens, caller.tokens),
            minimum: Amounts::NONE,
            hold_ttl_ms: None,
        };
        let describe_attempt = |upstream: &str| UpstreamAttempt {
            upstream: upstream.parse().unwrap(),
            route: "chat".parse().unwrap(),
            model: caller.model.map(|model| model.parse().unwrap()),
            other_names: OtherNames::NONE,
            tokens: caller.tokens,
        };
        let mut options = ReserveOptions {
            wait: caller.wait,
            rate_tokens: caller.rate_tokens,
            ..ReserveOptions::default()
        };
        match caller.kind {
            ReserveKind::OfProgram | ReserveKind::OfGateway => {}
            ReserveKind::BeforeAttempt(upstream) => {
                options.next_attempt = Some(Box::new(describe_attempt(upstream)))
            }
            ReserveKind::OfAttempt(upstream) => {
                let attempt = describe_attempt(upstream);
                request = attempt.to_request(&request);
                options = ReserveOptions { wait: caller.wait, ..attempt.to_options() };
            }
        }
        self.ids += 1;
        let reserve = Reserve {
            key: caller.key.map(|key| key.parse().unwrap()),
            ..Reserve::new(ReservationId::from_parts(self.now_ms, self.ids), request.digest(), request)
        };
        let is_by_gateway = caller.rate_tokens.is_some() || caller.kind != ReserveKind::OfProgram;
        let sender = is_by_gateway.then_some(Sender::Gateway);
        Command::Reserve(Reserve { options: options.into_shared(), ..reserve }).sent_by(sender.as_ref())
    }

    fn ask(&mut self, caller: &mut Caller) -> Answer {
        let command = self.command(caller);
        let is_suspect = !self.lines.find_refusal_candidates(std::slice::from_ref(&command)).is_empty();
        let refusal = is_suspect.then(|| self.lines.refuse(&self.book, &command, self.now_ms)).flatten();
        let answer = refusal.map_or_else(|| self.apply(&command), Answer::Refused);
        if let Some(wait) = &mut caller.wait {
            wait.place = waiting(&answer).map(|waiting| waiting.place);
        }
        answer
    }

    fn admits(&mut self, caller: &mut Caller) -> bool {
        matches!(self.ask(caller), Answer::Reservation(_))
    }

    /// Starts a reservation, and settles it twice. With `rate_tokens`, the usage is that number and not `tokens`.
    fn settle(&mut self, caller: &Caller, id: ReservationId, used: u64) {
        self.apply(&Command::Start(Start::new(id, "op".parse().unwrap())));
        let tokens = if caller.rate_tokens.is_some() { caller.tokens } else { used };
        let actual = Amounts::NONE.with(Unit::Tokens, tokens);
        let settle = Command::Settle(Settle {
            rate_tokens: caller.rate_tokens.and(Some(used)),
            ..Settle::new(id, "op".parse().unwrap(), actual)
        });
        for _ in 0..2 {
            assert_matches!(self.apply(&settle), Answer::Reservation(_));
        }
    }

    /// Asks as a gateway does before an attempt. The caller keeps its place, whatever the answer is.
    fn ask_for(&mut self, caller: &mut Caller, upstream: &'static str) -> Answer {
        let answer = self.ask(&mut Caller { kind: ReserveKind::BeforeAttempt(upstream), ..*caller });
        let place = match &answer {
            Answer::Reservation(receipt) => Some(receipt.id),
            refused => waiting(refused).map(|waiting| waiting.place),
        };
        if let Some(wait) = &mut caller.wait {
            wait.place = wait.place.or(place);
        }
        answer
    }

    /// Reserves for an attempt. It names the caller's place, and does not wait.
    fn attempt(&mut self, caller: &Caller, upstream: &'static str) -> Answer {
        let place = caller.wait.and_then(|wait| wait.place);
        let wait = place.is_some().then_some(Wait { left_ms: 0, place });
        self.ask(&mut Caller { kind: ReserveKind::OfAttempt(upstream), wait, ..*caller })
    }

    fn release(&mut self, id: ReservationId) {
        expect_id(self.apply(&Command::Release(Release::new(id))));
    }

    /// Reserves the caller's tokens, and uses them all.
    fn spend(&mut self, mut caller: Caller) {
        let id = expect_id(self.ask(&mut caller));
        self.settle(&caller, id, caller.tokens);
    }

    /// Freezes the caller's tenant for the caller's model.
    fn freeze(&mut self, caller: Caller) {
        let scope = FreezeScope {
            tenant: caller.tenant.parse().unwrap(),
            user: None,
            route: "chat".parse().unwrap(),
            model: caller.model.map(|model| model.parse().unwrap()),
            region: None,
            kind: Default::default(),
        };
        let freeze = Freeze {
            scope,
            actor: "ops".parse().unwrap(),
            reason: "abuse".to_owned(),
            labels: Default::default(),
        };
        let answer = self.apply(&Command::Freeze(freeze));
        assert!(!matches!(answer, Answer::Refused(_)), "{answer:?}");
    }

    fn count_places(&self, limit: &str) -> u64 {
        let limit: LimitId = limit.parse().unwrap();
        self.lines.figures(self.now_ms).get(&limit).map_or(0, |line| line.places)
    }
}
