//! The runtime of the simulator and of tests on virtual time. One seed gives one history.
//!
//! - All tasks run on the thread of `block_on`, in the order in which they were woken.
//! - Time stands still while a task can run. Then it jumps to the next timer.
//! - All random numbers come from the seed.
//!
//! Tokio's paused clock would not do. Its timers round up to 1 ms, which hides races, and its watch channel wakes receivers in a
//! random order. Tokio's other channels and its mutex need no Tokio runtime and keep their order, so this runtime uses them.

mod executor;
mod join;
#[cfg(test)]
mod tests;
mod time;
mod watch;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use openraft_rt::{AsyncRuntime, Instant, OptionalSend};
use openraft_rt_tokio::{TokioMpsc, TokioMutex, TokioOneshot};
use rand_chacha::ChaCha8Rng;

use crate::executor::Executor;
pub use crate::join::{JoinError, JoinHandle};
pub use crate::time::{SimInstant, Sleep, Timeout, TimeoutError};
pub use crate::watch::{SimWatch, SimWatchReceiver, SimWatchSender};

/// The runtime. Its tasks live until they end or the runtime is dropped. The functions of [`AsyncRuntime`] panic outside `block_on`.
pub struct SimRuntime {
    executor: Arc<Executor>,
}

impl SimRuntime {
    /// A runtime whose random numbers come from `seed`.
    pub fn with_seed(seed: u64) -> Self {
        SimRuntime { executor: Arc::new(Executor::new(seed)) }
    }

    /// A hash of which task has run at which time so far.
    pub fn hash_schedule(&self) -> u64 {
        self.executor.hash_schedule()
    }
}

impl Drop for SimRuntime {
    fn drop(&mut self) {
        self.executor.drop_tasks();
    }
}

impl std::fmt::Debug for SimRuntime {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SimRuntime")
    }
}

impl AsyncRuntime for SimRuntime {
    type JoinError = JoinError;
    type JoinHandle<T: OptionalSend + 'static> = JoinHandle<T>;
    type Sleep = Sleep;
    type Instant = SimInstant;
    type TimeoutError = TimeoutError;
    type Timeout<O, F: Future<Output = O> + OptionalSend> = Timeout<F>;
    type ThreadLocalRng = ChaCha8Rng;
    type Mpsc = TokioMpsc;
    type Watch = SimWatch;
    type Oneshot = TokioOneshot;
    type Mutex<T: OptionalSend + 'static> = TokioMutex<T>;

    fn spawn<F>(future: F) -> JoinHandle<F::Output>
    where
        F: Future + OptionalSend + 'static,
        F::Output: OptionalSend + 'static,
    {
        join::spawn(future)
    }

    fn sleep(duration: Duration) -> Sleep {
        Sleep::new(SimInstant::now().saturating_add(duration))
    }

    fn sleep_until(deadline: SimInstant) -> Sleep {
        Sleep::new(deadline)
    }

    fn timeout<O, F: Future<Output = O> + OptionalSend>(duration: Duration, future: F) -> Timeout<F> {
        Timeout::new(Self::sleep(duration), future)
    }

    fn timeout_at<O, F: Future<Output = O> + OptionalSend>(deadline: SimInstant, future: F) -> Timeout<F> {
        Timeout::new(Sleep::new(deadline), future)
    }

    fn is_panic(error: &JoinError) -> bool {
        matches!(error, JoinError::Panic)
    }

    fn thread_rng() -> ChaCha8Rng {
        Executor::current().fork_rng()
    }

    fn new(_threads: usize) -> Self {
        Self::with_seed(0)
    }

    /// # Panics
    /// The future can never end, or tasks keep waking each other so that no time passes.
    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        self.executor.block_on(future)
    }

    /// Runs `work` at once. A thread would end at another moment in each run.
    fn spawn_blocking<F, T>(work: F) -> impl Future<Output = io::Result<T>> + Send
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        std::future::ready(Ok(work()))
    }
}
