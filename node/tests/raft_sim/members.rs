//! Members that come and go, while leaders die and commands go on.

use std::assert_matches;
use std::time::Duration;

use futures_util::future::join;
use holdfast_ledger::{Answer, ReservationId};
use holdfast_node::membership::{MemberChange, MembershipError, NewMember};
use holdfast_node::raft::RaftStartMode;
use holdfast_node::testing::SimDisk;
use holdfast_node::testing::cluster::{BEGIN_MS, SimNode};
use holdfast_node::testing::sim_disk::Loss;
use holdfast_sim_runtime::SimRuntime;
use openraft_rt::{AsyncRuntime, Instant};

use crate::epochs::{ask, publish, reserve};
use crate::harness::{Now, SOON, Sim, converged, founded, put_acked, run, settled, soon};

type Node = SimNode<SimRuntime>;
type Changed = Result<MemberChange, MembershipError>;

/// Makes a change at the present leader, and repeats it while there is none.
async fn at_leader(sim: &Sim, change: impl AsyncFn(&Node) -> Changed) -> Changed {
    let give_up = Now::now() + SOON;
    loop {
        if let Some(leader) = sim.leader() {
            match change(sim.node(leader).unwrap()).await {
                Err(MembershipError::NotLeader(_) | MembershipError::Propose(_)) if Now::now() < give_up => {}
                decided => return decided,
            }
        }
        assert!(Now::now() < give_up, "there was no leader for {SOON:?}");
        SimRuntime::sleep(Duration::from_millis(20)).await;
    }
}

fn new_member(node_id: u64, address: &str) -> NewMember<'_> {
    NewMember { node_id, peer_address: address, stays_learner: false }
}

async fn add(sim: &Sim, id: u64) -> Changed {
    let address = format!("peer-{id}:1");
    let admin = sim.network().way_out_of(id).unwrap();
    at_leader(sim, async |node| node.admit_member(admin.as_ref(), new_member(id, &address), soon(SOON)).await)
        .await
}

async fn replace(sim: &Sim, old: u64, id: u64) -> Changed {
    let address = format!("peer-{id}:1");
    let admin = sim.network().way_out_of(id).unwrap();
    at_leader(sim, async |node| {
        node.replace_member(admin.as_ref(), old, new_member(id, &address), soon(SOON)).await
    })
    .await
}

async fn remove(sim: &Sim, id: u64) -> Changed {
    at_leader(sim, async |node| node.remove_member(id, soon(SOON)).await).await
}

/// The members as the leader sees them, with a minus sign before those without a vote.
fn members(sim: &Sim) -> Vec<i64> {
    let Some(leader) = sim.leader() else { return Vec::new() };
    let members = sim.node(leader).unwrap().status().members;
    members.iter().map(|m| if m.is_voter { m.node_id as i64 } else { -(m.node_id as i64) }).collect()
}

async fn until_members(sim: &Sim, wanted: &[i64]) {
    let what = format!("the members are {wanted:?}");
    sim.wait_for(&what, SOON, |sim| members(sim) == wanted)
        .await
        .unwrap_or_else(|error| panic!("{error}, but {:?}", members(sim)));
}

/// Starts nodes that wait to be added.
async fn start_new(sim: &mut Sim, ids: &[u64]) {
    for id in ids {
        sim.add_seat(*id);
        sim.start(*id, RaftStartMode::Join(Vec::new())).await.unwrap();
    }
}

fn why_it_failed(sim: &Sim, id: u64) -> Option<String> {
    sim.node(id)?.status().fatal
}

async fn until_failed(sim: &Sim, id: u64) -> String {
    sim.wait_for("the node stops itself", SOON, |sim| why_it_failed(sim, id).is_some()).await.unwrap();
    why_it_failed(sim, id).unwrap()
}

/// The number of marks in the book that all running nodes have.
async fn marks(sim: &Sim) -> u64 {
    converged(sim).await;
    sim.nodes().next().unwrap().1.replica().read(|book| book.counts().tombstones)
}

