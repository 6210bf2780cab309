//! Gateways lose their connection to the ledger for some time, under load. Checks what they admit from their emergency shards,
//! and whether the ledger is exact afterwards. Nodes and gateways are processes, connected only by links that can be cut.

pub(crate) mod gateway;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use holdfast_client::{Amounts, CallError, Client, Request, Unit, v1};
use holdfast_stand_in::StandIn;
use serde::Serialize;
use tokio::task::JoinSet;

use crate::check;
use crate::network::{Network, OUTSIDE};
use crate::torment::{Cluster, ClusterError, collect, holdfast_binary};
use gateway::{GatewayProcess, GatewayResponse, Settings};

/// A limit of 100, of which each gateway may have 10 in shards.
const PLAN: &str = "schema: admissionBudget.v1
routes:
  - name: all
    match: { route: \"*\" }
    on_unavailable: shard
    emergency: { per_gateway_max: { requests: 10 }, total_max: { requests: 20 } }
limits:
  pool: { scope: tenant, unit: requests, period: { limit: 100, every: lifetime } }
";

/// The harness calls only the first leader, so a busy machine must not cause an election.
const PATIENT_RAFT: &str = "[raft]\nheartbeat_ms = 500\nelection_ms_min = 4000\nelection_ms_max = 5000\n";

const TENANT: &str = "acme";

/// How long the harness waits for each step. Long, since the machine may be busy.
const TIMEOUT: Duration = Duration::from_mins(2);

/// Most requests before the cut.
const WARM_MAX: u64 = 12;

/// Callers at each gateway, and the pause between two of their requests.
const CALLERS: usize = 4;
const PAUSE: Duration = Duration::from_millis(50);

/// The options of a run.
#[derive(Clone, Debug)]
pub struct Options {
    /// Seconds for which the gateways are cut off.
    pub seconds: u64,
    /// Directory for data and logs.
    pub directory: PathBuf,
}

/// The result of a run.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Outcome {
    /// Requests that the ledger admitted through the gateways.
    pub online: u64,
    /// Requests that the gateways admitted from shards.
    pub offline: u64,
    /// Requests that the gateways refused while they were cut off.
    pub refused: u64,
    /// Requests that the ledger admitted for a direct client while the gateways were cut off.
    pub others: u64,
    /// Requests that reached the provider.
    pub upstream: u64,
    /// Usage in the ledger at the end.
    pub used: u64,
    /// Requests from shards that have a row of their own in the usage record.
    pub recorded: u64,
    /// Longest time to an answer while the gateways were cut off, ms.
    pub longest_ms: u64,
    /// The violations.
    pub findings: Vec<String>,
}

