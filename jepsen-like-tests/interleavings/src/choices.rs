//! The source of all random choices in a world. They come from a seeded generator, or from the tape of an earlier run.

use std::sync::Arc;

use parking_lot::Mutex;
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use crate::seed;

/// A source of choices that records them.
pub struct Choices {
    source: Source,
    recorded: Vec<u32>,
    copy: Option<Copied>,
}

/// A copy of the choices. It stays available if the thread panics.
pub type Copied = Arc<Mutex<Vec<u32>>>;

enum Source {
    Seeded(Box<ChaCha8Rng>),
    /// After the end of the tape every choice is 0, which never causes a fault.
    Tape(std::vec::IntoIter<u32>),
}

impl Choices {
    /// The choices of world `number` under a seed.
    pub fn seeded(seed: u64, number: u64) -> Self {
        Choices {
            source: Source::Seeded(Box::new(seed::stream(seed, "interleaving", number))),
            recorded: Vec::new(),
            copy: None,
        }
    }

    /// Repeats the choices of a tape, which may be shortened.
    pub fn replay(tape: Vec<u32>) -> Self {
        Choices { source: Source::Tape(tape.into_iter()), recorded: Vec::new(), copy: None }
    }

    /// Copies every choice to `copy`.
    #[must_use]
    pub fn copied_to(self, copy: &Copied) -> Self {
        Choices { copy: Some(Arc::clone(copy)), ..self }
    }

    /// A number below `bound`. For a bound of 0 or 1 it is 0 and not recorded.
    pub fn below(&mut self, bound: u32) -> u32 {
        if bound < 2 {
            return 0;
        }
        let drawn = match &mut self.source {
            Source::Seeded(rng) => rng.random_range(0..bound),
            Source::Tape(tape) => tape.next().unwrap_or(0).min(bound - 1),
        };
        self.recorded.push(drawn);
        if let Some(copy) = &self.copy {
            copy.lock().push(drawn);
        }
        drawn
    }

    /// An index of a list with this length.
    pub fn index(&mut self, length: usize) -> usize {
        self.below(u32::try_from(length).unwrap_or(u32::MAX)) as usize
    }

    /// True with this probability; false if the choice is 0.
    pub fn chance(&mut self, percent: u32) -> bool {
        percent > 0 && self.below(100) >= 100u32.saturating_sub(percent)
    }

    /// A random number for a client's pauses.
    pub fn spread(&mut self) -> u64 {
        u64::from(self.below(1 << 10))
    }

    /// The choices so far.
    pub fn into_tape(self) -> Vec<u32> {
        self.recorded
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tape_repeats_what_was_drawn_and_ends_in_zeros() {
        let draw = |choices: &mut Choices| [choices.below(100), choices.below(7), choices.below(1)];
        let mut seeded = Choices::seeded(3, 9);
        let drawn = draw(&mut seeded);
        let tape = seeded.into_tape();
        assert_eq!(tape.len(), 2, "no choice is not recorded");
        let mut replayed = Choices::replay(tape);
        assert_eq!(draw(&mut replayed), drawn);
        assert_eq!(draw(&mut replayed), [0, 0, 0]);
        assert!(!replayed.chance(99));
    }
}
