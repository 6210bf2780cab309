//! `holdfast serve`: runs one node.

mod init;

use std::path::PathBuf;

use clap::builder::FalseyValueParser;
use holdfast_config::Layer;
use holdfast_node::config::NodeConfig;
use holdfast_node::serve::{Fatal, Ports, Running, StartMode, StartOptions};

use super::reload::{Reload, Reloads};
use crate::failure::{Failure, Kind, Outcome};
use crate::sd_notify::ServiceManager;
use crate::settings::Settings;
use crate::{allocator, open_files, service, stdin, stopping};

/// Options of `serve`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The node's configuration file. Environment variables HOLDFAST_… override its keys
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Set a key, for example raft.heartbeat_ms=50; overrides the file and the environment; may be repeated
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = service::layer)]
    set: Vec<Layer>,
    /// Check the configuration, list every problem, and exit
    #[arg(long)]
    check: bool,
    /// With --check: also open and check the certificates, as a start does
    #[arg(long, requires = "check")]
    certificates: bool,
    /// Write the configuration of a new node to --config, with the keys of --set, and exit. Callers of the node need credentials; the
    /// secret of the first admin goes to admin.key beside the configuration
    #[arg(long, conflicts_with = "check")]
    init: bool,
    /// Create a new cluster with the configured nodes. Give this flag to each of them, only at their first start
    #[arg(long, env = "HOLDFAST_BOOTSTRAP", value_parser = FalseyValueParser::new())]
    bootstrap: bool,
    /// Start a new node, with an empty data directory and a new id, that `holdfast member add` or `replace` takes into a cluster
    #[arg(long, env = "HOLDFAST_JOIN", value_parser = FalseyValueParser::new())]
    join: bool,
    /// Stop the node when standard input closes. For programs that start nodes and must not leave them running
    #[arg(long, hide = true)]
    stop_with_stdin: bool,
    /// Write every applied entry to this file. For programs that check a cluster from outside
    #[arg(long, hide = true, value_name = "FILE")]
    applied_log: Option<PathBuf>,
    /// Most entries on one page of a list. For tests with few entries
    #[arg(long, hide = true, value_name = "N")]
    page_entries: Option<usize>,
    /// Make the clock seem to be ahead by so many ms. For tests
    #[arg(long, hide = true, value_name = "MS", allow_negative_numbers = true)]
    clock_ahead_ms: Option<i64>,
    /// The newest rules version that this node supports. For tests that need a node of an earlier release
    #[arg(long, hide = true, value_name = "N")]
    rules_version: Option<u32>,
}

/// Checks the configuration, or runs the node until it is asked to stop. Blocks, because a node creates its own runtimes.
pub fn run(settings: &Settings, args: Args) -> Outcome {
    // Checked here, because clap's own conflict check would also refuse HOLDFAST_BOOTSTRAP=0 together with --join.
    if args.bootstrap && args.join {
        let problem = "--bootstrap (HOLDFAST_BOOTSTRAP) and --join (HOLDFAST_JOIN) cannot be used together: the first creates a \
                       cluster, the second waits to be added to one";
        return Err(Failure::usage(problem));
    }
    if args.init {
        return init::run(settings, args.config, args.set);
    }

    // Load the configuration. Reloads compare with `loaded`, which lacks the changes below.
    let reloads = Reloads::listen(args.config.clone(), args.set.clone())?;
    let config = service::load_config_with::<NodeConfig>(
        settings,
        args.config.as_deref(),
        args.set,
        args.check,
        |config| if args.certificates { config.find_certificate_problem() } else { None },
        |_, _| {},
    )?;
    let Some(mut config) = config else { return Ok(()) };
    let loaded = config.clone();
    if let Some(entries) = args.page_entries {
        config.page_entries_max = entries;
    }
    config.clock_ahead_ms = args.clock_ahead_ms.unwrap_or_default();
    if let Some(version) = args.rules_version {
        config.rules_version = version;
    }
    let (level, _) = service::start_log(&config.log_level, config.log_format, None)?;
    open_files::NODE.fit(&mut config.queue.connections_max)?;

    // Start the node.
    let mode = match (args.bootstrap, args.join) {
        (true, _) => StartMode::Bootstrap,
        (_, true) => StartMode::Join,
        (false, false) => StartMode::Normal,
    };
    let options = StartOptions { mode, applied_log: args.applied_log };
    let stdin_closed = if args.stop_with_stdin { Some(stdin::watch()?) } else { None };
    // Watch for signals before the start, so that a signal stops the node cleanly as soon as it serves. The stop timeout also
    // ends a slow start.
    let stop = stopping::watch(stdin_closed, stopping::find_stop_max(&config))?;
    let failed = |fatal: Fatal| {
        let kind = if matches!(fatal, Fatal::DiskFull { .. }) { Kind::DiskFull } else { Kind::Failed };
        Failure::new(kind, format!("node {}: {fatal}", config.node_id))
    };
    allocator::keep_pauses_short().map_err(|error| {
        Failure::failed(format!("cannot start the thread that returns free memory: {error}"))
    })?;
    let ports = Ports::bind(&config).map_err(failed)?;
    let running = Running::start(&config, ports, options).map_err(failed)?;
    reloads.serve(loaded, level, NodeReload(running.reload_reporter()));

    // Serve until the stop, and keep systemd informed.
    let manager = ServiceManager::from_environment();
    manager.notify("READY=1");
    if let Some(interval) = manager.watchdog_interval() {
        let manager = manager.clone();
        running.while_it_responds(interval, move || manager.notify("WATCHDOG=1"));
    }
    let stopped = running.run_until(async move {
        stop.await.ok();
        manager.notify("STOPPING=1");
    });
    stopped.map_err(failed)
}

/// A node can reload only its log level. The wrapped function records in a metric whether a reload succeeded.
struct NodeReload<F>(F);

impl<F: Fn(bool) + Send + 'static> Reload for NodeReload<F> {
    type Config = NodeConfig;

    fn log_level(config: &NodeConfig) -> &str {
        &config.log_level
    }

    fn report(&self, has_succeeded: bool) {
        (self.0)(has_succeeded);
    }
}
