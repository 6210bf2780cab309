//! Simulated clients that wait in line for the concurrency slots of the hot tenant, with the logic of the client crate.
//! Some leave without telling the cluster.

mod gateway;

use std::time::Duration;

use holdfast_client::core::Waiter;
use holdfast_ledger::ReservationId;
use holdfast_proto::Failure;
use openraft_rt::AsyncRuntime;
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

pub(super) use self::gateway::{GATEWAYS, SimGateway, add_quotas};
use super::Sim;
use super::client::SimClient;
use super::world::World;
use crate::drive::{Recorder, TestClient, call_once};
use crate::evidence::{WaitAnswer, Waits};
use crate::history::{Call, Outcome, RefusalFacts, Words};
use crate::workload::{ROUTE, tenant_names};

/// One more than the tenant has slots.
pub(super) const WAITING_CLIENTS: u32 = 3;

const WAIT_MAX_MS: u64 = 1_000;

/// The time after which every abandoned place in the line must be gone. It covers the longest pause and the expiry of a
/// place.
const LAPSE: Duration = Duration::from_secs(3);

/// The plan with a line for the slots.
pub(super) fn add_line(document: &str) -> String {
    document.replace("    unit: slots\n", &format!("    unit: slots\n    wait_max: {WAIT_MAX_MS}ms\n"))
}

pub(super) struct WaitingClient {
    pub(super) number: u32,
    pub(super) client: SimClient,
    pub(super) rng: ChaCha8Rng,
    pub(super) recorder: Recorder,
}

impl WaitingClient {
    pub(super) async fn run(mut self, is_over: impl Fn() -> bool) -> Waits {
        let mut answers = Vec::new();
        while !is_over() {
            if let Some(id) = self.reserve(&mut answers).await {
                Sim::sleep(Duration::from_millis(self.rng.random_range(0..300))).await;
                self.call_until_answered(id, Call::Release).await;
            }
            // In between, the clients that cannot wait get the slots.
            Sim::sleep(Duration::from_millis(self.rng.random_range(0..1_500))).await;
        }
        Waits { answers, ..Waits::default() }
    }

    /// Returns the id that is or may be admitted.
    async fn reserve(&mut self, answers: &mut Vec<WaitAnswer>) -> Option<ReservationId> {
        let call = self.make_reserve_call();
        let mut waiter = Waiter::until(self.now_ms() + self.rng.random_range(1..3 * WAIT_MAX_MS));
        let mut began_ms = None;
        loop {
            let id = self.make_id();
            self.client.wait = waiter.ask(self.now_ms());
            let pause_ms = match self.call(id, call.clone()).await {
                Outcome::Ok | Outcome::Unknown => return Some(id),
                Outcome::Unavailable => waiter.on_outage(self.now_ms())?,
                Outcome::Rejected => {
                    let failure = self.client.refusal.take()?;
                    answers.push(self.describe_wait(id, &failure, &mut began_ms)?);
                    waiter.on_refusal(&failure, self.now_ms())?
                }
            };
            // Sometimes leave the line without telling the cluster.
            if self.rng.random_ratio(1, 40) {
                return None;
            }
            Sim::sleep(Duration::from_millis(pause_ms)).await;
        }
    }

    /// `None` if the refusal of the ask `id` is final. By the ledger's clock, the wait has begun at `began_ms` or earlier. The
    /// first refusal with a time sets it.
    fn describe_wait(
        &self,
        id: ReservationId,
        failure: &Failure,
        began_ms: &mut Option<u64>,
    ) -> Option<WaitAnswer> {
        let waiting = failure.waiting()?;
        let waited_ms = RefusalFacts::from(failure)
            .unlogged_at_ms
            .map_or(0, |at_ms| at_ms.saturating_sub(*began_ms.get_or_insert(at_ms.max(id.time_ms()))));
        // Both the client's own wait and the plan's maximum limit the remaining time.
        let requested_ms = self.client.wait.unwrap_or_default().left_ms;
        let allowed_ms = requested_ms.min(WAIT_MAX_MS.saturating_sub(waited_ms));
        Some(WaitAnswer {
            id: id.to_string(),
            allowed_ms,
            left_ms: waiting.left_ms,
            pause_ms: waiting.pause_ms,
        })
    }

    fn make_id(&mut self) -> ReservationId {
        ReservationId::from_parts(self.client.wall_ms(), self.rng.random())
    }

    fn make_reserve_call(&self) -> Call {
        Call::Reserve {
            tenant: tenant_names(1).remove(0),
            user: Some(format!("waiter-{}", self.number)),
            route: ROUTE.to_owned(),
            amounts: [("tokens".to_owned(), 1)].into(),
            minimum: Words::new(),
            key: None,
            gateway: None,
        }
    }

    async fn call(&mut self, id: ReservationId, call: Call) -> Outcome {
        call_once(self.number, &mut self.client, &self.recorder, id.to_string(), call).await.outcome
    }

    async fn call_until_answered(&mut self, id: ReservationId, call: Call) -> Outcome {
        loop {
            match self.call(id, call.clone()).await {
                Outcome::Unavailable | Outcome::Unknown => self.client.pause().await,
                answered => return answered,
            }
        }
    }

    fn now_ms(&self) -> u64 {
        self.client.now_us() / 1_000
    }
}

/// Waits until all places in the lines should have expired. Returns each node with the number that it still has.
pub(super) async fn count_places_left(world: &World) -> Vec<(u64, u64)> {
    Sim::sleep(LAPSE).await;
    let count =
        |node| Some((node, world.handle(node)?.1.line_figures().values().map(|line| line.places).sum()));
    world.nodes().into_iter().filter_map(count).collect()
}
