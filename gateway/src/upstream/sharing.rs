//! Shares the conversations among the upstreams that have a weight, by rendezvous hashing. Every gateway computes the same order, and an
//! upstream that fails or is removed moves only its own conversations.

use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::Upstream;

/// Orders the upstreams with a weight for a conversation, those with a free slot first. The others keep their places in the list.
pub(crate) fn share(upstreams: &mut [Arc<Upstream>], conversation: u64) {
    let places = Vec::from_iter((0..upstreams.len()).filter(|at| upstreams[*at].config.weight > 0));
    let mut ranked = Vec::from_iter(places.iter().map(|at| {
        let upstream = &upstreams[*at];
        let is_full = upstream.scheduler.running() >= upstream.config.slots as usize;
        (is_full, distance(&upstream.config.name, upstream.config.weight, conversation), Arc::clone(upstream))
    }));
    ranked.sort_by(|one, other| one.0.cmp(&other.0).then(one.1.total_cmp(&other.1)));
    places.into_iter().zip(ranked).for_each(|(at, (.., upstream))| upstreams[at] = upstream);
}

/// An exponentially distributed number with the weight as its rate. So an upstream has the smallest one in proportion to its weight.
fn distance(name: &str, weight: u32, conversation: u64) -> f64 {
    let uniform =
        ((xxh3_64_with_seed(name.as_bytes(), conversation) >> 11) + 1) as f64 / (1_u64 << 53) as f64;
    -uniform.ln() / f64::from(weight)
}
