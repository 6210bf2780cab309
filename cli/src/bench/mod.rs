//! Puts load on a cluster or a gateway and measures rates, latencies and CPU time.
//!
//! The `Plan` in this file describes a measurement; it is not the ledger's plan of limits.

mod cpu;
mod http;
mod json_api;
mod load;
mod pace;
mod prompt;
mod report;
mod shards;
mod tally;

use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_client::{Certificates, Client};
use holdfast_ledger::ids::{RouteName, TenantId, UserId};
use indicatif::{ProgressBar, ProgressStyle};

pub use cpu::Process;
pub use http::{RequestKind, Target};
pub use load::Mix;
pub use prompt::Chat;
pub use report::Report;

use self::load::Load;
use crate::calls;
use crate::failure::{Failure, Outcome};
use crate::settings::Token;

/// Deadline of each command. Longer than an election, so that an election shows as latency and not as an error.
const COMMAND_DEADLINE: Duration = Duration::from_secs(10);
/// How long the mock provider is measured without the gateway.
const DIRECT_TIME: Duration = Duration::from_millis(200);
/// How often the progress bar moves.
const PROGRESS_STEP: Duration = Duration::from_millis(100);

/// What to measure.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Client addresses of the cluster.
    pub endpoints: Vec<String>,
    /// The credential for it.
    pub token: Option<Token>,
    /// The certificates for calls on the cluster. `None`: without TLS.
    pub certificates: Option<Certificates>,
    /// The gateway to measure; `None`: the cluster itself.
    pub target: Option<Target>,
    /// The commands of one round.
    pub mix: Mix,
    /// Number of accounts.
    pub accounts: u32,
    /// Callers at the same time.
    pub clients: u32,
    /// Rounds a second of all callers together. `None`: as many as possible.
    pub rate: Option<u32>,
    /// The address of the mock provider behind the gateway, to measure the latency without the gateway.
    pub upstream: Option<String>,
    /// Number of additional callers whose requests are always refused.
    pub storm: u32,
    /// Number of ledger clients that the callers share. Each has its own stream, like a gateway.
    pub gateways: u32,
    /// Number of simulated gateways that renew their emergency shards during the measurement.
    pub shards: u32,
    /// The maximum number of commands in one message of a stream.
    pub batch: usize,
    /// Time before counting begins: connections are made, accounts opened, caches filled.
    pub warm_up: Duration,
    /// Measured time, in seconds.
    pub seconds: u64,
    /// The user of the requests, the same name in each tenant.
    pub user: Option<UserId>,
    /// The route of the requests.
    pub route: RouteName,
    /// Prefix of the tenants' names.
    pub tenant_prefix: String,
    /// Local processes whose CPU time is measured, besides this one.
    pub processes: Vec<Process>,
}

/// Puts the load on the cluster and measures.
pub async fn measure(plan: &Plan) -> Outcome<Report> {
    let accounts = count_accounts(plan);
    let clients = if plan.target.is_none() { connect(plan).await? } else { Vec::new() };
    let renewals = match clients.first() {
        Some(client) if plan.shards > 0 => Some(shards::take(client, plan).await?),
        _ => None,
    };

    let begun = Instant::now();
    let count_from = begun + plan.warm_up;
    let seconds = Duration::from_secs(plan.seconds);
    let load = Load {
        mix: plan.mix,
        tenants: tenants(&plan.tenant_prefix, accounts)?,
        user: plan.user.clone(),
        route: plan.route.clone(),
        callers: plan.clients,
        rate: plan.rate,
        storm: plan.storm,
        storm_tenant: tenant(&plan.tenant_prefix, "storm")?,
        count_from,
        until: count_from + seconds,
    };
    let mut processes = plan.processes.clone();
    processes.push(Process { name: "load".into(), pid: std::process::id() });

    // Run the load in the background. Sample the CPU time after the warm-up, and again at the end.
    let running = tokio::spawn({
        let load = load.clone();
        let target = plan.target.clone();
        let clients = clients.clone();
        async move {
            match target {
                Some(target) => http::run(&load, &target).await,
                None => load::run(&load, &clients).await,
            }
        }
    });
    tokio::time::sleep_until(load.count_from.into()).await;
    let cpu_before = cpu::sample(&processes);
    match renewals {
        None => show_progress(&load, seconds).await,
        Some(renewals) => tokio::select! {
            () = show_progress(&load, seconds) => {}
            outcome = renewals => outcome?,
        },
    }
    let cpu_after = cpu::sample(&processes);

    let tally = running.await.map_err(|e| Failure::failed(format!("the load stopped: {e}")))??;
    for client in clients {
        client.close().await;
    }
    Ok(Report {
        direct_p50_ms: direct_p50_ms(plan, load).await?,
        mix: plan.target.as_ref().map_or(plan.mix.name(), Target::mix),
        body_bytes: plan
            .target
            .as_ref()
            .filter(|target| target.request_kind != RequestKind::Reservations)
            .map(|target| target.chat.len()),
        accounts,
        clients: plan.clients,
        storm: plan.storm,
        gateways: plan.gateways,
        shards: plan.shards,
        batch: plan.target.is_none().then_some(plan.batch),
        seconds: seconds.as_secs_f64(),
        cpu_us_per_op: cpu::per_operation(&cpu_before, &cpu_after, tally.operations),
        tally,
    })
}

