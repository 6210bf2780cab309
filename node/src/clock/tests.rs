#![allow(clippy::unwrap_used)]
use std::sync::atomic::{AtomicU64, Ordering};

use holdfast_sim_runtime::SimRuntime;

use super::*;

const BOUNDS: ClockBounds = ClockBounds { off_ms_max: 500, sample_age_max: Duration::from_millis(400) };
const HOUR_MS: u64 = 3_600_000;
const ALL: [u64; 3] = [1, 2, 3];
type Now = <SimRuntime as AsyncRuntime>::Instant;

/// A clock that tests set by hand. It does not advance by itself.
struct HandClock {
    now_ms: AtomicU64,
    uptime_ms: AtomicU64,
}

impl HandClock {
    fn set(&self, now_ms: u64) {
        self.now_ms.store(now_ms, Ordering::SeqCst);
    }
}

impl Clock for HandClock {
    fn now_ms(&self) -> u64 {
        self.now_ms.load(Ordering::SeqCst)
    }

    fn uptime(&self) -> Option<Duration> {
        Some(Duration::from_millis(self.uptime_ms.load(Ordering::SeqCst)))
    }
}

fn guard(at_ms: u64) -> (Arc<HandClock>, StampClock<SimRuntime>) {
    let clock = Arc::new(HandClock { now_ms: AtomicU64::new(at_ms), uptime_ms: AtomicU64::new(0) });
    (clock.clone(), StampClock::new(clock, BOUNDS))
}

fn run(test: impl Future<Output = ()>) {
    SimRuntime::with_seed(1).block_on(test);
}

fn stamp(guard: &StampClock<SimRuntime>, voters: &[u64]) -> Result<u64, ClockFault> {
    guard.stamp(1, voters, 0, false)
}

fn off(by_ms: i64) -> Result<u64, ClockFault> {
    Err(ClockFault::Off { node_id: 1, by_ms })
}

#[test]
fn nothing_is_stamped_without_a_quorum_of_fresh_clocks() {
    run(async {
        let (_, guard) = guard(10_000);
        assert_eq!(stamp(&guard, &ALL), Err(ClockFault::NoQuorum { known: 1, needed: 2 }));
        guard.observe(2, 10_010, Now::now());
        assert_eq!(stamp(&guard, &ALL), Ok(10_000));
        SimRuntime::sleep(Duration::from_millis(401)).await;
        assert_eq!(stamp(&guard, &ALL), Err(ClockFault::NoQuorum { known: 1, needed: 2 }));
        // A single node is a quorum.
        assert!(stamp(&guard, &[1]).is_ok());
    });
}

#[test]
fn a_step_of_one_clock_is_seen_either_way_with_the_next_clocks_of_the_others() {
    run(async {
        for step in [-11_000i64, 11_000] {
            let (clock, guard) = guard(100_000);
            guard.observe(2, 100_000, Now::now());
            guard.observe(3, 100_000, Now::now());
            assert_eq!(stamp(&guard, &ALL), Ok(100_000));
            clock.set(100_000u64.saturating_add_signed(step));
            // The others may have stepped too.
            assert_eq!(stamp(&guard, &ALL), Err(ClockFault::NoQuorum { known: 1, needed: 2 }));
            SimRuntime::sleep(Duration::from_millis(1)).await;
            guard.observe(2, 100_001, Now::now());
            guard.observe(3, 100_001, Now::now());
            assert_eq!(stamp(&guard, &ALL), off(step - 1));
            assert_eq!(guard.stamp(1, &ALL, 0, true), Ok(100_001), "by the others' clocks, if it must");
        }
    });
}

#[test]
fn a_clock_off_the_median_does_not_stamp_and_one_bad_member_does_not_matter() {
    run(async {
        let (_, guard) = guard(50_000);
        guard.observe(2, 50_100, Now::now());
        guard.observe(3, 9_000_000, Now::now());
        assert_eq!(stamp(&guard, &ALL), Ok(50_000));
        guard.observe(2, 52_000, Now::now());
        assert_eq!(stamp(&guard, &ALL), off(-2_000));
    });
}

#[test]
fn the_ledgers_time_decides_between_two_clocks() {
    run(async {
        for (own_ms, other_ms) in [(0, 8 * HOUR_MS), (8 * HOUR_MS, 0)] {
            let begin_ms = 100 * HOUR_MS;
            let (_, guard) = guard(begin_ms + own_ms);
            guard.adopt((begin_ms, 0));
            guard.observe(2, begin_ms + other_ms, Now::now());
            match own_ms {
                0 => {
                    assert_eq!(stamp(&guard, &ALL), Ok(begin_ms));
                    assert_eq!(guard.off_ms(1, &ALL), Ok(0), "the right clock is not blamed");
                }
                _ => assert_eq!(stamp(&guard, &ALL), off(8 * HOUR_MS as i64)),
            }
        }
    });
}

#[test]
fn two_survivors_with_different_clocks_go_on() {
    run(async {
        // Neither clock is within the bound of the ledger's time.
        let (_, guard) = guard(100_600);
        guard.adopt((100_000, 0));
        guard.observe(2, 99_400, Now::now());
        assert_eq!(stamp(&guard, &ALL), Ok(100_000));
    });
}

