//! The deliberate bugs, each with the scenario that must find it. Random faults find them too rarely.

use super::scenario::{acknowledged_and_lost, elected_with_an_old_disk, read_at_a_former_leader};
use super::world::Mutant;
use crate::check::{Finding, Severity};

/// A scenario that finds a deliberate bug.
pub struct Trap {
    /// The bug.
    pub mutant: Mutant,
    /// What happens in the scenario.
    pub what: &'static str,
    /// The checkers find the bug within this many seeds.
    pub seeds_max: u64,
    /// Runs the scenario with a seed, with or without the bug.
    pub run: fn(u64, Option<Mutant>) -> Vec<Finding>,
}

/// One for each bug.
pub static TRAPS: [Trap; 3] = [
    Trap {
        mutant: Mutant::AckBeforeSync,
        what: "all nodes lose power after acknowledgements",
        seeds_max: 1,
        run: acknowledged_and_lost,
    },
    Trap {
        mutant: Mutant::LeaderRestore,
        what: "a leader comes back with an older copy of its disk",
        seeds_max: 1,
        run: elected_with_an_old_disk,
    },
    Trap {
        mutant: Mutant::LeaseRead,
        what: "what a new leader acknowledged is read at the old one",
        // A first election that fails takes longer than the lease.
        seeds_max: 3,
        run: read_at_a_former_leader,
    },
];

impl Trap {
    /// The first seed from `seed` on with which the checkers find the bug, and their findings. `None` if it needs too many.
    pub fn hunt(&self, seed: u64) -> Option<(u64, Vec<Finding>)> {
        let found = |seed: u64| {
            let findings = (self.run)(seed, Some(self.mutant));
            let is_caught = findings.iter().any(|finding| finding.severity == Severity::Violation);
            is_caught.then_some((seed, findings))
        };
        (seed..seed + self.seeds_max).find_map(found)
    }
}
