//! Puts requests in line, and shows what the leader and the book have of them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use axum::http::StatusCode;
use bytes::Bytes;
use holdfast_gateway::{GatewayConfig, Upstream};
use http_body_util::Full;
use hyper::Request;
use hyper::body::Incoming;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::endless;
use crate::client::{Answer, chat, read};
use crate::cluster::{TIMEOUT, eventually};
use crate::world::{RunningGateway, World};

pub const ACME: (&str, &str) = ("x-tenant", "acme");

pub const CALLS: &str =
    "  calls: { scope: tenant, unit: requests, period: { limit: 1000, every: lifetime } }\n";
pub const SLOT: &str = "  slot: { scope: tenant, unit: slots, concurrency: { limit: 1 }, wait_max: 1m }\n";

/// Rules for [`quota`].
pub const ONE_SLOT: &str = "unit: slots, concurrency: { limit: 1 }";
pub const ONE_SLOT_WITH_LINE: &str = "unit: slots, concurrency: { limit: 1 }, wait_max: 1m";

/// A limit with the name of its upstream.
pub fn quota(upstream: &str, rule: &str) -> String {
    format!("  {upstream}: {{ scope: global, match: {{ upstream: {upstream} }}, {rule} }}\n")
}

/// Gives the mock provider several names, each with its models.
pub fn set_upstreams(config: &mut GatewayConfig, upstreams: &[(&str, &[&str])]) {
    let mock = std::mem::take(&mut config.upstream);
    for (name, models) in upstreams {
        let models = models.iter().map(ToString::to_string).collect();
        config.upstreams.push(Upstream { name: (*name).into(), models, ..mock.clone() });
    }
}

/// A chat that goes on while the test does something else.
pub struct PendingChat(JoinHandle<Answer>);

impl PendingChat {
    pub fn send(gateway: &RunningGateway, headers: &[(&str, &str)], more: Value) -> PendingChat {
        let mut request = Request::post(format!("http://{}/v1/chat/completions", gateway.address))
            .header("content-type", "application/json");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let response = gateway.http.request(request.body(Full::from(chat(more).to_string())).unwrap());
        PendingChat(tokio::spawn(async move { read(response.await.unwrap()).await }))
    }

    pub fn hang_up(self) {
        self.0.abort();
    }

    pub fn has_ended(&self) -> bool {
        self.0.is_finished()
    }

    pub async fn read(self) -> Answer {
        tokio::time::timeout(TIMEOUT, self.0).await.expect("the chat still waits").unwrap()
    }

    pub async fn expect_status(self, status: u16) -> Answer {
        let answer = self.read().await;
        assert_eq!(answer.status, status, "{}", answer.text);
        answer
    }
}

/// Takes a slot at the first free upstream of a model, for the tenant `other`, until the response is dropped.
pub async fn occupy(gateway: &RunningGateway, model: &str) -> hyper::Response<Incoming> {
    let mut body = endless();
    body["model"] = model.into();
    let response = gateway.begin("other", &[], &body).await;
    assert_eq!(response.status(), 200);
    response
}

/// How many requests wait for a limit, by the leader's metrics.
pub async fn count_waiting(world: &World, limit: &str) -> u64 {
    let leader = &world.cluster.configs[world.cluster.leader().await];
    let client = Client::builder(TokioExecutor::new()).build_http::<Full<Bytes>>();
    let response = client.get(format!("http://{}/metrics", leader.http.listen).parse().unwrap()).await;
    let page = read(response.unwrap()).await;
    assert_eq!(page.status, 200, "{}", page.text);
    let prefix = format!("holdfast_line_places{{limit=\"{limit}\"}} ");
    page.text.lines().find_map(|line| line.strip_prefix(&prefix)).map_or(0, |count| count.parse().unwrap())
}

pub async fn until_waiting(world: &World, limit: &str, count: u64) {
    let what = format!("{count} requests wait for {limit}");
    eventually(&what, async || (count_waiting(world, limit).await == count).then_some(())).await;
}

/// The open reservations of `acme`, also those at upstreams.
pub async fn count_open(world: &World) -> usize {
    let mut count = 0;
    let mut after = String::new();
    loop {
        let page = world.ledger.open_reservations_page(Some("acme"), &after).await.unwrap();
        count += page.receipts.len();
        if page.next.is_empty() {
            return count;
        }
        after = page.next;
    }
}

/// A provider that keeps all requests until [`FailingProvider::fail`], and from then on answers with an error.
pub struct FailingProvider {
    pub url: String,
    arrivals: Arc<AtomicU64>,
    is_failing: watch::Sender<bool>,
}

impl FailingProvider {
    pub async fn start(status: u16) -> FailingProvider {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let arrivals = Arc::new(AtomicU64::new(0));
        let (is_failing, gate) = watch::channel(false);
        let counter = Arc::clone(&arrivals);
        let router: axum::Router = axum::Router::new().fallback(move |_body: Bytes| {
            counter.fetch_add(1, Ordering::SeqCst);
            let mut gate = gate.clone();
            async move {
                // An error means that the test has ended.
                let _ = gate.wait_for(|is_failing| *is_failing).await;
                let error = json!({"error": {"code": "ordered", "message": "No"}});
                (StatusCode::from_u16(status).unwrap(), axum::Json(error))
            }
        });
        tokio::spawn(async move { axum::serve(listener, router).await });
        FailingProvider { url, arrivals, is_failing }
    }

    pub fn fail(&self) {
        self.is_failing.send_replace(true);
    }

    pub fn count(&self) -> u64 {
        self.arrivals.load(Ordering::SeqCst)
    }

    pub async fn until_asked(&self) {
        eventually("the provider has a request", async || (self.count() > 0).then_some(())).await;
    }
}

/// Waits until the gateway has asked the ledger so many more times.
pub async fn until_asked_again(gateway: &RunningGateway, times: u64) {
    let wanted = count_asks(gateway).await + times;
    eventually("the request asks again", async || (count_asks(gateway).await >= wanted).then_some(())).await;
}

/// How many reserves of this gateway the ledger has answered.
pub async fn count_asks(gateway: &RunningGateway) -> u64 {
    let page = gateway.get("/metrics", &[]).await.text;
    let count = page.lines().find_map(|line| line.strip_prefix("holdfast_gateway_admission_seconds_count "));
    count.map_or(0, |count| count.parse().unwrap())
}
