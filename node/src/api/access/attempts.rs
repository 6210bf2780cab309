//! Counts refused calls by source address. A caller that guesses credentials must wait for each refusal. Other callers do not
//! wait.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::limits::{
    REFUSED_FREE, REFUSED_LOG_INTERVAL, REFUSED_PAUSE_MAX, REFUSED_PAUSE_MIN, REFUSED_PAUSES_MAX,
    REFUSED_REMEMBERED, REFUSED_SOURCES_MAX,
};

pub(super) struct RefusedCalls {
    sources: Mutex<HashMap<IpAddr, SourceRefusals>>,
    /// Refusals that may wait at the same time. Further ones are sent at once, so that they take no memory.
    pauses: Semaphore,
}

/// The refused calls of one address.
struct SourceRefusals {
    refused: u32,
    last: Instant,
    /// Refusals since the last line in the log.
    unlogged: u32,
    logged: Option<Instant>,
}

/// The actions to take after a refused call.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct RefusalActions {
    /// How long the answer waits.
    pub(super) pause: Duration,
    /// Set if it is time for a line in the log: the number of refusals that the line is about.
    pub(super) to_log: Option<u32>,
}

impl RefusedCalls {
    pub(super) fn new() -> Self {
        RefusedCalls { sources: Mutex::default(), pauses: Semaphore::new(REFUSED_PAUSES_MAX) }
    }

    /// Counts a refused call from an address.
    pub(super) fn note(&self, address: IpAddr, now: Instant) -> RefusalActions {
        let mut sources = self.sources.lock();
        let address = network_of(address);
        if sources.len() >= REFUSED_SOURCES_MAX && !sources.contains_key(&address) {
            sources.retain(|_, source| now.duration_since(source.last) < REFUSED_REMEMBERED);
            let oldest = sources.iter().min_by_key(|(_, source)| source.last).map(|(address, _)| *address);
            if sources.len() >= REFUSED_SOURCES_MAX
                && let Some(oldest) = oldest
            {
                sources.remove(&oldest);
            }
        }
        let fresh = || SourceRefusals { refused: 0, last: now, unlogged: 0, logged: None };
        let source = sources.entry(address).or_insert_with(fresh);
        if now.duration_since(source.last) >= REFUSED_REMEMBERED {
            source.refused = 0;
        }
        source.last = now;
        source.refused = source.refused.saturating_add(1);
        source.unlogged = source.unlogged.saturating_add(1);
        let is_due = source.logged.is_none_or(|logged| now.duration_since(logged) >= REFUSED_LOG_INTERVAL);
        let to_log = is_due.then(|| std::mem::take(&mut source.unlogged));
        if is_due {
            source.logged = Some(now);
        }
        RefusalActions { pause: pause_after(source.refused), to_log }
    }

    /// Waits for `pause`, unless too many refusals wait already.
    pub(super) async fn wait(&self, pause: Duration) {
        if !pause.is_zero()
            && let Ok(_permit) = self.pauses.try_acquire()
        {
            tokio::time::sleep(pause).await;
        }
    }
}

/// The pause doubles with each refusal.
fn pause_after(refused: u32) -> Duration {
    match refused.checked_sub(REFUSED_FREE + 1) {
        None => Duration::ZERO,
        Some(doublings) => (REFUSED_PAUSE_MIN * (1 << doublings.min(16))).min(REFUSED_PAUSE_MAX),
    }
}

/// A machine usually has a whole /64 network of IPv6 addresses.
fn network_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => IpAddr::V6(Ipv6Addr::from(u128::from(address) >> 64 << 64)),
        address => address,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn address(last: u32) -> IpAddr {
        IpAddr::V4((0x0a00_0000 + last).into())
    }

    #[test]
    fn only_the_source_waits_and_not_forever() {
        let (attempts, start) = (RefusedCalls::new(), Instant::now());
        let pause = |address, now| attempts.note(address, now).pause;
        for _ in 0..REFUSED_FREE {
            assert_eq!(pause(address(1), start), Duration::ZERO);
        }
        assert_eq!(pause(address(1), start), REFUSED_PAUSE_MIN);
        assert_eq!(pause(address(1), start), REFUSED_PAUSE_MIN * 2);
        for _ in 0..100 {
            pause(address(1), start);
        }
        assert_eq!(pause(address(1), start), REFUSED_PAUSE_MAX);
        assert_eq!(pause(address(2), start), Duration::ZERO);
        assert_eq!(pause(address(1), start + REFUSED_REMEMBERED), Duration::ZERO);
    }

    #[test]
    fn one_line_a_minute_has_the_number_of_refusals() {
        let (attempts, start) = (RefusedCalls::new(), Instant::now());
        let to_log = |now| attempts.note(address(1), now).to_log;
        assert_eq!(to_log(start), Some(1));
        assert_eq!((to_log(start), to_log(start)), (None, None));
        assert_eq!(to_log(start + REFUSED_LOG_INTERVAL), Some(3));
        assert_eq!(attempts.note(address(2), start).to_log, Some(1));
    }

    #[test]
    fn memory_is_bounded() {
        let (attempts, start) = (RefusedCalls::new(), Instant::now());
        for source in 0..2 * REFUSED_SOURCES_MAX as u32 {
            attempts.note(address(source), start + Duration::from_millis(source.into()));
        }
        let sources = attempts.sources.lock();
        assert_eq!(sources.len(), REFUSED_SOURCES_MAX);
        assert!(!sources.contains_key(&address(0)), "the oldest ones are forgotten");
    }

    #[test]
    fn addresses_of_one_network_are_one_source() {
        let network = |text: &str| network_of(text.parse().unwrap()).to_string();
        assert_eq!(network("2001:db8:1:2:3:4:5:6"), "2001:db8:1:2::");
        assert_eq!(network("::ffff:10.0.0.1"), "10.0.0.1");
    }
}
