//! A gateway with a port for Envoy, and a client that asks as Envoy does.

use std::net::SocketAddr;

use bytes::Bytes;
use holdfast_gateway::{Gateway, GatewayConfig, Readiness, ServeError};
use http_body_util::Full;
use hyper_util::rt::TokioExecutor;
use serde_json::Value;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tonic::Status;
use tonic::transport::{Channel, Endpoint};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

use crate::client::read;
use crate::cluster::eventually;
use crate::world::World;
use api::envoy::extensions::common::ratelimit::v3::RateLimitDescriptor;
use api::envoy::extensions::common::ratelimit::v3::rate_limit_descriptor::Entry;
use api::envoy::service::ratelimit::v3::rate_limit_service_client::RateLimitServiceClient;

pub use api::envoy::service::ratelimit::v3::rate_limit_response::Code;
pub use api::envoy::service::ratelimit::v3::rate_limit_response::rate_limit::Unit;
pub use api::envoy::service::ratelimit::v3::{RateLimitRequest, RateLimitResponse};

/// The generated code that the gateway uses.
#[allow(clippy::all)]
mod api {
    include!("../../src/envoy/generated/mod.rs");
}

/// The entries of one descriptor.
pub type Said<'a> = &'a [(&'a str, &'a str)];

/// A gateway, and Envoy's connection to it.
pub struct EnvoyClient {
    pub channel: Channel,
    pub readiness: Readiness,
    http: SocketAddr,
    service: RateLimitServiceClient<Channel>,
    stop: oneshot::Sender<()>,
    task: JoinHandle<Result<(), ServeError>>,
}

impl EnvoyClient {
    /// Starts a gateway and waits until it knows the plan.
    pub async fn new(world: &World, adjust: impl FnOnce(&mut GatewayConfig)) -> EnvoyClient {
        let asked = EnvoyClient::start(world, adjust).await;
        eventually("the gateway knows the plan", async || {
            let answer = asked.ask(&[&[("tenant", "nobody")]], 1).await.ok()?;
            (!is_undecided(&answer)).then_some(())
        })
        .await;
        asked
    }

    /// Waits until the gateway is healthy. This needs no answer of the ledger within Envoy's deadline.
    pub async fn until_healthy(&self) {
        eventually("the gateway is healthy", async || {
            let health = HealthClient::new(self.channel.clone()).check(HealthCheckRequest::default()).await;
            (health.ok()?.into_inner().status() == ServingStatus::Serving).then_some(())
        })
        .await;
    }

    /// Starts a gateway with a long deadline for a loaded machine, unless `adjust` changes it.
    pub async fn start(world: &World, adjust: impl FnOnce(&mut GatewayConfig)) -> EnvoyClient {
        let config = world.config("a", |config| {
            config.envoy_listen = "127.0.0.1:0".into();
            config.access.mode = holdfast_gateway::AccessMode::Open;
            config.envoy.deadline_ms = 10_000;
            adjust(config);
        });
        let gateway = Gateway::bind(config).await.unwrap();
        let (address, http) = (gateway.envoy_address().unwrap(), gateway.address().unwrap());
        let readiness = gateway.readiness();
        let (stop, stopped) = oneshot::channel();
        let task = tokio::spawn(gateway.run(async { drop(stopped.await) }));
        let channel = Endpoint::from_shared(format!("http://{address}")).unwrap().connect_lazy();
        let service = RateLimitServiceClient::new(channel.clone());
        EnvoyClient { channel, readiness, http, service, stop, task }
    }

    pub async fn ask(&self, descriptors: &[Said<'_>], hits: u32) -> Result<RateLimitResponse, Status> {
        self.send(request(descriptors, hits)).await
    }

    pub async fn send(&self, request: RateLimitRequest) -> Result<RateLimitResponse, Status> {
        self.send_with(&[], request).await
    }

    pub async fn send_with(
        &self,
        metadata: &[(&'static str, &str)],
        request: RateLimitRequest,
    ) -> Result<RateLimitResponse, Status> {
        let mut request = tonic::Request::new(request);
        for (name, value) in metadata {
            request.metadata_mut().insert(*name, value.parse().unwrap());
        }
        Ok(self.service.clone().should_rate_limit(request).await?.into_inner())
    }

    /// Sends descriptors of which the last has its own number of hits.
    pub async fn count(&self, descriptors: &[Said<'_>], hits: u64) -> Code {
        let mut request = request(descriptors, 0);
        request.descriptors.last_mut().unwrap().hits_addend = Some(hits);
        self.send(request).await.unwrap().overall_code()
    }

    /// The value of a metric, named with its labels.
    pub async fn metric(&self, name: &str) -> u64 {
        self.metric_with(&[], name).await
    }

    pub async fn metric_with(&self, headers: &[(&str, &str)], name: &str) -> u64 {
        let http = hyper_util::client::legacy::Client::builder(TokioExecutor::new());
        let http = http.build_http::<Full<Bytes>>();
        let mut request = hyper::Request::get(format!("http://{}/metrics", self.http));
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let page = http.request(request.body(Full::default()).unwrap()).await.unwrap();
        let page = read(page).await.text;
        let value = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        value.map_or(0, |value| value.parse().unwrap())
    }

    /// Stops the gateway and waits until it has ended.
    pub async fn stop(self) {
        drop(self.stop);
        self.task.await.unwrap().unwrap();
    }
}

pub fn request(descriptors: &[Said<'_>], hits: u32) -> RateLimitRequest {
    let entry = |(key, value): &(&str, &str)| Entry { key: (*key).into(), value: (*value).into() };
    let descriptor = |said: &Said<'_>| RateLimitDescriptor {
        entries: said.iter().map(entry).collect(),
        ..Default::default()
    };
    RateLimitRequest { descriptors: descriptors.iter().map(descriptor).collect(), hits_addend: hits }
}

/// Code, limit and remaining amount of each descriptor.
pub fn told(answer: &RateLimitResponse) -> Vec<(Code, &str, u32)> {
    let mut told = Vec::new();
    for status in &answer.statuses {
        let limit = status.current_limit.as_ref().map_or("", |limit| &limit.name);
        told.push((status.code(), limit, status.limit_remaining));
    }
    told
}

/// The body of a refusal.
pub fn problem(answer: &RateLimitResponse) -> Value {
    serde_json::from_slice(&answer.raw_body).unwrap_or_default()
}

/// Whether a request was refused because nobody could decide about it.
pub fn is_undecided(answer: &RateLimitResponse) -> bool {
    answer.overall_code() == Code::OverLimit && problem(answer)["code"] == "limiter_unavailable"
}

/// A header that Envoy has to pass on.
pub fn header<'a>(answer: &'a RateLimitResponse, name: &str) -> Option<&'a str> {
    answer
        .response_headers_to_add
        .iter()
        .find(|header| header.key == name)
        .map(|header| header.value.as_str())
}
