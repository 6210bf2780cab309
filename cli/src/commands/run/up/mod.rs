//! `holdfast up`: a node and a gateway in one process, with one directory.
//!
//! The gateway stops first, since it needs the node to settle the requests that it drains.

mod directory;
mod first_plan;
mod follow;
mod providers;
mod setup;
mod spelling;
mod upgrade;

use std::io::IsTerminal;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use futures_util::FutureExt;
use holdfast_gateway::{Gateway, ServeError};
use holdfast_node::serve::{Fatal, Ports, Running, StartMode};
use serde_json::json;
use tokio::sync::oneshot;
use tokio::task::block_in_place;

use self::directory::{Directory, GATEWAY_KEY};
use self::first_plan::PlanKind;
use self::follow::FollowedFile;
use super::reload::reload_each;
use crate::commands::access::console::{LINK_MINUTES, new_link};
use crate::failure::{Failure, Kind, Outcome};
use crate::installation::{self, ADMIN_KEY, Installation};
use crate::sd_notify::ServiceManager;
use crate::settings::Settings;
use crate::stopping::{GatewayStop, find_stop_max};
use crate::{allocator, open_files, service};

/// Options of `up`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Providers come from OPENAI_API_KEY, ANTHROPIC_API_KEY, GEMINI_API_KEY and others: see docs/start/one-server.md."
)]
pub struct Args {
    /// The directory for the ledger, the secrets and the backups [default: ~/.local/share/holdfast]
    #[arg(long, env = installation::VARIABLE, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// A file with the address, TLS, SSO or any other key of a gateway's configuration. Changes of its upstreams need no restart
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Listen for callers on this address, IP:PORT [default: 127.0.0.1:8080]
    #[arg(long, value_name = "ADDRESS")]
    listen: Option<SocketAddr>,
    /// The plan that a new installation begins with [default: llm]
    #[arg(long, value_name = "KIND")]
    plan: Option<PlanKind>,
    /// Stop when standard input closes. For programs that start this one and must not leave it running
    #[arg(long, hide = true)]
    stop_with_stdin: bool,
}

