//! All four entry points on one ledger, behind one way to ask them.

use std::time::Duration;

use holdfast_client::{Amounts, CallError, Client, Limiter, LimiterOptions, Request, Unit};
use holdfast_gateway::GatewayConfig;
use serde_json::json;

use crate::api::reservations::{new_id, post, reserve};
use crate::client::Answer;
use crate::cluster::eventually;
use crate::envoy::client::{Code, EnvoyClient, header, problem, request};
use crate::envoy::reports::count_tokens;
use crate::world::{RunningGateway, World};

/// A route for each setting. The model chooses the route.
pub const PLAN: &str = "schema: admissionBudget.v1
ceilings: { open_reservations: 64, tenant_share: 50% }
routes:
  - { name: closed, match: { model: closed }, reservation_max: { tokens: 100 } }
  - { name: open, match: { model: open }, reservation_max: { tokens: 100 }, on_unavailable: open }
  - { name: dry, match: { model: dry }, reservation_max: { tokens: 100 }, rollout: shadow }
  - name: shard
    match: { model: shard }
    reservation_max: { tokens: 100 }
    on_unavailable: shard
    emergency: { per_gateway_max: { requests: 1000 }, total_max: { requests: 4000 } }
limits:
  tokens: { scope: tenant, unit: tokens, period: { limit: 10_000_000, every: lifetime } }
";

#[derive(Clone, Copy, Debug)]
pub enum EntryPoint {
    Proxy,
    Limiter,
    Envoy,
    JsonApi,
}

pub const ENTRY_POINTS: [EntryPoint; 4] =
    [EntryPoint::Proxy, EntryPoint::Limiter, EntryPoint::Envoy, EntryPoint::JsonApi];

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Outcome {
    /// With a reservation, or uncounted.
    Runs,
    OnShard,
    Unavailable,
    Limited,
    Invalid,
}

pub struct EntryPoints {
    pub gateway: RunningGateway,
    pub envoy: EnvoyClient,
    pub limiter: Limiter,
}

impl EntryPoints {
    /// Starts them without waiting for the ledger. `address` is that of a node.
    pub async fn start(world: &World, address: &str, deadline_ms: u64) -> EntryPoints {
        let adjust = |config: &mut GatewayConfig| {
            count_tokens(config);
            config.envoy.counts[0].reported = false;
            config.endpoints = vec![address.to_owned()];
            config.ledger.deadline_ms = deadline_ms;
            config.envoy.deadline_ms = deadline_ms;
            config.shard_round_ms = 200;
        };
        let mut options = LimiterOptions::new("own", world.config("own", |_| {}).data_dir);
        options.deadline = Duration::from_millis(deadline_ms);
        EntryPoints {
            gateway: world.launch(world.config("http", adjust)).await,
            envoy: EnvoyClient::start(world, adjust).await,
            limiter: Limiter::open(Client::builder([address]), options).await.unwrap(),
        }
    }

    /// Sends requests until each process has a shard for the tenant `acme`.
    pub async fn get_shards(&self, world: &World) {
        futures_util::future::join_all(ENTRY_POINTS.map(async |entry| {
            for _ in 0..8 {
                eventually("the ledger admits", async || {
                    (self.ask(world, entry, "acme", "shard", 80).await == Outcome::Runs).then_some(())
                })
                .await;
            }
        }))
        .await;
        self.until_metric("holdfast_gateway_shards", 1).await;
    }

    /// Waits until a metric has this value in each process.
    pub async fn until_metric(&self, name: &str, value: u64) {
        let line = format!("\n{name} {value}\n");
        eventually(&line, async || {
            let has_it = self.limiter.metrics().contains(&line)
                && self.gateway.get("/metrics", &[]).await.text.contains(&line)
                && self.envoy.metric(name).await == value;
            has_it.then_some(())
        })
        .await;
    }

    /// Asks for a request, and ends it if it is admitted.
    pub async fn ask(
        &self,
        world: &World,
        entry: EntryPoint,
        tenant: &str,
        model: &str,
        tokens: u64,
    ) -> Outcome {
        match entry {
            EntryPoint::Proxy => {
                classify(&self.gateway.chat(tenant, json!({"model": model, "max_tokens": tokens})).await)
            }
            EntryPoint::Limiter => self.ask_limiter(tenant, model, tokens).await,
            EntryPoint::Envoy => self.ask_envoy(tenant, model, tokens).await,
            EntryPoint::JsonApi => {
                let id = new_id(world);
                let body = json!({"route": "chat.generate", "model": model, "amounts": {"tokens": tokens}, "start": {}});
                let answer = reserve(&self.gateway, tenant, id, body).await;
                if answer.status == 200 {
                    post(&self.gateway, tenant, id, "settle", json!({"used": {"tokens": 1}})).await;
                }
                classify(&answer)
            }
        }
    }

    async fn ask_limiter(&self, tenant: &str, model: &str, tokens: u64) -> Outcome {
        let shard_admissions = || {
            let page = self.limiter.metrics();
            page.lines()
                .find(|line| line.starts_with("holdfast_gateway_shard_admissions"))
                .unwrap()
                .to_owned()
        };
        let before = shard_admissions();
        match self.limiter.admit(Request::new(tenant, "chat.generate").model(model).tokens(tokens)).await {
            Ok(admitted) => {
                admitted.settle(Amounts::NONE.with(Unit::Tokens, 1)).await;
                // Requests of the other routes run at the same time.
                if model == "shard" && shard_admissions() != before {
                    Outcome::OnShard
                } else {
                    Outcome::Runs
                }
            }
            Err(CallError::Rejected(_)) => Outcome::Limited,
            Err(CallError::Invalid(_)) => Outcome::Invalid,
            Err(_) => Outcome::Unavailable,
        }
    }

    async fn ask_envoy(&self, tenant: &str, model: &str, tokens: u64) -> Outcome {
        let mut request = request(&[&[("tenant", tenant), ("model", model)], &[("usage", "tokens")]], 1);
        request.descriptors[1].hits_addend = Some(tokens);
        let answer = self.envoy.send(request).await.unwrap();
        match (answer.overall_code(), problem(&answer)["code"].as_str()) {
            (Code::Ok, _) if header(&answer, "x-holdfast-shard").is_some() => Outcome::OnShard,
            (Code::Ok, _) => Outcome::Runs,
            (_, Some("limiter_unavailable")) => Outcome::Unavailable,
            (_, Some("invalid_request")) => Outcome::Invalid,
            _ => Outcome::Limited,
        }
    }
}

fn classify(answer: &Answer) -> Outcome {
    match answer.status.as_u16() {
        200 if answer.headers.contains_key("x-holdfast-shard") => Outcome::OnShard,
        200 => Outcome::Runs,
        400 => Outcome::Invalid,
        429 => Outcome::Limited,
        503 | 504 => Outcome::Unavailable,
        status => panic!("{status}: {}", answer.text),
    }
}