/// Why the run failed.
#[derive(Debug, thiserror::Error)]
pub enum CutOffError {
    /// The `holdfast` program is missing.
    #[error(transparent)]
    Binary(#[from] crate::torment::BinaryError),
    /// The cluster failed.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// A call by the harness failed.
    #[error("the ledger: {0}")]
    Call(#[from] CallError),
    /// An error of a file, a socket or a process.
    #[error("{0}")]
    Io(#[from] std::io::Error),
    /// A step took too long.
    #[error("{0} did not happen within {TIMEOUT:?}")]
    TooLong(&'static str),
}

/// Runs three nodes and two gateways, and cuts the gateways off.
pub async fn run(options: &Options) -> Result<Outcome, CutOffError> {
    // Start the cluster behind links that can be cut.
    let program = holdfast_binary()?;
    let mut cluster = Cluster::lay_out(program.clone(), &options.directory, 3)?;
    let direct = cluster.endpoints();
    let network = Network::default();
    let mut links = Vec::new();
    for endpoint in &direct {
        links.push(network.link_to(endpoint, OUTSIDE).await?);
    }
    let link_addresses: Vec<_> = links.iter().map(|link| link.address().to_owned()).collect();
    cluster.tell_clients(&link_addresses)?;
    for node in cluster.ids() {
        cluster.configure(node, PATIENT_RAFT.to_owned())?;
    }
    for node in cluster.ids() {
        cluster.start(node)?;
    }
    let client = Client::builder(direct).deadline(TIMEOUT).connect_lazy()?;
    let leader = cluster.wait_for_leader(&client, TIMEOUT).await?;
    // The nodes tell clients the addresses of the links, so the harness calls the leader directly.
    let ledger = client.at(cluster.endpoint(leader));
    poll_until("the plan", async || ledger.publish_plan(PLAN, None, false, "cut-off").await.ok()).await?;

    // Start the mock provider and the gateways.
    let stand_in = StandIn::bind("127.0.0.1:0").await?;
    let upstream = stand_in.address().to_string();
    let upstream_requests = stand_in.seen();
    tokio::spawn(stand_in.run(std::future::pending()));
    let gateway_processes = start_gateways(&program, &options.directory, &link_addresses, &upstream).await?;
    let mut outcome = Outcome { online: warm_up(&gateway_processes, &ledger).await?, ..Outcome::default() };

    network.cut_all(true);
    send_load(options, &gateway_processes, &ledger, &mut outcome).await?;
    network.cut_all(false);

    // Let the gateways reconnect, and stop them, so that they return their shards.
    for gateway_process in &gateway_processes {
        gateway_process.wait_until_ready().await?;
    }
    for gateway_process in gateway_processes {
        gateway_process.stop(TIMEOUT).await?;
    }
    let balance = poll_until("the return of all capacity", async || {
        let balances = ledger.quota(TENANT, None).await.ok()?.lines;
        balances.into_iter().find(|balance| balance.held == 0 && balance.in_shards == 0)
    })
    .await?;

    // Compare the counts of the callers, the provider and the ledger.
    outcome.used = balance.used;
    outcome.upstream = upstream_requests.count();
    let evidence = collect(&cluster, &ledger, &[], Vec::new(), Vec::new()).await;
    let rows = evidence.records.iter().take(1).flat_map(|record| &record.rows);
    outcome.recorded = rows.filter(|row| row.kind == v1::UsageKind::ShardRun).count() as u64;
    judge(&mut outcome);
    let findings = check::judge(&evidence).into_iter();
    outcome.findings.extend(findings.map(|finding| format!("{}: {}", finding.check, finding.detail)));
    Ok(outcome)
}

/// Starts two gateways, and waits until they are ready.
async fn start_gateways(
    program: &Path,
    directory: &Path,
    endpoints: &[String],
    upstream: &str,
) -> Result<Vec<GatewayProcess>, CutOffError> {
    let mut gateway_processes = Vec::new();
    for name in ["a", "b"] {
        let settings = Settings { name, endpoints, upstream, more: "", key: None, on_spawn: &|_| {} };
        let gateway_process = GatewayProcess::start(program, directory, settings).await?;
        gateway_process.wait_until_ready().await?;
        gateway_processes.push(gateway_process);
    }
    Ok(gateway_processes)
}

/// Sends requests to the gateways until each has a shard of 10. Returns the number of requests.
async fn warm_up(gateway_processes: &[GatewayProcess], ledger: &Client) -> Result<u64, CutOffError> {
    // The size of shards depends only on requests after the registration.
    poll_until("the registration of both gateways", async || {
        let known = ledger.shard_keys().await.ok()?.gateways;
        (known.len() == gateway_processes.len()).then_some(())
    })
    .await?;
    let mut admitted = 0;
    let began = Instant::now();
    while began.elapsed() < TIMEOUT {
        let shards = ledger.shards(v1::ListShardsRequest::default()).await?.shards;
        if shards.iter().filter(|shard| requests(shard) == 10).count() == gateway_processes.len() {
            for gateway_process in gateway_processes {
                poll_until("a gateway has its shard", async || {
                    gateway_process.has_shard().await.then_some(())
                })
                .await?;
            }
            return Ok(admitted);
        }
        if admitted < WARM_MAX {
            for gateway_process in gateway_processes {
                admitted += u64::from(gateway_process.ask(TENANT).await?.status == 200);
            }
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    Err(CutOffError::TooLong("a shard of 10 at each gateway"))
}

fn requests(shard: &v1::ShardEntry) -> u64 {
    let amounts = shard.amounts.iter().flat_map(|amounts| &amounts.amounts);
    amounts.filter(|one| one.unit == v1::Unit::Requests as i32).map(|one| one.amount).sum()
}

/// While the gateways are cut off, callers use them and one client uses the ledger directly.
async fn send_load(
    options: &Options,
    gateway_processes: &[GatewayProcess],
    ledger: &Client,
    outcome: &mut Outcome,
) -> Result<(), CutOffError> {
    let end = Instant::now() + Duration::from_secs(options.seconds);
    let mut callers = JoinSet::new();
    for gateway_process in gateway_processes {
        for _ in 0..CALLERS {
            let address = gateway_process.address.clone();
            callers.spawn(async move { call_until(&address, end).await });
        }
    }
    for _ in 0..5 {
        let mut reservation = ledger.reserve(Request::new(TENANT, "direct")).await?;
        reservation.start("direct").await?;
        reservation.settle(Amounts::NONE.with(Unit::Requests, 1)).await?;
        outcome.others += 1;
    }
    while let Some(answers) = callers.join_next().await {
        for (answer, took) in answers.into_iter().flatten() {
            outcome.longest_ms = outcome.longest_ms.max(took.as_millis() as u64);
            match answer {
                Ok(GatewayResponse { status: 200, from_shard: true }) => outcome.offline += 1,
                Ok(GatewayResponse { status: 503, from_shard: false }) => outcome.refused += 1,
                other => outcome.findings.push(format!("a caller got the unexpected answer {other:?}")),
            }
        }
    }
    Ok(())
}

/// Sends requests to a gateway until `end`. Returns each answer with its latency.
async fn call_until(address: &str, end: Instant) -> Vec<(std::io::Result<GatewayResponse>, Duration)> {
    let mut answers = Vec::new();
    while Instant::now() < end {
        let began = Instant::now();
        answers.push((gateway::ask(address, TENANT, gateway::PLAIN).await, began.elapsed()));
        tokio::time::sleep(PAUSE).await;
    }
    answers
}

fn judge(outcome: &mut Outcome) {
    let Outcome { online, offline, refused, others, upstream, used, recorded, .. } = *outcome;
    let rules = [
        (offline == 20, "the gateways did not spend exactly the 20 in their shards"),
        (refused > 0, "no request was refused after the shards were spent"),
        (upstream == online + offline, "the provider did not get exactly the admitted number of requests"),
        (used == online + offline + others, "the usage in the ledger differs from the requests that ran"),
        (recorded <= offline, "the usage record has more runs than the shards admitted"),
    ];
    let broken = rules.iter().filter(|(holds, _)| !holds).map(|(_, what)| (*what).to_owned());
    outcome.findings.extend(broken);
}

async fn poll_until<T>(
    what: &'static str,
    mut ask: impl AsyncFnMut() -> Option<T>,
) -> Result<T, CutOffError> {
    let began = Instant::now();
    loop {
        if let Some(found) = ask().await {
            return Ok(found);
        }
        if began.elapsed() > TIMEOUT {
            return Err(CutOffError::TooLong(what));
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// The directory of a gateway's files.
fn folder_of(directory: &Path, name: &str) -> PathBuf {
    directory.join(format!("gateway-{name}"))
}
