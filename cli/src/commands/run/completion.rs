//! `holdfast completion`: a completion script for a shell.

use clap_complete::Shell;

use crate::args::Cli;
use crate::failure::Outcome;
use crate::output::print;
use crate::settings::Settings;

/// Options of `completion`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The shell
    #[arg(value_enum)]
    shell: Shell,
}

/// Prints the script.
pub fn run(_: &Settings, args: Args) -> Outcome {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut Cli::with_commands(), "holdfast", &mut script);
    print(&String::from_utf8_lossy(&script))
}