/// How far a replacement is, by what can be seen from outside.
#[derive(Clone, Copy, Debug)]
enum Step {
    Added,
    Promoted,
    Retired,
    Removed,
}

impl Step {
    fn is_reached(self, sim: &Sim, old: u64) -> bool {
        let seen = members(sim);
        let is_retired =
            |(_, node): (u64, &Node)| node.replica().read(|book| book.retired_members().count() > 0);
        match self {
            Step::Added => seen.iter().any(|id| id.abs() == 4),
            Step::Promoted => seen.contains(&4),
            Step::Retired => sim.nodes().any(is_retired),
            Step::Removed => !seen.is_empty() && !seen.contains(&(old as i64)),
        }
    }
}

#[test]
fn a_replacement_is_completed_although_the_leader_dies_in_the_middle_of_any_step() {
    for step in [Step::Added, Step::Promoted, Step::Retired, Step::Removed] {
        for seed in (0..8).step_by(2) {
            run(seed, async move {
                let (mut sim, _, leader) = founded(seed).await;
                let old = leader % 3 + 1;
                for n in 1..=20 {
                    put_acked(&sim, n).await;
                }
                start_new(&mut sim, &[4]).await;
                replace(&sim, old, 4).await.unwrap();
                sim.wait_for("the step", SOON, |sim| step.is_reached(sim, old)).await.unwrap();
                // The next step begins at the leader's next look, some time within 200 ms.
                SimRuntime::sleep(Duration::from_millis(seed / 2 * 60)).await;
                let dead = sim.leader().unwrap();
                sim.crash(dead, Loss::All, seed).await;
                let others = (1..=4).filter(|id| *id != old).map(|id| id as i64).collect::<Vec<_>>();
                until_members(&sim, &others).await;
                put_acked(&sim, 100).await;
                sim.start(dead, RaftStartMode::Normal).await.unwrap();
                let why = until_failed(&sim, old).await;
                assert!(why.contains("was removed from the cluster"), "{step:?}, seed {seed}: {why}");
                sim.crash(old, Loss::Nothing, seed).await;
                put_acked(&sim, 101).await;
                assert_eq!(marks(&sim).await, 22, "{step:?}, seed {seed}");
                assert!(!replace(&sim, old, 4).await.unwrap().changed);
            });
        }
    }
}

#[test]
fn a_leader_that_is_removed_hands_over_first() {
    for seed in holdfast_seeds::below(5) {
        run(seed, async move {
            let (mut sim, _, leader) = founded(seed).await;
            put_acked(&sim, 1).await;
            let node = sim.node(leader).unwrap();
            match node.remove_member(leader, soon(SOON)).await {
                Err(MembershipError::NotLeader(Some(next))) => assert_ne!(next.node_id, leader),
                other => panic!("{other:?}"),
            }
            let removed = remove(&sim, leader).await.unwrap();
            assert!(removed.changed && removed.done, "{removed:?}");
            let again = remove(&sim, leader).await.unwrap();
            assert!(!again.changed && again.done, "{again:?}");
            assert!(until_failed(&sim, leader).await.contains("was removed"));
            sim.crash(leader, Loss::Nothing, seed).await;
            assert_eq!(members(&sim).len(), 2);
            put_acked(&sim, 2).await;
            assert_eq!(marks(&sim).await, 2);
        });
    }
}

