//! A book with many users, for tests of its size.
#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use crate::book::Book;
use crate::command::{
    Command, EntryHeader, PublishPlan, Release, Request, Reserve, SetTenant, Settle, Start,
};
use crate::ids::{OperationId, ReservationId};
use crate::plan::{Override, Plan, TenantRecord};
use crate::rules::RULES_VERSION_MAX;
use crate::unit::{Amounts, Unit};
use crate::{Answer, Refusal};

/// A total and a rate on each level.
const PLAN: &str = "
schema: admissionBudget.v1
routes:
  - name: chat
limits:
  all-requests: { scope: global, unit: requests, bucket: { amount: 1000000000, per: 1s } }
  all-tokens: { scope: global, unit: tokens, period: { limit: 1000000000000, every: 1h } }
  tenant-requests: { scope: tenant, unit: requests, bucket: { amount: 1000000000, per: 1s } }
  tenant-tokens: { scope: tenant, unit: tokens, period: { limit: 1000000000000, every: 1h } }
  user-requests: { scope: tenant+user, unit: requests, bucket: { amount: 100, per: 1s } }
  user-tokens: { scope: tenant+user, unit: tokens, period: { limit: 1000, every: 1h } }
";

const TENANTS: u64 = 10;

/// A multiple of the period.
pub(crate) const BEGIN_MS: u64 = 1_800_000_000_000;

pub(crate) struct Crowd {
    pub(crate) book: Book,
    pub(crate) now_ms: u64,
    made: u128,
}

impl Crowd {
    /// A book under [`PLAN`], in which each user has made and settled a request of 40 tokens.
    pub(crate) fn new(users: u64) -> Crowd {
        Crowd::under(RULES_VERSION_MAX, users)
    }

    pub(crate) fn under(rules_version: u32, users: u64) -> Crowd {
        let mut crowd = Crowd { book: Book::new(), now_ms: BEGIN_MS, made: 0 };
        let raise = Command::RaiseRules { rules_version, actor: None };
        crowd.apply(&[raise, publish(PLAN)]);
        for first in (0..users).step_by(300) {
            let ids: Vec<ReservationId> =
                (first..users.min(first + 300)).map(|user| crowd.reserve(user, 40)).collect();
            let starts: Vec<Command> = ids.iter().copied().map(start).collect();
            let settles: Vec<Command> = ids.into_iter().map(|id| settle(id, 40)).collect();
            crowd.apply(&starts);
            crowd.apply(&settles);
        }
        crowd.book.drain_effects();
        crowd
    }

    pub(crate) fn apply(&mut self, commands: &[Command]) -> Vec<Answer> {
        let (index, stamp_ms) = (self.book.applied().0 + 1, self.now_ms);
        let header = EntryHeader { index, term: 1, stamp_ms, epoch_bounds: Vec::new(), rules_version: None };
        self.book.apply_entry(&header, commands)
    }

    /// Applies commands that must not be refused.
    pub(crate) fn done(&mut self, commands: &[Command]) {
        for answer in self.apply(commands) {
            assert!(!matches!(answer, Answer::Refused(_)), "{answer:?}");
        }
    }

    /// A request of a user. Each user belongs to one tenant.
    pub(crate) fn request(&mut self, user: u64, tokens: u64) -> (ReservationId, Command) {
        self.made += 1;
        let id = ReservationId::from_parts(self.now_ms, self.made);
        let request = Request {
            tenant: tenant(user % TENANTS),
            user: Some(format!("u{user}").parse().unwrap()),
            route: "chat".parse().unwrap(),
            model: None,
            region: None,
            other_names: Default::default(),
            labels: Default::default(),
            amounts: Amounts::NONE.with(Unit::Tokens, tokens),
            minimum: Amounts::NONE,
            hold_ttl_ms: None,
        };
        let request_digest = request.digest();
        (id, Command::Reserve(Reserve::new(id, request_digest, request)))
    }

    pub(crate) fn reserve(&mut self, user: u64, tokens: u64) -> ReservationId {
        let (id, command) = self.request(user, tokens);
        self.done(&[command]);
        id
    }

    /// Ticks until nothing is due.
    pub(crate) fn settle_down(&mut self) -> u32 {
        let mut ticks = 1;
        while let Some(Answer::Ticked { more: true, .. }) = self.apply(&[Command::Tick]).first() {
            ticks += 1;
        }
        ticks
    }

    /// Checks the whole book, and that a restored one is equal.
    pub(crate) fn check(&mut self) {
        let report = self.book.audit();
        assert!(report.ok, "{:#?}", report.violations);
        let restored = Book::restore(self.book.snapshot().records()).unwrap();
        assert_eq!(restored.digest(), self.book.digest());
        assert!(restored.audit().ok);
    }

    /// Goes on with a book that is restored from a snapshot.
    pub(crate) fn restart(&mut self) {
        self.book = Book::restore(self.book.snapshot().records()).unwrap();
    }
}

fn tenant(number: u64) -> crate::ids::TenantId {
    format!("t{number}").parse().unwrap()
}

fn operation() -> OperationId {
    "operation-1".parse().unwrap()
}

pub(crate) fn start(id: ReservationId) -> Command {
    Command::Start(Start::new(id, operation()))
}

pub(crate) fn settle(id: ReservationId, tokens: u64) -> Command {
    let actual = Amounts::NONE.with(Unit::Tokens, tokens);
    Command::Settle(Settle::new(id, operation(), actual))
}

pub(crate) fn release(id: ReservationId) -> Command {
    Command::Release(Release::new(id))
}

pub(crate) fn publish(document: &str) -> Command {
    Command::PublishPlan(PublishPlan {
        expected_generation: None,
        force: false,
        document: document.into(),
        plan: Arc::new(Plan::parse(document).unwrap()),
        actor: "test".parse().unwrap(),
    })
}

/// A plan that gives each user another number of tokens.
pub(crate) fn plan_with(tokens: u64) -> Command {
    publish(&PLAN.replace("limit: 1000,", &format!("limit: {tokens},")))
}

/// The plan without one of its limits, and the command to publish it.
pub(crate) fn without(limit: &str) -> (Arc<Plan>, Command) {
    let lines = PLAN.lines().filter(|line| !line.trim().starts_with(limit));
    let command = publish(&lines.collect::<Vec<_>>().join("\n"));
    let Command::PublishPlan(PublishPlan { plan, .. }) = &command else { unreachable!() };
    (Arc::clone(plan), command)
}

/// A record that gives each user of a tenant another number of tokens.
pub(crate) fn record_with(number: u64, tokens: u64) -> Command {
    let amount = Override::Amount { amount: tokens, burst: None };
    let record =
        TenantRecord { overrides: [("user-tokens".parse().unwrap(), amount)].into(), ..Default::default() };
    Command::SetTenant(SetTenant {
        tenant: tenant(number),
        record: Some(Arc::new(record)),
        expected_generation: None,
        actor: "test".parse().unwrap(),
    })
}

/// Whether an answer says that the book has no room for more of something.
pub(crate) fn is_full(answer: &Answer) -> bool {
    matches!(answer, Answer::Refused(Refusal::Overloaded { .. }))
}
