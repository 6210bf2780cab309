//! Memory of what labels make numerous: runs, keys, and amounts for one subject. There are a million of each, or the number in the
//! first argument. After the runs have ended, the live heap must be at most 10 % larger than before them.
//!
//! `cargo run --release -p holdfast-ledger --example label_memory`

mod support;

use std::error::Error;
use std::ops::Range;

use holdfast_ledger::command::{Command, SetCredential, SetKey, Settle, Start};
use holdfast_ledger::credential::{Credential, Holder, KeyOptions, SecretHash};
use holdfast_ledger::ids::OperationId;
use holdfast_ledger::plan::Override;
use holdfast_ledger::{Amounts, Answer, Labels, Unit};
use support::{Run, count_from_arguments, live, request};

const PLAN: &str = "
schema: admissionBudget.v1
routes:
  - name: chat
labels:
  run: { from: caller, idle: 1h, values_max: 1_000_000 }
limits:
  run-cap: { scope: tenant+run, unit: tokens, period: { limit: 1000000, every: lifetime } }
  key-cap: { scope: tenant+key, unit: tokens, period: { limit: 1000000, every: lifetime } }
";

const ENTRY: u64 = 512;
const HOUR_MS: u64 = 3_600_000;
const ID_WINDOW_MS: u64 = 900_000;
/// Runs that are there before and after the others. They are the baseline.
const STAYING: u64 = 10_000;

/// Applies the commands that `make` gives for each number. None may be refused.
fn for_each(
    run: &mut Run,
    numbers: Range<u64>,
    make: impl Fn(&mut Run, u64) -> Result<Vec<Command>, Box<dyn Error>>,
) -> Result<(), Box<dyn Error>> {
    for first in numbers.clone().step_by(ENTRY as usize) {
        let mut commands = Vec::new();
        for number in first..numbers.end.min(first + ENTRY) {
            commands.extend(make(run, number)?);
        }
        for entry in commands.chunks(ENTRY as usize) {
            if let Some(refused) = run.apply(entry).iter().find(|answer| matches!(answer, Answer::Refused(_)))
            {
                return Err(format!("{refused:?}").into());
            }
        }
    }
    Ok(())
}

/// One settled request of a run, whose name is as long as a UUID.
fn visit(run: &mut Run, number: u64) -> Result<Vec<Command>, Box<dyn Error>> {
    let reserve = run.reserve(request(number % 10, 0)?);
    let (id, operation): (_, OperationId) = (reserve.id, "operation-1".parse()?);
    let labels = Labels::new([("run", format!("{number:036}"))])?;
    let actual = Amounts::NONE.with(Unit::Tokens, 300);
    Ok(vec![
        Command::Reserve(reserve).with_labels(labels.into()),
        Command::Start(Start::new(id, operation.clone())),
        Command::Settle(Settle::new(id, operation, actual)),
    ])
}

/// The live heap before and after this many runs, bytes.
pub fn measure_runs(runs: u64) -> Result<(usize, usize), Box<dyn Error>> {
    let mut run = Run::under_plan(PLAN)?;
    // Twice, so that the baseline is a book that has forgotten rows before.
    for _ in 0..2 {
        for_each(&mut run, 0..STAYING, visit)?;
        run.pass(HOUR_MS + 2 * ID_WINDOW_MS);
    }
    for_each(&mut run, 0..STAYING, visit)?;
    let before = live::show(&run, "baseline")?;
    run.pass(2 * ID_WINDOW_MS);
    let without = live::show(&run, "without its reservations")?;
    for_each(&mut run, STAYING..STAYING + runs, visit)?;
    run.pass(2 * ID_WINDOW_MS);
    let with = live::show(&run, "with the runs")?;
    println!("{} bytes for a run with one lineage", with.saturating_sub(without) as u64 / runs);
    run.pass(HOUR_MS);
    for_each(&mut run, 0..STAYING, visit)?;
    Ok((before, live::show(&run, "after they have ended")?))
}

/// Makes this many keys, and prints what one takes. With `budget`, each has its own amount.
pub fn measure_keys(keys: u64, budget: Option<u64>) -> Result<(), Box<dyn Error>> {
    let mut run = Run::under_plan(PLAN)?;
    let before = live::show(&run, "without keys")?;
    for_each(&mut run, 0..keys, |_, number| {
        let holder = Holder::Tenant { tenant: format!("tenant-{}", number % 1000).parse()?, user: None };
        let secret_hash = SecretHash::of(&number.to_string());
        let credential = Credential { secret_hash, holder, label: String::new(), expires_at_ms: None };
        let set =
            SetCredential { id: format!("key-{number}").parse()?, credential, actor: "example".parse()? };
        let limit = "key-cap".parse()?;
        let amounts =
            budget.map(|amount| (limit, Override::Amount { amount, burst: None })).into_iter().collect();
        Ok(vec![Command::SetKey(Box::new(SetKey { set, options: KeyOptions::default(), amounts }))])
    })?;
    run.pass(2 * ID_WINDOW_MS);
    let after = live::show(&run, "with the keys")?;
    let which = if budget.is_some() { "with" } else { "without" };
    println!("{} bytes for a key {which} its own amount", after.saturating_sub(before) as u64 / keys);
    Ok(())
}

fn main() -> Result<(), Box<dyn Error>> {
    let count = count_from_arguments(1_000_000)?;
    measure_keys(count, None)?;
    measure_keys(count, Some(50))?;
    let (before, after) = measure_runs(count)?;
    live::judge(before, after)
}
