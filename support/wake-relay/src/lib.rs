//! Polls a future again at once if it has woken itself.
//!
//! The two halves of a connection in hyper wake each other even within one task. Tokio treats that as a yield: it puts the task
//! at the end of its queue, and wakes another thread for it.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use parking_lot::Mutex;

/// Rounds of one poll, before other tasks may run.
const ROUNDS_MAX: usize = 8;

/// Runs a future with a relay of its own.
pub fn relay_wakes<F: Future + Unpin>(mut future: F) -> impl Future<Output = F::Output> {
    let relay = WakeRelay::default();
    std::future::poll_fn(move |task| relay.poll(task, |context| Pin::new(&mut future).poll(context)))
}

/// Passes a wake-up on to the task only if the task waits. While it polls, it makes another round instead.
pub struct WakeRelay {
    state: Arc<SharedState>,
    /// Wakes `state`.
    waker: Waker,
}

struct SharedState(Mutex<TaskState>);

enum TaskState {
    Polls,
    Woken,
    Waits(Waker),
}

impl Wake for SharedState {
    fn wake(self: Arc<Self>) {
        let before = std::mem::replace(&mut *self.0.lock(), TaskState::Woken);
        if let TaskState::Waits(task) = before {
            task.wake();
        }
    }
}

impl Default for WakeRelay {
    fn default() -> Self {
        let state = Arc::new(SharedState(Mutex::new(TaskState::Polls)));
        WakeRelay { waker: Arc::clone(&state).into(), state }
    }
}

impl WakeRelay {
    /// Forgets earlier wake-ups, and returns the context for the next poll.
    pub fn begin_round(&self) -> Context<'_> {
        *self.state.0.lock() = TaskState::Polls;
        Context::from_waker(&self.waker)
    }

    /// Whether a wake-up has come since the last round began.
    pub fn is_woken(&self) -> bool {
        matches!(*self.state.0.lock(), TaskState::Woken)
    }

    /// Calls `round` until it is ready, or has to wait.
    pub fn poll<T>(&self, task: &Context<'_>, mut round: impl FnMut(&mut Context<'_>) -> Poll<T>) -> Poll<T> {
        for _ in 0..ROUNDS_MAX {
            if let Poll::Ready(found) = round(&mut self.begin_round()) {
                return Poll::Ready(found);
            }
            let mut state = self.state.0.lock();
            if matches!(*state, TaskState::Polls) {
                *state = TaskState::Waits(task.waker().clone());
                return Poll::Pending;
            }
        }
        task.waker().wake_by_ref();
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_task_is_woken_only_from_outside_or_after_many_rounds() {
        for (own_wakes, rounds_expected) in [(0, 1), (2, 3), (100, ROUNDS_MAX)] {
            let task = WakeRelay::default();
            let relay = WakeRelay::default();
            let mut rounds = 0;
            let polled = relay.poll::<()>(&task.begin_round(), |context| {
                rounds += 1;
                if rounds <= own_wakes {
                    context.waker().wake_by_ref();
                }
                Poll::Pending
            });
            assert_eq!((polled, rounds), (Poll::Pending, rounds_expected));
            assert_eq!(task.is_woken(), rounds == ROUNDS_MAX);
            relay.waker.wake_by_ref();
            assert!(task.is_woken());
        }
    }
}
