//! Callers wait in front of a real book, on a clock of the test.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;
use std::sync::Arc;

use holdfast_ledger::answer::Reason;
use holdfast_ledger::capacity::{BalanceDemand, ReserveOptions, Wait, Waiting};
use holdfast_ledger::command::{EntryHeader, PublishPlan, Release, Request, Reserve, Sender, Settle, Start};
use holdfast_ledger::rules::MODEL_NAMES;
use holdfast_ledger::{Amounts, Plan, ReservationId, Unit};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::*;

const START_MS: u64 = 1_800_000_000_000;
const RATE: &str = "rate: { scope: global, unit: tokens, bucket: { amount: 1000, per: 1s }, wait_max: 10m }";

struct Leader {
    book: Book,
    lines: Lines,
    now_ms: u64,
    ids: u128,
}

#[derive(Clone, Copy)]
struct Caller {
    tenant: &'static str,
    tokens: u64,
    /// If set, a gateway sends the reserve.
    rate_tokens: Option<u64>,
    wait: Option<Wait>,
}

fn caller(tenant: &'static str, tokens: u64, left_ms: u64) -> Caller {
    Caller { tenant, tokens, rate_tokens: None, wait: (left_ms > 0).then_some(Wait { left_ms, place: None }) }
}

fn waiting(answer: &Answer) -> Option<Waiting> {
    if let Answer::Refused(Refusal::InLine(line)) = answer { line.waiting } else { None }
}

