//! The wall clock, the time stamps of log entries, and the guard that checks them (`StampClock`). Only this file reads
//! the wall clock.
//!
//! A leader's stamps decide when capacity comes back, so a leader whose clock is wrong must not follow it. The guard compares this
//! node's clock with two others:
//!
//! - The median of the members' clocks shows that this node's clock alone is wrong. Heartbeats bring the members' clocks. Each
//!   sample is stored with the monotonic instant at which it was taken, so that a step of this node's clock does not change it.
//! - The ledger's own time (`ledger_time`) shows that the clocks of a majority stepped together. It also decides if only two
//!   clocks are known and differ.
//!
//! A leader whose clock is wrong hands leadership over to a member whose clock is right. If there is none, it stamps by the
//! ledger's own time, so that writes go on.

mod fault;
mod ledger_time;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use openraft_rt::{AsyncRuntime, Instant};
use parking_lot::{Mutex, MutexGuard};

use self::ledger_time::LedgerTime;
use crate::limits::CLOCK_STEP_MAX;

pub use self::fault::ClockFault;
pub(crate) use self::fault::format_duration;

/// A wall clock: milliseconds since the Unix epoch. It may be wrong, step and drift.
pub trait Clock: Send + Sync + 'static {
    /// Now, ms.
    fn now_ms(&self) -> u64;

    /// Time since the machine was started, also while it was suspended. `None` if it is not known.
    fn uptime(&self) -> Option<Duration> {
        None
    }
}

/// The machine's clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealClock;

impl Clock for RealClock {
    fn now_ms(&self) -> u64 {
        // A clock before 1970 reads as 0. The ledger's time is then later, and goes on by itself.
        SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).map_or(0, |d| d.as_millis() as u64)
    }

    fn uptime(&self) -> Option<Duration> {
        crate::storage::uptime()
    }
}

/// The machine's clock with an error, for tests with real processes.
#[derive(Clone, Copy, Debug)]
pub struct WrongClock {
    /// How far it is ahead, ms; negative if it is behind.
    pub ahead_ms: i64,
}

impl Clock for WrongClock {
    fn now_ms(&self) -> u64 {
        RealClock.now_ms().saturating_add_signed(self.ahead_ms)
    }
}

/// The guard's limits.
#[derive(Clone, Copy, Debug)]
pub struct ClockBounds {
    /// Largest difference between this node's clock and the members' time, ms.
    pub off_ms_max: u64,
    /// The guard ignores older samples.
    pub sample_age_max: Duration,
}

/// The clock of one member as this node sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockSample {
    /// The member's clock minus this node's, ms.
    pub offset_ms: i64,
    /// Time since the sample was taken.
    pub age: Duration,
}

struct ReportedClock<I> {
    clock_ms: u64,
    at: I,
}

struct ClockState<I> {
    last_stamp_ms: u64,
    /// The wall clock and the monotonic clock when they were last compared.
    compared: Option<(u64, I)>,
    /// When the wall clock last stepped.
    stepped_at: Option<I>,
    /// The machine's uptime at an instant of the monotonic clock, which stops while the machine is suspended.
    awake: Option<(Duration, I)>,
    samples: BTreeMap<u64, ReportedClock<I>>,
    /// The ledger's time at an instant. `None` until this node stamps or hears from a leader.
    ledger: Option<(LedgerTime, I)>,
}

impl<I: Instant> ClockState<I> {
    /// An earlier sample is of no use: the member's clock may have stepped together with this node's.
    fn is_after_last_step(&self, at: I) -> bool {
        self.stepped_at.is_none_or(|stepped_at| at >= stepped_at)
    }

    fn ledger_at(&self, now: I) -> Option<LedgerTime> {
        self.ledger.map(|(ledger, at)| ledger.advanced_by(now.saturating_duration_since(at)))
    }
}

/// The result of comparing the members' clocks.
struct ClockComparison {
    /// The time that the members' clocks show.
    clocks_ms: u64,
    /// The time that each clock has to agree with.
    right_ms: u64,
    /// Whether most clocks made a step that the ledger does not follow yet. The ledger's own time then counts as right.
    is_step: bool,
    /// This node's clock minus the right time, ms.
    off_ms: i64,
}

/// Gives stamps that never go back. Refuses to stamp if another member has a better clock.
pub struct StampClock<R: AsyncRuntime> {
    clock: Arc<dyn Clock>,
    bounds: ClockBounds,
    state: Mutex<ClockState<R::Instant>>,
}

