//! The simulated network. The seed determines what happens to each message.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use holdfast_node::peers::transport::Lane;
use holdfast_node::testing::network::{Delivery, Links};
use parking_lot::{Mutex, MutexGuard};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use crate::network::PACKET_BYTES_MAX;

/// The quality of the network.
#[derive(Clone, Debug)]
pub struct Weather {
    /// One-way delay of a message, µs.
    pub delay_us: Range<u64>,
    /// Percentage of lost messages.
    pub loss_percent: u32,
    /// Percentage of calls that are delivered twice.
    pub twice_percent: u32,
}

/// A network without problems.
pub(super) const FAIR: Weather = Weather { delay_us: 200..1_500, loss_percent: 0, twice_percent: 1 };

struct LinksState {
    rng: ChaCha8Rng,
    weather: Weather,
    cut: BTreeSet<(u64, u64)>,
    /// Nodes that nobody hears, and that hear nobody.
    isolated: BTreeSet<u64>,
    /// Nodes whose large messages are lost.
    narrow: BTreeSet<u64>,
    /// The round trips between distant nodes and all other nodes.
    round_trips: BTreeMap<u64, Duration>,
}

/// Links between the nodes, and from the clients to them.
pub struct SimLinks {
    state: Mutex<LinksState>,
}

impl SimLinks {
    /// A network without problems, with `rng` as its source of random numbers.
    pub fn new(rng: ChaCha8Rng) -> Self {
        let state = LinksState {
            rng,
            weather: FAIR,
            cut: BTreeSet::new(),
            isolated: BTreeSet::new(),
            narrow: BTreeSet::new(),
            round_trips: BTreeMap::new(),
        };
        SimLinks { state: Mutex::new(state) }
    }

    /// Changes the quality of the network.
    pub fn set_weather(&self, weather: Weather) {
        self.lock().weather = weather;
    }

    /// Cuts the direction from one node to another.
    pub fn cut(&self, from: u64, to: u64) {
        self.lock().cut.insert((from, to));
    }

    /// Cuts all links of a node, also those to clients.
    pub fn isolate(&self, node: u64) {
        self.lock().isolated.insert(node);
    }

    /// Loses the messages that a node sends on streams if they have more than [`PACKET_BYTES_MAX`].
    pub(super) fn lose_large_messages(&self, from: u64) {
        self.lock().narrow.insert(from);
    }

    /// Adds a round trip to the links between each of `nodes` and every other node. The links of clients stay fast.
    pub fn set_round_trip(&self, nodes: &[u64], round_trip: Duration) {
        self.lock().round_trips.extend(nodes.iter().map(|node| (*node, round_trip)));
    }

    /// Restores all links.
    pub fn mend(&self) {
        let mut state = self.lock();
        state.cut.clear();
        state.isolated.clear();
        state.narrow.clear();
        state.round_trips.clear();
        state.weather = FAIR;
    }

    /// Draws what happens to a message.
    pub fn draw(&self, from: u64, to: u64) -> Delivery {
        let mut guard = self.lock();
        let state = &mut *guard;
        let is_cut =
            state.cut.contains(&(from, to)) || state.isolated.contains(&from) || state.isolated.contains(&to);
        if is_cut || state.rng.random_range(0..100) < state.weather.loss_percent {
            return Delivery::Lost;
        }
        let mut delay = || Duration::from_micros(state.rng.random_range(state.weather.delay_us.clone()));
        let first = delay();
        let again = delay();
        if state.rng.random_range(0..100) < state.weather.twice_percent {
            Delivery::Twice(first, again)
        } else {
            Delivery::After(first)
        }
    }

    fn lock(&self) -> MutexGuard<'_, LinksState> {
        self.state.lock()
    }
}

impl Links for SimLinks {
    fn deliver(&self, from: u64, to: u64, _lane: Lane) -> Delivery {
        self.draw(from, to)
    }

    fn latency(&self, from: u64, to: u64) -> Duration {
        let state = self.lock();
        let round_trip = state.round_trips.get(&from).max(state.round_trips.get(&to));
        round_trip.copied().unwrap_or_default() / 2
    }

    fn carries(&self, from: u64, _to: u64, bytes: usize) -> bool {
        bytes <= PACKET_BYTES_MAX || !self.lock().narrow.contains(&from)
    }
}
