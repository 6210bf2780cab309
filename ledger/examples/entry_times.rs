//! How long log entries take, by the number of lineages. Each user makes one request, with three levels × two units: reserve,
//! start, settle. Some come again while a snapshot exists. Operators publish more plans and set more records than are kept, and
//! new users come. Then time passes until the book has forgotten everybody, with the ticks that a leader proposes.
//!
//! The table has a row for 5 000 users, 50 000, … up to the number in the first argument (half a million by default), and in each
//! column the CPU time of the longest entry. Ten million lineages are 5 000 000 users, and need 16 GiB.
//!
//! `cargo run --release -p holdfast-ledger --example entry_times -- 5000000`

mod support;

use std::error::Error;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use holdfast_ledger::command::{Command, SetTenant, Settle, Start};
use holdfast_ledger::ids::OperationId;
use holdfast_ledger::limits::{PLANS_KEPT_MAX, TENANT_VERSIONS_KEPT_MAX};
use holdfast_ledger::plan::{Override, TenantRecord};
use holdfast_ledger::rules::RULES_VERSION_MAX;
use holdfast_ledger::{Amounts, ReservationId, Unit};
use support::{Run, count_asked, publish, request};

/// Users that come with one entry. Each makes three commands, and an entry has at most 1024.
const USERS_PER_ENTRY: u64 = 341;
/// Book time between entries: some 17 000 users a second.
const ENTRY_MS: u64 = 20;
/// Book time between ticks, unless nothing is due for longer.
const TICK_MS: u64 = 100;
/// Entries of users that come again, and of new users after the plans.
const ENTRIES_AGAIN: u64 = 20;
/// Each entry is measured this often, and the shortest time counts: other work on the machine also uses the processor's caches.
const ROUNDS: usize = 3;
const LONG: Duration = Duration::from_millis(10);

const PARTS: [&str; 6] =
    ["users come", "snapshot", "users come again", "plans, records", "new users", "time passes"];

/// The times of all entries of each part, in their order.
type Times = [Vec<Duration>; PARTS.len()];

/// The CPU time of this thread.
fn cpu_time() -> Result<Duration, Box<dyn Error>> {
    // The kernel brings the figure up to date when the thread gives way.
    std::thread::yield_now();
    let schedstat = std::fs::read_to_string("/proc/thread-self/schedstat")?;
    let nanos = schedstat.split_whitespace().next().ok_or("schedstat is empty")?.parse()?;
    Ok(Duration::from_nanos(nanos))
}

fn timed(run: &mut Run, commands: &[Command], times: &mut Vec<Duration>) -> Result<(), Box<dyn Error>> {
    let begun = cpu_time()?;
    run.apply(commands);
    times.push(cpu_time()? - begun);
    Ok(())
}

/// Lets the users come. An entry has the reserves of some users, the starts of those before, and the settles of those before them.
fn come(run: &mut Run, users: Range<u64>, times: &mut Vec<Duration>) -> Result<(), Box<dyn Error>> {
    let operation: OperationId = "operation-1".parse()?;
    let actual = Amounts::NONE.with(Unit::Requests, 1).with(Unit::Tokens, 300);
    let (mut reserved, mut started): (Vec<ReservationId>, Vec<ReservationId>) = (Vec::new(), Vec::new());
    let Range { start: mut first, end: users } = users;
    while first < users || !reserved.is_empty() || !started.is_empty() {
        let numbers = first..users.min(first + USERS_PER_ENTRY);
        first = numbers.end;
        let reserves: Result<Vec<_>, _> =
            numbers.map(|user| request(user % 1000, user).map(|request| run.reserve(request))).collect();
        let reserves = reserves?;
        let ids = reserves.iter().map(|reserve| reserve.id).collect();
        let start = |id: &ReservationId| Command::Start(Start { id: *id, operation: operation.clone() });
        let settle = |id: &ReservationId| {
            Command::Settle(Settle { id: *id, operation: operation.clone(), actual, estimated: false })
        };
        let commands: Vec<Command> = started.iter().map(settle).chain(reserved.iter().map(start)).collect();
        let commands: Vec<Command> =
            commands.into_iter().chain(reserves.into_iter().map(Command::Reserve)).collect();
        timed(run, &commands, times)?;
        run.now_ms += ENTRY_MS;
        started = std::mem::replace(&mut reserved, ids);
    }
    Ok(())
}

