//! The load that `holdfast bench` puts on a gateway. Each simulated caller has its own connection and sends one request
//! at a time: chat completions, or reservations over the JSON API.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use holdfast_tls::Connector;
use http_body_util::{BodyExt, Full};
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HeaderName, HeaderValue};
use hyper::{Request, StatusCode};
use parking_lot::Mutex;
use rand::seq::IndexedRandom;
use tokio::task::JoinSet;

use super::json_api::{self, Bodies};
use super::load::{ERROR_PAUSE, Load};
use super::pace::Pace;
use super::tally::Tally;
use crate::failure::{Failure, Outcome};
use crate::http::{Connection, HttpError};
use crate::task::task;

/// The gateway to measure.
#[derive(Clone, Debug)]
pub struct Target {
    /// Its address.
    pub address: String,
    /// The TLS connector for the gateway. `None`: without TLS.
    pub tls: Option<Connector>,
    /// Values for the header `Authorization`. If empty, callers name their tenant in `X-Tenant`, which needs `dev_identity`.
    pub keys: Arc<[HeaderValue]>,
    /// What to ask for.
    pub request_kind: RequestKind,
    /// The body of each chat.
    pub chat: Bytes,
}

/// What callers ask a gateway for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestKind {
    /// Chat completions.
    Chats,
    /// Chat completions as server-sent events.
    Streams,
    /// Messages of Anthropic's API.
    Messages,
    /// Reservations over the JSON API.
    Reservations,
}

impl Target {
    /// The name of this load in the report.
    pub fn mix(&self) -> &'static str {
        match self.request_kind {
            RequestKind::Chats => "http",
            RequestKind::Streams => "http-stream",
            RequestKind::Messages => "http-messages",
            RequestKind::Reservations => "json-api",
        }
    }

    /// The header that says who calls.
    pub fn make_caller_header(&self, load: &Load) -> Result<(HeaderName, HeaderValue), &'static str> {
        if let Some(key) = self.keys.choose(&mut rand::rng()) {
            return Ok((AUTHORIZATION, key.clone()));
        }
        let tenant = HeaderValue::from_bytes(load.any_tenant().as_str().as_bytes());
        Ok((HeaderName::from_static("x-tenant"), tenant.map_err(|_| "malformed")?))
    }
}

/// Runs the load until its time is up and sums up the counts. A chat completion counts as one operation and as one round, since
/// the gateway reserves, starts and settles for it.
pub async fn run(load: &Load, target: &Target) -> Outcome<Tally> {
    let tally: Arc<Mutex<Tally>> = Arc::default();
    let bodies = Bodies::new(load);
    let mut callers = JoinSet::new();
    for _ in 0..load.callers {
        let load = load.clone();
        let target = target.clone();
        let tally = Arc::clone(&tally);
        let gateway = Connection::new(&target.address, target.tls.clone());
        callers.spawn(match target.request_kind {
            RequestKind::Reservations => task(json_api::drive(load, target, gateway, bodies.clone(), tally)),
            _ => task(drive(load, target, gateway, tally)),
        });
    }
    while let Some(ended) = callers.join_next().await {
        ended.map_err(|e| Failure::failed(format!("a caller stopped: {e}")))?;
    }
    let total = tally.lock().clone();
    Ok(total)
}

/// Runs one caller of chats. Its `Pace` decides when the next request begins.
async fn drive(load: Load, target: Target, mut gateway: Connection, tally: Arc<Mutex<Tally>>) {
    let mut pace = Pace::new(&load);
    while let Some(begun) = pace.next_round().await {
        let answer = request_completion(&load, &target, &mut gateway).await;
        {
            let mut tally = tally.lock();
            if load.counts(begun) {
                tally.record_latency(begun.elapsed());
                if let Err(kind) = answer {
                    tally.count_error(kind);
                }
            }
            // The rates count each chat that ends in the measured time, even if it began during the warm-up. Otherwise
            // long chats would seem to be fewer, and to take more CPU time.
            if let Ok(answer_bytes) = answer
                && load.counts(Instant::now())
                && load.is_in_time()
            {
                tally.operations += 1;
                tally.rounds += 1;
                tally.bytes += target.chat.len() as u64 + answer_bytes;
            }
        }
        if answer.is_err() {
            tokio::time::sleep(ERROR_PAUSE).await;
        }
    }
}

/// Asks for one completion. Returns the size of the answer.
async fn request_completion(
    load: &Load,
    target: &Target,
    gateway: &mut Connection,
) -> Result<u64, &'static str> {
    let (name, value) = target.make_caller_header(load)?;
    let request = match target.request_kind {
        RequestKind::Messages => Request::post("/v1/messages").header("anthropic-version", "2023-06-01"),
        _ => Request::post("/v1/chat/completions"),
    };
    let request = request.header(CONTENT_TYPE, "application/json");
    let request =
        request.header(name, value).body(Full::new(target.chat.clone())).map_err(|_| "malformed")?;
    send(gateway, request).await
}

/// Sends a request and reads the whole answer. Returns its size. An error is the name under which it is counted.
pub async fn send(gateway: &mut Connection, request: Request<Full<Bytes>>) -> Result<u64, &'static str> {
    let answer = gateway.send(request).await.map_err(|error| match error {
        HttpError::Connect(_) => "no connection",
        HttpError::Broken(_) => "broken connection",
    })?;
    let status = answer.status();
    let mut body = answer.into_body();
    let mut bytes = 0;
    while let Some(frame) = body.frame().await {
        bytes += frame.map_err(|_| "broken answer")?.data_ref().map_or(0, |data| data.len() as u64);
    }
    match status {
        StatusCode::OK => Ok(bytes),
        StatusCode::UNAUTHORIZED => Err("401"),
        StatusCode::PAYLOAD_TOO_LARGE => Err("413"),
        StatusCode::TOO_MANY_REQUESTS => Err("429"),
        StatusCode::BAD_GATEWAY => Err("502"),
        StatusCode::SERVICE_UNAVAILABLE => Err("503"),
        StatusCode::GATEWAY_TIMEOUT => Err("504"),
        status if status.is_client_error() => Err("other 4xx"),
        _ => Err("other status"),
    }
}
