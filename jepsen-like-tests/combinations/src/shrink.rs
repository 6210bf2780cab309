//! Turns off the features that a violation does not need.

use crate::campaign::find_signature;
use crate::case::Case;
use crate::case::features::Feature;
use crate::history::History;

/// Runs of each smaller case. A seed does not repeat the timing, so one run may miss the violation.
const RUNS_PER_CASE: usize = 2;

/// Returns the history of the smallest case that still had this signature. `note_progress` gets its number of features.
pub fn shrink(history: History, signature: &str, note_progress: impl Fn(usize)) -> History {
    let seed = history.case.seed;
    let mut smallest = history;
    let features: Vec<Feature> = smallest.case.features.iter().copied().collect();
    remove_features(&features, &mut |removed| {
        let kept = smallest.case.features.iter().copied().filter(|feature| !removed.contains(feature));
        let cases = vec![Case::generate(seed, kept.collect()); RUNS_PER_CASE];
        let Some(history) = find_signature(cases.into_iter(), RUNS_PER_CASE, signature) else { return false };
        note_progress(history.case.features.len());
        smallest = history;
        true
    });
    smallest
}

/// Tries to remove all features at once, and else each half in the same way. `try_without` says whether it has removed them.
fn remove_features(features: &[Feature], try_without: &mut impl FnMut(&[Feature]) -> bool) {
    if features.is_empty() || try_without(features) || features.len() == 1 {
        return;
    }
    let (first, second) = features.split_at(features.len() / 2);
    remove_features(first, try_without);
    remove_features(second, try_without);
}

#[cfg(test)]
mod tests {
    use clap::ValueEnum;

    use super::*;

    #[test]
    fn only_the_features_that_a_violation_needs_are_left() {
        let needed = [Feature::Aliases, Feature::ModelFreezes];
        let mut left = Feature::value_variants().to_vec();
        let mut runs = 0;
        remove_features(Feature::value_variants(), &mut |removed| {
            runs += 1;
            let still_fails = !needed.iter().any(|feature| removed.contains(feature));
            if still_fails {
                left.retain(|feature| !removed.contains(feature));
            }
            still_fails
        });
        assert_eq!(left, needed);
        // Each needed feature costs two runs for each halving.
        let halvings = Feature::value_variants().len().ilog2() + 1;
        assert!(runs <= 1 + 2 * 2 * halvings, "{runs}");
    }
}
