//! The cluster, gateways, keys and plan of a run with a hostile tenant. All ceilings are small, so that little load meets them.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use holdfast_client::{Client, v1};
use holdfast_ledger::command::SetCredential;
use holdfast_ledger::credential::{Credential, Holder, SecretHash};
use holdfast_stand_in::StandIn;

use super::judge::Observations;
use crate::cut_off::CutOffError;
use crate::cut_off::gateway::{self, GatewayProcess, Settings};
use crate::evidence::Evidence;
use crate::torment::binary::holdfast_binary;
use crate::torment::cluster::{Cluster, ClusterError};
use crate::torment::collect::collect;
use crate::torment::nemesis::TIMEOUT;
use crate::torment::run::RunError;

pub(super) const HOSTILE: &str = "hostile";
pub(super) const QUIET: &str = "quiet";

/// The route of chats.
pub(super) const CHAT_ROUTE: &str = "chat.generate";

/// The ceilings of the ledger. A quarter of `RESERVATIONS` may be estimates.
pub(super) const OPEN_RESERVATIONS: u64 = 256;
pub(super) const RESERVATIONS: u64 = 4_000;
pub(super) const ACCOUNTS: u64 = 24_000;

/// The accounts that one made-up name opens. Events have a fixed ceiling, and so a few hundred reports meet it.
pub(super) const ACCOUNTS_PER_NAME: u64 = 32;

/// The ceilings of a node and a gateway.
pub(super) const NODE_CONNECTIONS: u64 = 64;
pub(super) const GATEWAY_CONNECTIONS: u64 = 160;
pub(super) const BODY_BYTES: u64 = 65_536;
pub(super) const BODIES: u64 = 16;
pub(super) const LEDGER_WAITING: u64 = 32;
pub(super) const UPSTREAM_SLOTS: u64 = 4;
pub(super) const UPSTREAM_WAITING: u64 = 8;

const GATEWAYS: [&str; 2] = ["a", "b"];

/// Acts have their own routes and limits, so that their debts and freezes do not stop the others. The quiet tenant sends at most 20
/// requests a second, which are remembered for 35 s: that is under its share of `RESERVATIONS`.
fn plan() -> String {
    let per_name = (0..ACCOUNTS_PER_NAME).map(|at| {
        format!(
            "  model-{at}: {{ scope: tenant+model, unit: tokens, match: {{ route: models }}, period: {{ limit: 9, every: lifetime }} }}
  user-{at}: {{ scope: user, unit: tokens, match: {{ route: users }}, period: {{ limit: 9, every: lifetime }} }}\n"
        )
    });
    format!(
        "schema: admissionBudget.v1
id_window: 30s
ceilings: {{ tenant_share: 25%, open_reservations: {OPEN_RESERVATIONS}, reservations: {RESERVATIONS}, accounts: {ACCOUNTS} }}
routes:
  - {{ name: {CHAT_ROUTE}, execution_max: {{ tokens: 10_000, requests: 10 }} }}
  - {{ name: absurd, execution_max: {{ tokens: 10_000, requests: 10 }} }}
  - {{ name: reports }}
  - {{ name: waiting, hold_ttl: 200ms }}
  - {{ name: other, match: {{ route: '*' }} }}
limits:
  global-tokens:
    {{ scope: global, unit: tokens, match: {{ route: [{CHAT_ROUTE}, absurd] }}, period: {{ limit: 500_000_000, every: lifetime }} }}
  global-requests: {{ scope: global, unit: requests, match: {{ route: [{CHAT_ROUTE}, absurd] }}, bucket: {{ amount: 10_000 }} }}
  requests: {{ scope: tenant+route, unit: requests, period: {{ limit: 100_000_000, every: lifetime }} }}
  tokens: {{ scope: tenant+route, unit: tokens, period: {{ limit: 100_000_000, every: lifetime }} }}
  report-rate: {{ scope: tenant, unit: requests, match: {{ route: reports }}, bucket: {{ amount: 1 }} }}
  user-chats: {{ scope: user, unit: requests, match: {{ route: {CHAT_ROUTE} }}, period: {{ limit: 1_000_000, every: lifetime }} }}
{}",
        per_name.collect::<String>()
    )
}

/// Everything that runs.
pub(super) struct Stage {
    pub(super) cluster: Cluster,
    pub(super) gateways: Vec<GatewayProcess>,
    pub(super) admin_key: String,
    pub(super) quiet_key: String,
    pub(super) hostile_key: String,
    admin: Client,
    directory: PathBuf,
}

