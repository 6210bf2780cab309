//! The virtual clock and its timers.

use std::collections::BTreeMap;
use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures_util::FutureExt;

use crate::executor::Executor;

/// A time on the virtual clock.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq, PartialOrd, Ord)]
pub struct SimInstant(Duration);

impl SimInstant {
    /// The clock does not begin at zero, so that an age can be subtracted from any time.
    const START: SimInstant = SimInstant(Duration::from_hours(365 * 24));

    pub(crate) fn saturating_add(self, duration: Duration) -> SimInstant {
        SimInstant(self.0.saturating_add(duration))
    }
}

impl openraft_rt::Instant for SimInstant {
    fn now() -> SimInstant {
        Executor::current().clock.lock().now()
    }

    fn checked_add(&self, duration: Duration) -> Option<SimInstant> {
        self.0.checked_add(duration).map(SimInstant)
    }

    fn checked_sub(&self, duration: Duration) -> Option<SimInstant> {
        self.0.checked_sub(duration).map(SimInstant)
    }
}

impl Add<Duration> for SimInstant {
    type Output = SimInstant;

    fn add(self, duration: Duration) -> SimInstant {
        SimInstant(self.0 + duration)
    }
}

impl Sub<Duration> for SimInstant {
    type Output = SimInstant;

    fn sub(self, duration: Duration) -> SimInstant {
        SimInstant(self.0 - duration)
    }
}

impl Sub for SimInstant {
    type Output = Duration;

    /// Zero if `earlier` is later, as for the instants of Tokio.
    fn sub(self, earlier: SimInstant) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

impl AddAssign<Duration> for SimInstant {
    fn add_assign(&mut self, duration: Duration) {
        self.0 += duration;
    }
}

impl SubAssign<Duration> for SimInstant {
    fn sub_assign(&mut self, duration: Duration) {
        self.0 -= duration;
    }
}

/// Orders the timers: by deadline, and then by creation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct TimerKey {
    deadline: SimInstant,
    number: u64,
}

pub(crate) struct Clock {
    now: SimInstant,
    timers: BTreeMap<TimerKey, Waker>,
    timers_created: u64,
}

impl Default for Clock {
    fn default() -> Clock {
        Clock { now: SimInstant::START, timers: BTreeMap::new(), timers_created: 0 }
    }
}

impl Clock {
    pub(crate) fn now(&self) -> SimInstant {
        self.now
    }

    /// Jumps to the next deadline. Returns the wakers of its timers; none if no timer is set.
    pub(crate) fn advance(&mut self) -> Vec<Waker> {
        let mut due: Vec<Waker> = Vec::new();
        while let Some(timer) = self.timers.first_entry()
            && (due.is_empty() || timer.key().deadline == self.now)
        {
            self.now = timer.key().deadline;
            due.push(timer.remove());
        }
        due
    }
}

/// Ends at a time on the virtual clock.
pub struct Sleep {
    executor: Arc<Executor>,
    key: TimerKey,
}

impl Sleep {
    pub(crate) fn new(deadline: SimInstant) -> Sleep {
        let executor = Executor::current();
        let mut clock = executor.clock.lock();
        clock.timers_created += 1;
        let key = TimerKey { deadline, number: clock.timers_created };
        drop(clock);
        Sleep { executor, key }
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let mut clock = self.executor.clock.lock();
        if clock.now >= self.key.deadline {
            return Poll::Ready(());
        }
        clock.timers.insert(self.key, context.waker().clone());
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        self.executor.clock.lock().timers.remove(&self.key);
    }
}

/// The deadline of a [`Timeout`] has passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the deadline has passed")]
#[non_exhaustive]
pub struct TimeoutError;

/// A future with a deadline. A result at the deadline still counts, as on Tokio.
pub struct Timeout<F> {
    deadline: Sleep,
    future: Pin<Box<F>>,
}

impl<F> Timeout<F> {
    pub(crate) fn new(deadline: Sleep, future: F) -> Timeout<F> {
        Timeout { deadline, future: Box::pin(future) }
    }
}

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, TimeoutError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match self.future.as_mut().poll(context) {
            Poll::Ready(output) => Poll::Ready(Ok(output)),
            Poll::Pending => self.deadline.poll_unpin(context).map(|()| Err(TimeoutError)),
        }
    }
}
