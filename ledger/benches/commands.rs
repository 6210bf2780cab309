//! Reserve + settle commands per second on the pure book, one core: three levels × two units, so that each reservation has six
//! legs. Measured is the CPU time of the thread. `cargo bench -p holdfast-ledger` prints commands/s as criterion's throughput.

#![allow(clippy::unwrap_used, missing_docs)]

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use holdfast_ledger::answer::Answer;
use holdfast_ledger::command::{Command, EntryHeader, PublishPlan, Request, Reserve, Settle, Start};
use holdfast_ledger::ids::{OperationId, TenantId, UserId};
use holdfast_ledger::rules::RULES_VERSION_MAX;
use holdfast_ledger::{Amounts, Book, Labels, Plan, ReservationId, Unit};

/// The allocator of the `holdfast` program.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const PLAN: &str = "
schema: admissionBudget.v1
id_window: 10s
routes:
  - name: chat
limits:
  global-requests: { scope: global, unit: requests, bucket: { amount: 1000000000, per: 1s } }
  global-tokens: { scope: global, unit: tokens, period: { limit: 1000000000000000, every: 1h } }
  tenant-requests: { scope: tenant, unit: requests, bucket: { amount: 1000000000, per: 1s } }
  tenant-tokens: { scope: tenant, unit: tokens, period: { limit: 1000000000000000, every: 1h } }
  user-requests: { scope: tenant+user, unit: requests, bucket: { amount: 1000000000, per: 1s } }
  user-tokens: { scope: tenant+user, unit: tokens, period: { limit: 1000000000000000, every: 1h } }
";

/// Commands of an entry, as the proposer makes them under load.
const ENTRY: usize = 256;

/// Book time between measured entries. The book remembers ended reservations for 15 s, about 64 000 of them, so it is in a
/// steady state and does not only grow. Entries of starts are not measured, so book time does not advance for them. All
/// forgetting is thus measured with reserves and settles.
const STEP_US: u64 = 30_000;

struct Load {
    book: Book,
    requests: Vec<(Request, Labels)>,
    operation: OperationId,
    now_us: u64,
    index: u64,
    next: u128,
}

impl Load {
    /// With `by_label`, the narrowest limits are keyed by a label and not by the user.
    fn new(accounts: usize, by_label: bool) -> Load {
        let document = if by_label {
            PLAN.replace("tenant+user", "tenant+run") + "labels: { run: { from: caller, idle: 1h } }"
        } else {
            PLAN.to_owned()
        };
        let mut load = Load {
            book: Book::new(),
            requests: (0..accounts).map(|account| request(account, by_label)).collect(),
            operation: "operation-1".parse().unwrap(),
            now_us: 1_800_000_000_000_000,
            index: 0,
            next: 0,
        };
        let publish = Command::PublishPlan(PublishPlan {
            expected_generation: None,
            force: false,
            plan: Arc::new(Plan::parse(&document).unwrap()),
            document: document.into(),
            actor: "bench".parse().unwrap(),
        });
        load.apply(
            &[Command::RaiseRules { rules_version: RULES_VERSION_MAX, actor: None }, publish],
            STEP_US,
        );
        load
    }

    /// The entries of a round: all its reserves, all its starts, all its settles.
    fn round(&mut self) -> [Vec<Vec<Command>>; 3] {
        let time_ms = self.now_us / 1000;
        let numbers = self.next..self.next + PAIRS as u128;
        self.next = numbers.end;
        let ids: Vec<ReservationId> =
            numbers.map(|number| ReservationId::from_parts(time_ms, number)).collect();
        let reserve = |(i, id): (usize, &ReservationId)| {
            let (request, labels) = self.requests[i % self.requests.len()].clone();
            Command::Reserve(Reserve::new(*id, [7; 32], request)).with_labels(labels.into())
        };
        let actual = Amounts::NONE.with(Unit::Requests, 1).with(Unit::Tokens, 300);
        let start = |id: &ReservationId| Command::Start(Start::new(*id, self.operation.clone()));
        let settle = |id: &ReservationId| Command::Settle(Settle::new(*id, self.operation.clone(), actual));
        let entries = |commands: Vec<Command>| commands.chunks(ENTRY).map(<[Command]>::to_vec).collect();
        [
            entries(ids.iter().enumerate().map(reserve).collect()),
            entries(ids.iter().map(start).collect()),
            entries(ids.iter().map(settle).collect()),
        ]
    }

