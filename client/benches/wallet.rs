//! The time that emergency shards take per request: an admission from one of 1 024 shards, a whole run, and what the keeper
//! does for each admission and each round while the ledger answers.

use std::hint::black_box;
use std::time::{Duration, Instant};

use criterion::{Criterion, criterion_group, criterion_main};
use holdfast_client::core::keeper::{Keeper, ShardCaps, ShardPlan};
use holdfast_client::core::wallet::{Fence, RunId, ShardId, ShardSubject, Terms, Wallet};
use holdfast_client::limits::{SHARDS_MAX, SUBJECTS_WATCHED_MAX};
use holdfast_client::{Amounts, Tier, Unit};
use holdfast_proto::ledger::ids::UserId;

fn parse<T: std::str::FromStr>(text: &str) -> T
where
    T::Err: std::fmt::Debug,
{
    text.parse().expect("a valid name")
}

fn subject(tenant: usize) -> ShardSubject {
    ShardSubject {
        tenant: parse(&format!("tenant-{tenant}")),
        route: parse("chat.generate"),
        model: Some(parse("large-2")),
        region: None,
    }
}

fn request() -> Amounts {
    Amounts::NONE
        .with(Unit::Requests, 1)
        .with(Unit::Tokens, 600)
        .with(Unit::Slots, 1)
        .with(Unit::Micros, 90_000)
}

/// A wallet whose shards are never used up.
fn wallet() -> Wallet {
    let mut wallet = Wallet::new(1);
    for tenant in 0..SHARDS_MAX {
        let mut allocated = Amounts::NONE;
        for unit in Unit::ALL {
            allocated.set(unit, Some(u64::MAX));
        }
        let terms = Terms {
            id: ShardId(tenant as u128),
            subject: subject(tenant),
            allocated,
            tier: Tier::Normal,
            boot_epoch: 1,
            fence: Fence { term: 1, index: 1, position: 0 },
            lives_ms: u64::MAX,
            per_user_max: allocated,
        };
        wallet.take(terms, &Default::default(), 0).expect("terms that are taken");
    }
    wallet
}

fn bench(criterion: &mut Criterion) {
    let subjects: Vec<ShardSubject> = (0..SHARDS_MAX).map(subject).collect();
    let users: Vec<UserId> = (0..100).map(|user| parse(&format!("user-{user}"))).collect();
    let admit = |wallet: &mut Wallet, at: usize| -> RunId {
        let (subject, user) = (&subjects[at * 7 % SHARDS_MAX], &users[at % users.len()]);
        wallet.admit(black_box(subject), Some(user), request(), 0).expect("an admission").id
    };

    let mut open = wallet();
    criterion.bench_function("wallet: admit", |bencher| {
        bencher.iter_custom(|count| {
            let mut took = Duration::ZERO;
            for first in (0..count as usize).step_by(SHARDS_MAX) {
                let count = SHARDS_MAX.min(count as usize - first);
                let mut runs = Vec::with_capacity(count);
                let began = Instant::now();
                runs.extend((0..count).map(|at| admit(&mut open, at)));
                took += began.elapsed();
                for run in runs {
                    open.release(run).expect("a release");
                }
            }
            // Only `expire` forgets the holds.
            open.expire(u64::MAX);
            took
        });
    });

    let (mut open, mut at) = (wallet(), 0);
    criterion.bench_function("wallet: admit, start, settle", |bencher| {
        bencher.iter(|| {
            at += 1;
            if at % 65_536 == 0 {
                open.expire(u64::MAX);
            }
            let run = admit(&mut open, at);
            open.start(run, None, 0).expect("a start");
            open.settle(run, &request(), false).expect("a settlement")
        });
    });

    let mut keeper = Keeper::new(SHARDS_MAX);
    let caps = ShardCaps { ttl_ms: 300_000, per_gateway_max: Amounts::NONE };
    let routes = [(parse("chat.generate"), caps)].into();
    keeper.set_plan(ShardPlan { routes, by_model: true, by_region: false });
    // More subjects than are watched, so that the least busy are forgotten from time to time.
    let subjects: Vec<ShardSubject> = (0..2 * SUBJECTS_WATCHED_MAX).map(subject).collect();
    let mut now_ms = 0;
    criterion.bench_function("keeper: an admission", |bencher| {
        bencher.iter(|| {
            now_ms += 1;
            keeper.admitted(&subjects[now_ms as usize * 7 % subjects.len()], &request(), now_ms);
        });
    });
    let mut ids = 0;
    criterion.bench_function("keeper: a round", |bencher| {
        bencher.iter(|| {
            keeper.round(now_ms, || {
                ids += 1;
                ShardId(ids)
            })
        });
    });
}

criterion_group!(benches, bench);
criterion_main!(benches);
