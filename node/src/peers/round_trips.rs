//! The round trips to the other members, and the connections on which they are measured.
//!
//! Votes, hand-overs and heartbeats use these connections too. A new connection with TLS costs two more round trips. On a slow link, a second
//! candidate would stand meanwhile, and split the votes.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::member::NodeId;
use super::transport::{Lane, Peer, Transport};
use crate::limits::raft::ROUND_TRIPS_KEPT;

struct Connection {
    address: String,
    peer: Arc<dyn Peer>,
    /// The durations of the last calls, oldest first. Empty after a call has failed.
    round_trips: VecDeque<Duration>,
}

#[derive(Default)]
pub(crate) struct RoundTrips(Mutex<BTreeMap<NodeId, Connection>>);

impl RoundTrips {
    /// Keeps connections to exactly these members, and returns them.
    pub(crate) fn connect(
        &self,
        addresses: BTreeMap<NodeId, String>,
        transport: &dyn Transport,
    ) -> Vec<(NodeId, Arc<dyn Peer>)> {
        let mut connections = self.0.lock();
        connections.retain(|id, connection| addresses.get(id) == Some(&connection.address));
        for (id, address) in addresses {
            connections.entry(id).or_insert_with(|| Connection {
                peer: transport.peer(id, &address, Lane::Control),
                address,
                round_trips: VecDeque::new(),
            });
        }
        connections.iter().map(|(id, connection)| (*id, connection.peer.clone())).collect()
    }

    pub(crate) fn disconnect(&self) {
        self.0.lock().clear();
    }

    /// Records the duration of a call. `None`: it has failed.
    pub(crate) fn record(&self, id: NodeId, round_trip: Option<Duration>) {
        let mut connections = self.0.lock();
        let Some(Connection { round_trips, .. }) = connections.get_mut(&id) else { return };
        match round_trip {
            Some(round_trip) => round_trips.push_back(round_trip),
            None => round_trips.clear(),
        }
        if round_trips.len() > ROUND_TRIPS_KEPT {
            round_trips.pop_front();
        }
    }

    /// The shortest of the last round trips, so that a pause or a handshake does not count. `None` if too few are known.
    pub(crate) fn typical(&self, id: NodeId) -> Option<Duration> {
        let connections = self.0.lock();
        let round_trips = &connections.get(&id)?.round_trips;
        if round_trips.len() < ROUND_TRIPS_KEPT {
            return None;
        }
        round_trips.iter().min().copied()
    }

    /// The connection to a member at this address, if its last call was answered.
    pub(crate) fn find_working_peer(&self, id: NodeId, address: &str) -> Option<Arc<dyn Peer>> {
        let connections = self.0.lock();
        let connection = connections.get(&id)?;
        (connection.address == address && !connection.round_trips.is_empty()).then(|| connection.peer.clone())
    }
}