impl Leader {
    fn new(limits: &str) -> Leader {
        let document = format!(
            "schema: admissionBudget.v1\nroutes: [{{ name: chat, hold_ttl: 10m }}]\nlimits: {{ {limits} }}\ntiers: {{ gold: {{ weight: 3 }} }}\ntenants: {{ gold: {{ tier: gold }} }}"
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

    fn apply(&mut self, command: &Command) -> Answer {
        let header = EntryHeader {
            index: self.book.revision() + 1,
            term: 1,
            stamp_ms: self.now_ms,
            epoch_bounds: Vec::new(),
            rules_version: Some(MODEL_NAMES),
        };
        let commands = std::slice::from_ref(command);
        let mut answers = self.book.apply_entry(&header, commands);
        if self.lines.need_answers(commands, &answers) {
            self.lines.note_answers(&self.book, commands, &mut answers, self.book.revision(), self.now_ms);
        }
        answers.remove(0)
    }

    fn command(&mut self, caller: &Caller) -> Command {
        let request = Request {
            tenant: caller.tenant.parse().unwrap(),
            user: None,
            route: "chat".parse().unwrap(),
            model: None,
            region: None,
            amounts: Amounts::NONE.with(Unit::Tokens, caller.tokens),
            minimum: Amounts::NONE,
            hold_ttl_ms: None,
        };
        self.ids += 1;
        let reserve = Reserve {
            id: ReservationId::from_parts(self.now_ms, self.ids),
            attempt: 1,
            request_digest: request.digest(),
            request,
            key: None,
        };
        let options = ReserveOptions {
            wait: caller.wait,
            rate_tokens: caller.rate_tokens,
            ..ReserveOptions::default()
        };
        let sender = caller.rate_tokens.map(|_| Sender::Gateway);
        Command::Reserve(reserve).with_options(options.into_shared()).sent_by(sender.as_ref())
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
        self.apply(&Command::Start(Start { id, operation: "op".parse().unwrap() }));
        let tokens = if caller.rate_tokens.is_some() { caller.tokens } else { used };
        let actual = Amounts::NONE.with(Unit::Tokens, tokens);
        let settle =
            Command::Settle(Settle { id, operation: "op".parse().unwrap(), actual, estimated: false })
                .with_options(ReserveOptions::for_settlement(caller.rate_tokens.and(Some(used))));
        for _ in 0..2 {
            assert!(matches!(self.apply(&settle), Answer::Reservation(_)));
        }
    }

    /// Each caller sends one request after the other for 60 s. Each request runs for 50 ms and uses `used`, whatever it
    /// holds. Returns the number of requests of each tenant.
    fn serve_and_settle(&mut self, mut callers: Vec<Caller>, used: u64) -> BTreeMap<&'static str, u64> {
        let mut due = BTreeSet::from_iter((0..callers.len()).map(|at| (self.now_ms, at, None)));
        let mut served = BTreeMap::new();
        while let Some((now_ms, at, running)) =
            due.pop_first().filter(|(now_ms, ..)| *now_ms < START_MS + 60_000)
        {
            self.now_ms = now_ms;
            if let Some(id) = running {
                self.settle(&callers[at], id, used);
                *served.entry(callers[at].tenant).or_default() += 1;
            }
            match self.ask(&mut callers[at]) {
                Answer::Reservation(receipt) => due.insert((now_ms + 50, at, Some(receipt.id))),
                refused => due.insert((now_ms + waiting(&refused).unwrap().pause_ms, at, None)),
            };
        }
        served
    }

    /// Each caller sends one request after the other for 30 s. Returns the tokens that each tenant has got after the first 5 s.
    /// `run_ms`: when a request gives back what it holds.
    fn serve(&mut self, mut callers: Vec<Caller>, run_ms: Option<u64>) -> BTreeMap<&'static str, u64> {
        let mut due = BTreeSet::from_iter((0..callers.len()).map(|at| (self.now_ms, at, None)));
        let mut served = BTreeMap::new();
        while let Some((now_ms, at, running)) =
            due.pop_first().filter(|(now_ms, ..)| *now_ms < START_MS + 30_000)
        {
            self.now_ms = now_ms;
            if let Some(id) = running {
                self.apply(&Command::Release(Release { id }));
            }
            match self.ask(&mut callers[at]) {
                Answer::Reservation(receipt) => {
                    *served.entry(callers[at].tenant).or_default() +=
                        callers[at].tokens * u64::from(now_ms >= START_MS + 5_000);
                    due.insert((now_ms + run_ms.unwrap_or(1), at, run_ms.map(|_| receipt.id)))
                }
                refused => due.insert((now_ms + waiting(&refused).unwrap().pause_ms, at, None)),
            };
        }
        assert!(self.lines.figures(self.now_ms + 2_000).values().all(|line| line.places == 0));
        assert_eq!(self.lines.places.lock().ceiling.figure().used, 0);
        served
    }
}

#[test]
fn tenants_share_a_rate_by_weight_whatever_their_sizes_and_numbers() {
    for seed in 0..6 {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let tenants = [("flood", 20..50, 20, 1), ("large", 500..900, 3, 1), ("gold", 100..400, 8, 3)]
            .map(|(name, sizes, count, weight)| (name, random.random_range(sizes), count, weight));
        let callers =
            tenants.iter().flat_map(|(name, size, count, _)| vec![caller(name, *size, 600_000); *count]);
        let served = Leader::new(RATE).serve(callers.collect(), None);
        assert!(served.values().sum::<u64>() > 23_750, "seed {seed}: {served:?}");
        for (one, size, _, weight) in tenants {
            for (other, other_size, _, other_weight) in tenants {
                // The bound of FAIRNESS.md holds for calls. An admission may follow its call after the end of the time.
                let error = (served[one] / weight).abs_diff(served[other] / other_weight);
                assert!(error <= 2 * (size / weight + other_size / other_weight), "seed {seed}: {served:?}");
            }
        }
    }
}

