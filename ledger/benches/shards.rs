//! Renewals of emergency shards on the pure book: 100 gateways with 128 shards each.

#![allow(clippy::unwrap_used, missing_docs)]

use std::sync::Arc;

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use holdfast_ledger::answer::Answer;
use holdfast_ledger::command::{Command, EntryHeader, PublishPlan};
use holdfast_ledger::credential::SecretHash;
use holdfast_ledger::ids::ShardId;
use holdfast_ledger::rules::RULES_VERSION_MAX;
use holdfast_ledger::shard::{
    IssueShard, RegisterGateway, SetShardKey, ShardHolder, ShardKeyId, ShardSubject,
};
use holdfast_ledger::{Amounts, Book, Plan, Unit};

/// The allocator of the `holdfast` program.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const PLAN: &str = "
schema: admissionBudget.v1
routes:
  - name: chat
    on_unavailable: shard
    emergency: { per_gateway_max: { tokens: 1000000 }, total_max: { tokens: 100000000 } }
limits:
  tenant-tokens: { scope: tenant, unit: tokens, period: { limit: 1000000000000000, every: lifetime } }
  global-tokens: { scope: global, unit: tokens, period: { limit: 1000000000000000, every: lifetime } }
";

const GATEWAYS: usize = 100;
const SHARDS: usize = 128;
const KEY: ShardKeyId = ShardKeyId(*b"bench-01");

struct Load {
    book: Book,
    index: u64,
    now_ms: u64,
}

impl Load {
    fn apply(&mut self, commands: &[Command]) {
        self.index += 1;
        self.now_ms += 600;
        let header = EntryHeader {
            index: self.index,
            term: 1,
            stamp_ms: self.now_ms,
            epoch_bounds: Vec::new(),
            rules_version: (self.index == 1).then_some(RULES_VERSION_MAX),
        };
        let answers = self.book.apply_entry(&header, commands);
        assert!(!answers.iter().any(|answer| matches!(answer, Answer::Refused(_))), "{:?}", answers.first());
        self.book.drain_effects();
    }
}

/// The entry that renews the shards of a gateway.
fn renewal(gateway: usize, since_ms: u64) -> Vec<Command> {
    let name = format!("gateway-{gateway}");
    let issue = |shard: usize| IssueShard {
        id: ShardId::from_parts(since_ms, (gateway * SHARDS + shard) as u128),
        holder: ShardHolder::Gateway { name: name.parse().unwrap(), boot: SecretHash::of(&name) },
        subject: ShardSubject {
            tenant: format!("tenant-{}", (gateway * 7 + shard) % 1_000).parse().unwrap(),
            route: "chat".parse().unwrap(),
            model: None,
            region: None,
        },
        other_names: Default::default(),
        amounts: Amounts::NONE.with(Unit::Tokens, 10),
        minimum: Amounts::NONE,
        ttl_ms: None,
        key: Some(KEY),
    };
    (0..SHARDS).map(|shard| Command::IssueShard(Box::new(issue(shard)))).collect()
}

fn renew(criterion: &mut Criterion) {
    let since_ms = 1_800_000_000_000;
    let mut load = Load { book: Book::new(), index: 0, now_ms: since_ms };
    let publish = PublishPlan {
        expected_generation: None,
        force: false,
        document: PLAN.into(),
        plan: Arc::new(Plan::parse(PLAN).unwrap()),
        actor: "bench".parse().unwrap(),
    };
    let key = SetShardKey { id: KEY, public: Some([1; 32]), actor: "bench".parse().unwrap() };
    load.apply(&[Command::PublishPlan(publish), Command::SetShardKey(key)]);
    for gateway in 0..GATEWAYS {
        let name = format!("gateway-{gateway}");
        let register =
            RegisterGateway { name: name.parse().unwrap(), boot: SecretHash::of(&name), before: 0 };
        load.apply(&[Command::RegisterGateway(register)]);
    }
    let renewals: Vec<_> = (0..GATEWAYS).map(|gateway| renewal(gateway, since_ms)).collect();
    for renewal in &renewals {
        load.apply(renewal);
    }

    let mut turns = renewals.iter().cycle();
    let mut group = criterion.benchmark_group("emergency shards");
    group.throughput(Throughput::Elements(SHARDS as u64));
    group.bench_function("renew", |bencher| bencher.iter(|| load.apply(turns.next().unwrap())));
    group.finish();
}

criterion_group!(benches, renew);
criterion_main!(benches);