impl<R: AsyncRuntime> StampClock<R> {
    /// A guard over `clock`.
    pub fn new(clock: Arc<dyn Clock>, bounds: ClockBounds) -> Self {
        let state = ClockState {
            last_stamp_ms: 0,
            compared: None,
            stepped_at: None,
            awake: clock.uptime().map(|uptime| (uptime, R::Instant::now())),
            samples: BTreeMap::new(),
            ledger: None,
        };
        StampClock { clock, bounds, state: Mutex::new(state) }
    }

    /// The unchecked wall clock, ms: for the members' comparison of clocks only.
    pub fn wall_ms(&self) -> u64 {
        self.clock.now_ms()
    }

    /// The ledger's time as far as this node knows it, ms: for projections, not for stamps. Returns the wall clock if the node
    /// does not know the ledger's time.
    pub fn now_ms(&self) -> u64 {
        let ledger = self.lock().ledger_at(R::Instant::now());
        ledger.map_or_else(|| self.clock.now_ms(), |ledger| to_ms(ledger.time))
    }

    /// The ledger's time and the time that it may have missed, ms, for the other members. Zeros if this node does not know them.
    pub fn ledger_ms(&self) -> (u64, u64) {
        let ledger = self.lock().ledger_at(R::Instant::now());
        ledger.map_or((0, 0), |ledger| (to_ms(ledger.time), to_ms(ledger.missed)))
    }

    /// Takes over the ledger's time from the leader.
    pub fn adopt(&self, (ledger_ms, missed_ms): (u64, u64)) {
        // Members of earlier releases do not send it, nor does a leader before its first stamp.
        if ledger_ms > 0 {
            self.lock().ledger = Some((ledger_time_from_ms(ledger_ms, missed_ms), R::Instant::now()));
        }
    }

    /// As a new leader, takes over the ledger's time from a follower, unless this node knows it already.
    pub fn learn(&self, (ledger_ms, missed_ms): (u64, u64)) {
        let reported = ledger_time_from_ms(ledger_ms, missed_ms);
        let mut state = self.lock();
        let lacks_time = state.ledger.is_none_or(|(known, _)| known.is_guess());
        if ledger_ms > 0 && lacks_time && !reported.is_guess() {
            state.ledger = Some((reported, R::Instant::now()));
        }
    }

    /// Restores the state from before a restart: this node's clock was ahead by `ahead_ms`, and the ledger did not follow it.
    pub fn resume(&self, ahead_ms: u64) {
        self.adopt((self.clock.now_ms().saturating_sub(ahead_ms), 0));
    }

    /// How far this node's clock is ahead of the ledger's time, ms, if the ledger does not follow such a step. For
    /// [`StampClock::resume`].
    pub fn far_ahead_ms(&self) -> Option<u64> {
        let ahead_ms = u64::try_from(self.off_ledger_ms()?).ok()?;
        (ahead_ms > to_ms(CLOCK_STEP_MAX)).then_some(ahead_ms)
    }

    /// This node's clock minus the ledger's time, ms, if it is known.
    pub fn off_ledger_ms(&self) -> Option<i64> {
        let ledger = self.lock().ledger_at(R::Instant::now())?;
        Some(difference(self.clock.now_ms(), to_ms(ledger.time)))
    }

    /// Lets the ledger follow the members' clocks up to this time, however large their step was. `book_ms` is the clock of this
    /// node's book: a new leader may not have stamped yet.
    pub fn accept(&self, up_to_ms: u64, book_ms: u64) {
        let mut state = self.lock();
        let now = R::Instant::now();
        let mut ledger = state.ledger_at(now).unwrap_or(LedgerTime::after_start(book_ms));
        ledger.missed = ledger.missed.max(Duration::from_millis(up_to_ms).saturating_sub(ledger.time));
        state.ledger = Some((ledger, now));
    }

    /// Stores a member's clock that the member read between `sent` and now. Only the difference that this delay cannot explain counts,
    /// so a slow link never looks like a wrong clock.
    pub fn observe(&self, member: u64, clock_ms: u64, sent: R::Instant) {
        let (mut state, now, now_ms) = self.lock_and_read_clocks();
        if state.is_after_last_step(sent) {
            let latest_ms = add_sample_age(clock_ms, now.saturating_duration_since(sent));
            state
                .samples
                .insert(member, ReportedClock { clock_ms: now_ms.clamp(clock_ms, latest_ms), at: now });
        }
    }

