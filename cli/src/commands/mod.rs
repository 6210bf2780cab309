//! The commands, one file each, in a folder for each topic. [`Command`] lists them with their help.

pub mod access;
mod choices;
pub mod cluster;
pub mod corrections;
mod labels;
pub mod limits;
mod money;
pub mod reports;
pub mod reservation;
pub mod run;
mod warnings;

use std::pin::Pin;

use tokio::runtime::Builder;

use crate::args::Command;
use crate::failure::{Failure, Kind, Outcome};
use crate::roll_call;
use crate::settings::Settings;

/// Runs the command. If no member could decide, finds out whether the cluster has no quorum.
pub fn run(settings: &Settings, command: Command) -> Outcome {
    // The commands listed here ask every member themselves, or run a part of a cluster.
    let calls_the_cluster = !matches!(
        command,
        Command::Status(_)
            | Command::Doctor(_)
            | Command::Audit(_)
            | Command::Dev(_)
            | Command::Serve(_)
            | Command::Gateway(_)
            | Command::StandIn(_)
    );
    match run_one(settings, command) {
        Err(failure) if calls_the_cluster && matches!(failure.kind, Kind::Unavailable | Kind::Unknown) => {
            wait(async { Err(roll_call::explain(settings, failure).await) })
        }
        outcome => outcome,
    }
}

fn run_one(settings: &Settings, command: Command) -> Outcome {
    match command {
        Command::Dev(args) => wait(run::dev::run(settings, args)),
        // A node makes its own runtimes.
        Command::Serve(args) => run::serve::run(settings, args),
        Command::Gateway(args) => wait(run::gateway::run(settings, args)),
        Command::StandIn(args) => wait(run::stand_in::run(args)),
        Command::Plan(command) => wait(limits::plan::run(settings, command)),
        Command::Prices(command) => limits::prices::run(settings, command),
        Command::Import(command) => wait(limits::import::run(settings, command)),
        Command::Limit(command) => wait(limits::limit::run(settings, command)),
        Command::Explain(args) => wait(limits::explain::run(settings, args)),
        Command::Tenant(command) => wait(limits::tenant::run(settings, command)),
        Command::Webhook(command) => wait(reports::webhook::run_for_platform(settings, command)),
        Command::Key(command) => wait(access::key::run(settings, command)),
        Command::Cert(command) => access::cert::run(settings, command),
        Command::History(args) => wait(reports::history::run(settings, args)),
        Command::Reserve(args) => wait(reservation::reserve::run(settings, args)),
        Command::Start(args) => wait(reservation::start::run(settings, args)),
        Command::Renew(args) => wait(reservation::renew::run(settings, args)),
        Command::Settle(args) => wait(reservation::settle::run(settings, args)),
        Command::Correct(args) => wait(reservation::correct::run(settings, args)),
        Command::Release(args) => wait(reservation::release::run(settings, args)),
        Command::Get(args) => wait(reservation::get::run(settings, args)),
        Command::Unknown(command) => wait(corrections::unknown::run(settings, command)),
        Command::Report(args) => wait(reservation::report::run(settings, args)),
        Command::Reservations(args) => wait(reservation::reservations::run(settings, args)),
        Command::Disputed(command) => wait(corrections::disputed::run(settings, command)),
        Command::Route(command) => wait(limits::route::run(settings, command)),
        Command::Shard(command) => wait(reservation::shard::run(settings, command)),
        Command::Quota(args) => wait(reports::quota::run(settings, args)),
        Command::Usage(command) => wait(reports::usage::run(settings, command)),
        Command::Top(args) => wait(reports::top::run(settings, args)),
        Command::Adjust(args) => wait(corrections::adjust::run(settings, args)),
        Command::Events(args) => wait(reports::events::run(settings, args)),
        Command::Statements(args) => wait(reports::statements::run(settings, args)),
        Command::Status(_) => wait(cluster::status::run(settings)),
        Command::Doctor(args) => wait(cluster::doctor::run(settings, args)),
        Command::Audit(_) => wait(cluster::audit::run(settings)),
        Command::Member(command) => wait(cluster::member::run(settings, command)),
        Command::Clock(command) => wait(cluster::clock::run(settings, command)),
        Command::Snapshot(command) => cluster::snapshot::run(settings, command),
        Command::Upgrade(command) => wait(cluster::upgrade::run(settings, command)),
        Command::Bench(args) => wait_on_one_thread(run::bench::run(settings, args)),
        Command::Completion(args) => run::completion::run(&args),
    }
}

/// Runs the load of a measurement: on one thread, thousands of callers that wake each other need less CPU time.
fn wait_on_one_thread(command: impl Future<Output = Outcome>) -> Outcome {
    block_on(Builder::new_current_thread(), Box::pin(command))
}

fn wait(command: impl Future<Output = Outcome>) -> Outcome {
    block_on(Builder::new_multi_thread(), Box::pin(command))
}

/// Takes any command in a box, so that the runtime's code is compiled once.
fn block_on(mut runtime: Builder, command: Pin<Box<dyn Future<Output = Outcome> + '_>>) -> Outcome {
    let runtime = runtime.enable_all().build();
    runtime.map_err(|e| Failure::failed(format!("cannot start: {e}")))?.block_on(command)
}
