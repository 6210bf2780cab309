//! Keeps long work on large bodies off the threads that serve other requests.

use std::pin::pin;
use std::task::Poll;
use std::time::Instant;

use axum::http::StatusCode;
use holdfast_client::{Slot, TenantId, Turn};

use super::Services;
use crate::answer::ErrorAnswer;
use crate::large_work::run_blocking_if_large;
use crate::limits::HUGE_BODY_BYTES;

/// About how much of a usual body is read in a microsecond.
const BYTES_PER_US: u64 = 1_000;

/// Waits until a tenant may read so many bytes. Tenants take turns, by the time that their work has taken.
pub(crate) async fn wait_for_turn(
    services: &Services,
    tenant: &TenantId,
    bytes: usize,
) -> Result<Slot, ErrorAnswer> {
    let weight = services.admission.policy().map_or(1, |policy| policy.weight(tenant));
    let turn = Turn { tenant: tenant.clone(), weight, priority: 0, cost: bytes as u64 / BYTES_PER_US };
    services.readers[usize::from(bytes >= HUGE_BODY_BYTES)].turn(turn).await.map_err(|_| {
        let detail = "the gateway is busy: too many large bodies wait to be read; try again later";
        ErrorAnswer::new(StatusCode::SERVICE_UNAVAILABLE, "gateway_busy", detail).with_retry_after(1_000)
    })
}

/// Does the work of a turn, and tells the scheduler how long it took.
pub(crate) fn run_in_slot<T>(slot: Slot, work: impl FnOnce() -> T) -> T {
    let began = Instant::now();
    let done = work();
    slot.finish(u64::try_from(began.elapsed().as_micros()).unwrap_or(u64::MAX).max(1));
    done
}

/// Runs long work on so many bytes in turns. A turn ends whenever the work waits or yields.
pub(crate) async fn run_in_turns<T>(
    services: &Services,
    tenant: &TenantId,
    bytes: usize,
    work: impl Future<Output = Result<T, ErrorAnswer>>,
) -> Result<T, ErrorAnswer> {
    let mut work = pin!(work);
    loop {
        let slot = wait_for_turn(services, tenant, bytes).await?;
        let waker = std::future::poll_fn(|task| Poll::Ready(task.waker().clone())).await;
        let step = || work.as_mut().poll(&mut std::task::Context::from_waker(&waker));
        if let Poll::Ready(done) = run_in_slot(slot, || run_blocking_if_large(bytes, step)) {
            return done;
        }
        // The work wakes this task when it can go on.
        let mut is_woken = false;
        std::future::poll_fn(|_| {
            if std::mem::replace(&mut is_woken, true) { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}
