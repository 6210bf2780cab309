//! Background responses that are streamed and then cancelled, at a provider that reports no usage for them.

use std::sync::Arc;

use axum::http::Uri;
use axum::response::IntoResponse;
use futures_util::{StreamExt, stream};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use serde_json::{Value, json};
use tokio::sync::watch;

use super::batches::{never_asks, send};
use super::two_gateways::{RESPONSES, begin_stream, nothing_runs};
use super::{assert_refused, world};
use crate::world::{RunningGateway, World};

/// Each stream has 3 000 bytes of text. They count as 1 000 tokens, for 40 millionths each.
const STREAMED: u64 = 40_000;

/// Starts a provider with one response, and two gateways. A cancelled response has no text, and these fields.
/// `streams_at_once`: whether the stream of the first request has the text too.
async fn gateways(world: &World, name: &str, fields: Value, streams_at_once: bool) -> [RunningGateway; 2] {
    let (is_cancelled, id) = (Arc::new(watch::Sender::new(false)), format!("resp_{name}"));
    let answer = async move |uri: Uri| {
        let is_first = uri.path() == RESPONSES;
        is_cancelled.send_modify(|is| *is |= uri.path().ends_with("/cancel"));
        let mut response = json!({"id": id, "object": "response", "status": "in_progress", "model": "large"});
        if *is_cancelled.borrow() {
            response["status"] = "cancelled".into();
            response.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        }
        if !is_first && uri.query().is_none() {
            return axum::Json(response).into_response();
        }
        let text = (streams_at_once || !is_first)
            .then(|| json!({"type": "response.output_text.delta", "delta": "ab ".repeat(999) + "END"}));
        let events = [json!({"type": "response.created", "response": response})].into_iter().chain(text);
        let mut cancelled = is_cancelled.subscribe();
        let events = stream::iter(events).then(async |event| {
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
            Ok::<_, !>(format!("data: {event}\n\n"))
        });
        let end = stream::once(async move {
            Ok(cancelled.wait_for(|is| *is).await.map(|_| String::new()).unwrap_or_default())
        });
        ([("content-type", "text/event-stream")], axum::body::Body::from_stream(events.chain(end)))
            .into_response()
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let app = axum::Router::new().fallback(move |uri| {
        let answer = answer.clone();
        async move { answer(uri).await }
    });
    tokio::spawn(async move { axum::serve(listener, app).await });
    let gateway = async |number| {
        world
            .gateway(&format!("{name}-{number}"), |config| {
                never_asks(config);
                config.upstream.url = url.clone();
            })
            .await
    };
    [gateway(1).await, gateway(2).await]
}

async fn read_text(stream: &mut Incoming) {
    let mut read = Vec::new();
    while !String::from_utf8_lossy(&read).contains("END") {
        read.extend(stream.frame().await.unwrap().unwrap().into_data().unwrap());
    }
}

async fn cancel_and_pay(world: &World, gateway: &RunningGateway, tenant: &str, path: &str) -> u64 {
    assert_eq!(send(gateway, tenant, "POST", &format!("{path}/cancel")).await.status, 200);
    nothing_runs(world).await;
    world.used(tenant, "money").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_stream_costs_its_text_at_whichever_gateway_it_is_cancelled() {
    let world = world().await;
    let zeros = json!({"input_tokens": 0, "output_tokens": 0, "total_tokens": 0});
    for (tenant, fields, cancels_at, leaves) in [
        ("none", json!({"output": [], "usage": null}), 0, false),
        ("zeros", json!({"output": [], "usage": zeros}), 1, false),
        ("bare", json!({"usage": zeros}), 1, true),
        ("prompt", json!({"output": [], "usage": {"input_tokens": 5, "output_tokens": 0}}), 0, true),
    ] {
        let gateways = gateways(&world, tenant, fields, true).await;
        let (mut stream, path) = begin_stream(&gateways[0], tenant, json!({})).await;
        read_text(&mut stream).await;
        let _open = (!leaves).then_some(stream);
        let paid = cancel_and_pay(&world, &gateways[cancels_at], tenant, &path).await;
        assert!((STREAMED..STREAMED + 500).contains(&paid), "{tenant}: {paid}");
    }
    world.audit().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn text_that_is_read_in_a_later_stream_is_paid_or_refused() {
    let world = world().await;
    let [first, second] = gateways(&world, "acme", json!({"output": []}), false).await;
    let (_, path) = begin_stream(&first, "acme", json!({})).await;
    let again = format!("{path}?stream=true");
    let mut stream = second.send("GET", &again, &[("x-tenant", "acme")], String::new()).await.into_body();
    read_text(&mut stream).await;
    let paid = cancel_and_pay(&world, &first, "acme", &path).await;
    assert!((STREAMED..STREAMED + 500).contains(&paid), "{paid}");
    assert_refused(&send(&second, "acme", "GET", &again).await, 400, "response_cancelled");
}

#[tokio::test(flavor = "multi_thread")]
async fn usage_that_a_cancelled_response_reports_is_believed() {
    let world = world().await;
    let [gateway, _] =
        gateways(&world, "acme", json!({"usage": {"input_tokens": 10, "output_tokens": 700}}), true).await;
    let (mut stream, path) = begin_stream(&gateway, "acme", json!({})).await;
    read_text(&mut stream).await;
    assert_eq!(cancel_and_pay(&world, &gateway, "acme", &path).await, 10 * 10 + 700 * 40);
}
