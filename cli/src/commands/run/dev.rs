//! `holdfast dev`: runs a cluster with a gateway on this machine until it is stopped.

use std::path::PathBuf;

use serde_json::{Value, json};

use crate::commands::plan;
use crate::dev::{self, DevGateway, FirstPlan, Running, StopSignal, Wanted};
use crate::failure::{Failure, Outcome};
use crate::output::{Rows, print};
use crate::settings::Settings;

/// The sample plan: three levels, each with a rate and a total.
const SAMPLE_PLAN: &str = include_str!("../../../plans/three-level.yaml");

/// Options of `dev`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Number of nodes [default: 3]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=9))]
    nodes: Option<u16>,
    /// Use fixed ports: P for the gateway, P+60 for its upstream; for node i, P+i for clients, P+20+i for peers and P+40+i
    /// for HTTP [default: free ports]
    #[arg(long, value_name = "P", value_parser = clap::value_parser!(u16).range(1024..=65475))]
    port_base: Option<u16>,
    /// Directory for the data. It is kept: the next start with it continues the same cluster [default: a temporary directory]
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// The plan to apply [default: the plan in force in --data, else the three-level sample]
    #[arg(long, value_name = "FILE")]
    plan: Option<PathBuf>,
    /// Make certificates, and use TLS on every port
    #[arg(long)]
    tls: bool,
    /// Send no demo traffic
    #[arg(long)]
    no_traffic: bool,
    /// Stop when standard input closes, so that the cluster ends with the program that started it
    #[arg(long, hide = true)]
    stop_with_stdin: bool,
}

/// Runs until it is stopped.
pub async fn run(settings: &Settings, args: Args) -> Outcome {
    let plan = match &args.plan {
        None => FirstPlan::OrElse(SAMPLE_PLAN.to_owned()),
        Some(file) => {
            let document = plan::read_document(file)?;
            let problems = plan::problems(&document);
            if !problems.is_empty() {
                return Err(plan::wrong_document(file, &problems));
            }
            FirstPlan::Publish(document)
        }
    };
    let wanted = Wanted { data: args.data, nodes: args.nodes, port_base: args.port_base, tls: args.tls };
    let mut stop = StopSignal::listen(args.stop_with_stdin)?;
    eprintln!("holdfast dev: starting the nodes and a gateway …");
    let mut running = Running::start(&wanted, plan, &mut stop).await?;
    if let Some(generation) = running.kept_generation {
        eprintln!(
            "holdfast dev: the plan of generation {generation} stays in force; --plan FILE applies another one"
        );
    }
    let has_sample = args.plan.is_none() && running.kept_generation.is_none();
    let outcome = match running.start_gateway(&mut stop).await {
        Ok(()) => serve(settings, &mut running, &mut stop, args.no_traffic, has_sample).await,
        Err(failure) => Err(failure),
    };
    eprintln!("holdfast dev: stopping …");
    running.stop().await;
    outcome
}

async fn serve(
    settings: &Settings,
    running: &mut Running,
    stop: &mut StopSignal,
    no_traffic: bool,
    has_sample: bool,
) -> Outcome {
    if settings.output.is_json() {
        print(&format!("{}\n", ready_line(running)))?;
    } else {
        print(&welcome(running, has_sample))?;
    }
    let traffic = !no_traffic && !settings.output.is_json();
    let demo = dev::demo(running.client.clone(), running.gateway(), running.gateway_tls()?, traffic);
    tokio::pin!(demo);
    loop {
        tokio::select! {
            () = stop.asked() => return Ok(()),
            failure = &mut demo => return Err(failure),
            death = running.death() => {
                eprintln!("holdfast dev: {}", death.describe());
                // Programs that use `--json` may kill nodes on purpose and start them again.
                if !settings.output.is_json() && !running.has_nodes() {
                    return Err(Failure::failed("all nodes have ended, see their logs above"));
                }
            }
        }
    }
}

fn ready_line(running: &Running) -> Value {
    json!({
        "ready": true,
        "nodes": running.nodes_document(),
        "gateway": running.dev_gateway().map(DevGateway::gateway_document),
        "upstream": running.dev_gateway().map(DevGateway::upstream_document),
        "tls": running.files().map(|files| json!({"ca": files.ca, "cert": files.cert, "key": files.key})),
    })
}

/// `has_sample`: the sample plan is in force, and nobody has used anything yet.
fn welcome(running: &Running, has_sample: bool) -> String {
    let mut rows = Rows::new(["node", "client", "peer", "http", "pid", "data"]);
    for row in running.node_rows() {
        rows.add(row);
    }
    // All addresses, so that commands still work after one node is killed.
    let endpoints = running.client_addresses().join(",");
    let (address, holdfast) = (running.gateway(), invoked_as());
    let (curl, gateway, certificates) = match running.files() {
        None => ("curl".to_owned(), address.clone(), String::new()),
        Some(files) => {
            let (ca, cert) = (files.ca.display(), files.cert.display());
            let certificates = format!("\x20 export HOLDFAST_CACERT={ca} HOLDFAST_CERT={cert}\n");
            (format!("curl --cacert {ca}"), format!("https://{address}"), certificates)
        }
    };
    let chat = r#"{"model": "large", "max_tokens": 20, "messages": [{"role": "user", "content": "Hello"}]}"#;
    let set = r#"{"tenantId": "acme", "used": 48000000}"#;
    let nearly_spent = match has_sample {
        true => format!(
            "\x20 {curl} {gateway}/admin/quota/set -d '{set}'\n\n\
             The last one leaves acme 4 % of its monthly quota: repeat the first to see the effect. "
        ),
        false => "\n".to_owned(),
    };
    format!(
        "\n{}\nThe gateway listens on {address}; a stand-in for a model answers behind it. Try in another terminal:\n\n\
         \x20 {curl} -i {gateway}/v1/chat/completions -H 'X-Tenant: acme' -H 'X-User: eve' -d '{chat}'\n\
         \x20 {curl} {gateway}/api/quota/acme\n\
         {nearly_spent}Commands for the cluster:\n\n\
         \x20 export HOLDFAST_ENDPOINTS={endpoints}\n\
         {certificates}\
         \x20 {holdfast} status\n\
         \x20 {holdfast} top --watch\n\nCtrl-C stops everything.\n\n",
        rows.text()
    )
}

/// The path of this program, relative to the current folder if possible.
fn invoked_as() -> String {
    let program = std::env::current_exe().unwrap_or_else(|_| "holdfast".into());
    let here = std::env::current_dir().ok();
    let relative = here.and_then(|here| program.strip_prefix(here).ok().map(PathBuf::from));
    relative.unwrap_or(program).display().to_string()
}