    fn apply(&mut self, commands: &[Command], step_us: u64) -> usize {
        self.index += 1;
        self.now_us += step_us;
        let header = EntryHeader {
            index: self.index,
            term: 1,
            stamp_ms: self.now_us / 1000,
            epoch_bounds: Vec::new(),
            rules_version: None,
        };
        let answers = self.book.apply_entry(&header, commands);
        assert!(!answers.iter().any(|answer| matches!(answer, Answer::Refused(_))), "{:?}", answers.first());
        self.book.drain_effects();
        answers.len()
    }

    /// Runs a round and returns the time of its reserves and settles. The starts between them are not measured.
    fn measure(&mut self) -> Duration {
        let [reserves, starts, settles] = self.round();
        let reserving = self.time(&reserves, STEP_US);
        self.time(&starts, 0);
        reserving + self.time(&settles, STEP_US)
    }

    fn time(&mut self, entries: &[Vec<Command>], step_us: u64) -> Duration {
        let begun = cpu_time();
        for commands in entries {
            self.apply(commands, step_us);
        }
        cpu_time() - begun
    }
}

/// The CPU time of this thread, if the kernel reports it; else the wall clock, which also measures other work of the machine.
fn cpu_time() -> Duration {
    static BEGUN: OnceLock<Instant> = OnceLock::new();
    let schedstat = std::fs::read_to_string("/proc/thread-self/schedstat").ok();
    let nanos = schedstat.as_ref().and_then(|text| text.split_whitespace().next()?.parse().ok());
    match nanos {
        Some(nanos) => Duration::from_nanos(nanos),
        None => BEGUN.get_or_init(Instant::now).elapsed(),
    }
}

fn request(account: usize, by_label: bool) -> (Request, Labels) {
    let tenant: TenantId = format!("tenant-{}", account / 10).parse().unwrap();
    let user: UserId = format!("user-{account}").parse().unwrap();
    let labels = Labels::new(by_label.then_some(("run", user.as_str()))).unwrap();
    let request = Request {
        tenant,
        user: (!by_label).then_some(user),
        route: "chat".parse().unwrap(),
        model: None,
        region: None,
        other_names: Default::default(),
        labels: Default::default(),
        amounts: Amounts::NONE.with(Unit::Requests, 1).with(Unit::Tokens, 400),
        minimum: Amounts::NONE,
        hold_ttl_ms: None,
    };
    (request, labels)
}

/// Reservations per measured round. All of them are open at the same time.
const PAIRS: usize = 16 * ENTRY;

/// Rounds whose rate is printed besides criterion's own figures.
const ROUNDS: usize = 400;

fn reserve_and_settle(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("reserve+settle");
    group.throughput(Throughput::Elements(2 * PAIRS as u64));
    for (name, accounts, by_label) in
        [("1000 accounts", 1000, false), ("1000 runs", 1000, true), ("one hot account", 1, false)]
    {
        let mut load = Load::new(accounts, by_label);
        for _ in 0..32 {
            load.measure();
        }
        group.bench_function(name, |bencher| {
            bencher.iter_custom(|rounds| (0..rounds).map(|_| load.measure()).sum());
        });
        let took: Duration = (0..ROUNDS).map(|_| load.measure()).sum();
        let rate = (2 * PAIRS * ROUNDS) as f64 / took.as_secs_f64();
        println!("{name}: {rate:.0} reserve + settle commands/s over {ROUNDS} rounds");
    }
    group.finish();
}

criterion_group!(benches, reserve_and_settle);
criterion_main!(benches);
