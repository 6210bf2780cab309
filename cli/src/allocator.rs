//! Settings of the allocator for a large heap. With its defaults, mimalloc pauses the thread that applies entries for a time that
//! grows with the heap. The ledger's example `entry_times` uses this file too, so that it measures what a node does.
//!
//! The feature `no_thp` turns transparent huge pages off. Otherwise Linux fills each partly used huge page again within minutes, and
//! a process keeps the largest size that its heap ever had. `MIMALLOC_ALLOW_THP=1` turns them on.
//!
//! zstd uses this allocator too. The C library's allocator would keep zstd's freed buffers in each of its arenas, up to eight for a core.

use std::ffi::c_long;
use std::time::Duration;

use mimalloc::{option_set, sys};

/// A thread regularly visits all of its pages that have free blocks. So it keeps at most this many such pages of each block size. It
/// finds the others when it needs them.
const PAGES_KEPT_MAX: c_long = 64;

/// How often free memory goes back to the system.
const RETURN_INTERVAL: Duration = Duration::from_secs(5);

/// The smallest piece of free memory that goes back. With larger pieces, a few rows keep most of the heap resident.
const RETURN_KIB_MIN: c_long = 64;

/// After this time, any thread that allocates returns all free memory itself. That happens only if the thread for it is late.
const RETURN_LATE_MS: c_long = 60_000;

/// Bounds the allocator's work in each call, and starts a thread that returns free memory to the system.
///
/// # Errors
/// The thread cannot be started.
pub fn keep_pauses_short() -> std::io::Result<()> {
    std::thread::Builder::new().name("free-memory".into()).spawn(|| {
        loop {
            std::thread::sleep(RETURN_INTERVAL);
            mimalloc::collect(true);
        }
    })?;
    option_set(sys::mi_option_page_max_reclaim, PAGES_KEPT_MAX);
    option_set(sys::mi_option_arena_purge_min_size, RETURN_KIB_MIN);
    option_set(sys::mi_option_purge_delay, RETURN_LATE_MS);
    option_set(sys::mi_option_arena_purge_mult, 1);
    Ok(())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn resident_kib() -> u64 {
        let status = std::fs::read_to_string("/proc/self/status").unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
        line.trim().trim_end_matches(" kB").parse().unwrap()
    }

    /// The kernel would take minutes to undo the return, so this test asks whether it may.
    #[test]
    fn huge_pages_are_off() {
        let status = std::fs::read_to_string("/proc/self/status").unwrap();
        assert!(!status.contains("THP_enabled:\t1"), "{status}");
    }

    /// A node's memory must shrink after the book has forgotten many users, also if a few rows stay all over the heap.
    #[test]
    #[ignore = "slow"]
    fn free_memory_goes_back_to_the_system() {
        const BLOCKS: u64 = 256 * 1_024;
        keep_pauses_short().unwrap();
        let mut blocks: Vec<Vec<u8>> = (0..BLOCKS).map(|_| vec![1; 1_024]).collect();
        let with_blocks = resident_kib();
        blocks = std::hint::black_box(blocks).into_iter().step_by(1_024).collect();
        // The wait ends before other threads would return the memory.
        let returned = (0..RETURN_LATE_MS / 150).any(|_| {
            std::thread::sleep(Duration::from_millis(100));
            resident_kib() + BLOCKS / 2 < with_blocks
        });
        assert!(returned, "{with_blocks} KiB before, {} KiB after", resident_kib());
        assert_eq!(blocks.len(), 256);
    }
}
