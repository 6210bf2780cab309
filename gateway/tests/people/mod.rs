//! People with tokens of an identity provider, at a real node and a real gateway.

mod claims;
mod front;
mod leads;
mod lives;
mod members;
mod session;
mod spelling;
mod stops;
mod tokens;

use std::fmt::Debug;

use holdfast_client::{CallError, Client, ErrorReason, Labels};
use holdfast_gateway::GatewayConfig;
use holdfast_oidc::key_prefix;
use holdfast_oidc::testing::Provider;
use holdfast_proto::ledger::command::{SetCredential, SetKey};
use holdfast_proto::ledger::credential::{Credential, Holder, KeyOptions, SecretHash};
use serde_json::{Value, json};

use crate::client::{Answer, chat, read};
use crate::cluster::Cluster;
use crate::world::{RunningGateway, World, plan};

const LIMITS: &str = "  department: { scope: department, unit: requests, period: { limit: 7777, every: lifetime } }
  pool: { scope: global, unit: requests, match: { labels: { pool: gpu } }, period: { limit: 55, every: lifetime } }
  team: { scope: tenant, unit: requests, period: { limit: 100, every: lifetime } }
  person: { scope: tenant+user, unit: requests, period: { limit: 3, every: lifetime } }
  person-tokens: { scope: tenant+user, unit: tokens, period: { limit: 900000, every: lifetime } }
  key: { scope: tenant+key, unit: requests, period: { limit: 70, every: lifetime } }
labels:
  department: { from: tenant }
  project: { from: credential }
  pool: { from: credential }
tenants:
  acme: { labels: { department: research } }
  beta: { labels: { department: research } }
  shop: { labels: { department: sales } }
";

const DAY_MS: u64 = 24 * 3_600_000;

/// A node, a gateway and a provider. The node's access is open, so whatever it refuses is refused because of the token.
struct Company {
    world: World,
    gateway: RunningGateway,
    provider: Provider,
}

impl Company {
    async fn new() -> Company {
        let provider = Provider::start().await;
        let cluster = Cluster::found(1, |node| {
            node.oidc = provider.settings();
            node.oidc.keys_max = 3;
            // So that lists have several pages.
            node.page_entries_max = 2;
        });
        let world = World::with(cluster, &plan("", LIMITS)).await;
        let gateway = world.gateway("one", |config| trust(config, &provider)).await;
        Company { world, gateway, provider }
    }

    /// A client of the ledger with a token, as the command line is with HOLDFAST_TOKEN.
    fn as_person(&self, claims: Value) -> Client {
        self.world.ledger.with_token(&self.provider.token(claims)).unwrap()
    }

    /// A request of a member with their token, which is booked when this returns.
    async fn spend(&self, tenant: &str, user: &str) {
        let answer = ask(&self.gateway, &self.provider.token(json!({"sub": user, "tenant": tenant}))).await;
        assert_eq!(answer.status, 200, "{}", answer.text);
        self.world.used(tenant, "team").await;
    }

    /// A key such as members may make, for a month. Its secret is `hf_` and `name`.
    fn key(&self, tenant: &str, user: &str, name: &str) -> SetKey {
        let (tenant, user) = (tenant.parse().unwrap(), user.parse().ok());
        let id = (key_prefix(&tenant, user.as_ref()) + name).parse().unwrap();
        let credential = Credential {
            secret_hash: SecretHash::of(&format!("hf_{name}")),
            holder: Holder::Tenant { tenant, user },
            label: String::new(),
            expires_at_ms: Some(self.world.ledger.ledger_ms() + 30 * DAY_MS),
        };
        SetKey {
            set: SetCredential { id, credential, actor: "somebody-else".parse().unwrap() },
            options: KeyOptions { forward_only: true, ..KeyOptions::default() },
            amounts: Vec::new(),
        }
    }

    /// `route`: a method and a path below `/api/admin`.
    async fn call(&self, secret: &str, route: &str, body: Value) -> Answer {
        let ((method, path), bearer) = (route.split_once(' ').unwrap(), format!("Bearer {secret}"));
        let body = if body.is_null() { String::new() } else { body.to_string() };
        read(
            self.gateway
                .send(method, &format!("/api/admin{path}"), &[("authorization", &bearer)], body)
                .await,
        )
        .await
    }

    /// The revision, once the gateway has stored its secret for ids.
    async fn revision(&self) -> u64 {
        let secret = self.world.config("one", |_| {}).data_dir.join("ids.secret");
        crate::cluster::eventually("the gateway has its secret", async || secret.exists().then_some(()))
            .await;
        self.world.ledger.plans().await.unwrap().revision
    }
}

fn trust(config: &mut GatewayConfig, provider: &Provider) {
    config.dev_identity = false;
    config.requests.front_keys = vec!["front".into(), "careless".into()];
    config.oidc = provider.settings();
}

/// A chat with a key or a token.
async fn ask(gateway: &RunningGateway, secret: &str) -> Answer {
    gateway
        .post("/v1/chat/completions", &[("authorization", &format!("Bearer {secret}"))], &chat(json!({})))
        .await
}

fn label(name: &str, value: &str) -> Labels {
    Labels::new([(name, value)]).unwrap()
}

/// Asserts that the ledger has refused a call for this reason, with these words.
#[track_caller]
fn assert_refused<T: Debug>(outcome: Result<T, CallError>, reason: ErrorReason, words: &str) {
    let error = outcome.unwrap_err();
    assert!(error.reason() == Some(reason) && error.to_string().contains(words), "{error:?}");
}

#[track_caller]
fn assert_denied<T: Debug>(outcome: Result<T, CallError>, words: &str) {
    assert_refused(outcome, ErrorReason::Denied, words);
}
