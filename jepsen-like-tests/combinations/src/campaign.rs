//! Runs many cases, and adds up their verdicts.

use std::collections::BTreeMap;
use std::sync::{OnceLock, mpsc};

use parking_lot::Mutex;
use serde::Serialize;

use crate::case::Case;
use crate::history::History;
use crate::known::{KnownFault, is_known};
use crate::oracle::evidence::Evidence;
use crate::oracle::{Violation, exceptions, judge};
use crate::{situations, world};

/// From this many seeds on, a run must reach every situation.
pub const SEEDS_FOR_SITUATIONS: u64 = 200;
/// From this many seeds on, a run must meet every known fault.
pub const SEEDS_FOR_KNOWN: u64 = 1_000;
/// If its own seeds have not met a known fault, it tries so many with that fault's features.
const SEEDS_FOR_ONE_FAULT: u64 = 300;

/// Runs `parallel` cases at a time. `take_result` gets the seed and the history of each, as they end.
pub fn run_all(
    cases: impl IntoIterator<Item = Case, IntoIter: Send>,
    parallel: usize,
    mut take_result: impl FnMut(u64, Result<History, String>),
) {
    let cases = Mutex::new(cases.into_iter());
    let take_next = || cases.lock().next();
    let (results, received) = mpsc::channel();
    std::thread::scope(|scope| {
        for _ in 0..parallel {
            let results = results.clone();
            scope.spawn(move || {
                while let Some(case) = take_next() {
                    let seed = case.seed;
                    let result = std::panic::catch_unwind(|| world::run(case));
                    drop(
                        results
                            .send((seed, result.unwrap_or_else(|_| Err("the run has panicked".to_owned())))),
                    );
                }
            });
        }
        drop(results);
        for (seed, result) in received {
            take_result(seed, result);
        }
    });
}

/// Runs cases until one has this signature, and returns its history.
pub fn find_signature(
    cases: impl Iterator<Item = Case> + Send,
    parallel: usize,
    signature: &str,
) -> Option<History> {
    let found: OnceLock<History> = OnceLock::new();
    run_all(cases.take_while(|_| found.get().is_none()), parallel, |_, result| {
        let Ok(history) = result else { return };
        if judge(&Evidence::new(&history)).violations.iter().any(|violation| violation.signature == signature)
        {
            found.get_or_init(|| history);
        }
    });
    found.into_inner()
}

/// Runs seeds with the features of a known fault until it occurs.
pub fn provoke(fault: &KnownFault, parallel: usize) -> Option<History> {
    eprintln!("looking for {}", fault.signature);
    let cases =
        (1..=SEEDS_FOR_ONE_FAULT).map(|seed| Case::generate(seed, fault.features.iter().copied().collect()));
    find_signature(cases, parallel, fault.signature)
}

/// The result of all cases. Its JSON is the output of `--json`.
#[derive(Debug, Serialize)]
pub struct Summary {
    pub seeds: u64,
    pub calls: u64,
    /// The violations that are not known, by signature.
    pub violations: BTreeMap<String, Finding>,
    pub known: BTreeMap<String, Finding>,
    /// How many seeds have reached each situation.
    pub situations: BTreeMap<&'static str, u64>,
    /// How often each exception of the oracle was used.
    pub exceptions: BTreeMap<&'static str, u64>,
    /// Why the run proves less than it should. Any entry fails it.
    pub gaps: Vec<String>,
}

#[derive(Debug, Serialize)]
pub struct Finding {
    /// The seeds that had this signature. The example is from the first.
    pub seeds: Vec<u64>,
    pub example: Violation,
}

impl Summary {
    pub fn new() -> Summary {
        Summary {
            seeds: 0,
            calls: 0,
            violations: BTreeMap::new(),
            known: BTreeMap::new(),
            situations: situations::list_all().map(|name| (name, 0)).collect(),
            exceptions: exceptions::ALL.iter().map(|exception| (exception.name, 0)).collect(),
            gaps: Vec::new(),
        }
    }

    /// Judges a history. Returns all its violations.
    pub fn add(&mut self, history: &History) -> Vec<Violation> {
        let evidence = Evidence::new(history);
        let verdict = judge(&evidence);
        self.seeds += 1;
        self.calls += history.calls.len() as u64;
        for situation in situations::list_reached(&evidence) {
            *self.situations.entry(situation).or_default() += 1;
        }
        for (exception, count) in verdict.exceptions {
            *self.exceptions.entry(exception).or_default() += count;
        }
        for violation in &verdict.violations {
            let findings =
                if is_known(&violation.signature) { &mut self.known } else { &mut self.violations };
            let finding = findings
                .entry(violation.signature.clone())
                .or_insert_with(|| Finding { seeds: Vec::new(), example: violation.clone() });
            if finding.seeds.last() != Some(&history.case.seed) {
                finding.seeds.push(history.case.seed);
            }
        }
        verdict.violations
    }

    /// Notes what a long run with the seeds' own features should have met. `still_occurs` looks for a known fault that it has not.
    pub fn demand_coverage(
        &mut self,
        known_faults: &[KnownFault],
        still_occurs: impl Fn(&KnownFault) -> bool,
    ) {
        if self.seeds >= SEEDS_FOR_SITUATIONS {
            for (situation, _) in self.situations.iter().filter(|(_, seeds)| **seeds == 0) {
                self.gaps.push(format!("no seed has reached this situation: {situation}"));
            }
        }
        if self.seeds >= SEEDS_FOR_KNOWN {
            for fault in known_faults {
                if !self.known.contains_key(fault.signature) && !still_occurs(fault) {
                    self.gaps.push(format!(
                        "no seed has met {}; if it is fixed, remove it from known.rs",
                        fault.signature
                    ));
                }
            }
        }
    }

    pub fn passes(&self) -> bool {
        self.violations.is_empty() && self.gaps.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_run_fails_for_what_it_has_not_met() {
        let known_faults =
            [KnownFault { signature: "at_rest/held", description: "a hold stays", features: &[] }];
        let count_gaps = |seeds, still_occurs: bool| {
            let mut summary = Summary { seeds, ..Summary::new() };
            summary.demand_coverage(&known_faults, |_| still_occurs);
            assert_eq!(summary.passes(), summary.gaps.is_empty());
            summary.gaps.len()
        };
        let situations = situations::list_all().count();
        assert_eq!([199, 200, 1_000].map(|seeds| count_gaps(seeds, false)), [0, situations, situations + 1]);
        assert_eq!(count_gaps(1_000, true), situations);
    }
}