#[test]
fn a_removed_member_that_comes_back_is_told_so_and_disturbs_nobody() {
    run(3, async {
        let (mut sim, _, leader) = founded(3).await;
        put_acked(&sim, 1).await;
        converged(&sim).await;
        let gone = leader % 3 + 1;
        sim.crash(gone, Loss::Nothing, 1).await;
        assert!(remove(&sim, gone).await.unwrap().done);
        let term = sim.node(leader).unwrap().status().term;
        sim.start(gone, RaftStartMode::Normal).await.unwrap();
        let why = until_failed(&sim, gone).await;
        assert!(why.contains(&format!("node {gone} was removed from the cluster")), "{why}");
        SimRuntime::sleep(Duration::from_secs(5)).await;
        assert_eq!((sim.leader(), sim.node(leader).unwrap().status().term), (Some(leader), term));

        // Neither its disk nor its id can come back.
        let refused = |change: Changed| match change {
            Err(MembershipError::WrongIdentity(why)) => why,
            other => panic!("{other:?}"),
        };
        assert!(refused(add(&sim, gone).await).contains("never used again"));
        sim.crash(gone, Loss::Nothing, 2).await;
        sim.replace_disk(gone, SimDisk::new());
        sim.start(gone, RaftStartMode::Join(vec![format!("peer-{leader}:1")])).await.unwrap();
        let why = until_failed(&sim, gone).await;
        assert!(why.contains(&format!("node id {gone} belonged to a node that was removed")), "{why}");
        assert!(refused(add(&sim, gone).await).contains("belonged to a node"));
        assert_eq!(members(&sim).len(), 2);
    });
}

#[test]
fn growing_to_five_and_back_under_load_loses_nothing() {
    for seed in holdfast_seeds::below(2) {
        run(seed, async move {
            let (mut sim, _, _) = founded(seed).await;
            put_acked(&sim, 1).await;
            start_new(&mut sim, &[4, 5]).await;
            let load = async {
                for n in 2..=600 {
                    put_acked(&sim, n).await;
                }
            };
            let changes = async {
                // Two changes at once: one waits for the other.
                let (four, five) = join(add(&sim, 4), add(&sim, 5)).await;
                assert!(four.unwrap().changed && five.unwrap().changed);
                until_members(&sim, &[1, 2, 3, 4, 5]).await;
                let (one, two) = join(remove(&sim, 1), remove(&sim, 2)).await;
                assert!(one.is_ok() && two.is_ok(), "{one:?}, {two:?}");
                until_members(&sim, &[3, 4, 5]).await;
            };
            join(load, changes).await;
            for id in [1, 2] {
                assert!(until_failed(&sim, id).await.contains("was removed"));
                sim.crash(id, Loss::Nothing, seed).await;
            }
            put_acked(&sim, 601).await;
            assert_eq!(marks(&sim).await, 601, "seed {seed}");
        });
    }
}

/// A limit of 10 an hour, 4 of them used. Then every node is replaced, one after the other. Of 10 more requests, 6 are admitted.
#[test]
fn a_limit_survives_the_replacement_of_every_node() {
    run(48, async {
        let (mut sim, _, _) = founded(48).await;
        publish(&sim, "  hourly: { scope: tenant, unit: tokens, period: { limit: 10, every: 1h } }\n").await;
        let is_admitted = async |sim: &Sim, number| {
            let request = reserve(ReservationId::from_parts(BEGIN_MS, number), 1, Some(600_000));
            matches!(ask(sim, request).await, Answer::Reservation(_))
        };
        for number in 1..=4 {
            assert!(is_admitted(&sim, number).await);
        }
        for old in 1..=3 {
            start_new(&mut sim, &[old + 3]).await;
            replace(&sim, old, old + 3).await.unwrap();
            assert!(until_failed(&sim, old).await.contains("was removed"));
            sim.crash(old, Loss::All, old).await;
        }
        until_members(&sim, &[4, 5, 6]).await;
        let mut admitted = 0;
        for number in 11..=20 {
            admitted += u32::from(is_admitted(&sim, number).await);
        }
        assert_eq!(admitted, 6);
    });
}

