//! The clients of a run: reservations of all kinds, small budgets, one id at two clients, and limits that change.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use holdfast_interleavings::seed;
use tokio::task::JoinHandle;

use super::client::ClusterClient;
use super::nemesis::TIMEOUT;
use super::options::{Options, PLAN_PAUSE};
use crate::drive::{Recorder, call_once, drive};
use crate::history::{Call, Outcome};
use crate::workload::budgets::{ask_twice, spend_budgets};
use crate::workload::processes::document_for_processes;
use crate::workload::{Mix, PlanShape, Session, document, tenant_names};

/// The number of tenants. One of them is hot.
pub(super) const TENANTS: u32 = 64;

/// Percentage of reservations on the hot tenant.
const HOT_PERCENT: u32 = 40;

/// Client ids in the history: the first client that competes for small budgets, the pair that sends each id twice, and
/// the publisher of plans.
const BUDGETS_FROM: u32 = 1_000_000;
const TWICE: u32 = 2_000_000;
const PUBLISHER: u32 = 3_000_000;

/// Groups that share a small budget, and the clients of each.
const BUDGET_GROUPS: u32 = 2;
const BUDGET_CLIENTS: u32 = 4;

/// The extra pause between two calls of the budget clients and of the pair. They need not be fast.
const BUDGETS_THINK: Duration = Duration::from_millis(40);

/// The running clients.
pub(super) struct Load {
    clients: Vec<(String, JoinHandle<()>)>,
    publisher: JoinHandle<u64>,
    is_winding_down: Arc<AtomicBool>,
    is_over: Arc<AtomicBool>,
}

/// The plan of a run. An earlier release knows neither emergency shards nor the routes that need them.
pub(super) fn plan(options: &Options, shape: PlanShape) -> String {
    if options.beside.is_some() { document(shape) } else { document_for_processes(shape) }
}

/// A function that tells the clients whether it is time to stop.
fn is_set(flag: &Arc<AtomicBool>) -> impl Fn() -> bool + Send + Sync + use<> {
    let flag = Arc::clone(flag);
    move || flag.load(Ordering::Relaxed)
}

impl Load {
    /// Starts all clients. The two `test_clients` have separate connections to the cluster.
    pub(super) fn start(
        options: &Options,
        test_clients: [&ClusterClient; 2],
        recorder: &Recorder,
        shape: PlanShape,
    ) -> Load {
        let is_winding_down = Arc::new(AtomicBool::new(false));
        let is_over = Arc::new(AtomicBool::new(false));
        let mix = Mix { tenants: tenant_names(TENANTS), users: 4, hot_percent: HOT_PERCENT };
        let mut clients = Vec::new();
        for client in 0..options.clients {
            let session = Session::new(seed::stream(options.seed, "session", u64::from(client)), mix.clone());
            let test_client = test_clients[0].clone();
            let driven = drive(
                client,
                session,
                test_client,
                recorder.clone(),
                is_set(&is_winding_down),
                is_set(&is_over),
            );
            clients.push((format!("client {client}"), tokio::spawn(driven)));
        }

        // The clients that spend small budgets. Beside another release there are none.
        let slow = |test_client: &ClusterClient| ClusterClient {
            think: BUDGETS_THINK + test_client.think,
            ..test_client.clone()
        };
        let budget_clients = if options.beside.is_some() { 0 } else { BUDGET_GROUPS * BUDGET_CLIENTS };
        for index in 0..budget_clients {
            let client = BUDGETS_FROM + index;
            let group = index / BUDGET_CLIENTS;
            let rng = seed::stream(options.seed, "budgets", u64::from(index));
            let test_client = slow(test_clients[index as usize % 2]);
            let recorder = recorder.clone();
            let spending = spend_budgets(
                client,
                group,
                test_client,
                recorder,
                rng,
                is_set(&is_winding_down),
                is_set(&is_over),
            );
            clients.push((format!("client {client}"), tokio::spawn(spending)));
        }

        // One client that uses both connections.
        let pair = (slow(test_clients[0]), slow(test_clients[1]));
        let rng = seed::stream(options.seed, "twice", 0);
        let asking =
            ask_twice(TWICE, pair, recorder.clone(), rng, is_set(&is_winding_down), is_set(&is_over));
        clients.push((format!("client {TWICE}"), tokio::spawn(asking)));

        let publishing = publish(
            test_clients[0].clone(),
            recorder.clone(),
            options.clone(),
            shape,
            is_set(&is_winding_down),
        );
        let publisher = tokio::spawn(publishing);
        Load { clients, publisher, is_winding_down, is_over }
    }

    /// Waits until all clients have finished their reservations. Returns what went wrong.
    pub(super) async fn finish(self) -> Vec<String> {
        self.is_winding_down.store(true, Ordering::Relaxed);
        let until = tokio::time::Instant::now() + TIMEOUT;
        let mut problems = Vec::new();
        for (client, task) in self.clients {
            if !matches!(tokio::time::timeout_at(until, task).await, Ok(Ok(()))) {
                problems.push(format!("{client} could not finish its calls after all faults had ended"));
            }
        }
        if !matches!(tokio::time::timeout_at(until, self.publisher).await, Ok(Ok(1..))) {
            problems.push("no changed limits could be published during the run".to_owned());
        }
        self.is_over.store(true, Ordering::Relaxed);
        problems
    }
}

/// Publishes changed limits regularly. Returns the number of successful publishes.
async fn publish(
    mut test_client: ClusterClient,
    recorder: Recorder,
    options: Options,
    shape: PlanShape,
    is_winding_down: impl Fn() -> bool,
) -> u64 {
    let mut successes = 0;
    for round in 1.. {
        tokio::time::sleep(PLAN_PAUSE).await;
        if is_winding_down() {
            break;
        }
        let shape = PlanShape { slots_per_tenant: shape.slots_per_tenant + round % 2, ..shape };
        let publish = Call::Publish { document: plan(&options, shape) };
        let published = call_once(PUBLISHER, &mut test_client, &recorder, String::new(), publish).await;
        successes += u64::from(published.outcome == Outcome::Ok);
    }
    successes
}
