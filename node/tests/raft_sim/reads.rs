//! Reads at a leader that was replaced. They show why reads use a quorum and never a lease.

use std::time::Duration;

use crate::harness::{SOON, Sim, converged, put, put_acked, run, settled, soon, three, use_default_timers};

const SEEDS: u64 = 20;

/// Cuts the leader off from both followers. They give up its lease, and may elect a new
/// leader before the lease ends. Returns whether a read at the old leader missed a command that the new leader had
/// acknowledged. A read that fails misses nothing.
async fn reads_stale(seed: u64, unsafe_lease_reads: bool) -> bool {
    let (mut sim, wires) = three(seed);
    use_default_timers(&mut sim);
    sim.settings_mut().unsafe_lease_reads = unsafe_lease_reads;
    sim.found().await.unwrap();
    let old = settled(&sim).await;
    put_acked(&sim, 1).await;
    converged(&sim).await;
    wires.isolate(old, &[1, 2, 3]);
    let others: Vec<u64> = (1..=3).filter(|id| *id != old).collect();
    let elected = |sim: &Sim| others.iter().any(|id| sim.node(*id).unwrap().seems_to_lead());
    sim.wait_for("a new leader on the other side", SOON, elected).await.unwrap();
    let new = others.iter().copied().find(|id| sim.node(*id).unwrap().seems_to_lead()).unwrap();
    let newer = loop {
        if let Ok(answered) = put(&sim, new, 2).await {
            break answered.first_revision;
        }
    };
    let read = sim.node(old).unwrap().read(soon(Duration::from_secs(1)), |book| book.revision()).await;
    read.is_ok_and(|seen| seen < newer)
}

#[test]
fn no_read_is_stale_at_a_replaced_leader() {
    let stale: Vec<u64> =
        holdfast_seeds::below(SEEDS).filter(|seed| run(*seed, reads_stale(*seed, false))).collect();
    assert!(stale.is_empty(), "stale reads with seeds {stale:?}");
}

/// The same scenario with reads by lease. Some of them must be stale, or the test above would prove nothing.
#[test]
fn reads_by_lease_would_be_stale_at_a_replaced_leader() {
    let stale = (0..SEEDS).filter(|seed| run(*seed, reads_stale(*seed, true))).count();
    assert!(stale > 0, "the scenario does not see the bug that it is there for");
}
