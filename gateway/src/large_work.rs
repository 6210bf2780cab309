//! Keeps one long step on a large body from delaying the other requests of its thread.

use tokio::runtime::{Handle, RuntimeFlavor};

use crate::limits::LARGE_BODY_BYTES;

/// Does some work on so many bytes. If they are many, another thread takes over the other requests of this thread.
pub(crate) fn run_blocking_if_large<T>(bytes: usize, work: impl FnOnce() -> T) -> T {
    let has_threads = |runtime: Handle| runtime.runtime_flavor() == RuntimeFlavor::MultiThread;
    if bytes >= LARGE_BODY_BYTES && Handle::try_current().is_ok_and(has_threads) {
        tokio::task::block_in_place(work)
    } else {
        work()
    }
}
