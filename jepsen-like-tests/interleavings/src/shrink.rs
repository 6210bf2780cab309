//! Shortens a failing simulation, so that it is easier to debug. It searches for a shorter tape that still causes the
//! same kind of violation.

use std::sync::Arc;

use super::choices::{Choices, Copied};
use super::found::{Found, Kind};
use super::parked::guarded;
use super::world::play;

/// The choices of a world, also if an assertion of the ledger fails in it.
pub fn tape_of(seed: u64, number: u64) -> Vec<u32> {
    let copied = Copied::default();
    let copy = Arc::clone(&copied);
    let _ = guarded(move || {
        play(&mut Choices::seeded(seed, number).copied_to(&copy), None);
    });
    copied.lock().clone()
}

/// Simulates the world of a tape. Returns the violations and the choices that were used.
pub fn replay(tape: Vec<u32>) -> (Vec<Found>, Vec<u32>) {
    let used_choices = tape.clone();
    let played = guarded(move || {
        let mut choices = Choices::replay(tape);
        let report = play(&mut choices, None);
        (report.found, choices.into_tape())
    });
    played.unwrap_or_else(|panic_message| (vec![Found::new(Kind::Assertion, panic_message)], used_choices))
}

/// The length of a tape and the sum of its choices.
fn measure(tape: &[u32]) -> (usize, u64) {
    (tape.len(), tape.iter().map(|choice| u64::from(*choice)).sum())
}

/// Shortens a failing tape with at most `attempts` attempts: first removes parts, then sets choices to 0.
pub fn shrink(tape: Vec<u32>, kind: Kind, mut attempts: u32) -> Vec<u32> {
    let mut best = tape;
    // Keeps a candidate if it still fails and is smaller: it is shorter, or has the same length and a lower sum.
    let mut try_candidate = |best: &mut Vec<u32>, candidate: Vec<u32>| {
        if attempts == 0 || candidate == *best {
            return false;
        }
        attempts -= 1;
        let (found, used_choices) = replay(candidate);
        let fails = found.iter().any(|found| found.kind == kind);
        if fails && measure(&used_choices) < measure(best) {
            *best = used_choices;
            return true;
        }
        false
    };
    loop {
        let before = best.clone();

        // Try to remove pieces: first halves, then quarters, down to single choices.
        let mut piece = best.len() / 2;
        while piece > 0 {
            let mut from = 0;
            while from < best.len() {
                let mut candidate = best.clone();
                candidate.drain(from..(from + piece).min(best.len()));
                if !try_candidate(&mut best, candidate) {
                    from += piece;
                }
            }
            piece /= 2;
        }

        // Try to set each remaining choice to 0.
        for at in 0..best.len() {
            if best.get(at).is_some_and(|choice| *choice > 0) {
                let mut candidate = best.clone();
                candidate[at] = 0;
                try_candidate(&mut best, candidate);
            }
        }

        if best == before {
            return best;
        }
    }
}