    /// Stores a member's clock as it was at `at`, unless a newer sample is known.
    pub fn observe_at(&self, member: u64, clock_ms: u64, at: R::Instant) {
        let (mut state, _, _) = self.lock_and_read_clocks();
        if state.is_after_last_step(at) && state.samples.get(&member).is_none_or(|known| known.at <= at) {
            state.samples.insert(member, ReportedClock { clock_ms, at });
        }
    }

    /// The known clocks of members, by node id.
    pub fn samples(&self) -> BTreeMap<u64, ClockSample> {
        let (state, now, now_ms) = self.lock_and_read_clocks();
        let sample = |s: &ReportedClock<R::Instant>| {
            let age = now.saturating_duration_since(s.at);
            ClockSample { offset_ms: difference(add_sample_age(s.clock_ms, age), now_ms), age }
        };
        state.samples.iter().map(|(id, s)| (*id, sample(s))).collect()
    }

    /// This node's clock minus the members' time, ms.
    ///
    /// # Errors
    /// [`ClockFault::NoQuorum`] if fewer than a majority of `voters` have a fresh sample.
    pub fn off_ms(&self, me: u64, voters: &[u64]) -> Result<i64, ClockFault> {
        self.compare_with_voters(me, voters).map(|comparison| comparison.off_ms)
    }

    /// The time that the members' clocks show, ms.
    ///
    /// # Errors
    /// As [`StampClock::off_ms`].
    pub fn clocks_ms(&self, me: u64, voters: &[u64]) -> Result<u64, ClockFault> {
        self.compare_with_voters(me, voters).map(|comparison| comparison.clocks_ms)
    }

    /// How far the members' clocks are ahead of the ledger's time, ms, if the ledger does not follow them yet.
    pub fn unconfirmed_ms(&self, me: u64, voters: &[u64]) -> Option<u64> {
        let comparison = self.compare_with_voters(me, voters).ok()?;
        comparison.is_step.then(|| comparison.clocks_ms.saturating_sub(comparison.right_ms))
    }

    /// Whether a difference of `by_ms` is more than the bound.
    pub fn is_beyond(&self, by_ms: i64) -> bool {
        by_ms.unsigned_abs() > self.bounds.off_ms_max
    }

    /// A stamp for a new entry: the ledger's time now. `book_ms` is the clock of this node's book. If `force` is set, fails only
    /// when there is no quorum.
    ///
    /// # Errors
    /// This node's clock is wrong and another member's is right, or too few clocks are known.
    pub fn stamp(&self, me: u64, voters: &[u64], book_ms: u64, force: bool) -> Result<u64, ClockFault> {
        let (mut state, now, now_ms) = self.lock_and_read_clocks();
        let clocks = self.clocks(&state, (now, now_ms), me, voters)?;
        let (mut ledger, mut at) = state.ledger.unwrap_or((LedgerTime::after_start(book_ms), now));
        let known_ms = to_ms(ledger.advanced_by(now.saturating_duration_since(at)).time);
        if book_ms > known_ms.saturating_add(self.bounds.off_ms_max) {
            // Another leader has stamped since, and this node did not hear from it.
            ledger = LedgerTime::after_start(book_ms);
            at = now;
        }
        let elapsed = now.saturating_duration_since(at);
        let comparison = self.compare_clocks(&clocks, Some(ledger.advanced_by(elapsed)));
        let is_off = self.is_beyond(comparison.off_ms);
        let count_agreeing =
            |time_ms| clocks.iter().filter(|c| !self.is_beyond(difference(**c, time_ms))).count();
        // This node's clock is wrong and another member's is right, so that member should lead.
        if is_off && !force && count_agreeing(comparison.right_ms) > 0 {
            return Err(ClockFault::Off { node_id: me, by_ms: comparison.off_ms });
        }
        // The ledger follows this node's clock if it is right, and otherwise the median of all clocks.
        let followed_ms = if is_off || comparison.is_step { comparison.clocks_ms } else { now_ms };
        let majority_agrees = count_agreeing(followed_ms) > voters.len() / 2;
        ledger.follow(elapsed, Duration::from_millis(followed_ms), majority_agrees);
        state.ledger = Some((ledger, now));
        state.last_stamp_ms = state.last_stamp_ms.max(to_ms(ledger.time));
        Ok(state.last_stamp_ms)
    }