impl Stage {
    pub(super) async fn start(directory: &Path) -> Result<Stage, RunError> {
        std::fs::create_dir_all(directory).map_err(RunError::Directory)?;
        let program = holdfast_binary()?;
        let admin_key = secret();

        // Starts three nodes that require credentials.
        let mut cluster = Cluster::lay_out(program.clone(), directory, 3)?;
        cluster
            .require_credentials(&admin_key, &format!("[queue]\nconnections_max = {NODE_CONNECTIONS}\n"))?;
        for node in cluster.ids() {
            cluster.start(node)?;
        }
        let admin = client(&cluster, &admin_key)?;
        cluster.wait_for_leader(&admin, TIMEOUT).await?;

        // Publishes the plan, and makes the keys.
        admin.publish_plan(&plan(), None, false, "torment").await.map_err(ClusterError::from)?;
        let tenant = |name: &str| Ok::<_, RunError>(Holder::Tenant { tenant: parse_name(name)?, user: None });
        let quiet_key = new_key(&admin, QUIET, tenant(QUIET)?).await?;
        let hostile_key = new_key(&admin, HOSTILE, tenant(HOSTILE)?).await?;
        let gateway_key = new_key(&admin, "gateways", Holder::Gateway).await?;

        // Starts the mock provider, and the gateways in front of it.
        let stand_in = StandIn::bind("127.0.0.1:0").await.map_err(CutOffError::from)?;
        let upstream = stand_in.address().to_string();
        tokio::spawn(stand_in.run(std::future::pending()));
        // The deadline is long, since the machine may be busy. A hang-up stops a chat, so that the tenant has an estimate to attack.
        let more = format!(
            "slots = {UPSTREAM_SLOTS}\nwaiting_max = {UPSTREAM_WAITING}\nfinish_abandoned_streams = false\n\
             [access]\nmode = \"closed\"\n\
             [ledger]\ndeadline_ms = 20000\nwaiting_max = {LEDGER_WAITING}\n\
             [requests]\nconnections_max = {GATEWAY_CONNECTIONS}\nbody_bytes_max = {BODY_BYTES}\nbodies_bytes_max = {}\n",
            BODIES * BODY_BYTES
        );
        let endpoints = cluster.endpoints();
        let mut gateways = Vec::new();
        for name in GATEWAYS {
            let key = Some(gateway_key.as_str());
            let settings = Settings {
                name,
                endpoints: &endpoints,
                upstream: &upstream,
                more: &more,
                key,
                on_spawn: &|_| {},
            };
            let gateway_process = GatewayProcess::start(&program, directory, settings).await?;
            gateway_process.wait_until_ready().await?;
            gateways.push(gateway_process);
        }
        Ok(Stage {
            cluster,
            gateways,
            admin_key,
            quiet_key,
            hostile_key,
            admin,
            directory: directory.to_owned(),
        })
    }

    /// A client with connections of its own.
    pub(super) fn client(&self, key: &str) -> Result<Client, ClusterError> {
        client(&self.cluster, key)
    }

    /// Stops the gateways, reads what the hostile tenant is charged, and collects the nodes' evidence.
    pub(super) async fn finish(&mut self, observations: &mut Observations) -> Evidence {
        let mut mishaps = Vec::new();
        let began = Instant::now();
        // Gateways settle after the answer.
        while let Err(problem) = self.read_booked(observations).await {
            if began.elapsed() > TIMEOUT {
                mishaps.push(problem);
                break;
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        for gateway_process in self.gateways.drain(..) {
            mishaps.extend(gateway_process.stop(TIMEOUT).await.err().map(|error| error.to_string()));
        }
        mishaps.extend(GATEWAYS.iter().flat_map(|name| gateway::panics(&self.directory, name)));
        mishaps.extend(self.cluster.check_alive().err().map(|error| error.to_string()));
        collect(&self.cluster, &self.admin, &[], Vec::new(), mishaps).await
    }

    async fn read_booked(&self, observations: &mut Observations) -> Result<(), String> {
        let quota = self.admin.quota(HOSTILE, None).await;
        let balances =
            quota.map_err(|error| format!("the quota of {HOSTILE} cannot be read: {error}"))?.lines;
        // Returns (used, held) of one limit on one route.
        let figures = |limit: &str, route: &str| {
            let is_wanted = |balance: &&v1::QuotaLine| {
                balance.limit_id == limit && balance.route.as_deref() == Some(route)
            };
            balances.iter().find(is_wanted).map_or((0, 0), |balance| (balance.used, balance.held))
        };
        let (requests, held) = figures("requests", CHAT_ROUTE);
        observations.chats_booked = (requests, figures("tokens", CHAT_ROUTE).0);
        observations.reports_booked = figures("tokens", "reports").0;
        if held == 0 { Ok(()) } else { Err(format!("{held} chats of {HOSTILE} were never settled")) }
    }
}

fn client(cluster: &Cluster, key: &str) -> Result<Client, ClusterError> {
    // No member fails in this run, but the machine may be busy.
    let patient = Client::builder(cluster.endpoints()).deadline(TIMEOUT).attempt_timeout(TIMEOUT);
    Ok(patient.token(key).connect_lazy()?)
}

fn secret() -> String {
    format!("hf_torment_{:032x}", rand::random::<u128>())
}

fn parse_name<T: std::str::FromStr>(name: &str) -> Result<T, RunError> {
    name.parse().map_err(|_| RunError::Name(name.to_owned()))
}

async fn new_key(admin: &Client, id: &str, holder: Holder) -> Result<String, RunError> {
    let secret = secret();
    let credential = Credential {
        secret_hash: SecretHash::of(&secret),
        holder,
        label: String::new(),
        expires_at_ms: None,
    };
    let set = SetCredential { id: parse_name(id)?, credential, actor: parse_name("torment")? };
    admin.set_credential(&set).await.map_err(ClusterError::from)?;
    Ok(secret)
}
