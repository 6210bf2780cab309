//! The command line.

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};

use crate::commands;
use crate::failure::{Failure, Kind};
use crate::settings::{Global, is_json_wanted};

/// Replicated ledger for rate limits and quotas
///
/// Exit codes: 0 done, 1 failed, 2 wrong usage, 3 refused, 4 unavailable (nothing was changed), 5 outcome unknown, 6 wrong
/// configuration, 8 disk full. With --json, an error is a JSON document on standard error.
#[derive(Debug, Parser)]
#[command(name = "holdfast", version, propagate_version = true, subcommand_required = true)]
pub struct Cli {
    /// Options of every command.
    #[command(flatten)]
    pub global: Global,
    /// The command.
    #[command(subcommand)]
    pub command: Command,
}

impl Cli {
    /// Reads the program's arguments. If they are wrong, reports why and exits with code 2.
    pub fn read() -> Cli {
        let mut command = Cli::command();
        let matches = command.clone().try_get_matches();
        let matches = matches.unwrap_or_else(|error| exit(&without_environment(&command, error)));
        let write_out_flag = matches.value_source("write_out") == Some(ValueSource::CommandLine);
        match Cli::from_arg_matches(&matches) {
            // Checked here because clap would also report a conflict with HOLDFAST_WRITE_OUT, which `--json` overrides.
            Ok(cli) if cli.global.json && write_out_flag => {
                let problem = "the argument '--json' cannot be used with '--write-out <WRITE_OUT>'";
                exit(&command.error(ErrorKind::ArgumentConflict, problem))
            }
            Ok(mut cli) => {
                cli.global.endpoints_by_flag =
                    matches.value_source("endpoints") == Some(ValueSource::CommandLine);
                cli
            }
            Err(error) => exit(&error.format(&mut command)),
        }
    }
}

/// Ends the program with an error of the parser, or with the help or version that the arguments ask for.
fn exit(error: &clap::Error) -> ! {
    let is_help = !error.use_stderr() || error.kind() == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand;
    let words = std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned());
    if is_help || !is_json_wanted(words) {
        error.exit()
    }
    let text = error.render().to_string();
    let text = text.trim().trim_start_matches("error: ");
    // The usage follows after an empty line.
    let failure = match text.split_once("\n\n") {
        Some((problem, usage)) => Failure::usage(problem).advise(usage),
        None => Failure::usage(text),
    };
    failure.write(true);
    std::process::exit(Kind::Usage.code().into())
}

