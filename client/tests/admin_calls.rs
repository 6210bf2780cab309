//! Reads and operators' calls: which member the client asks, and which calls it repeats.

use std::assert_matches;
use std::time::Duration;

use holdfast_client::{CallError, Client, ErrorReason, Failure, LeaderHint, v1};
use holdfast_ports::HeldPort;
use holdfast_proto::ledger::ids::LimitId;
use holdfast_proto::ledger::plan::Override;

use crate::support::{Fake, TIMEOUT, client};

fn publishing(client: &Client) -> tokio::task::JoinHandle<Result<v1::PublishResponse, CallError>> {
    let client = client.clone();
    tokio::spawn(async move { client.publish_plan("document", Some(3), false, "ops").await })
}

#[tokio::test]
async fn a_publish_follows_the_leader_but_is_not_repeated_once_it_may_be_done() {
    let mut follower = Fake::spawn().await;
    let mut leader = Fake::spawn().await;
    let client = client(&[&follower.address]);
    let publishing_1 = publishing(&client);
    let hint = LeaderHint { node_id: 2, address: leader.address.clone() };
    let refusal = Failure::not_leader(Some(hint)).to_status();
    follower.next_publish().await.answer.send(Err(refusal)).unwrap();
    let published = leader.next_publish().await;
    assert_eq!((published.request.expected_generation, published.request.actor.as_str()), (Some(3), "ops"));
    let answer = v1::PublishResponse { revision: 9, generation: 4, changed: true };
    published.answer.send(Ok(answer)).unwrap();
    assert_eq!(publishing_1.await.unwrap().unwrap(), answer);

    let publishing_2 = publishing(&client);
    leader.next_publish().await.answer.send(Err(tonic::Status::unavailable("reset"))).unwrap();
    let error = publishing_2.await.unwrap().unwrap_err();
    assert_matches!(&error, CallError::Unknown(unknown) if unknown.attempts == 1, "{error}");
}

#[tokio::test]
async fn a_call_that_is_never_repeated_waits_for_its_answer_until_the_deadline() {
    let mut member = Fake::spawn().await;
    let attempt = Duration::from_millis(20);
    let builder = Client::builder([&member.address]).deadline(TIMEOUT).attempt_timeout(attempt);
    let mut publishing = publishing(&builder.connect_lazy().unwrap());
    let published = member.next_publish().await;
    tokio::time::timeout(attempt * 10, &mut publishing).await.expect_err("the call still waits");
    published.answer.send(Ok(v1::PublishResponse::default())).unwrap();
    publishing.await.unwrap().unwrap();
}

#[tokio::test]
async fn every_problem_of_a_document_arrives() {
    let mut member = Fake::spawn().await;
    let client = client(&[&member.address]);
    let publishing = publishing(&client);
    let problem = |line| holdfast_client::FieldError::new(format!("document:{line}"), "is wrong");
    let refusal = Failure::invalid(vec![problem(3), problem(9)]);
    member.next_publish().await.answer.send(Err(refusal.to_status())).unwrap();
    let error = publishing.await.unwrap().unwrap_err();
    assert_matches!(&error, CallError::Invalid(failure) if *failure == refusal, "{error}");
}

#[tokio::test]
async fn one_member_is_enough_to_learn_them_all() {
    let first = Fake::spawn().await;
    let mut second = Fake::spawn().await;
    first.lists(&[&first.address, &second.address]);
    let nobody = HeldPort::refusing().unwrap();
    let client = Client::builder([nobody.address().as_str(), &first.address])
        .deadline(TIMEOUT)
        .connect()
        .await
        .unwrap();
    assert!(client.known_members().contains(&second.address));
    // `Client::at` chooses a member.
    let pinned = client.at(&second.address);
    let publishing = publishing(&pinned);
    second.next_publish().await.answer.send(Ok(v1::PublishResponse::default())).unwrap();
    publishing.await.unwrap().unwrap();
}

#[tokio::test]
async fn a_read_that_nobody_answers_is_unavailable_and_not_unknown() {
    // It accepts connections, and says nothing.
    let member = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let client =
        client(&[&member.local_addr().unwrap().to_string()]).with_deadline(Duration::from_millis(100));
    let error = client.audit().await.unwrap_err();
    assert_matches!(&error, CallError::Unavailable(failure) if failure.reason.has_no_side_effects(),
        "{error}");
    assert_ne!(error.reason(), Some(ErrorReason::OutcomeUnknown));
}

#[tokio::test]
async fn a_change_of_a_tenant_keeps_what_others_publish_meanwhile() {
    let member = Fake::spawn().await;
    let client = client(&[&member.address]);
    let published = member.record();
    let limit: LimitId = "tenant-qps".parse().unwrap();
    let rule = Override::Amount { amount: 20, burst: None };
    let mut calls = 0;
    let changed = client
        .change_tenant("acme", None, "ops", |record| {
            calls += 1;
            if calls == 1 {
                let mut published = published.lock().unwrap();
                published.generation = 7;
                published.record = Some(v1::TenantRecord { tier: Some("gold".into()), ..Default::default() });
            }
            record.overrides.insert(limit.clone(), rule);
        })
        .await
        .unwrap();
    assert_eq!((calls, changed.generation, changed.changed), (2, 8, true));
    let record = published.lock().unwrap().record.clone().unwrap();
    assert_eq!((record.tier.as_deref(), record.overrides.len()), (Some("gold"), 1));

    let same = client.change_tenant("acme", None, "ops", |_| {}).await.unwrap();
    assert_eq!((same.generation, same.changed), (8, false));
    let expected = client.change_tenant("acme", Some(7), "ops", |record| record.overrides.clear()).await;
    assert_eq!(expected.unwrap_err().reason(), Some(ErrorReason::GenerationMismatch));
}

#[tokio::test]
async fn all_hours_of_traffic_are_read_although_a_message_has_only_one() {
    let member = Fake::spawn().await;
    let traffic = client(&[&member.address]).traffic(0, None).await.unwrap();
    let hours: Vec<_> = traffic.hours.iter().map(|hour| hour.start_ms / 3_600_000).collect();
    assert_eq!(hours, [3, 2, 1]);
}

#[tokio::test]
async fn all_pages_of_a_list_are_read() {
    let member = Fake::spawn().await;
    let all = client(&[&member.address]).tenants().await.unwrap();
    let tenants: Vec<_> = all.tenants.iter().map(|entry| entry.tenant.as_str()).collect();
    assert_eq!((tenants, all.generation), (vec!["acme", "beta", "gamma"], 1));
}

#[tokio::test]
async fn a_call_that_an_earlier_release_lacks_fails_at_once() {
    let member = Fake::spawn().await;
    let error = client(&[&member.address]).top("tokens", None, &Default::default(), 20).await.unwrap_err();
    assert_eq!(error.reason(), Some(ErrorReason::Unsupported), "{error}");
}
