//! Runs the tasks in turn, and moves the clock when none can run.
//!
//! No lock is held while a future is polled or dropped, since either may spawn tasks and set timers.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

use crate::time::{Clock, SimInstant};

/// After so many turns at one instant, the tasks count as a busy loop.
const TURNS_AT_ONE_INSTANT_MAX: u32 = 1_000_000;

thread_local! {
    static CURRENT: RefCell<Option<Arc<Executor>>> = const { RefCell::new(None) };
}

type RunQueue = Mutex<VecDeque<Arc<Ticket>>>;

/// A task's entry in the run queue, and its waker.
struct Ticket {
    task_id: u64,
    is_queued: AtomicBool,
    queue: Arc<RunQueue>,
}

impl Wake for Ticket {
    fn wake(self: Arc<Self>) {
        if !self.is_queued.swap(true, Ordering::Relaxed) {
            self.queue.lock().push_back(self.clone());
        }
    }
}

pub(crate) struct Executor {
    pub(crate) clock: Mutex<Clock>,
    queue: Arc<RunQueue>,
    /// The spawned tasks that have not ended, except the one that runs.
    tasks: Mutex<BTreeMap<u64, BoxFuture<'static, ()>>>,
    next_task_id: AtomicU64,
    rng: Mutex<ChaCha8Rng>,
    schedule: Mutex<DefaultHasher>,
}

/// Makes an executor the current one of its thread, for as long as this value lives.
struct Scope {
    outer: Option<Arc<Executor>>,
}

impl Scope {
    fn enter(executor: &Arc<Executor>) -> Scope {
        Scope { outer: CURRENT.replace(Some(executor.clone())) }
    }
}

impl Drop for Scope {
    fn drop(&mut self) {
        CURRENT.set(self.outer.take());
    }
}

impl Executor {
    pub(crate) fn new(seed: u64) -> Executor {
        Executor {
            clock: Mutex::default(),
            queue: Arc::default(),
            tasks: Mutex::default(),
            next_task_id: AtomicU64::new(0),
            rng: Mutex::new(ChaCha8Rng::seed_from_u64(seed)),
            schedule: Mutex::default(),
        }
    }

    pub(crate) fn current() -> Arc<Executor> {
        CURRENT.with_borrow(Option::clone).expect("the simulated runtime is used outside its `block_on`")
    }

    pub(crate) fn fork_rng(&self) -> ChaCha8Rng {
        ChaCha8Rng::from_rng(&mut *self.rng.lock())
    }

    pub(crate) fn hash_schedule(&self) -> u64 {
        self.schedule.lock().finish()
    }

    pub(crate) fn spawn(&self, task: BoxFuture<'static, ()>) {
        self.tasks.lock().insert(self.queue_new_task(), task);
    }

    fn queue_new_task(&self) -> u64 {
        let task_id = self.next_task_id.fetch_add(1, Ordering::Relaxed);
        Arc::new(Ticket { task_id, is_queued: AtomicBool::new(false), queue: self.queue.clone() }).wake();
        task_id
    }

    pub(crate) fn block_on<F: Future>(self: &Arc<Self>, future: F) -> F::Output {
        let _scope = Scope::enter(self);
        let mut main = pin!(future);
        let main_id = self.queue_new_task();
        let mut turns: u32 = 0;
        loop {
            let next = self.queue.lock().pop_front();
            let Some(ticket) = next else {
                self.advance_clock();
                turns = 0;
                continue;
            };
            turns += 1;
            assert!(
                turns < TURNS_AT_ONE_INSTANT_MAX,
                "a busy loop: tasks wake each other, and no time passes"
            );
            let task_id = ticket.task_id;
            let now: SimInstant = self.clock.lock().now();
            (task_id, now).hash(&mut *self.schedule.lock());
            ticket.is_queued.store(false, Ordering::Relaxed);
            let waker = Waker::from(ticket);
            let mut context = Context::from_waker(&waker);
            if task_id != main_id {
                self.poll_task(task_id, &mut context);
            } else if let Poll::Ready(output) = main.as_mut().poll(&mut context) {
                return output;
            }
        }
    }

    fn poll_task(&self, task_id: u64, context: &mut Context<'_>) {
        // A task that has ended can still be woken.
        let Some(mut task) = self.tasks.lock().remove(&task_id) else { return };
        if task.as_mut().poll(context).is_pending() {
            self.tasks.lock().insert(task_id, task);
        }
    }

    fn advance_clock(&self) {
        let due = self.clock.lock().advance();
        assert!(!due.is_empty(), "a deadlock: no task can run, and no timer is set");
        for waker in due {
            waker.wake();
        }
    }

    /// Frees the memory of all tasks. They refer to the executor, so nothing else would drop them.
    pub(crate) fn drop_tasks(self: &Arc<Self>) {
        let _scope = Scope::enter(self);
        loop {
            let Some(task) = self.tasks.lock().pop_first() else { break };
            drop(task);
        }
        self.queue.lock().clear();
    }
}
