//! `holdfast bench`: measures a cluster under reservations, or a gateway under requests.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use holdfast_ledger::ids::{RouteName, UserId};
use holdfast_tls::{Connector, Protocol, Server};
use hyper::header::HeaderValue;

use crate::bench::{self, Chat, Mix, Plan, Process, RequestKind, Target};
use crate::dev::{DevCluster, FirstPlan, LayoutOptions, StopSignal};
use crate::failure::{Failure, Outcome};
use crate::settings::Settings;

/// The plan for `--dev`. It gives each tenant one budget that is too large to run out.
const BENCH_PLAN: &str = include_str!("../../../plans/bench.yaml");

/// The limits that `--three-levels` appends to `BENCH_PLAN`. Each request then counts on a global, a tenant and a user
/// balance.
const OTHER_LEVELS: &str = concat!(
    "  bench-all: { scope: global, unit: tokens, period: { limit: 1_000_000_000_000_000_000, every: lifetime }, ladder: none }\n",
    "  bench-user: { scope: user, unit: tokens, period: { limit: 1_000_000_000_000_000_000, every: lifetime }, ladder: none }\n",
);

/// Default number of callers. Over HTTP each has a connection, and the usual limit on open files is 1024.
const CLIENTS_DEFAULT: u32 = 2_048;
const HTTP_CLIENTS_DEFAULT: u32 = 256;

/// Options of `bench`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Start a cluster with a suitable plan for the measurement, and stop it afterwards. Without --dev, the plan of the
    /// cluster at --endpoints must have the --route; scripts/plans/bench.yaml is such a plan
    #[arg(long)]
    dev: bool,
    /// With --dev: use TLS on every port
    #[arg(long, requires = "dev")]
    tls: bool,
    /// With --dev: directory for the cluster's data, which is kept [default: a temporary directory]
    #[arg(long, value_name = "DIR", requires = "dev")]
    data: Option<PathBuf>,
    /// With --dev: number of nodes
    #[arg(long, requires = "dev", default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=9))]
    nodes: u16,
    /// Send chat completions to the gateway at HOST:PORT, or `https://HOST:PORT`. With --dev give no address: it starts a gateway
    /// and a mock provider
    #[arg(long, value_name = "HOST:PORT", group = "target")]
    #[arg(conflicts_with_all = ["mix", "storm", "gateways", "batch", "route"])]
    http: Option<Option<String>>,
    /// Reserve, start and settle over the JSON API of the gateway at HOST:PORT. With --dev give no address
    #[arg(long, value_name = "HOST:PORT", group = "target")]
    #[arg(conflicts_with_all = ["mix", "storm", "gateways", "batch"])]
    json_api: Option<Option<String>>,
    /// With --http or --json-api: file with the callers' secrets from `holdfast key create`, one per line. Without it, callers
    /// name their tenant in X-Tenant, which the gateway accepts only with dev_identity
    #[arg(long, value_name = "FILE", requires = "target", conflicts_with_all = ["dev", "accounts", "tenant_prefix"])]
    keys: Option<PathBuf>,
    /// With --http: ask for streamed responses
    #[arg(long, requires = "http")]
    stream: bool,
    /// With --http: send the short question to Anthropic's /v1/messages
    #[arg(long, requires = "http", conflicts_with_all = ["stream", "prompt_bytes"])]
    messages: bool,
    /// With --http: bytes of each request, which then looks like a coding agent's, with tools and their results [default: one
    /// short question]
    #[arg(long, value_name = "N", requires = "http", value_parser = clap::value_parser!(u32).range(200..=64 << 20))]
    prompt_bytes: Option<u32>,
    /// With --http: tokens of each response. With --stream, each token is one event
    #[arg(long, value_name = "N", requires = "http", default_value_t = 10)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    answer_tokens: u64,
    /// The commands of each round
    #[arg(long, value_enum, default_value_t = Mix::Pairs)]
    mix: Mix,
    /// Number of accounts; requests are spread evenly over them. The mix hot has one
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    accounts: u32,
    /// With --dev: each request also counts on a limit for everybody and on one for its user, not only on its tenant's
    #[arg(long, requires = "dev", conflicts_with = "http")]
    three_levels: bool,
    /// Number of concurrent callers in all, each with one command at a time [default: 2048, with --http or --json-api 256]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    clients: Option<u32>,
    /// Rounds per second that all callers together try to make [default: as many as possible]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=10_000_000))]
    rate: Option<u32>,
    /// Number of additional callers whose requests are always refused; they use a tenant of their own
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u32).range(0..=100_000))]
    storm: u32,
    /// Number of client library instances; callers of one instance share its stream and its batches
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    gateways: u32,
    /// Number of gateways that renew 128 emergency shards each, once a minute, meanwhile
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u32).range(0..=1_000))]
    #[arg(conflicts_with_all = ["http", "json_api"])]
    shards: u32,
    /// Maximum number of commands per message of a stream
    #[arg(long, default_value_t = 1_024, value_parser = clap::value_parser!(u16).range(1..=1_024))]
    batch: u16,
    /// Milliseconds of load before the measurement
    #[arg(long, value_name = "MS", default_value_t = 2_000, value_parser = clap::value_parser!(u64).range(..=3_600_000))]
    warm_up_ms: u64,
    /// Seconds to measure, after the warm-up
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    seconds: u64,
    /// The route of the requests
    #[arg(long, default_value = "bench")]
    route: RouteName,
    /// Prefix of the tenants' names, before a number
    #[arg(long, default_value = "bench-")]
    tenant_prefix: String,
    /// Local processes whose CPU time to measure, as PID or NAME=PID
    #[arg(long, value_delimiter = ',', value_name = "PIDS", value_parser = process)]
    pids: Vec<Process>,
}

