//! The `tower` layer, around a service of axum.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::http::Request;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Router};
use futures_util::StreamExt;
use holdfast_client::v1::batch_command::Command as Wire;
use holdfast_client::{
    Amounts, Client, ErrorReason, Failure, Meter, ReservationId, ReserveLayer, State, Unit, Used, v1,
};
use holdfast_ports::HeldPort;
use holdfast_proto::ledger::Rejection;
use holdfast_proto::ledger::answer::Reason;
use holdfast_proto::ledger::plan::Level;
use serde_json::{Value, json};
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tower::Service;

use crate::support::{Fake, ReceivedCommand, TIMEOUT, client};

/// A service with a path that uses 212 tokens, one that does not say what it uses, and one that notifies `stuck` and never answers.
fn service(client: &Client, stuck: &Arc<Notify>) -> Router {
    let stuck = Arc::clone(stuck);
    let wait = || async move {
        stuck.notify_one();
        std::future::pending::<&'static str>().await
    };
    let told = || async {
        let mut response = "done".into_response();
        response.extensions_mut().insert(Used(Amounts::NONE.with(Unit::Tokens, 212)));
        response
    };
    let limits = ReserveLayer::new(client, |request| {
        let limited = request.uri.path() != "/free";
        limited.then(|| holdfast_client::Request::new("acme", "chat").tokens(600))
    });
    Router::new()
        .route("/told", get(told))
        .route("/silent", get(|| async { "done" }))
        .route("/free", get(|| async { "done" }))
        .route("/stuck", get(wait))
        .layer(limits)
}

fn ask(service: &Router, path: &str) -> JoinHandle<Response> {
    let request = Request::get(path).body(Body::empty()).unwrap();
    let answering = service.clone().call(request);
    tokio::spawn(async move { answering.await.unwrap() })
}

/// The tokens of a settlement, and whether it is an estimate.
fn settled(received: &ReceivedCommand) -> (Option<u64>, bool) {
    let Some(Wire::Settle(settle)) = &received.command.command else { panic!("{:?}", received.command) };
    let amounts = settle.actual.iter().flat_map(|actual| &actual.amounts);
    let mut tokens = amounts.filter(|part| part.unit() == v1::Unit::Tokens);
    (tokens.next().map(|part| part.amount), settle.estimated)
}

#[tokio::test]
async fn what_a_response_says_is_settled() {
    let mut member = Fake::spawn().await;
    let service = service(&client(&[&member.address]), &Arc::default());
    for (path, wanted) in [("/told", (Some(212), false)), ("/silent", (None, true))] {
        let answering = ask(&service, path);
        let reserve = member.next().await;
        assert!(!reserve.start.is_empty(), "it is started in the same step");
        reserve.answer().await;
        let settle = member.next().await;
        assert_eq!((settle.id(), settled(&settle)), (reserve.id(), wanted));
        settle.answer().await;
        assert_eq!(answering.await.unwrap().status(), 200);
    }
    assert_eq!(ask(&service, "/free").await.unwrap().status(), 200);
    assert!(member.nothing_came());
}

#[tokio::test]
async fn a_request_that_passes_several_layers_has_one_reservation() {
    let mut member = Fake::spawn().await;
    let client = client(&[&member.address]);
    let limits =
        ReserveLayer::new(&client, |_| Some(holdfast_client::Request::new("acme", "http").units(30)));
    let service = Router::new()
        .route("/", get(|Extension(meter): Extension<Meter>| async move { meter.used_units(8.0) }))
        .layer(ReserveLayer::new(&client, |_| None))
        .layer(limits.clone())
        .layer(limits);
    let answering = ask(&service, "/");
    member.next().await.answer().await;
    let settle = member.next().await;
    assert_eq!(settled(&settle), (Some(8), false));
    settle.answer().await;
    assert_eq!(answering.await.unwrap().status(), 200);
    assert!(member.nothing_came());
}