#[test]
fn a_step_of_all_clocks_is_not_followed_until_it_is_confirmed() {
    run(async {
        let begin_ms = 100 * HOUR_MS;
        let (clock, guard) = guard(begin_ms);
        let others = |at_ms| {
            for id in &ALL[1..] {
                guard.observe(*id, at_ms, Now::now());
            }
        };
        others(begin_ms);
        assert_eq!(stamp(&guard, &ALL), Ok(begin_ms));
        let wrong_ms = begin_ms + 8 * HOUR_MS;
        clock.set(wrong_ms);
        assert!(stamp(&guard, &ALL).is_err(), "the others' clocks are not known yet");
        others(wrong_ms);
        assert_eq!(stamp(&guard, &ALL), Ok(begin_ms));
        SimRuntime::sleep(Duration::from_millis(100)).await;
        clock.set(wrong_ms + 100);
        assert_eq!(stamp(&guard, &ALL), Ok(begin_ms + 100), "the time goes on");
        assert_eq!(guard.now_ms(), begin_ms + 100);
        assert_eq!(guard.unconfirmed_ms(1, &ALL), Some(8 * HOUR_MS));
        assert_eq!(guard.far_ahead_ms(), Some(8 * HOUR_MS));
        guard.accept(guard.clocks_ms(1, &ALL).unwrap(), begin_ms);
        assert_eq!(stamp(&guard, &ALL), Ok(wrong_ms + 100));
        assert_eq!((guard.unconfirmed_ms(1, &ALL), guard.far_ahead_ms()), (None, None));
    });
}

#[test]
fn a_new_leader_accepts_the_clocks_before_its_first_stamp() {
    run(async {
        // The book is that of an old backup.
        let (book_ms, now_ms) = (HOUR_MS, 3 * 366 * 24 * HOUR_MS);
        let (_, held) = guard(now_ms);
        assert_eq!(held.stamp(1, &[1], book_ms, false), Ok(book_ms));
        let (_, accepted) = guard(now_ms);
        accepted.accept(accepted.clocks_ms(1, &[1]).unwrap(), book_ms);
        assert_eq!(accepted.stamp(1, &[1], book_ms, false), Ok(now_ms));
    });
}

#[test]
fn a_member_whose_clock_did_not_step_with_the_others_leads_on() {
    run(async {
        let begin_ms = 100 * HOUR_MS;
        for (own, others, stamped) in
            [(0, [8, 8], Ok(begin_ms)), (8, [8, 0], off(8 * HOUR_MS as i64)), (8, [8, 8], Ok(begin_ms))]
        {
            let (_, guard) = guard(begin_ms + own * HOUR_MS);
            guard.adopt((begin_ms, 0));
            for (id, hours) in [2, 3].into_iter().zip(others) {
                guard.observe(id, begin_ms + hours * HOUR_MS, Now::now());
            }
            assert_eq!(stamp(&guard, &ALL), stamped);
        }
    });
}

#[test]
fn a_machine_that_was_suspended_is_no_step() {
    run(async {
        let begin_ms = 100 * HOUR_MS;
        let (clock, guard) = guard(begin_ms);
        assert_eq!(stamp(&guard, &[1]), Ok(begin_ms));
        clock.set(begin_ms + 8 * HOUR_MS);
        clock.uptime_ms.store(8 * HOUR_MS, Ordering::SeqCst);
        assert_eq!(stamp(&guard, &[1]), Ok(begin_ms + 8 * HOUR_MS));
    });
}

#[test]
fn after_a_restart_the_ledgers_time_comes_from_who_knows_it_best() {
    run(async {
        let begin_ms = 100 * HOUR_MS;
        let now_ms = begin_ms + 8 * HOUR_MS;
        // All members were stopped, for example over a weekend.
        let (_, alone) = guard(now_ms);
        assert_eq!(alone.stamp(1, &[1], begin_ms, false), Ok(now_ms));
        // A member that kept running.
        let (_, told) = guard(now_ms);
        told.learn((begin_ms, 0));
        assert_eq!(told.stamp(1, &[1], begin_ms, false), Ok(begin_ms));
        // This node has a stored note about its clock, and the clock is still wrong.
        let (_, noted) = guard(now_ms);
        noted.resume(8 * HOUR_MS);
        assert_eq!(noted.stamp(1, &[1], begin_ms, false), Ok(begin_ms));
        // The clock was corrected meanwhile.
        let (_, corrected) = guard(begin_ms + 1_000);
        corrected.resume(8 * HOUR_MS);
        assert_eq!(corrected.stamp(1, &[1], begin_ms, false), Ok(begin_ms + 1_000));
    });
}

#[test]
fn stamps_never_go_back() {
    run(async {
        let (clock, guard) = guard(50_000);
        assert_eq!(stamp(&guard, &[1]), Ok(50_000));
        clock.set(49_700);
        assert_eq!(stamp(&guard, &[1]), Ok(50_000));
        SimRuntime::sleep(Duration::from_millis(600)).await;
        clock.set(50_300);
        assert_eq!(
            stamp(&guard, &[1]),
            Ok(50_540),
            "it goes on, a little slower, until the clock has caught up"
        );
        SimRuntime::sleep(Duration::from_millis(3_000)).await;
        clock.set(53_300);
        assert_eq!(stamp(&guard, &[1]), Ok(53_300));
    });
}

#[test]
fn samples_age_with_the_monotonic_clock() {
    run(async {
        let (clock, guard) = guard(50_000);
        guard.observe(2, 50_050, Now::now());
        SimRuntime::sleep(Duration::from_millis(300)).await;
        clock.set(50_300);
        let sample = guard.samples()[&2];
        assert_eq!((sample.offset_ms, sample.age), (50, Duration::from_millis(300)));
    });
}

#[test]
fn a_delay_in_either_direction_is_no_offset() {
    run(async {
        let (clock, guard) = guard(50_000);
        let sent = Now::now();
        SimRuntime::sleep(Duration::from_millis(450)).await;
        clock.set(50_450);
        for (read_ms, offset_ms) in [(50_000, 0), (50_450, 0), (51_050, 600), (49_400, -600)] {
            guard.observe(2, read_ms, sent);
            assert_eq!(guard.samples()[&2], ClockSample { offset_ms, age: Duration::ZERO });
        }
    });
}
