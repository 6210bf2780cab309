//! Tells a stall of the machine from a fault, for checks that depend on one of the product's fixed timeouts.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};

const TICK: Duration = Duration::from_millis(10);

/// A thread that only sleeps wakes up sooner than this, even on busy cores.
const STALL: Duration = Duration::from_millis(250);

const TRIES_MAX: usize = 3;

/// Runs `check`. If it panics and this process itself stood still meanwhile, that try does not count, and it runs again.
pub fn check_without_stall(mut check: impl FnMut()) {
    for _ in 1..TRIES_MAX {
        let (running, ended) = channel();
        let watcher = std::thread::spawn(move || has_stalled_until(&ended));
        let checked = catch_unwind(AssertUnwindSafe(&mut check));
        drop(running);
        match checked {
            Ok(()) => return,
            Err(_) if watcher.join().unwrap() => {
                eprintln!("the machine has stalled, so the check begins again")
            }
            Err(panic) => resume_unwind(panic),
        }
    }
    check();
}

fn has_stalled_until(ended: &Receiver<()>) -> bool {
    let mut last = Instant::now();
    loop {
        let has_ended = ended.recv_timeout(TICK) != Err(RecvTimeoutError::Timeout);
        let has_stalled = std::mem::replace(&mut last, Instant::now()).elapsed() >= STALL;
        if has_stalled || has_ended {
            return has_stalled;
        }
    }
}
