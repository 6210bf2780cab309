//! The admin API, with a real cluster and an identity provider.

mod changes;
mod children;
mod examples;
mod explain;
mod forms;
mod lists;
mod plans;
mod previews;
mod roles;
mod standing;
mod twins;

use holdfast_client::{Amounts, Client, Request, Unit};
use holdfast_node::config::AccessMode;
use holdfast_oidc::testing::Provider;
use holdfast_proto::ledger::credential::Holder;
use serde_json::{Value, json};

use crate::api::reservations::with;
use crate::client::{Answer, chat, read};
use crate::cluster::{Cluster, eventually};
use crate::world::{RunningGateway, World, plan};

const LIMITS: &str =
    "  company: { scope: global, unit: tokens, period: { limit: 100_000_000, every: lifetime } }
  department: { scope: department, unit: micros, period: { limit: 1000 EUR, every: lifetime } }
  team: { scope: tenant, unit: micros, period: { limit: 100 EUR, every: lifetime } }
  person: { scope: tenant+user, unit: micros, period: { limit: 20 EUR, every: lifetime } }
  key: { scope: tenant+key, unit: micros, period: { limit: 10 EUR, every: lifetime } }
prices:
  models: { large: { input: 2 EUR, output: 10 EUR } }
labels:
  department: { from: tenant }
  project: { from: credential }
tenants:
  acme: { labels: { department: research } }
  zeta: { labels: { department: sales } }
";

/// The secret of an operator's key.
const OPERATOR: &str = "hf_ops_secret";

fn usual_plan() -> String {
    plan("    execution_max: { tokens: 100_000 }\n", LIMITS).replacen(
        "routes:",
        "tiers: { pro: {} }\nroutes:",
        1,
    )
}

/// Two tenants in two departments, and a gateway.
struct Company {
    world: World,
    gateway: RunningGateway,
    provider: Provider,
    /// With the operator's key.
    ledger: Client,
}

impl Company {
    async fn new() -> Company {
        Company::with(AccessMode::Open).await
    }

    async fn with(mode: AccessMode) -> Company {
        let provider = Provider::start().await;
        let mut world =
            World::with(Cluster::found(1, |node| node.oidc = provider.settings()), &usual_plan()).await;
        // Any variable that is set can have the gateway's credential.
        world.set_key("edge", std::env::var("PATH").unwrap().trim(), Holder::Gateway).await;
        world.set_key("ops", OPERATOR, Holder::Operator).await;
        if mode == AccessMode::Closed {
            world.cluster.stop(0);
            world.cluster.configs[0].access.mode = mode;
            world.cluster.start(0);
        }
        let endpoints = world.cluster.configs.iter().map(|node| &node.client.listen);
        let ledger = Client::builder(endpoints).token(OPERATOR).connect_lazy().unwrap();
        eventually("the cluster answers", async || ledger.plans().await.ok()).await;
        let gateway = world
            .gateway("a", |config| {
                (config.dev_identity, config.oidc) = (false, provider.settings());
                config.ledger.token_env = "PATH".into();
                config.access.mode = holdfast_gateway::AccessMode::Open;
                // An export that nobody reads must outlast its test, also on a busy machine.
                config.requests.unread_ms = 600_000;
            })
            .await;
        Company { world, gateway, provider, ledger }
    }

    fn member(&self, tenant: &str, user: &str) -> String {
        self.provider.token(json!({"sub": user, "tenant": tenant}))
    }

    /// `route`: a method and a path below `/api/admin`, or `/api/me`. An empty secret sends no credential.
    async fn send(&self, secret: &str, route: &str, headers: &[(&str, &str)], body: &Value) -> Answer {
        let ((method, path), bearer) = (route.split_once(' ').unwrap(), format!("Bearer {secret}"));
        let path = if path == "/api/me" { path.to_owned() } else { format!("/api/admin{path}") };
        let headers: Vec<_> = headers
            .iter()
            .copied()
            .chain((!secret.is_empty()).then_some(("authorization", &*bearer)))
            .collect();
        read(
            self.gateway
                .send(method, &path, &headers, if body.is_null() { String::new() } else { body.to_string() })
                .await,
        )
        .await
    }

    /// A call that must have this status.
    async fn ask(&self, status: u16, secret: &str, route: &str, body: Value) -> Value {
        with(status, &self.send(secret, route, &[], &body).await)
    }

    /// What an operator reads.
    async fn get(&self, path: &str) -> Value {
        self.ask(200, OPERATOR, &format!("GET {path}"), Value::Null).await
    }

    /// A chat of 60 and 40 tokens, which costs 520 millionths.
    async fn chat(&self, secret: &str) -> Answer {
        let body = chat(
            json!({"max_tokens": 40, "metadata": {"stand_in_prompt_tokens": 60, "stand_in_tokens": 40}}),
        );
        self.gateway
            .post("/v1/chat/completions", &[("authorization", &format!("Bearer {secret}"))], &body)
            .await
    }

    /// Books a request that has used so much. Returns its id.
    async fn spend(&self, tenant: &str, user: &str, tokens: u64, micros: u64) -> String {
        let mut running = self.start(tenant, user).await;
        running.settle(Amounts::NONE.with(Unit::Tokens, tokens).with(Unit::Micros, micros)).await.unwrap();
        running.id().to_string()
    }

    async fn start(&self, tenant: &str, user: &str) -> holdfast_client::Reservation {
        let mut running =
            self.ledger.reserve(Request::new(tenant, "chat").user(user).tokens(10).micros(10)).await.unwrap();
        running.start("work").await.unwrap();
        running
    }

    /// The number of the next event. Every change has one.
    async fn next_event(&self) -> u64 {
        self.ledger.new_events(None).await.unwrap().position()
    }
}

/// One member of each entry of a list.
fn each<'a>(list: &'a Value, pointer: &str) -> Vec<&'a Value> {
    list.as_array().unwrap().iter().map(|entry| entry.pointer(pointer).unwrap_or(&Value::Null)).collect()
}
