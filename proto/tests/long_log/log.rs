//! Random entries with every kind of command.

use std::collections::VecDeque;
use std::sync::Arc;

use holdfast_ledger::command::{
    Command, Correct, EntryHeader, Freeze, PublishPlan, Release, Renew, ReportUnknown, Request, Reserve,
    ResolveUnknown, RollBack, SetTenant, SetWebhook, Settle, Start, Unfreeze,
};
use holdfast_ledger::credential::SecretHash;
use holdfast_ledger::ids::{ActorName, OperationId};
use holdfast_ledger::plan::{Level, Plan, TenantRecord};
use holdfast_ledger::record::{FreezeScope, Lane, LineageKey};
use holdfast_ledger::shard::{
    CloseShard, IssueShard, RegisterGateway, SetShardKey, ShardCloser, ShardHolder, ShardKeyId, ShardSubject,
};
use holdfast_ledger::{Adjust, Adjustment, AdjustmentId, Amounts, Answer, Book, ReservationId, Unit};
use holdfast_ledger::{ShardId, ids::GatewayName};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::epochs::{BEGIN_MS, bounds_until};
use super::plans::{LIMITS, Scale, VARIANTS, document, record};
use super::sum::Sum;

const TENANTS: u64 = 30;

/// The rules versions that brought emergency shards, reports, refunds and the registry.
const SHARDS: u32 = 3;
const REPORTS: u32 = 10;
const REFUNDS: u32 = 11;
const REGISTRY: u32 = 12;

