//! A cluster with a plan, a provider, and gateways between them.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use holdfast_client::{Client, v1};
use holdfast_gateway::{GatewayConfig, OperationReceipts};
use holdfast_proto::ledger::command::SetCredential;
use holdfast_proto::ledger::credential::{Credential, Holder, SecretHash};
use holdfast_stand_in::{Seen, StandIn};
use http_body_util::Full;
use hyper::Request;
use hyper::body::Incoming;
use serde_json::Value;
use tokio::runtime::Runtime;

use crate::client::{Answer, chat, read};
use crate::cluster::{Cluster, eventually};
pub use crate::running::RunningGateway;
use crate::running::small_runtime;

/// Everything that a test needs around a gateway.
pub struct World {
    pub cluster: Cluster,
    pub ledger: Client,
    pub seen: Seen,
    upstream: SocketAddr,
    directory: tempfile::TempDir,
}

/// Gateways behind a load balancer. Each use as a [`RunningGateway`] goes to the next one, beginning with the first.
pub struct BalancedGateways {
    gateways: Vec<RunningGateway>,
    turn: AtomicUsize,
}

impl std::ops::Deref for BalancedGateways {
    type Target = RunningGateway;

    fn deref(&self) -> &RunningGateway {
        &self.gateways[self.turn.fetch_add(1, Ordering::Relaxed) % self.gateways.len()]
    }
}

/// A plan with one route for all requests, further keys of the route, and limits.
pub fn plan(route: &str, limits: &str) -> String {
    format!(
        "schema: admissionBudget.v1\ncurrency: EUR\nroutes:\n  - name: all\n    match: {{ route: \"*\" }}\n{route}limits:\n{limits}"
    )
}

impl World {
    /// With one node, which is enough if no member fails.
    pub async fn new(plan: &str) -> World {
        World::of(1, plan).await
    }

    /// With `nodes` nodes.
    pub async fn of(nodes: u64, plan: &str) -> World {
        World::with(Cluster::found(nodes, |_| {}), plan).await
    }

    /// With this cluster.
    pub async fn with(cluster: Cluster, plan: &str) -> World {
        cluster.leader().await;
        let ledger = Client::connect(cluster.configs.iter().map(|node| &node.client.listen)).await.unwrap();
        eventually("the plan is active", async || ledger.publish_plan(plan, None, false, "test").await.ok())
            .await;
        let stand_in = StandIn::bind("127.0.0.1:0").await.unwrap();
        let stand_in = stand_in.with_orders(&serde_json::json!({"stand_in_strict": 1})).unwrap();
        let (upstream, seen) = (stand_in.address(), stand_in.seen());
        tokio::spawn(stand_in.run(std::future::pending()));
        World { cluster, ledger, seen, upstream, directory: tempfile::tempdir().unwrap() }
    }

    /// Starts the only node again with the newest rules, and activates them.
    pub async fn upgrade(&mut self) {
        self.cluster.stop(0);
        self.cluster.configs[0].rules_version = holdfast_proto::ledger::rules::RULES_VERSION_MAX;
        self.cluster.start(0);
        eventually("the upgrade is finished", async || self.ledger.finish_upgrade("test", true).await.ok())
            .await;
    }

    /// Makes a credential for a tenant or `tenant/user`. Returns the value of `Authorization`.
    pub async fn key(&self, id: &str, who: &str) -> String {
        let (tenant, user) = who.split_once('/').map_or((who, None), |(tenant, user)| (tenant, Some(user)));
        let secret = format!("hf_{id}_secret");
        let holder =
            Holder::Tenant { tenant: tenant.parse().unwrap(), user: user.map(|user| user.parse().unwrap()) };
        self.set_key(id, &secret, holder).await;
        format!("Bearer {secret}")
    }

    /// Makes a credential with this secret.
    pub async fn set_key(&self, id: &str, secret: &str, holder: Holder) {
        let secret_hash = SecretHash::of(secret);
        let credential = Credential { secret_hash, holder, label: String::new(), expires_at_ms: None };
        let set = SetCredential { id: id.parse().unwrap(), credential, actor: "test".parse().unwrap() };
        self.ledger.set_credential(&set).await.unwrap();
    }

    /// Starts a gateway with this name and its own journal.
    pub async fn gateway(&self, name: &str, adjust: impl FnOnce(&mut GatewayConfig)) -> RunningGateway {
        self.serve(self.config(name, adjust), None).await.unwrap()
    }

