//! Replaces a member whose machine is lost.

use std::sync::Arc;
use std::time::Duration;

use holdfast_node::membership::MembershipError;
use holdfast_node::peers::transport::Transport;
use holdfast_node::raft::RaftStartMode;
use holdfast_node::testing::cluster::SimNode;
use holdfast_node::testing::network::address_of;
use holdfast_node::testing::sim_disk::Loss;
use holdfast_sim_runtime::SimInstant;
use openraft_rt::{AsyncRuntime, Instant};

use super::Sim;
use super::world::World;

/// Longest time for one change of the membership, with all attempts.
const CHANGED_WITHIN: Duration = Duration::from_secs(30);

/// Longest wait for a leader's answer. A leader without a quorum does not answer.
const ATTEMPT: Duration = Duration::from_secs(5);

impl World {
    /// Adds a machine with an empty disk, whose node will ask the others to join. Returns its id.
    pub fn add_machine(&self) -> u64 {
        let seeds = self.nodes().into_iter().map(address_of).collect();
        let node = self.hosts.lock().keys().next_back().map_or(1, |last| last + 1);
        self.cluster().add_seat(node);
        self.add_host(node, RaftStartMode::Join(seeds));
        node
    }

    /// The machine and its disk are lost for good.
    pub async fn lose(&self, node: u64) {
        self.crash(node, Loss::All).await;
        self.with_host(node, |host| host.is_lost = true);
    }

    /// A lost machine's node is no longer in the membership.
    pub fn removed(&self, node: u64) {
        self.with_host(node, |host| host.is_removed = true);
    }

    /// How many more nodes may be down while the others still have a quorum. Lost members that were not removed have a vote.
    pub fn spare(&self) -> usize {
        let hosts = self.hosts.lock();
        let alive = hosts.values().filter(|host| !host.is_lost).count();
        let voters = hosts.values().filter(|host| !host.is_removed).count();
        alive.saturating_sub(voters / 2 + 1)
    }

    /// The leader with its node and its way to the others.
    pub(super) fn leader_for_changes(&self) -> Option<(u64, SimNode<Sim>, Arc<dyn Transport>)> {
        let leader = self.leader()?;
        let (_, handle) = self.handle(leader)?;
        let transport = self.cluster().network().way_out_of(leader)?;
        Some((leader, handle, transport))
    }
}

/// The machine of `lost` is lost with its disk. A new member on a new machine takes its place.
pub(super) async fn replace(world: &World, lost: u64) {
    if !world.others_have_rows_of(lost).await {
        return world.mishap(format!("no other node has copied the usage record of node {lost}"));
    }
    world.lose(lost).await;
    let new = world.add_machine();
    world.ensure_up(new).await;
    let add = |leader: SimNode<Sim>, transport: Arc<dyn Transport>| async move {
        leader.add_member(transport.as_ref(), new, &address_of(new)).await
    };
    let promote =
        |leader: SimNode<Sim>, _: Arc<dyn Transport>| async move { leader.promote_member(new).await };
    let is_member = change(world, &format!("adding node {new}"), add).await;
    if is_member && change(world, &format!("promoting node {new}"), promote).await {
        remove_lost_member(world, lost).await;
    }
}

/// Removes a lost member from the membership, so that it no longer counts for the quorum.
async fn remove_lost_member(world: &World, lost: u64) {
    let remove = |leader: SimNode<Sim>, _: Arc<dyn Transport>| async move {
        let change = leader.remove_member(lost, SimInstant::now() + ATTEMPT).await?;
        if change.done { Ok(()) } else { Err(MembershipError::Refused("it is not done yet".to_owned())) }
    };
    if change(world, &format!("removing node {lost}"), remove).await {
        world.removed(lost);
    }
}

/// Asks the leaders to change the membership until one has done so. Records a problem after too long.
async fn change<F>(world: &World, what: &str, change: impl Fn(SimNode<Sim>, Arc<dyn Transport>) -> F) -> bool
where
    F: Future<Output = Result<(), MembershipError>> + Send,
{
    let give_up = SimInstant::now() + CHANGED_WITHIN;
    let mut problem = "there is no leader".to_owned();
    while SimInstant::now() < give_up {
        if let Some((node, leader, transport)) = world.leader_for_changes() {
            let changing = world.machine(node).run(change(leader, transport));
            match Sim::timeout(ATTEMPT, changing).await {
                Ok(Ok(())) => return true,
                Ok(Err(error)) => problem = error.to_string(),
                Err(_) => problem = format!("no answer from node {node}"),
            }
        }
        Sim::sleep(Duration::from_millis(100)).await;
    }
    world.mishap(format!("{what} failed: {problem}"));
    false
}
