//! What a request keeps from one ask to the next while it waits in line. Time is virtual.

use std::time::Duration;

use holdfast_client::admission::engine::{AdmissionWaiter, Refusal};
use holdfast_proto::ledger::ReservationId;
use holdfast_proto::ledger::capacity::Wait;
use holdfast_proto::{ErrorReason, Failure};
use tokio::time::advance;

const PLACE: ReservationId = ReservationId(7);
const SECOND: Duration = Duration::from_secs(1);

fn refuse() -> Failure {
    Failure::new(ErrorReason::RejectedHeld, "the limit is full")
}

/// A line's answer with a pause of a second.
fn tell_to_wait(left_ms: u64) -> Refusal {
    let mut failure = refuse().with_metadata("waiting", left_ms).with_metadata("place", PLACE);
    failure.facts.retry_after_ms = Some(1_000);
    Refusal::Limit(failure)
}

#[tokio::test(start_paused = true)]
async fn time_counts_only_while_the_request_waits() {
    let mut waiter = AdmissionWaiter::new(3 * SECOND);
    for waited_ms in [1_000, 2_000, 3_000] {
        advance(60 * SECOND).await;
        assert!(waiter.has_time());
        assert_eq!(waiter.pause_after(&tell_to_wait(60_000)), Some(SECOND));
        advance(SECOND).await;
        waiter.end_wait();
        assert_eq!(waiter.waited_ms(), waited_ms);
    }
    assert!(waiter.has_waited() && !waiter.has_time());
    assert_eq!(waiter.next_wait_option(), Some(Wait { left_ms: 0, place: Some(PLACE) }));
}

#[tokio::test(start_paused = true)]
async fn an_admission_without_a_wait_gives_the_attempt_a_place() {
    let mut waiter = AdmissionWaiter::new(3 * SECOND);
    assert_eq!(waiter.last_wait_option(), None);
    waiter.keep_place(PLACE);
    assert_eq!(waiter.last_wait_option(), Some(Wait { left_ms: 0, place: Some(PLACE) }));
    assert_eq!(waiter.pause_in_outage(), None);
    assert!(!waiter.has_waited());

    waiter.leave_line();
    assert_eq!(waiter.next_wait_option(), Some(Wait { left_ms: 3_000, place: None }));
}

#[tokio::test(start_paused = true)]
async fn neither_a_final_refusal_nor_an_admission_changes_the_place() {
    let mut waiter = AdmissionWaiter::new(3 * SECOND);
    assert_eq!(waiter.pause_after(&tell_to_wait(60_000)), Some(SECOND));
    assert_eq!(waiter.pause_after(&Refusal::Limit(refuse())), None);
    waiter.keep_place(ReservationId(8));
    assert_eq!(waiter.next_wait_option(), Some(Wait { left_ms: 3_000, place: Some(PLACE) }));
}

#[tokio::test(start_paused = true)]
async fn a_waiter_outlasts_an_outage_until_the_lines_time_is_over() {
    let mut waiter = AdmissionWaiter::new(60 * SECOND);
    assert_eq!(waiter.pause_in_outage(), None);
    assert_eq!(waiter.pause_after(&tell_to_wait(2_000)), Some(SECOND));
    advance(Duration::from_millis(1_900)).await;
    assert_eq!(waiter.pause_in_outage(), Some(Duration::from_millis(100)));
    advance(Duration::from_millis(100)).await;
    assert_eq!(waiter.pause_in_outage(), None);
}
