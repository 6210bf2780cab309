//! Clients that compete for a few slots of a tenant. Each takes one and soon gives it back, so that [`crate::check::linear`] can
//! search for an order of all these calls.

use holdfast_ledger::ReservationId;
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use super::plan::ROUTE;
use crate::drive::{Recorder, TestClient, call_once};
use crate::history::{Call, Outcome, Words};

/// The route of these requests.
pub const LOCKS_ROUTE: &str = "locks";

/// The only limit that applies to them.
pub const LOCKS_LIMIT: &str = "lock-slots";

/// The slots of each tenant.
pub const LOCKS_SLOTS: usize = 2;

/// Takes and gives back slots of `tenant` until `is_winding_down`. Then it holds none. If `is_over` is true, it ends at once.
pub async fn take_locks<D: TestClient>(
    client: u32,
    tenant: String,
    mut test_client: D,
    recorder: Recorder,
    mut rng: ChaCha8Rng,
    is_winding_down: impl Fn() -> bool,
    is_over: impl Fn() -> bool,
) {
    while !is_winding_down() {
        let id = ReservationId::from_parts(test_client.wall_ms(), rng.random::<u128>()).to_string();
        let take = reserve(&tenant, LOCKS_ROUTE, "slots");
        let taken = call_once(client, &mut test_client, &recorder, id.clone(), take).await.outcome;
        if taken == Outcome::Ok && rng.random_range(0..4) == 0 {
            call_once(client, &mut test_client, &recorder, id.clone(), Call::Get).await;
        }
        if matches!(taken, Outcome::Ok | Outcome::Unknown) {
            release(client, &mut test_client, &recorder, &id, &is_over).await;
        }
        test_client.pause().await;
        test_client.think().await;
    }
}

/// Asks two clients for the same reservation at the same time, and gives it back, until `is_winding_down`.
pub async fn ask_twice<D: TestClient>(
    client: u32,
    (mut one, mut other): (D, D),
    recorder: Recorder,
    mut rng: ChaCha8Rng,
    is_winding_down: impl Fn() -> bool,
    is_over: impl Fn() -> bool,
) {
    while !is_winding_down() {
        let id = ReservationId::from_parts(one.wall_ms(), rng.random::<u128>()).to_string();
        let call = reserve("twice", ROUTE, "tokens");
        let first = call_once(client, &mut one, &recorder, id.clone(), call.clone());
        let second = call_once(client + 1, &mut other, &recorder, id.clone(), call);
        futures_util::future::join(first, second).await;
        release(client, &mut one, &recorder, &id, &is_over).await;
        one.pause().await;
        one.think().await;
    }
}

fn reserve(tenant: &str, route: &str, unit: &str) -> Call {
    Call::Reserve {
        tenant: tenant.to_owned(),
        user: None,
        route: route.to_owned(),
        amounts: [(unit.to_owned(), 1)].into(),
        minimum: Words::new(),
        key: None,
    }
}

/// Releases a reservation, or leaves a tombstone so that nothing can be reserved under the id later.
async fn release<D: TestClient>(
    client: u32,
    test_client: &mut D,
    recorder: &Recorder,
    id: &str,
    is_over: &impl Fn() -> bool,
) {
    while !is_over() {
        let released = call_once(client, test_client, recorder, id.to_owned(), Call::Release).await;
        if matches!(released.outcome, Outcome::Ok | Outcome::Rejected) {
            return;
        }
        test_client.pause().await;
    }
}