/// Runs until it is asked to stop, or the node or the gateway fails.
pub async fn run(settings: &Settings, args: Args) -> Outcome {
    let file = args.config.clone().map(FollowedFile::new);
    let path = directory::locate(args.dir)?;
    let (mut config, warnings) = setup::load_user_config(&path, args.config.as_deref(), args.listen)?;
    let directory = Directory::open(path)?;
    // `secret` creates a secret's file if it is missing.
    directory.secret(GATEWAY_KEY, setup::GATEWAY)?;
    let admin_secret = directory.secret(ADMIN_KEY, "first-admin")?;
    let mut node_config = setup::make_node_config(&directory, &admin_secret, &config)?;
    let (log_level, _pending) =
        service::start_log(&node_config.log_level, node_config.log_format, Some(&config))?;
    for warning in &warnings {
        tracing::warn!("{warning}");
    }
    // Reloads compare with the configuration as it was read, before the limit on open files lowers a value.
    let user_config = config.clone();
    open_files::GATEWAY.fit(&mut config.requests.connections_max)?;
    open_files::NODE_OF_UP.fit(&mut node_config.queue.connections_max)?;

    // Bind the ports. The node comes first, because the gateway's configuration needs its address.
    let ports = Ports::bind(&node_config).map_err(convert_node_error)?;
    let endpoint = ports.addresses().client.clone();
    let config = setup::complete_gateway_config(config, &directory.path, &endpoint)?;
    let public_url = config.oidc.gateway_url.trim_end_matches('/').to_owned();
    let provider_names: Vec<String> = config.upstreams.iter().map(|upstream| upstream.name.clone()).collect();
    let scheme = if config.tls.cert.as_os_str().is_empty() { "http" } else { "https" };
    let mut gateway = Gateway::bind(config).await.map_err(convert_gateway_error)?;

    // Reload the gateway whenever the configuration file changes.
    if let Some(mut file) = file {
        let path = directory.path.clone();
        let endpoint = endpoint.clone();
        let started = setup::complete_gateway_config(user_config, &path, &endpoint)?;
        let mut has_provider = !provider_names.is_empty();
        let next_config = move || {
            file.wait_for_change();
            Some(setup::load_user_config(&path, Some(&file.path), args.listen).and_then(
                |(config, warnings)| {
                    for warning in &warnings {
                        tracing::warn!("{warning}");
                    }
                    // An editor may leave the file empty for a moment.
                    if has_provider && config.upstreams.is_empty() {
                        return Err(Failure::new(
                            Kind::Configuration,
                            "no provider is set; to run without any, restart",
                        ));
                    }
                    has_provider = !config.upstreams.is_empty();
                    setup::complete_gateway_config(config, &path, &endpoint)
                },
            ))
        };
        gateway =
            gateway.with_reloads(move |reloader| reload_each(started, log_level, reloader, next_config));
    }

    let start_failure = |error: std::io::Error| {
        Failure::failed(format!("cannot start in {}: {error}", directory.path.display()))
    };
    let mut address = gateway.address().map_err(start_failure)?;
    if address.ip().is_unspecified() {
        address.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    let url = if public_url.is_empty() { format!("{scheme}://{address}") } else { public_url };

    // Start the node.
    allocator::keep_pauses_short().map_err(start_failure)?;
    let saved = block_in_place(|| upgrade::save_old_state(&directory, &node_config.data_dir))?;
    let mode = if directory.is_founded() { StartMode::Normal } else { StartMode::Bootstrap };
    let node = block_in_place(|| Running::start(&node_config, ports, mode)).map_err(convert_node_error)?;
    let has_several_members = node.member_count() > 1;
    // The node runs on its own thread until `stop_node` is dropped.
    let (stop_node, stopped) = oneshot::channel::<()>();
    let (result_sender, ended) = oneshot::channel();
    std::thread::spawn(move || {
        result_sender.send(node.run_until(stopped.map(drop)).map_err(convert_node_error))
    });
    let node_ended = ended.map(|ended| ended.unwrap_or(Ok(()))).shared();

    // Prepare the ledger and run the gateway. The block catches early returns, so that the node is always stopped below.
    let mut must_start_again = false;
    let serving = async {
        if has_several_members {
            let grown = Failure::failed("this ledger belongs to a cluster of several nodes");
            return Err(
                grown.advise("Run it with `holdfast serve` and `holdfast gateway` (docs/start/grow.md).")
            );
        }
        let (client, kind) = setup::prepare_ledger(&endpoint, &admin_secret, &directory, args.plan).await?;
        if spelling::follow_ledger(&client, &directory, node_config.access.lower_case_users).await? {
            must_start_again = true;
            return Ok(());
        }
        match (kind, provider_names.is_empty()) {
            (PlanKind::Llm, true) => tracing::warn!("{}", providers::NONE_IS_SET),
            (PlanKind::Api, false) => tracing::warn!("{}", providers::SHARES_UNIT),
            _ => {}
        }
        // The link signs its user in as an admin. Print it only to a terminal, since other output may end up in a log.
        let is_interactive = std::io::stdout().is_terminal() && !settings.output.is_json();
        let link = if is_interactive { new_link(&client, &url).await.ok() } else { None };
        directory.mark_founded().map_err(start_failure)?;
        let _announced = Installation::announce(&directory.path, &endpoint, &url).map_err(start_failure)?;
        // A start that fails must not finish the upgrade, so that the previous release still runs on this directory.
        let greeting = async || {
            upgrade::finish(&client, &node_config.data_dir, saved).await;
            client.close().await;
            print_welcome(settings, &directory, &endpoint, &url, &provider_names, kind, link)
        };
        serve(gateway, GatewayStop::listen(args.stop_with_stdin)?, node_ended.clone().map(drop), greeting)
            .await
    };
    let served = serving.await;
    drop(stop_node);
    // A node that takes longer loses nothing: what it has acknowledged is on disk.
    tokio::time::timeout(find_stop_max(&node_config), node_ended).await.unwrap_or(Ok(())).and(served)?;
    if must_start_again {
        spelling::start_again().map_err(start_failure)?;
    }
    Ok(())
}

/// Runs the gateway until it is asked to stop or the node has ended, and drains it.
async fn serve(
    gateway: Gateway,
    mut stop: GatewayStop,
    node_ended: impl Future<Output = ()>,
    greet: impl AsyncFnOnce() -> Outcome,
) -> Outcome {
    let manager = ServiceManager::from_environment();
    let (ready_sender, ready) = oneshot::channel();
    let shutdown = async {
        ready.await.ok();
        manager.notify("READY=1");
        // Keep serving even if the greeting cannot be printed.
        greet().await.ok();
        tokio::select! {
            _ = stop.wait() => {}
            () = node_ended => {}
        }
        manager.notify("STOPPING=1");
        tokio::spawn(stop.end_at_next_signal());
    };
    gateway.when_ready(move || _ = ready_sender.send(())).run(shutdown).await.map_err(convert_gateway_error)
}

/// Says where everything is.
fn print_welcome(
    settings: &Settings,
    directory: &Directory,
    endpoint: &str,
    url: &str,
    providers: &[String],
    kind: PlanKind,
    link: Option<String>,
) -> Outcome {
    let path = directory.path.display().to_string();
    let key = directory.path.join(ADMIN_KEY).display().to_string();
    let document = json!({"gateway": url, "base_url": format!("{url}/v1"), "endpoint": endpoint, "providers": providers, "dir": path, "admin_key": key});
    let next = link.map_or_else(
        || "To get started, run `holdfast console` and open the link that it prints.".to_owned(),
        |link| format!("To get started, open this link. It works once, within {LINK_MINUTES} minutes; `holdfast console` makes a new one.\n\n  {link}"),
    );
    let addresses = match kind {
        PlanKind::Api => format!("HTTP API   {url} (HOLDFAST_URL)"),
        PlanKind::Llm => format!(
            "base URL   {url}/v1 (OPENAI_BASE_URL)\n             {url} (ANTHROPIC_BASE_URL)\n  providers  {}",
            if providers.is_empty() { "none".to_owned() } else { providers.join(", ") }
        ),
    };
    let text = || {
        format!(
            "Holdfast is running. Ctrl-C stops it.\n\n  {addresses}\n  console    {url}/console/\n  \
             admin key  {key}\n  data       {path}\n\n{next}\n"
        )
    };
    settings.output.show_one(&document, text).map(drop)
}

fn convert_node_error(fatal: Fatal) -> Failure {
    let kind = if matches!(fatal, Fatal::DiskFull { .. }) { Kind::DiskFull } else { Kind::Failed };
    let failure = Failure::new(kind, format!("the node: {fatal}"));
    let Fatal::Port { key, .. } = fatal else { return failure };
    failure.advise(format!(
        "Set {} to another address.",
        holdfast_config::env_name::<holdfast_node::config::NodeConfig>(key)
    ))
}

fn convert_gateway_error(error: ServeError) -> Failure {
    let failure = Failure::failed(format!("the gateway: {error}"));
    if matches!(error, ServeError::Listen { .. }) {
        failure.advise("Pass another address with --listen.")
    } else {
        failure
    }
}
