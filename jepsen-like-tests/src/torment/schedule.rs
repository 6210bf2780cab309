//! Draws the faults of a run from its seed.

use rand::RngExt;
use rand::seq::SliceRandom;
use rand_chacha::ChaCha8Rng;

use super::faults::FaultKind;

/// Most faults of a period.
const FAULTS_MAX: usize = 3;

/// One of this number of periods has no faults.
const QUIET_EVERY: u32 = 4;

/// Deals out the kinds of fault. Each occurs once before any of them occurs again.
pub(super) struct Schedule {
    rng: ChaCha8Rng,
    kinds: Vec<FaultKind>,
    /// The kinds that are not yet drawn in this round, shuffled.
    deck: Vec<FaultKind>,
    periods: u64,
}

impl Schedule {
    pub(super) fn new(rng: ChaCha8Rng, kinds: Vec<FaultKind>) -> Self {
        Schedule { rng, kinds, deck: Vec::new(), periods: 0 }
    }

    /// The faults of the next period. The first period always has some.
    pub(super) fn next_mix(&mut self) -> Vec<FaultKind> {
        self.periods += 1;
        if self.kinds.is_empty() || (self.periods > 1 && self.rng.random_range(0..QUIET_EVERY) == 0) {
            return Vec::new();
        }
        let count = self.rng.random_range(1..=FAULTS_MAX);
        let mut mix: Vec<FaultKind> = Vec::new();
        while mix.len() < count {
            let kind = self.draw();
            // A mix has each kind at most once, and some kinds must occur alone. A kind that does not fit returns to
            // the deck, and begins the next mix.
            let fits = !mix.contains(&kind) && (mix.is_empty() || !kind.is_alone());
            if !fits {
                self.deck.push(kind);
                break;
            }
            mix.push(kind);
            if kind.is_alone() {
                break;
            }
        }
        mix
    }

    fn draw(&mut self) -> FaultKind {
        if self.deck.is_empty() {
            self.deck.clone_from(&self.kinds);
            self.deck.shuffle(&mut self.rng);
        }
        self.deck.pop().unwrap_or(FaultKind::KillLeader)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_interleavings::seed;

    fn mixes(seed: u64, kinds: &[FaultKind]) -> Vec<Vec<FaultKind>> {
        let mut schedule = Schedule::new(seed::stream(seed, "torment", 0), kinds.to_vec());
        (0..200).map(|_| schedule.next_mix()).collect()
    }

    #[test]
    fn every_kind_comes_soon_and_a_quarter_of_the_periods_is_quiet() {
        let mixes = mixes(1, FaultKind::ALL);
        assert!(!mixes[0].is_empty());
        let first: Vec<_> = mixes.iter().take(50).flatten().collect();
        assert!(FaultKind::ALL.iter().all(|kind| first.contains(&kind)), "{first:?}");
        let quiet = mixes.iter().filter(|mix| mix.is_empty()).count();
        assert!((30..70).contains(&quiet), "{quiet}");
        assert!(mixes.iter().any(|mix| mix.len() == FAULTS_MAX));
        for mix in &mixes {
            assert!(mix.len() == 1 || !mix.iter().any(|kind| kind.is_alone()), "{mix:?}");
        }
    }

    #[test]
    fn the_seed_decides() {
        assert_eq!(mixes(1, FaultKind::ALL), mixes(1, FaultKind::ALL));
        assert_ne!(mixes(1, FaultKind::ALL), mixes(2, FaultKind::ALL));
        assert!(mixes(1, &[]).iter().all(Vec::is_empty));
        let only = mixes(1, &[FaultKind::Pause]);
        assert!(only.iter().flatten().all(|kind| *kind == FaultKind::Pause));
    }
}