/// Measures and reports.
pub async fn run(settings: &Settings, args: Args) -> Outcome {
    let request_kind = choose_request_kind(&args);
    let chat =
        Chat { bytes: args.prompt_bytes.map(|bytes| bytes as usize), answer_tokens: args.answer_tokens };
    let target = match args.http.or(args.json_api) {
        None => None,
        // Exactly one of an address and `--dev` must be given.
        Some(address) if address.is_some() == args.dev => {
            let flag = if request_kind == RequestKind::Reservations { "--json-api" } else { "--http" };
            let problem =
                format!("{flag} needs the address HOST:PORT of a gateway; with --dev it takes none");
            return Err(Failure::usage(problem));
        }
        Some(address) => {
            let (address, tls) = parse_gateway_address(settings, &address.unwrap_or_default())?;
            let keys = args.keys.as_deref().map_or(Ok(Arc::default()), read_keys)?;
            Some(Target { address, tls, keys, request_kind, chat: chat.body(args.stream).into() })
        }
    };

    let clients_default = if target.is_some() { HTTP_CLIENTS_DEFAULT } else { CLIENTS_DEFAULT };
    let gateways = if target.is_some() { 1 } else { args.gateways };
    let mut plan = Plan {
        endpoints: Vec::new(),
        token: settings.token.clone(),
        certificates: None,
        target,
        mix: args.mix,
        accounts: args.accounts,
        clients: args.clients.unwrap_or(clients_default),
        rate: args.rate,
        upstream: None,
        storm: args.storm,
        gateways,
        shards: args.shards,
        batch: args.batch.into(),
        warm_up: Duration::from_millis(args.warm_up_ms),
        seconds: args.seconds,
        user: args.three_levels.then(user).transpose()?,
        route: args.route,
        tenant_prefix: args.tenant_prefix,
        processes: args.pids,
    };
    if !args.dev {
        if plan.target.is_none() {
            plan.endpoints = settings.endpoints()?;
            plan.certificates = settings.certificates()?;
        }
        return report(settings, &plan).await;
    }

    // With `--dev`, start a cluster for this measurement, and stop it even after a failure.
    let mut stop = StopSignal::listen(false)?;
    let layout = LayoutOptions { data: args.data, nodes: Some(args.nodes), port_base: None, tls: args.tls };
    let limits = if args.three_levels { OTHER_LEVELS } else { "" };
    let document = format!("{BENCH_PLAN}{limits}");
    let mut cluster = DevCluster::start(&layout, FirstPlan::Publish(document), &mut stop).await?;
    let outcome = measure(settings, &mut plan, &mut cluster, &mut stop).await;
    cluster.stop().await;
    outcome
}