#[test]
fn equal_tenants_get_equal_usage_although_one_holds_next_to_nothing() {
    for seed in 0..4_u64 {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let used = random.random_range(80..150);
        let workers = random.random_range(4..9);
        let hold = |tenant, held| {
            if seed.is_multiple_of(2) {
                caller(tenant, held, 600_000)
            } else {
                Caller { rate_tokens: Some(held), ..caller(tenant, 5_000, 600_000) }
            }
        };
        let callers = [vec![hold("tiny", 1); workers], vec![hold("exact", used); workers]].concat();
        let served = Leader::new(RATE).serve_and_settle(callers, used);
        let all = served["tiny"] + served["exact"];
        assert!(all * used > 50_000, "seed {seed}: {served:?}");
        assert!(served["tiny"].abs_diff(served["exact"]) <= all / 5, "seed {seed}: {served:?}");
    }
}

#[test]
fn one_settlement_corrects_a_share_by_at_most_a_minutes_refill() {
    let mut leader = Leader::new(RATE);
    assert!(leader.admits(&mut caller("other", 1_000, 0)));
    let command = leader.command(&caller("other", 1_000, 600_000));
    let balance = leader.book.demand(&command, START_MS).unwrap().balances.remove(0);
    let turn = |tenant: &str| holdfast_fair::Turn {
        tenant: tenant.parse().unwrap(),
        weight: 1,
        priority: 0,
        cost: 1_000,
    };

    let mut line = balance::BalanceLine::new(START_MS);
    let wrong = line.join(turn("wrong"), None).unwrap();
    for _ in 0..200 {
        line.join(turn("other"), None).unwrap();
    }
    assert!(!line.advance(wrong, &balance, START_MS));
    line.correct_share(&turn("wrong").tenant, 1, 2_000_000_000);
    let mut is_called_with = |available| {
        line.advance(wrong, &BalanceDemand { available, ..balance.clone() }, START_MS);
        line.is_called(wrong)
    };
    assert!(!is_called_with(60_000) && is_called_with(61_000));
}

#[test]
fn a_line_sets_aside_what_the_rate_would_hold() {
    let mut leader = Leader::new(RATE);
    for (rate_tokens, cost) in [(0, 1), (300, 300), (9_000, 1_000)] {
        let command =
            leader.command(&Caller { rate_tokens: Some(rate_tokens), ..caller("acme", 5_000, 9_000) });
        assert_eq!(leader.book.demand(&command, START_MS).unwrap().balances[0].cost, cost);
    }
}

#[test]
fn a_tenant_at_its_own_limit_keeps_nothing_idle_in_a_wider_line() {
    let own = "own: { scope: tenant, match: { tenant: small }, unit: tokens, bucket: { amount: 200, per: 1s }, wait_max: 10m }";
    let callers = [[caller("small", 50, 600_000); 10], [caller("other", 50, 600_000); 10]].concat();
    let served = Leader::new(&format!("{RATE}, {own}")).serve(callers, None);
    assert!(served["small"].abs_diff(5_000) <= 250 && served["other"].abs_diff(20_000) <= 500, "{served:?}");
}

#[test]
fn slots_do_not_lie_idle_between_attempts() {
    let mut leader =
        Leader::new("slots: { scope: global, unit: slots, concurrency: { limit: 8 }, wait_max: 10m }");
    let served = leader.serve(vec![caller("acme", 1, 600_000); 100], Some(200));
    assert!(served["acme"] >= 920, "{served:?} of 1000");
}

#[test]
fn nobody_jumps_a_line_and_one_call_admits_one_reserve() {
    let mut leader = Leader::new(RATE);
    let mut first = caller("acme", 400, 5_000);
    assert!(leader.admits(&mut caller("acme", 1_000, 0)) && !leader.admits(&mut first));
    leader.now_ms += 300;
    let Answer::Refused(Refusal::InLine(line)) = leader.ask(&mut caller("acme", 1, 0)) else { panic!() };
    assert!(line.is_behind_others && line.waiting.is_none());
    leader.now_ms += 100;
    assert!(!leader.admits(&mut Caller { tenant: "thief", ..first }));
    let twice = [leader.command(&first), leader.command(&first)];
    assert_eq!(
        twice.map(|command| leader.lines.refuse(&leader.book, &command, leader.now_ms).is_none()),
        [true, false]
    );
}

