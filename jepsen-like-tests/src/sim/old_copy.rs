//! A disk that is put back to an older copy of itself, as with a snapshot of a virtual machine.

use std::time::Duration;

use holdfast_node::testing::sim_disk::Loss;
use openraft_rt::AsyncRuntime;

use super::Sim;
use super::liveness::CATCHES_UP_WITHIN;
use super::world::World;

/// How long the others go on before the node returns. The product promises to notice older data only if the others know what the
/// node had acknowledged. A heartbeat tells them, and they store it once a second.
pub(super) const KNOWN_TO_OTHERS: Duration = Duration::from_secs(2);

/// How long a node may take to hear what it lacks.
const NOTICED_WITHIN: Duration = Duration::from_secs(5);

/// Puts a node's disk back to a copy of `age`. The leader loses power before the node returns, or right after, for the time `down`.
pub(super) async fn put_back(world: &World, node: u64, age: Duration, leader_first: bool, down: Duration) {
    let Some((leader, node)) = world.leader_and_another(node) else { return };
    world.stop(node).await;
    let copy = world.disk(node).copy();
    world.ensure_up(node).await;
    Sim::sleep(age).await;

    let term = || Some((world.leader()?, world.handle(leader)?.1.status().term));
    let term_before = term();
    let acknowledged = world.applied_index(node);
    world.crash(node, Loss::Nothing).await;
    Sim::sleep(KNOWN_TO_OTHERS).await;
    let Some(copy) = copy.ok().filter(|_| term_before.is_some() && term() == term_before) else {
        // After a change of leader, the others may not know all. So the node goes on with its newest disk.
        return world.ensure_up(node).await;
    };
    world.cluster().replace_disk(node, copy);
    if leader_first {
        world.crash(leader, Loss::Suffix).await;
    }
    world.ensure_up(node).await;
    if !leader_first {
        world.crash(leader, Loss::Suffix).await;
    }
    let lacks = || world.handle(node).is_some_and(|(_, handle)| handle.status().lacks_until.is_some());
    let has_all = || world.applied_index(node) >= acknowledged;
    if !world.wait_until(NOTICED_WITHIN, || lacks() || has_all()).await {
        world.mishap(format!("nobody noticed that the disk of node {node} is an older copy"));
    }
    Sim::sleep(down).await;
    world.ensure_up(leader).await;
    if !world.wait_until(CATCHES_UP_WITHIN, || !lacks() && has_all()).await {
        world.mishap(format!("node {node} has not caught up since its disk was put back to an older copy"));
    }
}