fn choose_request_kind(args: &Args) -> RequestKind {
    match (&args.json_api, args.stream) {
        (Some(_), _) => RequestKind::Reservations,
        (None, true) => RequestKind::Streams,
        (None, false) if args.messages => RequestKind::Messages,
        (None, false) => RequestKind::Chats,
    }
}

async fn measure(
    settings: &Settings,
    plan: &mut Plan,
    running: &mut DevCluster,
    stop: &mut StopSignal,
) -> Outcome {
    if let Some(target) = &mut plan.target {
        running.start_gateway(stop).await?;
        target.address = running.gateway();
        target.tls = running.gateway_tls()?;
        plan.upstream = (target.request_kind != RequestKind::Reservations).then(|| running.upstream());
    }
    plan.endpoints = running.client_addresses();
    plan.certificates = running.certificates.clone();
    plan.processes.extend(running.processes());
    tokio::select! {
        outcome = report(settings, plan) => outcome,
        death = running.wait_for_exit() => Err(Failure::failed(death.describe())),
        () = stop.wait() => Err(Failure::failed("the measurement was stopped before its end")),
    }
}

/// The HOST:PORT of a gateway, and its connector if the address begins with `https://`.
fn parse_gateway_address(settings: &Settings, given: &str) -> Outcome<(String, Option<Connector>)> {
    let given = given.trim_end_matches('/');
    let Some(address) = given.strip_prefix("https://") else {
        return Ok((given.trim_start_matches("http://").to_owned(), None));
    };
    let Some(certificates) = settings.certificates()? else {
        return Err(Failure::usage(format!("{given} has TLS")).advise("Pass its CA with --cacert FILE."));
    };
    let connector = Connector::new(&certificates, Server::Gateway, Protocol::Http1);
    Ok((address.to_owned(), Some(connector.map_err(|error| Failure::failed(error.to_string()))?)))
}

async fn report(settings: &Settings, plan: &Plan) -> Outcome {
    if let Some(notice) = crate::service::UNOPTIMISED {
        eprintln!("warning: {notice}");
    }
    let report = bench::measure(plan).await?;
    settings.output.show(&report.document(), || report.text())?;
    if report.tally.operations == 0 {
        let kinds: Vec<&str> = report.tally.errors.keys().copied().collect();
        let advice = if kinds.contains(&"413") {
            "Use a smaller --prompt-bytes, or raise requests.body_bytes_max of the gateway."
        } else if plan.target.is_some() {
            "Check that the active plan has the route. If the gateway has TLS, give https://HOST:PORT and --cacert."
        } else {
            "Check that the active plan has the route. For a cluster that only serves tests, scripts/plans/bench.yaml has it."
        };
        return Err(
            Failure::failed(format!("no command succeeded; errors: {}", kinds.join(", "))).advise(advice)
        );
    }
    Ok(())
}

/// Reads the values for the header `Authorization`. Error messages must not contain a secret.
fn read_keys(path: &Path) -> Outcome<Arc<[HeaderValue]>> {
    let problem = |problem: String| Failure::usage(format!("--keys {}: {problem}", path.display()));
    let text = std::fs::read_to_string(path).map_err(|error| problem(error.to_string()))?;
    let secrets = text.lines().map(str::trim).enumerate().filter(|(_, secret)| !secret.is_empty());
    let keys = secrets.map(|(at, secret)| {
        let value = HeaderValue::from_str(&format!("Bearer {secret}"));
        let mut value = value.map_err(|_| problem(format!("line {} is not a key's secret", at + 1)))?;
        value.set_sensitive(true);
        Ok(value)
    });
    let keys: Arc<[HeaderValue]> = keys.collect::<Outcome<_>>()?;
    if keys.is_empty() { Err(problem("the file has no secrets".to_owned())) } else { Ok(keys) }
}

fn user() -> Outcome<UserId> {
    "user".parse().map_err(|error| Failure::failed(format!("user name: {error}")))
}

fn process(text: &str) -> Result<Process, String> {
    let (name, pid) = match text.split_once('=') {
        Some((name, pid)) => (name.to_owned(), pid),
        None => (format!("pid-{text}"), text),
    };
    let pid = pid.parse::<u32>().map_err(|_| format!("{pid:?} is not a process id"))?;
    Ok(Process { name, pid })
}
