//! No caller pays less than it used, and none harms another.

mod cheats;
mod reports;
mod unknown;

use holdfast_client::ReservationId;
use hyper::body::Incoming;
use serde_json::json;

use crate::client::chat;
use crate::world::RunningGateway;

const TOKENS: &str =
    "  tokens: { scope: tenant, unit: tokens, period: { limit: 100_000, every: lifetime } }\n";

/// Begins a stream that runs until it is dropped. Returns it with the id of its reservation.
async fn stream(gateway: &RunningGateway, who: &str) -> (hyper::Response<Incoming>, ReservationId) {
    let body = chat(json!({"stream": true, "max_tokens": 100, "metadata": {"stand_in_stall_after": 3}}));
    let running = gateway.begin(who, &[], &body).await;
    assert_eq!(running.status(), 200);
    let id = running.headers()["x-holdfast-reservation"].to_str().unwrap().parse().unwrap();
    (running, id)
}
