//! Tracks which simulated machine owns the task that runs on this thread. When the task reaches a failpoint, that
//! machine decides what happens.

use std::cell::RefCell;
use std::io;
use std::sync::Arc;
use std::task::Waker;

use super::Point;

/// What a task needs from its machine.
pub(crate) trait Host: Send + Sync {
    /// Whether the machine runs its tasks now. If not, it wakes the task when it does again.
    fn may_run(&self, task: &Waker) -> bool;
    /// The node has reached a failpoint.
    fn reached(self: Arc<Self>, point: Point) -> io::Result<()>;
}

thread_local! {
    /// The machine whose task runs now.
    static HERE: RefCell<Option<Arc<dyn Host>>> = const { RefCell::new(None) };
}

/// The machine whose task runs now. `None` outside of a simulated cluster.
pub(crate) fn current_host() -> Option<Arc<dyn Host>> {
    HERE.with_borrow(Clone::clone)
}

/// Makes a machine the current one until this is dropped.
pub(crate) struct CurrentHostGuard(Option<Arc<dyn Host>>);

impl CurrentHostGuard {
    pub(crate) fn enter(host: Arc<dyn Host>) -> Self {
        CurrentHostGuard(HERE.replace(Some(host)))
    }
}

impl Drop for CurrentHostGuard {
    fn drop(&mut self) {
        drop(HERE.replace(self.0.take()));
    }
}
