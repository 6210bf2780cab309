#![allow(clippy::unwrap_used)]

use std::future::{pending, poll_fn};
use std::task::Poll;

use futures_util::future::join_all;
use openraft_rt::{Watch, WatchReceiver, WatchSender};
use parking_lot::Mutex;
use rand::RngExt;

use super::*;

#[test]
fn openrafts_own_tests_of_a_runtime_pass() {
    openraft_rt::testing::Suite::<SimRuntime>::test_all();
}

/// Tasks sleep for random times, and then all wait for one change. Returns the order of the events, and the hash of the schedule.
fn race(seed: u64) -> (Vec<u32>, u64) {
    let events = Arc::new(Mutex::new(Vec::new()));
    let mut runtime = SimRuntime::with_seed(seed);
    runtime.block_on(async {
        let (sender, receiver) = SimWatch::channel(false);
        let start = |task: u32| {
            let events = events.clone();
            let mut receiver = receiver.clone();
            SimRuntime::spawn(async move {
                let pause = Duration::from_micros(SimRuntime::thread_rng().random_range(0..100));
                SimRuntime::sleep(pause).await;
                events.lock().push(task);
                receiver.changed().await.unwrap();
                events.lock().push(task);
            })
        };
        let tasks: Vec<_> = (0..20).map(start).collect();
        SimRuntime::sleep(Duration::from_millis(1)).await;
        sender.send(true).unwrap();
        join_all(tasks).await;
    });
    (events.lock().clone(), runtime.hash_schedule())
}

#[test]
fn one_seed_gives_one_history() {
    assert_eq!(race(1), race(1));
    assert_ne!(race(1).0, race(2).0);
    assert_ne!(race(1).1, race(2).1);
    assert_eq!(race(1).0[20..], Vec::from_iter(0..20));
}

#[test]
fn time_jumps_exactly_and_a_dropped_timer_does_not_fire() {
    SimRuntime::with_seed(0).block_on(async {
        let began = SimInstant::now();
        let pause = Duration::from_hours(1) + Duration::from_nanos(1);
        assert_eq!(SimRuntime::timeout(Duration::MAX, SimRuntime::sleep(pause)).await, Ok(()));
        assert_eq!(began.elapsed(), pause);
        assert!(Executor::current().clock.lock().advance().is_empty());
    });
}

#[test]
fn a_panic_ends_only_its_task() {
    let result = SimRuntime::with_seed(0).block_on(async { SimRuntime::spawn(async { panic!() }).await });
    assert_eq!(result, Err::<(), _>(JoinError::Panic));
}

#[test]
fn a_dropped_runtime_frees_its_tasks() {
    let memory = Arc::new(());
    let held = memory.clone();
    SimRuntime::with_seed(0).block_on(async {
        drop(SimRuntime::spawn(async move {
            SimRuntime::sleep(Duration::from_secs(2)).await;
            drop(held);
        }));
        SimRuntime::sleep(Duration::from_secs(1)).await;
    });
    assert_eq!(Arc::strong_count(&memory), 1);
}

#[test]
#[should_panic(expected = "a deadlock")]
fn a_wait_without_an_end_fails() {
    SimRuntime::with_seed(0).block_on(pending::<()>());
}

#[test]
#[should_panic(expected = "a busy loop")]
fn a_busy_loop_fails() {
    SimRuntime::with_seed(0).block_on(poll_fn(|context| {
        context.waker().wake_by_ref();
        Poll::<()>::Pending
    }));
}
