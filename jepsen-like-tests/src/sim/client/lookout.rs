//! The client crate's [`Lookout`] on the simulated network: questions to the members, and tunnels.
//!
//! While a member does not answer, the lookout asks the members who leads. If the client cannot reach the leader
//! directly, a follower (the *carrier*) passes its calls on through a tunnel.

use std::sync::Arc;
use std::time::Duration;

use holdfast_client::core::{Finding, Lookout};
use holdfast_client::limits::CONNECT_TIMEOUT;
use holdfast_node::testing::network::Delivery;
use holdfast_proto::{LeaderHint, v1};
use openraft_rt::AsyncRuntime;
use parking_lot::Mutex;

use super::node_at;
use crate::sim::Sim;
use crate::sim::world::World;

/// The way from a client to a node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Path {
    client: u64,
    /// The follower that carries a tunnel.
    carrier: Option<u64>,
    pub(super) node: u64,
}

impl Path {
    /// Draws the delays of a request and of its answer. `None`: it is lost.
    pub(super) fn draw(self, world: &World) -> (Option<Duration>, Option<Duration>) {
        let hop = |from: u64, to: u64| match world.links().draw(from, to) {
            Delivery::After(delay) | Delivery::Twice(delay, _) => Some(delay),
            Delivery::Lost => None,
        };
        let way = |from: u64, to: u64| match self.carrier {
            None => hop(from, to),
            Some(carrier) => Some(hop(from, carrier)? + hop(carrier, to)?),
        };
        (way(self.client, self.node), way(self.node, self.client))
    }
}

/// Clones share their knowledge.
#[derive(Clone)]
pub(super) struct SimLookout {
    world: World,
    /// The client's id on the network.
    client: u64,
    lookout: Arc<Mutex<Lookout>>,
}

impl SimLookout {
    pub(super) fn new(world: World, client: u64) -> Self {
        SimLookout { world, client, lookout: Arc::default() }
    }

    fn now_ms(&self) -> u64 {
        self.world.now_us() / 1000
    }

    pub(super) fn note_leader(&self, member: &str, leader: LeaderHint) {
        self.lookout.lock().note_leader(member, Some(leader), self.now_ms());
    }

    /// The way for a new call. `None`: no connection can be opened.
    pub(super) fn find_path(&self, member: &str) -> Option<Path> {
        let direct = Path { client: self.client, carrier: None, node: node_at(member)? };
        let mut lookout = self.lookout.lock();
        if !lookout.choose_tunnel(member) {
            return Some(direct);
        }
        let carries = |carrier: &u64| {
            let leader = self.world.handle(*carrier).and_then(|(_, handle)| handle.leader());
            leader.is_some_and(|leader| leader.node_id == direct.node)
        };
        let carrier =
            lookout.list_carriers(member).iter().filter_map(|(carrier, _)| node_at(carrier)).find(carries);
        if carrier.is_none() {
            lookout.end_tunnel();
        }
        Some(Path { carrier: Some(carrier?), ..direct })
    }

    /// Runs while the member `silent` does not answer a call. Returns the new leader's address if another member has
    /// replaced it. Returns `None` if `silent` has not confirmed its leadership for the time `patience`.
    pub(super) async fn watch_silence(
        &self,
        members: &[String],
        silent: &str,
        patience: Duration,
    ) -> Option<String> {
        let since_ms = self.now_ms();
        let mut heard_ms = since_ms;
        loop {
            Sim::sleep(Duration::from_millis(Lookout::next_look_ms(since_ms, self.now_ms()) - self.now_ms()))
                .await;
            let mut lookout = self.lookout.lock();
            for member in lookout.begin_questions(members, silent, since_ms, self.now_ms()) {
                drop(Sim::spawn(self.clone().ask(member)));
            }
            match lookout.judge(silent, since_ms, self.now_ms()) {
                Finding::ReplacedBy(leader) => return Some(leader),
                Finding::Leads { ago_ms } => heard_ms = self.now_ms() - ago_ms,
                _ => {}
            }
            if Duration::from_millis(self.now_ms() - heard_ms) >= patience {
                return None;
            }
        }
    }

    async fn ask(self, member: String) {
        let began_ms = self.now_ms();
        let path = self.find_path(&member);
        let is_direct = path.is_some_and(|path| path.carrier.is_none());
        let list = match path {
            Some(path) => Sim::timeout(CONNECT_TIMEOUT, self.list_members(path)).await.ok().flatten(),
            None => None,
        };
        let mut lookout = self.lookout.lock();
        match list {
            Some(list) => lookout.note_list(&member, &list, is_direct, self.now_ms()),
            None if is_direct => lookout.note_failure(&member, began_ms, self.now_ms()),
            None => lookout.end_tunnel(),
        }
        lookout.end_question(&member);
    }

    /// `None`: the node is down. Never ends if a message is lost.
    async fn list_members(&self, path: Path) -> Option<v1::ListMembersResponse> {
        let (_, handle) = self.world.handle(path.node)?;
        let (Some(there), Some(back)) = path.draw(&self.world) else { return std::future::pending().await };
        Sim::sleep(there).await;
        // A paused machine does not answer.
        let reading = self.world.machine(path.node).run(async move {
            let leader =
                handle.leader().map(|at| v1::Leader { node_id: at.node_id, address: at.client_address });
            v1::ListMembersResponse { term: handle.status().term, leader, ..Default::default() }
        });
        let list = Sim::spawn(reading).await.ok()?;
        Sim::sleep(back).await;
        Some(list)
    }
}
