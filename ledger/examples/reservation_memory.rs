//! Memory per user and per reservation, with three levels × two units. Each user makes one reservation. Then the users make a million
//! more (or the number in the first argument), with different amounts. Prints what each of these needs while it is reserved, started and
//! remembered: by the live heap, and by the resident memory, which contains what the allocator rounds up. Then all are forgotten, and it
//! prints what is left.
//!
//! It does this with few users, and with more users than the cache of paths has room for. The resident memory is right only in a
//! new process: a second argument gives the number of users for a single run.
//!
//! `cargo run --release -p holdfast-ledger --example reservation_memory`

mod support;

use std::error::Error;

use holdfast_ledger::command::{Command, Request, Settle, Start};
use holdfast_ledger::ids::OperationId;
use holdfast_ledger::limits::PATHS_MAX;
use holdfast_ledger::{Amounts, Answer, ReservationId, Unit};
use support::{Run, count_from_arguments, live, request, resident_bytes};

const ENTRY: usize = 1024;

/// The cache has the paths of all these users.
pub const FEW_USERS: u64 = 1_000;
/// The users come in turn, so the cache has lost nearly every path when it is needed again.
const MANY_USERS: u64 = 2 * PATHS_MAX as u64;

/// Applies commands, of which none may be refused.
fn apply(run: &mut Run, commands: &[Command]) -> Result<(), Box<dyn Error>> {
    match run.apply(commands).iter().find(|answer| matches!(answer, Answer::Refused(_))) {
        Some(refused) => Err(format!("{refused:?}").into()),
        None => Ok(()),
    }
}

/// Makes a reservation for each number, of the users in turn, and adds their ids to `ids`.
fn reserve(
    run: &mut Run,
    users: u64,
    count: u64,
    ids: &mut Vec<ReservationId>,
) -> Result<(), Box<dyn Error>> {
    for first in (0..count).step_by(ENTRY) {
        let mut commands = Vec::new();
        for number in first..count.min(first + ENTRY as u64) {
            let (user, amounts) = (number % users, Amounts::NONE.with(Unit::Tokens, 400 + number % 977));
            commands.push(Command::Reserve(run.reserve(Request { amounts, ..request(user % 100, user)? })));
        }
        ids.extend(commands.iter().filter_map(Command::reservation));
        apply(run, &commands)?;
    }
    Ok(())
}

/// The live heap and the resident memory at one moment, bytes.
#[derive(Clone, Copy)]
struct Memory(usize, u64);

impl Memory {
    fn now(run: &Run, when: &str) -> Result<Memory, Box<dyn Error>> {
        Ok(Memory(live::show(run, when)?, resident_bytes()?))
    }

    /// Prints the growth since `self` for each of `count` things, and returns that of the live heap.
    fn each(self, run: &Run, count: u64, what: &str) -> Result<usize, Box<dyn Error>> {
        let Memory(live, resident) = Memory::now(run, what)?;
        let bytes = live.saturating_sub(self.0) / count as usize;
        println!(
            "  {count} {what}: {bytes} bytes each, {} resident",
            resident.saturating_sub(self.1) / count
        );
        Ok(bytes)
    }
}

/// Live bytes per reservation of a user that has one already: reserved, started, remembered. The run has them all.
pub fn measure(users: u64, count: u64) -> Result<([usize; 3], Run), Box<dyn Error>> {
    let mut run = Run::new()?;
    // It is written once, so that it is resident before the measurement.
    let mut ids = vec![ReservationId(1); count.max(users) as usize];
    ids.clear();
    let empty = Memory::now(&run, "empty")?;
    reserve(&mut run, users, users, &mut ids)?;
    empty.each(&run, users, "users with one reservation")?;
    ids.clear();
    let before = Memory::now(&run, "with the users")?;
    reserve(&mut run, users, count, &mut ids)?;
    let reserved = before.each(&run, count, "reservations, reserved")?;
    let operation = |id: &ReservationId| -> Result<OperationId, Box<dyn Error>> {
        Ok(format!("gateway-1/{id}").parse()?)
    };
    for part in ids.chunks(ENTRY) {
        let start = |id: &ReservationId| Ok(Command::Start(Start::new(*id, operation(id)?)));
        apply(&mut run, &part.iter().map(start).collect::<Result<Vec<_>, Box<dyn Error>>>()?)?;
    }
    let started = before.each(&run, count, "reservations, started")?;
    let actual = Amounts::NONE.with(Unit::Requests, 1).with(Unit::Tokens, 300);
    for part in ids.chunks(ENTRY) {
        let settle = |id: &ReservationId| {
            let operation = operation(id)?;
            Ok(Command::Settle(Settle::new(*id, operation, actual)))
        };
        apply(&mut run, &part.iter().map(settle).collect::<Result<Vec<_>, Box<dyn Error>>>()?)?;
    }
    let remembered = before.each(&run, count, "reservations, remembered")?;
    Ok(([reserved, started, remembered], run))
}

fn main() -> Result<(), Box<dyn Error>> {
    let count = count_from_arguments(1_000_000)?;
    let numbers_of_users = match std::env::args().nth(2) {
        Some(users) => vec![users.parse::<std::num::NonZeroU64>()?.get()],
        None => vec![FEW_USERS, MANY_USERS],
    };
    for users in numbers_of_users {
        let (_, mut run) = measure(users, count)?;
        run.pass(1_061_000);
        live::show(&run, "forgotten")?;
    }
    Ok(())
}