#[test]
fn changes_that_would_stop_the_cluster_are_refused_with_what_to_do() {
    run(4, async {
        let (mut sim, wires, leader) = founded(4).await;
        put_acked(&sim, 1).await;
        let (dead, alive) = (leader % 3 + 1, (leader + 1) % 3 + 1);
        sim.crash(dead, Loss::Nothing, 1).await;
        SimRuntime::sleep(Duration::from_secs(1)).await;
        let refused = |change: Changed| match change {
            Err(MembershipError::Refused(why)) => why,
            other => panic!("{other:?}"),
        };
        let why = refused(remove(&sim, alive).await);
        assert!(why.contains(&format!("Start node {dead} again, or remove it first")), "{why}");
        assert!(remove(&sim, dead).await.unwrap().done);
        assert!(remove(&sim, alive).await.unwrap().done);
        let why = refused(remove(&sim, leader).await);
        assert!(why.contains("the only node that votes"), "{why}");

        // The disk of the new member is so slow that it confirms nothing more.
        start_new(&mut sim, &[4]).await;
        let admin = sim.network().way_out_of(4).unwrap();
        let learner = NewMember { stays_learner: true, ..new_member(4, "peer-4:1") };
        let added =
            sim.node(leader).unwrap().admit_member(admin.as_ref(), learner, soon(SOON)).await.unwrap();
        assert!(added.changed && added.done);
        let node = sim.node(leader).unwrap();
        let has_all = |_: &Sim| node.status().members.iter().any(|m| m.node_id == 4 && m.lag == Some(0));
        sim.wait_for("the learner has the log", SOON, has_all).await.unwrap();
        SimRuntime::sleep(Duration::from_secs(1)).await;
        assert_eq!(members(&sim), [leader as i64, -4]);
        wires.stall_syncs(4);
        for n in 2..=100 {
            put_acked(&sim, n).await;
        }
        let why = refused(node.grant_vote(4, soon(SOON)).await);
        assert!(why.contains("node 4") && why.contains("caught up"), "{why}");
    });
}

#[test]
fn a_learner_votes_when_an_operator_promotes_it() {
    run(5, async {
        let (mut sim, _, leader) = founded(5).await;
        put_acked(&sim, 1).await;
        start_new(&mut sim, &[4]).await;
        let admin = sim.network().way_out_of(4).unwrap();
        let learner = NewMember { stays_learner: true, ..new_member(4, "peer-4:1") };
        let node = sim.node(leader).unwrap();
        assert!(node.admit_member(admin.as_ref(), learner, soon(SOON)).await.unwrap().done);
        converged(&sim).await;
        node.promote_member(4).await.unwrap();
        assert_eq!(members(&sim), [1, 2, 3, 4]);
        assert!(!node.grant_vote(4, soon(SOON)).await.unwrap().changed);
        // The caller may know a member by another address than the membership has.
        let by_name = new_member(4, "name-of-4:1");
        assert!(!node.admit_member(admin.as_ref(), by_name, soon(SOON)).await.unwrap().changed);
        let unknown = node.grant_vote(9, soon(SOON)).await;
        assert_matches!(unknown, Err(MembershipError::NotFound(_)));
    });
}

/// The newest membership in its log has two voters that are gone for good.
#[test]
fn a_member_that_was_away_while_all_others_were_replaced_votes_when_it_is_back() {
    run(7, async {
        let (mut sim, _, leader) = founded(7).await;
        put_acked(&sim, 1).await;
        converged(&sim).await;
        let away = leader % 3 + 1;
        sim.crash(away, Loss::Nothing, 1).await;
        for (old, new) in (1..=3).filter(|id| *id != away).zip([4, 5]) {
            start_new(&mut sim, &[new]).await;
            replace(&sim, old, new).await.unwrap();
            assert!(until_failed(&sim, old).await.contains("was removed"));
            sim.crash(old, Loss::Nothing, old).await;
        }
        until_members(&sim, &[away as i64, 4, 5]).await;
        sim.start(away, RaftStartMode::Normal).await.unwrap();
        converged(&sim).await;
        // The two that are left need each other's vote.
        let dead = settled(&sim).await;
        assert_ne!(dead, away);
        sim.crash(dead, Loss::All, 2).await;
        put_acked(&sim, 2).await;
        assert_eq!(marks(&sim).await, 2);
    });
}
