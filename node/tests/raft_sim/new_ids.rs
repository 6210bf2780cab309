//! A reserve and its start in one proposal, while another request uses the same id. The start must not change the reservation of
//! the other request.

use std::time::Duration;

use futures_util::future::{join, join3};
use holdfast_ledger::command::Start;
use holdfast_ledger::{Command, ReservationId, Unit};
use holdfast_node::propose::ProposeError;
use holdfast_node::testing::cluster::BEGIN_MS;
use holdfast_sim_runtime::SimRuntime;
use openraft_rt::{AsyncRuntime, Instant};

use crate::epochs::{publish, reserve};
use crate::harness::{Now, SOON, Sim, converged, founded, put_acked, run, settled, soon};

const LIMITS: &str = "  total: { scope: tenant, unit: tokens, period: { limit: 100, every: lifetime } }\n";

fn id(number: u128) -> ReservationId {
    ReservationId::from_parts(BEGIN_MS, number)
}

/// A request for two tokens, and its start.
fn started(id: ReservationId) -> [Command; 2] {
    [reserve(id, 2, None), Command::Start(Start::new(id, "op".parse().unwrap()))]
}

/// Only the reservation of [`started`] may have an operation.
async fn check(sim: &Sim, id: ReservationId) {
    converged(sim).await;
    let known = sim.nodes().next().unwrap().1.replica().read(|book| book.reservation(id, 0));
    if let Some(receipt) = known {
        let tokens = receipt.reserved.get(Unit::Tokens);
        assert_eq!(receipt.operation.is_some(), tokens == Some(2), "{receipt:?}");
    }
}

#[test]
fn only_a_new_id_is_reserved_and_started_at_once() {
    run(1, async {
        let (sim, _, leader) = founded(1).await;
        publish(&sim, LIMITS).await;
        let node = sim.node(leader).unwrap();
        let new = node.propose_new(&started(id(1)), vec![id(1)], soon(SOON)).await.unwrap();
        assert_eq!(new.answers.len(), 2);
        let again = node.propose_new(&started(id(1)), vec![id(1)], soon(SOON)).await;
        assert_eq!(again, Err(ProposeError::NotNew));
        let alone = async |id| node.propose(&[reserve(id, 1, None)], soon(SOON)).await.unwrap();
        let both = async |id| node.propose_new(&started(id), vec![id], soon(SOON)).await;
        let (_, refused) = join(alone(id(2)), both(id(2))).await;
        assert_eq!(refused, Err(ProposeError::NotNew), "another request has the id");
        let (refused, _) = join(both(id(3)), alone(id(3))).await;
        assert_eq!(refused, Err(ProposeError::NotNew), "another request comes at the same time");
        let twice = [reserve(id(4), 1, None), reserve(id(4), 2, None)];
        assert_eq!(node.propose_new(&twice, vec![id(4)], soon(SOON)).await, Err(ProposeError::NotNew));
        put_acked(&sim, 5).await;
        let tombstone = node.propose_new(&started(id(5)), vec![id(5)], soon(SOON)).await;
        assert_eq!(tombstone, Err(ProposeError::NotNew));
        for number in 1..=4 {
            check(&sim, id(number)).await;
        }
    });
}

/// The new leader may have the other request in its log and not in its book yet.
#[test]
fn a_new_leader_knows_the_ids_of_the_one_before() {
    for seed in holdfast_seeds::below(20) {
        run(seed, async move {
            let (sim, _, leader) = founded(seed).await;
            publish(&sim, LIMITS).await;
            let next = (1..=3).find(|id| *id != leader).unwrap();
            let (old, new) = (sim.node(leader).unwrap(), sim.node(next).unwrap());
            let other = [reserve(id(1), 1, None)];
            let commands = started(id(1));
            let give_up = Now::now() + SOON;
            let starting = async {
                loop {
                    let outcome = new.propose_new(&commands, vec![id(1)], soon(SOON)).await;
                    if !matches!(outcome, Err(ProposeError::NotLeader(_))) || Now::now() >= give_up {
                        return outcome;
                    }
                    SimRuntime::sleep(Duration::from_micros(500)).await;
                }
            };
            let transferring = async {
                // The entry of the other request is at another stage with each seed.
                SimRuntime::sleep(Duration::from_micros(200 * seed)).await;
                old.transfer_leader(Some(next)).await
            };
            let _ = join3(old.propose(&other, soon(SOON)), transferring, starting).await;
            settled(&sim).await;
            check(&sim, id(1)).await;
        });
    }
}
