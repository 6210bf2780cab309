//! The `holdfast` program. Its commands are thin: the libraries do the work.

mod allocator;
mod args;
mod bench;
mod calls;
mod commands;
mod dev;
mod export;
mod failure;
mod http;
mod import;
mod installation;
mod listing;
mod logs;
mod open_files;
mod output;
mod parse;
mod prices;
mod provider_bill;
mod roll_call;
mod sd_notify;
mod service;
mod settings;
mod show;
mod stdin;
mod stopping;
mod task;
mod terminal;

use std::process::ExitCode;

use settings::Settings;

/// Applying and answering a command takes a dozen small allocations. With the C library's allocator they took a third of a
/// node's CPU time (docs/reference/performance.md).
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Makes a panic on any thread end the process, since a node whose state may be wrong must not answer. Release builds abort
/// by their profile; this is for the others.
fn end_at_panic() {
    if cfg!(panic = "unwind") {
        let report = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            report(panic);
            std::process::abort();
        }));
    }
}

fn main() -> ExitCode {
    end_at_panic();
    holdfast_open_files::raise();
    let args::Cli { global, command: (name, matches) } = args::Cli::read();
    let (outcome, is_json) = match Settings::resolve(&global) {
        Ok(settings) => (commands::run(&settings, &name, &matches), settings.output.is_json()),
        Err(failure) => (Err(failure), global.is_json()),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            failure.write(is_json);
            ExitCode::from(&failure)
        }
    }
}
