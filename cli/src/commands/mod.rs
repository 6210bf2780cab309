//! The commands, one file each. [`Command`] lists them with their help.

pub mod adjust;
pub mod audit;
pub mod bench;
pub mod cert;
mod choices;
pub mod clock;
pub mod completion;
pub mod correct;
pub mod dev;
pub mod events;
pub mod gateway;
pub mod get;
pub mod history;
pub mod import;
pub mod key;
pub mod member;
mod money;
pub mod plan;
mod plan_notes;
pub mod prices;
pub mod quota;
pub mod release;
pub mod renew;
mod reservation;
pub mod reserve;
pub mod route;
pub mod serve;
mod serve_init;
pub mod settle;
pub mod shard;
pub mod snapshot;
pub mod stand_in;
pub mod start;
pub mod statements;
pub mod status;
pub mod tenant;
pub mod tenant_set;
pub mod top;
pub mod unknown;
pub mod upgrade;
pub mod usage;
pub mod webhook;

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
        Command::Dev(args) => wait(dev::run(settings, args)),
        // A node makes its own runtimes.
        Command::Serve(args) => serve::run(settings, args),
        Command::Gateway(args) => wait(gateway::run(settings, args)),
        Command::StandIn(args) => wait(stand_in::run(args)),
        Command::Plan(command) => wait(plan::run(settings, command)),
        Command::Prices(command) => prices::run(settings, command),
        Command::Import(command) => import::run(settings, command),
        Command::Tenant(command) => wait(tenant::run(settings, command)),
        Command::Key(command) => wait(key::run(settings, command)),
        Command::Cert(command) => cert::run(settings, command),
        Command::History(args) => wait(history::run(settings, args)),
        Command::Reserve(args) => wait(reserve::run(settings, args)),
        Command::Start(args) => wait(start::run(settings, args)),
        Command::Renew(args) => wait(renew::run(settings, args)),
        Command::Settle(args) => wait(settle::run(settings, args)),
        Command::Correct(args) => wait(correct::run(settings, args)),
        Command::Release(args) => wait(release::run(settings, args)),
        Command::Get(args) => wait(get::run(settings, args)),
        Command::Unknown(command) => wait(unknown::run(settings, command)),
        Command::Report(args) => wait(usage::report::run(settings, args)),
        Command::Reservations(args) => wait(usage::reservations::run(settings, args)),
        Command::Disputed(command) => wait(usage::disputed::run(settings, command)),
        Command::Route(command) => wait(route::run(settings, command)),
        Command::Shard(command) => wait(shard::run(settings, command)),
        Command::Quota(args) => wait(quota::run(settings, args)),
        Command::Top(args) => wait(top::run(settings, args)),
        Command::Adjust(args) => wait(adjust::run(settings, args)),
        Command::Events(args) => wait(events::run(settings, args)),
        Command::Statements(args) => wait(statements::run(settings, args)),
        Command::Status(_) => wait(status::run(settings)),
        Command::Audit(_) => wait(audit::run(settings)),
        Command::Member(command) => wait(member::run(settings, command)),
        Command::Clock(command) => wait(clock::run(settings, command)),
        Command::Snapshot(command) => snapshot::run(settings, command),
        Command::Upgrade(command) => wait(upgrade::run(settings, command)),
        Command::Bench(args) => wait_on_one_thread(bench::run(settings, args)),
        Command::Completion(args) => completion::run(&args),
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
