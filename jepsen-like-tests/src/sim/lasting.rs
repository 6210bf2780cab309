//! Simulated faults that are not healed, but leave a majority of the nodes healthy. The [`Probe`] checks that the
//! cluster still serves writes and reads.

use std::time::Duration;

use holdfast_interleavings::seed;
use holdfast_node::testing::sim_disk::Loss;
use rand::RngExt;
use rand::seq::SliceRandom;
use rand_chacha::ChaCha8Rng;

use super::client::{CLIENTS_FROM, SimClient};
use super::world::World;
use crate::drive::Recorder;
use crate::probe::{Probe, SLOW_ROUND_TRIPS};

/// Longest duration of a call with its retries. It is longer than two attempts.
const CALL_TIMEOUT_MS: u64 = 2_000;

/// A fault that leaves a majority healthy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LastingFault {
    /// All packets from and to the leader are lost.
    SilentLeader,
    /// The leader's machine does nothing.
    PausedLeader,
    /// Any directions between the nodes are cut, except within one majority.
    CutsOutsideAMajority,
    /// The client reaches only one follower.
    LeaderOutOfReach,
    /// The leader's large messages are lost, and a large plan is published.
    LargeMessagesLost,
    /// Every sync on every node takes this long.
    SlowSyncs(Duration),
    /// All links between nodes have this round trip.
    SlowLinks(Duration),
    /// The links between the leader and the other nodes have this round trip.
    SlowLeaderLinks(Duration),
    /// The links between one follower and the other nodes have this round trip.
    SlowFollowerLinks(Duration),
}

impl LastingFault {
    /// All of them.
    pub const ALL: [LastingFault; 13] = [
        LastingFault::SilentLeader,
        LastingFault::PausedLeader,
        LastingFault::CutsOutsideAMajority,
        LastingFault::LeaderOutOfReach,
        LastingFault::LargeMessagesLost,
        LastingFault::SlowSyncs(Duration::from_millis(500)),
        LastingFault::SlowSyncs(Duration::from_secs(2)),
        LastingFault::SlowLinks(SLOW_ROUND_TRIPS[0]),
        LastingFault::SlowLinks(SLOW_ROUND_TRIPS[1]),
        LastingFault::SlowLeaderLinks(SLOW_ROUND_TRIPS[0]),
        LastingFault::SlowLeaderLinks(SLOW_ROUND_TRIPS[1]),
        LastingFault::SlowFollowerLinks(SLOW_ROUND_TRIPS[0]),
        LastingFault::SlowFollowerLinks(SLOW_ROUND_TRIPS[1]),
    ];

    /// Whether the fault must cause no election.
    fn keeps_leader(self) -> bool {
        matches!(
            self,
            LastingFault::SlowLinks(_)
                | LastingFault::SlowLeaderLinks(_)
                | LastingFault::SlowFollowerLinks(_)
        )
    }

    /// Longest duration of a call with its retries, ms. A command may wait for the sync that runs, and then for its own.
    fn call_timeout_ms(self) -> u64 {
        match self {
            LastingFault::SlowSyncs(sync) => CALL_TIMEOUT_MS + 2 * sync.as_millis() as u64,
            _ => CALL_TIMEOUT_MS,
        }
    }
}

/// Begins a fault in a healthy cluster, and checks that the cluster serves. The fault lasts until the caller heals the world and starts
/// its nodes. `plan` is the active plan. Nobody else may use the number `client`.
///
/// # Errors
/// The cluster does not serve. The text says what went wrong.
pub(super) async fn serves_despite(
    fault: LastingFault,
    world: &World,
    recorder: &Recorder,
    client: u32,
    plan: &str,
    seed: u64,
) -> Result<(), String> {
    let test_client =
        SimClient::new(world.clone(), client, seed::stream(seed, "lasting", 0), fault.call_timeout_ms());
    let mut probe =
        Probe { client: test_client, number: client, recorder, rng: seed::stream(seed, "lasting", 1) };
    // The client then uses the leader.
    probe.await_service(world.now_us()).await?;
    let required_term = if fault.keeps_leader() { world.read_term(&world.nodes()) } else { None };
    let began_us = world.now_us();
    let majority =
        begin(fault, world, CLIENTS_FROM + u64::from(client), seed::stream(seed, "lasting", 2)).await?;
    if fault == LastingFault::LargeMessagesLost {
        probe.publish_large(plan).await;
    }
    let checked = probe.check(began_us, required_term, async || world.read_term(&majority)).await;
    checked.map_err(|problem| format!("{fault:?} beside the healthy nodes {majority:?}: {problem}"))
}

/// Returns the nodes that stay healthy. Some of the others crash. `client` is the probe's id on the network.
async fn begin(
    fault: LastingFault,
    world: &World,
    client: u64,
    mut rng: ChaCha8Rng,
) -> Result<Vec<u64>, String> {
    let leader = world.leader().ok_or("no node leads before the lasting fault")?;
    let mut nodes = world.nodes();
    // The first nodes of the list become the healthy majority. So the leader is sorted to the front if it stays
    // healthy, and to the end if the fault hits it.
    nodes.shuffle(&mut rng);
    match fault {
        LastingFault::CutsOutsideAMajority => {}
        LastingFault::LeaderOutOfReach | LastingFault::SlowSyncs(_) => {
            nodes.sort_by_key(|node| *node != leader)
        }
        _ if fault.keeps_leader() => nodes.sort_by_key(|node| *node != leader),
        _ => nodes.sort_by_key(|node| *node == leader),
    }
    let (majority, others) = nodes.split_at(nodes.len() - world.spare());

    // Crash some followers outside the majority.
    for node in others.iter().filter(|node| **node != leader) {
        if rng.random_bool(0.3) {
            world.crash(*node, Loss::Suffix).await;
        }
    }

    // Begin the fault itself.
    match fault {
        LastingFault::SilentLeader => world.links().isolate(leader),
        LastingFault::PausedLeader => world.machine(leader).pause(),
        LastingFault::CutsOutsideAMajority => {
            for (from, to) in nodes.iter().flat_map(|from| nodes.iter().map(move |to| (from, to))) {
                if (others.contains(from) || others.contains(to)) && rng.random_bool(0.5) {
                    world.links().cut(*from, *to);
                }
            }
        }
        LastingFault::LeaderOutOfReach => {
            for node in nodes.iter().filter(|node| majority.last() != Some(node)) {
                world.links().cut(client, *node);
            }
        }
        LastingFault::LargeMessagesLost => world.links().lose_large_messages(leader),
        LastingFault::SlowSyncs(sync) => {
            for node in &nodes {
                world.set_sync(*node, sync);
            }
        }
        LastingFault::SlowLinks(round_trip) => world.links().set_round_trip(&nodes, round_trip),
        LastingFault::SlowLeaderLinks(round_trip) => world.links().set_round_trip(&[leader], round_trip),
        LastingFault::SlowFollowerLinks(round_trip) => {
            // The leader needs this follower if the nodes outside the majority have crashed.
            world.links().set_round_trip(&majority[majority.len() - 1..], round_trip);
        }
    }
    Ok(majority.to_vec())
}
