//! Clients that compete for small budgets, so that [`crate::check::porcupine`] can search for an order of all their calls.

use holdfast_ledger::ReservationId;
use holdfast_porcupine::{BUDGET_ROUTE, BUDGET_TOKENS};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use super::plan::ROUTE;
use crate::drive::{Recorder, TestClient, call_once};
use crate::history::{Call, Outcome, Words};

/// After this time, the clients of a group go on with a new tenant. So budgets do not stay empty, and each search is short.
const BUDGET_LIFE_US: u64 = 3_000_000;

/// Reserves on the budgets of `group`, and settles or releases, until `is_winding_down`. If `is_over` is true, it ends at once.
pub async fn spend_budgets<D: TestClient>(
    client: u32,
    group: u32,
    mut test_client: D,
    recorder: Recorder,
    mut rng: ChaCha8Rng,
    is_winding_down: impl Fn() -> bool,
    is_over: impl Fn() -> bool,
) {
    while !is_winding_down() {
        let id = ReservationId::from_parts(test_client.wall_ms(), rng.random::<u128>()).to_string();
        let tenant = format!("budget-{group}-{}", test_client.now_us() / BUDGET_LIFE_US);
        let requested = rng.random_range(1..=BUDGET_TOKENS / 2);
        let call = reserve(&tenant, BUDGET_ROUTE, requested);
        let outcome = call_once(client, &mut test_client, &recorder, id.clone(), call).await.outcome;
        let operation = format!("op-{id}");
        let settle =
            |used| Call::Settle { operation: operation.clone(), actual: tokens(used), estimated: false };
        let start = Call::Start { operation: operation.clone() };
        let used = rng.random_range(0..=requested / 4);
        let calls = match (outcome, rng.random_range(0..4)) {
            (Outcome::Ok, 0) => vec![start, settle(used)],
            // The later ends must change nothing.
            (Outcome::Ok, 1) => vec![start, settle(used), settle(used + 1), Call::Release, settle(used)],
            (Outcome::Ok, 2) => vec![Call::Get, Call::Release, Call::Get],
            (Outcome::Ok | Outcome::Unknown, _) => vec![Call::Release],
            _ => Vec::new(),
        };
        for call in calls {
            repeat_until_answered(client, &mut test_client, &recorder, &id, call, &is_over).await;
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
        let call = reserve("twice", ROUTE, 1);
        let first = call_once(client, &mut one, &recorder, id.clone(), call.clone());
        let second = call_once(client + 1, &mut other, &recorder, id.clone(), call);
        futures_util::future::join(first, second).await;
        repeat_until_answered(client, &mut one, &recorder, &id, Call::Release, &is_over).await;
        one.pause().await;
        one.think().await;
    }
}

fn tokens(amount: u64) -> Words {
    [("tokens".to_owned(), amount)].into()
}

fn reserve(tenant: &str, route: &str, amount: u64) -> Call {
    Call::Reserve {
        tenant: tenant.to_owned(),
        user: None,
        route: route.to_owned(),
        amounts: tokens(amount),
        minimum: Words::new(),
        key: None,
        gateway: None,
    }
}

/// Repeats a call until the ledger has answered it.
async fn repeat_until_answered<D: TestClient>(
    client: u32,
    test_client: &mut D,
    recorder: &Recorder,
    id: &str,
    call: Call,
    is_over: &impl Fn() -> bool,
) {
    while !is_over() {
        let made = call_once(client, test_client, recorder, id.to_owned(), call.clone()).await;
        if matches!(made.outcome, Outcome::Ok | Outcome::Rejected) {
            return;
        }
        test_client.pause().await;
    }
}