#[test]
fn what_waiting_cannot_help_is_refused_at_once() {
    let budget = "budget: { scope: tenant, match: { tenant: poor }, unit: tokens, period: { limit: 0, every: lifetime }, wait_max: 1m }";
    let plain =
        "plain: { scope: tenant, match: { tenant: plain }, unit: requests, bucket: { amount: 1, per: 1s } }";
    let mut leader = Leader::new(&format!("{RATE}, {budget}, {plain}"));
    assert!(leader.admits(&mut caller("plain", 1_000, 0)));
    for (mut caller, reason) in [
        (caller("acme", 1_001, 9_000), Reason::NeverFits),
        (caller("poor", 1, 9_000), Reason::NeverFits),
        (caller("plain", 1, 9_000), Reason::Held),
    ] {
        assert!(
            matches!(leader.ask(&mut caller), Answer::Refused(Refusal::Rejected(no)) if no.reason == reason)
        );
    }
}

#[test]
fn a_backlog_is_refused_at_once_only_if_the_line_is_known_to_be_too_slow() {
    // Each estimate is half a second of refill, but comes back after 100 ms. `serve` fails at a refusal.
    assert!(Leader::new(RATE).serve(vec![caller("job", 500, 3_000); 16], Some(100))["job"] > 100_000);

    let mut leader = Leader::new(RATE);
    let mut steady = [caller("other", 100, 60_000); 20];
    for _ in 0..30 {
        for caller in &mut steady {
            drop(leader.ask(caller));
        }
        leader.now_ms += 100;
    }
    // 4 000 are held, and 2 s refill 2 000.
    let places =
        (0..100).filter(|_| waiting(&leader.ask(&mut caller("job", 1_000, 2_000))).is_some()).count();
    assert!((5..=6).contains(&places), "{places}");
}

#[test]
fn a_wait_keeps_its_age_at_a_new_leader_and_a_tenant_has_its_share_of_places() {
    let mut leader =
        Leader::new("slots: { scope: global, unit: slots, concurrency: { limit: 1 }, wait_max: 5s }");
    let mut old = caller("acme", 1, 60_000);
    assert!(leader.admits(&mut old) && !leader.admits(&mut old));
    leader.lines = Lines::default();
    leader.now_ms += 4_000;
    assert_eq!(waiting(&leader.ask(&mut old)).unwrap().left_ms, 1_000);
    leader.now_ms += 1_000;
    assert_eq!(waiting(&leader.ask(&mut old)), None);

    let places = (0..PLACES_MAX)
        .take_while(|_| waiting(&leader.ask(&mut caller("flood", 1, 5_000))).is_some())
        .count() as u64;
    assert_eq!(places, PLACES_MAX / 2 + 1, "shares bind when more than half is taken");
    assert!(waiting(&leader.ask(&mut old)).is_some());
}

#[test]
fn a_tenant_that_lets_its_calls_lapse_gets_no_more_turns_than_others() {
    let mut leader =
        Leader::new("slots: { scope: global, unit: slots, concurrency: { limit: 1 }, wait_max: 10m }");
    let mut honest = [caller("acme", 1, 600_000); 3];
    let mut served = 0;
    let mut running = None;
    for _ in 0..300 {
        for caller in &mut honest {
            if let Answer::Reservation(receipt) = leader.ask(caller) {
                served += 1;
                running = Some(receipt.id);
            }
        }
        // Its attempts never reach the book.
        let command = leader.command(&caller("gold", 1, 600_000));
        leader.lines.refuse(&leader.book, &command, leader.now_ms);
        leader.now_ms += 100;
        if let Some(id) = running.take() {
            leader.apply(&Command::Release(Release { id }));
        }
    }
    assert!(served >= 8, "{served}");
}
