//! A long random log must always give the same book. Members of all releases apply the same log side by side, so answers,
//! events, digests and snapshots under a released rules version never change.
//!
//! `sums.txt` has the sums of each rules version, from the release that brought it. `scripts/record/sums` adds those of a new
//! release. So the log of a released version must never change.

mod log;
mod recorded;
mod sum;

#[allow(dead_code)]
#[path = "../../../ledger/tests/model/epochs.rs"]
mod epochs;
#[allow(dead_code)]
#[path = "../../../ledger/tests/model/plans.rs"]
mod plans;

use holdfast_ledger::rules::RULES_VERSION_MAX;

use log::Log;

/// The sums of a log after each of its parts.
fn sums(mut log: Log) -> [String; 3] {
    // More plans than are kept.
    log.mixed(900, 9);
    let plans = log.finish_part();
    // More users at one instant than one entry forgets.
    log.crowd(9_000);
    let crowd = log.finish_part();
    // More tenant records than are kept.
    log.records(4_300);
    log.mixed(150, 0);
    [plans, crowd, log.finish_part()]
}

/// A row of `sums.txt`, without the release.
fn row(rules_version: u32, seed: u64) -> String {
    format!("{rules_version} {seed} {}", sums(Log::under(rules_version, seed, 300)).join(" "))
}

#[test]
#[ignore = "slow"]
fn a_long_log_gives_the_same_book_as_in_earlier_releases() {
    let mut newest = 0;
    for line in include_str!("sums.txt").lines().filter(|line| !line.starts_with('#')) {
        let (release, recorded) = line.split_once(' ').unwrap();
        let mut numbers = recorded.split(' ').map(|number| number.parse::<u32>().unwrap());
        let (rules_version, seed) = (numbers.next().unwrap(), numbers.next().unwrap());
        assert_eq!(row(rules_version, seed.into()), recorded, "release {release}");
        newest = rules_version;
    }
    assert!(newest + 1 >= RULES_VERSION_MAX, "a released rules version has no sums: run scripts/record/sums");
}

/// Everything that the book computes follows from its rows: it makes no difference when a member was restored.
#[test]
fn a_long_log_gives_the_same_book_whenever_members_restart() {
    let [seldom, often] = [900, 37].map(|after| sums(Log::under(RULES_VERSION_MAX, 3, after)));
    assert_eq!(seldom, often);
}

#[test]
#[ignore = "no test: prints the sums of the rules versions after HOLDFAST_LOG_AFTER, and of HOLDFAST_LOG_SEEDS further logs"]
fn print_the_sums() {
    let number = |name, default| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    for rules_version in number("HOLDFAST_LOG_AFTER", 0) + 1..=RULES_VERSION_MAX {
        // The logs of version 4 are the oldest.
        let seeds = if rules_version == 4 { vec![1, 2, 5] } else { vec![rules_version] };
        for seed in seeds.into_iter().chain(100..100 + number("HOLDFAST_LOG_SEEDS", 0)) {
            println!("sums: {}", row(rules_version, seed.into()));
        }
    }
}
