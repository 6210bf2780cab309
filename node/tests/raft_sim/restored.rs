//! A node that begins a new cluster with a restored book.

use std::sync::Arc;
use std::time::Duration;

use holdfast_ledger::BookSnapshot;
use holdfast_node::raft::{Member, RaftStartMode, StartError, write_restored};
use holdfast_node::storage::{Disk, DiskId, Identity};
use holdfast_node::testing::SimDisk;
use holdfast_node::testing::cluster::CLUSTER_ID;
use holdfast_node::testing::sim_disk::Loss;
use holdfast_sim_runtime::SimRuntime;
use openraft_rt::AsyncRuntime;

use crate::harness::{Sim, converged, founded, of, put_acked, run, settled};

/// The book of a cluster that has applied the marks 1 to 30.
async fn book(seed: u64) -> BookSnapshot {
    let (mut old, _, leader) = founded(seed).await;
    for n in 1..=30 {
        put_acked(&old, n).await;
    }
    let book = old.node(leader).unwrap().replica().begin_snapshot();
    for id in 1..=3 {
        old.crash(id, Loss::All, id).await;
    }
    book
}

fn write(disk: &SimDisk, book: &BookSnapshot) -> Result<(), StartError> {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    let disk_id = DiskId(7);
    let identity = Identity { cluster_id: CLUSTER_ID.into(), node_id: 1, disk_id };
    let addresses = Member {
        peer_address: "peer-1:1".into(),
        client_address: "client-1:1".into(),
        http_address: String::new(),
        disk_id,
        ..Member::default()
    };
    write_restored(&disk, &identity, addresses, book)
}

/// A cluster whose only node starts from this disk.
async fn alone(disk: SimDisk, seed: u64) -> Sim {
    let (mut sim, _) = of(&[1], seed);
    sim.replace_disk(1, disk);
    sim.start(1, RaftStartMode::Normal).await.unwrap();
    settled(&sim).await;
    sim
}

#[test]
fn it_leads_alone_and_others_join_it() {
    run(40, async {
        let book = book(40).await;
        let disk = SimDisk::new();
        write(&disk, &book).unwrap();
        let mut sim = alone(disk, 41).await;
        assert!(sim.node(1).unwrap().status().term > book.header().term);
        put_acked(&sim, 31).await;
        assert_eq!(converged(&sim).await, 31);

        sim.add_seat(2);
        sim.start(2, RaftStartMode::Join(vec!["peer-1:1".into()])).await.unwrap();
        let admin = sim.network().way_out_of(1).unwrap();
        let node = sim.node(1).unwrap().clone();
        let growing = SimRuntime::spawn(async move {
            node.add_member(admin.as_ref(), 2, "peer-2:1").await.unwrap();
            // It may have got its vote already.
            let _ = node.promote_member(2).await;
        });
        let mut seen_changing = false;
        let mut voters = 1;
        for _ in 0..100_000 {
            let status = sim.node(1).unwrap().status();
            voters = status.members.iter().filter(|member| member.is_voter).count();
            seen_changing |= status.members_change;
            if voters == 2 && !status.members_change {
                break;
            }
            SimRuntime::sleep(Duration::from_micros(100)).await;
        }
        assert!(seen_changing && voters == 2, "{voters} voters");
        growing.await.unwrap();
        assert_eq!(converged(&sim).await, 31);

        sim.crash(1, Loss::All, 1).await;
        sim.start(1, RaftStartMode::Normal).await.unwrap();
        settled(&sim).await;
        put_acked(&sim, 32).await;
        assert_eq!(converged(&sim).await, 32);
    });
}

/// A directory with a part of the data is refused: without its log or its book, the node would begin an empty cluster.
#[test]
fn no_node_starts_from_a_part_of_it() {
    run(42, async {
        let book = book(42).await;
        for effect in [false, true] {
            for nth in 1.. {
                let disk = SimDisk::new();
                disk.crash_at(nth, effect);
                if write(&disk, &book).is_ok() {
                    assert!(nth > 10, "only {nth} disk calls");
                    break;
                }
                disk.reboot(Loss::All, nth);
                if let Ok(Some(_)) = Identity::load(&disk) {
                    let mut sim = alone(disk, nth).await;
                    assert_eq!(converged(&sim).await, 30, "call {nth}");
                    sim.crash(1, Loss::All, nth).await;
                }
            }
        }
    });
}