/// The same error with a shorter usage line: clap's line also lists options that the environment already sets.
fn without_environment(command: &clap::Command, error: clap::Error) -> clap::Error {
    if !matches!(error.kind(), ErrorKind::MissingRequiredArgument | ErrorKind::ArgumentConflict) {
        return error;
    }
    let bare = command.clone().mut_args(|arg| arg.env(None::<&'static str>));
    bare.try_get_matches().err().unwrap_or(error)
}

/// The commands. Each has its own file under `commands/`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Start a cluster on this machine: nodes, a gateway, a stand-in for the model, a sample plan and demo traffic
    Dev(commands::run::dev::Args),
    /// Run one node
    Serve(commands::run::serve::Args),
    /// Run a gateway: an HTTP proxy for a model's API and a rate limit service for Envoy
    Gateway(commands::run::gateway::Args),
    /// Run the stand-in for a model provider that `dev` puts behind its gateway
    #[command(hide = true)]
    StandIn(commands::run::stand_in::Args),
    /// Check, apply, show and compare plans
    #[command(subcommand)]
    Plan(commands::limits::plan::Command),
    /// Import the prices of models from public price lists
    #[command(subcommand)]
    Prices(commands::limits::prices::Command),
    /// Import the limits of another gateway: models, prices, teams, keys and budgets become a plan
    #[command(subcommand)]
    Import(commands::limits::import::Command),
    /// Set, remove and list the amounts of limits for one subject: a group, a tenant, a user, a key, a run
    #[command(subcommand)]
    Limit(commands::limits::limit::Command),
    /// Show every limit that applies to a request, what is left, and the decision; changes nothing
    Explain(commands::limits::explain::Args),
    /// Set, show and list the records and labels of tenants
    #[command(subcommand)]
    Tenant(commands::limits::tenant::Command),
    /// Create, list, rotate and remove keys: credentials of callers, gateways and operators
    #[command(subcommand)]
    Key(commands::access::key::Command),
    /// Make a certificate authority for a cluster; make and revoke certificates for nodes, gateways and people
    #[command(subcommand)]
    Cert(commands::access::cert::Command),
    /// Show the ended reservations, past events and statements of a tenant, or one ended reservation
    History(commands::reports::history::Args),
    /// Reserve capacity
    Reserve(commands::reservation::reserve::Args),
    /// Mark a reservation as started and bind an operation to it
    Start(commands::reservation::start::Args),
    /// Extend the deadline of a reservation
    Renew(commands::reservation::renew::Args),
    /// End a started reservation and book its usage
    Settle(commands::reservation::settle::Args),
    /// Correct the usage of an estimated settlement, once
    Correct(commands::reservation::correct::Args),
    /// End a reservation that was not started
    Release(commands::reservation::release::Args),
    /// Book usage that happened without a reservation, whatever is left
    Report(commands::reservation::report::Args),
    /// Show a reservation
    Get(commands::reservation::get::Args),
    /// List the reservations that are open
    Reservations(commands::reservation::reservations::Args),
    /// List and resolve reservations with unknown usage
    #[command(subcommand)]
    Unknown(commands::corrections::unknown::Command),
    /// List, confirm and void disputed usage: the part of a breach that shared limits have not booked
    #[command(subcommand)]
    Disputed(commands::corrections::disputed::Command),
    /// Freeze and unfreeze a route for a tenant, a user, a key or a run
    #[command(subcommand)]
    Route(commands::limits::route::Command),
    /// List, issue and close shards: capacity that gateways may spend while they cannot reach the cluster
    #[command(subcommand)]
    Shard(commands::reservation::shard::Command),
    /// Show the usage and the remaining quota of a tenant, a user, a key, a run, the groups or everybody together
    Quota(commands::reports::quota::Args),
    /// List, add up, export and verify the usage record, which has one row for each booking
    #[command(subcommand)]
    Usage(commands::reports::usage::Command),
    /// Show who uses the most, what each model is used for, and who was refused and why
    Top(commands::reports::top::Args),
    /// Adjust an account by hand: grant, take, charge, correct, set usage, boost
    Adjust(commands::corrections::adjust::Args),
    /// Show events, and follow new ones
    Events(commands::reports::events::Args),
    /// Send the events and alerts of the whole platform to a URL or to Slack
    #[command(subcommand)]
    Webhook(commands::reports::webhook::PlatformCommand),
    /// Show the usage of accounting epochs that have ended
    Statements(commands::reports::statements::Args),
    /// Show the state of every member: role, term, log, lag and clock
    Status(commands::cluster::status::Args),
    /// Check a running cluster and its gateways, and say what to do about each finding
    Doctor(commands::cluster::doctor::Args),
    /// Check the accounts on every member, and compare the members' digests
    Audit(commands::cluster::audit::Args),
    /// List the members of the cluster; add, promote, remove and replace them
    #[command(subcommand)]
    Member(commands::cluster::member::Command),
    /// Confirm the members' clocks after a large step
    #[command(subcommand)]
    Clock(commands::cluster::clock::Command),
    /// Take backups of the ledger, check them, and begin a new cluster with one
    #[command(subcommand)]
    Snapshot(commands::cluster::snapshot::Command),
    /// Show the state of an upgrade, and finish it: put the rules of the newer release in force
    #[command(subcommand)]
    Upgrade(commands::cluster::upgrade::Command),
    /// Measure throughput and latency of a cluster or a gateway
    Bench(commands::run::bench::Args),
    /// Print a completion script for a shell
    Completion(commands::run::completion::Args),
}
