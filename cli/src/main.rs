//! The `holdfast` program. Its commands are thin: the libraries do the work.
//!
//! The macro `document!` in `output.rs` builds the JSON that commands print.
//!
//! # Terms
//!
//! - A subject's *amount* is an override that a command such as `limit set` has set.
//! - A tenant's *record* has its tier and its overrides.
//! - A change of the plan is *hidden* if it has no effect, because a command has overridden the same value.
//! - A *cursor* is a position in the usage record.
//! - In `bench/`, each caller repeats a *round* of commands, such as reserve, start and settle. The *mix* says which
//!   commands a round has. A *storm* is further callers whose requests are always refused.
//! - In `dev/`, a *sample* is a built-in plan, and a *session* is a series of made-up requests by one caller.
//! - In `import/`, a *deployment* is an entry of LiteLLM's `model_list`: one model at one provider. The *callback* is
//!   Holdfast's plug-in for LiteLLM. A *row* is an override that is set outside the plan. A *note* is a warning with its
//!   file and line.
//! - In `prices/`, an *item* is a quantity with a price, such as images. A *class* is an item that is a kind of token.
//!   A model's *maker* is the company that built it; other providers are *resellers*.

// The standard macros panic at a closed pipe. Print with `output::print`, and with the macros of `stderr`.
#![deny(clippy::print_stdout, clippy::print_stderr)]

// First, so that all other modules get its macros.
#[macro_use]
mod stderr;

#[cfg(test)]
mod advice_tests;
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
/// node's CPU time.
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
