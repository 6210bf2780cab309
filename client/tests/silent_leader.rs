//! A leader that takes calls and decides nothing.

use std::time::Duration;

use holdfast_client::{Client, Request, v1};

use crate::support::{Fake, TIMEOUT, client};

/// A leader and a follower in term 1.
async fn two_members() -> (Fake, Fake) {
    let (leader, follower) = (Fake::spawn().await, Fake::spawn().await);
    for member in [&leader, &follower] {
        member.lists(&[&leader.address, &follower.address]);
        member.names(&leader, 1);
    }
    (leader, follower)
}

#[tokio::test]
async fn commands_go_to_a_later_leader_before_their_timeout_but_a_publish_waits() {
    let (mut old, mut new) = two_members().await;
    let client = client(&[&old.address]);
    let publisher = client.clone();
    let publishing = tokio::spawn(async move { publisher.publish_plan("plan", None, false, "kim").await });
    let publish = old.next_publish().await;
    let mut calls = Vec::new();
    // More than the client sends without an answer, so some stay in its queue.
    for sent in 0..12 {
        let client = client.clone();
        calls.push(tokio::spawn(async move { client.reserve(Request::new("acme", "chat").tokens(1)).await }));
        if sent < 4 {
            assert_eq!(old.next().await.attempt(), Some(1));
        }
    }
    new.names(&new, 2);
    let mut attempts = Vec::new();
    for _ in &calls {
        let received = new.next().await;
        attempts.push(received.attempt().unwrap());
        received.answer().await;
    }
    attempts.sort_unstable();
    assert_eq!(attempts, [[1; 8].as_slice(), &[2; 4]].concat(), "only sent commands may have taken effect");
    for call in calls {
        call.await.unwrap().unwrap().detach();
    }
    publish.answer.send(Ok(v1::PublishResponse { generation: 7, ..Default::default() })).unwrap();
    assert_eq!(publishing.await.unwrap().unwrap().generation, 7);
    assert!(old.nothing_came());
}

#[tokio::test]
async fn a_slow_member_that_says_it_leads_gets_no_second_attempt() {
    let (mut leader, mut follower) = two_members().await;
    let attempt = Duration::from_secs(2);
    let client =
        Client::builder([&leader.address]).deadline(TIMEOUT).attempt_timeout(attempt).connect_lazy().unwrap();
    let call = tokio::spawn(async move { client.reserve(Request::new("acme", "chat").tokens(1)).await });
    let received = leader.next().await;
    tokio::time::sleep(attempt + attempt / 2).await;
    assert!(leader.nothing_came() && follower.nothing_came());
    received.answer().await;
    call.await.unwrap().unwrap().detach();
}