/// The number of accounts that get load. With keys, each key counts as one account.
fn count_accounts(plan: &Plan) -> u32 {
    let key_count = plan.target.as_ref().map_or(0, |target| target.keys.len());
    match plan.mix {
        Mix::Hot => 1,
        _ if key_count > 0 => u32::try_from(key_count).unwrap_or(u32::MAX),
        _ => plan.accounts,
    }
}

/// The median latency of the mock provider for a single caller.
async fn direct_p50_ms(plan: &Plan, load: Load) -> Outcome<Option<f64>> {
    let (Some(target), Some(upstream)) = (&plan.target, &plan.upstream) else { return Ok(None) };
    let target = Target { address: upstream.clone(), tls: None, ..target.clone() };
    let count_from = Instant::now();
    let load = Load { callers: 1, rate: None, count_from, until: count_from + DIRECT_TIME, ..load };
    let tally = http::run(&load, &target).await?;
    Ok((tally.operations > 0 && tally.errors.is_empty()).then(|| tally.latency_ms(0.5)))
}

async fn connect(plan: &Plan) -> Outcome<Vec<Client>> {
    let mut clients = Vec::new();
    for _ in 0..plan.gateways {
        let builder = calls::with_tls(Client::builder(&plan.endpoints), plan.certificates.as_ref());
        let builder = builder.deadline(COMMAND_DEADLINE).batch_max(plan.batch);
        let builder = Token::add_to_builder(plan.token.as_ref(), builder);
        clients.push(builder.connect().await.map_err(|error| calls::failure("connect", error))?);
    }
    Ok(clients)
}

fn tenants(prefix: &str, accounts: u32) -> Outcome<Arc<[TenantId]>> {
    (0..accounts)
        .map(|number| tenant(prefix, &number.to_string()))
        .collect::<Outcome<Vec<_>>>()
        .map(Arc::from)
}

fn tenant(prefix: &str, name: &str) -> Outcome<TenantId> {
    let tenant = format!("{prefix}{name}").parse::<TenantId>();
    tenant.map_err(|e| Failure::usage(format!("--tenant-prefix {prefix:?}: the tenant name {e}")))
}

/// Shows a progress bar until the measured time is up. The bar is hidden if standard error is not a terminal.
async fn show_progress(load: &Load, seconds: Duration) {
    let bar = ProgressBar::new(u64::try_from(seconds.as_millis()).unwrap_or(u64::MAX));
    if let Ok(style) = ProgressStyle::with_template("measuring {wide_bar} {elapsed}") {
        bar.set_style(style);
    }
    while Instant::now() < load.until {
        let next = (Instant::now() + PROGRESS_STEP).min(load.until);
        tokio::time::sleep_until(next.into()).await;
        let done = load.count_from.elapsed();
        bar.set_position(u64::try_from(done.as_millis()).unwrap_or(u64::MAX));
    }
    bar.finish_and_clear();
}
