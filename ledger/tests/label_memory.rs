//! The heap does not grow by runs that have ended. This test needs a process of its own, because it counts all allocations of the
//! process.
#![allow(clippy::unwrap_used)]

#[allow(dead_code)]
#[path = "../examples/label_memory.rs"]
mod example;

#[test]
#[ignore = "slow"]
fn memory_comes_back_after_runs_have_ended_and_there_is_room_for_many_keys() {
    let (before, after) = example::measure_runs(60_000).unwrap();
    assert!(after <= before + before / 10, "{before} bytes before, {after} after");
    // More than earlier rules versions allow.
    example::measure_keys(70_000, Some(50)).unwrap();
}