    fn compare_with_voters(&self, me: u64, voters: &[u64]) -> Result<ClockComparison, ClockFault> {
        let (state, now, now_ms) = self.lock_and_read_clocks();
        let clocks = self.clocks(&state, (now, now_ms), me, voters)?;
        Ok(self.compare_clocks(&clocks, state.ledger_at(now)))
    }

    /// The first element of `clocks` is this node's clock.
    fn compare_clocks(&self, clocks: &[u64], ledger: Option<LedgerTime>) -> ClockComparison {
        let clocks_ms = median(clocks, ledger.map(|ledger| to_ms(ledger.time)));
        let step = ledger.filter(|ledger| Duration::from_millis(clocks_ms) > ledger.latest_accepted_time());
        let right_ms = step.map_or(clocks_ms, |ledger| to_ms(ledger.time));
        let own_ms = clocks.first().copied().unwrap_or(right_ms);
        ClockComparison { clocks_ms, right_ms, is_step: step.is_some(), off_ms: difference(own_ms, right_ms) }
    }

    /// This node's clock, and those of the other voters with a fresh sample.
    fn clocks(
        &self,
        state: &ClockState<R::Instant>,
        (now, now_ms): (R::Instant, u64),
        me: u64,
        voters: &[u64],
    ) -> Result<Vec<u64>, ClockFault> {
        let fresh = |id: &u64| {
            if *id == me {
                return None;
            }
            let sample = state.samples.get(id)?;
            let age = now.saturating_duration_since(sample.at);
            (age <= self.bounds.sample_age_max).then(|| add_sample_age(sample.clock_ms, age))
        };
        let mut clocks = vec![now_ms];
        clocks.extend(voters.iter().filter_map(fresh));
        let needed = voters.len() / 2 + 1;
        if clocks.len() < needed {
            return Err(ClockFault::NoQuorum { known: clocks.len(), needed });
        }
        Ok(clocks)
    }

    /// The state, with the monotonic and the wall clock now. Notices a step of the wall clock since the last call.
    fn lock_and_read_clocks(&self) -> (MutexGuard<'_, ClockState<R::Instant>>, R::Instant, u64) {
        let mut state = self.lock();
        let now = R::Instant::now();
        let now_ms = self.clock.now_ms();
        let step_ms = state.compared.map_or(0, |(then_ms, at)| {
            difference(now_ms, add_sample_age(then_ms, now.saturating_duration_since(at)))
        });
        if self.is_beyond(step_ms) {
            // The other members' clocks may have stepped at the same time, and the samples are older.
            state.samples.clear();
            state.stepped_at = Some(now);
            let uptime = self.clock.uptime();
            // Uptime includes the time in which the machine was suspended, and the monotonic clock does not. The ledger
            // has missed the difference.
            let suspended = state.awake.zip(uptime).map_or(Duration::ZERO, |((then, at), uptime)| {
                uptime.saturating_sub(then).saturating_sub(now.saturating_duration_since(at))
            });
            state.awake = uptime.map(|uptime| (uptime, now));
            if let Some((ledger, _)) = &mut state.ledger {
                ledger.missed = ledger.missed.saturating_add(suspended);
            }
        }
        state.compared = Some((now_ms, now));
        (state, now, now_ms)
    }

    fn lock(&self) -> MutexGuard<'_, ClockState<R::Instant>> {
        self.state.lock()
    }
}

/// The median. If the number of clocks is even, the ledger's time decides between the two in the middle.
fn median(clocks: &[u64], ledger_ms: Option<u64>) -> u64 {
    let mut sorted = clocks.to_vec();
    sorted.sort_unstable();
    let low = sorted[(sorted.len() - 1) / 2];
    let high = sorted[sorted.len() / 2];
    ledger_ms.map_or(low + (high - low) / 2, |ledger_ms| ledger_ms.clamp(low, high))
}

fn ledger_time_from_ms(ledger_ms: u64, missed_ms: u64) -> LedgerTime {
    LedgerTime { time: Duration::from_millis(ledger_ms), missed: Duration::from_millis(missed_ms) }
}

fn to_ms(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

fn add_sample_age(clock_ms: u64, age: Duration) -> u64 {
    clock_ms.saturating_add(age.as_millis() as u64)
}

fn difference(a: u64, b: u64) -> i64 {
    let clamp = |d: u64| i64::try_from(d).unwrap_or(i64::MAX);
    if a >= b { clamp(a - b) } else { -clamp(b - a) }
}
