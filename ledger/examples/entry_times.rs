//! How long log entries take, by the number of lineages. Each user makes one request, with three levels × two units: reserve,
//! start, settle. Some come again while a snapshot exists. Operators publish more plans and set more records than are kept, and
//! new users come. Then the period ends and all timers are due at once. More users come while the book works them off, and the
//! leader's ticks do the rest, until the book has forgotten everybody.
//!
//! The table has a row for 5 000 users, 50 000, … up to the number in the first argument (half a million by default), and in each
//! column the CPU time of the longest entry. The last column has the mean time of a user's three commands while the users come.
//! Ten million lineages are 5 000 000 users, and need 16 GiB.
//!
//! Two further lines compare 100 000 customers who share a period with as many who have their own billing days and lasting credits.
//!
//! `cargo run --profile dist -p holdfast-ledger --example entry_times -- 5000000`

#[path = "../../cli/src/allocator.rs"]
mod allocator;
mod support;

use std::error::Error;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use holdfast_ledger::command::{Command, Report, SetTenant, Settle, Start};
use holdfast_ledger::ids::OperationId;
use holdfast_ledger::limits::{
    COMMANDS_PER_ENTRY_MAX, ENTRY_COST_MAX, PLANS_KEPT_MAX, TENANT_VERSIONS_KEPT_MAX,
};
use holdfast_ledger::plan::{Override, TenantRecord, UtcTime};
use holdfast_ledger::record::{Lane, LineageKey};
use holdfast_ledger::{Adjust, Adjustment, AdjustmentId, Amounts, BookSnapshot, Unit};
use support::{Run, count_from_arguments, publish, request};

/// Users that reserve and start before any of them settles. They fill at least one entry of any size.
const USERS_AT_ONCE: u64 = ENTRY_COST_MAX as u64;
/// Commands in a millisecond of book time: some 17 000 users a second.
const COMMANDS_PER_MS: usize = 51;
/// Book time between ticks, unless nothing is due for longer.
const TICK_MS: u64 = 100;
/// Users that come again, new users after the plans, and new users while timers are due.
const USERS_LATER: u64 = 10 * USERS_AT_ONCE;
/// The period of the plan's totals.
const PERIOD_MS: u64 = 3_600_000;
/// Ticks between the end of the period and the next users.
const TICKS_AHEAD: usize = 10;
const CUSTOMERS: u64 = 100_000;
const MONTH_MS: u64 = 31 * 24 * PERIOD_MS;
/// Entries that take longer are counted.
const LONG: Duration = Duration::from_millis(10);

const PARTS: [&str; 7] =
    ["users come", "snapshot", "users come again", "plans, records", "new users", "beside timers", "ticks"];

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

/// Applies commands in entries that are as large as a leader makes them.
fn in_entries(
    run: &mut Run,
    mut commands: &[Command],
    times: &mut Vec<Duration>,
) -> Result<(), Box<dyn Error>> {
    while !commands.is_empty() {
        let (cost_max, mut cost) = (run.book.entry_cost_max(), 0);
        let fitting = commands.iter().take(COMMANDS_PER_ENTRY_MAX).take_while(|command| {
            cost += command.cost();
            cost <= cost_max
        });
        let (entry, rest) = commands.split_at(fitting.count());
        timed(run, entry, times)?;
        run.now_ms += (entry.len() / COMMANDS_PER_MS) as u64;
        commands = rest;
    }
    Ok(())
}

/// Applies the reserves and starts of some users. Returns the commands that settle them.
fn admit(
    run: &mut Run,
    users: impl Iterator<Item = u64>,
    times: &mut Vec<Duration>,
) -> Result<Vec<Command>, Box<dyn Error>> {
    let operation: OperationId = "operation-1".parse()?;
    let actual = Amounts::NONE.with(Unit::Requests, 1).with(Unit::Tokens, 300);
    let (mut commands, mut settles) = (Vec::new(), Vec::new());
    for user in users {
        let reserve = run.reserve(request(user % 1000, user)?);
        let id = reserve.id;
        commands.extend([Command::Reserve(reserve), Command::Start(Start::new(id, operation.clone()))]);
        settles.push(Command::Settle(Settle::new(id, operation.clone(), actual)));
    }
    in_entries(run, &commands, times)?;
    Ok(settles)
}

