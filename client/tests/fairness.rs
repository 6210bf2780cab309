//! Waiting tenants get their weighted shares, within the bound that client/FAIRNESS.md proves.

#[allow(dead_code)]
#[path = "../examples/fairness.rs"]
mod example;

use example::{MIXES, traffic};

#[test]
#[ignore = "slow"]
fn what_tenants_get_is_their_share_within_the_proven_bound() {
    for mix in &MIXES {
        for seed in 0..4 {
            let errors = traffic::play(mix, seed, 10_000).unwrap();
            assert!(errors.of_pair_bound <= 1_000, "seed {seed}, {mix:?}: {errors:?}");
            assert!(errors.of_share_bound <= 1_000, "seed {seed}, {mix:?}: {errors:?}");
            assert!(
                errors.share_max > 0,
                "seed {seed}, {mix:?}: no tenant ever differed from its share, so the test measured nothing"
            );
        }
    }
}
