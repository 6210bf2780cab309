//! Tasks that wait for a slot, with and without a reservation.

use std::assert_matches;
use std::time::{Duration, SystemTime};

use holdfast_client::v1::command_answer::Outcome as Done;
use holdfast_client::{
    CallError, Client, ErrorReason, Failure, QueueFull, Request, Reservation, Scheduler, Slot, State,
    TenantId, Turn, Waited, v1,
};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::support;
use crate::support::{Fake, TIMEOUT};

fn turn(tenant: &str) -> Turn {
    Turn { tenant: TenantId::new(tenant).unwrap(), weight: 1, priority: 0, cost: 10 }
}

async fn slot(scheduler: &Scheduler, tenant: &str) -> Slot {
    timeout(TIMEOUT, scheduler.turn(turn(tenant))).await.expect("a slot should have been free").unwrap()
}

/// Polls a future once. Returns whether it is still pending.
async fn waits(future: &mut (impl Future + Unpin)) -> bool {
    timeout(Duration::ZERO, future).await.is_err()
}

#[tokio::test]
async fn a_slot_goes_to_the_next_when_it_is_dropped_or_finished() {
    let scheduler = Scheduler::new(1, 10);
    let first = slot(&scheduler, "a").await;
    let mut second = Box::pin(scheduler.turn(turn("b")));
    let mut third = Box::pin(scheduler.turn(turn("c")));
    assert!(waits(&mut second).await && waits(&mut third).await);
    assert_eq!((scheduler.running(), scheduler.waiting()), (1, 2));
    drop(first);
    let second = timeout(TIMEOUT, second).await.unwrap().unwrap();
    assert!(waits(&mut third).await);
    second.finish(3);
    drop(timeout(TIMEOUT, third).await.unwrap().unwrap());
    assert_eq!((scheduler.running(), scheduler.waiting()), (0, 0));
}

#[tokio::test]
async fn who_goes_away_leaves_the_place_and_the_slot_to_others() {
    let scheduler = Scheduler::new(1, 10);
    let first = slot(&scheduler, "a").await;
    let mut gone = Box::pin(scheduler.turn(turn("b")));
    let mut granted = Box::pin(scheduler.turn(turn("c")));
    let mut last = Box::pin(scheduler.turn(turn("d")));
    assert!(waits(&mut gone).await && waits(&mut granted).await && waits(&mut last).await);
    drop(gone);
    assert_eq!(scheduler.waiting(), 2);
    // Now c has the slot, but its task has not run yet.
    drop(first);
    assert_eq!((scheduler.running(), scheduler.waiting()), (1, 1));
    drop(granted);
    drop(timeout(TIMEOUT, last).await.unwrap().unwrap());
    assert_eq!((scheduler.running(), scheduler.waiting()), (0, 0));
}

#[tokio::test]
async fn a_full_queue_refuses_at_once() {
    let scheduler = Scheduler::new(1, 1);
    let _running = slot(&scheduler, "a").await;
    let _waiting = scheduler.queue(turn("b")).unwrap();
    assert_eq!(scheduler.turn(turn("c")).await.unwrap_err(), QueueFull);
}

/// Many tasks on several threads, some of which give up at any moment. No slot is lost, and none is given twice.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn slots_are_neither_lost_nor_had_twice() {
    const SLOTS: usize = 3;
    let scheduler = Scheduler::new(SLOTS, 10_000);
    let (ran, mut all) = mpsc::unbounded_channel();
    for task in 0..2_000_u32 {
        let (scheduler, ran) = (scheduler.clone(), ran.clone());
        tokio::spawn(async move {
            let tenant = format!("t{}", task % 7);
            if task % 3 == 0 {
                // Gives up after a few polls.
                let mut turn = Box::pin(scheduler.turn(turn(&tenant)));
                for _ in 0..task % 5 {
                    if !waits(&mut turn).await {
                        break;
                    }
                    tokio::task::yield_now().await;
                }
                return;
            }
            let slot = scheduler.turn(turn(&tenant)).await.unwrap();
            let running = scheduler.running();
            tokio::task::yield_now().await;
            slot.finish(u64::from(task % 20));
            ran.send(running).unwrap();
        });
    }
    drop(ran);
    let mut count = 0;
    while let Some(running) = timeout(TIMEOUT, all.recv()).await.expect("every task should get its turn") {
        assert!((1..=SLOTS).contains(&running), "{running} run");
        count += 1;
    }
    assert_eq!(count, (0..2_000).filter(|task| task % 3 != 0).count());
    assert_eq!((scheduler.running(), scheduler.waiting()), (0, 0), "tasks that gave up leave nothing behind");
}

