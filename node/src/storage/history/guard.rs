//! Protects the node from failures of sled. Errors and panics become [`HistoryError`]. Before a panic aborts the process,
//! a hook writes a marker file.

use std::cell::Cell;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Once;

use parking_lot::Mutex;

use super::record::HistoryRecord;

/// Why the history index cannot answer, or why the node dropped it.
#[derive(Clone, Debug, thiserror::Error)]
pub enum HistoryError {
    /// The index is closed or removed, or there is none until the next start.
    #[error("the history index is not available: {0}")]
    Unavailable(String),
    /// sled returned an error, panicked, or returned damaged data.
    #[error("the history index has failed: {0}")]
    Failed(String),
}

impl From<sled::Error> for HistoryError {
    fn from(error: sled::Error) -> Self {
        Self::Failed(error.to_string())
    }
}

impl From<io::Error> for HistoryError {
    fn from(error: io::Error) -> Self {
        Self::Failed(error.to_string())
    }
}

thread_local! {
    static INSIDE: Cell<bool> = const { Cell::new(false) };
}

/// The marker files that the hook writes.
static MARKERS: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());
static HOOK: Once = Once::new();

/// Runs a function that calls sled, and turns a panic into an error.
pub(super) fn catch_panics<T>(run: impl FnOnce() -> Result<T, HistoryError>) -> Result<T, HistoryError> {
    let before = INSIDE.replace(true);
    let result = catch_unwind(AssertUnwindSafe(run));
    INSIDE.set(before);
    result.unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message");
        Err(HistoryError::Failed(format!("panic: {text}")))
    })
}

/// Installs a hook: a panic inside the index, on any thread, writes a file at `marker` before the process aborts.
pub(super) fn mark_panics(marker: &Path) {
    MARKERS.lock().push(marker.to_owned());
    HOOK.call_once(|| {
        let previous = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            if INSIDE.get() || is_sled_thread() {
                for marker in MARKERS.lock().iter() {
                    // The process is about to end, so an error cannot be handled.
                    let _ = std::fs::write(marker, b"sled panicked\n");
                }
            }
            previous(panic);
        }));
    });
}

/// For tests: panics during a write of a record whose tenant is named in an environment variable. Has no effect in
/// release builds.
pub(super) fn panic_if_asked(record: &HistoryRecord) {
    if cfg!(debug_assertions)
        && let Ok(tenant) = std::env::var("HOLDFAST_TEST_SLED_PANICS_AT_TENANT")
        && record.tenant == Some(tenant)
    {
        panic!("a test wants sled to panic");
    }
}

/// Forgets a marker's path after its index was closed.
pub(super) fn unmark_panics(marker: &Path) {
    MARKERS.lock().retain(|path| path != marker);
}

/// Whether this is one of sled's own threads, by its name.
fn is_sled_thread() -> bool {
    std::thread::current().name().is_some_and(|name| name.contains("sled"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn a_panic_inside_leaves_the_marker_and_one_outside_does_not() {
        let dir = tempfile::tempdir().unwrap();
        let marker = dir.path().join("suspect");
        mark_panics(&marker);
        let outside = std::thread::spawn(|| panic!("elsewhere"));
        assert!(outside.join().is_err());
        assert!(!marker.exists());
        let error = catch_panics::<()>(|| panic!("within {}", 1)).unwrap_err();
        assert!(error.to_string().contains("within 1"), "{error}");
        assert!(marker.exists());
        unmark_panics(&marker);
    }
}
