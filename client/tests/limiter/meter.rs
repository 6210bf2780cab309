//! How long a hold lasts behind the layer.

use axum::body::Body;
use axum::http::Request;
use axum::routing::post;
use axum::{Extension, Router};
use holdfast_client::{Meter, ReserveLayer};
use tokio::sync::mpsc;
use tonic::codegen::Service;

use super::{POOL, TOKENS, World, asking, plan, tokens};

/// A service whose work goes on after its response. The test gets the meter of that work.
fn spawning_service() -> (Router, mpsc::Receiver<Meter>) {
    let (sender, meters) = mpsc::channel(1);
    let handler = move |Extension(meter): Extension<Meter>| async move {
        sender.send(meter).await.unwrap();
        "begun"
    };
    (Router::new().route("/", post(handler)), meters)
}

fn request(method: &str) -> Request<Body> {
    Request::builder().method(method).body(Body::empty()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn work_that_outlives_its_response_pays_all_that_it_uses() {
    let world = World::new(&plan("", TOKENS));
    let limiter = world.open();
    let ask = |_: &_| Some(asking(600));
    let mut used = 0;
    for layer in [ReserveLayer::with_limiter(&limiter, ask), ReserveLayer::new(limiter.client(), ask)] {
        let (service, mut meters) = spawning_service();
        for mut service in [service.clone().layer(layer.clone().streaming()), service.layer(layer)] {
            let response = service.call(request("POST")).await.unwrap();
            let meter = meters.recv().await.unwrap();
            meter.used(tokens(10));
            drop(response);
            assert_eq!(service.call(request("POST")).await.unwrap().status(), 429, "the work keeps its hold");
            meter.used(tokens(70));
            drop(meter);
            used += 70;
            assert_eq!(world.used("acme", "tokens").await, used);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_meter_that_is_kept_pays_its_hold_and_later_usage_counts_as_lost() {
    let world = World::new(&plan("    usage_deadline: 1s\n", TOKENS));
    let limiter = world.open();
    let (service, mut meters) = spawning_service();
    let mut service = service.layer(ReserveLayer::with_limiter(&limiter, |_| Some(asking(600))));
    service.call(request("POST")).await.unwrap();
    let meter = meters.recv().await.unwrap();
    meter.used(tokens(10));
    assert_eq!(world.used("acme", "tokens").await, 600);
    meter.used(tokens(700));
    meter.used(tokens(800));
    drop(meter);
    assert!(limiter.metrics().contains("holdfast_gateway_reports_lost_total 1\n"));
}

#[tokio::test(start_paused = true)]
async fn a_method_that_the_service_lacks_costs_one_request_and_no_tokens() {
    let world = World::new(&plan("", &format!("{TOKENS}{POOL}")));
    let layer = ReserveLayer::with_limiter(&world.open(), |_| Some(asking(100)));
    let unimplemented = async || tonic::Status::unimplemented("").into_http::<Body>();
    let mut service = Router::new().route("/", post(unimplemented)).route_layer(layer.streaming());
    assert_eq!(service.call(request("GET")).await.unwrap().status(), 405);
    assert_eq!(service.call(request("POST")).await.unwrap().status(), 200);
    assert_eq!([world.used("acme", "tokens").await, world.used("acme", "pool").await], [0, 2]);
}