/// Some users from all over the book come again, while a snapshot of it exists.
fn come_again(
    run: &mut Run,
    users: u64,
    snapshots: &mut Vec<Duration>,
    times: &mut Vec<Duration>,
) -> Result<(), Box<dyn Error>> {
    let begun = cpu_time()?;
    let snapshot = run.book.snapshot();
    snapshots.push(cpu_time()? - begun);
    for entry in 0..ENTRIES_AGAIN {
        // A step that has no common factor with the number of users spreads them.
        let numbers = (0..1024).map(|place| (entry * 1024 + place) * 7_368_787 % users);
        let reserves: Result<Vec<_>, _> = numbers
            .map(|user| request(user % 1000, user).map(|request| Command::Reserve(run.reserve(request))))
            .collect();
        timed(run, &reserves?, times)?;
        run.now_ms += ENTRY_MS;
    }
    drop(snapshot);
    Ok(())
}

/// More plans and records than the book keeps, each in its own entry. Then ticks until it has dropped the oldest.
fn operate(run: &mut Run, times: &mut Vec<Duration>) -> Result<(), Box<dyn Error>> {
    for plan in 0..PLANS_KEPT_MAX as u64 + 2 {
        timed(run, &[publish(2_000_000_000_000_000 + plan)?], times)?;
    }
    for record in 0..TENANT_VERSIONS_KEPT_MAX as u64 + 2 {
        let amount = Override::Amount { amount: 3_000_000_000_000_000 + record, burst: None };
        let overrides = [("tenant-tokens".parse()?, amount)].into();
        let set = SetTenant {
            tenant: "tenant-1".parse()?,
            record: Some(Arc::new(TenantRecord { overrides, ..TenantRecord::default() })),
            expected_generation: None,
            actor: "example".parse()?,
        };
        timed(run, &[Command::SetTenant(set)], times)?;
    }
    while run.book.next_timer_ms().is_some_and(|due_ms| due_ms <= run.now_ms) {
        timed(run, &[Command::Tick], times)?;
    }
    Ok(())
}

/// Ticks as long as anything is due within two hours: the period lasts one, and the id window a quarter of one.
fn pass(run: &mut Run, times: &mut Vec<Duration>) -> Result<(), Box<dyn Error>> {
    let until_ms = run.now_ms + 2 * 3_600_000;
    while let Some(due_ms) = run.book.next_timer_ms().filter(|due_ms| *due_ms <= until_ms) {
        if due_ms > run.now_ms {
            run.now_ms = due_ms.max(run.now_ms + TICK_MS);
        }
        timed(run, &[Command::Tick], times)?;
    }
    Ok(())
}

/// The shortest times over all rounds, and the number of lineages.
fn measure(users: u64) -> Result<(u64, Times), Box<dyn Error>> {
    let (mut lineages, mut shortest) = (0, Times::default());
    for round in 1..=ROUNDS {
        eprintln!("{users} users, round {round} of {ROUNDS} …");
        let mut times = Times::default();
        let [coming, snapshot, again, operating, new, passing] = &mut times;
        let mut run = Run::under_rules(RULES_VERSION_MAX)?;
        come(&mut run, 0..users, coming)?;
        lineages = run.book.counts().lineages;
        let resident = support::resident_bytes()? >> 20;
        eprintln!("  they have come: {lineages} lineages, {resident} MiB resident");
        come_again(&mut run, users, snapshot, again)?;
        operate(&mut run, operating)?;
        come(&mut run, users..users + ENTRIES_AGAIN * USERS_PER_ENTRY, new)?;
        pass(&mut run, passing)?;
        eprintln!("  they are forgotten: {} lineages are left", run.book.counts().lineages);
        for (known, times) in shortest.iter_mut().zip(times) {
            match known.is_empty() {
                true => *known = times,
                false => known.iter_mut().zip(times).for_each(|(known, time)| *known = time.min(*known)),
            }
        }
    }
    Ok((lineages, shortest))
}

fn main() -> Result<(), Box<dyn Error>> {
    let most = count_asked(500_000)?;
    println!("| lineages | {} | over 10 ms | all |", PARTS.join(" | "));
    println!("| ---: |{}", " ---: |".repeat(PARTS.len() + 2));
    let sizes =
        std::iter::successors(Some(5_000), |users| Some(users * 10)).take_while(|users| *users < most);
    for users in sizes.chain([most]) {
        let (lineages, times) = measure(users)?;
        let longest =
            |times: &Vec<Duration>| times.iter().max().copied().unwrap_or_default().as_secs_f64() * 1e3;
        let columns: Vec<String> = times.iter().map(|times| format!("{:.1} ms", longest(times))).collect();
        let all: Vec<Duration> = times.concat();
        println!(
            "| {lineages} | {} | {} of {} | {:.1} s |",
            columns.join(" | "),
            all.iter().filter(|time| **time > LONG).count(),
            all.len(),
            all.iter().sum::<Duration>().as_secs_f64()
        );
    }
    Ok(())
}
