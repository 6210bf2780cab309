//! Shares the conversations among the upstreams that have a weight, by rendezvous hashing. Every gateway computes the same order, and an
//! upstream that fails or is removed moves only its own conversations.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::Upstream;
use crate::limits::{SHARE_EXCESS_MAX, SHARE_FACTOR_MAX};

/// Counts a request as load of an upstream, until it is dropped. It begins before the admission, so that a burst is spread too.
pub(crate) struct Assignment(Arc<Upstream>);

impl Assignment {
    pub(crate) fn new(upstream: &Arc<Upstream>) -> Assignment {
        upstream.assigned.fetch_add(1, Ordering::Relaxed);
        Assignment(Arc::clone(upstream))
    }
}

impl Drop for Assignment {
    fn drop(&mut self) {
        self.0.assigned.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The data that decide an upstream's position in the order for one request.
pub(crate) struct UpstreamState {
    pub(crate) weight: u32,
    /// The weighted hash of the upstream and the conversation. The smallest distance is preferred.
    distance: f64,
    assigned: u32,
    is_full: bool,
    /// Whether the upstream keeps failing or has asked for a wait. It is then left out when the shares of the load are
    /// computed. It keeps its position, so that its circuit breaker gets a trial request.
    is_resting: bool,
}

impl UpstreamState {
    pub(crate) fn new(upstream: &Upstream, conversation: u64, is_resting: bool) -> UpstreamState {
        UpstreamState {
            weight: upstream.config.weight,
            distance: distance(&upstream.config.name, upstream.config.weight, conversation),
            assigned: upstream.assigned.load(Ordering::Relaxed),
            is_full: upstream.scheduler.running() >= upstream.config.slots as usize,
            is_resting,
        }
    }
}

/// The indexes in their new order. Upstreams without a weight keep their positions. Of the others, full and overloaded ones come last.
pub(crate) fn order_by_weight(states: &[UpstreamState]) -> Vec<usize> {
    let serving = || states.iter().filter(|state| state.weight > 0 && !state.is_resting);
    let all_weight: f64 = serving().map(|state| f64::from(state.weight)).sum();
    let all_assigned: f64 = serving().map(|state| f64::from(state.assigned)).sum();
    // The first sort key: (all slots are taken, the load is far above the upstream's share). `false` sorts first.
    let crowding = |state: &UpstreamState| {
        let share = all_assigned * f64::from(state.weight) / all_weight.max(1.0);
        (state.is_full, f64::from(state.assigned) >= share * SHARE_FACTOR_MAX + SHARE_EXCESS_MAX)
    };
    let mut ranked = Vec::from_iter(states.iter().enumerate().filter(|(_, state)| state.weight > 0));
    ranked.sort_by(|(_, one), (_, other)| {
        crowding(one).cmp(&crowding(other)).then(one.distance.total_cmp(&other.distance))
    });
    let mut ranked = ranked.into_iter().map(|(at, _)| at);
    states
        .iter()
        .enumerate()
        .filter_map(|(at, state)| if state.weight > 0 { ranked.next() } else { Some(at) })
        .collect()
}

/// An exponentially distributed number with the weight as its rate. So an upstream has the smallest one in proportion to its weight.
fn distance(name: &str, weight: u32, conversation: u64) -> f64 {
    // Turn the upper 53 bits of the hash, the precision of an `f64`, into a number above 0 and at most 1.
    let uniform =
        ((xxh3_64_with_seed(name.as_bytes(), conversation) >> 11) + 1) as f64 / (1_u64 << 53) as f64;
    -uniform.ln() / f64::from(weight)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Upstreams by weight and load. The conversation prefers the first one.
    fn states(all: &[(u32, u32)]) -> Vec<UpstreamState> {
        all.iter()
            .zip(0..)
            .map(|(&(weight, assigned), at)| UpstreamState {
                weight,
                distance: f64::from(at),
                assigned,
                is_full: false,
                is_resting: false,
            })
            .collect()
    }

    #[test]
    fn an_upstream_over_its_share_goes_behind_its_peers() {
        assert_eq!(order_by_weight(&states(&[(1, 21), (1, 0)])), [0, 1]);
        assert_eq!(order_by_weight(&states(&[(1, 22), (0, 0), (1, 0)])), [2, 1, 0]);
        assert_eq!(order_by_weight(&states(&[(3, 300), (1, 100)])), [0, 1]);
    }

    #[test]
    fn a_resting_upstream_has_no_share() {
        let mut all = states(&[(1, 110), (1, 0), (1, 90)]);
        assert_eq!(order_by_weight(&all), [1, 2, 0]);
        all[1].is_resting = true;
        assert_eq!(order_by_weight(&all), [0, 1, 2]);
    }
}
