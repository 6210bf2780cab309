//! The heap does not grow by users that come once. This test needs a process of its own,
//! because it counts all allocations of the process.
#![allow(clippy::unwrap_used)]

#[allow(dead_code)]
#[path = "../examples/forgetting_memory.rs"]
mod example;

#[test]
fn memory_comes_back_after_users_that_were_seen_once() {
    for end in [example::End::Release, example::End::Settle] {
        let (before, after) = example::measure(60_000, end).unwrap();
        assert!(after <= before + before / 10, "{end:?}: {before} bytes before, {after} after");
    }
}
