//! The memory of a reservation with six legs. This test needs a process of its own, because it counts all allocations of the
//! process.
#![allow(clippy::unwrap_used)]

#[allow(dead_code)]
#[path = "../examples/reservation_memory.rs"]
mod example;

use holdfast_ledger::limits::PATHS_MAX;

#[test]
#[ignore = "slow"]
fn a_reservation_needs_little_memory_however_many_users_there_are() {
    for (users, bytes_max) in [(example::FEW_USERS, 200), (PATHS_MAX as u64 * 9 / 8, 250)] {
        let (bytes, _) = example::measure(users, 60_000).unwrap();
        assert!(bytes.iter().all(|bytes| *bytes <= bytes_max), "{users} users: {bytes:?}");
    }
}