fn come(run: &mut Run, users: Range<u64>, times: &mut Vec<Duration>) -> Result<(), Box<dyn Error>> {
    for first in users.clone().step_by(USERS_AT_ONCE as usize) {
        let settles = admit(run, first..users.end.min(first + USERS_AT_ONCE), times)?;
        in_entries(run, &settles, times)?;
    }
    Ok(())
}

/// Some users from all over the book come again. Their reserves and their settles each follow a new snapshot, so they copy their rows.
fn come_again(
    run: &mut Run,
    users: u64,
    snapshots: &mut Vec<Duration>,
    times: &mut Vec<Duration>,
) -> Result<(), Box<dyn Error>> {
    let mut snapshot = |run: &mut Run| -> Result<BookSnapshot, Box<dyn Error>> {
        let begun = cpu_time()?;
        let snapshot = run.book.snapshot();
        snapshots.push(cpu_time()? - begun);
        Ok(snapshot)
    };
    let _before_reserves = snapshot(run)?;
    // A step that has no common factor with the number of users spreads them.
    let settles = admit(run, (0..USERS_LATER).map(|index| index * 7_368_787 % users), times)?;
    let _before_settles = snapshot(run)?;
    in_entries(run, &settles, times)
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

/// Lets the period end, so that all reservations are due. After some ticks, many lineages are due too.
fn end_period(run: &mut Run, times: &mut Vec<Duration>) -> Result<(), Box<dyn Error>> {
    run.now_ms += PERIOD_MS;
    (0..TICKS_AHEAD).try_for_each(|_| timed(run, &[Command::Tick], times))
}

/// Ticks as long as anything is due within this time.
fn pass(run: &mut Run, ms: u64, times: &mut Vec<Duration>) -> Result<(), Box<dyn Error>> {
    let until_ms = run.now_ms + ms;
    while let Some(due_ms) = run.book.next_timer_ms().filter(|due_ms| *due_ms <= until_ms) {
        if due_ms > run.now_ms {
            run.now_ms = due_ms.max(run.now_ms + TICK_MS);
        }
        timed(run, &[Command::Tick], times)?;
    }
    Ok(())
}

/// The number of lineages, and the times.
fn measure(users: u64) -> Result<(u64, Times), Box<dyn Error>> {
    eprintln!("{users} users …");
    let mut times = Times::default();
    let [coming, snapshot, again, operating, new, beside_timers, passing] = &mut times;
    let mut run = Run::new()?;
    come(&mut run, 0..users, coming)?;
    let lineages = run.book.counts().lineages;
    let resident = support::resident_bytes()? >> 20;
    eprintln!("  they have come: {lineages} lineages, {resident} MiB resident");
    come_again(&mut run, users, snapshot, again)?;
    operate(&mut run, operating)?;
    come(&mut run, users..users + USERS_LATER, new)?;
    end_period(&mut run, passing)?;
    come(&mut run, users + USERS_LATER..users + 2 * USERS_LATER, beside_timers)?;
    // The period lasts an hour, and the id window a quarter of one.
    pass(&mut run, 2 * PERIOD_MS, passing)?;
    let (left, resident) = (run.book.counts().lineages, support::resident_bytes()? >> 20);
    eprintln!("  they are forgotten: {left} lineages, {resident} MiB resident");
    Ok((lineages, times))
}

/// The longest entry while customers sign up, and the longest in two months with a request of each.
fn measure_customers(has_anchors: bool) -> Result<[Duration; 2], Box<dyn Error>> {
    let every = if has_anchors { "month, starts_on: anchor" } else { "720h" };
    let mut run = Run::under_plan(&format!(
        "schema: admissionBudget.v1\nroutes: [{{ name: chat }}]\ntiers: {{ pro: {{}} }}\n\
         limits: {{ month: {{ scope: tenant, unit: tokens, period: {{ limit: 100, every: {every} }} }} }}"
    ))?;
    let (mut signing_up, mut using) = (Vec::new(), Vec::new());
    for customer in 0..CUSTOMERS {
        let request = request(customer, 0)?;
        let anchor = UtcTime::from_unix_ms(customer * MONTH_MS / CUSTOMERS).filter(|_| has_anchors);
        let record =
            Some(Arc::new(TenantRecord { tier: Some("pro".parse()?), anchor, ..TenantRecord::default() }));
        let set = SetTenant {
            tenant: request.tenant.clone(),
            record,
            expected_generation: None,
            actor: "example".parse()?,
        };
        let limit = run.book.plan().and_then(|active| active.plan.limits.first()).ok_or("no limit")?;
        let adjust = Adjust {
            id: AdjustmentId::from_key(Some(&request.tenant), "payment"),
            lineage: Arc::new(LineageKey::of(limit, &request, &request.route, Lane::Enforced)),
            labels: Default::default(),
            epoch_start_ms: None,
            what: if has_anchors { Adjustment::GrantLasting(5_000) } else { Adjustment::Charge(1) },
            actor: set.actor.clone(),
            reason: "bought".into(),
        };
        timed(&mut run, &[Command::SetTenant(set), Command::Adjust(Box::new(adjust))], &mut signing_up)?;
    }
    for _ in 0..2 {
        for first in (0..CUSTOMERS).step_by(USERS_AT_ONCE as usize) {
            let reports = (first..CUSTOMERS.min(first + USERS_AT_ONCE)).map(|customer| {
                let reserve = run.reserve(request(customer, 0)?);
                Ok(Command::Report(Box::new(Report::new(reserve.id, reserve.request))))
            });
            let reports = reports.collect::<Result<Vec<_>, Box<dyn Error>>>()?;
            in_entries(&mut run, &reports, &mut using)?;
        }
        pass(&mut run, MONTH_MS, &mut using)?;
    }
    Ok([signing_up, using].map(|times| times.into_iter().max().unwrap_or_default()))
}

fn count_long(times: &Times) -> usize {
    times.iter().flatten().filter(|time| **time > LONG).count()
}

/// A row of the table.
fn row(users: u64, lineages: u64, times: &Times) -> String {
    let longest = |times: &Vec<Duration>| times.iter().max().copied().unwrap_or_default().as_secs_f64() * 1e3;
    let columns: Vec<String> = times.iter().map(|times| format!("{:.1} ms", longest(times))).collect();
    let all: Vec<Duration> = times.concat();
    let all_s = all.iter().sum::<Duration>().as_secs_f64();
    let request_us = times[0].iter().sum::<Duration>().as_secs_f64() * 1e6 / users as f64;
    format!(
        "| {lineages} | {} | {} of {} | {all_s:.1} s | {request_us:.0} µs |",
        columns.join(" | "),
        count_long(times),
        all.len()
    )
}

fn main() -> Result<(), Box<dyn Error>> {
    let most = count_from_arguments(500_000)?;
    allocator::keep_pauses_short()?;
    println!("| lineages | {} | over 10 ms | all | a new user |", PARTS.join(" | "));
    println!("| ---: |{}", " ---: |".repeat(PARTS.len() + 3));
    let sizes =
        std::iter::successors(Some(5_000), |users| Some(users * 10)).take_while(|users| *users < most);
    for users in sizes.chain([most]) {
        let (lineages, times) = measure(users)?;
        println!("{}", row(users, lineages, &times));
    }
    for (has_anchors, who) in [(false, "one period"), (true, "billing days and credits")] {
        let [signing_up, using] = measure_customers(has_anchors)?;
        println!("{CUSTOMERS} customers, {who}: {signing_up:.1?} to sign up, {using:.1?} afterwards");
    }
    Ok(())
}