/// Limits that refuse nobody.
const WIDE: &str = "
schema: admissionBudget.v1
currency: CNY
id_window: 60s
routes:
  - { name: r0, hold_ttl: 3s }
  - { name: other, match: { route: \"*\" }, hold_ttl: 3s }
limits:
  c-tenant-rate: { unit: requests, scope: tenant, bucket: { amount: 1000000, per: 1s } }
  d-tenant-total: { unit: tokens, scope: tenant, period: { limit: 100000000, every: day } }
  h-user-rate: { unit: requests, scope: tenant+user, bucket: { amount: 3, per: 1h } }
  i-user-total: { unit: requests, scope: tenant+user, period: { limit: 9, every: 20s, carry_over: 3 } }
tiers: { gold: { limits: {} }, lead: { limits: {} } }
";

pub struct Log {
    random: ChaCha8Rng,
    shape: u64,
    rules_version: u32,
    /// Entries between two restarts.
    restart_after: u32,
    pub book: Book,
    sum: Sum,
    now_ms: u64,
    made: u128,
    reservations: Vec<ReservationId>,
    adjustments: Vec<AdjustmentId>,
    shards: Vec<ShardId>,
    bookings: super::recorded::Bookings,
    /// What the reservations do next.
    later: VecDeque<Command>,
}

impl Log {
    pub fn under(rules_version: u32, seed: u64, restart_after: u32) -> Log {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let shape = random.random_range(0..1 << 40);
        let mut log = Log {
            random,
            shape,
            rules_version,
            restart_after,
            book: Book::new(),
            sum: Sum::default(),
            now_ms: BEGIN_MS,
            made: 0,
            reservations: Vec::new(),
            adjustments: Vec::new(),
            shards: Vec::new(),
            bookings: Default::default(),
            later: VecDeque::new(),
        };
        let mut first = vec![log.publish(0, true)];
        if rules_version >= SHARDS {
            let key = SetShardKey { id: ShardKeyId([1; 8]), public: Some([1; 32]), actor: actor() };
            let register = RegisterGateway { name: gateway(), boot: SecretHash([1; 32]), before: 0 };
            first.extend([Command::SetShardKey(key), Command::RegisterGateway(register)]);
        }
        log.apply(first);
        log
    }

    /// Applies entries of up to `commands` commands each, of all kinds. 0: only on reservations.
    pub fn mixed(&mut self, entries: u32, operators: u32) {
        for entry in 0..entries {
            self.now_ms += self.step_ms();
            let mut commands: Vec<Command> =
                (0..self.random.random_range(0..10)).map(|_| self.of_reservation()).collect();
            if operators > 0 && self.random.random_range(0..10) < operators {
                commands.extend(self.of_operator());
            }
            self.apply(commands);
            if entry % self.restart_after == self.restart_after - 1 {
                self.restore();
            }
        }
    }

    /// Users who come once, all at the same instant. Later everything of them is due at once.
    pub fn crowd(&mut self, users: u64) {
        let publish = publish_text(WIDE.to_owned(), true);
        self.apply(vec![publish]);
        for first in (0..users).step_by(500) {
            let commands =
                (first..first + 500).map(|user| self.reserve(user % 70, Some(100 + user))).collect();
            self.apply(commands);
        }
        for _ in 0..4 {
            self.now_ms += 3_600_000;
            while let Some(Answer::Ticked { more: true, .. }) = self.apply(vec![Command::Tick]).last() {}
        }
        self.later.clear();
        self.restore();
        let publish = self.publish(1, true);
        self.apply(vec![publish]);
    }

    /// Sets tenants' records, a new generation each.
    pub fn records(&mut self, count: u64) {
        for first in (0..count).step_by(100) {
            let commands =
                (first..first + 100).filter_map(|number| self.set_tenant(number % 90, 1 + (number / 90 % 3)));
            let commands = commands.collect();
            self.apply(commands);
            self.now_ms += 7;
        }
    }

    /// The sum of all that was given out since the beginning.
    pub fn finish_part(&mut self) -> String {
        self.sum.add_snapshot(&mut self.book);
        self.sum.show()
    }

    fn restore(&mut self) {
        let restored = Book::restore(self.book.snapshot().records()).unwrap();
        assert_eq!(restored.digest(), self.book.digest());
        let report = restored.audit();
        assert!(report.ok, "{:#?}", report.violations);
        self.book = restored;
    }

    fn apply(&mut self, commands: Vec<Command>) -> Vec<Answer> {
        let now_ms = self.now_ms;
        let mut epoch_bounds: Vec<_> = (self.book.calendars())
            .filter(|(_, known)| known.is_none_or(|until| until < now_ms + 300_000))
            .map(|(calendar, known)| bounds_until(&calendar, known, now_ms))
            .collect();
        for command in &commands {
            let Command::PublishPlan(publish) = command else { continue };
            let calendars = publish.plan.calendars().into_iter();
            let wanted = calendars.filter(|calendar| calendar.period.wants_bounds());
            epoch_bounds.extend(wanted.map(|calendar| bounds_until(&calendar, None, now_ms)));
        }
        let index = self.book.applied().0 + 1;
        let header = EntryHeader {
            index,
            term: 1,
            stamp_ms: now_ms,
            epoch_bounds,
            rules_version: (index == 1).then_some(self.rules_version),
        };
        let answers = self.book.apply_entry(&header, &commands);
        for answer in &answers {
            self.sum.add_answer(answer);
        }
        for effect in self.book.drain_effects().iter() {
            self.sum.add_effect(effect);
        }
        self.sum.add_rows(&self.book);
        self.bookings.take(&self.book);
        self.sum.add_digest(&self.book);
        answers
    }

    fn step_ms(&mut self) -> u64 {
        match self.random.random_range(0..100) {
            0..30 => 0,
            30..70 => self.random.random_range(1..300),
            70..95 => self.random.random_range(300..4_000),
            95..99 => self.random.random_range(4_000..60_000),
            _ => self.random.random_range(60_000..900_000),
        }
    }

    fn publish(&mut self, variant: u8, force: bool) -> Command {
        let text = document(self.shape, variant, Scale::Small);
        // Another id window makes each document a new plan.
        let window = format!("id_window: {}ms", self.random.random_range(20_000..60_000));
        let text = text.replace("id_window: 60s", &window).replace("id_window: 20s", &window);
        let shards = "on_unavailable: shard, emergency: { ttl: 30s, per_gateway_max: { tokens: 90 }, total_max: { tokens: 99 } }, usage_deadline: 6s,";
        let text =
            if self.rules_version >= SHARDS { text.replace("usage_deadline: 6s,", shards) } else { text };
        publish_text(text, force)
    }

    fn set_tenant(&mut self, tenant: u64, number: u64) -> Option<Command> {
        let plan = &self.book.plan()?.plan;
        let text = record(self.shape, plan, tenant as u8, number as u8, Scale::Small);
        let record = text.map(|text| Arc::new(TenantRecord::parse(&text, plan).unwrap()));
        let tenant = format!("t{tenant}").parse().unwrap();
        Some(Command::SetTenant(SetTenant { tenant, record, expected_generation: None, actor: actor() }))
    }

    fn number(&mut self) -> u128 {
        self.made += 1;
        self.made
    }

    fn amounts(&mut self) -> Amounts {
        let most = if self.random.random_ratio(1, 8) { 90 } else { 12 };
        let mut amounts = Amounts::NONE.with(Unit::Tokens, self.random.random_range(1..most));
        if self.random.random_ratio(1, 3) {
            amounts.set(Unit::Micros, Some(self.random.random_range(0..most)));
        }
        amounts
    }

    fn reserve(&mut self, tenant: u64, user: Option<u64>) -> Command {
        let amounts = self.amounts();
        let minimum =
            if self.random.random_ratio(1, 6) { Amounts::NONE.with(Unit::Tokens, 1) } else { Amounts::NONE };
        let request = Request {
            tenant: format!("t{tenant}").parse().unwrap(),
            user: user.map(|user| format!("u{user}").parse().unwrap()),
            route: format!("r{}", self.random.random_range(0..2)).parse().unwrap(),
            model: Some(format!("m{}", self.random.random_range(0..2)).parse().unwrap()),
            region: None,
            other_names: Default::default(),
            labels: Default::default(),
            amounts,
            minimum,
            hold_ttl_ms: None,
        };
        let behind_ms = self.random.random_range(0..500);
        let id = ReservationId::from_parts(self.now_ms - behind_ms, self.number());
        self.reservations.push(id);
        if self.random.random_ratio(2, 3) {
            self.later.push_back(Command::Start(Start::new(id, "op".parse().unwrap())));
        }
        let key = self.random.random_ratio(1, 8).then(|| format!("key{}", id.0 % 50).parse().unwrap());
        let request_digest = request.digest();
        Command::Reserve(Reserve { attempt: 2, key, ..Reserve::new(id, request_digest, request) })
    }

    /// One of the last reservations.
    fn reservation(&mut self) -> ReservationId {
        let reach = self.reservations.len().min(25);
        match reach {
            0 => ReservationId::from_parts(self.now_ms, self.number()),
            _ => self.reservations[self.reservations.len() - 1 - self.random.random_range(0..reach)],
        }
    }

    /// The next command of an earlier reservation, and the one after it for later.
    fn next_step(&mut self) -> Option<Command> {
        let next = self.later.pop_front()?;
        let after = match &next {
            Command::Start(Start { id, operation, .. }) => {
                let (actual, estimated) = (self.amounts(), self.random.random_ratio(1, 3));
                Some(Command::Settle(Settle { estimated, ..Settle::new(*id, operation.clone(), actual) }))
            }
            Command::Settle(Settle { id, operation, estimated: true, .. }) => {
                let actual = self.amounts();
                Some(Command::Correct(Correct::new(*id, operation.clone(), actual)))
            }
            _ => None,
        };
        self.later.extend(after);
        Some(next)
    }

    fn of_reservation(&mut self) -> Command {
        if self.random.random_bool(0.5)
            && let Some(next) = self.next_step()
        {
            return next;
        }
        let operation: OperationId = "op".parse().unwrap();
        let id = self.reservation();
        match self.random.random_range(0..100) {
            0..8 if self.rules_version >= REPORTS => self.report_or_verdict(id),
            8..20 if self.rules_version >= REFUNDS => self.refund_or_report(id),
            20..25 if self.rules_version >= REGISTRY => self.write_entry(),
            0..55 => {
                let tenant = self.random.random_range(0..TENANTS);
                let user = self.random.random_ratio(3, 4).then(|| self.random.random_range(0..9));
                self.reserve(tenant, user)
            }
            55..60 => Command::Start(Start::new(id, operation)),
            60..68 => {
                let (actual, estimated) = (self.amounts(), self.random.random_ratio(1, 5));
                Command::Settle(Settle { estimated, ..Settle::new(id, operation, actual) })
            }
            68..73 => Command::Correct(Correct::new(id, operation, self.amounts())),
            73..84 => Command::Release(Release::new(id)),
            84..90 => Command::Renew(Renew::new(id, self.random.random_range(1..20_000))),
            90..93 => Command::ReportUnknown(ReportUnknown::new(id, operation)),
            93..98 => Command::ResolveUnknown(ResolveUnknown {
                id,
                actual: self.amounts().with(Unit::Micros, 3),
                actor: actor(),
                reason: "test".to_owned(),
            }),
            _ => Command::Release(Release::new(ReservationId::from_parts(self.now_ms, self.number()))),
        }
    }

    /// A new report, or a verdict on the usage of an earlier id.
    fn report_or_verdict(&mut self, id: ReservationId) -> Command {
        use holdfast_ledger::command::Report;
        use holdfast_ledger::dispute::{ResolveDispute, Verdict};

        if self.random.random_ratio(1, 3) {
            let verdict = Verdict::Void;
            return Command::ResolveDispute(ResolveDispute {
                id,
                verdict,
                actor: actor(),
                reason: "test".to_owned(),
            });
        }
        let (tenant, user) = (self.random.random_range(0..TENANTS), self.random.random_range(0..9));
        let Command::Reserve(Reserve { id, request, key, .. }) = self.reserve(tenant, Some(user)) else {
            unreachable!()
        };
        Command::Report(Box::new(Report {
            key,
            ..Report::new(id, Request { minimum: Amounts::NONE, ..request })
        }))
    }

    /// An operator's refund of a booking, whole or in part. If the id has no booking, an operator's report or verdict.
    fn refund_or_report(&mut self, id: ReservationId) -> Command {
        use holdfast_ledger::command::Sender;
        use holdfast_ledger::usage::reversal::Reverse;

        let Some(booking) = self.bookings.read(&self.book, id, 120_000) else {
            return self.report_or_verdict(id).sent_by(Some(&Sender::Operator(actor())));
        };
        let amounts = match self.random.random_range(0..4) {
            0 => Amounts::NONE,
            tokens => Amounts::NONE.with(Unit::Tokens, tokens),
        };
        let id = AdjustmentId::from_parts(self.now_ms, self.number());
        Command::Reverse(Box::new(Reverse {
            id,
            amounts,
            actor: actor(),
            reason: "test".to_owned(),
            booking,
        }))
    }

    /// A write to the registry. Some expect a wrong version, or come too late.
    fn write_entry(&mut self) -> Command {
        use holdfast_ledger::registry::{EntryKey, EntryValue, WriteEntry, WriteId};

        let tenant = format!("t{}", self.random.random_range(0..3)).parse().ok();
        let key = EntryKey { space: "test".into(), tenant, name: format!("e{}", self.made % 4).into() };
        let version = self.book.entry(&key, self.now_ms).map(|entry| entry.version);
        let expected = version.filter(|_| self.random.random_ratio(4, 5));
        let ends_at_ms = self.random.random_bool(0.5).then_some(self.now_ms + 20_000);
        let value = EntryValue { bytes: self.made.to_le_bytes().into(), ends_at_ms };
        let value = self.random.random_ratio(3, 4).then_some(value);
        let deadline_ms = self.now_ms + self.random.random_range(0..5_000) - 500;
        let write = WriteId { id: self.number(), deadline_ms };
        Command::WriteEntry(Box::new(WriteEntry {
            key,
            expected,
            value,
            write,
            by_operator: false,
            event: None,
        }))
    }

    fn of_operator(&mut self) -> Option<Command> {
        let tenant = self.random.random_range(0..TENANTS);
        let scope = FreezeScope::of_route(format!("t{tenant}").parse().unwrap(), None, "r0".parse().unwrap());
        Some(match self.random.random_range(0..100) {
            0..25 => {
                let (variant, force) =
                    (self.random.random_range(0..VARIANTS), self.random.random_ratio(3, 4));
                self.publish(variant, force)
            }
            25..30 => {
                let to = self.book.generation().saturating_sub(self.random.random_range(0..9));
                Command::RollBack(RollBack { to, expected_generation: None, actor: actor() })
            }
            30..45 => {
                let number = self.random.random_range(0..4);
                self.set_tenant(tenant, number)?
            }
            45..50 => Command::Freeze(Freeze {
                scope,
                actor: actor(),
                reason: "test".to_owned(),
                labels: Default::default(),
            }),
            50..58 => Command::Unfreeze(Unfreeze {
                scope,
                actor: actor(),
                reason: "test".to_owned(),
                labels: Default::default(),
            }),
            58..75 => self.adjust(tenant)?,
            75..90 if self.rules_version >= SHARDS => self.issue_shard(tenant),
            90..98 if self.rules_version >= SHARDS => self.close_shard()?,
            _ => {
                let tenant = format!("t{tenant}").parse().unwrap();
                Command::SetWebhook(SetWebhook { tenant, webhook: None, actor: actor() })
            }
        })
    }

    fn adjust(&mut self, tenant: u64) -> Option<Command> {
        let amount = self.random.random_range(1..60);
        let until_ms = self.now_ms + self.random.random_range(1..90_000);
        let boost = self.adjustments.last().copied();
        let what = match self.random.random_range(0..7) {
            0 => Adjustment::Grant(amount),
            1 => Adjustment::Take(amount),
            2 => Adjustment::Charge(amount),
            3 => Adjustment::Correct(amount),
            4 => Adjustment::SetUsed(amount),
            5 => Adjustment::Boost { amount, until_ms },
            _ => Adjustment::EndBoost { boost: boost? },
        };
        let plan = &self.book.plan()?.plan;
        let known = LIMITS.iter().filter_map(|(name, ..)| plan.limit(&name.parse().unwrap()));
        let limits: Vec<_> = known.collect();
        let limit = limits.get(self.made as usize % limits.len().max(1))?;
        let lineage = LineageKey {
            limit: limit.id.clone(),
            tenant: (limit.scope.level != Level::Global).then(|| format!("t{tenant}").parse().unwrap()),
            user: (limit.scope.level == Level::User).then(|| format!("u{}", amount % 9).parse().unwrap()),
            route: limit.scope.route.then(|| "r0".parse().unwrap()),
            model: limit.scope.model.then(|| "m0".parse().unwrap()),
            region: None,
            lane: Lane::Enforced,
        };
        let id = AdjustmentId::from_parts(self.now_ms, self.number());
        self.adjustments.push(id);
        let (lineage, reason) = (Arc::new(lineage), "test".to_owned());
        Some(Command::Adjust(Box::new(Adjust {
            id,
            lineage,
            epoch_start_ms: None,
            what,
            actor: actor(),
            reason,
            labels: Default::default(),
        })))
    }

    fn issue_shard(&mut self, tenant: u64) -> Command {
        let lent = self.random.random_ratio(3, 4);
        let holder = if lent {
            ShardHolder::Gateway { name: gateway(), boot: SecretHash([1; 32]) }
        } else {
            ShardHolder::Limiter { name: gateway(), actor: actor() }
        };
        let id = ShardId::from_parts(self.now_ms, self.number());
        self.shards.push(id);
        Command::IssueShard(Box::new(IssueShard {
            id,
            holder,
            subject: ShardSubject {
                tenant: format!("t{tenant}").parse().unwrap(),
                route: "r0".parse().unwrap(),
                model: Some("m0".parse().unwrap()),
                region: None,
            },
            other_names: Default::default(),
            amounts: self.amounts().with(Unit::Requests, 2),
            minimum: Amounts::NONE,
            ttl_ms: (!lent).then_some(20_000),
            key: lent.then_some(ShardKeyId([1; 8])),
        }))
    }

    fn close_shard(&mut self) -> Option<Command> {
        let reach = self.shards.len().min(4);
        let offset = self.random.random_range(0..reach.max(1));
        let id = *self.shards.iter().rev().nth(offset)?;
        let by = if self.random.random_ratio(2, 3) {
            ShardCloser::Gateway { boot: SecretHash([1; 32]), journal: None }
        } else {
            ShardCloser::Operator { actor: actor(), reason: "test".to_owned() }
        };
        let spent = Amounts::NONE.with(Unit::Requests, self.random.random_range(0..3));
        let unknown = if self.rules_version >= REGISTRY && self.random.random_bool(0.5) {
            Amounts::NONE.with(Unit::Tokens, 1)
        } else {
            Amounts::NONE
        };
        Some(Command::CloseShard(Box::new(CloseShard { id, by, spent, unknown, runs: Vec::new() })))
    }
}

fn publish_text(text: String, force: bool) -> Command {
    let plan = Plan::parse(&text).unwrap_or_else(|problems| panic!("{problems:#?} in\n{text}"));
    let (document, plan) = (text.into(), Arc::new(plan));
    Command::PublishPlan(PublishPlan { expected_generation: None, force, document, plan, actor: actor() })
}

fn actor() -> ActorName {
    "tester".parse().unwrap()
}

fn gateway() -> GatewayName {
    "g1".parse().unwrap()
}