#[tokio::test]
async fn free_responses_cost_only_what_the_handler_states() {
    use axum::http::StatusCode;
    async fn fail_late(Extension(meter): Extension<Meter>) -> StatusCode {
        meter.used_units(2.5);
        StatusCode::BAD_GATEWAY
    }
    async fn crash() {
        panic!("the handler has a bug")
    }
    let mut member = Fake::spawn().await;
    let limits = ReserveLayer::new(&client(&[&member.address]), |_| {
        Some(holdfast_client::Request::new("acme", "http").units(30))
    });
    let service = Router::new()
        .route("/fine", get(|| async { "done" }))
        .route("/late", get(fail_late))
        .route("/crash", get(crash))
        .route("/grpc", get(|| async { [("grpc-status", "5")] }))
        .layer(limits);
    for (path, wanted) in [
        ("/fine", (0, true)),
        ("/missing", (0, false)),
        ("/late", (3, false)),
        ("/crash", (0, false)),
        ("/grpc", (0, false)),
    ] {
        let answering = ask(&service, path);
        member.next().await.answer().await;
        if path == "/crash" {
            member.next().await.refuse(is_started()).await;
        }
        let settle = member.next().await;
        let (units, is_estimate) = settled(&settle);
        assert_eq!((units.unwrap_or(0), is_estimate), wanted, "{path}");
        settle.answer().await;
        assert_eq!(answering.await.is_err(), path == "/crash");
    }
}

#[tokio::test]
async fn a_stream_is_settled_when_it_ends_fails_or_is_dropped() {
    let mut member = Fake::spawn().await;
    // Each part of the path is a part of the stream: its usage so far, or an error.
    let stream = async |Extension(meter): Extension<Meter>, request: Request<Body>| {
        let parts: Vec<_> = request.uri().path()[1..].split('-').map(str::parse::<u64>).collect();
        Body::from_stream(futures_util::stream::iter(parts).map(move |part| {
            part.inspect(|total| meter.used(Amounts::NONE.with(Unit::Tokens, *total))).map(|_| "part")
        }))
    };
    let limits = ReserveLayer::new(&client(&[&member.address]), |_| {
        Some(holdfast_client::Request::new("acme", "chat").tokens(600))
    });
    let service = Router::new().fallback(stream).layer(limits.streaming());
    for (path, read, wanted) in [
        ("/5-9", 3, (Some(9), false)),
        ("/5-9", 1, (Some(5), false)),
        ("/5-9", 0, (None, true)),
        ("/5-error-9", 2, (Some(5), false)),
    ] {
        let answering = ask(&service, path);
        member.next().await.answer().await;
        let response = answering.await.unwrap();
        assert_eq!(response.headers()["x-quota-tier"], "NORMAL");
        assert!(member.nothing_came(), "the stream still holds its amounts");
        let reading = tokio::spawn(response.into_body().into_data_stream().take(read).count());
        if read < 2 {
            member.next().await.refuse(is_started()).await;
        }
        let settle = member.next().await;
        assert_eq!(settled(&settle), wanted, "{read} parts of {path}");
        assert!(read < 2 || !reading.is_finished(), "the end waits for the settlement");
        settle.answer().await;
        assert_eq!(reading.await.unwrap(), read.min(2));
    }
}

#[tokio::test]
async fn a_repeated_idempotency_key_runs_nothing() {
    let mut member = Fake::spawn().await;
    let service = service(&client(&[&member.address]), &Arc::default());
    let answering = ask(&service, "/told");
    let reserve = member.next().await;
    // The ledger answers with the reservation of the first request.
    let first = v1::Receipt {
        id: ReservationId::from_parts(1, 2).to_string(),
        operation: Some("first".into()),
        ..reserve.receipt()
    };
    let outcome = Some(v1::command_answer::Outcome::Receipt(first));
    reserve.answer_with(v1::CommandAnswer { revision: 1, digest: None, outcome }).await;
    assert_eq!(answering.await.unwrap().status(), 409);
    assert!(member.nothing_came(), "the first request ends its reservation");
}

/// The answer to the release of a reservation that runs.
fn is_started() -> Failure {
    let mut started = Failure::new(ErrorReason::WrongState, "the reservation is STARTED");
    started.facts.state = Some(State::Started);
    started
}