/// A receipt whose hold lasts for `hold` from now.
fn receipt(received: &support::ReceivedCommand, hold: Duration) -> v1::CommandAnswer {
    let end = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap() + hold;
    let receipt = v1::Receipt { expires_at_ms: end.as_millis() as u64, ..received.receipt() };
    v1::CommandAnswer { revision: 1, digest: None, outcome: Some(Done::Receipt(receipt)) }
}

async fn reserved(member: &mut Fake, client: &Client, hold: Duration) -> Reservation {
    let reserving = tokio::spawn({
        let client = client.clone();
        async move { client.reserve(Request::new("acme", "chat").tokens(10)).await }
    });
    let received = member.next().await;
    received.answer_with(receipt(&received, hold)).await;
    reserving.await.unwrap().unwrap()
}

#[tokio::test]
async fn a_reservation_is_started_in_the_ledger_when_it_has_its_slot() {
    let mut member = Fake::spawn().await;
    let client = Client::builder([&member.address]).deadline(TIMEOUT).connect_lazy().unwrap();
    let scheduler = Scheduler::new(1, 10);
    let other = slot(&scheduler, "other").await;

    // Half of the hold passes before there is a slot. The request keeps its place while it is renewed.
    let mut reservation = reserved(&mut member, &client, Duration::from_millis(20)).await;
    let waiting = scheduler.queue(turn("acme")).unwrap();
    let waited = waiting.start(&mut reservation, "op-1").await.unwrap();
    let Waited::HoldEnds { left, waiting } = waited else { panic!("{waited:?}") };
    assert!(left <= Duration::from_millis(20), "{left:?}");
    assert!(member.nothing_came(), "it was not started without a slot");
    let renewing = tokio::spawn(async move {
        reservation.renew(TIMEOUT * 10).await.unwrap();
        reservation
    });
    let received = member.next().await;
    received.answer_with(receipt(&received, TIMEOUT * 10)).await;
    let mut reservation = renewing.await.unwrap();

    drop(other);
    let starting = tokio::spawn(async move {
        let waited = waiting.start(&mut reservation, "op-1").await.unwrap();
        (waited, reservation)
    });
    member.next().await.answer().await;
    let (waited, reservation) = starting.await.unwrap();
    assert_matches!(waited, Waited::Started(_));
    assert_eq!((reservation.state(), scheduler.running()), (State::Started, 1));
    reservation.detach();
}

#[tokio::test]
async fn what_the_ledger_does_not_start_gets_no_slot() {
    let mut member = Fake::spawn().await;
    let client = Client::builder([&member.address]).deadline(TIMEOUT).connect_lazy().unwrap();
    let scheduler = Scheduler::new(1, 10);
    // The hold has ended by the clock of this machine. The client still asks the ledger, since a slot is free.
    let mut reservation = reserved(&mut member, &client, Duration::ZERO).await;
    let waiting = scheduler.queue(turn("acme")).unwrap();
    let starting = tokio::spawn(async move {
        let waited = waiting.start(&mut reservation, "op-1").await;
        reservation.detach();
        waited
    });
    member.next().await.refuse(Failure::new(ErrorReason::WrongState, "EXPIRED")).await;
    let refused = starting.await.unwrap();
    assert_matches!(&refused, Err(CallError::Rejected(_)));
    assert_eq!(scheduler.running(), 0);
}