    /// Starts the gateways `a` and `b`, which take requests in turn.
    pub async fn gateways(&self, adjust: impl Fn(&mut GatewayConfig)) -> BalancedGateways {
        BalancedGateways {
            gateways: vec![self.gateway("a", &adjust).await, self.gateway("b", &adjust).await],
            turn: AtomicUsize::new(0),
        }
    }

    /// The configuration of a gateway between this cluster and this provider.
    pub fn config(&self, name: &str, adjust: impl FnOnce(&mut GatewayConfig)) -> GatewayConfig {
        let mut config = GatewayConfig {
            listen: "127.0.0.1:0".into(),
            name: name.into(),
            endpoints: self.cluster.configs.iter().map(|node| node.client.listen.clone()).collect(),
            data_dir: self.directory.path().join(name),
            dev_identity: true,
            ..GatewayConfig::default()
        };
        // On a busy machine, any call may take seconds.
        config.ledger.deadline_ms = 30_000;
        config.upstream.url = format!("http://{}", self.upstream);
        adjust(&mut config);
        config
    }

    /// Starts a gateway and waits until it is ready. `None` if it has ended instead.
    pub async fn serve(
        &self,
        config: GatewayConfig,
        receipts: Option<Arc<dyn OperationReceipts>>,
    ) -> Option<RunningGateway> {
        self.serve_on(small_runtime(), config, receipts).await
    }

    /// Starts a gateway, and does not wait until it is ready.
    pub async fn launch(&self, config: GatewayConfig) -> RunningGateway {
        RunningGateway::start(small_runtime(), config, None).await
    }

    /// As [`World::serve`], on this runtime.
    pub async fn serve_on(
        &self,
        runtime: Runtime,
        config: GatewayConfig,
        receipts: Option<Arc<dyn OperationReceipts>>,
    ) -> Option<RunningGateway> {
        let entry = RunningGateway::start(runtime, config, receipts).await;
        let is_ready = eventually("the gateway is ready", async || {
            if entry.has_ended() { Some(false) } else { entry.is_ready().await.then_some(true) }
        });
        is_ready.await.then_some(entry)
    }

    /// The quota line of a limit, from the ledger.
    pub async fn line(&self, tenant: &str, user: Option<&str>, limit: &str) -> v1::QuotaLine {
        let quota = self.ledger.quota(tenant, user).await.unwrap();
        quota.lines.into_iter().find(|line| line.limit_id == limit).unwrap()
    }

    /// Waits until nothing is held on a limit. Returns what was used.
    pub async fn used(&self, tenant: &str, limit: &str) -> u64 {
        eventually("nothing is held any more", async || {
            let line = self.line(tenant, None, limit).await;
            (line.held == 0).then_some(line.used)
        })
        .await
    }

    /// Asserts that the account equation holds for all accounts.
    pub async fn audit(&self) {
        let audit = self.ledger.audit().await.unwrap();
        assert!(audit.violations.is_empty(), "{audit:?}");
    }
}

/// Makes a gateway stop a request whose caller has left, so that a test can end an answer that never ends.
pub fn stop_abandoned(config: &mut GatewayConfig) {
    config.upstream.finish_abandoned_streams = Some(false);
}

impl RunningGateway {
    /// Sends a chat for a tenant or `tenant/user`. Returns the whole answer.
    pub async fn chat(&self, who: &str, more: Value) -> Answer {
        read(self.begin(who, &[], &chat(more)).await).await
    }

    /// Sends a chat, and returns as soon as the answer begins.
    pub async fn begin(
        &self,
        who: &str,
        headers: &[(&str, &str)],
        body: &Value,
    ) -> hyper::Response<Incoming> {
        let (tenant, user) = who.split_once('/').map_or((who, None), |(tenant, user)| (tenant, Some(user)));
        let mut all = vec![("x-tenant", tenant)];
        all.extend(user.map(|user| ("x-user", user)));
        all.extend(headers);
        self.send("POST", "/v1/chat/completions", &all, body.to_string()).await
    }

    pub async fn get(&self, path: &str, headers: &[(&str, &str)]) -> Answer {
        read(self.send("GET", path, headers, String::new()).await).await
    }

    pub async fn post(&self, path: &str, headers: &[(&str, &str)], body: &Value) -> Answer {
        read(self.send("POST", path, headers, body.to_string()).await).await
    }

    pub async fn send(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: String,
    ) -> hyper::Response<Incoming> {
        let mut request = Request::builder().method(method).uri(format!("http://{}{path}", self.address));
        if !headers.iter().any(|(name, _)| *name == "content-type") {
            request = request.header("content-type", "application/json");
        }
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        self.http.request(request.body(Full::from(body)).unwrap()).await.unwrap()
    }
}