#[tokio::test]
async fn usage_that_the_ledger_refuses_counts_as_an_estimate() {
    let mut member = Fake::spawn().await;
    let service = service(&client(&[&member.address]), &Arc::default());
    let answering = ask(&service, "/told");
    member.next().await.answer().await;
    member.next().await.refuse(Failure::new(ErrorReason::Invalid, "tokens was not reserved")).await;
    assert_eq!(answering.await.unwrap().status(), 200);
    member.next().await.refuse(is_started()).await;
    let settle = member.next().await;
    assert_eq!(settled(&settle), (None, true));
    settle.answer().await;
}

#[tokio::test]
async fn a_dropped_reservation_is_settled_after_its_usage_deadline_too() {
    let mut member = Fake::spawn().await;
    let service = service(&client(&[&member.address]), &Arc::default());
    let answering = ask(&service, "/told");
    member.next().await.answer().await;
    member.next().await.refuse(Failure::new(ErrorReason::Invalid, "tokens was not reserved")).await;
    answering.await.unwrap();
    let mut late = is_started();
    late.facts.state = Some(State::UsageUnknown);
    member.next().await.refuse(late).await;
    assert_eq!(settled(&member.next().await), (None, true));
}

#[tokio::test]
async fn a_settlement_without_an_answer_is_repeated() {
    let mut member = Fake::spawn().await;
    // Calls in the background have the deadline of the first handle.
    let hasty = Client::builder([member.address.as_str()]).deadline(Duration::from_millis(300));
    let client = hasty.attempt_timeout(TIMEOUT).connect_lazy().unwrap().with_deadline(TIMEOUT);
    let stuck = Arc::new(Notify::new());
    let answering = ask(&service(&client, &stuck), "/stuck");
    member.next().await.answer().await;
    stuck.notified().await;
    answering.abort();
    let mut is_lost = false;
    loop {
        let received = member.next().await;
        if !received.is_release() {
            is_lost = true;
        } else if is_lost {
            return;
        } else {
            received.refuse(is_started()).await;
        }
    }
}

#[tokio::test]
async fn a_caller_that_hangs_up_is_charged_by_estimate() {
    let mut member = Fake::spawn().await;
    let stuck = Arc::new(Notify::new());
    let service = service(&client(&[&member.address]), &stuck);
    let answering = ask(&service, "/stuck");
    let reserve = member.next().await;
    reserve.answer().await;
    stuck.notified().await;
    answering.abort();
    // The client does not know in the background whether the reservation was started.
    let release = member.next().await;
    assert!(release.is_release());
    release.refuse(is_started()).await;
    let settle = member.next().await;
    assert_eq!((settle.id(), settled(&settle)), (reserve.id(), (None, true)));
    settle.answer().await;
}

#[tokio::test]
async fn a_refusal_is_that_of_the_gateway() {
    let mut member = Fake::spawn().await;
    let service = service(&client(&[&member.address]), &Arc::default());
    let answering = ask(&service, "/told");
    let rejection = Rejection {
        generation: 1,
        limit: "month".parse().unwrap(),
        level: Level::Tenant,
        unit: Unit::Tokens,
        reason: Reason::Spent,
        reset_at_ms: Some(60_000),
        retry_after_ms: Some(1_500),
        may_degrade: false,
    };
    member.next().await.refuse(Failure::from(&rejection)).await;
    let refused = answering.await.unwrap();
    assert_eq!(refused.status(), 429);
    for (name, wanted) in
        [("retry-after", "2"), ("retry-after-ms", "1500"), ("content-type", "application/problem+json")]
    {
        assert_eq!(refused.headers()[name], wanted);
    }
    let body = to_bytes(refused.into_body(), 10_000).await.unwrap();
    let problem: Value = serde_json::from_slice(&body).unwrap();
    assert_eq!((&problem["reason"], &problem["limit"]), (&json!("REJECTED"), &json!("month")));
    assert!(member.nothing_came());

    let nobody = HeldPort::refusing().unwrap();
    let away = client(&[&nobody.address()]).with_deadline(Duration::from_millis(100));
    let unavailable = ask(&self::service(&away, &Arc::default()), "/told").await.unwrap();
    assert_eq!(
        (unavailable.status().as_u16(), &unavailable.headers()["retry-after"]),
        (503, &"1".parse().unwrap())
    );
}
