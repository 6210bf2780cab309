//! Two processes that run with copies of one member's disk, as after somebody has copied a virtual machine.

use std::time::Duration;

use holdfast_node::raft::RaftStartMode;
use holdfast_node::testing::cluster::client_address_of;
use holdfast_node::testing::network::address_of;
use holdfast_node::testing::sim_disk::Loss;
use holdfast_sim_runtime::SimRuntime;
use openraft_rt::AsyncRuntime;

use crate::harness::{SOON, Sim, converged, founded, put_acked, run};

/// The id of the copy in the network.
const COPY: u64 = 13;

/// Starts a process with a copy of a member's disk, whose configuration has the addresses of node `address_owner`.
async fn start_copy(sim: &mut Sim, member: u64, address_owner: u64) {
    let disk = sim.disk(member).copy().unwrap();
    sim.add_seat(COPY);
    sim.replace_disk(COPY, disk);
    let mut parts = sim.parts(COPY, RaftStartMode::Normal);
    parts.node_id = member;
    parts.peer_address = address_of(address_owner);
    parts.client_address = client_address_of(address_owner);
    sim.start_with(COPY, parts).await.unwrap();
}

fn why_it_stopped(sim: &Sim, node: u64) -> Option<String> {
    sim.node(node)?.status().fatal
}

/// The copy stops and says why, and no member does.
async fn only_the_copy_stops(sim: &Sim, member: u64) {
    let has_stopped = |sim: &Sim| why_it_stopped(sim, COPY).is_some();
    sim.wait_for("the copy stops", SOON, has_stopped).await.unwrap();
    let why = why_it_stopped(sim, COPY).unwrap();
    assert!(why.contains(&format!("another process runs with the disk of node {member}")), "{why}");
    for id in 1..=3 {
        assert_eq!(why_it_stopped(sim, id), None, "node {id}");
    }
}

#[test]
fn a_copy_of_a_running_member_is_refused_and_reported() {
    for (seed, has_own_address) in [(1, false), (2, true), (3, true)] {
        run(seed, async move {
            let (mut sim, _, leader) = founded(seed).await;
            put_acked(&sim, 1).await;
            converged(&sim).await;
            let member = leader % 3 + 1;
            start_copy(&mut sim, member, if has_own_address { COPY } else { member }).await;
            only_the_copy_stops(&sim, member).await;
            let report = |sim: &Sim, id: u64| sim.node(id).unwrap().copied_disks();
            let is_known = |sim: &Sim| (1..=3).all(|id| report(sim, id).len() == 1);
            sim.wait_for("all members report it", SOON, is_known).await.unwrap();
            let said = report(&sim, leader).concat();
            assert!(said.contains(&format!("a copy of the disk of node {member}")), "{said}");

            sim.crash(COPY, Loss::Nothing, seed).await;
            put_acked(&sim, 2).await;
            assert!(converged(&sim).await >= 2);
            let members = sim.node(leader).unwrap().status().members;
            let at = members.into_iter().find(|known| known.node_id == member).unwrap().member.peer_address;
            assert_eq!(at, address_of(member), "the members followed the copy");
        });
    }
}

/// Both have the same address, and the network brings each message to one of them.
#[test]
fn of_two_copies_that_take_turns_at_one_address_the_later_one_stops() {
    run(4, async {
        let (mut sim, wires, leader) = founded(4).await;
        put_acked(&sim, 1).await;
        converged(&sim).await;
        let member = leader % 3 + 1;
        wires.isolate(COPY, &[1, 2, 3]);
        start_copy(&mut sim, member, member).await;
        let both = [COPY, member].map(|id| sim.node(id).unwrap().peer_server());
        for server in both.iter().cycle().take(10) {
            sim.network().serve(member, server.clone());
            // Shorter than the silence after which the member would look for another leader.
            SimRuntime::sleep(Duration::from_millis(120)).await;
        }
        only_the_copy_stops(&sim, member).await;
        sim.crash(COPY, Loss::Nothing, 4).await;
        put_acked(&sim, 2).await;
        assert!(converged(&sim).await >= 2);
    });
}

/// The member was cut off, and a copy of its disk has won an election. The third member notices it when both call.
#[test]
fn a_copy_that_leads_is_refused_when_the_member_is_back() {
    for seed in holdfast_seeds::below(3) {
        run(seed, async move {
            let (mut sim, wires, leader) = founded(seed).await;
            put_acked(&sim, 1).await;
            converged(&sim).await;
            let (member, third) = (leader % 3 + 1, (leader + 1) % 3 + 1);
            wires.cut(member, third);
            start_copy(&mut sim, member, member).await;
            sim.crash(leader, Loss::All, seed).await;
            put_acked(&sim, 2).await;

            wires.heal();
            only_the_copy_stops(&sim, member).await;
            sim.crash(COPY, Loss::Nothing, seed).await;
            // The member lacks what its copy has acknowledged, so it has no vote yet.
            sim.start(leader, RaftStartMode::Normal).await.unwrap();
            put_acked(&sim, 3).await;
            assert!(converged(&sim).await >= 3);
        });
    }
}
