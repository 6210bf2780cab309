//! Deliberate bugs in the ledger and in the client. The interleavings must find each of them.
//!
//! The product does not contain them. `scripts/mutants` adds a switch for each one to a copy of the sources, and runs [`program`]
//! there.

use std::ops::Range;

use crate::choices::Choices;
use crate::found::{Found, Kind};
use crate::parked::guarded;
use crate::world::play;

pub mod program;
pub mod table;

/// Switches one mutant on for this thread, or all off.
pub type Plant = fn(Option<&'static str>);

/// How a mutant was found.
pub struct Caught {
    /// The first failing world and its first violation.
    pub first: Option<(u64, Found)>,
    /// The number of worlds with each kind of violation.
    pub by_kind: Vec<(Kind, u64)>,
}

/// Simulates worlds with a mutant until one fails, at most all of `worlds`. Then simulates `more` worlds, to see which other checkers
/// find it.
pub fn hunt(plant: Plant, name: &'static str, seed: u64, worlds: Range<u64>, more: u64) -> Caught {
    let mut caught = Caught { first: None, by_kind: Vec::new() };
    let Range { start: mut number, end: mut last } = worlds;
    while number < last {
        let played = guarded(move || {
            plant(Some(name));
            play(&mut Choices::seeded(seed, number), None).found
        });
        let found = played.unwrap_or_else(|panic_message| vec![Found::new(Kind::Assertion, panic_message)]);
        let mut kinds: Vec<_> = found.iter().map(|found| found.kind).collect();
        kinds.sort_unstable();
        kinds.dedup();
        for kind in kinds {
            match caught.by_kind.iter_mut().find(|(known, _)| *known == kind) {
                Some((_, count)) => *count += 1,
                None => caught.by_kind.push((kind, 1)),
            }
        }
        if caught.first.is_none()
            && let Some(found) = found.into_iter().next()
        {
            caught.first = Some((number, found));
            last = (number + 1 + more).min(last);
        }
        number += 1;
    }
    caught.by_kind.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    caught
}
