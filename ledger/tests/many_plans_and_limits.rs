//! What a subject gets depends neither on how many plans were published while it was idle, nor on how many limits it meets.

use std::assert_matches;
use std::sync::Arc;

use holdfast_ledger::command::{Command, EntryHeader, EpochBounds, PublishPlan, Request, Reserve};
use holdfast_ledger::{Amounts, Answer, Book, Plan, Refusal, ReservationId, Unit};

/// The rules versions that brought the two guarantees.
const FORMATIVE_PLANS: u32 = 10;
const MANY_LEGS: u32 = 10;

const HOUR_MS: u64 = 3_600_000;
const BEGIN_MS: u64 = 500_000 * HOUR_MS;

struct Ledger {
    book: Book,
    rules_version: u32,
}

impl Ledger {
    fn under(rules_version: u32) -> Ledger {
        Ledger { book: Book::new(), rules_version }
    }

    fn apply(&mut self, at_ms: u64, epoch_bounds: Vec<EpochBounds>, command: Command) -> Answer {
        let (index, rules_version) = (self.book.applied().0 + 1, Some(self.rules_version));
        let header = EntryHeader { index, term: 1, stamp_ms: BEGIN_MS + at_ms, epoch_bounds, rules_version };
        let mut restored = Book::restore(self.book.snapshot().records()).unwrap();
        restored.apply_entry(&header, std::slice::from_ref(&command));
        let answer = self.book.apply_entry(&header, &[command]).remove(0);
        assert_eq!(restored.digest(), self.book.digest(), "a restored replica keeps other plans");
        answer
    }

    fn publish(&mut self, at_ms: u64, limits: &str) {
        let text = format!("schema: admissionBudget.v1\nroutes: [{{ name: chat }}]\nlimits:\n{limits}");
        let plan = Arc::new(Plan::parse(&text).unwrap());
        let bounds_ms: Vec<u64> = (0..20).map(|hour| BEGIN_MS + hour * HOUR_MS).collect();
        let bounds =
            |calendar: &Arc<_>| EpochBounds { calendar: Arc::clone(calendar), bounds_ms: bounds_ms.clone() };
        let bounds =
            plan.calendars().iter().filter(|calendar| calendar.period.wants_bounds()).map(bounds).collect();
        let (document, actor) = (text.into(), "test".parse().unwrap());
        let publish = PublishPlan { expected_generation: None, force: false, document, plan, actor };
        let answer = self.apply(at_ms, bounds, Command::PublishPlan(publish));
        assert_matches!(answer, Answer::Published { changed: true, .. });
    }

    fn reserve(&mut self, at_ms: u64) -> Answer {
        let request = Request {
            tenant: "idle".parse().unwrap(),
            user: None,
            route: "chat".parse().unwrap(),
            model: None,
            region: None,
            other_names: Default::default(),
            labels: Default::default(),
            amounts: Amounts::NONE.with(Unit::Tokens, 1),
            minimum: Amounts::NONE,
            hold_ttl_ms: None,
        };
        let (id, request_digest) = (ReservationId::from_parts(BEGIN_MS + at_ms, 1), request.digest());
        self.apply(at_ms, Vec::new(), Command::Reserve(Reserve::new(id, request_digest, request)))
    }
}

/// What an idle tenant has of the limit `watched`, which gets these rules at these times. Another limit is then published so
/// many times.
fn remaining(rules_version: u32, rules: &[(u64, &str)], at_ms: u64, publishes: u64) -> u64 {
    let mut ledger = Ledger::under(rules_version);
    let limits = |rule: &str, other: u64| {
        format!(
            "  watched: {{ scope: tenant, unit: tokens, {rule} }}\n  other: {{ scope: tenant, unit: slots, concurrency: {other} }}\n"
        )
    };
    for (at_ms, rule) in rules.iter() {
        ledger.publish(*at_ms, &limits(rule, 1));
    }
    for number in 0..publishes {
        ledger.publish(at_ms, &limits(rules.last().unwrap().1, number + 2));
    }
    let lines = ledger.book.quota(&"idle".parse().unwrap(), None, BEGIN_MS + at_ms);
    lines.iter().find(|line| line.limit.as_str() == "watched").unwrap().remaining.unwrap()
}

#[test]
fn an_idle_tenant_keeps_what_it_carried_over() {
    let rules = [(0, "period: { limit: 1000, carry_over: 500, every: 1h }")];
    assert_eq!(remaining(FORMATIVE_PLANS - 1, &rules, HOUR_MS + 1, 66), 1_000);
    for publishes in [0, 66, 140] {
        assert_eq!(remaining(FORMATIVE_PLANS, &rules, HOUR_MS + 1, publishes), 1_500);
    }
}

#[test]
fn what_is_carried_adds_up_over_the_plans_of_several_epochs() {
    let rules = [
        (0, "period: { limit: 100, carry_over: 5000, every: 1h }"),
        (HOUR_MS + 1, "period: { limit: 200, carry_over: 5000, every: 1h }"),
        (2 * HOUR_MS + 1, "period: { limit: 400, carry_over: 5000, every: 1h }"),
    ];
    for publishes in [0, 140] {
        assert_eq!(remaining(FORMATIVE_PLANS, &rules, 3 * HOUR_MS + 1, publishes), 1_100);
    }
}

#[test]
fn a_raised_bucket_of_an_idle_tenant_fills_at_its_rate() {
    let rules = [(0, "bucket: { amount: 100, per: 1h }"), (1, "bucket: { amount: 1000, per: 1h }")];
    for publishes in [0, 140] {
        assert_eq!(remaining(FORMATIVE_PLANS, &rules, HOUR_MS / 2 + 1, publishes), 600);
    }
}

#[test]
fn a_request_can_meet_more_than_32_limits() {
    let limit = |number| {
        format!("  l{number}: {{ scope: tenant, unit: tokens, period: {{ limit: 9, every: lifetime }} }}\n")
    };
    let answer = |rules_version, limits: usize| {
        let mut ledger = Ledger::under(rules_version);
        ledger.publish(0, &(0..limits).map(limit).collect::<String>());
        ledger.reserve(1)
    };
    assert_eq!(answer(MANY_LEGS - 1, 33), Answer::Refused(Refusal::Overloaded { ceiling: "legs" }));
    for limits in [33, holdfast_ledger::limits::LIMITS_PER_PLAN_MAX] {
        let Answer::Reservation(receipt) = answer(MANY_LEGS, limits) else { panic!("refused") };
        assert_eq!(receipt.hold.legs.len(), limits);
    }
}
